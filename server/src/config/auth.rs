//! The authentication settings of a node, including whether clients need credentials at all.

use std::path::Path;

use tidegate_api::{AuthConfig, TrustedProxies};
use tidegate_cluster::Principal;
use tidegate_model::security::TokenSecret;
use tidegate_storage::io::read_config_file;

use super::peers::PeerConfig;
use super::values::Values;

/// A node's authentication and authorization settings.
#[derive(Debug, Clone)]
pub struct AccessConfig {
    /// How clients authenticate; `None` if they need no credentials.
    pub auth: Option<AuthConfig>,
    /// Whether clients need no credentials and only this machine can reach the node, as during development.
    pub is_open_on_loopback: bool,
    /// The users and groups to which no ACL applies.
    pub super_users: Vec<Principal>,
    /// Whether to add an administrator's API key at startup even if the user `admin` exists (`auth.admin.recover`).
    pub recovers_admin: bool,
    /// The API key for the user `admin`, if the operator has supplied it in `auth.admin.token.file`.
    pub admin_key: Option<TokenSecret>,
}

impl AccessConfig {
    /// Reads the authentication settings. `is_local` says that only this machine can reach the client listeners.
    pub(super) fn of(values: &Values<'_>, is_local: bool, peers: Option<&PeerConfig>) -> Result<Self, String> {
        let is_required = match (values.text("auth.required") == "true", values.text("insecure.listen") == "true") {
            (true, true) => return Err("auth.required and insecure.listen contradict each other; unset one".to_owned()),
            (is_required, is_insecure) => is_required || !(is_insecure || is_local),
        };
        if is_required && peers.is_some_and(|peers| peers.secret.is_none()) {
            return Err(
                "cluster.secret: clients of this node need credentials, so other nodes need a secret too; set \
                 cluster.secret or cluster.secret.file"
                    .to_owned(),
            );
        }
        let principal = |text| {
            let parsed = Principal::parse(text).filter(|principal| *principal != Principal::ANY_USER);
            parsed.ok_or_else(|| format!("super.users: '{text}' is not User:NAME or Group:NAME"))
        };
        let super_users =
            values.text("super.users").split(';').map(str::trim).filter(|text| !text.is_empty()).map(principal);
        let auth = Some(auth_config(values)?).filter(|_| is_required);
        Ok(Self {
            auth,
            is_open_on_loopback: is_local && !is_required,
            super_users: super_users.collect::<Result<_, _>>()?,
            recovers_admin: values.text("auth.admin.recover") == "true",
            admin_key: values.optional("auth.admin.token.file").map(admin_key).transpose()?,
        })
    }
}

/// Reads an API key from a file. Errors never include the file's content.
fn admin_key(path: &str) -> Result<TokenSecret, String> {
    let content = read_config_file(Path::new(path))
        .map_err(|error| TokenSecret::redact(&format!("auth.admin.token.file: {path}: {error}")))?;
    let key = TokenSecret::parse(String::from_utf8_lossy(&content).trim());
    key.ok_or_else(|| {
        format!("auth.admin.token.file: {path} has no API key; make one with: echo tg_$(openssl rand -hex 28)")
    })
}

fn auth_config(values: &Values<'_>) -> Result<AuthConfig, String> {
    let name = values.text("auth.cookie.name");
    let origins = values.list("auth.cookie.origins");
    let cors = values.list("cors.origins");
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')) {
        return Err("auth.cookie.name: the name must be one or more ASCII letters, digits, '_' and '-'".to_owned());
    }
    let trusted_proxies =
        TrustedProxies::parse(&values.list("trusted.proxies")).map_err(|error| format!("trusted.proxies: {error}"))?;
    let is_allowed = |origin: &&String| {
        *origin != "*" && cors.iter().any(|known| known == "*" || known.eq_ignore_ascii_case(origin))
    };
    match origins.iter().find(|origin| !is_allowed(origin)) {
        Some(origin) => {
            Err(format!("auth.cookie.origins: '{origin}' must be a specific origin that cors.origins allows"))
        }
        None => Ok(AuthConfig { cookie_name: name.to_owned(), cookie_origins: origins, trusted_proxies }),
    }
}

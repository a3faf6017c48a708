//! The settings for JWT identity providers. Each provider has its own set of configs, named `auth.jwt.<name>.…`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use tidegate_api::{IssuerConfig, IssuerFile, ScopeTemplate};
use tidegate_storage::io::read_config_file;
use tidegate_types::suggest::nearest;

use super::definition::{DAY_MS, Definition, Kind, ResolvedName, define, int};
use super::setting::Setting;
use super::values::Values;

const START: &str = "auth.jwt.";
const NAME: &str = "<name>";
const NAME_BYTES_MAX: usize = 32;

/// The configs of one JWT identity provider. `<name>` stands for the name that the operator gives the provider.
#[rustfmt::skip]
pub const ISSUER_DEFINITIONS: &[Definition] = &[
    define("auth.jwt.<name>.algorithms", Kind::List, "RS256,ES256", "The allowed signature algorithms, chosen from RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and EdDSA."),
    define("auth.jwt.<name>.audience", Kind::List, "", "The names of this cluster at the identity provider; a token's audience claim must contain one of them. Required."),
    define("auth.jwt.<name>.audience.claim", Kind::Text, "aud", "The claim with the audience, such as client_id for Amazon Cognito. If a token has aud too, both must match."),
    define("auth.jwt.<name>.ca.file", Kind::Text, "", "A PEM file with the CA certificates used to verify the identity provider. Defaults to the system's CAs."),
    define("auth.jwt.<name>.clock.skew.ms", int(0, 3_600_000), "60000", "Time for which a token is accepted after its exp and before its nbf, in ms."),
    define("auth.jwt.<name>.console.client.id", Kind::Text, "", "The client id under which the console is registered as a public client at the identity provider. If set, the console offers sign-in through that provider."),
    define("auth.jwt.<name>.console.scope", Kind::Text, "openid", "The scopes that the console asks for, separated by spaces."),
    define("auth.jwt.<name>.groups.claim", Kind::Text, "groups", "The claim with the caller's groups, as a list or a single string. Dots select nested fields, as in realm_access.roles; empty means no groups."),
    define("auth.jwt.<name>.issuer", Kind::Text, "", "The exact iss of the identity provider's tokens. Required."),
    define("auth.jwt.<name>.jwks.file", Kind::Text, "", "A file with the identity provider's keys as a JWKS. If set, the keys are read from this file at each refresh instead of being fetched."),
    define("auth.jwt.<name>.jwks.refresh.ms", int(100, DAY_MS), "300000", "Time between two fetches of the identity provider's keys, in ms."),
    define("auth.jwt.<name>.jwks.token.file", Kind::Text, "", "A file with a bearer token for fetching the keys, as Kubernetes needs. It is read at each fetch."),
    define("auth.jwt.<name>.jwks.uri", Kind::Text, "", "The URL of the identity provider's keys; by default the one in the issuer's OpenID discovery document."),
    define("auth.jwt.<name>.principal.claim", Kind::Text, "sub", "The claim with the caller's name. Dots select nested fields."),
    define("auth.jwt.<name>.principal.prefix", Kind::Text, "<name>/", "The prefix added to the caller's name and groups to form principals. If it is empty, the identity provider can issue tokens for local users, including admin."),
    define("auth.jwt.<name>.scope.actions", Kind::List, "read,write", "What callers may do with the keys in scope.keys, chosen from read, write and delete. ACLs must also allow reading and writing."),
    define("auth.jwt.<name>.scope.keys", Kind::List, "", "If set, callers can use only these record keys. Each template names one claim in braces, and ends with * if it is a prefix, as in `user/{sub}/*`."),
];

/// Resolves a config name of the form `auth.jwt.<name>.…`. Returns `None` if `key` does not resemble that form.
pub(super) fn meaning(key: &str) -> Option<ResolvedName> {
    let name = key.split('.').nth(2)?;
    let known: Vec<String> = ISSUER_DEFINITIONS.iter().map(|definition| definition.name.replace(NAME, name)).collect();
    if let Some(at) = known.iter().position(|known| known == key) {
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        let problem =
            || format!("{key}: the name of an issuer must have 1 to {NAME_BYTES_MAX} characters of a-z, 0-9 and '-'");
        return Some(if is_name {
            ResolvedName::Key(&ISSUER_DEFINITIONS[at])
        } else {
            ResolvedName::Unknown(problem())
        });
    }
    let with_name = key.replacen(START, &format!("{START}{NAME}."), 1);
    let without_name = ISSUER_DEFINITIONS.iter().map(|definition| definition.name).find(|known| *known == with_name);
    let near =
        without_name.or_else(|| nearest(key, known.iter().map(String::as_str)).filter(|_| key.starts_with("auth.")))?;
    Some(ResolvedName::Unknown(format!("there is no key '{key}'; did you mean '{near}'?")))
}

/// The identity provider names that occur as `<name>` in the `auth.jwt.<name>.…` config `keys`.
fn names<'k>(keys: impl Iterator<Item = &'k str>) -> BTreeSet<&'k str> {
    keys.filter_map(|key| Some(key.strip_prefix(START)?.split_once('.')?.0)).collect()
}

/// Finds the identity providers named in `given`, and returns all their configs with definitions and defaults.
pub(super) fn keys<'k>(given: impl Iterator<Item = &'k str>) -> Vec<(String, &'static Definition, String)> {
    let of =
        |name| ISSUER_DEFINITIONS.iter().map(move |d| (d.name.replace(NAME, name), d, d.default.replace(NAME, name)));
    names(given).into_iter().flat_map(of).collect()
}

/// Converts and checks the settings of the JWT identity providers.
pub(super) fn read(settings: &[Setting]) -> Result<Vec<IssuerConfig>, String> {
    let names = names(settings.iter().map(|setting| setting.key.as_str()));
    let issuers = names.into_iter().map(|name| issuer(name, settings)).collect::<Result<Vec<_>, _>>()?;
    IssuerConfig::check(&issuers)?;
    Ok(issuers)
}

fn issuer(name: &str, settings: &[Setting]) -> Result<IssuerConfig, String> {
    let start = format!("{START}{name}.");
    let own = settings.iter().filter(|setting| setting.key.starts_with(&start));
    let values = Values { by_name: own.map(|setting| (setting.definition.name, setting.value.as_str())).collect() };
    let read_file = |path: &str| {
        let refuse = |reason: &dyn std::fmt::Display| format!("{start}ca.file: {path}: {reason}");
        read_config_file(Path::new(path)).map_err(|error| refuse(&error))
    };
    let file = |path: &str| IssuerFile::new(path.into(), read_config_file);
    let scope_keys = values.list("auth.jwt.<name>.scope.keys");
    let scope = ScopeTemplate::parse(&scope_keys, &values.list("auth.jwt.<name>.scope.actions"));
    Ok(IssuerConfig {
        name: name.to_owned(),
        issuer: values.text("auth.jwt.<name>.issuer").to_owned(),
        audience: values.list("auth.jwt.<name>.audience"),
        audience_claim: values.text("auth.jwt.<name>.audience.claim").to_owned(),
        jwks_file: values.optional("auth.jwt.<name>.jwks.file").map(file),
        token_file: values.optional("auth.jwt.<name>.jwks.token.file").map(file),
        jwks_uri: values.optional("auth.jwt.<name>.jwks.uri").map(str::to_owned),
        refresh: Duration::from_millis(values.number("auth.jwt.<name>.jwks.refresh.ms")),
        authorities: values.optional("auth.jwt.<name>.ca.file").map(read_file).transpose()?,
        algorithms: values.list("auth.jwt.<name>.algorithms"),
        principal_claim: values.text("auth.jwt.<name>.principal.claim").to_owned(),
        groups_claim: values.optional("auth.jwt.<name>.groups.claim").map(str::to_owned),
        prefix: values.text("auth.jwt.<name>.principal.prefix").to_owned(),
        scope: scope.map_err(|problem| format!("{start}{problem}"))?,
        clock_skew: Duration::from_millis(values.number("auth.jwt.<name>.clock.skew.ms")),
        console_client_id: values.optional("auth.jwt.<name>.console.client.id").map(str::to_owned),
        console_scope: values.text("auth.jwt.<name>.console.scope").to_owned(),
    })
}

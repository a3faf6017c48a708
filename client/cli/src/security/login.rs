//! Implements `login`, `logout` and `whoami`. Logging in stores a token in a context. Passwords are never stored.

use serde_json::json;
use tidegate_client::Error;
use tidegate_client::security::{Caller, CreatedToken, NewToken};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::shown;
use tidegate_types::ErrorCode;

use super::prompt;
use super::words::{end_text, lifetime, listed, safe, scope_text};
use crate::invocation::Invocation;
use crate::invocation::contexts_file::{Contexts, Login};

/// The default lifetime of a login with a password: 12 hours.
const LIFETIME_DEFAULT_MS: u64 = 12 * 3_600_000;

const LOGIN_HELP: &str = "\
Examples:
  tidegate login --user anna
  tidegate login --user anna --expires 7d < password.txt
  tidegate login --server https://events.example.org < admin.token

Without --user, the token or API key comes from --token, the terminal or standard input.
The token is stored in the server's context, which is created if needed. Passwords are not stored.";

/// The arguments of `login`.
#[derive(Debug, clap::Args)]
#[command(after_help = LOGIN_HELP)]
pub(crate) struct Arguments {
    /// The user's name. The password is read from the terminal or from standard input
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// How long a login with --user stays valid, at most 30d [default: 12h]
    #[arg(long, value_name = "DURATION", requires = "user", value_parser = lifetime)]
    expires: Option<u64>,
}

pub(crate) fn login(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    invocation.block_on(store_login(arguments, invocation)).map_err(|failure| match failure {
        // Replace the usual advice to log in, which would not help here.
        Failure::Advised(Error::Problem(problem), _) if problem.known_code() == Some(ErrorCode::Unauthenticated) => {
            Failure::Advised(Error::Problem(problem), "nothing was stored".to_owned())
        }
        other => other,
    })
}

async fn store_login(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    let (server, access) = invocation.destination()?;
    // An address without a scheme means `http://`, so the secret would cross the network unencrypted.
    if !server.url.contains("://")
        && !["localhost:", "127.0.0.1:", "[::1]:"].iter().any(|host| server.url.starts_with(host))
    {
        return Err(Failure::Usage(
            "a login needs an address with https://, or with http:// for a network that you trust".to_owned(),
        ));
    }
    let secret = match (&arguments.user, invocation.flags().token()) {
        (Some(_), Some(_)) => return Err(Failure::Usage("--user and --token cannot be used together".to_owned())),
        (None, Some(token)) => token,
        (None, None) => prompt::secret("token").await?.expose().trim().into(),
        (Some(_), None) => prompt::secret("password").await?,
    };
    let access = match &arguments.user {
        Some(user) => access.with_password(user, &secret)?,
        None => access.with_token(&secret),
    };
    let client = invocation.client_with(&server.url, &access)?;
    let caller = invocation.watched(client.whoami()).await?;
    if caller.method == "none" {
        return output.change(
            &json!({"principal": caller.principal}),
            &format!("{} needs no login; nothing was stored", server.url),
        );
    }
    let (login, expires_at) = if arguments.user.is_some() {
        let expires_in_ms = Some(arguments.expires.unwrap_or(LIFETIME_DEFAULT_MS));
        let settings = NewToken { name: Some("login".to_owned()), expires_in_ms, ..NewToken::default() };
        let CreatedToken { info, token } = invocation.watched(client.create_token(&settings)).await?;
        (Login { token, minted_id: Some(info.id) }, info.expires_at)
    } else {
        (Login { token: secret, minted_id: None }, caller.expires_at)
    };
    let mut contexts = Contexts::read()?;
    let name = invocation.context_name(&contexts).unwrap_or_else(|| contexts.add_for(&server.url));
    contexts.log_in(&name, login, invocation.flags())?;
    contexts.write()?;
    let mut result = json!({"principal": caller.principal, "context": name});
    if let Some(end) = expires_at {
        result["expires_at"] = end.into();
    }
    output.change(
        &result,
        &format!("logged in as {} in context {name}; the login {}", safe(&caller.principal), end_text(expires_at)),
    )?;
    if invocation.has_token_variable() {
        output.note("TIDEGATE_TOKEN is set, and commands use it instead of the login");
    }
    Ok(())
}

pub(crate) fn logout(invocation: &Invocation) -> Result<(), Failure> {
    invocation.block_on(async {
        let (server, access) = invocation.destination()?;
        let mut contexts = Contexts::read()?;
        let name = invocation.context_name(&contexts).unwrap_or_default();
        let Some(Login { token, minted_id }) = contexts.log_out(&name) else {
            return invocation
                .output
                .change(&json!({"revoked": false}), &format!("there is no login for {}", server.url));
        };
        // Remove the token from the file even if no node responds.
        contexts.write()?;
        let Some(id) = minted_id else {
            let message =
                format!("logged out of context {name}; the token stays valid, because `login` did not create it");
            return invocation.output.change(&json!({"context": name, "revoked": false}), &message);
        };
        match invocation
            .watched(invocation.client_with(&server.url, &access.with_token(&token))?.revoke_token(&id))
            .await
        {
            // If the node rejects the token, it has already expired or been revoked.
            Err(error)
                if error.problem().is_none_or(|problem| problem.known_code() != Some(ErrorCode::Unauthenticated)) =>
            {
                Err(Failure::Advised(
                    error,
                    format!("the login is removed, but its token is not revoked: run `tidegate token revoke {id}`"),
                ))
            }
            _ => invocation.output.change(
                &json!({"context": name, "revoked": true}),
                &format!("logged out of context {name}; the token is revoked"),
            ),
        }
    })
}

pub(crate) fn whoami(invocation: &Invocation) -> Result<(), Failure> {
    invocation.block_on(async {
        let caller = invocation.watched(invocation.read_client()?.whoami()).await?;
        invocation.output.named(&safe(&caller.principal), &caller, |_| caller_text(&caller))
    })
}

fn caller_text(caller: &Caller) -> String {
    let credential = match (caller.method.as_str(), &caller.token_id) {
        ("none", _) => "none; the node needs none".to_owned(),
        (method, Some(id)) => safe(&format!("{method} {id}")),
        (method, None) => safe(method),
    };
    let lines = [
        (
            "principal",
            Some(format!("{}{}", safe(&caller.principal), if caller.super_user { " (super user)" } else { "" })),
        ),
        ("groups", (!caller.groups.is_empty()).then(|| listed(&caller.groups))),
        ("credential", Some(credential)),
        ("scope", caller.scope.as_ref().map(scope_text)),
        ("ends", caller.expires_at.map(shown)),
    ];
    lines.into_iter().filter_map(|(name, value)| Some(format!("{name:<12} {}\n", value?))).collect()
}

//! A token source that exchanges a user name and password for tokens.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::secret::Secret;
use super::token_source::{Token, TokenSource};
use crate::error::Error;
use crate::transport::Transport;
use crate::transport::call::Call;
use crate::transport::headers::basic;

#[derive(Deserialize)]
struct TokenResponse {
    token: Secret,
    created_at: i64,
    expires_at: Option<i64>,
}

/// Returns a token source that exchanges the password for tokens valid for `lifetime`. The password is sent only in the
/// token requests, which use `transport`.
pub(crate) fn source(
    transport: Transport,
    user: &str,
    password: &Secret,
    lifetime: Duration,
) -> Result<TokenSource, Error> {
    let millis = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
    let mut call = Call::new(Method::POST, ["security", "tokens"]).json(&json!({"expires_in_ms": millis}))?;
    call.headers.push(("authorization", basic(user, password.expose())?));
    let shared = Arc::new((transport, call));
    Ok(TokenSource::new(move || {
        let shared = Arc::clone(&shared);
        async move {
            let (transport, call) = &*shared;
            let TokenResponse { token, created_at, expires_at } = transport.send(call).await?.json()?;
            // Both times come from the node, so the client's clock does not matter.
            let lifetime = |end: i64| Duration::from_millis(end.saturating_sub(created_at).try_into().unwrap_or(0));
            Ok(Token { secret: token, expires_in: expires_at.map(lifetime) })
        }
    }))
}

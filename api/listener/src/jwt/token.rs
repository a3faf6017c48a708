//! Parses a JWT in compact form (RFC 7515), and defines the reasons for rejecting one.
//!
//! Only `alg`, `kid` and `crit` of the header are read. So a key that the token carries or points to (`jwk`, `jku`,
//! `x5c`, `x5u`) is never used.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm;
use serde_json::Value;

const TOKEN_BYTES_MAX: usize = 16_384;

pub(super) const ALGORITHM_NOT_ALLOWED: JwtError = JwtError::Invalid("the token's algorithm (alg) is not allowed");
const MALFORMED: JwtError = JwtError::Invalid("the token is not a signed JWT");

/// Why a token is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JwtError {
    /// The token is invalid. The reason never includes any part of the token or the configuration.
    Invalid(&'static str),
    /// The token is genuine, but has expired.
    Expired,
    /// The token cannot be verified now: its key is unknown and the provider does not respond, or too many tokens are
    /// waiting to be checked.
    Unavailable,
}

/// The parts of a token that a signature check needs.
#[derive(Debug)]
pub(super) struct Signed {
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    /// The signed text: the token's header and payload, exactly as they were sent.
    pub(super) message: String,
    /// The token's signature, in base64url.
    pub(super) signature: String,
}

/// Splits a token. Returns the data needed to check its signature, and its payload as a JSON object. The payload has
/// not been verified yet.
pub(super) fn parse(token: &str) -> Result<(Signed, Value), JwtError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(JwtError::Invalid("the token is longer than 16384 bytes"));
    }
    let (message, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
    let (header, payload) = message.split_once('.').ok_or(MALFORMED)?;
    let header = object(header).ok_or(MALFORMED)?;
    let payload = object(payload).ok_or(MALFORMED)?;
    if header.get("crit").is_some() {
        return Err(JwtError::Invalid("the token needs extensions (crit) that the node does not support"));
    }
    let algorithm = header["alg"].as_str().and_then(|name| name.parse().ok()).ok_or(ALGORITHM_NOT_ALLOWED)?;
    let key_id = match &header["kid"] {
        Value::Null => None,
        id => Some(id.as_str().ok_or(MALFORMED)?.to_owned()),
    };
    Ok((Signed { algorithm, key_id, message: message.to_owned(), signature: signature.to_owned() }, payload))
}

fn object(part: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok().filter(Value::is_object)
}

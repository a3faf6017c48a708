//! The client's error types. Every error reports whether the request can be retried and whether it may have had side
//! effects.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tidegate_types::{ErrorCode, SideEffects};

/// The key in `Problem::extras` under which the client stores a 429 response's `Retry-After` header, in seconds.
pub(crate) const RETRY_AFTER_FIELD: &str = "retry_after";
/// The upper limit for a server's `Retry-After` delay.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// A server's error response (`application/problem+json`).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Problem {
    /// The HTTP status; `None` without a response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// The stable error code in kebab-case. It is one of [`ErrorCode`], unless a newer server has added it.
    pub code: String,
    /// A short title, the same for every occurrence of the code.
    #[serde(default)]
    pub title: String,
    /// A description of this particular error.
    #[serde(default)]
    pub detail: String,
    /// The request's id in the server's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// Whether a retry of the same request may succeed.
    #[serde(default)]
    pub retryable: bool,
    /// Whether the request may have had side effects: `none` or `possible`.
    #[serde(default)]
    pub side_effects: String,
    /// All other fields by name (`earliest_offset`, `errors`, `did_you_mean`, …).
    #[serde(flatten)]
    pub extras: Map<String, Value>,
}

impl Problem {
    /// Returns the code, if this client knows it.
    pub fn known_code(&self) -> Option<ErrorCode> {
        ErrorCode::ALL.iter().copied().find(|code| code.as_str() == self.code)
    }

    /// Builds a `Problem` for an error that the client detected itself. It is not retryable and has no side effects.
    pub(crate) fn local(code: &str, title: &str, detail: String) -> Self {
        Self {
            status: None,
            code: code.to_owned(),
            title: title.to_owned(),
            detail,
            request_id: None,
            retryable: false,
            side_effects: SideEffects::None.as_str().to_owned(),
            extras: Map::new(),
        }
    }

    /// The error code that the client assigns to an error response without an `application/problem+json` body.
    pub(crate) const FOREIGN: &str = "foreign-response";

    /// Builds a `Problem` for an error response without an `application/problem+json` body. Such a response probably
    /// comes from a proxy. `location` is the target URL if the response is a redirect.
    pub(crate) fn foreign(status: u16, location: Option<&str>) -> Self {
        Self {
            status: Some(status),
            code: Self::FOREIGN.to_owned(),
            title: "Response is not from a Tidegate node".to_owned(),
            detail: match location {
                Some(location) => {
                    format!("the server responded with a redirect to {location}: if a node is there, use that address")
                }
                None if status == 400 => {
                    "the response has status 400 and no problem object: does the server need https://, \
                     or is there a proxy in between?"
                        .to_owned()
                }
                None => format!(
                    "the response has status {status} and no problem object: is the server a Tidegate node, \
                     and is there a proxy in between?"
                ),
            },
            request_id: None,
            retryable: false,
            side_effects: SideEffects::Possible.as_str().to_owned(),
            extras: Map::new(),
        }
    }
}

/// Why a request failed.
///
/// Each method's documentation lists the problem codes that are specific to it. The *common request errors* can occur
/// with any method: connection failures, timeouts, invalid responses, and general problems such as `unauthenticated`.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The server's address is invalid.
    #[error("'{address}' is not a valid server address: {reason}")]
    Address {
        address: String,
        /// What is wrong with the address.
        reason: String,
    },
    /// The input is invalid. Nothing was sent.
    #[error("{0}")]
    Input(String),
    /// No server accepted a connection. Nothing was sent.
    #[error("cannot connect to {addresses}: {reason}")]
    Connect {
        /// The addresses of all servers that were tried.
        addresses: String,
        /// Why the last connection attempt failed.
        reason: String,
    },
    /// The certificate of a server is not valid or not trusted. Nothing was sent.
    #[error("the certificate of {address} is not accepted: {reason}")]
    Certificate {
        /// The address of the server.
        address: String,
        /// What is wrong with the certificate.
        reason: String,
    },
    /// No complete response arrived within this timeout.
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The connection broke before the response was complete.
    #[error("the connection broke before the response was complete: {0}")]
    Broken(String),
    /// The server returned an error.
    #[error("{} ({})", .0.detail, .0.code)]
    Problem(Box<Problem>),
    /// The response is invalid, although its status means success.
    #[error("unexpected response to {call}: {reason}")]
    BadResponse {
        /// The request's method and path.
        call: String,
        /// What is wrong with the response.
        reason: String,
    },
}

impl Error {
    /// Returns the server's structured error response, if there is one.
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Problem(problem) => Some(problem),
            Self::Address { .. }
            | Self::Input(_)
            | Self::Connect { .. }
            | Self::Certificate { .. }
            | Self::Timeout(_)
            | Self::Broken(_)
            | Self::BadResponse { .. } => None,
        }
    }

    /// Converts this error to the format of a server's error response, even if it arose in the client.
    pub fn to_problem(&self) -> Problem {
        let (code, title) = match self {
            Self::Problem(problem) => return problem.as_ref().clone(),
            Self::Address { .. } => ("bad-address", "Bad server address"),
            Self::Input(_) => ("bad-input", "Bad input"),
            Self::Connect { .. } => ("unreachable", "Cannot connect to any server"),
            Self::Certificate { .. } => ("bad-certificate", "Certificate not accepted"),
            Self::Timeout(_) => ("no-response", "No response in time"),
            Self::Broken(_) => ("connection-broken", "Connection broken"),
            Self::BadResponse { .. } => ("unexpected-response", "Unexpected response"),
        };
        let side_effects = self.side_effects().as_str().to_owned();
        Problem { retryable: self.is_retryable(), side_effects, ..Problem::local(code, title, self.to_string()) }
    }

    /// Whether a retry of the same request may succeed.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Problem(problem) => problem.retryable,
            Self::Connect { .. } | Self::Timeout(_) | Self::Broken(_) => true,
            Self::Address { .. } | Self::Input(_) | Self::Certificate { .. } | Self::BadResponse { .. } => false,
        }
    }

    /// Whether the error is transient: either [`Error::is_retryable`] is true, or a proxy responded with status 408,
    /// 429, 502, 503 or 504.
    pub fn is_transient(&self) -> bool {
        let is_gateways = |problem: &Problem| {
            problem.code == Problem::FOREIGN && matches!(problem.status, Some(408 | 429 | 502 | 503 | 504))
        };
        self.is_retryable() || self.problem().is_some_and(is_gateways)
    }

    /// The minimum delay before a retry: the `Retry-After` of a 429 response, capped at 60 s. Zero for other errors.
    pub fn retry_after(&self) -> Duration {
        let seconds = self.problem().and_then(|problem| problem.extras.get(RETRY_AFTER_FIELD)?.as_u64());
        Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX)
    }

    /// The key's current `key_end`, if the error is `key-changed`.
    pub fn key_end(&self) -> Option<u64> {
        self.problem()?.extras.get("key_end")?.as_u64()
    }

    /// Whether the credential was rejected and the request had no effect. This includes a 401 from a proxy, because the
    /// proxy has then not forwarded the request.
    pub(crate) fn is_unauthenticated(&self) -> bool {
        let is_harmless =
            |problem: &Problem| problem.code == Problem::FOREIGN || self.side_effects() == SideEffects::None;
        self.problem().is_some_and(|problem| problem.status == Some(401) && is_harmless(problem))
    }

    /// Whether the failed request may have changed anything on the server. Returns `SideEffects::None` only if the
    /// server guarantees that nothing changed, or if nothing was sent.
    pub fn side_effects(&self) -> SideEffects {
        match self {
            Self::Address { .. } | Self::Input(_) | Self::Connect { .. } | Self::Certificate { .. } => {
                SideEffects::None
            }
            Self::Problem(problem) if problem.side_effects == SideEffects::None.as_str() => SideEffects::None,
            Self::Problem(_) | Self::Timeout(_) | Self::Broken(_) | Self::BadResponse { .. } => SideEffects::Possible,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fields that this client does not know are kept.
    #[test]
    fn unknown_fields_are_kept() {
        let text = r#"{"type":"https://tidegate.dev/problems/offset-out-of-range","title":"Offset out of range","status":416,"detail":"gone",
            "code":"offset-out-of-range","request_id":"r1","retryable":false,"side_effects":"none","earliest_offset":12}"#;
        let problem: Problem = serde_json::from_str(text).unwrap();
        assert_eq!(problem.known_code(), Some(ErrorCode::OffsetOutOfRange));
        assert_eq!(problem.extras["earliest_offset"], 12);
        assert_eq!(problem.request_id.as_deref(), Some("r1"));
        let error = Error::Problem(Box::new(problem));
        assert_eq!((error.is_retryable(), error.side_effects()), (false, SideEffects::None));
    }

    /// Errors with an unknown outcome have possible side effects.
    #[test]
    fn unknown_outcomes() {
        let foreign = Problem::foreign(502, None);
        for error in [Error::Timeout(Duration::ZERO), Error::Broken(String::new()), Error::Problem(Box::new(foreign))] {
            assert_eq!(error.side_effects(), SideEffects::Possible, "{error}");
        }
        let refused = Error::Connect { addresses: String::new(), reason: String::new() };
        assert_eq!(refused.side_effects(), SideEffects::None);
    }
}

//! Defines the errors of commands, and converts them to an exit code, a message and a machine-readable problem object.

pub mod advice;

use serde_json::{Value, json};
use tidegate_client::Error;
use tidegate_client::tls::CLIENT_CERTIFICATE_REFUSED;

use crate::syntax::setting::differences;
use crate::terminal::screen::visible;
use crate::terminal::table::OutputStyle;

/// Why a command failed. The strings are human-readable messages.
#[derive(Debug)]
pub enum Failure {
    /// A request to the node failed.
    Client(Error),
    /// A request to the node failed, and the string tells the user what to do.
    Advised(Error, String),
    /// An operation on this machine failed.
    Local(String),
    /// The arguments contradict each other, or are invalid for the resource that they refer to.
    Usage(String),
    /// Something that the arguments name does not exist.
    NotFound(String),
    /// The command timed out waiting for the cluster to reach the required state.
    TooLate(String),
    /// Nothing was done, because the command needs `--yes`.
    Unconfirmed(String),
    /// A check, such as `cluster health`, ran and found a problem. The command's output describes the problem.
    CheckFailed,
    /// The user pressed Ctrl-C.
    Interrupted,
    /// A signal other than Ctrl-C stopped the command. The value is the signal's number.
    Signalled(u8),
    /// The program that reads standard output has closed the pipe, as `head` does.
    OutputClosed,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Client(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            Self::OutputClosed
        } else {
            Self::Local(format!("cannot write: {error}"))
        }
    }
}

/// The client's error code for a response that came from something other than a Tidegate node, such as a proxy.
const FOREIGN: &str = "foreign-response";
/// The error code for an unknown API path. It suggests a node with an older release, not a missing resource.
pub const UNKNOWN_CALL: &str = "route-not-found";
/// The node's code for an unknown key of a config.
const UNKNOWN_CONFIG: &str = "unknown-config";

/// Whether the response probably comes from something other than a Tidegate node: it is not HTTP, has invalid content,
/// or is an error without a problem object.
pub fn is_foreign(error: &Error) -> bool {
    match error {
        Error::BadResponse { .. } => true,
        Error::Problem(problem) => problem.code == FOREIGN,
        // The HTTP library's message for a response in another protocol.
        Error::Broken(reason) => reason.contains("invalid HTTP"),
        Error::Address { .. }
        | Error::Input(_)
        | Error::Connect { .. }
        | Error::Certificate { .. }
        | Error::Timeout(_) => false,
    }
}

impl Failure {
    /// The exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Local(_) | Self::Unconfirmed(_) => 1,
            Self::Usage(_) => 2,
            Self::NotFound(_) => 3,
            Self::TooLate(_) => 5,
            Self::CheckFailed => 6,
            Self::Interrupted => 130,
            Self::Signalled(number) => 128 + number,
            Self::Client(error) | Self::Advised(error, _) => match error {
                Error::BadResponse { .. } | Error::Certificate { .. } => 1,
                Error::Address { .. } | Error::Input(_) => 2,
                Error::Broken(_) if is_foreign(error) => 1,
                Error::Connect { .. } | Error::Timeout(_) | Error::Broken(_) => 5,
                Error::Problem(problem) if problem.code == UNKNOWN_CONFIG => 3,
                Error::Problem(problem) if problem.code == CLIENT_CERTIFICATE_REFUSED => 4,
                Error::Problem(problem) => match problem.status {
                    Some(404) if ![FOREIGN, UNKNOWN_CALL].contains(&problem.code.as_str()) => 3,
                    Some(401 | 403) => 4,
                    Some(408 | 429 | 502 | 503 | 504) => 5,
                    _ => 1,
                },
            },
        }
    }

    /// Returns the human-readable message, if there is one. `error` is its prefix: "error:", with or without colour.
    pub fn sentence(&self, error: &str) -> Option<String> {
        match self {
            Self::Client(cause) => Some(format!("{error} {}", client_sentence(cause))),
            Self::Advised(cause, advice) => Some(format!("{error} {}\n  {advice}", client_sentence(cause))),
            Self::Local(reason) | Self::Usage(reason) | Self::NotFound(reason) | Self::TooLate(reason) => {
                Some(format!("{error} {reason}"))
            }
            Self::Unconfirmed(reason) => Some(reason.clone()),
            Self::CheckFailed | Self::Interrupted | Self::Signalled(_) | Self::OutputClosed => None,
        }
    }

    /// Returns the error as a JSON problem object, for machine-readable output; `None` if there is nothing to report.
    pub fn problem(&self) -> Option<Value> {
        let local = |code: &str, title: &str, detail: &str| {
            Some(json!({"code": code, "title": title, "detail": detail, "retryable": false, "side_effects": "none"}))
        };
        match self {
            Self::Client(error) => serde_json::to_value(error.to_problem()).ok(),
            Self::Advised(error, advice) => {
                let mut problem = serde_json::to_value(error.to_problem()).ok()?;
                problem.as_object_mut()?.insert("advice".to_owned(), advice.as_str().into());
                Some(problem)
            }
            Self::Local(reason) => local("failed", "Failed", reason),
            Self::Usage(reason) => local("usage", "Wrong arguments", reason),
            Self::NotFound(reason) => local("not-found", "Not found", reason),
            Self::TooLate(reason) => local("too-late", "Timed out", reason),
            Self::Unconfirmed(reason) => local("not-confirmed", "Not confirmed", reason),
            Self::CheckFailed | Self::Interrupted | Self::Signalled(_) | Self::OutputClosed => None,
        }
    }
}

/// Escapes the control characters in `text`, because messages received from a node can contain them.
fn safe(text: &str) -> String {
    visible(text.as_bytes())
}

fn client_sentence(error: &Error) -> String {
    // Mention the node's log only for server errors, because the node does not log client errors.
    let is_of_node = |problem: &&tidegate_client::Problem| problem.status.is_some_and(|status| status >= 500);
    let id = error.problem().filter(is_of_node).and_then(|problem| problem.request_id.as_ref());
    let id = id.map(|id| format!("\n  the node's log has details under request id {}", safe(id)));
    format!("{}{}{}{}", safe(&error.to_string()), about(error), details(error), id.unwrap_or_default())
}

/// Formats the topic and partition of an error, unless the error's message already names them.
fn about(error: &Error) -> String {
    let Some(problem) = error.problem() else { return String::new() };
    let topic =
        problem.extras.get("topic").and_then(Value::as_str).filter(|topic| !problem.detail.contains(topic)).map(safe);
    let partition = problem.extras.get("partition").and_then(Value::as_u64);
    match (topic, partition) {
        (Some(topic), Some(partition)) => format!(": {topic}, partition {partition}"),
        (Some(topic), None) => format!(": {topic}"),
        (None, _) => String::new(),
    }
}

/// Formats the lists in an error response: validation errors one per line, and differing settings as a table.
fn details(error: &Error) -> String {
    let Some(problem) = error.problem() else { return String::new() };
    let mut text = String::new();
    for item in problem.extras.get("errors").and_then(Value::as_array).into_iter().flatten() {
        let field = |name: &str| item.get(name).and_then(Value::as_str).unwrap_or_default();
        // A single validation error is already the problem's detail, so do not repeat it.
        if field("detail") != problem.detail {
            text.push_str(&format!("\n  {}: {}", safe(field("pointer")), safe(field("detail"))));
        }
    }
    if let Some(list) = problem.extras.get("differences").and_then(Value::as_array).filter(|list| !list.is_empty()) {
        let table = differences(OutputStyle { wide: false, colour: false, width: None }, list);
        table.lines().for_each(|line| text.push_str(&format!("\n  {line}")));
    }
    if let Some(near) = problem.extras.get("did_you_mean").and_then(Value::as_str) {
        text.push_str(&format!("\n  did you mean '{}'?", safe(near)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(status: u16, code: &str) -> Failure {
        let text = format!(r#"{{"status":{status},"code":"{code}"}}"#);
        Failure::Client(Error::Problem(Box::new(serde_json::from_str(&text).unwrap())))
    }

    /// Each kind of failure has its exit code.
    #[test]
    fn exit_codes() {
        for (failure, code) in [
            (problem(404, "x"), 3),
            (problem(404, FOREIGN), 1),
            (problem(404, UNKNOWN_CALL), 1),
            (problem(422, UNKNOWN_CONFIG), 3),
            (Failure::Client(Error::Broken("connection closed".to_owned())), 5),
            (Failure::Client(Error::Broken("error: invalid HTTP version parsed".to_owned())), 1),
            (problem(403, "x"), 4),
            (problem(401, FOREIGN), 4),
            (problem(503, "x"), 5),
            (problem(504, FOREIGN), 5),
            (problem(409, "x"), 1),
            (problem(500, "x"), 1),
            (Failure::Local(String::new()), 1),
            (Failure::Usage(String::new()), 2),
            (Failure::NotFound(String::new()), 3),
            (Failure::TooLate(String::new()), 5),
            (Failure::CheckFailed, 6),
            (Failure::Interrupted, 130),
            (Failure::Signalled(15), 143),
            (Failure::OutputClosed, 0),
            (Failure::Client(Error::Timeout(std::time::Duration::ZERO)), 5),
            (Failure::Client(Error::Input(String::new())), 2),
        ] {
            assert_eq!(failure.exit_code(), code, "{failure:?}");
        }
    }

    /// The human-readable message includes the validation errors.
    #[test]
    fn broken_rules() {
        let json = r#"{"status":500,"code":"validation-failed","detail":"bad","request_id":"r7","topic":"orders","partition":3,
            "errors":[{"pointer":"/partitions","code":"range","detail":"at least 1"}],"did_you_mean":"x"}"#;
        let failure = Failure::Client(Error::Problem(Box::new(serde_json::from_str(json).unwrap())));
        let text = failure.sentence("error:").unwrap();
        assert!(
            text.contains("/partitions: at least 1")
                && text.contains("did you mean 'x'?")
                && text.contains("request id r7"),
            "{text}"
        );
        assert!(text.contains("orders, partition 3"), "{text}");
        assert_eq!(failure.problem().unwrap()["errors"][0]["code"], "range");
    }

    /// Control characters of a server are escaped, and no sentence is repeated.
    #[test]
    fn text_of_servers() {
        let json = r#"{"status":500,"code":"\u001b[31mx","detail":"\u001b]0;owned\u0007","request_id":"\u009b1m","topic":"\u001bc",
            "errors":[{"pointer":"/\u001b","detail":"\r"},{"pointer":"/name","detail":"\u001b]0;owned\u0007"}],
            "differences":[{"pointer":"/config/\u001b","wanted":"\u001b","actual":"\u0007"}],"did_you_mean":"\u202e"}"#;
        let failure = Failure::Client(Error::Problem(Box::new(serde_json::from_str(json).unwrap())));
        let text = failure.sentence("error:").unwrap();
        assert!(!text.chars().any(|c| c.is_control() && c != '\n') && !text.contains('\u{202e}'), "{text:?}");
        assert!(text.contains("owned") && !text.contains("/name"), "{text}");
    }
}

//! Why a command failed: its exit code, a message for people, and a problem object for programs.

pub mod advice;

use serde_json::{Value, json};
use tidegate_client::Error;
use tidegate_client::tls::CLIENT_CERTIFICATE_REFUSED;

use crate::syntax::setting::differences;
use crate::terminal::screen::visible;
use crate::terminal::table::OutputStyle;

/// Why a command failed. Texts are sentences for people.
#[derive(Debug)]
pub enum Failure {
    /// A call to the node failed.
    Client(Error),
    /// As `Client`, with advice.
    Advised(Error, String),
    /// An operation on this machine failed.
    Local(String),
    /// The arguments contradict each other, or do not fit what they name.
    Usage(String),
    /// Something that the arguments name does not exist.
    NotFound(String),
    /// The expected state was not reached in time.
    TooLate(String),
    /// Nothing was done, because the command needs `--yes`.
    Unconfirmed(String),
    /// The command succeeded and found a problem, which its result describes.
    CheckFailed,
    /// Ctrl-C.
    Interrupted,
    /// Another signal, by number.
    Signalled(u8),
    /// The reader of the output has closed it.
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

/// The client's code for a response that no Tidegate node wrote, but perhaps a proxy before it.
const FOREIGN: &str = "foreign-answer";
/// The node's code for an unknown route. It is an older node; nothing that the arguments name is missing.
pub const UNKNOWN_CALL: &str = "route-not-found";
/// The node's code for an unknown key of a config.
const UNKNOWN_CONFIG: &str = "unknown-config";

/// Whether the response probably comes from something other than a Tidegate node.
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

    /// The message for people, if there is one. It begins with `error`, the word "error:" with or without colour.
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

    /// The problem object for programs, if there is one.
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
            Self::TooLate(reason) => local("too-late", "Not in time", reason),
            Self::Unconfirmed(reason) => local("not-confirmed", "Not confirmed", reason),
            Self::CheckFailed | Self::Interrupted | Self::Signalled(_) | Self::OutputClosed => None,
        }
    }
}

/// Text from the node may contain control characters.
fn safe(text: &str) -> String {
    visible(text.as_bytes())
}

fn client_sentence(error: &Error) -> String {
    // The node logs only its own failures.
    let is_of_node = |problem: &&tidegate_client::Problem| problem.status.is_some_and(|status| status >= 500);
    let id = error.problem().filter(is_of_node).and_then(|problem| problem.request_id.as_ref());
    let id = id.map(|id| format!("\n  the node's log has details under request id {}", safe(id)));
    format!("{}{}{}{}", safe(&error.to_string()), about(error), details(error), id.unwrap_or_default())
}

/// The topic and partition in the problem's fields, if its detail does not name them.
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

/// The problem's lists: broken rules, one on each line, and differences as a table.
fn details(error: &Error) -> String {
    let Some(problem) = error.problem() else { return String::new() };
    let mut text = String::new();
    for item in problem.extras.get("errors").and_then(Value::as_array).into_iter().flatten() {
        let field = |name: &str| item.get(name).and_then(Value::as_str).unwrap_or_default();
        // A problem with a single rule has the rule's text as its detail.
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

    /// The message for people has the broken rules, too.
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

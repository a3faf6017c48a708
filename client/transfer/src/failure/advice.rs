//! Builds advice for requests that a node rejected because of an invalid credential, a missing permission, or the state
//! of a key or of a key index.

use serde_json::Value;
use tidegate_client::Problem;
use tidegate_client::security::Caller;
use tidegate_types::ErrorCode;

use crate::terminal::screen::visible;

/// Returns advice for a 401 response. `source` is the flag or variable that supplied the credential, if any.
pub fn unauthenticated(problem: &Problem, source: Option<&str>) -> String {
    match (problem.extras.get("reason").and_then(Value::as_str), source) {
        (_, Some(source)) => {
            format!("the credential comes from {source}; without it, commands use the token from `tidegate login`")
        }
        (Some("missing"), None) => {
            "log in with `tidegate login`, or give a token: --token or TIDEGATE_TOKEN".to_owned()
        }
        (_, None) => "log in again with `tidegate login`".to_owned(),
    }
}

/// Returns advice for a 403 response to `caller`.
pub fn forbidden(problem: &Problem, caller: Option<&Caller>) -> String {
    let field = |name: &str| problem.extras.get(name).and_then(Value::as_str);
    let resource = match field("resource_type") {
        Some("cluster") => Some("cluster".to_owned()),
        // A request for a producer id names no topic.
        kind => kind.map(|kind| format!("{kind}:{}", field("resource").unwrap_or("NAME"))),
    };
    let (Some(caller), Some(operation), Some(resource)) = (caller, field("operation"), resource) else {
        return "`tidegate whoami` shows your principal and the scope of your token".to_owned();
    };
    let check = [&caller.principal, operation, &resource].map(quoted).join(" ");
    let check = format!("an administrator can see why with `tidegate acl check {check}`");
    if caller.scope.is_some() {
        format!("`tidegate whoami` shows the scope of your token; if that allows it, {check}")
    } else {
        check
    }
}

/// Returns advice for an error of a request for a key; `None` for any other error.
pub fn keys(problem: &Problem) -> Option<String> {
    let number = |name: &str| problem.extras.get(name).and_then(Value::as_u64);
    let topic = problem.extras.get("topic").and_then(Value::as_str).map_or_else(|| "TOPIC".to_owned(), quoted);
    Some(match (problem.known_code()?, number("partition").zip(number("offset"))) {
        (ErrorCode::KeyChanged, _) => format!(
            "nothing was written; check the key with `tidegate key history`, then retry with --expected-key-end {}",
            number("key_end")?
        ),
        (ErrorCode::NoKeyIndex, Some((partition, offset))) => format!(
            "copy the records to a new topic, or delete this record and all before it: \
             `tidegate topic trim {topic} --partition {partition} --before {}`",
            offset.saturating_add(1)
        ),
        (ErrorCode::NoKeyIndex, None) => format!(
            "add an index with `tidegate topic config set {topic} key.index=lookup`, or scan with `tidegate find`"
        ),
        (ErrorCode::IndexBuilding, _) => "try again later, or wait longer with --timeout".to_owned(),
        _ => return None,
    })
}

/// Quotes `text` as a single shell word.
fn quoted(text: &str) -> String {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:@/=,".contains(&byte));
    if is_plain { text.to_owned() } else { format!("'{}'", visible(text.as_bytes()).replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The advice for a misplaced record deletes that record too, and other errors get no advice about keys.
    #[test]
    fn advice_about_keys() {
        let advice = |json: &str| keys(&serde_json::from_str(json).unwrap());
        let misplaced = advice(r#"{"code":"no-key-index","topic":"t","partition":2,"offset":7}"#).unwrap();
        assert!(misplaced.ends_with("`tidegate topic trim t --partition 2 --before 8`"), "{misplaced}");
        assert!(advice(r#"{"code":"no-key-index"}"#).unwrap().contains("set TOPIC key.index=lookup"));
        assert_eq!(advice(r#"{"code":"offset-mismatch","partition":2,"offset":7}"#), None);
    }

    /// A name from the node stays one word if the advice is pasted into a shell.
    #[test]
    fn names_are_quoted() {
        assert_eq!(
            ["User:sso/a@b.c", "User:CN=a b", "x'; y"].map(quoted),
            ["User:sso/a@b.c", "'User:CN=a b'", r"'x'\''; y'"]
        );
    }
}

//! Builds advice for requests that a node rejected because of an invalid credential or a missing permission.

use serde_json::Value;
use tidegate_client::Problem;
use tidegate_client::security::Caller;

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

/// Quotes `text` as a single shell word.
fn quoted(text: &str) -> String {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:@/=,".contains(&byte));
    if is_plain { text.to_owned() } else { format!("'{}'", visible(text.as_bytes()).replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name from the node stays one word if the advice is pasted into a shell.
    #[test]
    fn names_are_quoted() {
        assert_eq!(
            ["User:sso/a@b.c", "User:CN=a b", "x'; y"].map(quoted),
            ["User:sso/a@b.c", "'User:CN=a b'", r"'x'\''; y'"]
        );
    }
}

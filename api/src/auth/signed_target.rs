//! Defines which requests a signed ticket can authenticate, and which parts of the URL its signature covers.

use crate::query;

/// Returns the text that a signed ticket's signature covers: the path, and the query parameters that select the key.
/// The holder may choose all other parameters, such as the start position. Returns `None` unless the URL reads exactly
/// one key.
pub fn signed_target(path: &str, query: &str) -> Option<String> {
    let key = query::value(query, "key").ok()?;
    // This parameter changes which key the same path names.
    let key_encoding = query::value(query, "key_encoding").ok()?;
    let segments: Vec<&str> = path.strip_prefix("/v1/")?.split('/').collect();
    let reads_one_key = match segments.as_slice() {
        ["topics", _, "keys", name] | ["topics", _, "keys", name, "records"] => !name.is_empty(),
        ["topics", _, "streams", name, ..] | ["stream", name, ..] => !name.is_empty(),
        ["topics", _, "stream"] => key.is_some(),
        _ => false,
    };
    reads_one_key.then(|| serde_json::json!([path, key, key_encoding]).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(rest: &str) -> Option<String> {
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        signed_target(&format!("/v1/topics/t/{path}"), query)
    }

    /// A URL that can read more than one key has no target.
    #[test]
    fn only_reads_of_one_key_are_signed() {
        for rest in
            ["keys", "streams/", "stream", "keys/", "stream?key_prefix=a", "stream?key=a&%6bey=b", "export.csv?key=a"]
        {
            assert_eq!(target(rest), None, "{rest}");
        }
    }

    /// The target depends on the parameters that select the key, however they are spelled, and on no others.
    #[test]
    fn the_target_names_the_key() {
        assert_eq!(target("stream?key=a/b").unwrap(), target("stream?at=earliest&%6bey=a%2Fb").unwrap());
        assert_ne!(target("stream?key=a").unwrap(), target("stream?key=b").unwrap());
        assert_ne!(target("keys/YQ").unwrap(), target("keys/YQ?%6bey_encoding=base64url").unwrap());
        assert_ne!(target("keys/a").unwrap(), target("keys/a/records").unwrap());
    }
}

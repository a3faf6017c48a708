//! Escapes field names in JSON pointers (RFC 6901), where `~0` stands for `~` and `~1` for `/`.

/// Escapes a field name for use in a JSON pointer.
pub fn escape(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// Converts one segment of a JSON pointer back to the field name.
pub fn unescape(token: &str) -> String {
    token.replace("~1", "/").replace("~0", "~")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is replaced once, also if a name looks like a token.
    #[test]
    fn names_and_tokens_correspond() {
        for (name, token) in [("a", "a"), ("a/b", "a~1b"), ("m~n", "m~0n"), ("~1", "~01")] {
            assert_eq!(escape(name), token);
            assert_eq!(unescape(token), name);
        }
    }
}

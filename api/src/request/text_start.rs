//! Inspects the start of a body to detect byte order marks and to distinguish JSON from plain text.

/// The UTF-8 byte order mark, which Windows programs write at the start of a text.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Strips a leading byte order mark, if there is one.
pub fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Whether a text is UTF-16, by its byte order mark.
pub fn is_utf16(text: &[u8]) -> bool {
    text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff")
}

/// Whether the start of a text looks like JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JsonStart {
    /// The text starts like a JSON object, or an array of objects, arrays or strings. Holds the opening bracket.
    Json(u8),
    /// The text is not JSON. This includes log lines that start with a bracket: `[error] …`, `[12.5] …`.
    Text,
    /// More bytes are needed to tell JSON from plain text.
    Unclear,
}

impl JsonStart {
    /// Classifies the start of `text`, ignoring white space and a byte order mark.
    pub fn of(text: &[u8]) -> Self {
        if text.len() < BYTE_ORDER_MARK.len() && BYTE_ORDER_MARK.starts_with(text) {
            return Self::Unclear;
        }
        let mut bytes = without_bom(text).iter().copied().filter(|byte| !byte.is_ascii_whitespace());
        match (bytes.next(), bytes.next()) {
            (Some(b'{'), Some(b'"' | b'}')) => Self::Json(b'{'),
            (Some(b'['), Some(b'{' | b'[' | b'"' | b']')) => Self::Json(b'['),
            (None, _) | (Some(b'{' | b'['), None) => Self::Unclear,
            _ => Self::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// JSON is recognised by its first two characters. Log lines that begin with a bracket are text.
    #[test]
    fn json_is_recognised() {
        for (text, start) in [
            ("\u{feff}{\n \"a\":", JsonStart::Json(b'{')),
            ("{}", JsonStart::Json(b'{')),
            (" [ {\"a\"", JsonStart::Json(b'[')),
            ("[]", JsonStart::Json(b'[')),
            ("[error] x", JsonStart::Text),
            ("[12.5] usb 1", JsonStart::Text),
            ("{x} y", JsonStart::Text),
            ("7", JsonStart::Text),
            ("\n", JsonStart::Unclear),
            ("[", JsonStart::Unclear),
            ("", JsonStart::Unclear),
        ] {
            assert_eq!(JsonStart::of(text.as_bytes()), start, "{text}");
        }
        assert_eq!(JsonStart::of(b"\xef\xbb"), JsonStart::Unclear);
    }
}

//! Escapes control characters, so that a record cannot move the cursor, set the terminal's title or reverse text.
//!
//! This covers control characters, invalid UTF-8, and invisible characters that change the direction of text. They are
//! written as `\n`, `\x1b` or `\u{9b}`.

use std::fmt::Write as _;

/// Whether `character` can control a terminal.
fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{206f}')
        || matches!(character, '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

/// Returns `bytes` as text with escaped control characters.
pub fn visible(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\n' => out.push_str("\\n"),
                '\t' => out.push_str("\\t"),
                '\r' => out.push_str("\\r"),
                '\0'..='\x7f' if character.is_control() => {
                    push_hex(&mut out, u8::try_from(character).unwrap_or_default())
                }
                _ if is_unsafe(character) => out.extend(character.escape_unicode()),
                _ => out.push(character),
            }
        }
        chunk.invalid().iter().for_each(|byte| push_hex(&mut out, *byte));
    }
    out
}

fn push_hex(out: &mut String, byte: u8) {
    // Writing to a string cannot fail.
    let _ = write!(out, "\\x{byte:02x}");
}

/// Replaces the control characters in a JSON text, other than tabs and line breaks, with `\u` escapes. In valid JSON
/// such characters occur only within strings, so the text keeps its meaning.
pub(crate) fn visible_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for character in json.chars() {
        if is_unsafe(character) && !matches!(character, '\n' | '\r' | '\t') {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let _ = write!(out, "\\u{unit:04x}");
            }
        } else {
            out.push(character);
        }
    }
    out
}

/// Shortens `text` to `width` characters, the last of which is then an ellipsis.
pub fn cut(text: &str, width: usize) -> String {
    match text.char_indices().nth(width) {
        None => text.to_owned(),
        Some(_) => text.chars().take(width.saturating_sub(1)).chain(['…']).collect(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Control characters are escaped, others are not.
    #[test]
    fn escapes() {
        assert_eq!(visible(b"\x1b]0;owned\x07\x9b31m\xff\0\n\t\x7f"), r"\x1b]0;owned\x07\x9b31m\xff\x00\n\t\x7f");
        assert_eq!(visible("grün 订单 \u{9b}\u{202e}\u{e0041}".as_bytes()), r"grün 订单 \u{9b}\u{202e}\u{e0041}");
        assert_eq!(visible_json("{\"a\":\"\u{9b}\u{e0041}ü\"}"), r#"{"a":"\u009b\udb40\udc41ü"}"#);
    }

    /// Text is shortened between characters.
    #[test]
    fn shortened_text() {
        assert_eq!((cut("订单组", 3), cut("订单组", 2)), ("订单组".to_owned(), "订…".to_owned()));
    }

    proptest! {
        /// No bytes produce a control character.
        #[test]
        fn no_control_characters(bytes in prop::collection::vec(any::<u8>(), 0..200), text in any::<String>()) {
            prop_assert!(!visible(&bytes).chars().any(is_unsafe));
            prop_assert!(!visible(text.as_bytes()).chars().any(is_unsafe));
        }

        /// Escaped JSON has the same value.
        #[test]
        fn escaped_json(text in any::<String>()) {
            let json = serde_json::to_string(&text).unwrap();
            let safe = visible_json(&json);
            prop_assert!(!safe.chars().any(is_unsafe));
            prop_assert_eq!(serde_json::from_str::<String>(&safe).unwrap(), text);
        }
    }
}

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::super::json_text::{put_base64, put_string};
use super::*;

#[path = "../../../fuzz/differential.rs"]
mod differential;

/// Every JSON value is returned as its exact text, also numbers that a parser would round.
#[test]
fn values_are_kept_as_they_stand() {
    for value in [
        "null",
        "true",
        "false",
        "0",
        "-0",
        "-0.0",
        "1e400",
        "1E-400",
        "1234567890123456789012345",
        "0.1000",
        r#""""#,
        r#""\u0000""#,
        r#""\ud800""#,
        r#""\udc00\ud800""#,
        r#""\/\b\f\n\r\t\\\"""#,
        "\"订单 \u{7f} \u{2028}\"",
        "[]",
        "{}",
        "[ ]",
        "{ }",
        "[1 , 2,[3], {}]",
        r#"{"a":1,"a":2, "":[{"b":null}]}"#,
        "[[[[]],[]]]",
    ] {
        let padded = format!(" \n{value}\t ");
        let mut scanner = Scanner::new(&padded, 128);
        assert_eq!(scanner.value(), Ok(value));
        assert_eq!(scanner.end(), Ok(()), "{value}");
    }
}

/// A text that is not JSON is refused.
#[test]
fn other_texts_are_refused() {
    #[rustfmt::skip]
    let texts = [
        "", " ", "nul", "True", "01", "-", "+1", ".5", "1.", "1e", "1e+", "0x1", "NaN", "'a'", "\"", "\"a", "\"\n\"", "\"\\x\"",
        "\"\\u12\"", "\"\\u12g4\"", "\"\\\"", "[", "]", "[1", "[1,", "[1,]", "[,1]", "[1 2]", "[1}", "{", "}", "{1:2}", "{\"a\"}",
        "{\"a\":}", "{\"a\":1,}", "{\"a\":1]", "{\"a\" 1}", "{\"a\":1 \"b\":2}", "{,}", "1 2", "{}{}", "\u{feff}1", "// c\n1", "null,",
    ];
    for text in texts {
        assert!(check(text, 128).is_err(), "{text:?}");
    }
}

/// The limit on nesting is exact, also for a megabyte of brackets.
#[test]
fn nesting_is_bounded() {
    for (open, close) in [("[", "]"), ("{\"a\":", "}")] {
        let nested = |depth: usize| format!("{}1{}", open.repeat(depth), close.repeat(depth));
        assert_eq!(check(&nested(128), 128), Ok(()));
        assert!(matches!(check(&nested(129), 128), Err(ScanError::TooDeep { .. })));
    }
    assert!(matches!(check(&"[".repeat(1 << 20), 128), Err(ScanError::TooDeep { at: 128 })));
    assert_eq!(check("1", 0), Ok(()));
    assert!(check("[]", 0).is_err());
}

/// Escapes are decoded. A lone surrogate is an error.
#[test]
fn strings_are_unescaped() {
    let string = |text: &str| Scanner::new(text, 1).string("").map(Cow::into_owned);
    assert_eq!(string(r#""a\u0000\ud83d\ude00\n/\/""#).unwrap(), "a\0😀\n//");
    assert!(matches!(Scanner::new("\"plain 订\"", 1).string(""), Ok(Cow::Borrowed("plain 订"))));
    for lone in [r#""\ud800""#, r#""\ud800x""#, r#""\ud800\u0041""#, r#""\udc00""#, r#""\ud800\ud800""#] {
        assert!(string(lone).is_err(), "{lone}");
    }
}

/// Each special byte is found at each place: in the first words, in a block, and in the tail.
#[test]
fn special_bytes_are_found_everywhere() {
    for byte in 0..=u8::MAX {
        for at in 1..150 {
            let mut bytes = [b'#'; 150];
            bytes[at] = byte;
            let expected = if matches!(byte, 0..0x20 | b'"' | b'\\') { at } else { bytes.len() };
            assert_eq!(plain_end(&bytes, 1), expected, "{byte} at {at}");
        }
    }
}

/// Integers are whole and fit their type.
#[test]
fn integers_are_whole() {
    let integer = |text: &str| Scanner::new(text, 1).integer("not whole");
    assert_eq!(integer(" -9223372036854775808"), Ok(i64::MIN));
    assert_eq!(integer("9223372036854775808").map_err(|e| e.reason()), Err("the number does not fit 64 bits"));
    for text in ["1.0", "1e3", "\"1\"", "true"] {
        assert_eq!(integer(text).map_err(|e| e.reason()), Err("not whole"), "{text}");
    }
    let unsigned = |text: &str| Scanner::new(text, 1).unsigned("not whole");
    assert_eq!((unsigned("4294967295"), unsigned(" 0")), (Ok(u32::MAX), Ok(0)));
    assert!(unsigned("4294967296").is_err() && unsigned("-1").is_err());
}

/// Lines and columns are counted from 1.
#[test]
fn lines_and_columns_count_from_one() {
    assert_eq!(line_and_column("", 0), (1, 1));
    assert_eq!(line_and_column("ab\ncd", 4), (2, 2));
    assert_eq!(line_and_column("ab\n", 99), (2, 1));
}

/// JSON with white space, escapes, surrogates, large numbers, and strings that are longer than a block.
fn any_json() -> impl Strategy<Value = String> {
    const STRING: &str = r#""([a-z é]{1,70}|\\["\\/bfnrt]|\\u[0d][08c][0-9a-fA-F]{2}){0,3}""#;
    let scalar = prop_oneof![STRING, "null|true|false", r"-?(0|[1-9][0-9]{0,20})(\.[0-9])?([eE][+-]?[0-9]{1,3})?"];
    scalar.prop_recursive(4, 16, 3, |value| {
        let field = (STRING, value.clone()).prop_map(|(name, value)| format!("{name} :{value}"));
        prop_oneof![
            prop::collection::vec(value, 0..3).prop_map(|elements| format!("[{}\n]", elements.join(", "))),
            prop::collection::vec(field, 0..3).prop_map(|fields| format!("{{\t{}}}", fields.join(","))),
        ]
    })
}

proptest! {
    /// The scanner and `serde_json` agree on JSON, and on texts that are nearly JSON.
    #[test]
    fn agrees_with_a_parser(
        json in any_json(),
        noise in r#"[\[\]{},:" \n\\untrfalse0-9.eE+-]{0,12}"#,
        at: prop::sample::Index,
    ) {
        let (before, after) = json.split_at(json.floor_char_boundary(at.index(json.len())));
        for text in [before, &json, &noise] {
            differential::compare(text);
        }
        for inserted in noise.chars() {
            differential::compare(&format!("{before}{inserted}{after}"));
        }
    }

    /// Strings that `put_string` writes are read back unchanged, also by `serde_json`.
    #[test]
    fn strings_round_trip(text: String, long in "[ -~\u{0}-\u{1f}é]{0,80}") {
        for text in [text, long] {
            let mut out = Vec::new();
            put_string(&mut out, &text);
            prop_assert_eq!(&serde_json::from_slice::<String>(&out).unwrap(), &text);
            let written = String::from_utf8(out).unwrap();
            prop_assert_eq!(&*Scanner::new(&written, 1).string("").unwrap(), &text);
            prop_assert_eq!(Scanner::new(&written, 1).value(), Ok(written.as_str()));
        }
    }

    /// Bytes that `put_base64` writes are read back unchanged.
    #[test]
    fn base64_round_trips(bytes: Vec<u8>) {
        let mut out = Vec::new();
        put_base64(&mut out, &bytes);
        let text: String = serde_json::from_slice(&out).unwrap();
        prop_assert_eq!(STANDARD.decode(text).unwrap(), bytes);
    }
}

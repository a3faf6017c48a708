//! Formats the subject of a certificate as text (RFC 4514). This text is the principal's name.
//!
//! The text equals Java's `X500Principal.getName()`, which Kafka uses: `CN=app,OU=shop,O=Example`. There are two
//! differences. Control characters are escaped, and values in the obsolete string types are written in hexadecimal.

use std::fmt::Write as _;

use tidegate_types::Timestamp;
use x509_parser::asn1_rs::{Any, Class, FromDer as _, Oid, Tag};
use x509_parser::prelude::X509Certificate;

/// The longest text of a subject, in bytes. The name of a principal has the same limit.
const SUBJECT_BYTES_MAX: usize = 512;

/// The tag of a sequence in ASN.1.
const SEQUENCE: Tag = Tag(0x10);

/// Maps DER-encoded object identifiers to short attribute names such as `CN` (RFC 4514, section 3).
const NAMES: [(&[u8], &str); 9] = [
    (b"\x55\x04\x03", "CN"),
    (b"\x55\x04\x06", "C"),
    (b"\x55\x04\x07", "L"),
    (b"\x55\x04\x08", "ST"),
    (b"\x55\x04\x09", "STREET"),
    (b"\x55\x04\x0a", "O"),
    (b"\x55\x04\x0b", "OU"),
    (b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x01", "UID"),
    (b"\x09\x92\x26\x89\x93\xf2\x2c\x64\x01\x19", "DC"),
];

/// Returns the subject and the expiry time of a DER-encoded certificate. `None` if the subject is empty, malformed, or
/// longer than [`SUBJECT_BYTES_MAX`].
pub(crate) fn subject_of(certificate: &[u8]) -> Option<(String, Timestamp)> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let end = certificate.validity().not_after.timestamp().saturating_add(1).saturating_mul(1_000);
    Some((text(certificate.subject().as_raw())?, Timestamp::from_millis(end)))
}

/// Formats a certificate's distinguished name as text. The library's parser is not used, because it skips the parts
/// that it cannot read. Two different subjects could then have the same text.
fn text(name: &[u8]) -> Option<String> {
    let relative = |set: &&[u8]| {
        let attributes = elements(set, Tag::Set)?.into_iter().map(attribute).collect::<Option<Vec<_>>>()?;
        (!attributes.is_empty()).then(|| attributes.join("+"))
    };
    let text = elements(name, SEQUENCE)?.iter().rev().map(relative).collect::<Option<Vec<_>>>()?.join(",");
    (1..=SUBJECT_BYTES_MAX).contains(&text.len()).then_some(text)
}

/// The encoded elements of a sequence or a set.
fn elements(der: &[u8], tag: Tag) -> Option<Vec<&[u8]>> {
    let (_, outer) = Any::from_der(der).ok().filter(|(_, outer)| outer.tag() == tag)?;
    let mut left = outer.data;
    let mut elements = Vec::new();
    while !left.is_empty() {
        let (rest, _) = Any::from_der(left).ok()?;
        elements.push(&left[..left.len() - rest.len()]);
        left = rest;
    }
    Some(elements)
}

fn attribute(der: &[u8]) -> Option<String> {
    let [kind, value] = elements(der, SEQUENCE)?[..] else { return None };
    let (_, kind) = Oid::from_der(kind).ok()?;
    let (_, content) = Any::from_der(value).ok()?;
    let name = NAMES.iter().find(|(id, _)| *id == kind.as_bytes()).map(|(_, name)| *name);
    let is_string = content.class() == Class::Universal
        && content.header.is_primitive()
        && matches!(content.tag(), Tag::Utf8String | Tag::PrintableString | Tag::Ia5String);
    if let (Some(name), true, Ok(string)) = (name, is_string, str::from_utf8(content.data)) {
        return Some(format!("{name}={}", escaped(string)));
    }
    let mut text = format!("{}=#", name.map_or_else(|| kind.to_id_string(), str::to_owned));
    for byte in value {
        let _ = write!(text, "{byte:02x}");
    }
    Some(text)
}

fn escaped(value: &str) -> String {
    let inner = value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    let mut text = String::new();
    for (at, character) in value.char_indices() {
        if character.is_control() {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(text, "\\{byte:02x}");
            }
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) {
            text.push('\\');
        }
        text.push(character);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn der(tag: u8, content: &[u8]) -> Vec<u8> {
        let [high, low] = u16::try_from(content.len()).unwrap().to_be_bytes();
        let head = if content.len() < 128 { vec![tag, low] } else { vec![tag, 0x82, high, low] };
        [&head, content].concat()
    }

    fn pair(id: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
        der(0x30, &[der(0x06, id), der(tag, value)].concat())
    }

    fn name(sets: &[Vec<u8>]) -> Option<String> {
        text(&der(0x30, &sets.iter().flat_map(|set| der(0x31, set)).collect::<Vec<_>>()))
    }

    fn cn(value: &str) -> Vec<u8> {
        pair(NAMES[0].0, 0x0c, value.as_bytes())
    }

    /// The parts of a subject are written in reverse order, and no value can look like another part, another value or
    /// another type.
    #[test]
    fn subjects_are_unambiguous() {
        let org = pair(b"\x55\x04\x0a", 0x13, b"x");
        for (sets, expected) in [
            (vec![org.clone(), cn("a")], "CN=a,O=x"),
            (vec![cn("a,O=x")], r"CN=a\,O\=x"),
            (vec![org.clone(), cn("a\\")], r"CN=a\\,O=x"),
            (vec![[cn("a"), org].concat()], "CN=a+O=x"),
            (vec![cn("a+O=x")], r"CN=a\+O\=x"),
            (vec![cn("  a b ")], r"CN=\ \ a b\ "),
            (vec![cn(" ")], r"CN=\ "),
            (vec![cn("a\0\n<é>;\"")], r#"CN=a\00\0a\<é\>\;\""#),
            (vec![pair(NAMES[0].0, 0x1e, b"\0a")], "CN=#1e020061"),
            (vec![cn("#1e020061")], r"CN=\#1e020061"),
            (vec![pair(NAMES[0].0, 0x0c, b"\xff")], "CN=#0c01ff"),
            (vec![pair(b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x01", 0x16, b"a@b")], "1.2.840.113549.1.9.1=#1603614062"),
        ] {
            assert_eq!(name(&sets).as_deref(), Some(expected));
        }
    }

    /// A subject that is empty, too long, or only partly readable yields no principal name.
    #[test]
    fn subjects_without_a_name() {
        let extra = der(0x30, &[der(0x06, NAMES[0].0), der(0x0c, b"a"), der(0x0c, b"b")].concat());
        for sets in [
            vec![],
            vec![cn("a"), vec![]],
            vec![cn("a"), vec![0x30]],
            vec![extra],
            vec![cn(&"a".repeat(SUBJECT_BYTES_MAX))],
        ] {
            assert_eq!(name(&sets), None, "{sets:?}");
        }
    }
}

//! Parses a record's format, such as `'%t %p %o %k %v\n'`. The letters are those of kcat and rpk.
//!
//! | letter | stands for | other shapes |
//! |---|---|---|
//! | `%t` `%p` `%o` | topic, partition, offset | |
//! | `%k` `%v` (or `%s`) | key, value: the bytes as they are | `{base64}` `{hex}` `{json}` |
//! | `%h` | headers: `name=value,name=value` | `{json}` |
//! | `%T` | timestamp in milliseconds since 1970 | `{rfc3339}` |
//! | `%K` `%V` (or `%S`) | length of key, of value, in bytes; -1 if there is none | |
//! | `%%` `%{` `%}` | the character itself | |
//! | `\n` `\t` `\r` `\0` `\\` `\xNN` | as in C | |

use std::str::FromStr;

/// The part of a record that a `%` placeholder refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// The topic's name.
    Topic,
    /// The partition's index.
    Partition,
    Offset,
    Key,
    Value,
    Headers,
    Timestamp,
    /// The key's length in bytes.
    KeyLength,
    /// The value's length in bytes.
    ValueLength,
}

impl Field {
    const fn of(letter: char) -> Option<Self> {
        Some(match letter {
            't' => Self::Topic,
            'p' => Self::Partition,
            'o' => Self::Offset,
            'k' => Self::Key,
            'v' | 's' => Self::Value,
            'h' => Self::Headers,
            'T' => Self::Timestamp,
            'K' => Self::KeyLength,
            'V' | 'S' => Self::ValueLength,
            _ => return None,
        })
    }

    const fn shapes(self) -> &'static [(&'static str, Shape)] {
        match self {
            Self::Key | Self::Value => &[("base64", Shape::Base64), ("hex", Shape::Hex), ("json", Shape::Json)],
            Self::Headers => &[("json", Shape::Json)],
            Self::Timestamp => &[("rfc3339", Shape::Rfc3339)],
            Self::Topic | Self::Partition | Self::Offset | Self::KeyLength | Self::ValueLength => &[],
        }
    }
}

/// How a field is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Unchanged bytes.
    Plain,
    /// In base64 (RFC 4648, padded).
    Base64,
    /// In hexadecimal digits, lower case.
    Hex,
    /// A JSON text.
    Json,
    /// A date and time in UTC.
    Rfc3339,
}

/// One element of a parsed `--format` template: literal text or a `%` placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Piece {
    /// Literal text between placeholders.
    Literal(Vec<u8>),
    /// A field of the record.
    Field {
        field: Field,
        shape: Shape,
        /// The placeholder's character position in the template, counted from 1, for error messages.
        at: usize,
    },
}

/// A parsed `--format` template, which describes how a record is printed or read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Template {
    pieces: Vec<Piece>,
}

impl Template {
    /// Returns the template's literals and placeholders in order. Literals are never empty or adjacent.
    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.pieces
    }
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parser = Parser { text, characters: text.chars().collect(), at: 0, pieces: Vec::new() };
        while let Some(character) = parser.next() {
            match character {
                '%' => parser.letter()?,
                '\\' => parser.escape()?,
                other => parser.literal(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        if parser.pieces.is_empty() {
            Err("the format is empty; give --format a placeholder such as %v".to_owned())
        } else {
            Ok(Self { pieces: parser.pieces })
        }
    }
}

struct Parser<'t> {
    text: &'t str,
    characters: Vec<char>,
    /// The number of parsed characters.
    at: usize,
    pieces: Vec<Piece>,
}

impl Parser<'_> {
    fn next(&mut self) -> Option<char> {
        let character = self.characters.get(self.at).copied();
        self.at += usize::from(character.is_some());
        character
    }

    fn literal(&mut self, bytes: &[u8]) {
        if let Some(Piece::Literal(last)) = self.pieces.last_mut() {
            last.extend_from_slice(bytes);
        } else {
            self.pieces.push(Piece::Literal(bytes.to_vec()));
        }
    }

    fn refuse(&self, place: usize, reason: &str) -> String {
        format!("in the format '{}', character {place}: {reason}", self.text.escape_debug())
    }

    fn letter(&mut self) -> Result<(), String> {
        let place = self.at;
        let Some(letter) = self.next() else {
            return Err(self.refuse(place, "a letter is missing after '%'; write %% for the character itself"));
        };
        if matches!(letter, '%' | '{' | '}') {
            self.literal(letter.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(());
        }
        let Some(field) = Field::of(letter) else {
            return Err(self.refuse(
                place,
                &format!(
                    "there is no '%{letter}'; the placeholders are %t topic, %p partition, %o offset, %k key, \
                     %v value, %h headers, %T timestamp, %K and %V lengths, %%"
                ),
            ));
        };
        let shape = if self.characters.get(self.at) == Some(&'{') { self.shape(letter, field)? } else { Shape::Plain };
        self.pieces.push(Piece::Field { field, shape, at: place });
        Ok(())
    }

    fn shape(&mut self, letter: char, field: Field) -> Result<Shape, String> {
        let place = self.at + 1;
        let rest = &self.characters[self.at + 1..];
        let Some(length) = rest.iter().position(|c| *c == '}') else {
            return Err(self.refuse(place, "'{' is not closed; write %{ for the character itself"));
        };
        let name: String = rest[..length].iter().collect();
        self.at += length + 2;
        let known = field.shapes();
        known.iter().find(|(known, _)| *known == name).map(|(_, shape)| *shape).ok_or_else(|| {
            let list: Vec<_> = known.iter().map(|(known, _)| format!("%{letter}{{{known}}}")).collect();
            let there_are = if list.is_empty() {
                format!("%{letter} has no variants; write %{{ for the character itself")
            } else {
                format!("there are {}", list.join(", "))
            };
            self.refuse(place, &format!("there is no '%{letter}{{{name}}}'; {there_are}"))
        })
    }

    fn escape(&mut self) -> Result<(), String> {
        let place = self.at;
        let byte = match self.next() {
            Some('n') => b'\n',
            Some('t') => b'\t',
            Some('r') => b'\r',
            Some('0') => 0,
            Some('\\') => b'\\',
            Some('x') => {
                let digits: Option<String> = self.characters.get(self.at..self.at + 2).map(|two| two.iter().collect());
                let byte = digits
                    .filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()))
                    .and_then(|d| u8::from_str_radix(&d, 16).ok());
                self.at += 2;
                byte.ok_or_else(|| self.refuse(place, "'\\x' must be followed by two hexadecimal digits, as in \\x1f"))?
            }
            _ => return Err(self.refuse(place, "after '\\' one of n t r 0 \\ xNN is expected")),
        };
        self.literal(&[byte]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn field(field: Field, shape: Shape, at: usize) -> Piece {
        Piece::Field { field, shape, at }
    }

    fn literal(bytes: &[u8]) -> Piece {
        Piece::Literal(bytes.to_vec())
    }

    /// Letters, notations and escapes have their documented meaning.
    #[test]
    fn formats() {
        let template: Template = r"%t:%p %k{hex}\t%v\n\x1f\0%%%{%}\\".parse().unwrap();
        assert_eq!(
            template.pieces(),
            [
                field(Field::Topic, Shape::Plain, 1),
                literal(b":"),
                field(Field::Partition, Shape::Plain, 4),
                literal(b" "),
                field(Field::Key, Shape::Hex, 7),
                literal(b"\t"),
                field(Field::Value, Shape::Plain, 16),
                literal(b"\n\x1f\0%{}\\"),
            ]
        );
        assert_eq!(
            "%s".parse::<Template>().unwrap().pieces(),
            "%v".parse::<Template>().unwrap().pieces(),
            "kcat's letter"
        );
    }

    /// Errors have a position and say what is valid.
    #[test]
    fn errors() {
        for (text, place, help) in [
            ("", "", "empty"),
            ("%k %", "character 4", "%%"),
            ("%k %z", "character 4", "%v value"),
            ("ü%q", "character 2", "no '%q'"),
            ("%v{xml}", "character 3", "%v{base64}"),
            ("%v{base64", "character 3", "not closed"),
            ("%o{hex}", "character 3", "no variants"),
            (r"a\q", "character 2", "one of n t r"),
            (r"a\", "character 2", "one of n t r"),
            (r"\x1", "character 1", "two hexadecimal"),
            (r"\x+1", "character 1", "two hexadecimal"),
        ] {
            let error = text.parse::<Template>().unwrap_err();
            assert!(error.contains(place) && error.contains(help), "{text}: {error}");
        }
    }

    proptest! {
        /// Any text can be a literal, and any format returns a result.
        #[test]
        fn any_text(text in any::<String>(), noise in r"[%\\{}ktvxn0-9a-f]{0,16}") {
            let escaped = text.replace('\\', r"\\").replace('%', "%%");
            prop_assume!(!text.is_empty());
            let template: Template = escaped.parse().unwrap();
            prop_assert_eq!(template.pieces(), [literal(text.as_bytes())]);
            drop(noise.parse::<Template>());
        }
    }
}

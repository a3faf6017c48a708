//! Parses records in each input format, and applies flags such as `--key` and `--partition` to them.
//!
//! A line ends with LF or CR LF, and neither is part of a value. To keep every byte, use [`InputFormat::Raw`], record
//! objects, or a template whose records do not end with a line feed.

use std::io::BufRead;
use std::ops::ControlFlow;

use bytes::Bytes;
use tidegate_client::{Header, NewRecord, Value};

use super::array::Elements;
use super::row::{self, ColumnMapping, Rows};
use super::scan::Scan;
use super::split::{InputError, Splitter, each_line};
use super::unicode::{Text, text_of};
use super::values::each_value;
use super::{object, plain_value};
use crate::syntax::schedule::Schedule;

/// The format of the input that `produce` reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InputFormat {
    /// Each line is the value of one record.
    Lines,
    /// Each record is parsed with a `--format` template, such as `%k,%v` for a key and a value.
    Template(Scan),
    /// Each line is a JSON object with the fields of one record, such as `key` and `value`.
    Objects,
    /// A JSON array of objects, each with the fields of one record.
    Array,
    /// A sequence or an array of JSON values, each of which becomes the value of one record.
    JsonValues(ColumnMapping),
    /// CSV with a header line.
    Csv {
        /// The columns that become key, headers or timestamp.
        mapping: ColumnMapping,
        /// The field delimiter; `None` to detect it from the header row.
        delimiter: Option<u8>,
        /// Whether numbers, `true` and `false` become JSON values instead of strings.
        infer: bool,
    },
    /// The whole input is one value.
    Raw,
}

/// The changes to make to each input record. They come from flags of `produce`, such as `--key` and `--partition`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordOverrides {
    /// The key to give records that have no key in the input.
    pub key: Option<Bytes>,
    /// The headers to append to every record.
    pub headers: Vec<Header>,
    /// The partition to write every record to, if `--partition` is given.
    pub partition: Option<u32>,
    /// Whether to ignore partition numbers in the input, and choose each record's partition by its key.
    pub repartition: bool,
    /// Whether an empty value is a tombstone.
    pub tombstones: bool,
    pub schedule: Schedule,
}

impl RecordOverrides {
    fn apply(&self, mut record: NewRecord) -> NewRecord {
        if record.key.is_none() {
            record.key.clone_from(&self.key);
        }
        record.headers.extend_from_slice(&self.headers);
        if self.repartition {
            record.partition = None;
        }
        record.partition = self.partition.or(record.partition);
        if self.tombstones && record.value.as_bytes().is_some_and(<[u8]>::is_empty) {
            record.value = Value::Tombstone;
        }
        self.schedule.apply(record)
    }
}

/// The maximum number of input bytes for one record.
///
/// The limit is higher if each record is given as a JSON object, because escaping or base64 encoding makes a value
/// longer in the input than in the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SizeLimit {
    plain: usize,
    escaped: usize,
}

impl SizeLimit {
    /// Returns the input size limits for a topic whose `max.message.bytes` is `batch_bytes_max`.
    pub const fn of_batches(batch_bytes_max: usize) -> Self {
        // An escaped character can take six bytes.
        Self { plain: batch_bytes_max, escaped: batch_bytes_max.saturating_mul(6).saturating_add(4 << 10) }
    }
}

/// A parsed record, and the number of the input line at which it begins, counted from 1.
#[derive(Debug)]
pub struct Numbered {
    pub line: u64,
    pub record: NewRecord,
}

impl InputFormat {
    /// Whether reading can start at a given input line. False for a JSON array, for raw input, and for a template whose
    /// records do not end with a line feed.
    pub fn is_by_lines(&self) -> bool {
        match self {
            Self::Lines | Self::Objects | Self::JsonValues(_) | Self::Csv { .. } => true,
            Self::Template(scan) => scan.ends_lines(),
            Self::Array | Self::Raw => false,
        }
    }

    /// Whether the input is text, and may therefore start with a byte order mark.
    fn is_text(&self) -> bool {
        match self {
            Self::Lines | Self::Objects | Self::Array | Self::JsonValues(_) | Self::Csv { .. } => true,
            Self::Template(scan) => scan.ends_lines(),
            Self::Raw => false,
        }
    }
}

/// Calls `take` for each record that begins at `from_line` or later, until the input ends or `take` returns an error.
pub fn read(
    input: impl BufRead,
    form: &InputFormat,
    additions: &RecordOverrides,
    bound: SizeLimit,
    from_line: u64,
    take: impl FnMut(Numbered) -> ControlFlow<()>,
) -> Result<(), InputError> {
    if !form.is_text() {
        return read_records(input, form, additions, bound, from_line, take);
    }
    match text_of(input)? {
        Text::Plain(input) => read_records(input, form, additions, bound, from_line, take),
        Text::Converted(input) => read_records(input, form, additions, bound, from_line, take),
    }
}

/// Parses the JSON object of a record that begins at `line`.
fn parse_object(line: u64, json: &[u8]) -> Result<NewRecord, InputError> {
    let at_line = |reason| InputError::new(line, reason);
    let text = std::str::from_utf8(json).map_err(|_| at_line("the record's JSON is not UTF-8".to_owned()))?;
    object::from_json(text).map_err(at_line)
}

fn read_records(
    input: impl BufRead,
    form: &InputFormat,
    additions: &RecordOverrides,
    bound: SizeLimit,
    from_line: u64,
    mut take: impl FnMut(Numbered) -> ControlFlow<()>,
) -> Result<(), InputError> {
    let mut take = |line: u64, record: NewRecord| {
        if line < from_line {
            ControlFlow::Continue(())
        } else {
            take(Numbered { line, record: additions.apply(record) })
        }
    };
    match form {
        InputFormat::Lines => {
            each_line(input, bound.plain, from_line, |line, piece| Ok(take(line, NewRecord::new(plain_value(piece)))))
        }
        InputFormat::Objects => each_line(input, bound.escaped, from_line, |line, piece| {
            if piece.trim_ascii().is_empty() {
                return Ok(ControlFlow::Continue(()));
            }
            Ok(take(line, parse_object(line, piece)?))
        }),
        InputFormat::JsonValues(mapping) => each_value(input, bound.plain, from_line, |line, value| {
            Ok(take(line, row::from_json(value, mapping).map_err(|reason| InputError::new(line, reason))?))
        }),
        InputFormat::Template(scan) => {
            let mut splitter = Splitter::new(input, bound.escaped);
            let mut piece = Vec::new();
            loop {
                let line = splitter.line();
                let Some(record) = scan.next(&mut splitter, &mut piece)? else { return Ok(()) };
                if take(line, record).is_break() {
                    return Ok(());
                }
            }
        }
        InputFormat::Array => {
            let mut elements = Elements::new(input, bound.escaped);
            let mut element = Vec::new();
            while let Some(line) = elements.next(&mut element)? {
                if line < from_line {
                    continue;
                }
                if take(line, parse_object(line, &element)?).is_break() {
                    break;
                }
            }
            Ok(())
        }
        InputFormat::Csv { mapping, delimiter, infer } => {
            let mut rows = Rows::new(input, *delimiter, *infer, mapping, bound.plain)?;
            while let Some((line, record)) = rows.next(mapping, from_line)? {
                if take(line, record).is_break() {
                    break;
                }
            }
            Ok(())
        }
        InputFormat::Raw => {
            let mut whole = Vec::new();
            Splitter::new(input, bound.plain).piece(b"", None, &mut whole)?;
            // There is only one record.
            let _ = take(1, NewRecord::new(plain_value(&whole)));
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(
        input: &str,
        form: &InputFormat,
        additions: &RecordOverrides,
    ) -> Result<Vec<(u64, NewRecord)>, InputError> {
        let mut all = Vec::new();
        let taken = read(input.as_bytes(), form, additions, SizeLimit::of_batches(100), 1, |numbered| {
            all.push((numbered.line, numbered.record));
            ControlFlow::Continue(())
        });
        taken.map(|()| all)
    }

    fn plain(input: &str, form: &InputFormat) -> Vec<(u64, NewRecord)> {
        records(input, form, &RecordOverrides::default()).unwrap()
    }

    /// Each format returns the records with their lines.
    #[test]
    fn formats() {
        let text = NewRecord::text;
        assert_eq!(plain("a\r\n\nb", &InputFormat::Lines), [(1, text("a")), (2, text("")), (3, text("b"))]);
        assert_eq!(plain("", &InputFormat::Lines), []);
        let objects = "{\"text\":\"a\"}\n\n {\"text\":\"b\",\"partition\":1,\"offset\":7}\n";
        let b = NewRecord { partition: Some(1), ..text("b") };
        assert_eq!(plain(objects, &InputFormat::Objects), [(1, text("a")), (3, b.clone())]);
        assert_eq!(
            plain("[{\"text\":\"a\"},\n{\"text\":\"b\",\"partition\":1}]\n", &InputFormat::Array),
            [(1, text("a")), (2, b)]
        );
        assert_eq!(plain("a\nb\n", &InputFormat::Raw), [(1, text("a\nb\n"))]);
        assert_eq!(plain("", &InputFormat::Raw), [(1, text(""))]);
        let mapping = ColumnMapping { key: Some("k".to_owned()), ..ColumnMapping::default() };
        let json = NewRecord::new(Value::Json(object::json_of(*b"{\"k\":\"x\"}").unwrap())).key("x");
        assert_eq!(plain("{\"k\":\"x\"}\n", &InputFormat::JsonValues(mapping.clone())), [(1, json.clone())]);
        assert_eq!(plain("k\nx\n", &InputFormat::Csv { mapping, delimiter: None, infer: false }), [(2, json)]);
        let scan = Scan::separated_by(":").unwrap();
        assert_eq!(plain("k:v:w\n", &InputFormat::Template(scan)), [(1, text("v:w").key("k"))]);
    }

    /// Lines that end with CR LF have the same records as lines that end with LF.
    #[test]
    fn line_ends() {
        let template = |text: &str| InputFormat::Template(Scan::new(&text.parse().unwrap()).unwrap());
        let csv = InputFormat::Csv { mapping: ColumnMapping::default(), delimiter: None, infer: false };
        let tombstones = RecordOverrides { tombstones: true, ..RecordOverrides::default() };
        for (input, form) in [
            ("a\n\nb\n{\"c\":1}\n", InputFormat::Lines),
            ("k1:v\nk2:\nk3:[1]\n", InputFormat::Template(Scan::separated_by(":").unwrap())),
            ("k\nv\nl\n\n", template(r"%k\n%v\n")),
            ("YQ== 7\n", template(r"%v{base64} %T\n")),
            ("{\"text\":\"a\"}\n\n{\"text\":\"\"}\n", InputFormat::Objects),
            ("[{\"text\":\"a\"},\n{\"text\":\"b\"}]\n", InputFormat::Array),
            ("1\n{\"a\":2}\n", InputFormat::JsonValues(ColumnMapping::default())),
            ("k,v\na,\nb,c\n", csv),
        ] {
            let found = records(&input.replace('\n', "\r\n"), &form, &tombstones).unwrap();
            assert_eq!(found, records(input, &form, &tombstones).unwrap(), "{form:?}");
        }
        let found =
            records("k1:v\r\nk2:\r\n", &InputFormat::Template(Scan::separated_by(":").unwrap()), &tombstones).unwrap();
        assert_eq!(found[1], (2, NewRecord::new(Value::Tombstone).key("k2")));
        let text = NewRecord::text;
        assert_eq!(plain("a\r\n", &InputFormat::Raw), [(1, text("a\r\n"))]);
        assert_eq!(plain("a\r\n\0", &template(r"%v\0")), [(1, text("a\r\n"))]);
        assert_eq!(
            plain("a\r\r\nb\rc\nd\r", &InputFormat::Lines),
            [(1, text("a\r")), (2, text("b\rc")), (3, text("d\r"))]
        );
    }

    /// Flags add fields to a record, but do not replace fields that the record already has.
    #[test]
    fn additions() {
        let additions = RecordOverrides {
            key: Some("k".into()),
            headers: vec![Header { name: "h".to_owned(), value: None }],
            partition: Some(2),
            repartition: false,
            tombstones: true,
            ..RecordOverrides::default()
        };
        let input =
            "{\"key\":\"own\",\"text\":\"\",\"headers\":[{\"name\":\"h\"}],\"partition\":1}\n{\"text\":\"b\"}\n";
        let found = records(input, &InputFormat::Objects, &additions).unwrap();
        let keys: Vec<_> = found
            .iter()
            .map(|(_, r)| (r.key.clone().unwrap(), r.headers.len(), r.partition, r.value == Value::Tombstone))
            .collect();
        assert_eq!(keys, [("own".into(), 2, Some(2), true), ("k".into(), 1, Some(2), false)]);
        let found =
            records(input, &InputFormat::Objects, &RecordOverrides { repartition: true, ..RecordOverrides::default() })
                .unwrap();
        assert_eq!(found[0].1.partition, None);
    }

    /// A byte order mark is skipped in text only.
    #[test]
    fn byte_order_marks() {
        let text = NewRecord::text;
        assert_eq!(plain("\u{feff}{\"text\":\"a\"}\n", &InputFormat::Objects), [(1, text("a"))]);
        assert_eq!(plain("\u{feff}[{\"text\":\"a\"}]", &InputFormat::Array), [(1, text("a"))]);
        let one = NewRecord::new(Value::Json(object::json_of(*b"1").unwrap()));
        assert_eq!(plain("\u{feff}1\n", &InputFormat::JsonValues(ColumnMapping::default())), [(1, one)]);
        let csv = InputFormat::Csv {
            mapping: ColumnMapping { key: Some("k".to_owned()), ..ColumnMapping::default() },
            delimiter: None,
            infer: false,
        };
        assert_eq!(plain("\u{feff}\"k\"\nx\n", &csv)[0].1.key.as_deref(), Some(&b"x"[..]));
        assert_eq!(plain("\u{feff}a\n", &InputFormat::Lines), [(1, text("a"))]);
        assert_eq!(
            plain("\u{feff}k:a\n", &InputFormat::Template(Scan::separated_by(":").unwrap())),
            [(1, text("a").key("k"))]
        );
        assert_eq!(plain("\u{feff}", &InputFormat::Raw), [(1, text("\u{feff}"))]);
    }

    /// Reading from a later line returns the same records with the same lines.
    #[test]
    fn from_a_later_line() {
        let csv = InputFormat::Csv {
            mapping: ColumnMapping { key: Some("k".to_owned()), ..ColumnMapping::default() },
            delimiter: None,
            infer: false,
        };
        let pairs = InputFormat::Template(Scan::new(&"%k\n%v\n".parse().unwrap()).unwrap());
        for (input, form) in [
            ("a\n\nb\nc", InputFormat::Lines),
            ("{\"text\":\"a\"}\n\n{\"text\":\"b\"}\n{\"text\":\"c\"}\n", InputFormat::Objects),
            ("[{\"text\":\"a\"},\n{\"text\":\"b\"},\n\n{\"text\":\"c\"}]", InputFormat::Array),
            ("1\n2\n3\n", InputFormat::JsonValues(ColumnMapping::default())),
            ("k,v\na,\"x\ny\"\nb,z\nc,z\n", csv),
            ("a\nb\nc\nd\n", pairs),
        ] {
            let all = plain(input, &form);
            for from_line in 0..7 {
                let mut found = Vec::new();
                let taken = read(
                    input.as_bytes(),
                    &form,
                    &RecordOverrides::default(),
                    SizeLimit::of_batches(100),
                    from_line,
                    |numbered| {
                        found.push((numbered.line, numbered.record));
                        ControlFlow::Continue(())
                    },
                );
                taken.unwrap();
                let wanted: Vec<_> = all.iter().filter(|(line, _)| *line >= from_line).cloned().collect();
                assert_eq!(found, wanted, "{form:?} from {from_line}");
            }
        }
        let bad = b"{\"text\":1}\n{\"text\":\"b\"}\n";
        let mut count = 0;
        read(&bad[..], &InputFormat::Objects, &RecordOverrides::default(), SizeLimit::of_batches(100), 2, |_| {
            count += 1;
            ControlFlow::Continue(())
        })
        .unwrap();
        let csv = InputFormat::Csv { mapping: ColumnMapping::default(), delimiter: None, infer: false };
        for from_line in [2, 3] {
            let taken = read(
                &b"a,b\n1\n2,2\n"[..],
                &csv,
                &RecordOverrides::default(),
                SizeLimit::of_batches(100),
                from_line,
                |_| {
                    count += 1;
                    ControlFlow::Continue(())
                },
            );
            assert_eq!(taken.is_ok(), from_line == 3);
        }
        assert_eq!(count, 2);
    }

    /// An error has its line and comes after the valid records before it.
    #[test]
    fn errors_have_lines() {
        let mut seen = 0;
        let error = read(
            &b"{\"text\":\"a\"}\n{\"text\":1}\n"[..],
            &InputFormat::Objects,
            &RecordOverrides::default(),
            SizeLimit::of_batches(100),
            1,
            |_| {
                seen += 1;
                ControlFlow::Continue(())
            },
        );
        assert_eq!((error.unwrap_err().line, seen), (2, 1));
        let long = format!("a\n{}\n", "x".repeat(101));
        assert_eq!(records(&long, &InputFormat::Lines, &RecordOverrides::default()).unwrap_err().line, 2);
        let mut taken = 0;
        let endless = std::io::BufReader::new(std::io::repeat(b'\n'));
        read(endless, &InputFormat::Lines, &RecordOverrides::default(), SizeLimit::of_batches(100), 1, |_| {
            taken += 1;
            if taken < 10 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
        .unwrap();
        assert_eq!(taken, 10);
    }
}

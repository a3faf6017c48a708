//! Converts each CSV row to a record whose value is a JSON object. Also maps CSV columns or JSON fields to the record's
//! key, headers and timestamp.

use std::collections::HashMap;
use std::io::{BufRead, Chain, Cursor};

use bytes::Bytes;
use serde_json::value::RawValue;
use tidegate_client::{Header, NewRecord, Value};
use tidegate_types::time::event::parse_event_time;

use super::object;
use super::pointer::find;
use super::row_input::RowInput;
use super::split::{InputError, first_line};
use crate::terminal::screen::{cut, visible};

/// The maximum number of columns that an error message lists.
const COLUMNS_LISTED: usize = 50;

/// The CSV columns or JSON fields that supply a record's key, headers and timestamp. For JSON input, a field name can
/// be a JSON pointer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ColumnMapping {
    /// The CSV column or JSON field to use as the record's key.
    pub key: Option<String>,
    /// Fields that become headers of the same name.
    pub headers: Vec<String>,
    /// The CSV column or JSON field to use as the record's timestamp.
    pub timestamp: Option<String>,
}

impl ColumnMapping {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Builds a record with `value`, taking its key, headers and timestamp from the mapped fields. `find` returns a
    /// field's content, or `None` if the field is empty, null or missing.
    fn record(&self, value: Value, find: impl Fn(&str) -> Result<Option<String>, String>) -> Result<NewRecord, String> {
        let mut record = NewRecord::new(value);
        if let Some(name) = &self.key {
            record.key = find(name)?.map(Bytes::from);
        }
        for name in &self.headers {
            record.headers.push(Header { name: name.clone(), value: find(name)?.map(Bytes::from) });
        }
        if let Some(name) = &self.timestamp
            && let Some(text) = find(name)?.filter(|text| !text.is_empty())
        {
            let wrong = |error| {
                format!(
                    "the field '{}' has '{}': {error}",
                    visible(name.as_bytes()),
                    cut(&visible(text.as_bytes()), 40)
                )
            };
            record.timestamp = Some(parse_event_time(&text).map_err(wrong)?.millis());
        }
        Ok(record)
    }
}

/// Builds a record whose value is `json`, unchanged. `mapping` selects the fields for its key, headers and timestamp.
pub(crate) fn from_json(json: &[u8], mapping: &ColumnMapping) -> Result<NewRecord, String> {
    let json = object::json_of(json)?;
    if mapping.is_empty() {
        return Ok(NewRecord::new(Value::Json(json)));
    }
    let text = json.clone();
    mapping.record(Value::Json(json), |name| find(&text, name).map_or(Ok(None), |content| plain(name, content)))
}

/// Returns the text of a string, or the JSON text of another scalar; `None` for null.
fn plain(name: &str, content: &RawValue) -> Result<Option<String>, String> {
    let text = content.get();
    match text.as_bytes().first() {
        Some(b'"') => serde_json::from_str(text).map(Some).map_err(|error| object::reason(&error)),
        Some(b'{' | b'[') => {
            Err(format!("the field '{}' is an object or array, not a text or number", visible(name.as_bytes())))
        }
        _ if text == "null" => Ok(None),
        _ => Ok(Some(text.to_owned())),
    }
}

/// Detects the delimiter in a header row: a comma, a semicolon or a tab. A row that contains more than one kind is
/// rejected, because a wrong guess would store incorrect fields.
fn delimiter_of(head: &[u8]) -> Result<u8, InputError> {
    let outside_quotes = head.split(|byte| *byte == b'"').step_by(2).flatten();
    let has = outside_quotes.fold([false; 3], |[comma, semicolon, tab], byte| {
        [comma || *byte == b',', semicolon || *byte == b';', tab || *byte == b'\t']
    });
    match has {
        [_, false, false] => Ok(b','),
        [false, true, false] => Ok(b';'),
        [false, false, true] => Ok(b'\t'),
        _ => Err(InputError::new(
            1,
            "the header row contains several possible separators (comma, semicolon, tab): choose one with --delimiter",
        )),
    }
}

/// Reads CSV with a header line.
pub(crate) struct Rows<R> {
    reader: csv::Reader<RowInput<Chain<Cursor<Vec<u8>>, R>>>,
    /// The column names, preformatted as JSON object keys (`"name":`).
    columns: Vec<String>,
    /// The index of each column.
    indexes: HashMap<String, usize>,
    row: csv::StringRecord,
    infer: bool,
}

impl<R: BufRead> Rows<R> {
    /// Reads the header line of `input`. With `infer`, numbers, `true` and `false` become JSON values; otherwise every
    /// field is a string.
    ///
    /// Spreadsheets write empty fields after the last column. Trailing columns that have no name in the header line are
    /// therefore not read.
    pub(crate) fn new(
        input: R,
        delimiter: Option<u8>,
        infer: bool,
        mapping: &ColumnMapping,
        row_bytes_max: usize,
    ) -> Result<Self, InputError> {
        let (first, input) = first_line(input, row_bytes_max)?;
        let delimiter = delimiter.map_or_else(|| delimiter_of(&first), Ok)?;
        let input = RowInput::new(input, delimiter, row_bytes_max);
        let mut reader = csv::ReaderBuilder::new().delimiter(delimiter).flexible(true).from_reader(input);
        let head = match reader.headers() {
            Ok(head) => {
                let length = (0..head.len()).rfind(|place| !head[*place].is_empty()).map_or(0, |last| last + 1);
                head.iter().take(length).collect::<csv::StringRecord>()
            }
            Err(error) => return Err(reader.get_ref().unclosed().unwrap_or_else(|| refuse(&error, 1))),
        };
        let at_head = |reason: String| InputError::new(1, reason);
        let mut columns = Vec::with_capacity(head.len());
        let mut indexes = HashMap::with_capacity(head.len());
        for (place, name) in head.iter().enumerate() {
            if indexes.insert(name.to_owned(), place).is_some() {
                return Err(at_head(format!("the column '{}' exists twice", visible(name.as_bytes()))));
            }
            let json = serde_json::to_string(name).map_err(|error| at_head(error.to_string()))?;
            columns.push(json + ":");
        }
        if columns.is_empty() {
            return Err(at_head("the CSV input is empty; a header row with the columns' names is expected".to_owned()));
        }
        for wanted in mapping.key.iter().chain(&mapping.headers).chain(&mapping.timestamp) {
            if !indexes.contains_key(wanted) {
                let mut known: Vec<_> =
                    head.iter().take(COLUMNS_LISTED).map(|known| visible(known.as_bytes())).collect();
                if head.len() > COLUMNS_LISTED {
                    known.push(format!("{} more", head.len() - COLUMNS_LISTED));
                }
                let wanted = visible(wanted.as_bytes());
                return Err(at_head(format!("there is no column '{wanted}'; there are {}", known.join(", "))));
            }
        }
        reader.get_mut().begin_row();
        Ok(Self { reader, columns, indexes, row: csv::StringRecord::new(), infer })
    }

    /// Returns the next row that begins at `from_line` or later, and its line; `None` after the last.
    pub(crate) fn next(
        &mut self,
        mapping: &ColumnMapping,
        from_line: u64,
    ) -> Result<Option<(u64, NewRecord)>, InputError> {
        let line = loop {
            self.reader.get_mut().begin_row();
            let before = self.reader.position().line();
            // The CSV reader counts the LF of a CR LF as a part of the next row.
            let shift = u64::from(self.reader.get_ref().has_crlf());
            let at_line = |error: InputError| InputError::new(error.line + shift, error.reason);
            match self.reader.read_record(&mut self.row) {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(error) => {
                    let refused = self.reader.get_ref().unclosed().unwrap_or_else(|| at_line(refuse(&error, before)));
                    if matches!(error.kind(), csv::ErrorKind::Utf8 { .. }) && refused.line < from_line {
                        continue;
                    }
                    return Err(refused);
                }
            }
            let line = self.row.position().map_or(before, csv::Position::line) + shift;
            if line >= from_line {
                break line;
            }
        };
        let length = self.row.len();
        let columns = self.columns.len();
        if length < columns || self.row.iter().skip(columns).any(|field| !field.is_empty()) {
            let fields = if length == 1 { "field" } else { "fields" };
            return Err(InputError::new(
                line,
                format!("this row has {length} {fields}, but the header row has {columns}"),
            ));
        }
        let json =
            RawValue::from_string(self.object()).map_err(|error| InputError::new(line, object::reason(&error)))?;
        let field = |name: &str| {
            // CSV cannot tell an empty field from a missing one.
            Ok(self
                .indexes
                .get(name)
                .and_then(|place| self.row.get(*place))
                .filter(|text| !text.is_empty())
                .map(str::to_owned))
        };
        let record = mapping.record(Value::Json(json), field).map_err(|reason| InputError::new(line, reason))?;
        Ok(Some((line, record)))
    }

    fn object(&self) -> String {
        let mut json = String::with_capacity(self.row.as_slice().len() + 64);
        for (index, (name, field)) in self.columns.iter().zip(&self.row).enumerate() {
            json.push(if index == 0 { '{' } else { ',' });
            json.push_str(name);
            if self.infer && is_json_scalar(field) {
                json.push_str(field);
            } else {
                // Writing a string as JSON cannot fail.
                json.push_str(&serde_json::to_string(field).unwrap_or_default());
            }
        }
        json.push('}');
        json
    }
}

fn is_json_scalar(field: &str) -> bool {
    let is_number = || {
        matches!(field.as_bytes().first(), Some(b'-' | b'0'..=b'9'))
            && serde_json::from_str::<&RawValue>(field).is_ok_and(|json| json.get() == field)
    };
    matches!(field, "true" | "false") || is_number()
}

fn refuse(error: &csv::Error, line: u64) -> InputError {
    let line = error.position().map_or(line, csv::Position::line).max(1);
    let reason = match error.kind() {
        csv::ErrorKind::Utf8 { err, .. } => format!("the field {} is not UTF-8", err.field() + 1),
        csv::ErrorKind::Io(error) => error.to_string(),
        _ => error.to_string(),
    };
    InputError::new(line, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapping(key: &str, header: &str, timestamp: &str) -> ColumnMapping {
        let some = |text: &str| Some(text.to_owned()).filter(|t| !t.is_empty());
        ColumnMapping { key: some(key), headers: some(header).into_iter().collect(), timestamp: some(timestamp) }
    }

    fn rows(input: &str, infer: bool, mapping: &ColumnMapping) -> Result<Vec<(u64, NewRecord)>, InputError> {
        let mut rows = Rows::new(input.as_bytes(), None, infer, mapping, 200)?;
        let mut all = Vec::new();
        while let Some(row) = rows.next(mapping, 1)? {
            all.push(row);
        }
        Ok(all)
    }

    fn value(record: &NewRecord) -> &str {
        std::str::from_utf8(record.value.as_bytes().unwrap()).unwrap()
    }

    /// A row becomes an object with the columns in order. With `infer`, numbers keep their digits.
    #[test]
    fn rows_become_objects() {
        let input = "\u{feff}a,\"b\"\"\",c,d\r\n-5,0517,1.50,\"x\ny\"\r\ntrue,,1e400,-\r\n";
        let plain = rows(input, false, &ColumnMapping::default()).unwrap();
        assert_eq!(value(&plain[0].1), r#"{"a":"-5","b\"":"0517","c":"1.50","d":"x\ny"}"#);
        assert!(matches!(plain[0].1.value, Value::Json(_)));
        let typed = rows(input, true, &ColumnMapping::default()).unwrap();
        assert_eq!(value(&typed[0].1), r#"{"a":-5,"b\"":"0517","c":1.50,"d":"x\ny"}"#);
        assert_eq!((typed[1].0, value(&typed[1].1)), (4, r#"{"a":true,"b\"":"","c":1e400,"d":"-"}"#));
    }

    /// Mapped columns become key, header and timestamp. An empty field is missing.
    #[test]
    fn mapped_columns() {
        let rows = rows("id,unit,at\n7,C,2026-11-21T07:00Z\n,,5\n,,\n", false, &mapping("id", "unit", "at")).unwrap();
        let first = &rows[0].1;
        assert_eq!((first.key.as_deref(), first.timestamp), (Some(&b"7"[..]), Some(1_795_244_400_000)));
        assert_eq!(first.headers, [Header { name: "unit".to_owned(), value: Some("C".into()) }]);
        let second = &rows[1].1;
        assert_eq!((&second.key, second.timestamp, &second.headers[0].value), (&None, Some(5000), &None));
        assert_eq!(rows[2].1.timestamp, None);
    }

    /// Fields of JSON objects can be mapped, too.
    #[test]
    fn mapped_fields() {
        let json = br#"{"id":1234567890123456789012345,"unit":"\u0043","at":"1970-01-01T00:00:05Z"}"#;
        let record = from_json(json, &mapping("id", "unit", "at")).unwrap();
        assert_eq!(record.key.as_deref(), Some(&b"1234567890123456789012345"[..]));
        assert_eq!((record.timestamp, record.value.as_bytes()), (Some(5000), Some(&json[..])));
        for (json, key) in [
            (r#"{"id":null}"#, None),
            ("{}", None),
            ("7", None),
            (r#"{"id":true}"#, Some("true")),
            (r#"{"id":""}"#, Some("")),
        ] {
            assert_eq!(
                from_json(json.as_bytes(), &mapping("id", "", "")).unwrap().key.as_deref(),
                key.map(str::as_bytes),
                "{json}"
            );
        }
        let nested =
            from_json(br#"{"user":{"id":"a"},"log":{"s":1766473200.5}}"#, &mapping("/user/id", "", "/log/s")).unwrap();
        assert_eq!((nested.key.as_deref(), nested.timestamp), (Some(&b"a"[..]), Some(1_766_473_200_500)));
        for (json, help) in [(r#"{"id":[]}"#, "not a text or number"), ("{", "EOF")] {
            let error = from_json(json.as_bytes(), &mapping("id", "", "")).unwrap_err();
            assert!(error.contains(help), "{json}: {error}");
        }
        assert_eq!(from_json(b" [1] ", &ColumnMapping::default()).unwrap().value.as_bytes(), Some(&b"[1]"[..]));
    }

    /// Spreadsheets end lines with delimiters, and use other delimiters in some countries.
    #[test]
    fn spreadsheets() {
        for input in
            ["a,b,\n1,2,\n", "a,b\n1,2,,\n", "a,b,,\n1,2\n", "a;b;\r\n1;2;\r\n", "a\tb\n1\t2", "\"a\";b\n1;2\n"]
        {
            let found = rows(input, false, &ColumnMapping::default()).unwrap();
            assert_eq!((found.len(), value(&found[0].1)), (1, r#"{"a":"1","b":"2"}"#), "{input}");
        }
        let found = rows("\"a;b\",\"c\td\"\n1;2,3\n", false, &ColumnMapping::default()).unwrap();
        assert_eq!(value(&found[0].1), r#"{"a;b":"1;2","c\td":"3"}"#);
        let mut named = Rows::new(&b"a, b;c\n1,5;2\n"[..], Some(b';'), false, &ColumnMapping::default(), 200).unwrap();
        assert_eq!(value(&named.next(&ColumnMapping::default(), 1).unwrap().unwrap().1), r#"{"a, b":"1,5","c":"2"}"#);
    }

    /// Quotes are valid at the end of the input, doubled, and within a field.
    #[test]
    fn valid_quotes() {
        for (input, wanted) in [
            ("a\n\"x\"", "x"),
            ("a\n\"x\"\"\"", "x\""),
            ("a\nx\"y\n", "x\"y"),
            ("a\n\"x\"y\n", "xy"),
            ("a\n\"x\n\"\n", "x\n"),
        ] {
            let found = rows(input, false, &ColumnMapping::default()).unwrap();
            assert_eq!(value(&found[0].1), serde_json::json!({ "a": wanted }).to_string(), "{input}");
        }
    }

    /// A header line with many columns is read in linear time.
    #[test]
    fn many_columns() {
        let head: String = (0..100_000).map(|n| format!("c{n},")).collect();
        let row = ",".repeat(100_000);
        let input = format!("{head}last\n{row}x\n");
        // Measure the thread's CPU time, which other load on the machine does not affect.
        let used = || {
            std::time::Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap()
        };
        let before = used();
        let mapping = mapping("last", "", "");
        let mut rows = Rows::new(input.as_bytes(), None, false, &mapping, 1 << 20).unwrap();
        assert_eq!(rows.next(&mapping, 1).unwrap().unwrap().1.key.as_deref(), Some(&b"x"[..]));
        let taken = used().saturating_sub(before);
        assert!(taken < std::time::Duration::from_secs(2), "{taken:?}");
    }

    /// The error for an invalid table has its line. An unclosed quote does not fill the memory.
    #[test]
    fn invalid_tables() {
        let endless = format!("a\n1\n\"{}", "x\n".repeat(5_000));
        for (input, mapping, line, help) in [
            ("", ColumnMapping::default(), 1, "empty"),
            ("a,a\n", ColumnMapping::default(), 1, "twice"),
            ("a, b;c\n1,5;2\n", ColumnMapping::default(), 1, "--delimiter"),
            ("a, b\tc\n1,5\t2\n", ColumnMapping::default(), 1, "--delimiter"),
            ("a,b\n1\n", ColumnMapping::default(), 2, "1 field, but"),
            ("id,name\n1,\"oops\n2,b\n3,c\n", ColumnMapping::default(), 2, "the quote that begins here"),
            ("a\r\n\"1\r\n\"\r\n\"x\"\"\r\n", ColumnMapping::default(), 4, "the quote that begins here"),
            ("a,\"b\n1,2\n", ColumnMapping::default(), 1, "the quote that begins here"),
            ("a,b\n1,2\n1,2,3\n", ColumnMapping::default(), 3, "3 fields"),
            ("a,b\n1,2\n", mapping("c", "", ""), 1, "there are a, b"),
            ("a,b\n1,soon\n", mapping("", "", "b"), 2, "the field 'b' has 'soon': this is not a time"),
            ("a,b\n1,2026-11-21T07:00\n", mapping("", "", "b"), 2, "no time zone"),
            ("a,b,\n1,2,3\n", ColumnMapping::default(), 2, "3 fields"),
            (",,\n", ColumnMapping::default(), 1, "empty"),
            (&endless, ColumnMapping::default(), 3, "quote"),
        ] {
            let error = rows(input, false, &mapping).unwrap_err();
            assert!(error.line == line && error.reason.contains(help), "{input:.20}: {error:?}");
        }
        let mut not_utf8 = Rows::new(&b"a,b\nx,\xff\n"[..], None, false, &ColumnMapping::default(), 100).unwrap();
        assert_eq!(
            not_utf8.next(&ColumnMapping::default(), 1).unwrap_err(),
            InputError::new(2, "the field 2 is not UTF-8")
        );
    }
}

//! Defines the arguments of `produce`, and validates their combinations.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap_complete::ArgValueCompleter;
use tidegate_client::{Acks, Header, NewRecord, Value};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::feed::Source;
use tidegate_transfer::record::input::{InputFormat, RecordOverrides};
use tidegate_transfer::record::row::ColumnMapping;
use tidegate_transfer::record::scan::Scan;
use tidegate_transfer::record::template::Template;
use tidegate_transfer::syntax::schedule::Schedule;
use tidegate_transfer::syntax::time::parse_duration;
use tidegate_types::Codec;

use crate::syntax::topic_name;

const EXAMPLES: &str = "\
Examples:
  echo hello | tidegate produce greetings -k en
  tidegate produce users users.txt -f '%k\\t%v\\n'
  tidegate produce flights flights.csv --input csv --key-field tailnum --infer
  tidegate produce logo logo.png --input raw -k logo -H type=image/png
  tidegate consume a -o ndjson | tidegate produce b --input ndjson
  tidegate produce users -k u17 --tombstone
  echo remind | tidegate produce jobs --delay 1h --ttl 5m
  tidegate produce flights flights.csv --input csv --from-line 168051

Format for -f (a field ends at the first occurrence of the text that follows it):
  fields      %k key  %v value  %h headers  %T timestamp  %p partition
  encodings   %k{hex} %v{base64} %v{json} %h{json} %T{rfc3339}
  escapes     \\n \\t \\0 \\xNN %%";

/// The input formats that `--input` accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum InputName {
    /// Each line is a value: text, or bytes if it is not UTF-8
    Lines,
    /// Each line is a record as a JSON object, as `consume -o ndjson` writes it
    Ndjson,
    /// A JSON array of records, as `consume -o json` writes it
    Json,
    /// A sequence or an array of JSON values; each becomes the value of one record
    JsonValues,
    /// CSV with a header row; each data row becomes a JSON object
    Csv,
    /// The whole input is one value
    Raw,
}

/// When the server acknowledges records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum AcksName {
    /// After the records are stored as the topic's durability setting requires
    All,
    /// After the leader has written the records
    Leader,
    /// Without waiting for the write
    None,
}

/// How batches are compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum CodecName {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

/// The arguments of `produce`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// The topic's name
    #[arg(add = ArgValueCompleter::new(topic_name::complete))]
    pub(super) topic: String,
    /// The input file; omit it or use - to read standard input
    file: Option<PathBuf>,
    /// Input format
    #[arg(short, long, value_enum, default_value_t = InputName::Lines, value_name = "FORM")]
    input: InputName,
    /// Format of each record in the input, such as '%k\t%v\n'; see below
    #[arg(short, long, value_name = "FORMAT", conflicts_with_all = ["input", "key_sep"], allow_hyphen_values = true)]
    format: Option<Template>,
    /// Split each line into a key and a value at this separator
    #[arg(long, value_name = "SEP", conflicts_with = "input", allow_hyphen_values = true)]
    key_sep: Option<String>,
    /// Start at this line of the input. The header row of a CSV file is always read
    #[arg(long, value_name = "N", default_value_t = 1, hide_default_value = true, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) from_line: u64,
    /// Key for records without a key
    #[arg(short, long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Header to add to every record; can be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// Write all records to this partition, whatever their keys
    #[arg(short, long, value_name = "N")]
    partition: Option<u32>,
    /// Choose partitions by key, ignoring any partition given in the input
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Send empty values as tombstones; with --key and no file, send one tombstone
    #[arg(short = 'Z', long)]
    tombstone: bool,
    /// Field to use as the key (csv and json-values input). For JSON, this can be a pointer such as /user/id
    #[arg(long, value_name = "NAME")]
    key_field: Option<String>,
    /// Field to copy to a header (csv and json-values input); can be repeated
    #[arg(long = "header-field", value_name = "NAME")]
    header_fields: Vec<String>,
    /// Field to use as the timestamp (csv and json-values input), in milliseconds, seconds or ISO 8601
    #[arg(long, value_name = "NAME")]
    timestamp_field: Option<String>,
    /// Convert numbers, true and false in CSV to JSON numbers and booleans instead of strings
    #[arg(long)]
    infer: bool,
    /// CSV field separator [default: comma, semicolon or tab, detected from the header row]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    #[command(flatten)]
    schedule: Schedule,
    /// When the server acknowledges records
    #[arg(long, value_enum, default_value_t = AcksName::All, value_name = "WHO", help_heading = "Sending")]
    acks: AcksName,
    /// Compression of batches
    #[arg(short = 'z', long, value_enum, default_value_t = CodecName::None, value_name = "CODEC", help_heading = "Sending")]
    compression: CodecName,
    /// Send a batch when it reaches this size
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 10, value_parser = batch_bytes, help_heading = "Sending")]
    pub(super) batch_bytes: usize,
    /// Maximum time to wait for more records before sending a batch
    #[arg(long, value_name = "DURATION", default_value = "5ms", value_parser = parse_duration, help_heading = "Sending")]
    pub(super) linger: Duration,
    /// How long to retry while the node cannot be reached or is overloaded
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration, help_heading = "Sending")]
    pub(super) retry_for: Duration,
}

/// Parses `name=value`. The value may be empty and contain `=`.
fn header(text: &str) -> Result<Header, String> {
    let (name, value) = text.split_once('=').ok_or("a header must be NAME=VALUE")?;
    Ok(Header { name: name.to_owned(), value: Some(value.to_owned().into()) })
}

/// Parses `--batch-bytes`, which may not exceed the default of `max.message.bytes`.
fn batch_bytes(text: &str) -> Result<usize, String> {
    let largest = tidegate_types::limits::BATCH_BYTES_DEFAULT;
    text.parse().ok().filter(|bytes| (1..=largest).contains(bytes)).ok_or_else(|| format!("expected 1 to {largest}"))
}

fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        [b'\\', b't'] => Ok(b'\t'),
        _ => Err("the delimiter must be one ASCII character (not \" or a line break), such as ; or \\t".to_owned()),
    }
}

/// The validated settings derived from the flags.
#[derive(Debug)]
pub(crate) struct Plan {
    file: Option<PathBuf>,
    pub(super) form: InputFormat,
    pub(super) additions: RecordOverrides,
    /// The single record to send, if the flags define it completely and no input is read.
    pub(super) only: Option<NewRecord>,
}

impl Plan {
    /// Whether the input is standard input.
    pub(super) const fn is_stdin(&self) -> bool {
        self.file.is_none()
    }

    /// Opens the input.
    pub(super) fn source(&self) -> Result<Source, Failure> {
        match &self.file {
            None => Ok(Source::Stdin),
            Some(path) => Source::open(path).map_err(Failure::Local),
        }
    }
}

impl Arguments {
    /// Validates the flags of `produce`, and derives the settings for reading its input.
    ///
    /// # Errors
    /// [`Failure::Usage`] if the flags contradict each other.
    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let mapping = ColumnMapping {
            key: self.key_field.clone(),
            headers: self.header_fields.clone(),
            timestamp: self.timestamp_field.clone(),
        };
        let has_fields = matches!(self.input, InputName::Csv | InputName::JsonValues)
            && self.format.is_none()
            && self.key_sep.is_none();
        if !mapping.is_empty() && !has_fields {
            return usage("--key-field, --header-field and --timestamp-field need --input csv or json-values");
        }
        if self.input != InputName::Csv && (self.infer || self.delimiter.is_some()) {
            return usage("--infer and --delimiter need --input csv");
        }
        let form = match (&self.format, &self.key_sep, self.input) {
            (Some(template), _, _) => InputFormat::Template(Scan::new(template).map_err(Failure::Usage)?),
            (None, Some(separator), _) => InputFormat::Template(Scan::separated_by(separator).map_err(Failure::Usage)?),
            (None, None, InputName::Lines) => InputFormat::Lines,
            (None, None, InputName::Ndjson) => InputFormat::Objects,
            (None, None, InputName::Json) => InputFormat::Array,
            (None, None, InputName::JsonValues) => InputFormat::JsonValues(mapping),
            (None, None, InputName::Csv) => InputFormat::Csv { mapping, delimiter: self.delimiter, infer: self.infer },
            (None, None, InputName::Raw) => InputFormat::Raw,
        };
        if self.from_line > 1 && form == InputFormat::Raw {
            return usage("--from-line cannot be used with raw input, which is one record");
        }
        let key = self.key.clone().map(Bytes::from);
        let only = if self.tombstone && key.is_some() && self.file.is_none() {
            Some(self.schedule.apply(NewRecord {
                key: key.clone(),
                value: Value::Tombstone,
                headers: self.headers.clone(),
                timestamp: None,
                partition: self.partition,
            }))
        } else {
            None
        };
        let additions = RecordOverrides {
            key,
            headers: self.headers.clone(),
            partition: self.partition,
            repartition: self.repartition,
            tombstones: self.tombstone,
            schedule: self.schedule,
        };
        let file = self.file.clone().filter(|path| path.as_os_str() != "-");
        Ok(Plan { file, form, additions, only })
    }

    pub(super) const fn acks(&self) -> Acks {
        match self.acks {
            AcksName::All => Acks::All,
            AcksName::Leader => Acks::Leader,
            AcksName::None => Acks::None,
        }
    }

    pub(super) const fn codec(&self) -> Codec {
        match self.compression {
            CodecName::None => Codec::None,
            CodecName::Gzip => Codec::Gzip,
            CodecName::Snappy => Codec::Snappy,
            CodecName::Lz4 => Codec::Lz4,
            CodecName::Zstd => Codec::Zstd,
        }
    }
}

fn usage<T>(reason: &str) -> Result<T, Failure> {
    Err(Failure::Usage(reason.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn plan(words: &[&str]) -> Result<Plan, String> {
        let line = Line::try_parse_from([&["produce", "t"], words].concat()).map_err(|error| error.to_string())?;
        line.arguments.plan().map_err(|failure| failure.sentence("").unwrap_or_default())
    }

    /// Each flag for the input selects its format.
    #[test]
    fn formats() {
        for (words, form) in [
            (&[][..], InputFormat::Lines),
            (&["--input", "raw", "f"], InputFormat::Raw),
            (&["-i", "ndjson", "-"], InputFormat::Objects),
            (&["-i", "json"], InputFormat::Array),
            (&["--key-sep", ":"], InputFormat::Template(Scan::separated_by(":").unwrap())),
            (&["-f", r"%k:%v\n"], InputFormat::Template(Scan::separated_by(":").unwrap())),
            (
                &["-i", "csv", "--delimiter", r"\t", "--infer"],
                InputFormat::Csv { mapping: ColumnMapping::default(), delimiter: Some(b'\t'), infer: true },
            ),
        ] {
            assert_eq!(plan(words).unwrap().form, form, "{words:?}");
        }
        assert!(plan(&["-i", "ndjson", "-"]).unwrap().file.is_none());
    }

    /// Contradictory flags are refused with a reason.
    #[test]
    fn contradictions() {
        for (words, help) in [
            (&["-f", "%v\\n", "--key-sep", ":"][..], "cannot be used with"),
            (&["-f", "%v\\n", "--input", "csv"], "cannot be used with"),
            (&["-f", "%v"], "add \\n"),
            (&["-f", "%z\\n"], "no '%z'"),
            (&["--key-field", "a"], "need --input csv"),
            (&["--infer", "-i", "json-values"], "need --input csv"),
            (&["-H", "a"], "NAME=VALUE"),
            (&["-i", "csv", "--delimiter", "ab"], "one ASCII character"),
            (&["-p", "1", "--repartition"], "cannot be used with"),
            (&["--linger", "soon"], "not a duration"),
            (&["--from-line", "0"], "invalid value"),
            (&["-i", "raw", "--from-line", "2"], "raw input"),
        ] {
            let error = plan(words).unwrap_err();
            assert!(error.contains(help), "{words:?}: {error}");
        }
    }

    /// `--tombstone` without a file writes one record. With a file it affects empty values.
    #[test]
    fn tombstones() {
        let only = plan(&["-k", "a", "-Z", "-H", "h=1=2"]).unwrap().only.unwrap();
        assert_eq!((only.value, only.headers[0].value.as_deref()), (Value::Tombstone, Some(&b"1=2"[..])));
        let lines = plan(&["-k", "a", "-Z", "-"]).unwrap();
        assert!(lines.only.is_none() && lines.additions.tombstones);
    }
}

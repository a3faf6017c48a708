//! Stubs for the items that the included files import from the rest of the node. The measured code calls none of them.

pub mod request {
    #[derive(PartialEq)]
    pub enum Handling {
        Lenient,
    }

    pub struct IgnoredFields(pub Vec<String>);
}

pub mod record {
    pub struct Header<'a> {
        pub name: &'a str,
        pub value: Option<&'a [u8]>,
    }
}

pub type PartitionIndex = std::cell::Cell<u32>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offset(i64);

impl Offset {
    pub fn from_i64(offset: i64) -> Option<Self> {
        Some(Self(offset))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Timing {
    pub delay_ms: Option<i64>,
    pub deliver_at: Option<i64>,
    pub ttl_ms: Option<i64>,
    pub priority: Option<i64>,
}

pub struct NewRecord<'a> {
    pub partition: Option<PartitionIndex>,
    pub key: Option<&'a [u8]>,
    pub encoding: Encoding,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [record::Header<'a>],
    pub timestamp: Option<i64>,
}

pub enum Encoding {
    Json,
    Text,
    Bytes,
    Unknown,
}

pub enum RecordField {
    Record,
    Key,
    Header(usize),
}

pub enum RecordRule {
    AtMostOneOf,
    ExactlyOneOf,
}

pub struct RecordError;

impl RecordError {
    pub fn new(_: RecordField, _: RecordRule, _: &str) -> Self {
        Self
    }
}

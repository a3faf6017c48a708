//! A parser for produce requests built on `serde_json`, as a baseline for the JSON scanner. It borrows strings and
//! values, and collects no list of records.
//!
//! It has no JSON pointers in its errors, no lenient mode, and does not decode base64. The bodies in the benchmark need
//! none of these features.

use std::borrow::Cow;
use std::hint::black_box;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::DEPTH_MAX;

/// A string that borrows from the JSON input where possible. The wrapper is needed because `serde` always copies the
/// text when it deserializes a plain `Option<Cow<str>>`.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    #[serde(borrow)]
    name: Text<'a>,
    value: Option<Text<'a>>,
    base64: Option<Text<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<Text<'a>>,
    key_base64: Option<Text<'a>>,
    value: Option<&'a RawValue>,
    text: Option<Text<'a>>,
    base64: Option<Text<'a>>,
    tombstone: Option<bool>,
    headers: Option<Vec<Header<'a>>>,
    timestamp: Option<i64>,
    partition: Option<u32>,
    expected_key_end: Option<u64>,
}

/// Deserializing this type parses one record and then discards it. The type is zero-sized, so a `Vec<Pushed>` allocates
/// nothing.
struct Pushed;

impl<'de> Deserialize<'de> for Pushed {
    fn deserialize<D: serde::Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let record = Record::deserialize(json)?;
        assert!(record.value.is_none_or(|value| is_shallow(value.get())));
        black_box(&record);
        Ok(Self)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope {
    records: Vec<Pushed>,
}

/// Returns true if `json` is too short, or has too few opening brackets, to be nested deeper than `DEPTH_MAX`. False
/// does not prove that it is nested too deeply. A check is needed because `RawValue` does not limit nesting.
fn is_shallow(json: &str) -> bool {
    let count = |bracket| memchr::memchr_iter(bracket, json.as_bytes()).count();
    json.len() <= 2 * DEPTH_MAX || count(b'[') + count(b'{') <= DEPTH_MAX
}

pub fn read(text: &str) {
    serde_json::from_str::<Envelope>(text).expect("the body is valid");
}

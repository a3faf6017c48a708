//! Fetches pages of records, as JSON or as stored batches.

use std::borrow::Cow;

use bytes::Bytes;
use hyper::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use tidegate_client::{Error, batch};
use tidegate_types::StoredBatches;

use super::connection::{Connection, HttpResponse, Node, unexpected};
use super::payload::ValueShape;

/// The settings with which the benchmark fetches records from a topic.
#[derive(Debug, Clone)]
pub struct Pages {
    node: Node,
    topic: String,
    form: ValueShape,
    records: u32,
    bytes: usize,
}

/// One fetch response, and the offset to fetch next.
#[derive(Debug)]
pub struct Page {
    form: ValueShape,
    start: u64,
    pub next_offset: u64,
    /// The last stable offset.
    pub end: u64,
    pub body: Bytes,
}

impl Pages {
    /// Configures fetches of about `bytes` bytes each. JSON fetches are also limited to `records` records.
    pub fn new(node: &Node, topic: &str, form: ValueShape, records: u32, bytes: usize) -> Self {
        Self { node: node.clone(), topic: topic.to_owned(), form, records, bytes }
    }

    /// Sends one fetch request for the records of `partition` that start at `offset`. Waits up to `wait_ms` for
    /// records.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn fetch(
        &self,
        connection: &mut Connection,
        partition: u32,
        offset: u64,
        wait_ms: u64,
    ) -> Result<Page, Error> {
        let Self { topic, bytes, records, .. } = self;
        let (what, most) = match self.form {
            ValueShape::Batches => ("batches", String::new()),
            ValueShape::Json | ValueShape::Ndjson | ValueShape::Raw => ("records", format!("&max_records={records}")),
        };
        let wait = if wait_ms == 0 { String::new() } else { format!("&max_wait_ms={wait_ms}") };
        let target =
            format!("/v1/topics/{topic}/partitions/{partition}/{what}?offset={offset}&max_bytes={bytes}{most}{wait}");
        let response: HttpResponse =
            connection.exchange(&self.node.call(Method::GET, &target, None)?, Bytes::new()).await?;
        let next_offset = response.number("next-offset")?;
        let end = response.number("last-stable-offset").or_else(|_| response.number("high-watermark"))?;
        if next_offset < offset {
            return Err(unexpected("the fetch response's next offset is before the requested offset"));
        }
        Ok(Page { form: self.form, start: offset, next_offset, end, body: response.body })
    }
}

#[derive(Debug, Deserialize)]
struct Records<'a> {
    #[serde(borrow)]
    records: Vec<Record<'a>>,
}

/// A record in a JSON fetch response. Its value is in one of the fields; a tombstone has none of them.
#[derive(Debug, Deserialize)]
struct Record<'a> {
    offset: u64,
    #[serde(borrow, default)]
    value: Option<&'a RawValue>,
    #[serde(borrow, default)]
    text: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    base64: Option<Cow<'a, str>>,
}

impl Page {
    /// The number of offsets that this fetch response covers, which the benchmark counts as records.
    pub const fn records(&self) -> u64 {
        self.next_offset - self.start
    }

    /// Calls `each` with the offset and value of each record.
    ///
    /// # Errors
    /// [`Error::BadResponse`] for an invalid page.
    pub fn read(&self, mut each: impl FnMut(u64, &[u8])) -> Result<(), Error> {
        if self.form == ValueShape::Batches {
            for stored in StoredBatches::new(self.body.clone()) {
                let stored = stored.map_err(|error| unexpected(&error.to_string()))?;
                batch::read(&stored, self.start, |record| each(record.offset.get(), record.value.unwrap_or_default()))?;
            }
            return Ok(());
        }
        let page: Records<'_> = serde_json::from_slice(&self.body).map_err(|error| unexpected(&error.to_string()))?;
        for record in page.records {
            let text = record.text.or(record.base64);
            let value = record.value.map(|json| json.get().as_bytes()).or(text.as_ref().map(|text| text.as_bytes()));
            each(record.offset, value.unwrap_or_default());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(form: ValueShape, body: impl Into<Bytes>) -> Page {
        Page { form, start: 5, next_offset: 9, end: 9, body: body.into() }
    }

    /// Values have their exact bytes in every form. Invalid pages are errors.
    #[test]
    fn values_of_pages() {
        let json = r#"{"records":[{"partition":0,"offset":5,"value":{ "a":1.0}},{"offset":6,"text":"a\nb"},{"offset":7,"base64":"AA=="},
            {"offset":8,"tombstone":true}],"next_offset":9}"#;
        let mut seen = Vec::new();
        page(ValueShape::Json, json).read(|offset, value| seen.push((offset, value.to_vec()))).unwrap();
        let want = [(5, &br#"{ "a":1.0}"#[..]), (6, &b"a\nb"[..]), (7, &b"AA=="[..]), (8, &b""[..])];
        assert_eq!(seen, want.map(|(offset, value)| (offset, value.to_vec())));
        assert!(page(ValueShape::Json, "[]").read(|_, _| {}).is_err());
        assert!(page(ValueShape::Batches, vec![1; 100]).read(|_, _| {}).is_err());
    }
}

//! Encodes a page of search results as JSON, NDJSON or CSV.

use std::ops::Range;

use bytes::Bytes;
use tidegate_cluster::{Limit, Permit};
use tidegate_types::{Encoding, Offset, PartitionIndex, Record, StoredBatch, StoredBatches, TopicPartition};

use crate::error::ApiError;
use crate::records::decompress::{DecompressError, decompress};
use crate::records::json_text::put_base64;
use crate::records::write_json::{RecordWriter, ValueFormat, ValueShape, put_header_list};

pub(crate) const CSV_HEADER: &[u8] = b"partition,offset,timestamp,key,value,headers\r\n";

/// A record selected for a page of search results. Sorting by these fields gives the order in which to read them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PageRecord {
    /// An index into the search's partitions.
    pub(super) part: usize,
    pub(super) offset: Offset,
    /// The record's index in the page.
    pub(super) place: usize,
    pub(super) bytes: usize,
}

/// The output format of search results.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Layout {
    /// JSON objects, each followed by a comma. Records larger than `max_record_bytes` are replaced by stubs.
    Json { format: ValueFormat, max_record_bytes: usize },
    /// NDJSON, with one record per line. Line breaks between the tokens of a JSON value become spaces.
    Lines(ValueFormat),
    /// Rows of RFC 4180 with the columns of [`CSV_HEADER`].
    Csv,
}

impl Layout {
    pub(super) fn omits(self, record_bytes: usize) -> bool {
        matches!(self, Self::Json { max_record_bytes, .. } if record_bytes > max_record_bytes)
    }
}

/// The size of a record's key, value and headers.
pub(super) fn record_bytes(record: &Record<'_>) -> usize {
    record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len) + record.headers.encoded_len()
}

/// Encodes a page of search results one partition at a time, and then arranges the records in result order.
pub(super) struct PageEncoder {
    layout: Layout,
    /// The topic's `value.encoding`: the encoding, such as JSON or text, to assume for values that were stored without
    /// one.
    encoding: Encoding,
    memory: Limit,
    json: RecordWriter,
    out: Vec<u8>,
    /// Where each record of the page is in `out`.
    places: Vec<Range<usize>>,
}

impl PageEncoder {
    pub(super) fn new(layout: Layout, encoding: Encoding, records: usize, memory: &Limit) -> Result<Self, ApiError> {
        let format = match layout {
            Layout::Json { format, .. } | Layout::Lines(format) => format,
            Layout::Csv => ValueFormat { shape: ValueShape::Text, json_depth: 0 },
        };
        let json = RecordWriter::new(format, 8 << 20, memory.admit(0)?);
        Ok(Self { layout, encoding, memory: memory.clone(), json, out: Vec::new(), places: vec![0..0; records] })
    }

    /// Finds the `wanted` records in `batches` and encodes them. `wanted` must be sorted by offset.
    pub(super) fn add(&mut self, at: &TopicPartition, batches: Bytes, wanted: &[PageRecord]) -> Result<(), ApiError> {
        let (Some(first), Some(last)) = (wanted.first(), wanted.last()) else { return Ok(()) };
        self.json.begin_partition(None, at.partition, self.encoding);
        let mut batches = StoredBatches::new(batches)
            .take_while(|batch| !batch.as_ref().is_ok_and(|it| it.header.base_offset > last.offset.to_i64()));
        batches
            .try_for_each(|batch| self.batch(at, &batch?, wanted))
            .map_err(|error| error.into_problem(at.partition, first.offset))
    }

    fn batch(
        &mut self,
        at: &TopicPartition,
        batch: &StoredBatch,
        wanted: &[PageRecord],
    ) -> Result<(), DecompressError> {
        let (records, _decompressed) = decompress(batch, &self.memory)?;
        for record in records.iter() {
            let record = record?;
            let start = self.out.len();
            if wanted.last().is_some_and(|last| record.offset > last.offset) {
                break;
            }
            let Ok(index) = wanted.binary_search_by_key(&record.offset, |it| it.offset) else { continue };
            match (self.layout, record_bytes(&record)) {
                (Layout::Csv, _) => put_row(&mut self.out, at.partition, &record),
                (Layout::Lines(_), _) => {
                    self.json.write(&mut self.out, &record)?;
                    self.out[start..]
                        .iter_mut()
                        .filter(|byte| matches!(byte, b'\n' | b'\r'))
                        .for_each(|byte| *byte = b' ');
                    self.out.push(b'\n');
                }
                (layout, bytes) => {
                    if layout.omits(bytes) {
                        self.json.write_omitted(&mut self.out, &record, at, bytes);
                    } else {
                        self.json.write(&mut self.out, &record)?;
                    }
                    self.out.push(b',');
                }
            }
            self.places[wanted[index].place] = start..self.out.len();
        }
        Ok(())
    }

    /// The page, and the permit for its memory.
    pub(super) fn finish(self) -> Result<(Vec<u8>, Permit), ApiError> {
        let permit = self.memory.admit(self.out.len())?;
        Ok((self.places.into_iter().map(|place| &self.out[place]).collect::<Vec<_>>().concat(), permit))
    }
}

fn put_row(out: &mut Vec<u8>, partition: PartitionIndex, record: &Record<'_>) {
    out.extend_from_slice(format!("{partition},{},{}", record.offset, record.timestamp.millis()).as_bytes());
    let mut headers = Vec::new();
    if !record.headers.is_empty() {
        put_header_list(&mut headers, record.headers);
    }
    for cell in [record.key.unwrap_or_default(), record.value.unwrap_or_default(), &headers] {
        out.push(b',');
        put_cell(out, cell);
    }
    out.extend_from_slice(b"\r\n");
}

/// Writes a CSV cell. Bytes that are not UTF-8 are written as base64, and text that a spreadsheet would run as a
/// formula is prefixed with an apostrophe.
fn put_cell(out: &mut Vec<u8>, bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else {
        let start = out.len();
        put_base64(out, bytes);
        // After the opening quote.
        out.splice(start + 1..start + 1, *b"base64:");
        return;
    };
    let is_formula =
        text.trim_start().starts_with(['=', '+', '-', '@']) && !text.parse::<f64>().is_ok_and(f64::is_finite);
    if !text.is_empty() {
        out.extend_from_slice(
            format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\"")).as_bytes(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cells are quoted, formulas are disarmed, and numbers stay numbers.
    #[test]
    fn cells_suit_spreadsheets() {
        let cells: [(&[u8], &str); 6] = [
            (b"", ""),
            (b"a,\"b\"\n", "\"a,\"\"b\"\"\n\""),
            (b"=1+1", "\"'=1+1\""),
            (b"\t@a", "\"'\t@a\""),
            (b"-1.5", "\"-1.5\""),
            (b"\xff", "\"base64:/w==\""),
        ];
        for (bytes, expected) in cells {
            let mut out = Vec::new();
            put_cell(&mut out, bytes);
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }
}

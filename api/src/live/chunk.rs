//! A chunk is a range of one partition's records, already encoded for clients. A frame can copy any consecutive records
//! from a chunk, so even readers with different positions and flow control credit share the work of reading, checking
//! and encoding.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tidegate_cluster::{LatestOffsets, Limit};
use tidegate_types::batch::BatchBase;
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::{Codec, Encoding, Offset, PartitionIndex, Record, StoredBatch, StoredBatches, Timestamp};

use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts, SCAN_TIME};
use crate::records::decompress::{DecompressError, decompress};
use crate::records::write_json::{RecordWriter, ValueFormat};

/// The maximum size of the records that are encoded and cached as one chunk, not counting the last record.
const CHUNK_BYTES: usize = 1 << 20;

/// How records are encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Format {
    Json(ValueFormat),
    /// JSON in one line: line breaks between the tokens of a JSON value become spaces.
    Line(ValueFormat),
    /// Record batches, version 2.
    Batches,
}

/// Which records are encoded, and how.
#[derive(Debug, Clone)]
pub(super) struct Selection {
    pub(super) format: Format,
    pub(super) filter: Option<Arc<Filter>>,
    /// If set, only the records at these offsets are encoded. They are the latest record of each key.
    pub(super) only: Option<Arc<LatestOffsets>>,
}

/// Flow control credit, in records and encoded bytes: either what a client may still receive, or what a frame uses up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Credit {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    /// Where the record ends in [`Chunk::encoded`].
    end: usize,
    /// How many records the filter had evaluated in this chunk, up to and including this record.
    tally: FilterCounts,
}

/// The records in one offset range of a partition, filtered and encoded so that they can be copied into client frames.
#[derive(Debug)]
pub(super) struct Chunk {
    /// The first offset after this chunk's range.
    pub(super) next: Offset,
    pub(super) made: Instant,
    pub(super) entries: Vec<Entry>,
    /// The encoded records, back to back. In JSON, a comma follows each record.
    encoded: Vec<u8>,
    /// For [`Format::Batches`]: the base offset and base timestamp that the encoded records are relative to.
    excerpt: Option<BatchBase>,
    /// Compressed batches that can be sent as stored, because none of their records was filtered out.
    compressed: Vec<CompressedBatch>,
    tally: FilterCounts,
}

#[derive(Debug)]
struct CompressedBatch {
    entries: Range<usize>,
    codec: Codec,
    bytes: Vec<u8>,
}

/// Consecutive encoded records from one `Chunk`, selected to be sent in one frame.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) entries: Range<usize>,
    pub(super) cost: Credit,
    /// The index of the compressed batch to send instead of the encoded records.
    compressed: Option<usize>,
}

impl Chunk {
    /// Builds a chunk by encoding those records of `batches` whose offsets are in the range `offsets`. The chunk ends
    /// before the end of that range if it becomes full, or if the next record cannot be read.
    ///
    /// # Errors
    /// As [`DecompressError::into_problem`], if the very first record cannot be read.
    pub(super) fn encode(
        partition: PartitionIndex,
        encoding: Encoding,
        batches: Bytes,
        offsets: Range<Offset>,
        selection: &Selection,
        memory: &Limit,
    ) -> Result<Self, ApiError> {
        let mut json = match selection.format {
            Format::Json(format) | Format::Line(format) => {
                Some(RecordWriter::new(format, 2 * CHUNK_BYTES, memory.admit(0)?))
            }
            Format::Batches => None,
        };
        json.iter_mut().for_each(|json| json.begin_partition(None, partition, encoding));
        let chunk = Self {
            next: offsets.start,
            made: Instant::now(),
            entries: Vec::new(),
            encoded: Vec::new(),
            excerpt: None,
            compressed: Vec::new(),
            tally: FilterCounts::default(),
        };
        let mut encoder = Encoder { chunk, partition, end: offsets.end, selection, json };
        let stop = StoredBatches::new(batches)
            .map(|batch| encoder.batch(&batch?, memory))
            .find(|added| !matches!(added, Ok(true)));
        let mut chunk = encoder.chunk;
        match stop {
            None => chunk.next = offsets.end,
            Some(Err(error)) if chunk.next == offsets.start => return Err(error.into_problem(partition, offsets.start)),
            Some(_) => {}
        }
        if matches!(selection.format, Format::Line(_)) {
            // This changes no string, because line breaks inside JSON strings are escaped.
            chunk.encoded.iter_mut().for_each(|byte| *byte = if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte });
        }
        chunk.encoded.shrink_to_fit();
        Ok(chunk)
    }

    /// The memory of the chunk in bytes.
    pub(super) fn memory(&self) -> usize {
        self.encoded.capacity()
            + self.entries.capacity() * size_of::<Entry>()
            + self.compressed.iter().map(|it| it.bytes.len()).sum::<usize>()
    }

    /// Selects the records from offset `from` that fit within the record and byte limits in `room`; possibly none.
    /// Batches with a codec in `accepted` stay compressed.
    pub(super) fn select(&self, from: Offset, room: Credit, accepted: &[Codec]) -> Run {
        let first = self.entries.partition_point(|entry| entry.offset < from);
        let mut last =
            self.entries.len().min(first.saturating_add(usize::try_from(room.records).unwrap_or(usize::MAX)));
        let later =
            self.compressed.iter().enumerate().skip(self.compressed.partition_point(|it| it.entries.start < first));
        for (index, CompressedBatch { entries, bytes, .. }) in
            later.take(2).filter(|(_, it)| accepted.contains(&it.codec))
        {
            let cost = Credit { records: entries.len() as u64, bytes: bytes.len() as u64 };
            if entries.start > first {
                last = last.min(entries.start);
            } else if entries.end <= last && cost.bytes <= room.bytes {
                return Run { entries: entries.clone(), cost, compressed: Some(index) };
            }
        }
        let count = self.entries[first..last].partition_point(|entry| self.bytes(first, entry) <= room.bytes);
        let bytes = self.entries[first..first + count].last().map_or(0, |entry| self.bytes(first, entry));
        Run { entries: first..first + count, cost: Credit { records: count as u64, bytes }, compressed: None }
    }

    /// The number of bytes needed to send the records from index `first` up to and including `last`.
    pub(super) fn bytes(&self, first: usize, last: &Entry) -> u64 {
        (last.end - self.start_of(first) + self.excerpt.map_or(0, |_| BATCH_HEADER_BYTES)) as u64
    }

    fn start_of(&self, entry: usize) -> usize {
        self.entries[..entry].last().map_or(0, |before| before.end)
    }

    /// Moves a subscriber's offset, `next`, past the records at the indexes `entries`. Adds the number of records that
    /// the filter evaluated in that range to `tally`.
    pub(super) fn advance(&self, entries: Range<usize>, next: &mut Offset, tally: &mut FilterCounts) {
        let before = self.entries[..entries.start].last().map(|entry| entry.tally).unwrap_or_default();
        let (offset, after) = match self.entries[entries.clone()].last() {
            _ if entries.end == self.entries.len() => (self.next, self.tally),
            Some(last) => (last.offset.next(), last.tally),
            None => return,
        };
        *next = offset;
        tally.scanned += after.scanned - before.scanned;
        tally.errors += after.errors - before.errors;
    }

    /// Appends the encoded records that `run` selects to `out`. `run` must not be empty. Exactly `run.cost.bytes` bytes
    /// are written.
    pub(super) fn write(&self, run: &Run, out: &mut Vec<u8>) {
        let encoded = &self.encoded[self.start_of(run.entries.start)..self.start_of(run.entries.end)];
        match (run.compressed, self.excerpt) {
            (Some(index), _) => out.extend_from_slice(&self.compressed[index].bytes),
            (None, Some(excerpt)) => excerpt.put_batch(
                out,
                encoded,
                self.entries[run.entries.clone()].iter().map(|it| (it.offset, it.timestamp)),
            ),
            (None, None) => out.extend_from_slice(encoded),
        }
    }
}

struct Encoder<'s> {
    chunk: Chunk,
    partition: PartitionIndex,
    end: Offset,
    selection: &'s Selection,
    json: Option<RecordWriter>,
}

impl Encoder<'_> {
    /// Encodes a stored batch's records for subscribers. Returns false if it stopped before the end of the batch, for
    /// example because the output buffer is full.
    fn batch(&mut self, batch: &StoredBatch, memory: &Limit) -> Result<bool, DecompressError> {
        let (records, _decompressed) = decompress(batch, memory)?;
        let header = &batch.header;
        let first = self.chunk.entries.len();
        for record in records.iter().filter(|_| !header.is_control()) {
            let record = record?;
            if (self.chunk.next..self.end).contains(&record.offset) && !self.record(&record)? {
                return Ok(false);
            }
        }
        let entries = first..self.chunk.entries.len();
        let is_whole = !entries.is_empty() && i32::try_from(entries.len()) == Ok(header.record_count);
        if is_whole && self.json.is_none() && header.codec() != Codec::None {
            self.chunk.compressed.push(CompressedBatch {
                entries,
                codec: header.codec(),
                bytes: batch.bytes().to_vec(),
            });
        }
        Ok(true)
    }

    /// Encodes a record for subscribers, unless it is filtered out. Returns false if the record must go into the next
    /// output buffer (chunk), for example because this one has reached `CHUNK_BYTES` or filtering has taken
    /// `SCAN_TIME`.
    fn record(&mut self, record: &Record<'_>) -> Result<bool, DecompressError> {
        let chunk = &mut self.chunk;
        let Selection { filter, only, .. } = self.selection;
        if only.as_ref().is_some_and(|only| only.offsets.binary_search(&record.offset).is_err()) {
            return Ok(true);
        }
        if chunk.encoded.len() >= CHUNK_BYTES
            || filter.is_some() && chunk.tally.scanned > 0 && chunk.made.elapsed() > SCAN_TIME
        {
            return Ok(false);
        }
        let Record { offset, timestamp, .. } = *record;
        let mut tally = chunk.tally;
        tally.scanned += u64::from(filter.is_none());
        if filter.as_ref().map_or(Ok(true), |filter| filter.matches(self.partition, record, &mut tally))? {
            if let Some(json) = &mut self.json {
                json.write(&mut chunk.encoded, record)?;
                chunk.encoded.push(b',');
            } else {
                let excerpt = chunk.excerpt.get_or_insert(BatchBase { base_offset: offset, base_timestamp: timestamp });
                if !excerpt.put_record(&mut chunk.encoded, record) {
                    return Ok(false);
                }
            }
            chunk.entries.push(Entry { offset, timestamp, end: chunk.encoded.len(), tally });
        }
        chunk.tally = tally;
        chunk.next = offset.next();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tidegate_cluster::LimitKind;

    use super::*;
    use crate::filter::FilterFields;
    use crate::records::fixtures::batch;
    use crate::records::write_json::ValueShape;

    fn offsets_in(mut out: Vec<u8>, format: Format) -> Vec<u64> {
        if format == Format::Batches {
            let batch = StoredBatch::parse(&out.into()).unwrap();
            batch.verify().unwrap();
            return batch.records().unwrap().iter().map(|record| record.unwrap().offset.get()).collect();
        }
        assert!(out.pop() == Some(b',') && !out.contains(&b'\n'));
        let records: Vec<serde_json::Value> = serde_json::from_slice(&[b"[", &*out, b"]"].concat()).unwrap();
        records.iter().map(|record| record["offset"].as_u64().unwrap()).collect()
    }

    proptest! {
        /// The selected records fit the flow control credit, cost exactly the bytes written, and include each match
        /// once.
        #[test]
        fn runs_stay_within_their_credit(
            log in prop::collection::vec((any::<bool>(), 0..200_usize), 1..40),
            rooms in prop::collection::vec((0..6_u64, 0..700_u64), 0..40),
            is_binary: bool,
        ) {
            let values: Vec<_> = log.iter().map(|(_, length)| format!("[{}]", "\n".repeat(*length))).collect();
            let key = |n: usize| log[n].0.then_some(&b"k"[..]);
            let records: Vec<_> =
                (0..log.len()).map(|n| (Encoding::Json, key(n), Some(values[n].as_bytes()), &[][..])).collect();
            let values_format = ValueFormat { shape: ValueShape::Auto, json_depth: 9 };
            let format = if is_binary { Format::Batches } else { Format::Line(values_format) };
            let filter = FilterFields { key: Some("k".to_owned()), ..FilterFields::default() }.compile_unlimited().unwrap();
            let selection = Selection { format, filter, only: None };
            let end = Offset::new(log.len() as u64).unwrap();
            let memory = Limit::new(LimitKind::Requests, usize::MAX);
            let stored = Bytes::from(batch(0, &records));
            let partition = PartitionIndex::new(0);
            let encode = |from| {
                Chunk::encode(partition, Encoding::Unknown, stored.clone(), from..end, &selection, &memory).unwrap()
            };
            let mut chunk = encode(Offset::ZERO);
            let mut next = Offset::ZERO;
            let mut tally = FilterCounts::default();
            let mut sent = Vec::new();
            for (records, bytes) in rooms.into_iter().chain(vec![(u64::MAX, u64::MAX); log.len()]) {
                // On a busy machine, filtering can end a chunk before the end of the log.
                if next == chunk.next {
                    chunk = encode(next);
                }
                let run = chunk.select(next, Credit { records, bytes }, &[]);
                prop_assert!(run.cost.records <= records && run.cost.bytes <= bytes);
                if !run.entries.is_empty() {
                    let mut out = Vec::new();
                    chunk.write(&run, &mut out);
                    let bytes = out.len() as u64;
                    let offsets = offsets_in(out, format);
                    prop_assert_eq!(run.cost, Credit { records: offsets.len() as u64, bytes });
                    sent.extend(offsets);
                }
                chunk.advance(run.entries, &mut next, &mut tally);
                if next == end {
                    break;
                }
            }
            prop_assert_eq!(sent, (0..).zip(&log).filter(|(_, record)| record.0).map(|(n, _)| n).collect::<Vec<u64>>());
            prop_assert_eq!((next, tally.scanned), (end, end.get()));
        }
    }
}

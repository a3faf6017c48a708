//! Tracks a log's aborted transactions, and encodes them in Kafka's `.txnindex` format. Each segment's index lists the
//! transactions whose abort marker is in that segment.
//!
//! ```text
//! entry: i16 version = 0 │ i64 producer id │ i64 first offset │ i64 marker's offset │ i64 last stable offset after it
//! ```

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use tidegate_types::{BatchHeader, Offset};

/// The file extension of a segment's aborted transaction index.
pub(crate) const INDEX_SUFFIX: &str = "txnindex";
/// The maximum number of aborted transactions in a `Block`. A search by offset can skip whole blocks.
const BLOCK_ENTRIES: usize = 1024;

/// An aborted transaction. It covers the producer's transactional batches from `first_offset` to `marker_offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    /// The offset of the transaction's first record, which may since have been deleted.
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub marker_offset: Offset,
    /// The last stable offset after the marker.
    pub last_stable: Offset,
}

impl AbortedTransaction {
    /// The size of an entry in the index.
    pub(crate) const BYTES: usize = 34;

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.put_i16(0);
        out.put_i64(self.producer_id);
        for offset in [self.first_offset, self.marker_offset, self.last_stable] {
            out.put_u64(offset.get());
        }
    }

    /// The entries of an index; `None` if one is malformed.
    pub(crate) fn parse_all(bytes: &[u8]) -> Option<Vec<Self>> {
        let parse = |mut entry: &[u8]| {
            if entry.len() < Self::BYTES || entry.get_i16() != 0 {
                return None;
            }
            Some(Self {
                producer_id: entry.get_i64(),
                first_offset: Offset::new(entry.get_u64())?,
                marker_offset: Offset::new(entry.get_u64())?,
                last_stable: Offset::new(entry.get_u64())?,
            })
        };
        bytes.chunks(Self::BYTES).map(parse).collect()
    }
}

/// Aborted transactions in the order of their markers. A clone is a cheap snapshot that later changes do not affect.
#[derive(Debug, Clone, Default)]
pub(crate) struct AbortedList(Arc<Vec<Block>>);

/// Up to 1,024 consecutive aborted transactions, with the offset range that they span together. A search for offsets
/// outside that range skips the whole block.
#[derive(Debug, Clone)]
struct Block {
    lowest_first: Offset,
    last_marker: Offset,
    entries: Arc<Vec<AbortedTransaction>>,
}

impl Block {
    /// The number of aborted transactions whose abort marker is below `offset`.
    fn count_below(&self, offset: Offset) -> usize {
        self.entries.partition_point(|entry| entry.marker_offset < offset)
    }
}

impl AbortedList {
    pub(crate) fn push(&mut self, entry: AbortedTransaction) {
        let blocks = Arc::make_mut(&mut self.0);
        if let Some(block) = blocks.last_mut().filter(|block| block.entries.len() < BLOCK_ENTRIES) {
            block.lowest_first = block.lowest_first.min(entry.first_offset);
            block.last_marker = entry.marker_offset;
            Arc::make_mut(&mut block.entries).push(entry);
        } else {
            let entries = Arc::new(vec![entry]);
            blocks.push(Block { lowest_first: entry.first_offset, last_marker: entry.marker_offset, entries });
        }
    }

    /// Removes the aborted transactions whose abort marker is below `end`.
    pub(crate) fn remove_below(&mut self, end: Offset) {
        let blocks = Arc::make_mut(&mut self.0);
        blocks.retain(|block| block.last_marker >= end);
        if let Some(first) = blocks.first_mut() {
            first.entries = Arc::new(first.entries[first.count_below(end)..].to_vec());
        }
    }

    fn blocks_from(&self, start: Offset) -> impl Iterator<Item = &Block> {
        self.0[self.0.partition_point(|block| block.last_marker < start)..].iter()
    }

    /// The aborted transactions whose abort marker is in `offsets`.
    pub(crate) fn ended_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = &AbortedTransaction> {
        let Range { start, end } = offsets;
        self.blocks_from(start)
            .map(move |block| &block.entries[block.count_below(start)..block.count_below(end.max(start))])
            .take_while(|entries| !entries.is_empty())
            .flatten()
    }

    /// The aborted transactions that may have a batch in `offsets`.
    pub(crate) fn overlapping(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        self.blocks_from(offsets.start)
            .filter(|block| !offsets.is_empty() && block.lowest_first < offsets.end)
            .flat_map(|block| &block.entries[block.count_below(offsets.start)..])
            .filter(|entry| entry.first_offset < offsets.end)
            .copied()
            .collect()
    }

    /// As [`AbortedBatches::has`], for a single record.
    pub(crate) fn has(&self, id: i64, offset: Offset) -> bool {
        let blocks = self.blocks_from(offset).filter(|block| block.lowest_first <= offset);
        let later = blocks.flat_map(|block| &block.entries[block.count_below(offset)..]);
        // Once the last stable offset has passed the record, no later abort can concern it.
        let mut is_over = false;
        let mut later = later.take_while(|entry| !std::mem::replace(&mut is_over, entry.last_stable > offset));
        later.any(|entry| entry.producer_id == id && entry.first_offset <= offset)
    }

    /// Returns a filter that recognises the batches of aborted transactions in `offsets`.
    pub(crate) fn batches_in(&self, offsets: Range<Offset>) -> AbortedBatches {
        let mut entries = self.overlapping(offsets);
        entries.sort_unstable_by_key(|entry| (entry.producer_id, entry.marker_offset));
        AbortedBatches(entries)
    }
}

/// Recognises the aborted batches in a range of offsets.
#[derive(Debug)]
pub(crate) struct AbortedBatches(Vec<AbortedTransaction>);

impl AbortedBatches {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the batch has records of an aborted transaction. False for commit and abort markers.
    pub(crate) fn contains(&self, header: &BatchHeader) -> bool {
        header.is_transactional() && !header.is_control() && self.has(header.producer_id, header.first_offset())
    }

    /// Whether the transactional record at `offset`, which the producer `id` wrote, is aborted.
    pub(crate) fn has(&self, id: i64, offset: Offset) -> bool {
        let next = self.0.partition_point(|entry| (entry.producer_id, entry.marker_offset) < (id, offset));
        self.0.get(next).is_some_and(|entry| entry.producer_id == id && entry.first_offset <= offset)
    }

    /// Whether the batch has no records that are visible to read-committed readers.
    pub(crate) fn hides(&self, header: &BatchHeader) -> bool {
        header.is_control() || self.contains(header)
    }
}

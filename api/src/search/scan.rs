//! Finds the matching records in stored batches.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tidegate_cluster::{Isolation, Limit};
use tidegate_types::{Offset, PartitionIndex, Record, StoredBatch, StoredBatches, Timestamp};

use super::layout::record_bytes;
use super::merge::{Hit, Order, Scanned};
use crate::error::ApiError;
use crate::filter::{Filter, FilterCounts, SCAN_TIME};
use crate::records::decompress::{DecompressError, decompress};

/// What a search looks for.
#[derive(Debug)]
pub(crate) struct Conditions {
    pub(crate) isolation: Isolation,
    pub(crate) order: Order,
    pub(crate) filter: Option<Arc<Filter>>,
    /// Only records with at least this timestamp.
    pub(crate) from: Option<Timestamp>,
    /// Only records before this timestamp. Timestamps need not rise with offsets, so a record with a later timestamp
    /// does not end the search.
    pub(crate) to: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct BatchScanner {
    pub(super) conditions: Conditions,
    pub(super) hits_max: usize,
    pub(super) memory: Limit,
}

impl BatchScanner {
    /// Scans `offsets` in the order of the search. Stops early after `hits_max` matching records, or when [`SCAN_TIME`]
    /// has passed.
    ///
    /// # Errors
    /// As [`DecompressError::into_problem`].
    pub(super) fn scan(
        &self,
        partition: PartitionIndex,
        batches: Bytes,
        offsets: Range<Offset>,
    ) -> Result<Scanned, ApiError> {
        let batches = StoredBatches::new(batches).collect::<Result<Vec<_>, _>>();
        let mut batches =
            batches.map_err(|error| DecompressError::from(error).into_problem(partition, offsets.start))?;
        batches.retain(|batch| batch.header.base_offset < offsets.end.to_i64() && !batch.header.is_control());
        let mut scanned = Scanned { offsets, hits: Vec::new(), passed: FilterCounts::default(), last: None };
        let begun = Instant::now();
        for batch in self.in_order(batches) {
            let is_whole = self.batch(partition, &batch, &mut scanned, begun);
            if !is_whole.map_err(|error| {
                error.into_problem(partition, Offset::from_i64(batch.header.base_offset).unwrap_or(Offset::ZERO))
            })? {
                break;
            }
        }
        Ok(scanned)
    }

    fn in_order<T>(&self, mut items: Vec<T>) -> Vec<T> {
        if self.conditions.order == Order::Newest {
            items.reverse();
        }
        items
    }

    /// Scans one batch for matching records. Returns false if the scan stops before the end of the batch.
    fn batch(
        &self,
        partition: PartitionIndex,
        batch: &StoredBatch,
        scanned: &mut Scanned,
        begun: Instant,
    ) -> Result<bool, DecompressError> {
        let (records, _decompressed) = decompress(batch, &self.memory)?;
        let _listed =
            self.memory.admit(usize::try_from(batch.header.record_count).unwrap_or(0) * size_of::<Record<'_>>())?;
        let mut records = records.iter().collect::<Result<Vec<_>, _>>()?;
        records.retain(|record| scanned.offsets.contains(&record.offset));
        for record in self.in_order(records) {
            let Record { offset, timestamp, .. } = record;
            scanned.last = Some(timestamp);
            if let Some(tally) = self.reject(partition, &record)? {
                scanned.passed = scanned.passed + tally;
            } else {
                scanned.hits.push(Hit {
                    offset,
                    timestamp,
                    bytes: record_bytes(&record),
                    passed: std::mem::take(&mut scanned.passed),
                });
            }
            if scanned.hits.len() >= self.hits_max || begun.elapsed() > SCAN_TIME {
                match self.conditions.order {
                    Order::Oldest => scanned.offsets.end = offset.next(),
                    Order::Newest => scanned.offsets.start = offset,
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Tests a record against the search conditions. Returns `None` if the record matches. Otherwise returns the counts
    /// to add to the search's statistics for this record: one scanned record, and any error in evaluating the filter.
    fn reject(&self, partition: PartitionIndex, record: &Record<'_>) -> Result<Option<FilterCounts>, DecompressError> {
        let Conditions { filter, from, to, .. } = &self.conditions;
        let mut tally = FilterCounts::default();
        let is_in_time = from.is_none_or(|from| record.timestamp >= from) && to.is_none_or(|to| record.timestamp < to);
        let matches =
            is_in_time && filter.as_ref().map_or(Ok(true), |filter| filter.matches(partition, record, &mut tally))?;
        Ok((!matches).then_some(FilterCounts { scanned: 1, ..tally }))
    }
}

//! Resolves `tail=N` for a filtered read, by scanning a partition backwards until N records have matched.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_cluster::{Gateway, Isolation, LogHandle, StartPosition, Work};
use tidegate_types::Offset;

use super::backwards::read_backwards;
use super::merge::Order;
use super::scan::{BatchScanner, Conditions};
use crate::error::ApiError;
use crate::filter::Filter;

/// How much one request may scan, and for how long, in all its partitions together. `docs/guide/live.md` states both.
const BUDGET_BYTES: usize = 64 << 20;
const BUDGET_TIME: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 512 << 10;
/// The maximum number of matches that one step of the scan keeps in memory.
const HITS_MAX: usize = 1 << 14;

/// The backward scans of one request, which share a budget.
pub(crate) struct TailScan {
    gateway: Gateway,
    scanner: Arc<BatchScanner>,
    count: u64,
    partitions_left: usize,
    bytes_left: usize,
    deadline: Instant,
}

impl TailScan {
    /// Prepares to find the last `count` matching records in each of `partition_count` partitions.
    pub(crate) fn new(gateway: &Gateway, filter: &Arc<Filter>, count: u64, partition_count: usize) -> Self {
        // The scanner does not use `isolation`: each log handle has its own level.
        let conditions = Conditions {
            isolation: Isolation::Committed,
            order: Order::Newest,
            filter: Some(Arc::clone(filter)),
            from: None,
            to: None,
        };
        let hits_max = usize::try_from(count).unwrap_or(usize::MAX).min(HITS_MAX);
        Self {
            gateway: gateway.clone(),
            scanner: Arc::new(BatchScanner { conditions, hits_max, memory: gateway.response_memory().clone() }),
            count,
            partitions_left: partition_count,
            bytes_left: BUDGET_BYTES,
            deadline: Instant::now() + BUDGET_TIME,
        }
    }

    /// Returns the offset from which a reader of `log` gets the last `count` matching records. The scan may use an
    /// equal part of the budget that the earlier partitions have left. If that is not enough, the reader gets fewer
    /// records, but at least the matches among the last `count` records.
    ///
    /// # Errors
    /// 422 `filter-too-expensive`, 503 `overloaded`, or as [`LogHandle::resolve`] and [`LogHandle::read`].
    pub(crate) async fn start_of(&mut self, log: &LogHandle) -> Result<Offset, ApiError> {
        let parts = self.partitions_left.max(1);
        self.partitions_left = parts - 1;
        let unfiltered = log.resolve(StartPosition::Tail(self.count)).await?;
        let mut unscanned = log.readable()?;
        if self.count == 0 || unfiltered <= unscanned.start {
            return Ok(unfiltered);
        }

        let now = Instant::now();
        let deadline = now + self.deadline.saturating_duration_since(now) / u32::try_from(parts).unwrap_or(u32::MAX);
        let reserved_bytes = self.bytes_left - self.bytes_left / parts;
        let read_bytes = (self.bytes_left / parts / 4).clamp(16 << 10, READ_BYTES);
        let partition = log.id().partition;
        let mut span = 1;
        let mut missing = self.count;
        let mut oldest_match = unscanned.end;
        while !unscanned.is_empty() && self.bytes_left > reserved_bytes && Instant::now() < deadline {
            let memory = self.gateway.response_memory();
            let (batches, covered) = read_backwards(log, unscanned.clone(), &mut span, read_bytes, memory).await?;
            self.bytes_left = self.bytes_left.saturating_sub(batches.len());
            let scanner = Arc::clone(&self.scanner);
            let scanned =
                self.gateway.compute(Work::Heavy, move || scanner.scan(partition, batches, covered)).await??;
            for hit in &scanned.hits {
                oldest_match = hit.offset;
                missing -= 1;
                if missing == 0 {
                    return Ok(oldest_match);
                }
            }
            unscanned.end = scanned.offsets.start;
        }
        // Starting at the oldest match saves the reader from scanning the records before it again.
        Ok(if unfiltered < unscanned.end { unfiltered } else { oldest_match })
    }
}

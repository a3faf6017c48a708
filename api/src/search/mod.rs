//! Searches the partitions of a topic, forwards or backwards, and merges the matching records by their timestamps.
//!
//! A page is made in two passes. The first pass keeps only the offsets of matching records, so its memory use does not
//! depend on the records' size. The second pass reads and encodes the records chosen for the page.
//!
//! | file | subject |
//! |---|---|
//! | [`merge`] | which partition is scanned next, and which record is next; no I/O |
//! | [`scan`] | finding matching records in stored batches |
//! | [`backwards`] | reading a log from its end |
//! | [`tail`] | where the last matching records of a partition begin |
//! | [`layout`] | records as JSON, lines of JSON, or CSV |

mod backwards;
pub(crate) mod layout;
mod merge;
mod scan;
pub(crate) mod tail;

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tidegate_cluster::{Error, Gateway, Isolation, LogHandle, Permit, StartPosition, Topic, Work};
use tidegate_types::{Offset, PartitionIndex};

use self::backwards::read_backwards;
use self::layout::{Layout, PageEncoder, PageRecord};
pub(crate) use self::merge::Order;
use self::merge::{Merge, Step};
use self::scan::BatchScanner;
pub(crate) use self::scan::Conditions;
use crate::error::ApiError;
use crate::filter::FilterCounts;

/// The time limit for filling one page of search results. After this time, the page is returned even if it is not full.
const PAGE_TIME: Duration = Duration::from_millis(250);
/// The maximum size of a page, not counting its last record.
const PAGE_BYTES: usize = 4 << 20;
/// The total number of bytes that a search aims to read when it reads once from each of its partitions. The amount is
/// divided among the partitions, because every partition must be read before the first results can be ordered. Each
/// partition's share is kept between 16 KiB and 512 KiB.
const READ_BYTES: usize = 16 << 20;
const HITS_MAX: usize = 1 << 18;

/// Why a search stopped adding records to a page of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    Limit,
    End,
    Budget,
}

pub(crate) struct Page {
    /// The encoded matching records, each followed by a comma or a line break.
    pub(crate) records: Vec<u8>,
    pub(crate) permit: Permit,
    pub(crate) stop: Stop,
}

/// The state of a search through a topic, which returns its results one page at a time.
pub(crate) struct Search {
    gateway: Gateway,
    topic: Arc<Topic>,
    scanner: Arc<BatchScanner>,
    logs: Vec<LogHandle>,
    /// For each partition, an estimate of how many offsets one read covers. A backward search steps back by this much.
    spans: Vec<u64>,
    read_bytes: usize,
    limit: usize,
    merge: Merge,
    /// Whether records were deleted before the search got to them.
    is_overtaken: bool,
}

impl Search {
    /// Starts a search of the given offset ranges, limited to the offsets that exist now. A page has at most `limit`
    /// records.
    ///
    /// # Errors
    /// 404 `partition-not-found`, or the error from opening a partition's log. Also 503 `leader-unavailable` if a range
    /// extends past the readable offsets while a new leader's high watermark may still lag.
    pub(crate) async fn open(
        gateway: &Gateway,
        topic: Arc<Topic>,
        ranges: Vec<(PartitionIndex, Range<Offset>)>,
        conditions: Conditions,
        limit: usize,
    ) -> Result<Self, ApiError> {
        let mut logs = Vec::new();
        let mut unscanned = Vec::new();
        for (partition, range) in ranges {
            let log = gateway
                .open_log(&topic, partition)
                .await
                .map_err(|error| ApiError::from(error).with("partition", partition.get()))?
                .with_isolation(conditions.isolation);
            let is_end_known = log.known_end().is_some();
            let readable = log.readable()?;
            if !is_end_known && range.end > readable.end {
                return Err(ApiError::from(Error::LeaderUnavailable).with("partition", partition.get()));
            }

            // A lookup by time skips aborted records.
            let first = match conditions.from.filter(|_| conditions.isolation == Isolation::Committed) {
                Some(from) => log.resolve(StartPosition::Timestamp(from.millis())).await?,
                None => readable.start,
            };
            let end = range.end.min(readable.end);
            unscanned.push(range.start.max(first).min(end)..end);
            logs.push(log);
        }
        let count = unscanned.iter().filter(|range| !range.is_empty()).count().max(1);
        Ok(Self {
            gateway: gateway.clone(),
            topic,
            merge: Merge::new(conditions.order, unscanned),
            scanner: Arc::new(BatchScanner {
                conditions,
                hits_max: (HITS_MAX / count).min(limit),
                memory: gateway.response_memory().clone(),
            }),
            spans: vec![1; logs.len()],
            read_bytes: (READ_BYTES / count).clamp(16 << 10, 512 << 10),
            limit,
            logs,
            is_overtaken: false,
        })
    }

    /// Returns the next page of matching records. The search always advances, even if the page is empty.
    ///
    /// # Errors
    /// 404 `topic-not-found`, 422 `filter-too-expensive`, 503 `overloaded`, or the error from reading a log. Any of
    /// these errors ends the search.
    pub(crate) async fn page(&mut self, layout: Layout) -> Result<Page, ApiError> {
        self.gateway.authorize_reading([self.topic.name.as_str()])?;
        // Open segments stay readable after their topic is deleted.
        if self.gateway.topic(self.topic.name.as_str())?.id != self.topic.id {
            return Err(ApiError::topic_not_found(self.topic.name.as_str()));
        }
        let begun = Instant::now();
        let mut hits = Vec::new();
        let mut bytes = 0;
        let mut has_advanced = false;
        let stop = loop {
            match self.merge.peek() {
                Step::End => break Stop::End,
                _ if hits.len() >= self.limit || bytes >= PAGE_BYTES => break Stop::Limit,
                Step::Take(part, hit) => {
                    self.merge.take();
                    bytes += if layout.omits(hit.bytes) { 0 } else { hit.bytes };
                    hits.push(PageRecord { part, offset: hit.offset, place: hits.len(), bytes: hit.bytes });
                    has_advanced = true;
                }
                Step::Scan { .. } if has_advanced && begun.elapsed() > PAGE_TIME => break Stop::Budget,
                Step::Scan { part, offsets, is_first } => {
                    has_advanced |= !is_first;
                    self.scan(part, offsets).await?;
                }
            }
        };
        let (records, permit) = self.encode(hits, layout).await?;
        Ok(Page { records, permit, stop })
    }

    /// Whether a forward search has skipped records because they were deleted before it reached them. A backward search
    /// has no such gap, because it just ends at the new log start offset.
    pub(crate) fn has_hole(&self) -> bool {
        self.is_overtaken && self.scanner.conditions.order == Order::Oldest
    }

    /// Returns the offset ranges still to search, and the filter's counts for the offsets already covered.
    pub(crate) fn rest(&self) -> (Vec<(PartitionIndex, Range<Offset>)>, FilterCounts) {
        let (ranges, tally) = self.merge.rest();
        (
            self.logs.iter().map(|log| log.id().partition).zip(ranges).filter(|(_, range)| !range.is_empty()).collect(),
            tally,
        )
    }

    async fn scan(&mut self, part: usize, offsets: Range<Offset>) -> Result<(), ApiError> {
        let (batches, covered) = self.read(part, offsets).await?;
        let scanner = Arc::clone(&self.scanner);
        let partition = self.logs[part].id().partition;
        let work = if scanner.conditions.filter.is_some() { Work::Heavy } else { Work::on_batches(&batches) };
        self.merge.scanned(self.gateway.compute(work, move || scanner.scan(partition, batches, covered)).await??);
        tokio::task::coop::consume_budget().await;
        Ok(())
    }

    /// Reads batches from the start of `offsets`, or from its end in a backward search. Also returns the range that the
    /// batches cover.
    async fn read(&mut self, part: usize, offsets: Range<Offset>) -> Result<(Bytes, Range<Offset>), ApiError> {
        let log = &self.logs[part];
        let memory = self.gateway.response_memory();
        if self.scanner.conditions.order == Order::Newest {
            return Ok(read_backwards(log, offsets, &mut self.spans[part], self.read_bytes, memory).await?);
        }
        loop {
            let log_start = log.readable()?.start;
            self.is_overtaken |= offsets.start < log_start;
            let start = offsets.start.max(log_start);
            if start >= offsets.end {
                return Ok((Bytes::new(), offsets));
            }
            if let Some((batches, next)) = log.read(start, self.read_bytes, memory).await? {
                return Ok((batches, offsets.start..next.min(offsets.end)));
            }
        }
    }

    /// Reads the matching records and encodes them in result order. Records deleted since the scan are left out.
    async fn encode(&mut self, mut hits: Vec<PageRecord>, layout: Layout) -> Result<(Vec<u8>, Permit), ApiError> {
        let mut encoder =
            PageEncoder::new(layout, self.topic.config.value_encoding, hits.len(), self.gateway.response_memory())?;
        hits.sort_unstable();
        for mut unread in hits.chunk_by(|a, b| a.part == b.part) {
            let log = &self.logs[unread[0].part];
            log.count_read(unread.len() as u64, unread.iter().map(|it| it.bytes as u64).sum());
            while let [first, later @ ..] = unread {
                let Some((batches, next)) = log
                    .read(first.offset, self.read_bytes.min(unread.len() << 10), self.gateway.response_memory())
                    .await?
                else {
                    self.is_overtaken = true;
                    unread = later;
                    continue;
                };
                let (wanted, later) = unread.split_at(unread.partition_point(|it| it.offset < next).max(1));
                let wanted = wanted.to_vec();
                let at = log.id().clone();
                let work = Work::on_batches(&batches);
                encoder =
                    self.gateway.compute(work, move || encoder.add(&at, batches, &wanted).map(|()| encoder)).await??;
                unread = later;
            }
        }
        encoder.finish()
    }
}

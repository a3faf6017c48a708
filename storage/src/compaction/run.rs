//! Runs one compaction of a log: finds the latest offset of each key, then rewrites the segments. It runs on its own
//! thread while the log continues to accept appends.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use tidegate_types::{Moment, Offset, Timestamp};

use super::keep_rule::KeepRule;
use super::key_map::KeyMap;
use super::plan::{self, CompactionPolicy, DirtyRatio, SegmentSummary};
use super::rate_limiter::RateLimiter;
use super::rewrite::{Compacted, LogDirectory, RewriteResult, ScanEnd, ScanError, each_batch, rewrite};
use crate::Error;
use crate::files::checkpoint::CheckpointEntry;
use crate::files::segment_files::{CLEANED, file_name, remove_if_there};
use crate::segment::Segment;
use crate::segment::list::{Outcomes, SegmentList};
use crate::transactions::AbortedList;

const DAY_MS: i64 = 86_400_000;

/// Compacts one log. [`crate::PartitionLog::compactor`] creates it, and [`crate::PartitionLog::install`] installs the
/// compacted segments.
#[derive(Debug, Clone)]
pub struct Compactor {
    home: LogDirectory,
    shared: Arc<SegmentList>,
    note: CheckpointEntry,
    /// The next time at which a tombstone can be removed, in ms since 1970. The initial value is in the past, so
    /// tombstones are assumed to be due until a compaction has examined them all.
    tombstones_due: Arc<AtomicI64>,
}

/// The settings of one compaction run.
#[derive(Debug, Clone)]
pub struct CompactionRun {
    /// The topic's configs.
    pub policy: CompactionPolicy,
    /// Only records below this offset are compacted. With transactions it is the last stable offset.
    pub high_watermark: Offset,
    /// The current time.
    pub now: Moment,
    /// The memory limit for the map from each key to its latest offset, in bytes.
    pub map_bytes: usize,
    /// A random seed for hashing record keys, so that clients cannot choose keys that collide.
    pub seed: [u8; 16],
    /// The throttle for the compaction's disk reads and writes combined, in bytes per second.
    pub io_bytes_per_second: u64,
    /// Cancels the compaction run when it is set.
    pub stop: Arc<AtomicBool>,
}

/// What a compaction run has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionReport {
    /// The number of replaced segments.
    pub segments_in: usize,
    /// The number of new segments.
    pub segments_out: usize,
    /// Size of the replaced segments.
    pub bytes_in: u64,
    /// Size of the new segments.
    pub bytes_out: u64,
    /// The first offset that is not compacted.
    pub first_dirty: Offset,
}

impl CompactionReport {
    fn nothing(first_dirty: Offset) -> Self {
        Self { segments_in: 0, segments_out: 0, bytes_in: 0, bytes_out: 0, first_dirty }
    }
}

/// The result of a compaction run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompactionResult {
    /// The compaction run is complete.
    Done(CompactionReport),
    /// The compaction run was cancelled, or the log was truncated, was closed, or had its oldest segments deleted.
    /// Segments that were already installed remain.
    Cancelled,
}

impl Compactor {
    pub(crate) fn new(home: LogDirectory, shared: Arc<SegmentList>, note: CheckpointEntry) -> Self {
        Self { home, shared, note, tombstones_due: Arc::default() }
    }

    /// Checks whether the log is due for compaction. Returns its dirty ratio if so, and `None` otherwise.
    pub fn compaction_due(&self, policy: &CompactionPolicy, high_watermark: Offset, now: Moment) -> Option<DirtyRatio> {
        let facts = facts(&self.shared.segments.load());
        let wall = now.wall;
        let now = self.shared.clock.time(now);
        let end = plan::compactable(&facts, high_watermark, now, policy);
        plan::dirt(&facts, end, self.first_dirty(&facts), now, policy).or_else(|| {
            self.has_due_tombstones(&facts, end, wall, policy).then_some(DirtyRatio { ratio: 0.0, is_overdue: true })
        })
    }

    /// Whether the log must roll so that the active segment can be compacted, because that segment's first record has
    /// reached `max.compaction.lag.ms`.
    pub fn is_active_overdue(&self, policy: &CompactionPolicy, now: Moment) -> bool {
        let segments = self.shared.segments.load();
        let arrivals = segments.last().filter(|active| active.bytes() > 0).map(|active| active.arrivals.get());
        arrivals.is_some_and(|it| self.shared.clock.time(now).millis().saturating_sub(it.first) > policy.lag_ms_max)
    }

    /// Whether the log should be compacted just to remove expired tombstones. Removing them matters because a tombstone
    /// still contains its key, which may be personal data. Always false unless the topic sets `max.compaction.lag.ms`.
    fn has_due_tombstones(
        &self,
        facts: &[SegmentSummary],
        end: usize,
        now: Timestamp,
        policy: &CompactionPolicy,
    ) -> bool {
        policy.lag_ms_max < i64::MAX
            && end > 0
            && facts[end].base >= self.first_dirty(facts)
            && self.tombstones_due.load(Ordering::Relaxed) < now.millis()
    }

    /// The offset up to which the log is compacted. For each tombstone below this offset, the key's earlier values have
    /// been removed.
    pub fn compacted_end(&self) -> Offset {
        self.first_dirty(&facts(&self.shared.segments.load()))
    }

    /// Compacts all eligible segments. The `install` callback puts a compacted segment into the log, or returns false
    /// if a concurrent change to the log prevents that.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Corrupt`], and the errors of `install`. The log may then be partly compacted, but it is
    /// intact.
    pub fn round(
        &self,
        round: &CompactionRun,
        install: &mut dyn FnMut(Compacted) -> Result<bool, Error>,
    ) -> Result<CompactionResult, Error> {
        let begins_at = self.shared.log_start();
        let truncations = self.shared.truncations();
        match self.run(round, truncations, install) {
            // A truncation changed the segment files during the run.
            Err(_) if self.shared.truncations() != truncations => Ok(CompactionResult::Cancelled),
            // A trim has removed the file.
            Err(error) if error.is_missing() && begins_at < self.shared.log_start() => Ok(CompactionResult::Cancelled),
            outcome => outcome,
        }
    }

    fn run(
        &self,
        round: &CompactionRun,
        truncations: u64,
        install: &mut dyn FnMut(Compacted) -> Result<bool, Error>,
    ) -> Result<CompactionResult, Error> {
        let Outcomes { aborted, decided_end, generation } = self.shared.outcomes();
        let segments = self.shared.segments.load_full();
        if self.shared.transactions.read().generation != generation {
            return Ok(CompactionResult::Cancelled);
        }

        let bound = round.high_watermark.min(decided_end);
        let facts = facts(&segments);
        let now = self.shared.clock.time(round.now);
        let end = plan::compactable(&facts, bound, now, &round.policy);
        let first_dirty = self.first_dirty(&facts);
        let dirty = plan::dirty(&facts, end, first_dirty);
        if dirty.is_empty() && !self.has_due_tombstones(&facts, end, round.now.wall, &round.policy) {
            return Ok(CompactionResult::Done(CompactionReport::nothing(first_dirty)));
        }
        let pace = RateLimiter::new(Arc::clone(&round.stop), round.io_bytes_per_second);
        let Some(rule) = map_keys(&segments, dirty, first_dirty, &aborted, round, &pace)? else {
            return Ok(CompactionResult::Cancelled);
        };
        if self.note.find().is_none() {
            // This must be saved before the first segment with missing offsets is installed. Otherwise the next startup
            // would reject the log.
            self.note.set(first_dirty)?;
        }
        let horizon = Timestamp::from_millis(round.now.wall.millis().saturating_add(round.policy.delete_retention_ms));
        let mut report = CompactionReport::nothing(rule.end);
        let touched = facts[..end].partition_point(|segment| segment.base < rule.end);
        for group in plan::groups(&facts, touched, now, &round.policy) {
            let group = &segments[group];
            let written =
                rewrite(&self.home, group, &rule, &aborted, horizon, round.policy.index_interval_bytes, &pace);
            let done = match written {
                Ok(RewriteResult::Compacted(compacted)) => self.install(compacted, group, &mut report, install),
                Ok(RewriteResult::Same) => self.clear(group).map(|()| true),
                Ok(RewriteResult::Stopped) => self.clear(group).map(|()| false),
                Err(error) => Err(error),
            };
            match done {
                Ok(true) => {}
                Ok(false) => return Ok(CompactionResult::Cancelled),
                Err(error) => {
                    // If this fails, the next startup removes the file.
                    let _ = self.clear(group);
                    return Err(error);
                }
            }
        }
        // A concurrent truncation lowers the first dirty offset, and this run must not raise it again.
        let _files = self.shared.lock_files();
        if self.shared.truncations() != truncations {
            return Ok(CompactionResult::Cancelled);
        }
        self.note.set(rule.end)?;

        // Wait for the maximum lag (at most a day) between runs, even if an expired tombstone was kept for a replica.
        let due = rule.first_kept_horizon.get().map_or(i64::MAX, |first| first.min(horizon).millis());
        self.tombstones_due.store(
            due.max(round.now.wall.millis().saturating_add(round.policy.lag_ms_max.min(DAY_MS))),
            Ordering::Relaxed,
        );
        Ok(CompactionResult::Done(report))
    }

    fn install(
        &self,
        compacted: Compacted,
        group: &[Arc<Segment>],
        report: &mut CompactionReport,
        install: &mut dyn FnMut(Compacted) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let bytes_in = compacted.bytes_in();
        let bytes_out = compacted.bytes_out();
        let installed = install(compacted);
        // Unpin the segments that were not replaced, because their paths still refer to their own files.
        let segments = self.shared.segments.load();
        for old in group.iter().filter(|old| segments.iter().any(|segment| Arc::ptr_eq(segment, old))) {
            old.unpin();
        }
        if !installed? {
            self.clear(group)?;
            return Ok(false);
        }
        report.segments_in += group.len();
        report.segments_out += 1;
        report.bytes_in += bytes_in;
        report.bytes_out += bytes_out;
        Ok(true)
    }

    /// Removes the temporary file of a compacted segment that will not be added to the log.
    fn clear(&self, group: &[Arc<Segment>]) -> Result<(), Error> {
        remove_if_there(self.home.disk.io.as_ref(), &self.home.directory.join(file_name(group[0].base, CLEANED)))
    }

    /// Returns the first uncompacted offset, as saved in `cleaner-offset-checkpoint`. A valid value lies between the
    /// log start offset and the active segment's base offset. If there is no valid value, returns the log start offset.
    fn first_dirty(&self, facts: &[SegmentSummary]) -> Offset {
        let active = facts.last().map_or(Offset::ZERO, |active| active.base);
        self.note.find().filter(|noted| *noted <= active).unwrap_or(Offset::ZERO).max(self.shared.log_start())
    }
}

#[cfg(test)]
impl Compactor {
    pub(super) fn segments(&self) -> usize {
        self.shared.segments.load().len()
    }

    pub(super) fn list(&self) -> Vec<Arc<Segment>> {
        Vec::clone(&self.shared.segments.load())
    }

    pub(super) fn bases(&self) -> Vec<Offset> {
        self.shared.segments.load().iter().map(|segment| segment.base).collect()
    }

    pub(crate) fn active_base(&self) -> Offset {
        *self.bases().last().unwrap()
    }
}

fn facts(segments: &[Arc<Segment>]) -> Vec<SegmentSummary> {
    let facts = |segment: &Arc<Segment>| SegmentSummary {
        base: segment.base,
        bytes: segment.bytes(),
        arrivals: segment.arrivals.get(),
    };
    segments.iter().map(facts).collect()
}

/// Builds the map from each key in the dirty (not yet compacted) segments to its latest offset. Stops early at the
/// first batch whose keys might not fit into the map. Returns `None` if the compaction was cancelled.
fn map_keys(
    segments: &[Arc<Segment>],
    dirty: Range<usize>,
    first_dirty: Offset,
    aborted: &AbortedList,
    round: &CompactionRun,
    pace: &RateLimiter,
) -> Result<Option<KeepRule>, Error> {
    let end = segments[dirty.end].base;
    let latest = KeyMap::new(round.map_bytes, end.since(first_dirty), &round.seed);
    let mut rule = KeepRule {
        latest,
        end,
        now: round.now.wall,
        tombstones_from: round.policy.tombstones_from,
        first_kept_horizon: None.into(),
    };
    for segment in &segments[dirty] {
        let aborted = aborted.batches_in(segment.offsets());
        let walk = each_batch(segment, &*segment.open()?, pace, &mut |batch| {
            let header = &batch.header;
            if header.last_offset() < first_dirty || aborted.hides(header) {
                return Ok(ControlFlow::Continue(()));
            }
            // If the batch is partly trimmed, count only its remaining records.
            let dirty = header.last_offset().next().since(header.first_offset().max(first_dirty));
            if dirty.min(u64::from(header.record_count.unsigned_abs())) > rule.latest.room() as u64 {
                rule.end = header.first_offset();
                return Ok(ControlFlow::Break(()));
            }
            for record in &batch.records().map_err(ScanError::Batch)? {
                let record = record.map_err(ScanError::Batch)?;
                let supersedes = record.value.is_none() || !round.policy.keeps_history;
                if let Some(key) = record.key.filter(|_| supersedes && record.offset >= first_dirty) {
                    rule.latest.note(key, record.offset);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        match walk {
            ScanEnd::Ended => {}
            ScanEnd::Broken => break,
            ScanEnd::Stopped => return Ok(None),
        }
    }
    if rule.end < end && rule.end <= first_dirty {
        let reason = format!(
            "the keys of the batch at offset {} do not fit into {} bytes of memory; increase \
             log.cleaner.dedupe.buffer.size",
            rule.end, round.map_bytes
        );
        return Err(Error::Compaction { reason });
    }
    Ok(Some(rule))
}

//! One partition in a crash test: its log, its model, and the operations that are applied to both.

use std::collections::BTreeSet;
use std::path::PathBuf;

use tidegate_types::topic_config::Durability;
use tidegate_types::{ErrorCode, Moment, TopicConfig, TopicId, TopicPartition};
use uuid::Uuid;

use super::batches::BatchWriter;
use super::model::{ExpectedTruncation, Model};
use super::reading::Clients;
use super::scan::scan;
use super::{Check, ensure, offset};
use crate::io::SplitMix;
use crate::log::DetachedSync;
use crate::{Error, LogConfig, PartitionLog, RemovedSegments, RetentionPolicy};

/// The result of an operation that may fail while something is wrong with the disk.
#[derive(Debug)]
pub(super) enum Outcome {
    Done,
    /// The operation has changed nothing, and the log remains usable.
    Refused(Error),
    /// The log accepts no more writes.
    Poisoned(Error),
}

pub(super) struct Partition {
    pub(super) tp: TopicPartition,
    pub(super) topic: TopicId,
    pub(super) config: TopicConfig,
    pub(super) model: Model,
    pub(super) log: Option<PartitionLog>,
    pub(super) is_poisoned: bool,
    /// Whether a compaction has failed in a way that only a restart repairs.
    pub(super) is_compaction_broken: bool,
    /// Whether the log is allowed to have lost the producer state of deleted records, because the disk was faulty
    /// during the deletion or the log was truncated.
    pub(super) may_forget_producers: bool,
    pub(super) epoch: i32,
    /// The time by a clock that never jumps.
    pub(super) time: i64,
    /// The sum of the simulated wall clock's forward jumps. Because of these jumps, a record can appear older than it
    /// is by at most this amount.
    pub(super) ahead: i64,
    /// Files that wait to be removed.
    pub(super) removed: Vec<RemovedSegments>,
    /// Background syncs that were requested, and that the test will run later.
    pub(super) detached: Vec<DetachedSync>,
    /// Whether the log was closed without an error. If so, the test expects recovery at the next startup to open the
    /// log without scanning its batches.
    pub(super) was_closed: bool,
    pub(super) clients: Clients,
}

impl Partition {
    pub(super) fn new(tp: TopicPartition, topic: u64, config: TopicConfig) -> Self {
        Self {
            tp,
            topic: TopicId::new(Uuid::from_u64_pair(topic, 1)),
            config,
            model: Model::default(),
            log: None,
            is_poisoned: false,
            is_compaction_broken: false,
            may_forget_producers: false,
            epoch: 0,
            time: 0,
            ahead: 0,
            removed: Vec::new(),
            detached: Vec::new(),
            was_closed: false,
            clients: Clients::default(),
        }
    }

    pub(super) fn directory(&self) -> PathBuf {
        std::path::Path::new(super::ROOT).join(self.tp.to_string())
    }

    /// Simulates the exit of the process.
    pub(super) fn end(&mut self) {
        self.log = None;
        self.removed.clear();
        self.detached.clear();
        self.clients.stop();
        self.is_poisoned = false;
        self.is_compaction_broken = false;
    }

    /// Checks a log that recovery has opened against the test's expected state, and uses that log for the following
    /// operations.
    pub(super) fn opened(&mut self, log: PartitionLog) -> Check {
        self.may_forget_producers |= self.model.possible_truncation.is_some();
        self.model.recovered(log.log_start().get(), log.log_end().get())?;
        ensure!(log.synced_end() == log.log_end(), "recovery shows records that are not synced");
        self.clients.start(log.reader(), log.log_end().get());
        self.log = Some(log);
        self.was_closed = false;
        Ok(())
    }

    /// Checks a log after automatic repair: it must end where recovery would have ended it, and be fully synced.
    pub(super) fn repaired(&mut self) -> Check {
        let (start, end, synced) =
            self.log.as_ref().map(|log| (log.log_start(), log.log_end(), log.synced_end())).unwrap();
        ensure!(synced == end, "a repaired log shows records that are not synced");
        self.may_forget_producers |= self.model.possible_truncation.is_some();
        // Unsynced records may be gone.
        self.model.crash(false);
        self.model.recovered(start.get(), end.get())?;
        self.clients.continue_after_repair(end.get());
        self.is_poisoned = false;
        Ok(())
    }

    pub(super) fn log(&mut self) -> &mut PartitionLog {
        self.log.as_mut().unwrap()
    }

    /// Records below this offset may be read and compacted.
    pub(super) fn high_watermark(&self) -> u64 {
        if self.config.durability == Durability::Fsync || self.is_poisoned {
            self.model.synced_end
        } else {
            self.model.end
        }
    }

    pub(super) fn failed(&mut self, error: Error) -> Outcome {
        if matches!(error.code(), ErrorCode::StorageFull | ErrorCode::TooManyOpenFiles) {
            return Outcome::Refused(error);
        }
        self.is_poisoned = true;
        // The error may come from a sync.
        self.model.has_failed_sync = true;
        Outcome::Poisoned(error)
    }

    pub(super) fn batch_writer(&self, now: i64) -> BatchWriter<'_> {
        BatchWriter {
            plan: self.log.as_ref().unwrap().producers().plan(),
            is_compacted: self.config.cleanup_policy.compact,
            epoch: self.epoch,
            now,
            arrival: self.time,
            end: self.model.end,
            records: Vec::new(),
        }
    }

    /// Appends one to three random batches. Syncs them always with `durability=fsync`, otherwise sometimes.
    pub(super) fn append(&mut self, random: &mut SplitMix, now: i64, tag: &str) -> Outcome {
        match self.write(random, now, tag) {
            Outcome::Done if self.config.durability == Durability::Fsync || random.one_in(4) => self.make_durable(),
            outcome => outcome,
        }
    }

    /// Appends one to three random batches, without a sync.
    pub(super) fn write(&mut self, random: &mut SplitMix, now: i64, tag: &str) -> Outcome {
        let mut writer = self.batch_writer(now);
        let batches: Vec<_> = (0..1 + random.below(3)).map(|n| writer.batch(random, &format!("{tag}.{n}"))).collect();
        let records = writer.records;
        self.model.begin_append(records);
        let appended = self.log().append(&batches);
        self.update_synced_end();
        if let Err(error) = appended {
            let outcome = self.failed(error);
            if matches!(outcome, Outcome::Refused(_)) {
                self.model.refused();
            }
            return outcome;
        }
        self.model.finish_append();
        Outcome::Done
    }

    /// Makes the appended records durable: through the journal (write-ahead log) if it accepts them, and otherwise by
    /// syncing the segment.
    pub(super) fn make_durable(&mut self) -> Outcome {
        PartitionLog::sync_in_journal([self.log()]);
        self.update_synced_end();
        if self.model.synced_end == self.model.end { Outcome::Done } else { self.sync() }
    }

    pub(super) fn sync(&mut self) -> Outcome {
        self.sync_with(PartitionLog::sync)
    }

    pub(super) fn close_file(&mut self) -> Outcome {
        self.sync_with(PartitionLog::close_file)
    }

    fn sync_with(&mut self, sync: fn(&mut PartitionLog) -> Result<(), Error>) -> Outcome {
        match sync(self.log()) {
            Ok(()) => {
                self.model.synced_end = self.model.end;
                Outcome::Done
            }
            Err(error) => self.failed(error),
        }
    }

    /// Deletes the records below a fraction of the high watermark. For example, with `thousandths` 250 and a high
    /// watermark of 40, deletes the records below offset 10.
    pub(super) fn trim(&mut self, thousandths: u64) -> Result<Outcome, String> {
        let to = self.high_watermark() * thousandths / 1000;
        self.model.possible_starts.push(to.max(self.model.start));
        let trimmed = self.log().trim_to(offset(to));
        self.update_synced_end();
        match trimmed {
            Ok(removed) => self.trimmed(removed, to.max(self.model.start)).map(|()| Outcome::Done),
            Err(error) => Ok(self.failed(error)),
        }
    }

    /// Applies retention.
    pub(super) fn expire(&mut self, now: Moment) -> Result<Outcome, String> {
        let high_watermark = self.high_watermark();
        let policy = RetentionPolicy::from(&self.config);
        // Retention deletes whole segments.
        let segments = self.log().reader().segments();
        let ends = segments.iter().map(|segment| segment.base.get()).chain([self.model.end]);
        let possible: Vec<u64> = ends.filter(|end| *end > self.model.start && *end <= high_watermark).collect();
        self.model.possible_starts.extend(&possible);
        let expired = self.log().expire(offset(high_watermark), &policy, now);
        self.update_synced_end();
        match expired {
            Ok(None) => {
                self.model.possible_starts.retain(|start| !possible.contains(start));
                Ok(Outcome::Done)
            }
            Ok(Some((expired, removed))) => {
                let start = expired.start.get();
                ensure!(start == self.model.start || possible.contains(&start), "{start} is not the end of a segment");
                if expired.by_size + expired.trimmed == 0 {
                    let age = self.model.youngest(start).map_or(i64::MAX, |arrival| self.time - arrival + self.ahead);
                    ensure!(
                        policy.ms.is_some_and(|ms| age > ms),
                        "records below {start} were deleted, but one is only {age} ms old"
                    );
                }
                self.trimmed(removed, start).map(|()| Outcome::Done)
            }
            Err(error) => Ok(self.failed(error)),
        }
    }

    /// Copies the log's synced end offset into the test's expected state. This is needed after a roll or a trim, which
    /// can sync the log as a side effect.
    pub(super) fn update_synced_end(&mut self) {
        self.model.synced_end = self.model.synced_end.max(self.log().synced_end().get());
    }

    fn trimmed(&mut self, removed: RemovedSegments, start: u64) -> Check {
        let found = self.log().log_start().get();
        ensure!(found == start, "the log was trimmed to {start}, but starts at {found}");
        self.model.start = start;
        self.model.possible_starts.clear();
        self.removed.push(removed);
        Ok(())
    }

    /// Changes the configuration of the topic.
    pub(super) fn configure(&mut self, config: TopicConfig) {
        self.config = config;
        let config = LogConfig::from(&self.config);
        if let Some(log) = &mut self.log {
            log.set_config(config);
        }
    }

    /// Appends random batches as a follower would. They may have offset gaps, be empty, or belong to a new leader
    /// epoch.
    pub(super) fn replicate(&mut self, random: &mut SplitMix, now: i64, tag: &str) -> Result<Outcome, String> {
        let mut writer = self.batch_writer(now);
        let mut batches = Vec::new();
        for n in 0..1 + random.below(5) {
            writer.epoch += i32::from(random.one_in(5));
            batches.push(writer.compacted_batch(random, &format!("{tag}.{n}")));
        }
        let records = writer.records;
        self.model.begin_append(records);
        let appended = self.log().append_replicated(&batches);
        self.update_synced_end();
        // A follower that fails has written some of the batches.
        let end = self.log().log_end().get();
        ensure!(
            appended.is_err() || end == self.model.appended.len() as u64,
            "the log ends at {end} after replicating {batches:?}"
        );
        self.epoch = self.log().last_epoch().map_or(self.epoch, |epoch| self.epoch.max(epoch.get()));
        self.model.end = end;
        match appended {
            Ok(()) if random.one_in(2) => Ok(self.make_durable()),
            Ok(()) => Ok(Outcome::Done),
            Err(error) => {
                let outcome = self.failed(error);
                if matches!(outcome, Outcome::Refused(_)) {
                    self.model.refused();
                }
                Ok(outcome)
            }
        }
    }

    /// Truncates the log to offset `to`. With `is_all`, instead removes all records and restarts the log at `to`.
    pub(super) fn truncate(&mut self, to: u64, is_all: bool) -> Result<Outcome, String> {
        let reader = self.log().reader();
        // Without knowing what is readable, the result could not be checked.
        let Ok(readable) = scan(&reader, self.model.start, self.model.end, 1 << 20) else { return Ok(Outcome::Done) };
        let readable: BTreeSet<u64> = readable.iter().map(|record| record.offset).collect();
        let truncation = ExpectedTruncation { to, is_all, readable };
        self.model.possible_truncation = Some(truncation.clone());
        let has_deleted = self.model.start > 0 || !self.model.compactions.is_empty();
        let end_before = self.log().log_end();
        let truncated = if is_all { self.log().begin_at(offset(to)) } else { self.log().truncate_to(offset(to)) };
        if let Err(error) = truncated {
            let outcome = self.failed(error);
            if matches!(outcome, Outcome::Refused(_)) {
                self.model.possible_truncation = None;
                self.update_synced_end();
            }
            return Ok(outcome);
        }
        self.model.possible_truncation = None;
        if is_all || offset(to) < end_before {
            self.may_forget_producers |= is_all || has_deleted;
            let start = self.log().log_start().get();
            let end = self.log().log_end().get();
            self.model.truncate(&truncation, start, end)?;
            ensure!(self.log().synced_end().get() == end, "a truncated log is not synced");
            // The truncation has shortened or removed files, so reading a held range may fail.
            self.clients.check_held(true)?;
            self.clients.continue_after_repair(end);
        }
        Ok(Outcome::Done)
    }
}

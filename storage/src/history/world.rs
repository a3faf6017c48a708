//! Runs one crash test history: a data directory with a few partitions on a faulty disk, and the operations that the
//! seed selects.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::{ErrorCode, LeaderEpoch, Moment, NodeId, PartitionIndex, Timestamp, TopicName, TopicPartition};
use uuid::Uuid;

use super::batches::draw_config;
use super::key_index::{IndexMove, KeyIndexes};
use super::partition::{Outcome, Partition};
use super::{Check, ROOT, Role, check, ensure, offset};
use crate::io::{Crash, FaultPlan, Faulty, Io, SplitMix};
use crate::{Error, Store};

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) role: Role,
    /// The size of the journal (write-ahead log) in bytes; 0 if the test runs without one.
    pub(super) journal_bytes: u64,
    pub(super) disk: Faulty,
    pub(super) store: Option<Store>,
    pub(super) partitions: Vec<Partition>,
    /// `None` if the logs have no key index.
    pub(super) key_indexes: Option<KeyIndexes>,
    /// The wall clock.
    pub(super) now: i64,
    /// The sum of the wall clock's jumps.
    pub(super) jumped: i64,
    /// The sum of the simulated wall clock's forward jumps.
    pub(super) ahead: i64,
    pub(super) topics: u64,
    /// For how many more test operations the simulated disk injects faults.
    pub(super) faulty_for: u64,
    pub(super) was_faulty: bool,
    /// What has happened, for the report of a failure.
    pub(super) events: Vec<String>,
    pub(super) crashes: u64,
}

/// Whether the crash test continues or restarts the simulated process after an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Continue,
    /// The process has ended with this crash, and another one starts.
    Restart(Crash),
}

impl World {
    pub(super) fn new(seed: u64, role: Role, journal_bytes: u64) -> Self {
        let mut random = SplitMix(seed);
        let count = 1 + random.below(3).min(random.below(3));
        let tp = |n| TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(n) };
        let partitions: Vec<_> = (0..u32::try_from(count).unwrap())
            .map(|n| Partition::new(tp(n), u64::from(n), draw_config(&mut random)))
            .collect();
        Self {
            seed,
            role,
            journal_bytes,
            disk: Faulty::new(),
            store: None,
            topics: partitions.len() as u64,
            partitions,
            key_indexes: None,
            now: 1_000_000,
            jumped: 0,
            ahead: 0,
            faulty_for: 0,
            was_faulty: false,
            events: Vec::new(),
            crashes: 0,
        }
    }

    /// Runs `turns` random operations, skipping those whose numbers are in `left_out`. Then closes all logs, cuts the
    /// power, and opens the logs once more.
    pub(super) fn play(&mut self, turns: u64, left_out: &[u64]) -> Check {
        self.start(&mut SplitMix(self.seed ^ 1))?;
        for turn in (0..turns).filter(|turn| !left_out.contains(turn)) {
            // Each turn has a generator of its own, so that leaving one out does not change the others.
            let mut random = SplitMix(self.seed ^ (turn + 2).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            self.turn(turn, &mut random)?;
        }
        let mut random = SplitMix(self.seed ^ 2);
        self.repair_disk();
        if self.disk.is_off() {
            self.restart(Crash::LoseAll, &mut random)?;
        }
        self.close(&mut random)?;
        self.restart(Crash::LoseAll, &mut random)?;
        self.repair_disk();
        self.check(&mut random)
    }

    /// The current simulated time, on both the wall clock and the monotonic clock.
    pub(super) fn moment(&self) -> Moment {
        let monotonic = Duration::from_millis((self.now - self.jumped).unsigned_abs());
        Moment { wall: Timestamp::from_millis(self.now), monotonic }
    }

    pub(super) fn report(&mut self, event: String) {
        self.events.push(event);
    }

    fn turn(&mut self, turn: u64, random: &mut SplitMix) -> Check {
        let next = self.act(turn, random)?;
        if next == Next::Continue {
            self.maintain_journal(random)?;
            if self.key_indexes.is_some() {
                for at in 0..self.partitions.len() {
                    for what in IndexMove::draw(random, self.faulty_for == 0) {
                        self.act_on_key_index(at, what, random)?;
                    }
                }
            }
        }
        if self.faulty_for > 0 {
            self.faulty_for -= 1;
            if self.faulty_for == 0 {
                self.repair_disk();
            }
        }
        let crash = match next {
            _ if self.disk.is_off() => draw_crash(random),
            Next::Continue => return Ok(()),
            Next::Restart(crash) => crash,
        };
        self.repair_disk();
        self.restart(crash, random)
    }

    /// Makes a move on a log's key index, if the log has one and accepts writes.
    fn act_on_key_index(&mut self, at: usize, what: IndexMove, random: &mut SplitMix) -> Check {
        let partition = &mut self.partitions[at];
        let last_stable = offset(partition.high_watermark());
        let is_usable = !self.disk.is_off() && !partition.is_poisoned && !partition.model.has_failed_sync;
        let Some(log) = partition.log.as_mut().filter(|log| is_usable && log.is_writable()) else { return Ok(()) };
        let Some(indexes) = &mut self.key_indexes else { return Ok(()) };

        let result = indexes.act(what, &self.disk, log, last_stable, random);
        self.report(format!("   key index of {at}: {what:?}: {result:?}, at step {}", self.disk.steps()));
        match result {
            Ok(checked) => checked,
            // The free space may have been measured while the disk was full.
            Err(error) if self.was_faulty && error.code() == ErrorCode::StorageFull => Ok(()),
            Err(error) => self.may_fail::<()>(Err(error)).map(drop),
        }
    }

    /// Returns whether an operation succeeded. Fails the test if the error is [`Error::Corrupt`]. Any other error fails
    /// the test only if the disk is neither injecting faults nor powered off.
    pub(super) fn may_fail<T>(&self, result: Result<T, Error>) -> Result<bool, String> {
        match result {
            Ok(_) => Ok(true),
            Err(error @ Error::Corrupt { .. }) => Err(format!("no bit has changed on the disk, but: {error}")),
            Err(_) if self.disk.is_off() || self.faulty_for > 0 => Ok(false),
            Err(error) => Err(format!("the disk has no fault, but: {error}")),
        }
    }

    /// Fails the test if the log rejected an operation on a disk without injected faults, or reported corruption.
    pub(super) fn may_refuse(&self, outcome: Outcome) -> Check {
        match outcome {
            Outcome::Done => Ok(()),
            Outcome::Refused(error) | Outcome::Poisoned(error) => self.may_fail::<()>(Err(error)).map(drop),
        }
    }

    fn repair_disk(&mut self) {
        self.faulty_for = 0;
        if !self.disk.is_off() {
            self.disk.set_plan(FaultPlan { seed: self.seed | 1, ..FaultPlan::default() });
        }
    }

    /// Closes all logs and saves the recovery points, as in a clean shutdown.
    pub(super) fn close(&mut self, random: &mut SplitMix) -> Check {
        let mut points = BTreeMap::new();
        for at in 0..self.partitions.len() {
            let partition = &mut self.partitions[at];
            let Some(log) = partition.log.take() else { continue };
            let closed = log.close();
            if let Ok(synced) = &closed {
                partition.model.synced_end = partition.model.end;
                ensure!(
                    synced.get() == partition.model.end,
                    "the log was closed at {synced}, not at {}",
                    partition.model.end
                );
                points.insert(partition.tp.clone(), *synced);
            } else {
                partition.model.has_failed_sync = true;
            }
            let was_poisoned = partition.is_poisoned;
            let was_closed = closed.is_ok() && !self.disk.is_off();
            partition.was_closed = was_closed;
            if !was_poisoned {
                self.may_fail(closed)?;
            }
        }
        if !random.one_in(4) {
            let written = self.store.as_ref().unwrap().write_recovery_points(&points);
            self.may_fail(written)?;
        }
        // The next startup trusts the logs, not this marker.
        let marked = self.store.as_ref().unwrap().note_clean_stop(1);
        self.may_fail(marked)?;
        Ok(())
    }

    /// Stops the simulated process, applies `crash` to the disk, and starts a new process.
    fn restart(&mut self, crash: Crash, random: &mut SplitMix) -> Check {
        self.crash(crash);
        self.start(random)
    }

    fn crash(&mut self, crash: Crash) {
        // If even the `sync-failed` marker could not be written, a kill is not safe, so simulate a power cut instead.
        let has_marker = |partition: &Partition| self.disk.length(&partition.directory().join("sync-failed")).is_ok();
        let is_unprotected =
            self.partitions.iter().any(|partition| partition.model.has_failed_sync && !has_marker(partition));
        let crash = if crash == Crash::Kill && is_unprotected { Crash::LoseAll } else { crash };
        self.report(format!("   {crash:?}"));
        self.crashes += 1;
        for partition in &mut self.partitions {
            partition.end();
            partition.model.crash(matches!(crash, Crash::Kill | Crash::KeepAll));
        }
        self.key_indexes.iter_mut().for_each(KeyIndexes::end);
        self.store = None;
        self.disk = self.disk.after_crash(crash);
        self.repair_disk();
    }

    /// Starts the simulated process, and retries until it has opened all logs. The test may cut the power or inject
    /// disk faults during the first three attempts. An attempt without a power cut or disk faults must succeed.
    fn start(&mut self, random: &mut SplitMix) -> Check {
        for attempt in 0.. {
            if attempt < 3 && random.one_in(3) {
                let cut_at = self.disk.steps() + random.below(if self.journal_bytes == 0 { 40 } else { 60 });
                self.report(format!("   start, the power will be cut at step {cut_at}"));
                self.disk.set_plan(FaultPlan { cut_at: Some(cut_at), seed: random.next() | 1, ..FaultPlan::default() });
            } else if attempt < 3 && random.one_in(12) {
                self.add_faults(9_999, random);
            }
            let opened = self.open_all(random)?;
            if opened && !self.disk.is_off() {
                break;
            }
            let crash = if self.disk.is_off() { draw_crash(random) } else { Crash::Kill };
            if !self.disk.is_off() {
                // The error may come from a sync.
                self.partitions.iter_mut().for_each(|partition| partition.model.has_failed_sync = true);
            }
            self.crash(crash);
        }
        if self.faulty_for == 0 && !self.disk.is_off() {
            self.repair_disk();
        }
        Ok(())
    }

    fn open_all(&mut self, random: &mut SplitMix) -> Result<bool, String> {
        let io: Arc<dyn Io> = Arc::new(self.disk.clone());
        let store = Store::open(io, Path::new(ROOT), NodeId::new(1), Uuid::nil());
        self.store = match store {
            Ok(store) => Some(store),
            Err(error) => return self.may_fail::<()>(Err(error)),
        };
        let names: Vec<_> = self.partitions.iter().map(|partition| partition.tp.clone()).collect();
        let retained = self.store.as_ref().unwrap().retain_notes(|tp| names.contains(tp));
        if !self.may_fail(retained)? {
            return Ok(false);
        }
        for at in 0..self.partitions.len() {
            let opened = self.open(at);
            if !self.may_fail(opened).map_err(|why| format!("{}: {why}", self.partitions[at].tp))? {
                return Ok(false);
            }
            self.begin_leadership(at, random)?;
        }
        self.maintain_journal(random).map(|()| true)
    }

    pub(super) fn open(&mut self, at: usize) -> Result<(), Error> {
        let now = self.moment();
        let partition = &mut self.partitions[at];
        let was_closed = partition.was_closed;
        let (log, report) =
            self.store.as_ref().unwrap().open_log(&partition.tp, partition.topic, &partition.config, now)?;
        let event = format!("   {} opened: {report:?}", partition.tp);
        let fail = |reason: String| Error::Corrupt { path: partition.tp.to_string().into(), position: 0, reason };
        if (report.log_start, report.log_end) != (log.log_start(), log.log_end()) {
            return Err(fail(format!("the log differs from the report: {report:?}")));
        }
        if was_closed && !self.was_faulty && report.scanned_bytes > 0 {
            return Err(fail(format!("the log was closed, but recovery has read it: {report:?}")));
        }
        partition.opened(log).map_err(|reason| Error::Corrupt {
            path: partition.tp.to_string().into(),
            position: 0,
            reason,
        })?;
        self.events.push(event);
        Ok(())
    }

    /// Checks a log that recovery has opened, and begins its next leader epoch.
    pub(super) fn begin_leadership(&mut self, at: usize, random: &mut SplitMix) -> Check {
        let is_disk_good = self.faulty_for == 0;
        let partition = &mut self.partitions[at];
        if is_disk_good {
            check::log(&self.disk, partition, random).map_err(|why| format!("{}, opened: {why}", partition.tp))?;
            check::files(&self.disk, partition)?;
        }
        // An epoch that a crash has interrupted may have been saved.
        let log = partition.log.as_mut().unwrap();
        // A key index relies on a new epoch for the records that take the offsets of lost ones.
        let is_new = random.one_in(3) || self.key_indexes.is_some();
        partition.epoch = log.last_epoch().map_or(0, LeaderEpoch::get).max(partition.epoch) + i32::from(is_new);
        let begun = log.begin_epoch(LeaderEpoch::new(partition.epoch));
        if !self.may_fail(begun)? && !self.disk.is_off() {
            // As on a node, the partition stays closed. Its next turn ends the process.
            self.partitions[at].is_poisoned = true;
        }
        Ok(())
    }

    fn check(&mut self, random: &mut SplitMix) -> Check {
        for partition in &self.partitions {
            check::log(&self.disk, partition, random)?;
        }
        (0..self.partitions.len()).try_for_each(|at| self.act_on_key_index(at, IndexMove::Compare, random))
    }
}

pub(super) fn draw_crash(random: &mut SplitMix) -> Crash {
    match random.below(8) {
        0 => Crash::LoseAll,
        1 => Crash::KeepAll,
        2 => Crash::Kill,
        _ => Crash::Random(random.next()),
    }
}

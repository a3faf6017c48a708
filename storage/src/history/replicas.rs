//! Crash tests with a leader and a follower of one partition, on two disks. The seed selects appends, fetches, trims,
//! compactions, leader changes, lost disks and crashes. At the end, both replicas must have the same records.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tidegate_types::batch::StoredBatches;
use tidegate_types::test_volume;
use tidegate_types::topic_config::{CleanupPolicy, Durability};
use tidegate_types::{
    LeaderEpoch, Moment, NodeId, PartitionIndex, SequencedBatch, Timestamp, TopicConfig, TopicId, TopicName,
    TopicPartition,
};
use uuid::Uuid;

use super::batches::{BatchWriter, draw_config};
use super::key_index::{IndexMove, KeyIndexes};
use super::model::ReadRecord;
use super::scan::scan;
use super::world::draw_crash;
use super::{Check, FailedHistory, ROOT, TURNS, caught, ensure, offset, play_many};
use crate::io::{Crash, FaultPlan, Faulty, SplitMix};
use crate::keys::tests::expected::compactable_end;
use crate::{
    CompactionPolicy, CompactionRun, Error, PartitionLog, ReadMode, ReadResult, RemovedSegments, ReplacedSegments,
    Store,
};

struct Replica {
    disk: Faulty,
    store: Option<Store>,
    log: Option<PartitionLog>,
    /// Files that wait to be removed.
    removed: Vec<RemovedSegments>,
    /// A compacted segment that does not have its final name yet.
    replaced: Option<ReplacedSegments>,
}

impl Replica {
    fn new() -> Self {
        Self { disk: Faulty::new(), store: None, log: None, removed: Vec::new(), replaced: None }
    }

    fn log(&mut self) -> &mut PartitionLog {
        self.log.as_mut().unwrap()
    }

    fn end(&self) -> u64 {
        self.log.as_ref().unwrap().log_end().get()
    }

    fn synced_end(&self) -> u64 {
        self.log.as_ref().unwrap().synced_end().get()
    }
}

struct Replicas {
    seed: u64,
    config: TopicConfig,
    replicas: [Replica; 2],
    /// `None` if the logs have no key index.
    key_indexes: Option<KeyIndexes>,
    leader: usize,
    epoch: i32,
    /// Whether the follower has all records below the high watermark, which it needs to become the leader.
    is_in_sync: bool,
    /// Whether the follower must first find the offset at which its log diverges from the leader's.
    must_truncate: bool,
    high_watermark: u64,
    /// All records below the high watermark.
    committed: BTreeMap<u64, ReadRecord>,
    now: i64,
    events: Vec<String>,
    crashes: u64,
}

impl Replicas {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix(seed);
        let is_compacted = random.one_in(2);
        let config = TopicConfig {
            cleanup_policy: CleanupPolicy { delete: !is_compacted, compact: is_compacted },
            delete_retention_ms: i64::MAX,
            compaction_lag_ms_min: 0,
            ..draw_config(&mut random)
        };
        Self {
            seed,
            config,
            replicas: [Replica::new(), Replica::new()],
            key_indexes: None,
            leader: 0,
            epoch: 0,
            is_in_sync: true,
            must_truncate: false,
            high_watermark: 0,
            committed: BTreeMap::new(),
            now: 1_000_000,
            events: Vec::new(),
            crashes: 0,
        }
    }

    fn moment(&self) -> Moment {
        Moment { wall: Timestamp::from_millis(self.now), monotonic: Duration::from_millis(self.now.unsigned_abs()) }
    }

    fn follower(&self) -> usize {
        1 - self.leader
    }

    fn open(&mut self, at: usize) -> Result<(), Error> {
        let tp = TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) };
        let now = self.moment();
        let replica = &mut self.replicas[at];
        let store = Store::open(Arc::new(replica.disk.clone()), Path::new(ROOT), NodeId::new(1), Uuid::nil())?;
        let (log, report) = store.open_log(&tp, TopicId::new(Uuid::from_u128(5)), &self.config, now)?;
        self.events.push(format!("   {at} opened: {report:?}"));
        replica.log = Some(log);
        replica.store = Some(store);
        Ok(())
    }

    /// Crashes a replica and opens its log again. A simulated power cut may also interrupt the recovery.
    fn restart(&mut self, at: usize, random: &mut SplitMix) -> Check {
        let mut crash = draw_crash(random);
        for attempt in 0.. {
            self.events.push(format!("   {at}: {crash:?}"));
            self.crashes += 1;
            let disk = self.replicas[at].disk.after_crash(crash);
            self.replicas[at] = Replica { disk, ..Replica::new() };
            if attempt < 2 && random.one_in(3) {
                self.cut_power_soon(at, random);
            }
            match self.open(at) {
                Ok(()) => break,
                Err(_) if self.replicas[at].disk.is_off() => crash = draw_crash(random),
                Err(error) => return Err(format!("{at} does not start: {error}")),
            }
        }
        if at == self.leader {
            // Both replicas may have lost or gained records that were not committed.
            let next = if self.is_in_sync && random.one_in(2) { self.follower() } else { self.leader };
            self.lead(next, random)?;
        }
        self.must_truncate = true;
        Ok(())
    }

    fn cut_power_soon(&mut self, at: usize, random: &mut SplitMix) {
        let disk = &self.replicas[at].disk;
        let cut_at = disk.steps() + random.below(30);
        self.events.push(format!("   {at}: the power will be cut at step {cut_at}"));
        disk.set_plan(FaultPlan { cut_at: Some(cut_at), seed: random.next() | 1, ..FaultPlan::default() });
    }

    /// Unwraps the result of an operation on replica `at`. If a simulated power cut interrupted the operation, restarts
    /// the replica and returns `None`.
    fn result<T>(&mut self, at: usize, result: Result<T, Error>, random: &mut SplitMix) -> Result<Option<T>, String> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(_) if self.replicas[at].disk.is_off() => self.restart(at, random).map(|()| None),
            Err(error) => Err(format!("{at} has a good disk, but: {error}")),
        }
    }

    /// Begins a new leader epoch.
    fn lead(&mut self, at: usize, random: &mut SplitMix) -> Check {
        self.leader = at;
        self.must_truncate = true;
        self.epoch += 1;
        let begun = self.replicas[at].log().begin_epoch(LeaderEpoch::new(self.epoch));
        self.events.push(format!(
            "   {at} leads in epoch {}, {} to {}",
            self.epoch,
            self.replicas[at].log().log_start(),
            self.replicas[at].end()
        ));
        ensure!(self.replicas[at].end() >= self.high_watermark, "the new leader lacks committed records");
        self.result(at, begun, random).map(|_| ())
    }

    fn append(&mut self, random: &mut SplitMix, tag: &str) -> Check {
        let leader = self.leader;
        let now = self.now;
        let log = self.replicas[leader].log();
        let mut writer = BatchWriter {
            plan: log.producers().plan(),
            is_compacted: self.config.cleanup_policy.compact,
            epoch: self.epoch,
            now,
            arrival: now,
            end: log.log_end().get(),
            records: Vec::new(),
        };
        let batches: Vec<_> = (0..1 + random.below(4)).map(|n| writer.batch(random, &format!("{tag}.{n}"))).collect();
        let mut appended = log.append(&batches);
        if appended.is_ok() && (self.config.durability == Durability::Fsync || random.one_in(2)) {
            appended = log.sync();
        }
        self.result(leader, appended, random)?;
        self.advance_high_watermark()
    }

    /// Advances the high watermark to the lowest synced end offset among the in-sync replicas.
    fn advance_high_watermark(&mut self) -> Check {
        let leader = &self.replicas[self.leader];
        let follower = &self.replicas[self.follower()];
        let end = if self.is_in_sync { leader.synced_end().min(follower.synced_end()) } else { leader.synced_end() };
        if self.must_truncate && self.is_in_sync || end <= self.high_watermark {
            return Ok(());
        }
        let reader = leader.log.as_ref().unwrap().reader();
        let committed = scan(&reader, self.high_watermark.max(reader.log_start().get()), end, 1 << 20)?;
        self.committed.extend(committed.into_iter().map(|record| (record.offset, record)));
        self.high_watermark = end;
        Ok(())
    }

    /// Simulates one follower fetch: truncates the follower's log where it diverges from the leader's, if necessary,
    /// and copies some batches.
    fn fetch(&mut self, max_bytes: usize, random: &mut SplitMix) -> Check {
        let leader = self.leader;
        let follower = self.follower();
        if self.must_truncate {
            let mut asked = self.replicas[follower].log().last_epoch();
            while let Some(epoch) = asked {
                let response = self.replicas[leader]
                    .log()
                    .epoch_end(epoch)
                    .ok_or_else(|| format!("the leader does not know {epoch:?}"))?;
                let truncated = self.replicas[follower].log().truncate_to_epoch_end(response);
                self.events.push(format!("   epoch {epoch:?} ends at {response:?}: {truncated:?}"));
                let Some(next) = self.result(follower, truncated, random)? else { return Ok(()) };
                asked = next;
            }
            let end = self.replicas[follower].end();
            ensure!(
                !self.is_in_sync || end >= self.high_watermark,
                "the follower was truncated to {end}, below {}",
                self.high_watermark
            );
            self.must_truncate = false;
        }
        let reader = self.replicas[leader].log().reader();
        let from = self.replicas[follower].log().log_end();
        let end = self.replicas[leader].log().log_end();
        let copied = match reader
            .read(from, end, max_bytes, ReadMode::Blocking)
            .map_err(|error| format!("the leader: {error}"))?
        {
            ReadResult::Batches { bytes, .. } => {
                let batches: Result<Vec<_>, _> = StoredBatches::new(bytes)
                    .map(|batch| batch.and_then(|batch| SequencedBatch::from_stored(&batch)))
                    .collect();
                let batches = batches.map_err(|error| error.to_string())?;
                self.replicas[follower].log().append_replicated(&batches)
            }
            ReadResult::Trimmed => self.replicas[follower].log().begin_at(reader.log_start()),
            ReadResult::WouldBlock => return Err("a blocking read would block".to_owned()),
        };
        if let Err(Error::OutOfSequence { reason }) = copied {
            // The next fetch continues at the new end.
            self.events.push(format!("   {reason}"));
            return Ok(());
        }
        let synced = copied.and_then(|()| self.replicas[follower].log().sync());
        if self.result(follower, synced, random)?.is_none() {
            return Ok(());
        }
        let start = reader.log_start().min(self.replicas[follower].log().log_end());
        if !self.trim(follower, start.get(), random)? {
            return Ok(());
        }
        self.is_in_sync |= self.replicas[follower].synced_end() >= self.high_watermark.max(reader.log_start().get());
        self.advance_high_watermark()
    }

    /// Deletes the records below offset `to` on replica `at`. Returns false if a simulated power cut interrupted this.
    fn trim(&mut self, at: usize, to: u64, random: &mut SplitMix) -> Result<bool, String> {
        let trimmed = self.replicas[at].log().trim_to(offset(to));
        let removed = self.result(at, trimmed, random)?;
        let is_done = removed.is_some();
        self.replicas[at].removed.extend(removed);
        Ok(is_done)
    }

    /// Removes the files of the segments that replica `at` has trimmed or that compaction has replaced. The test delays
    /// this step, so the log may have been truncated in the meantime.
    fn remove_files(&mut self, at: usize, random: &mut SplitMix) -> Check {
        let removed = std::mem::take(&mut self.replicas[at].removed);
        let replaced = self.replicas[at].replaced.take();
        let done = removed
            .into_iter()
            .try_for_each(RemovedSegments::remove)
            .and_then(|()| replaced.map_or(Ok(()), ReplacedSegments::finish));
        self.result(at, done, random).map(|_| ())
    }

    fn compact(&mut self, at: usize, random: &mut SplitMix) -> Check {
        let now = self.moment();
        let policy = CompactionPolicy::from(&self.config);
        // Before its log agrees with the leader's, the follower does not know which of its records are committed.
        let knows_committed = at == self.leader || !self.must_truncate;
        let replica = &mut self.replicas[at];
        if !self.config.cleanup_policy.compact || !knows_committed || replica.replaced.is_some() {
            return Ok(());
        }
        let stable = offset(self.high_watermark.min(replica.end()));
        let high_watermark = if self.key_indexes.is_some() { compactable_end(replica.log(), stable) } else { stable };
        let stop = Arc::default();
        let run = CompactionRun {
            policy,
            high_watermark,
            now,
            map_bytes: 1 << 20,
            seed: [9; 16],
            io_bytes_per_second: u64::MAX,
            stop,
        };
        let compactor = replica.log().compactor();
        let compacted = compactor.round(&run, &mut |compacted| {
            let Some(replaced) = replica.log.as_mut().unwrap().install(compacted)? else { return Ok(false) };
            if random.one_in(4) {
                replica.replaced = Some(replaced);
                return Ok(false);
            }
            replaced.finish().map(|()| true)
        });
        self.events.push(format!("   {at}: {compacted:?}"));
        self.result(at, compacted, random).map(|_| ())
    }

    /// Makes a move on the key index of replica `at`, if the replicas have one.
    fn act_on_key_index(&mut self, at: usize, what: IndexMove, random: &mut SplitMix) -> Check {
        let knows_committed = at == self.leader || !self.must_truncate;
        let replica = &mut self.replicas[at];
        let Some(indexes) = self.key_indexes.as_mut().filter(|_| !replica.disk.is_off()) else { return Ok(()) };
        let last_stable = offset(if knows_committed { self.high_watermark.min(replica.end()) } else { 0 });

        let result = indexes.act(what, &replica.disk, replica.log.as_mut().unwrap(), last_stable, random);
        self.events.push(format!("   key index of {at}: {what:?}: {result:?}"));
        self.result(at, result, random)?.unwrap_or(Ok(()))
    }

    fn turn(&mut self, turn: u64, random: &mut SplitMix) -> Check {
        self.now += i64::try_from(random.below(80)).unwrap();
        let at = usize::try_from(random.below(2)).unwrap();
        let what = random.below(100);
        self.events.push(format!("{turn}: {what} {at}, ends {} {}", self.replicas[0].end(), self.replicas[1].end()));
        match what {
            0..35 => self.append(random, &format!("{turn}")),
            35..65 => {
                let max_bytes = random.pick(&[1, 500, 1 << 20]);
                (0..1 + random.below(4)).try_for_each(|_| self.fetch(max_bytes, random))
            }
            65..70 => {
                let to = random.below(self.high_watermark + 1);
                self.trim(self.leader, to, random).map(|_| ())
            }
            70..78 => self.compact(at, random),
            78..82 => self.remove_files(at, random),
            82..88 if self.is_in_sync => self.lead(self.follower(), random),
            88..90 => {
                // The follower has fallen behind, perhaps with a new disk.
                self.is_in_sync = false;
                if random.one_in(2) {
                    let follower = self.follower();
                    self.replicas[follower] = Replica::new();
                    self.must_truncate = true;
                    self.open(follower).map_err(|error| error.to_string())?;
                }
                self.advance_high_watermark()
            }
            90..95 => {
                self.cut_power_soon(at, random);
                Ok(())
            }
            95.. => self.restart(at, random),
            _ => Ok(()),
        }
    }

    fn play(&mut self, turns: u64, left_out: &[u64]) -> Check {
        for at in 0..2 {
            self.open(at).map_err(|error| error.to_string())?;
        }
        self.lead(0, &mut SplitMix(self.seed))?;
        for turn in (0..turns).filter(|turn| !left_out.contains(turn)) {
            let mut random = SplitMix(self.seed ^ (turn + 2).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            self.turn(turn, &mut random).map_err(|why| format!("turn {turn}: {why}"))?;
            for at in 0..2 {
                for what in IndexMove::draw(&mut random, true) {
                    self.act_on_key_index(at, what, &mut random)?;
                }
            }
        }
        // Both disks are good from now on.
        for at in 0..2 {
            self.crashes += 1;
            let crash = if self.replicas[at].disk.is_off() { Crash::LoseAll } else { Crash::Kill };
            self.replicas[at] = Replica { disk: self.replicas[at].disk.after_crash(crash), ..Replica::new() };
            self.open(at).map_err(|error| format!("{at} does not start: {error}"))?;
        }
        let random = &mut SplitMix(self.seed ^ 1);
        self.lead(self.leader, random)?;
        let synced = self.replicas[self.leader].log().sync();
        self.result(self.leader, synced, random)?;
        self.fetch(1 << 20, random)?;
        for fetches in 0.. {
            if self.replicas[0].end() == self.replicas[1].end() {
                break;
            }
            self.fetch(1 << 20, random)?;
            ensure!(fetches < 1_000, "the follower does not reach the leader's end");
        }
        (0..2).try_for_each(|at| self.act_on_key_index(at, IndexMove::Compare, random))?;
        self.compare()
    }

    /// Checks that both replicas have exactly the committed records. The replicas compact independently, so in a
    /// compacted log only the last record of each key is compared.
    fn compare(&self) -> Check {
        let logs: Vec<_> = self.replicas.iter().map(|replica| replica.log.as_ref().unwrap()).collect();
        let start = logs[0].log_start().max(logs[1].log_start()).get();
        ensure!(self.high_watermark == self.replicas[0].end(), "the high watermark is {}", self.high_watermark);
        let mut all = Vec::new();
        for log in logs {
            let mut records = scan(&log.reader(), start, log.log_end().get(), 1 << 20)?;
            let wrong = records.iter().find(|record| self.committed.get(&record.offset) != Some(record));
            ensure!(wrong.is_none(), "{wrong:?} was never committed");
            if self.config.cleanup_policy.compact {
                let last: BTreeMap<_, _> = records.into_iter().map(|record| (record.key, record)).collect();
                records = last.into_values().collect();
            }
            all.push(records);
        }
        ensure!(all[0] == all[1], "the replicas differ: {all:#?}");
        let committed = self.committed.range(start..).count();
        ensure!(
            self.config.cleanup_policy.compact || committed == all[0].len(),
            "{committed} records were committed, {} remain",
            all[0].len()
        );
        Ok(())
    }
}

fn play(seed: u64, left_out: &[u64], key_indexes: Option<KeyIndexes>) -> Result<u64, FailedHistory> {
    caught(
        seed,
        Replicas { key_indexes, ..Replicas::new(seed) },
        |replicas| replicas.play(TURNS, left_out),
        |replicas| (replicas.crashes, replicas.events),
    )
}

/// Checks that a follower ends up with the same records at the same offsets as its leader, and that no committed record
/// is lost. During the test, both replicas are compacted and trimmed, the leader changes, logs are truncated, disks are
/// replaced, and either replica may crash.
#[test]
fn a_follower_has_the_records_of_its_leader() {
    play_many(|seed, left_out| play(seed, left_out, None), test_volume(400, 5_000));
}

/// The key index of each replica agrees with that replica's log, even after the log was truncated or started again.
#[test]
fn the_key_index_of_each_replica_agrees_with_its_log() {
    play_many(|seed, left_out| play(seed, left_out, Some(KeyIndexes::new(seed))), test_volume(50, 1_000));
}

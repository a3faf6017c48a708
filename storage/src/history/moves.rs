//! The random operations (moves) from which a crash test chooses one in each turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tidegate_types::{ErrorCode, LeaderEpoch};

use super::batches::draw_config;
use super::partition::{Outcome, Partition};
use super::world::{Next, World, draw_crash};
use super::{Role, check, model, offset};
use crate::io::{Crash, Failure, FaultPlan, Operation, SplitMix};
use crate::keys::tests::expected::compactable_end;
use crate::{CompactionPolicy, CompactionResult, CompactionRun, Error};

impl World {
    /// Selects the crash test's next random operation, and runs it.
    pub(super) fn act(&mut self, turn: u64, random: &mut SplitMix) -> Result<Next, String> {
        let is_replication = self.role == Role::Follower && random.one_in(3);
        self.now += i64::try_from(random.below(80)).unwrap();
        let at = usize::try_from(random.below(self.partitions.len() as u64)).unwrap();
        let what = random.below(100);
        let moment = self.moment();
        let is_faulty = self.faulty_for > 0;
        self.disk.set_time(self.now);
        let ahead = self.ahead;
        let partition = &mut self.partitions[at];
        partition.time = self.now - self.jumped;
        partition.ahead = ahead;
        if let Some(log) = &mut partition.log {
            log.advance_producers(moment, i64::MAX);
        }
        // A roll removes a segment whose records are all deleted.
        partition.may_forget_producers |=
            is_faulty && ((44..70).contains(&what) || partition.model.start == partition.model.end);
        if partition.is_poisoned && what % 2 == 1 && partition.log.as_ref().is_some_and(|log| !log.is_writable()) {
            return self.repair(turn, at, random);
        }
        if partition.is_poisoned && what < 60 {
            // Only a restart helps.
            let crash = if what < 30 { Crash::Kill } else { draw_crash(random) };
            self.report(format!("{turn}: restart, because {at} is poisoned"));
            return Ok(Next::Restart(crash));
        }
        if is_replication && !partition.is_poisoned {
            return self.follow(turn, at, random);
        }
        if self.journal_bytes > 0 && what < 25 {
            return self.append_together(turn, random).map(|()| Next::Continue);
        }
        let (name, outcome) = match what {
            0..40 => (
                "append",
                if partition.is_poisoned {
                    Outcome::Done
                } else {
                    partition.append(random, self.now, &format!("{turn}"))
                },
            ),
            40..42 if !partition.is_poisoned => ("close the file", partition.close_file()),
            40..44 => ("sync", if partition.is_poisoned { Outcome::Done } else { partition.sync() }),
            44..49 if !partition.is_poisoned => ("trim", partition.trim(random.below(8).min(random.below(8)) * 143)?),
            49..55 if !partition.is_poisoned => ("expire", partition.expire(moment)?),
            55..60 if !partition.removed.is_empty() => {
                let trimmed =
                    partition.removed.remove(usize::try_from(random.below(partition.removed.len() as u64)).unwrap());
                ("remove", trimmed.remove().map_or_else(Outcome::Refused, |()| Outcome::Done))
            }
            60..70 if !partition.is_poisoned && !partition.is_compaction_broken => {
                if !partition.config.cleanup_policy.compact {
                    return Ok(Next::Continue);
                }
                self.compact(turn, at, random)?
            }
            70..73 => ("recovery points", self.write_checkpoints()),
            _ => return self.other_move(turn, at, what, random),
        };
        self.report(format!(
            "{turn}: {name} {at}: {outcome:?}, at step {}, ends {}",
            self.disk.steps(),
            self.partitions[at].model.end
        ));
        self.may_refuse(outcome).map(|()| Next::Continue)
    }

    fn write_checkpoints(&self) -> Outcome {
        let points: BTreeMap<_, _> = self
            .partitions
            .iter()
            .map(|partition| (partition.tp.clone(), partition.log.as_ref().unwrap().synced_end()))
            .collect();
        let readable = self
            .partitions
            .iter()
            .map(|partition| (partition.tp.clone(), offset(partition.high_watermark())))
            .collect();
        let store = self.store.as_ref().unwrap();
        let written = store.write_recovery_points(&points).and_then(|()| store.write_high_watermarks(&readable));
        written.map_or_else(Outcome::Refused, |()| Outcome::Done)
    }

    /// Runs a random follower operation: appends the leader's batches, or truncates the log and starts a new leader
    /// epoch.
    fn follow(&mut self, turn: u64, at: usize, random: &mut SplitMix) -> Result<Next, String> {
        let partition = &mut self.partitions[at];
        // Collected before a truncation and written after it, as can happen on a node.
        let old_points = BTreeMap::from([(partition.tp.clone(), partition.log().synced_end())]);
        let end = partition.model.end;
        let (name, outcome) = match random.below(8) {
            0..4 => ("replicate", partition.replicate(random, self.now, &format!("{turn}"))?),
            4..6 => ("truncate the end", partition.truncate(end.saturating_sub(random.below(12)), false)?),
            6 => ("truncate", partition.truncate(random.below(end + 3), false)?),
            _ => ("start again", partition.truncate(random.below(end + 30), true)?),
        };
        self.report(format!(
            "{turn}: {name} {at}: {outcome:?}, at step {}, ends {}",
            self.disk.steps(),
            self.partitions[at].model.end
        ));
        let is_truncated = name != "replicate";
        let is_done = matches!(outcome, Outcome::Done);
        self.may_refuse(outcome)?;
        if is_truncated && random.one_in(2) {
            let store = self.store.as_ref().unwrap();
            let written =
                store.write_recovery_points(&old_points).and_then(|()| store.write_high_watermarks(&old_points));
            self.may_fail(written)?;
        }
        let partition = &mut self.partitions[at];
        if !is_truncated || partition.is_poisoned {
            return Ok(Next::Continue);
        }
        if is_done && self.faulty_for == 0 {
            check::log(&self.disk, partition, random).map_err(|why| format!("{}, truncated: {why}", partition.tp))?;
        }
        partition.epoch += 1;
        let epoch = LeaderEpoch::new(partition.epoch);
        let begun = partition.log().begin_epoch(epoch);
        self.may_fail(begun).map(|ok| if ok { Next::Continue } else { Next::Restart(Crash::Kill) })
    }

    /// Runs the automatic repair on a log that rejects writes after a disk failure.
    fn repair(&mut self, turn: u64, at: usize, random: &mut SplitMix) -> Result<Next, String> {
        let moment = self.moment();
        let repaired = self.partitions[at].log.as_mut().unwrap().repair(moment);
        self.report(format!("{turn}: repair {at}: {repaired:?}, at step {}", self.disk.steps()));
        if self.may_fail(repaired)? {
            self.partitions[at].repaired()?;
            // The repair may have finished a follower's truncation, or removed an epoch that started after unsynced
            // records. A node calls `begin_epoch` before each append.
            let partition = &mut self.partitions[at];
            partition.epoch += i32::from(self.role == Role::Follower);
            let epoch = LeaderEpoch::new(partition.epoch);
            let begun = partition.log().begin_epoch(epoch);
            if !self.may_fail(begun)? {
                return Ok(Next::Restart(Crash::Kill));
            }
            if self.faulty_for == 0 {
                check::log(&self.disk, &self.partitions[at], random)
                    .map_err(|why| format!("{}, repaired: {why}", self.partitions[at].tp))?;
            }
        }
        Ok(Next::Continue)
    }

    /// Runs one of the crash test's random operations that write no records.
    fn other_move(&mut self, turn: u64, at: usize, what: u64, random: &mut SplitMix) -> Result<Next, String> {
        let partition = &mut self.partitions[at];
        match what {
            73..76 => {
                let config = draw_config(random);
                self.report(format!("{turn}: {at} {config:?}"));
                self.partitions[at].configure(config);
                Ok(Next::Continue)
            }
            76..79 => {
                self.report(format!("{turn}: close"));
                self.close(random)?;
                Ok(Next::Restart(draw_crash(random)))
            }
            79..80 => self.replace(turn, at, random),
            80..81 => {
                partition.epoch += 1;
                let epoch = partition.epoch;
                let log = partition.log.as_mut().unwrap();
                let begun = log.begin_epoch(LeaderEpoch::new(epoch));
                self.report(format!("{turn}: epoch {epoch} of {at}: {begun:?}"));
                // A leader that could not save its epoch must not write.
                self.may_fail(begun).map(|ok| if ok { Next::Continue } else { Next::Restart(Crash::Kill) })
            }
            81..90 => {
                if partition.model.possible_truncation.is_some() {
                    return Ok(Next::Continue);
                }
                let may_fail = self.faulty_for > 0 || partition.model.has_failed_sync;
                let upper = partition.high_watermark();
                let model = &partition.model;
                let clients = &mut partition.clients;
                clients.read_on(model, upper, 1 + usize::try_from(random.below(1_500)).unwrap(), may_fail)?;
                clients.check_held(may_fail)?;
                clients.hold(model, upper, random, may_fail)?;
                Ok(Next::Continue)
            }
            90..95 => {
                self.cut_power_soon(turn, random);
                Ok(Next::Continue)
            }
            95..97 => {
                self.add_faults(turn, random);
                Ok(Next::Continue)
            }
            97..98 => {
                self.report(format!("{turn}: killed"));
                Ok(Next::Restart(Crash::Kill))
            }
            98..99 => {
                let by = random.pick(&[-5_000, 5_000, 500]);
                self.now += by;
                self.jumped += by;
                self.ahead += by.max(0);
                Ok(Next::Continue)
            }
            _ if self.faulty_for == 0 && !partition.model.has_failed_sync => {
                let partition = &self.partitions[at];
                check::log(&self.disk, partition, random).map_err(|why| format!("{}, running: {why}", partition.tp))?;
                Ok(Next::Continue)
            }
            _ => Ok(Next::Continue),
        }
    }

    /// Schedules a simulated power cut during one of the next disk operations.
    fn cut_power_soon(&mut self, turn: u64, random: &mut SplitMix) {
        if self.faulty_for == 0 {
            let within = random.pick(&[6, 20, 60]);
            let cut_at = self.disk.steps() + random.below(within);
            self.report(format!("{turn}: the power will be cut at step {cut_at}"));
            self.disk.set_plan(FaultPlan { cut_at: Some(cut_at), seed: self.seed | 1, ..FaultPlan::default() });
        }
    }

    /// Makes the simulated disk inject faults during the test's next few operations.
    pub(super) fn add_faults(&mut self, turn: u64, random: &mut SplitMix) {
        let mut plan = FaultPlan { seed: random.next() | 1, ..FaultPlan::default() };
        if random.one_in(2) {
            plan.capacity = Some(self.disk.used() + random.below(1_500));
            plan.entry_bytes = 256 * random.below(2);
        } else {
            const KINDS: [Operation; 10] = [
                Operation::Open,
                Operation::Read,
                Operation::List,
                Operation::Write,
                Operation::Sync,
                Operation::SyncDirectory,
                Operation::SetLength,
                Operation::Create,
                Operation::Rename,
                Operation::Remove,
            ];
            let on = random.pick(&KINDS);
            let may_be_full = matches!(
                on,
                Operation::Write | Operation::Create | Operation::Rename | Operation::Sync | Operation::SetLength
            );
            let kind = if may_be_full && random.one_in(2) {
                std::io::ErrorKind::StorageFull
            } else {
                std::io::ErrorKind::Other
            };
            let times = random.pick(&[1, 2, u64::MAX]);
            plan.failures.push(Failure { on: Some(on), skip: random.below(6), times, kind });
        }
        self.report(format!("{turn}: {plan:?}"));
        self.disk.set_plan(plan);
        self.faulty_for = 1 + random.below(6);
        self.was_faulty = true;
    }

    /// Compacts a log. The test may append records or delete the oldest records while the compaction is in progress.
    fn compact(&mut self, turn: u64, at: usize, random: &mut SplitMix) -> Result<(&'static str, Outcome), String> {
        let now = self.now;
        let moment = self.moment();
        let policy = CompactionPolicy::from(&self.partitions[at].config);
        let partition = &mut self.partitions[at];
        let compactor = partition.log.as_ref().unwrap().compactor();
        let stable = offset(partition.high_watermark());
        let high_watermark = if self.key_indexes.is_some() { compactable_end(partition.log(), stable) } else { stable };
        if compactor.compaction_due(&policy, high_watermark, moment).is_none() {
            return Ok(("look", Outcome::Done));
        }
        let horizon = now.saturating_add(policy.delete_retention_ms);
        partition.model.compactions.push(model::Compaction {
            end: compactor.active_base().get().min(high_watermark.get()),
            at: now,
            horizon,
        });
        let map_bytes = if random.one_in(3) { 480 } else { 1 << 20 };
        let stop = Arc::new(AtomicBool::new(random.one_in(20)));
        let run = CompactionRun {
            policy,
            high_watermark,
            now: moment,
            map_bytes,
            seed: [9; 16],
            io_bytes_per_second: u64::MAX,
            stop,
        };
        let mut is_installed = true;
        let mut meanwhile = Ok(Outcome::Done);
        let outcome = compactor.round(&run, &mut |compacted| {
            match random.below(20) {
                0..3 => {
                    let outcome = partition.append(random, now, &format!("{turn}c"));
                    if !matches!(outcome, Outcome::Done) {
                        meanwhile = Ok(outcome);
                        return Ok(false);
                    }
                }
                3 => meanwhile = partition.trim(500),
                _ => {}
            }
            if !matches!(meanwhile, Ok(Outcome::Done)) {
                return Ok(false);
            }
            is_installed = false;
            let replaced = partition.log.as_mut().unwrap().install(compacted)?;
            let installed = match replaced {
                Some(replaced) => replaced.finish().map(|()| true)?,
                None => false,
            };
            is_installed = true;
            Ok(installed)
        });
        match meanwhile? {
            Outcome::Done => {}
            outcome => return Ok(("during compaction", outcome)),
        }
        self.check_compaction(at, outcome, is_installed)
    }

    /// Updates the model with the result of a compaction, and compares the log with it.
    fn check_compaction(
        &mut self,
        at: usize,
        result: Result<CompactionResult, Error>,
        is_installed: bool,
    ) -> Result<(&'static str, Outcome), String> {
        let partition = &mut self.partitions[at];
        match result {
            Ok(CompactionResult::Cancelled) => Ok(("compaction, cancelled", Outcome::Done)),
            Ok(CompactionResult::Done(report)) => {
                if let Some(compaction) = partition.model.compactions.last_mut() {
                    compaction.end = compaction.end.min(report.first_dirty.get());
                }
                if self.faulty_for == 0 {
                    check::compacted(&self.partitions[at], report.first_dirty.get())?;
                }
                Ok(("compaction", Outcome::Done))
            }
            Err(error) => {
                // As on a node, only a restart finishes a partly installed compaction.
                partition.is_compaction_broken = !is_installed || error.code() != ErrorCode::StorageFull;
                Ok(("compaction", Outcome::Refused(error)))
            }
        }
    }

    /// Deletes the topic and creates it again with the same name.
    fn replace(&mut self, turn: u64, at: usize, random: &mut SplitMix) -> Result<Next, String> {
        self.report(format!("{turn}: {at} is deleted and made again"));
        let old = &mut self.partitions[at];
        old.end();
        let tp = old.tp.clone();
        let old_topic = old.topic;
        // The metadata has the new topic before any file changes.
        self.topics += 1;
        self.partitions[at] = Partition::new(tp.clone(), self.topics, draw_config(random));
        let store = self.store.as_ref().unwrap();
        // If the entries in the checkpoints stay, the files must stay, too: they show that the entries belong to
        // another topic.
        let removed = store.forget(std::slice::from_ref(&tp)).and_then(|()| store.remove_log(&tp));
        if self.journal_bytes > 0 && removed.is_ok() && random.one_in(2) {
            self.report("   with the same id: it was moved to another node and back".to_owned());
            self.partitions[at].topic = old_topic;
        }
        if !self.may_fail(removed)? && (self.disk.is_off() || random.one_in(2)) {
            return Ok(Next::Restart(draw_crash(random)));
        }
        let opened = self.open(at);
        let opened = self.may_fail(opened)?;
        if !opened {
            return Ok(Next::Restart(if self.disk.is_off() { draw_crash(random) } else { Crash::Kill }));
        }
        self.begin_leadership(at, random).map(|()| Next::Continue)
    }
}

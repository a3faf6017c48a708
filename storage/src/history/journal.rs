//! The crash test's random operations for a data directory with a journal (write-ahead log). Each journal file holds
//! only one to four writes, so files are reused quickly. Some segment syncs are deferred by several operations, to
//! simulate background syncs.

use std::sync::atomic::{AtomicU64, Ordering};

use super::partition::Outcome;
use super::world::World;
use super::{Check, ROOT};
use crate::PartitionLog;
use crate::io::SplitMix;
use crate::journal::DIRECTORY;
use crate::journal::checkpoint::Checkpoint;

/// How many times the journal (write-ahead log) has freed files for reuse, summed over all crash test runs.
pub(super) static FILES_FREED: AtomicU64 = AtomicU64::new(0);

impl World {
    /// Appends to most partitions, makes the records durable together, and repeats that a few times.
    pub(super) fn append_together(&mut self, turn: u64, random: &mut SplitMix) -> Check {
        for round in 0..1 + random.below(15) {
            let moment = self.moment();
            let time = self.now - self.jumped;
            let ahead = self.ahead;
            let mut written = Vec::new();
            let mut outcomes = Vec::new();
            for partition in self.partitions.iter_mut().filter(|partition| !partition.is_poisoned) {
                if !random.one_in(4) {
                    partition.time = time;
                    partition.ahead = ahead;
                    partition.log().advance_producers(moment, i64::MAX);
                    partition.may_forget_producers |=
                        self.faulty_for > 0 && partition.model.start == partition.model.end;
                    match partition.write(random, self.now, &format!("{turn}r{round}")) {
                        Outcome::Done if random.one_in(8) && partition.log().can_detach_sync() => {
                            let sync = partition.log().detach_sync();
                            partition.detached.extend(sync);
                        }
                        Outcome::Done => written.push(partition),
                        failed => outcomes.push(failed),
                    }
                }
            }
            PartitionLog::sync_in_journal(written.iter_mut().map(|partition| partition.log()));
            outcomes.extend(written.into_iter().map(|partition| partition.make_durable()));
            let ends: Vec<_> = self.partitions.iter().map(|partition| partition.model.end).collect();
            self.report(format!("{turn}: append together: {outcomes:?}, at step {}, ends {ends:?}", self.disk.steps()));
            outcomes.into_iter().try_for_each(|outcome| self.may_refuse(outcome))?;
            self.maintain_journal(random)?;
        }
        Ok(())
    }

    /// Runs some of the pending background syncs. The test delays them, so that a log can change between the request
    /// for a sync and the sync itself.
    fn run_detached_syncs(&mut self, random: &mut SplitMix) -> Check {
        for at in 0..self.partitions.len() {
            let partition = &mut self.partitions[at];
            let Some(sync) = partition.detached.pop_if(|_| random.one_in(2)) else { continue };
            sync.run(|_| ());
            let outcome =
                partition.log().take_detached_syncs().map_or_else(|error| partition.failed(error), |()| Outcome::Done);
            partition.update_synced_end();
            self.report(format!("   detached sync of {at}: {outcome:?}"));
            self.may_refuse(outcome)?;
        }
        Ok(())
    }

    /// Frees space in the journal (write-ahead log) as a node does, but often late or only partly, so that the test
    /// also covers a full journal.
    pub(super) fn maintain_journal(&mut self, random: &mut SplitMix) -> Check {
        if self.journal_bytes == 0 || self.disk.is_off() || random.one_in(4) {
            return Ok(());
        }
        if random.one_in(80) {
            self.report("   close the journal".to_owned());
            self.store.as_ref().unwrap().journal().close();
        }
        self.run_detached_syncs(random)?;
        for log in self.store.as_ref().unwrap().journal().due() {
            let due = self
                .partitions
                .iter_mut()
                .find(|partition| (partition.topic, partition.tp.partition) == (log.topic, log.partition));
            if let Some(partition) = due.filter(|partition| !partition.is_poisoned && !random.one_in(4)) {
                let outcome = partition.sync();
                self.report(format!("   settle {}: {outcome:?}", log.partition));
                self.may_refuse(outcome)?;
            }
        }
        let first_frame = |world: &Self| {
            let checkpoint = Checkpoint::read(&world.disk, &std::path::Path::new(ROOT).join(DIRECTORY));
            checkpoint.ok().flatten().map_or(0, |checkpoint| checkpoint.first_frame)
        };
        // Reading would use up the faults that are meant for the code under test.
        let before = (self.faulty_for == 0).then(|| first_frame(self));
        let maintained = self.store.as_ref().unwrap().maintain_journal(self.journal_bytes);
        FILES_FREED.fetch_add(u64::from(before.is_some_and(|before| first_frame(self) > before)), Ordering::Relaxed);
        if maintained.is_err() {
            self.report(format!("   maintenance: {maintained:?}, at step {}", self.disk.steps()));
        }
        // A failed frame write is reported later, when the disk may already be healthy again.
        if self.was_faulty { Ok(()) } else { self.may_fail(maintained).map(drop) }
    }
}

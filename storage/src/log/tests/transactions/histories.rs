//! Randomized tests of a leader and a follower with transactions on failing disks, checked against a model of every
//! offset.

use super::*;
use crate::io::SplitMix;

/// For each offset whether readers get it; `None` while its transaction is open.
fn visibility(entries: &[Entry]) -> Vec<Option<bool>> {
    let mut next_marker = BTreeMap::new();
    let mut visible = vec![Some(false); entries.len()];
    for (offset, entry) in entries.iter().enumerate().rev() {
        match entry {
            Entry::Plain => visible[offset] = Some(true),
            Entry::Part(id) => visible[offset] = next_marker.get(id).copied(),
            Entry::Marker(id, outcome) => next_marker.extend([(*id, *outcome == Outcome::Commit)]),
        }
    }
    visible
}

fn place(offset: Offset) -> usize {
    usize::try_from(offset.get()).unwrap()
}

struct World {
    random: SplitMix,
    config: TopicConfig,
    leader: Replica,
    follower: Replica,
    /// The leader's log, with the deleted offsets.
    entries: Vec<Entry>,
    /// The offsets at which its batches end.
    batch_ends: Vec<Offset>,
    high_watermark: Offset,
    /// No replica has saved a higher high watermark than this.
    saved_high_watermark: Offset,
    /// No replica has trimmed or compacted records from here on.
    intact_from: Offset,
    gaps_met: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let config = if seed.is_multiple_of(4) { synced() } else { config() };
        Self {
            random: SplitMix(seed),
            leader: Replica::open(Faulty::new(), &config).unwrap(),
            follower: Replica::open(Faulty::new(), &config).unwrap(),
            config,
            entries: Vec::new(),
            batch_ends: vec![Offset::ZERO],
            high_watermark: Offset::ZERO,
            saved_high_watermark: Offset::ZERO,
            intact_from: Offset::ZERO,
            gaps_met: 0,
        }
    }

    fn turn(&mut self) {
        let is_leader = !self.random.one_in(3);
        let disk = if is_leader { self.leader.disk.clone() } else { self.follower.disk.clone() };
        let step = disk.steps() + self.random.below(40);
        let cut_at = self.random.one_in(6).then_some(step);
        let kind = self.random.pick(&[std::io::ErrorKind::Other, std::io::ErrorKind::StorageFull]);
        let fail_at = self.random.one_in(6).then_some((step, kind));
        disk.set_plan(FaultPlan { cut_at, fail_at, seed: self.random.next(), ..FaultPlan::default() });

        let choice = self.random.below(10);
        let result = match choice {
            0..3 => self.maintain(is_leader),
            _ if !is_leader => self.fetch(),
            3 => {
                let end = self.unacknowledged_end(Offset::MAX);
                self.leader.log.truncate_to(end)
            }
            _ => self.append(),
        };
        assert!(result.is_ok() || cut_at.is_some() || fail_at.is_some(), "{result:?}");

        let replica = if is_leader { &mut self.leader } else { &mut self.follower };
        // Only a restart finishes a failed compaction.
        if disk.is_off() || result.is_err() && choice < 3 || self.random.one_in(12) {
            let crash = [Crash::Kill, Crash::LoseAll, Crash::Random(self.random.next())];
            *replica = Replica::open(disk.after_crash(self.random.pick(&crash)), &self.config).unwrap();
            assert_eq!(index_notes(&replica.disk), 0);
        } else {
            disk.set_plan(FaultPlan::default());
            replica.log.repair(Moment::default()).unwrap();
        }

        self.change_roles_and_ends();
        let max_bytes = self.random.pick(&[1, 300, 10_000]);
        let checked = if is_leader { &self.leader } else { &self.follower };
        self.check_ends(checked);
        self.check_records(checked, max_bytes);
    }

    fn change_roles_and_ends(&mut self) {
        if self.follower.log.synced_end() == self.high_watermark && self.random.one_in(4) {
            std::mem::swap(&mut self.leader, &mut self.follower);
            self.follower.log.truncate_to_epoch_end((LeaderEpoch::ZERO, self.high_watermark)).unwrap();
        }

        let end = self.leader.log.log_end();
        self.entries.truncate(place(end));
        self.batch_ends.retain(|batch_end| *batch_end <= end);
        self.high_watermark = self.unacknowledged_end(self.leader.log.synced_end());
    }

    /// The end of a batch between the high watermark and `most`.
    fn unacknowledged_end(&mut self, most: Offset) -> Offset {
        let mut ends = self.batch_ends.clone();
        ends.retain(|end| (self.high_watermark..=most).contains(end));
        self.random.pick(&ends)
    }

    fn append(&mut self) -> Result<(), Error> {
        let mut batches = Vec::new();
        for _ in 0..=self.random.below(6) {
            let id = self.random.pick(&[1, 2, 3]);
            let marker = Entry::Marker(id, self.random.pick(&[Outcome::Commit, Outcome::Abort]));
            let entry = self.random.pick(&[
                Entry::Plain,
                Entry::Part(id),
                Entry::Part(id),
                Entry::Part(id),
                marker,
                marker,
                marker,
            ]);
            let records = if entry == marker { 1 } else { 1 + self.random.below(3) };
            batches.push(batch_of(entry, self.entries.len() as u64, records));
            self.entries.extend((0..records).map(|_| entry));
            self.batch_ends.push(at(self.entries.len() as u64));
        }

        let log = &mut self.leader.log;
        log.begin_epoch(LeaderEpoch::ZERO)?;
        log.append(&batches)?;
        PartitionLog::sync_in_journal([&mut *log]);
        let syncs = self.config.durability == Durability::Fsync || self.random.one_in(2);
        if syncs && log.synced_end() < log.log_end() { log.sync() } else { Ok(()) }
    }

    fn fetch(&mut self) -> Result<(), Error> {
        let max_bytes = self.random.pick(&[1, 300, 600, 5_000]);
        self.gaps_met += u64::from(self.follower.fetch(&self.leader, self.high_watermark, max_bytes)?);
        self.follower.log.import_producers(&self.leader.log.export_producers()).map(|is_read| assert!(is_read))
    }

    fn maintain(&mut self, is_leader: bool) -> Result<(), Error> {
        let replica = if is_leader { &mut self.leader } else { &mut self.follower };
        let high_watermark = self.high_watermark.min(replica.log.log_end());
        let last_stable = replica.log.reader().stable_ends(high_watermark).last_stable;
        match self.random.below(6) {
            0 => {
                self.saved_high_watermark = self.high_watermark;
                replica.store.write_high_watermarks(&BTreeMap::from([(tp(), high_watermark)]))
            }
            1 => {
                let start = at(self.random.below(last_stable.get() + 1));
                self.intact_from = self.intact_from.max(start);
                replica.log.trim_to(start)?.remove()
            }
            _ => {
                self.intact_from = self.intact_from.max(last_stable);
                replica.compact(last_stable, self.random.pick(&[1, 2, 100, 100]), self.random.pick(&[300, 4_000]))
            }
        }
    }

    fn check_ends(&self, replica: &Replica) {
        let known = self.saved_high_watermark..=replica.log.log_end();
        for end in self.batch_ends.iter().rev().filter(|end| known.contains(end)).take(12) {
            let visible = visibility(&self.entries[..place(*end)]);
            let last_stable = visible.iter().take_while(|visible| visible.is_some()).count();
            let last_record = visible[..last_stable].iter().rposition(|visible| *visible == Some(true));
            let records_end = at(last_record.map_or(0, |last| last as u64 + 1));

            let found = replica.log.reader().stable_ends(*end);
            assert!(place(found.last_stable) >= last_stable, "{found:?} at {end}");
            if found.records_end < records_end {
                // Compaction has removed the records between them.
                let last_kept = replica.committed(records_end, 10_000).pop().map(at);
                assert!(records_end <= self.intact_from && last_kept < Some(found.records_end), "{found:?} at {end}");
            }
            if last_stable >= place(self.intact_from) {
                assert_eq!(place(found.last_stable), last_stable, "at {end}");
                assert!(found.records_end <= records_end.max(self.intact_from), "{found:?} at {end}");
            }
        }
    }

    fn check_records(&self, replica: &Replica, max_bytes: usize) {
        let reader = replica.log.reader();
        let end = reader.stable_ends(replica.log.log_end()).last_stable;
        let read = replica.committed(end, max_bytes);

        let visible = visibility(&self.entries);
        let is_visible = |offset: &u64| visible[place(at(*offset))] == Some(true);
        let latest: BTreeMap<_, _> =
            (0..self.intact_from.get()).filter(is_visible).map(|offset| (key_of(offset), offset)).collect();
        let stays = |offset: &u64| latest.get(&key_of(*offset)) <= Some(offset) || read.contains(offset);
        let expected: Vec<_> = (reader.log_start().get()..end.get()).filter(is_visible).filter(stays).collect();
        assert_eq!(read, expected);

        let timed = read.iter().map(|offset| (at(*offset), time_of(*offset)));
        let wanted = time_of(end.get() * 3 / 4);
        assert_eq!(reader.find_timestamp(wanted, end).unwrap(), timed.clone().find(|(_, time)| *time >= wanted));
        assert_eq!(reader.find_max_timestamp(end).unwrap(), timed.rev().max_by_key(|(_, time)| *time));

        let tail = reader.tail(5, end).unwrap();
        let count = read.iter().filter(|offset| **offset >= tail.get()).count();
        assert_eq!(count, read.len().min(5), "{count} records from {tail} on");
    }
}

/// Each replica returns all committed records and no other, whatever was truncated, compacted or lost in a crash.
/// `HISTORIES=n` plays more of them.
#[test]
fn readers_get_exactly_the_committed_records() {
    let count = std::env::var("HISTORIES").map_or(100, |count| count.parse().unwrap());
    let play = |seed| {
        let mut world = World::new(seed);
        (0..80).for_each(|_| world.turn());
        world.gaps_met
    };
    let results: Vec<_> = (0..count).map(|seed| std::panic::catch_unwind(|| play(seed)).map_err(|_| seed)).collect();

    let failed: Vec<_> = results.iter().filter_map(|result| result.err()).collect();
    assert!(failed.is_empty(), "the histories with these seeds have failed: {failed:?}");
    assert!(results.iter().flatten().sum::<u64>() > 0, "no follower has met a gap");
}

//! A test fixture: a log with transactions on its own simulated disk.

use super::*;

/// What an offset holds. The number is a producer id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Plain,
    Part(i64),
    Marker(i64, Outcome),
}

/// Half of the keys are used again.
pub(super) fn key_of(offset: u64) -> u64 {
    if offset.is_multiple_of(2) { offset % 6 } else { offset }
}

/// Timestamps rise, but not in order.
pub(super) fn time_of(offset: u64) -> Timestamp {
    Timestamp::from_millis((offset + offset * 37 % 23).cast_signed())
}

pub(super) fn at(offset: u64) -> Offset {
    Offset::new(offset).unwrap()
}

pub(super) fn directory() -> PathBuf {
    Path::new(ROOT).join("t-0")
}

pub(super) fn batch_of(entry: Entry, base: u64, records: u64) -> SequencedBatch {
    let mut set = RecordSetBuilder::with_capacity(&LIMITS, 0, 0);
    for offset in base..base + records {
        let key = key_of(offset).to_be_bytes();
        set.push(time_of(offset), Encoding::Text, Some(&key), Some(b"value"), [].into_iter()).unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&set.finish());

    let batch = match entry {
        Entry::Plain => builder.finish(),
        Entry::Part(id) => builder.finish_transactional(ProducerEpoch { id, epoch: 0 }.with_sequence(0)),
        Entry::Marker(id, outcome) => {
            RecordBatch::marker(ProducerEpoch { id, epoch: 1 }, outcome, LeaderEpoch::new(5), time_of(base))
        }
    };
    batch.sequence(at(base), LeaderEpoch::ZERO).unwrap()
}

pub(super) struct Replica {
    pub(super) disk: Faulty,
    pub(super) store: Store,
    pub(super) log: PartitionLog,
}

impl Replica {
    pub(super) fn open(disk: Faulty, config: &TopicConfig) -> Result<Self, Error> {
        let store = store(&(Arc::new(disk.clone()) as _))?;
        let (mut log, _) = store.open_log(&tp(), TopicId::new(Uuid::nil()), config, Moment::default())?;
        log.begin_epoch(LeaderEpoch::ZERO)?;
        if config.durability == Durability::Fsync {
            store.maintain_journal(64 << 10)?;
        }
        Ok(Self { disk, store, log })
    }

    /// A new log with the batches of [`Replica::write`]. A segment has seven of them.
    pub(super) fn with(script: &str) -> Self {
        let mut replica = Self::open(Faulty::new(), &config()).unwrap();
        replica.write(script);
        replica
    }

    /// Appends one offset for each word: `p` is plain, `1` is a record of producer 1, `1+` commits, and `1-` aborts.
    pub(super) fn write(&mut self, script: &str) {
        for word in script.split_whitespace() {
            let entry = match word.trim_end_matches(['+', '-']).parse() {
                Ok(id) if word.ends_with('+') => Entry::Marker(id, Outcome::Commit),
                Ok(id) if word.ends_with('-') => Entry::Marker(id, Outcome::Abort),
                Ok(id) => Entry::Part(id),
                Err(_) => Entry::Plain,
            };
            self.log.append(&[batch_of(entry, self.log.log_end().get(), 1)]).unwrap();
        }
    }

    /// The disk after a clean stop.
    pub(super) fn stop(self) -> Faulty {
        self.log.close().unwrap();
        self.disk.after_crash(Crash::KeepAll)
    }

    /// The offsets of the records that a reader gets. Both ways to read must agree.
    pub(super) fn committed(&self, upper: Offset, max_bytes: usize) -> Vec<u64> {
        let reader = self.log.reader();
        let read = self.collect(|next| match reader.read_committed(next, upper, max_bytes, ReadMode::Blocking) {
            Ok(ReadResult::Batches { bytes, next_offset }) => (bytes, next_offset),
            other => panic!("{other:?}"),
        });
        let located = self.collect(|next| match reader.locate_committed(next, upper, max_bytes, ReadMode::Blocking) {
            Ok(Located::Ranges { ranges, next_offset }) => (bytes_of(&ranges), next_offset),
            other => panic!("{other:?}"),
        });
        assert_eq!(read, located);
        read
    }

    fn collect(&self, read: impl Fn(Offset) -> (Bytes, Offset)) -> Vec<u64> {
        let mut offsets = Vec::new();
        let mut next = self.log.log_start();
        loop {
            let (bytes, after) = read(next);
            if after == next {
                return offsets;
            }
            for batch in StoredBatches::new(bytes).map(Result::unwrap).filter(|batch| !batch.header.is_control()) {
                batch.verify().unwrap();
                let records = batch.records().unwrap();
                let all = records.iter().map(|record| record.unwrap().offset);
                offsets.extend(all.filter(|offset| *offset >= next).map(Offset::get));
            }
            next = after;
        }
    }

    /// Compacts the log below `bound`, and stops after `installs` new segments.
    pub(super) fn compact(&mut self, bound: Offset, mut installs: u64, map_bytes: usize) -> Result<(), Error> {
        let run = CompactionRun {
            policy: (&config()).into(),
            high_watermark: bound,
            now: Moment::default(),
            map_bytes,
            seed: [0; 16],
            io_bytes_per_second: u64::MAX,
            stop: Arc::default(),
        };
        let result = self.log.compactor().round(&run, &mut |compacted| {
            assert!(compacted.last_removal.is_none(), "the log has no tombstone");
            if installs == 0 {
                return Ok(false);
            }
            installs -= 1;
            self.log.install(compacted)?.map_or(Ok(false), |replaced| replaced.finish().map(|()| true))
        });
        result.map(|_| ())
    }

    /// Fetches once, as a follower does. Returns whether the log was truncated because of an offset gap.
    pub(super) fn fetch(&mut self, leader: &Self, upper: Offset, max_bytes: usize) -> Result<bool, Error> {
        let found = leader.log.reader().locate(self.log.log_end(), upper, max_bytes, ReadMode::Blocking).unwrap();
        let Located::Ranges { ranges, .. } = found else {
            return self.log.begin_at(leader.log.log_start()).map(|()| false);
        };
        let stored = StoredBatches::new(bytes_of(&ranges)).map(Result::unwrap);
        let batches: Vec<_> = stored.map(|batch| SequencedBatch::from_stored(&batch).unwrap()).collect();
        if self.log.go_back_for_gap(&batches)? {
            return Ok(true);
        }

        let overlaps = batches.first().is_some_and(|first| first.header.first_offset() < self.log.log_end());
        match self.log.append_replicated(&batches) {
            Err(Error::OutOfSequence { .. }) if overlaps => Ok(false),
            appended => appended.and_then(|()| self.log.sync()).map(|()| false),
        }
    }
}

fn bytes_of(ranges: &[FileRange]) -> Bytes {
    FileRange::read_all(ranges).unwrap().into()
}

/// How many findings `log verify` has about `.txnindex` files.
pub(super) fn index_notes(disk: &Faulty) -> usize {
    let notes = inspect::verify(disk, &directory()).unwrap().notes;
    notes.iter().filter(|note| note.kind == inspect::Kind::TransactionIndex).count()
}

//! Tests compaction with random sequences of appends, compactions, trims, restarts and reads.

use tidegate_types::test_volume;

use super::*;

#[derive(Debug, Clone)]
enum Step {
    Append(Vec<(u8, bool)>, usize),
    /// Advances the clock by the first value, in ms, and compacts with a key map of the second value, in bytes.
    Compact(i64, usize),
    Trim(prop::sample::Index),
    Reopen,
    /// A reader reads the next bytes.
    Read(usize),
}

fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let record = (0_u8..7, prop::bool::weighted(0.8));
    let append =
        (proptest::collection::vec(record, 1..8), 0_usize..5).prop_map(|(records, codec)| Step::Append(records, codec));
    let compact =
        (0_i64..100, prop_oneof![Just(1 << 20), 300_usize..600]).prop_map(|(after, bytes)| Step::Compact(after, bytes));
    let trim = any::<prop::sample::Index>().prop_map(Step::Trim);
    let read = (1_usize..600).prop_map(Step::Read);
    let turn = prop_oneof![14 => append, 3 => compact, 1 => trim, 2 => Just(Step::Reopen), 3 => read];
    proptest::collection::vec(turn, 1..60)
}

/// A reader that began at the log's start, and the records that it has read.
#[derive(Debug, Default)]
struct Follower {
    next: u64,
    seen: Vec<Entry>,
}

impl Follower {
    fn read(&mut self, log: &PartitionLog, max_bytes: usize) {
        self.next = self.next.max(log.log_start().get());
        match log.reader().read(offset(self.next), log.log_end(), max_bytes, ReadMode::Blocking).unwrap() {
            ReadResult::Batches { bytes, next_offset } => {
                self.seen.extend(entries(bytes, offset(self.next), None));
                assert!(next_offset.get() >= self.next);
                self.next = next_offset.get();
            }
            other => panic!("{other:?}"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_volume(150, 1_500)))]

    /// In any order of appends, compactions, trims, restarts and reads, a log has only records that were written to it,
    /// and the last value of every key. Tombstones stay for their time, and no reader misses the last value of a key.
    #[test]
    fn compaction_keeps_the_latest_records(
        steps in any_steps(),
        retention_ms in prop_oneof![Just(0), 0_i64..100, Just(LONG)],
    ) {
        let disk = Faulty::new();
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let mut log = open(&io).unwrap();
        let mut model = Model { retention_ms, ..Model::default() };
        let mut now = 100_000;
        let mut follower = Follower::default();
        let mut trimmed = false;
        for step in steps {
            match step {
                Step::Append(records, codec) => log.append(&[model.batch(&records, Codec::ALL[codec])]).unwrap(),
                Step::Compact(after, map_bytes) => {
                    now += after;
                    let before = (log.log_start(), log.log_end());
                    match run(&mut log, now, retention_ms, map_bytes).unwrap() {
                        CompactionResult::Done(report) => {
                            assert_clean(&log, report.first_dirty);
                            model.rounds.push((now, report.first_dirty.get()));
                        }
                        CompactionResult::Cancelled => panic!("nothing cancels the run"),
                    }
                    prop_assert_eq!((log.log_start(), log.log_end()), before);
                }
                Step::Trim(at) => {
                    let to = at.index(model.written.len() + 1) as u64 / 3;
                    trimmed |= to > 0;
                    log.trim_to(offset(to)).unwrap().remove().unwrap();
                }
                Step::Reopen => {
                    log.sync().unwrap();
                    drop(log);
                    log = open(&io).unwrap();
                }
                Step::Read(bytes) => follower.read(&log, bytes),
            }
            assert_whole(&log, &model, now);
        }
        assert_verified(io.as_ref());
        while follower.next < log.log_end().get() {
            follower.read(&log, 500);
        }
        prop_assert!(follower.seen.is_sorted_by(|a, b| a.0 < b.0));
        if retention_ms == LONG && !trimmed {
            prop_assert_eq!(Model::table(&follower.seen), Model::table(&model.written));
        }
    }
}

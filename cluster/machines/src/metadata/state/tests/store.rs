//! Tests the stored records: which of them a command writes, their hash, and how damaged sets of them are rejected.

use super::*;

/// The records and their sum, as a node maintains them from the keys that commands report.
pub(super) struct Store {
    state: MetadataState,
    records: BTreeMap<MetadataKey, Vec<u8>>,
    sum: RecordSum,
}

impl Store {
    pub(super) fn of(state: &MetadataState) -> Self {
        let records = state.keys().into_iter().map(|key| (key.clone(), state.record(&key).unwrap())).collect();
        Self { state: state.clone(), records, sum: RecordSum::of(state) }
    }

    /// Stores the result of a command. Checks that the command has reported no unchanged partition, and has left no
    /// partition that the election rules would change.
    pub(super) fn write(&mut self, state: &MetadataState, changed: Vec<MetadataKey>) {
        let batch = self.sum.update(state, changed);
        for key in batch.deletes {
            self.records.remove(&key);
        }
        for (key, record) in batch.puts {
            let is_unchanged = self.records.get(&key) == Some(&record);
            assert!(!(is_unchanged && matches!(key, MetadataKey::Partition(..))), "{key:?} has not changed");
            self.records.insert(key, record);
        }

        self.state.clone_from(state);
        let mut changes = Changes::default();
        self.state.settle_where(|_| true, &mut changes, |_, _, _| {});
        assert!(changes.keys.is_empty(), "not settled: {changes:?}");
    }

    /// Checks that the records are complete, and that they and a snapshot restore the same state with the same sum.
    pub(super) fn check(self) {
        assert_eq!(self.records, Self::of(&self.state).records);
        let loaded = MetadataState::from_records(&Vec::from_iter(self.records)).unwrap();
        let installed = MetadataState::from_snapshot(&MetadataState::snapshot_of(self.state.image())).unwrap();
        for restored in [loaded, installed] {
            assert_eq!(restored, self.state);
            assert_eq!(RecordSum::of(&restored), self.sum);
        }
    }
}

/// Fencing a node writes and copies only the partitions that have a replica on it, and changes the sum.
#[test]
fn a_fenced_node_changes_only_its_partitions() {
    let mut state = after(&[init(), register(1), register(2), create(1, "t", &[&[2], &[1, 2], &[2], &[2, 1]])]);
    let before = state.clone();
    let applied = state.apply(5, &Command::FenceNode { node_id: node(1), since: 2 });
    assert_eq!(applied.changed, [MetadataKey::Node(node(1)), partition_key(1, 1), partition_key(1, 3)]);
    assert!(Arc::ptr_eq(&before.image.topics["t"].partitions[0], &state.image.topics["t"].partitions[0]));
    assert_ne!(RecordSum::of(&before).get(), RecordSum::of(&state).get());
}

/// The sum depends on which record is stored under which key.
#[test]
fn swapped_partitions_have_another_sum() {
    let sum = |first: u64, second: u64| {
        RecordSum::of(&after(&[register(1), register(2), create(1, "t", &[&[first], &[second]])])).get()
    };
    assert_ne!(sum(1, 2), sum(2, 1));
}

/// Records whose partitions do not match their topics are rejected, and the error says what is wrong.
#[test]
fn damaged_record_sets_are_rejected() {
    let state = after(&[init(), register(1), create(1, "t", &[&[1], &[1]])]);
    let valid = state.record(&partition_key(1, 0));
    for (key, record, expected) in [
        (partition_key(1, 0), None, "partition 0 of topic 't' has no record"),
        (partition_key(1, 1), None, "topic 't' has 2 partitions, but 1 records"),
        (partition_key(1, 2), valid.clone(), "topic 't' has 2 partitions, but 3 records"),
        (partition_key(2, 0), valid, "unknown topic id"),
        (MetadataKey::Topic(topic_id(1)), None, "unknown topic id"),
        (partition_key(1, 1), Some(b"\x01x".to_vec()), "a partition's record cannot be read"),
    ] {
        let mut records = Store::of(&state).records;
        records.remove(&key);
        records.extend(record.map(|record| (key, record)));
        let error = MetadataState::from_records(&Vec::from_iter(records)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

//! Tests the conditions on keys of appends that are queued together.

use std::path::Path;

use tidegate_storage::io::Faulty;
use tidegate_storage::keys::{KeyIndexConfig, KeyIndexResources};
use tidegate_storage::{ReadMode, Store};
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{
    BatchBuilder, Codec, Encoding, ErrorCode, Limits, Moment, Outcome, PartitionIndex, ProducerEpoch, RecordSetBuilder,
    TopicId, TopicName, TopicPartition,
};
use uuid::Uuid;

use crate::partition::Counts;
use crate::partition::leader::*;
use crate::stored::append::{Conditions, KeyCondition};

const GENERATION: u32 = 2;
const PRODUCER: ProducerEpoch = ProducerEpoch { id: 1, epoch: 0 };

/// One offset. `b` is a record of key `b`, and `commit` and `abort` are markers. All other words are records of key
/// `a`: `a-` is a tombstone, `gzip` is compressed, and `first` and `second` are the batches of one transaction.
fn payload(word: &str) -> Payload {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
    let key = if word == "b" { "b" } else { "a" };
    let value = (word != "a-").then_some(&[7_u8; 500][..]);
    set.push(Timestamp::from_millis(1), Encoding::Bytes, Some(key.as_bytes()), value, [].into_iter()).unwrap();
    let set = set.finish();
    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&set);

    let marker = |outcome| {
        let first_offset = Some(Offset::ZERO);
        Payload::Marker(Marker { producer: PRODUCER, first_offset, outcome, coordinator_epoch: LeaderEpoch::ZERO })
    };
    match word {
        "commit" => marker(Outcome::Commit),
        "abort" => marker(Outcome::Abort),
        "first" => Payload::Batches(vec![batch.finish_transactional(PRODUCER.with_sequence(0))]),
        "second" => Payload::Batches(vec![batch.finish_transactional(PRODUCER.with_sequence(1))]),
        "gzip" => Payload::Batches(vec![batch.finish().recompress(Codec::Gzip, 1 << 20).unwrap()]),
        _ => Payload::Records { set, producer: None },
    }
}

/// Queues one append for each word, the last one with `conditions`, and writes them to an empty log. Returns the last
/// append's error, and how many writes were planned.
fn run(script: &str, conditions: &Conditions) -> (Option<ErrorCode>, usize) {
    let config = Arc::new(TopicConfig::default());
    let store = Store::open(Arc::new(Faulty::new()), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
    let partition = PartitionIndex::new(0);
    let id = TopicPartition { topic: TopicName::new("t").unwrap(), partition };
    let (mut log, _) = store.open_log(&id, TopicId::new(Uuid::nil()), &config, Moment::default()).unwrap();
    let indexed = KeyIndexConfig { generation: GENERATION, partition, partition_count: 1, mode: KeyIndexMode::Lookup };
    let index = log.open_key_index(indexed, &KeyIndexResources::new(1 << 20, 2, || ())).unwrap();
    let mut leader = Leader::new(&Assignment::sole_leader(LeaderEpoch::new(3)), config.durability, &log);

    let mut results = Vec::new();
    for payload in script.split(' ').map(payload) {
        let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
        let bytes = payload.bytes();
        let conditions = Conditions { key_index: Some(GENERATION), ..Conditions::default() };
        leader.push(Append { conditions, was_buffered: true, ..Append::new(payload, bytes, reply) });
        results.push(result);
    }
    leader.queue.back_mut().unwrap().conditions = conditions.clone();

    let bound_epochs = BoundEpochs::default();
    let context = LeaderContext {
        key_index: Some(GENERATION),
        is_delayed: false,
        config: &config,
        bound_epochs: &bound_epochs,
        partition_count: 1,
        deleted_end: Offset::ZERO,
        is_writable: true,
        now: Timestamp::from_millis(1),
        clock: &tidegate_types::time::ManualClock::default(),
        instant: Instant::now(),
        assigned_at: Instant::now(),
    };
    let mut last = results.pop().unwrap();
    let mut before_sync = None;
    let mut writes = 0;
    while leader.can_decide() && writes < 9 {
        writes += 1;
        let states = KeyStates::load(Some(&*index), &leader.wanted_keys(9), ReadMode::Blocking);
        leader.key_states = states.map(Box::new);
        let mut write = leader.next_write(&log, context);
        if !write.is_empty() {
            write.run(&mut log, &Counts::new()).unwrap();
            before_sync = before_sync.or(last.try_recv().ok());
        }
        log.sync().unwrap();
        leader.advance(&log);
        leader.release();
    }

    let is_early = matches!(before_sync, Some(Err(Error::Key(KeyError::Changed { .. }))));
    assert!(!is_early, "{script}: the key end was reported while a failover could still remove its record");
    let result = before_sync.unwrap_or_else(|| last.try_recv().unwrap());
    (result.err().map(|error| error.code()), writes)
}

/// A condition sees the earlier appends of its own write. After a marker or a compressed batch, whose keys the leader
/// does not know, it waits for the next write.
#[test]
fn a_condition_sees_the_appends_before_it() {
    let changed = Some(ErrorCode::KeyChanged);
    for (script, expected, error, writes) in [
        ("b a", 0, None, 1),
        ("a a", 0, changed, 1),
        ("b a a", 2, None, 1),
        ("a a- a", 0, None, 1),
        ("first a", 1, Some(ErrorCode::TransactionConflict), 1),
        ("first second", 1, None, 1),
        ("first second", 0, changed, 1),
        ("gzip a", 0, changed, 2),
        ("gzip a", 1, None, 2),
        ("first commit a", 1, None, 2),
        ("first abort a", 0, None, 2),
    ] {
        let keys = vec![KeyCondition { key: Key::new(b"a").unwrap(), expected: Offset::new(expected), index: 0 }];
        let conditions = Conditions { keys, key_index: Some(GENERATION), ..Conditions::default() };
        assert_eq!(run(script, &conditions), (error, writes), "{script}, expecting {expected}");
    }
}

/// The keys of such an append may be misplaced, and the check of the log's older records could miss it.
#[test]
fn an_append_that_was_validated_without_the_index_is_rejected() {
    let building = Some(ErrorCode::IndexBuilding);
    for (key_index, error) in [(None, building), (Some(GENERATION - 1), building), (Some(GENERATION), None)] {
        assert_eq!(run("a", &Conditions { key_index, ..Conditions::default() }).0, error, "{key_index:?}");
    }
}

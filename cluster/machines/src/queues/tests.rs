//! Tests the checkpoints and trimming of a queue coordinator's log.

use std::num::NonZeroU64;
use std::time::Instant;

use tidegate_model::metadata::queue::{Order, QueueId, QueueRules};
use tidegate_model::queues::{
    AckType, Now, Priority, Queue, QueueLimits, Receive, Scan, ScannedRecord, SourceId, State,
};
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use uuid::Uuid;

use super::log::{self, Checkpoints, LOG_BYTES_MIN, LogRecord, Replay};

const IDS: [QueueId; 2] = [QueueId(1), QueueId(2)];

fn offset(number: usize) -> Offset {
    Offset::new(number as u64).unwrap()
}

/// A queue with `keys` keys and one record per key.
fn queue(keys: usize) -> Queue {
    let now = Now { instant: Instant::now(), wall: Timestamp::from_millis(0) };
    let rules = QueueRules { order: Order::Key, ..QueueRules::default() };
    let mut queue = Queue::new(State::default(), rules, QueueLimits::default(), now, 7);
    let id = SourceId { topic: TopicId::new(Uuid::nil()), partition: PartitionIndex::new(0), has_dead_letters: false };
    let source = queue.add_source(id, Offset::ZERO, LeaderEpoch::ZERO);

    let record = |at: usize| ScannedRecord {
        offset: offset(at),
        key: NonZeroU64::new(u64::MAX - at as u64),
        priority: Priority::DEFAULT,
        // Ready records would stop the scan.
        due: (at >= 100).then(|| Timestamp::from_millis(1 << 40)),
        expires: None,
        dead_reason: None,
    };
    for start in (0..keys).step_by(10_000) {
        let records = Vec::from_iter((start..keys.min(start + 10_000)).map(record));
        let offsets = offset(start)..offset(start + records.len());
        queue.scan(Scan { source, offsets, epoch: LeaderEpoch::ZERO, records }).unwrap();
    }
    queue
}

fn finish_one(queue: &mut Queue) {
    let request = Receive { holder: "w", request: None, max_records: 1, per_key: 1, lease_ms: 100, only: None };
    let grant = queue.receive(request, |_| true);
    queue.settle(grant[0].receipt, AckType::Ack, None);
}

fn replay(records: &[LogRecord]) -> Replay {
    let mut replay = Replay::default();
    for (key, value) in records.iter().map(LogRecord::encode) {
        replay.apply(&key, &value.unwrap()).unwrap();
    }
    replay
}

fn bytes(state: &State) -> Vec<Vec<u8>> {
    state.checkpoint().map(|piece| piece.encode()).collect()
}

/// The queues keep changing while a checkpoint is written. After a crash at any call batch, the log still restores
/// their states.
#[test]
fn the_log_is_whole_after_each_step_of_a_checkpoint() {
    let mut queues = [queue(150_000), queue(100)];
    let empty = State::default();
    let mut records = Vec::from_iter(IDS.into_iter().flat_map(|id| log::checkpoint(id, &empty)));
    records.extend(IDS.into_iter().zip(&mut queues).flat_map(|(id, it)| LogRecord::changes(id, &it.take_events())));
    let mut checkpoints = Checkpoints::default();
    checkpoints.note(Offset::ZERO, LOG_BYTES_MIN);
    checkpoints.note_all(Offset::ZERO, &records);

    let mut start = 0;
    let mut steps = 0;
    while checkpoints.is_due() {
        let end = records.len();
        for (id, queue) in IDS.into_iter().zip(&mut queues) {
            finish_one(queue);
            records.extend(LogRecord::changes(id, &queue.take_events()));
        }
        let state_of = |id| Some(queues[usize::from(id == IDS[1])].state());
        let trim = checkpoints.go_on(IDS.into_iter(), state_of, &mut records);
        checkpoints.note_all(offset(end), &records[end..]);
        start = trim.map_or(start, |before| usize::try_from(before.get()).unwrap());
        steps += 1;

        let mut replay = replay(&records[start..]);
        for (id, queue) in IDS.into_iter().zip(&queues) {
            assert!(bytes(&replay.take(id).unwrap().unwrap()) == bytes(queue.state()), "{id:?} after step {steps}");
        }
    }
    assert!(steps >= 2 && start > 0, "{steps} steps, and a trim before {start}");
}

/// A queue whose log lacks its start is not taken for an empty one. The other queues go on.
#[test]
fn changes_without_a_checkpoint_stop_their_queue() {
    let mut queue = queue(10);
    let changes = queue.take_events();
    let empty = State::default();
    let whole = log::checkpoint(IDS[0], &empty).chain(LogRecord::changes(IDS[0], &changes));
    let mut replay = replay(&Vec::from_iter(whole.chain(LogRecord::changes(IDS[1], &changes))));

    assert_eq!(replay.take(IDS[0]).unwrap().unwrap().counts().ready, 10);
    assert!(replay.take(IDS[1]).unwrap().is_err());
}

//! Tests the stored encoding of events.

use proptest::prelude::*;

use super::*;
use crate::queues::backlog::{Backlog, BacklogEntry};
use crate::queues::event::{Event, RetryRules};
use crate::queues::terms::{FifoId, InFlight, Lease, Mark, NEVER, Stage, Timer};

/// Each variant of each stored type.
fn one_of_each() -> Vec<Event> {
    let source = SourceIndex(1);
    let address = Address { source, offset: offset(300) };
    let offsets = offset(2)..offset(3);
    let at = Timestamp::from_millis(5);
    let priority = Priority::DEFAULT;
    let key = NonZeroU64::new(6);
    let fifo = FifoId::Unordered { source, priority, is_due: true };
    let records = [(address, at), (Address { offset: offset(299), ..address }, NEVER)];
    let records = records.into_iter().map(|(address, expires)| BacklogEntry { address, expires }).collect();
    let in_flight =
        InFlight { lease: Some(8), failures: 2, timeouts: 1, error: Some("e".into()), ..InFlight::new(7, fifo, at) };

    let reasons = [DeadReason::Failures, DeadReason::Rejected, DeadReason::Expired, DeadReason::InvalidHeader];
    let stages = [Stage::Ready, Stage::Leased { length_ms: 9 }, Stage::Delayed { due: at, is_backoff: true }];
    let stages = stages.into_iter().chain(reasons.map(|reason| Stage::DeadLettering { reason }));
    let ends = [End::Acknowledged, End::Dead, End::Expired, End::Compacted, End::Lost, End::Skipped];

    let mut events = vec![
        Event::SourceAdded(source_id(3, true)),
        Event::Marked { source, offsets: offsets.clone(), mark: Some(Mark::Unread) },
        Event::Marked { source, offsets: offsets.clone(), mark: Some(Mark::Read) },
        Event::ReadIn { source, epoch: LeaderEpoch::new(4) },
        Event::Queued { fifo: FifoId::Key(key.unwrap()), records },
        Event::Delayed(Timer { due: at, source, offset: address.offset, expires: NEVER, key, priority }),
        Event::Due { at, most: 2 },
        Event::Taken { fifo, count: 2 },
        Event::Dropped { fifo, count: 2 },
        Event::Removed { source, offsets: offsets.clone() },
        Event::Added { address, in_flight },
        Event::Granted { number: 8, lease: Lease { holder: "w".into(), request: Some(10) } },
        Event::Leased { number: 8, length_ms: 9, records: vec![address] },
        Event::Failed { address, at, is_timeout: true, error: None },
        Event::Finished { address, end: End::Dead },
        Event::Unreported { source, loss: Loss { offsets, numbers: 0..1 } },
        Event::Numbered { next_lease: 8, next_serial: 7 },
    ];
    events.extend(stages.map(|stage| Event::Moved { address, stage }));
    events.extend(ends.map(|end| Event::Counted { end, count: 2 }));
    events.push(Event::Moved { address, stage: Stage::DeadLettering { reason: DeadReason::FilterTooExpensive } });
    events.push(Event::Locked { address, producer_id: Some(11) });
    events.extend([
        Event::Postponed { address, at, error: None },
        Event::RetryRulesChanged(RetryRules { backoff: Backoff::OF_PUSHES, max_deliveries: Some(3) }),
        Event::BackoffsEnded(Stage::DeadLettering { reason: DeadReason::Operator }),
        Event::Trimmed { source, start: address.offset },
        Event::Partitioned { topic: source_id(3, true).topic, partitions: Some(2) },
        Event::PushesFailing(Some(at)),
        Event::Counted { end: End::Cancelled, count: 2 },
    ]);
    events
}

/// These encodings exist on users' disks, so an existing line must never change.
#[test]
fn events_keep_their_bytes() {
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let mut lines = String::new();
    for event in one_of_each() {
        let bytes = Events(vec![event]).encode();
        assert_eq!(Events::decode(&bytes).unwrap().encode(), bytes);
        lines += &(hex(&bytes) + "\n");
    }
    assert!(lines == include_str!("events.txt"), "the bytes are now:\n{lines}");
}

#[test]
fn other_bytes_are_refused() {
    let bytes = Events(one_of_each()).encode();
    assert!((0..bytes.len()).all(|length| Events::decode(&bytes[..length]).err() == Some(InvalidEvent::Damaged)));
    assert_eq!(Events::decode(&[&bytes[..], &[0]].concat()).err(), Some(InvalidEvent::Damaged));
    assert_eq!(Events::decode(&[2, 0]).err(), Some(InvalidEvent::Version(2)));
}

#[test]
fn a_record_that_is_queued_twice_causes_no_panic() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, [record(0, 0)]);
    let Events(events) = queue.take_events();
    let queued = events.into_iter().filter(|event| matches!(event, Event::Queued { .. }));

    queue.state.replay(&Events(queued.collect())).unwrap();
    assert_eq!(offsets(&receive(&mut queue, 2)), [0]);
}

/// The events of a short life of a keyed queue.
fn stored_life() -> Vec<u8> {
    let mut queue = queue_with(ordered(Order::Key), QueueLimits::default());
    feed(&mut queue, (0..9).map(|at| ScannedRecord { due: Some(after(at / 8)), ..record(at, at % 4) }));
    for ack_type in [AckType::Ack, AckType::Nack { delay_ms: None }, AckType::Reject] {
        let grant = queue.receive(Receive { per_key: 2, request: Some(1), ..request(3) }, |_| true);
        queue.settle(grant[0].receipt, ack_type, None);
        pass(&mut queue, LEASE_MS.into());
    }
    queue.trim(&[(FIRST, offset(4))].into()).unwrap();
    queue.take_events().encode()
}

proptest! {
    /// If corrupted events are still accepted, the resulting queue handles calls without panicking.
    #[test]
    fn changed_events_cause_no_panic(changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..3)) {
        let mut bytes = stored_life();
        changes.into_iter().for_each(|(place, byte)| *place.get_mut(&mut bytes) = byte);

        let mut state = State::default();
        if Events::decode(&bytes).and_then(|events| state.replay(&events)).is_ok() {
            let now = Now { instant: Instant::now(), wall: START };
            let mut queue = Queue::new(state, ordered(Order::Key), QueueLimits::default(), now, 0);
            for _ in 0..5 {
                pass(&mut queue, 2_000);
                receive(&mut queue, 9).iter().for_each(|it| _ = queue.settle(it.receipt, AckType::Lost, None));
            }
            assert_eq!(replayed(&checkpoint(queue.state())).counts(), queue.state().counts());
        }
    }

    #[test]
    fn a_backlog_returns_what_it_has_got(
        records in prop::collection::vec((0..3_u32, 0..=Offset::MAX.get(), prop::option::of(any::<i64>())), 1..40),
    ) {
        let records = Vec::from_iter(records.into_iter().map(|(source, at, expires)| BacklogEntry {
            address: Address { source: SourceIndex(source), offset: offset(at) },
            expires: expires.map_or(NEVER, Timestamp::from_millis),
        }));
        let mut backlog = Backlog::from_iter(records.clone());
        assert_eq!(backlog.pop(), Some(records[0]));

        let stored = Backlog::try_from(Vec::from(backlog)).unwrap();
        assert_eq!(Vec::from_iter(stored.iter()), records[1..]);
    }
}

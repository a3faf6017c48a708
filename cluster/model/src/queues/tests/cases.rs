//! Tests what the reference model does not specify: round-robin order, limits and rejected calls.

use super::*;

fn ack(queue: &mut Queue, grant: &[Delivery]) {
    grant.iter().for_each(|delivery| assert_eq!(queue.settle(delivery.receipt, AckType::Ack, None), Outcome::Ok));
}

/// The offsets delivered to a worker that acknowledges each record before it receives the next.
fn work(queue: &mut Queue) -> Vec<u64> {
    let next = || Some(receive(queue, 1)).inspect(|grant| ack(queue, grant)).and_then(|grant| offsets(&grant).pop());
    std::iter::from_fn(next).collect()
}

#[test]
fn keys_take_turns() {
    let mut queue = queue_with(ordered(Order::Key), QueueLimits::default());
    feed(&mut queue, (0..).zip([9, 9, 9, 2, 2, 5]).map(|(at, key)| record(at, key)));
    assert_eq!(work(&mut queue), [0, 3, 5, 1, 4, 2]);
}

#[test]
fn partitions_take_turns() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, (0..3).map(|at| record(at, 0)));
    let source = queue.add_source(source_id(1, false), offset(10), LeaderEpoch::ZERO);
    let records = vec![record(10, 0), record(11, 0)];
    queue.scan(Scan { source, offsets: offset(10)..offset(12), epoch: LeaderEpoch::ZERO, records }).unwrap();

    assert_eq!(queue.add_source(source_id(1, false), Offset::ZERO, LeaderEpoch::ZERO), source);
    assert_eq!(work(&mut queue), [0, 10, 1, 11, 2]);
}

#[test]
fn due_and_failed_records_go_before_others_of_their_level() {
    let mut queue = queue_with(ordered(Order::Priority), QueueLimits::default());
    feed(&mut queue, [record(0, 0), record(1, 0), ScannedRecord { due: Some(after(50)), ..record(2, 0) }]);
    let failed = receive(&mut queue, 1)[0].receipt;
    queue.settle(failed, AckType::Nack { delay_ms: Some(50) }, None);
    feed(&mut queue, [ScannedRecord { priority: Priority::new(5).unwrap(), ..record(3, 0) }]);

    pass(&mut queue, 50);
    assert_eq!(work(&mut queue), [3, 0, 2, 1]);
}

/// With priorities, an unread record may have to go first.
#[test]
fn scans_pause_when_enough_of_the_best_records_are_ready() {
    for (order, level, goes_on) in [(Order::None, 0, false), (Order::Priority, 8, true), (Order::Priority, 9, false)] {
        let mut queue = queue_with(ordered(order), QueueLimits { ready: 4, ..QueueLimits::default() });
        let other = queue.add_source(source_id(1, false), Offset::ZERO, LeaderEpoch::ZERO);
        let priority = Priority::new(level).unwrap();
        feed(&mut queue, (0..9).map(|at| ScannedRecord { priority, ..record(at, 0) }));

        assert_eq!([FIRST, other].map(|source| queue.wanted(source).is_some()), [goes_on, true]);
        assert_eq!(queue.stalls().count(), 0);
    }
}

#[test]
fn a_limit_stalls_the_queue_and_drops_nothing() {
    let usual = QueueLimits::default();
    for (limits, stall, leased, scans) in [
        (QueueLimits { waiting_bytes: 100, ..usual }, Limit::WaitingBytes, 4, false),
        (QueueLimits { leased: 2, ..usual }, Limit::Leased, 2, true),
        (QueueLimits { in_flight: 3, waiting_bytes: 499, ..usual }, Limit::InFlight, 3, false),
    ] {
        let mut queue = queue_with(QueueRules::default(), limits);
        feed(&mut queue, (0..9).map(|at| record(at, 0)));
        let grant = receive(&mut queue, 4);
        assert_eq!((Vec::from_iter(queue.stalls()), grant.len()), (vec![stall], leased));
        assert_eq!(queue.wanted(FIRST).is_some(), scans);

        ack(&mut queue, &grant);
        assert_eq!((work(&mut queue).len(), queue.stalls().count()), (9 - leased, 0));
    }
}

/// Record 1 kills each worker that gets it.
#[test]
fn a_poisoned_record_dies_alone() {
    for (order, max_deliveries) in [(Order::None, 2), (Order::None, 10), (Order::Key, 2), (Order::Key, 10)] {
        let rules = QueueRules { max_deliveries: Some(max_deliveries), ..ordered(order) };
        let mut queue = queue_with(rules, QueueLimits::default());
        feed(&mut queue, (0..3).map(|at| record(at, 7)));

        let mut dead = Vec::new();
        for _ in 0..20 {
            let grant = queue.receive(Receive { per_key: 3, ..request(3) }, |_| true);
            if !offsets(&grant).contains(&1) {
                ack(&mut queue, &grant);
            }
            [LEASE_MS.into(), 2_000_000].into_iter().for_each(|millis| pass(&mut queue, millis));
            for letter in Vec::from_iter(queue.dead_letters(..)) {
                dead.push((letter.address.offset.get(), letter.reason, letter.failures));
                queue.finish_dead_letter(letter.serial, End::Dead);
            }
        }
        assert_eq!(dead, [(1, DeadReason::Failures, max_deliveries)]);
        assert_eq!(queue.state().totals(), &Totals::from([(End::Acknowledged, 2), (End::Dead, 1)]));
    }
}

#[test]
fn a_dead_letter_has_the_start_of_the_last_error() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, [record(0, 0)]);
    for (ack_type, error) in [(AckType::Nack { delay_ms: Some(0) }, Some("€".repeat(99))), (AckType::Reject, None)] {
        let receipt = receive(&mut queue, 1)[0].receipt;
        queue.settle(receipt, ack_type, error.as_deref());
    }

    let letter = queue.dead_letters(..).next().unwrap();
    assert_eq!((letter.reason, letter.failures, letter.error), (DeadReason::Rejected, 2, Some("€".repeat(42).into())));
}

#[test]
fn backoffs_grow_up_to_their_limit() {
    let backoff = QueueRules::default().backoff;
    assert_eq!(
        [1, 2, 10, 11, u32::MAX].map(|failures| backoff.delay_ms(failures, 0)),
        [1_000, 2_000, 512_000, 900_000, 900_000]
    );
    assert_eq!([200, 201].map(|chance| backoff.delay_ms(1, chance)), [1_200, 1_000]);
    assert_eq!(Backoff { first_ms: 0, ..backoff }.delay_ms(u32::MAX, 9), 0);
}

#[test]
fn a_refused_call_changes_nothing() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    let dead_letters = queue.add_source(source_id(0, true), Offset::ZERO, LeaderEpoch::ZERO);
    let unknown = SourceIndex(2);
    queue.take_events();

    for (source, start, records, refusal) in [
        (FIRST, 1, [1, 2], Refusal::StaleScan),
        (FIRST, 0, [2, 2], Refusal::InvalidScan),
        (FIRST, 0, [2, 3], Refusal::InvalidScan),
        (dead_letters, 0, [1, 2], Refusal::StaleScan),
        (unknown, 0, [1, 2], Refusal::StaleScan),
    ] {
        let records = records.map(|at| record(at, 0)).into();
        let scan = Scan { source, offsets: offset(start)..offset(3), epoch: LeaderEpoch::ZERO, records };
        assert_eq!(queue.scan(scan), Err(refusal));
    }

    let scattered = Vec::from_iter((1..=10_001).map(|at| offset(2 * at)..offset(2 * at + 1)));
    let refusals = [
        queue.trim(&[(FIRST, offset(1)), (unknown, offset(1))].into()),
        queue.truncate(unknown, offset(1), LeaderEpoch::ZERO),
        queue.seek(dead_letters, offset(1), LeaderEpoch::ZERO),
        queue.choose_dead_letters(FIRST, &scattered[..1], LeaderEpoch::ZERO, DeadLetterChoice::Redrive).map(drop),
    ];
    assert_eq!(refusals, [Err(Refusal::UnknownSource); 4]);
    assert_eq!(
        queue.choose_dead_letters(dead_letters, &scattered, LeaderEpoch::ZERO, DeadLetterChoice::Redrive),
        Err(Refusal::TooManyRanges)
    );
    assert!(queue.take_events().is_empty());
}

#[test]
fn a_full_queue_gives_a_due_record_first() {
    let limits = QueueLimits { ready: 1, waiting_bytes: 1, ..QueueLimits::default() };
    let mut queue = queue_with(QueueRules::default(), limits);
    let due = |at, millis| ScannedRecord { due: Some(after(millis)), ..record(at, 0) };
    feed(&mut queue, [record(0, 0), due(1, 0), due(2, 50)]);

    pass(&mut queue, 50);
    assert_eq!(offsets(&receive(&mut queue, 2)), [1, 2]);
}

#[test]
fn stuck_keys_leave_room_for_others() {
    let mut queue =
        queue_with(ordered(Order::Key), QueueLimits { in_flight: 20, waiting_bytes: 2_400, ..QueueLimits::default() });
    feed(&mut queue, (0..50).map(|at| record(at, 1 + at / 10)));

    for _ in 0..5 {
        for delivery in queue.receive(Receive { per_key: 10, ..request(10) }, |_| true) {
            queue.settle(delivery.receipt, AckType::Nack { delay_ms: None }, None);
        }
    }
    assert_eq!(queue.state().counts().delayed, 5);
}

#[test]
fn a_deleted_topic_loses_only_its_open_records() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, (0..3).map(|at| record(at, 0)));
    let grant = receive(&mut queue, 2);
    ack(&mut queue, &grant[..1]);

    (0..2).for_each(|_| queue.retire(FIRST).unwrap());
    assert_eq!(queue.state().totals(), &Totals::from([(End::Acknowledged, 1), (End::Lost, 2)]));
    assert_eq!((queue.wanted(FIRST), queue.state().lowest_needed().len()), (None, 0));
}

#[test]
fn a_repeated_report_hides_no_later_loss() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    let loss = |queue: &Queue| queue.losses().map(|(_, _, loss)| loss.clone()).next();
    queue.trim(&[(FIRST, offset(3))].into()).unwrap();
    let first = loss(&queue).unwrap();

    queue.loss_reported(FIRST, &first);
    queue.trim(&[(FIRST, offset(5))].into()).unwrap();
    queue.loss_reported(FIRST, &first);
    assert_eq!(loss(&queue), Some(Loss { offsets: offset(3)..offset(5), numbers: 3..5 }));

    queue.take_events();
    queue.trim(&[(FIRST, offset(5))].into()).unwrap();
    assert!(queue.take_events().is_empty());
}

/// The first attempt of a receive can fail on its node long after the worker has got the lease through another node.
#[test]
fn a_node_gives_back_only_what_no_other_answer_has() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, [record(0, 0), record(1, 0), record(2, 0)]);
    let mut receive = |key| queue.receive(Receive { request: Some(key), ..request(1) }, |_| true)[0].receipt;
    let [single, repeated, _, before_failover] = [1, 2, 2, 3].map(&mut receive);

    assert_eq!(queue.settle(single, AckType::Unsent, None), Outcome::Ok);
    assert_eq!(queue.settle(repeated, AckType::Unsent, None), Outcome::LeaseLost);

    let state = replayed(&checkpoint(queue.state()));
    let mut next = Queue::new(state, QueueRules::default(), QueueLimits::default(), queue.now, 7);
    assert_eq!(next.settle(before_failover, AckType::Unsent, None), Outcome::LeaseLost);
    assert_eq!((next.state().counts().ready, next.state().counts().leased), (1, 2));
}

/// The delayed records have become due since the backup, so each part of the import ends some timers.
#[test]
fn an_import_keeps_the_order_of_delayed_records() {
    const RECORDS: u64 = 20_000;
    let [mut saved, mut restored] = [(); 2].map(|()| queue_with(ordered(Order::Key), QueueLimits::default()));
    feed(&mut saved, (0..RECORDS).map(|at| ScannedRecord { due: Some(after(RECORDS - at)), ..record(at, 1) }));

    let target =
        snapshot::ImportTarget { source: FIRST, offsets: offset(0)..offset(RECORDS), epoch: LeaderEpoch::ZERO };
    let targets = [(FIRST, target)].into();
    for part in saved.state().snapshot() {
        restored.import(snapshot::SnapshotPart::decode(&part).unwrap(), &targets).unwrap();
        (0..2).for_each(|_| pass(&mut restored, RECORDS));
    }
    assert!(restored.state().records_of_key(NonZeroU64::MIN).map(|it| it.address.offset.get()).eq((0..RECORDS).rev()));
}

#[test]
fn an_import_stops_at_twice_the_memory_of_a_queue() {
    const RECORDS: u64 = 20_000;
    let mut saved = queue_with(ordered(Order::Key), QueueLimits::default());
    feed(&mut saved, (0..RECORDS).map(|at| ScannedRecord { due: Some(after(1)), ..record(at, 1) }));

    let mut restored = queue_with(ordered(Order::Key), QueueLimits { waiting_bytes: 10_000, ..QueueLimits::default() });
    let target =
        snapshot::ImportTarget { source: FIRST, offsets: offset(0)..offset(RECORDS), epoch: LeaderEpoch::ZERO };
    let targets = [(FIRST, target)].into();
    let parts = saved.state().snapshot();
    let mut import = |part: &str| restored.import(snapshot::SnapshotPart::decode(part).unwrap(), &targets);
    assert!(import(&parts[0]).is_ok());
    assert!(import(&parts[1]).is_err());
}

#[test]
fn failed_records_use_the_memory_that_the_backlog_leaves_free() {
    let limits = QueueLimits { in_flight: 2, waiting_bytes: 5_000, ..QueueLimits::default() };
    let mut queue = queue_with(QueueRules::default(), limits);
    feed(&mut queue, (0..20).map(|at| record(at, 0)));
    for delivery in receive(&mut queue, 20) {
        queue.settle(delivery.receipt, AckType::Nack { delay_ms: None }, None);
    }
    assert_eq!((queue.state().counts().delayed, queue.has_room()), (11, false));
    assert!(queue.state().memory() <= 6_000);
}

#[test]
fn postponed_records_take_turns() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, (0..4).map(|at| record(at, 0)));
    let mut postpone_next = |only| {
        let receipt = queue.receive(Receive { only: Some(only), ..request(1) }, |_| true)[0].receipt;
        queue.settle(receipt, AckType::Postpone { delay_ms: 0 }, None);
        receipt.address.offset.get()
    };
    assert_eq!([Attempt::First; 3].map(&mut postpone_next), [0, 1, 2]);
    assert_eq!([Attempt::Retry; 5].map(&mut postpone_next), [0, 1, 2, 0, 1]);
}

#[test]
fn gaps_are_not_lost() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    queue.skip_gaps(FIRST, &[offset(0)..offset(2), offset(5)..offset(6)]);
    queue.trim(&[(FIRST, offset(7))].into()).unwrap();
    assert_eq!(queue.state().totals(), &Totals::from([(End::Lost, 4)]));
}

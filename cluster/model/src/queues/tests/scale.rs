//! Tests queues with a million records.

use super::*;

const MILLION: u64 = 1_000_000;
const SCAN_RECORDS: u64 = 10_000;

/// Scans for as long as the queue asks for it.
fn feed_million(queue: &mut Queue, make: impl Fn(u64) -> ScannedRecord) {
    while let Some(first) = queue.wanted(FIRST).map(|wanted| wanted.start.get()).filter(|first| *first < MILLION) {
        feed(queue, (first..first + SCAN_RECORDS).map(&make));
        queue.take_events();
    }
}

#[test]
fn a_stuck_key_blocks_only_itself() {
    let mut queue = queue_with(QueueRules { max_deliveries: None, ..ordered(Order::Key) }, QueueLimits::default());
    feed_million(&mut queue, |at| record(at, if at % 1_000 == 999 { 2 + at % 7 } else { 1 }));

    for _ in 0..1_000 {
        for Delivery { receipt, .. } in receive(&mut queue, 8) {
            let is_stuck = receipt.address.offset == Offset::ZERO;
            queue.settle(receipt, if is_stuck { AckType::Nack { delay_ms: None } } else { AckType::Ack }, None);
        }
    }
    assert_eq!(queue.state().totals(), &Totals::from([(End::Acknowledged, 1_000)]));
    assert_eq!(queue.state().counts(), Counts { delayed: 1, blocked: 998_999, ..Counts::default() });
    assert!(queue.state().waiting_bytes() as u64 <= 2 * MILLION);
}

#[test]
fn one_call_ends_a_bounded_number_of_timers_and_leases() {
    let mut queue = queue_with(QueueRules::default(), QueueLimits::default());
    feed(&mut queue, (0..15_000).map(|at| ScannedRecord { due: Some(after(1)), ..record(at, 0) }));
    pass(&mut queue, 1);
    assert_eq!((queue.state().counts().delayed, queue.next_check()), (4_760, Some(queue.now.instant)));

    receive(&mut queue, 15_000);
    pass(&mut queue, LEASE_MS.into());
    assert_eq!((queue.state().counts().leased, queue.next_check()), (4_760, Some(queue.now.instant)));
}

/// Each record has a key and an expiry. The first 1,000 are due, one in each millisecond.
#[test]
fn delayed_records_are_small_and_survive_a_failover() {
    let mut queue = queue_with(ordered(Order::Key), QueueLimits::default());
    let delayed =
        |at| ScannedRecord { due: Some(after(MILLION - at)), expires: Some(after(2 * MILLION)), ..record(at, at + 1) };
    feed_million(&mut queue, delayed);

    let stored = checkpoint(queue.state());
    assert!(stored.iter().all(|piece| piece.len() < 1 << 20));
    let mut queue = Queue::new(replayed(&stored), queue.rules, queue.limits, queue.now, 0);
    let blocks = Vec::from_iter(queue.state().timers.capacities().map(|timers| timers * size_of::<terms::Timer>()));
    assert!(blocks.iter().sum::<usize>() <= 64 * 1_000_000 && blocks.iter().all(|bytes| *bytes < 4 << 20));

    // Small heaps give the same order.
    let mut all = Vec::from_iter(queue.state().timers.iter().step_by(5_003));
    let mut small = timers::Timers::<4>::default();
    all.iter().for_each(|timer| small.push(*timer));
    small.retain(|timer| timer.offset.get() % 3 > 0);
    all.retain(|timer| timer.offset.get() % 3 > 0);
    all.sort_unstable();
    assert_eq!((small.first(), small.pop_if(|_| false)), (Some(all[0]), None));
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| small.pop_if(|_| true))), all);

    for at in (MILLION - 1_000..MILLION).rev() {
        assert_eq!(queue.next_check(), Some(queue.now.instant + Duration::from_millis(1)));
        pass(&mut queue, 1);
        let grant = receive(&mut queue, 9);
        assert_eq!(offsets(&grant), [at]);
        queue.settle(grant[0].receipt, AckType::Ack, None);
    }
}

//! Tests limits: fairness between waiters, sub-limits, and the reserve for partly received messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tokio::time::Instant;

use super::*;

const LONG: Duration = Duration::from_secs(60);

fn wait(limit: &Limit, amount: usize) -> BoxFuture<'_, Permits> {
    Box::pin(async move {
        let mut permits = Permits::default();
        permits.wait(limit, amount, Instant::now() + LONG).await.unwrap();
        permits
    })
}

/// Begins a wait that is not served yet.
#[track_caller]
fn queued(limit: &Limit, amount: usize) -> BoxFuture<'_, Permits> {
    let mut waiting = wait(limit, amount);
    assert!((&mut waiting).now_or_never().is_none());
    waiting
}

#[test]
fn a_limit_is_exceeded_only_by_an_overdraft() {
    let limit = Limit::new(LimitKind::Requests, 10);
    let mut first = limit.admit(6).unwrap();
    assert!(limit.admit(5).is_err() && first.grow(usize::MAX).is_err());
    first.grow(4).unwrap();
    first.shrink_to(8);
    assert_eq!((first.amount(), limit.used()), (8, 8));

    let overdraft = limit.sub_limit().overdraw(5);
    assert!(limit.used() == 13 && limit.admit(1).is_err());
    drop((first, overdraft));
    assert_eq!(limit.used(), 0);
}

#[test]
fn a_nested_sub_limit_leaves_room_on_both_levels() {
    let user = Limit::new(LimitKind::Pushes, 64).sub_limit();
    let queues = [user.sub_limit(), user.sub_limit()];
    let _first = queues[0].admit(36).unwrap();
    assert_eq!([queues[0].free(), queues[1].free(), user.free(), user.whole().sub_limit().free()], [0, 9, 12, 21]);
}

#[tokio::test]
async fn work_waits_only_for_later_kinds() {
    let [earlier, held, later] =
        [LimitKind::KafkaFrames, LimitKind::KafkaRequests, LimitKind::Cores].map(|kind| Limit::new(kind, 9));
    let outer = Arc::new(wait(&held, 1).await);
    for (limit, is_allowed) in [(&earlier, false), (&held, false), (&later, true)] {
        let result = Permits::within(&outer).wait(limit, 1, Instant::now()).await;
        assert_eq!(result.is_ok(), is_allowed, "{limit:?}");
    }
}

/// The waiters are never polled again before the assertions, as in a task that is busy with something else.
#[tokio::test]
async fn small_waiters_do_not_overtake_a_large_one() {
    let limit = Limit::new(LimitKind::KafkaReserve, 10);
    let held = limit.admit(5).unwrap();
    let large = queued(&limit, 8);
    let small = queued(&limit, 2);
    assert_eq!(limit.status(Instant::now()).waiters, 2);

    drop(held);
    assert_eq!(limit.status(Instant::now()), LimitStatus { used: 10, size: 10, ..LimitStatus::default() });
    drop((large, small));
    assert_eq!(limit.used(), 0);
}

#[tokio::test]
async fn a_waiter_that_gives_up_lets_the_next_one_go() {
    let limit = Limit::new(LimitKind::KafkaReserve, 10);
    let _held = limit.admit(5).unwrap();
    let large = queued(&limit, 8);
    let small = queued(&limit, 2);
    let late = Permits::default().wait(&limit, 1, Instant::now() + Duration::from_millis(1)).await;
    assert!(matches!(late, Err(Error::Overloaded { .. })), "{late:?}");

    drop(large);
    assert!(small.now_or_never().is_some());
}

#[tokio::test]
async fn an_owner_at_its_limit_delays_no_other_one() {
    let limit = Limit::new(LimitKind::KafkaReserve, 100);
    let [greedy, modest] = [limit.sub_limit(), limit.sub_limit()];
    let held = wait(&greedy, 75).await;
    let backlog = [(); 3].map(|()| queued(&greedy, 10));
    assert!(wait(&modest, 10).now_or_never().is_some());

    drop((backlog, held));
    assert!(wait(&modest, 1_000).now_or_never().is_some(), "any amount is served when it is alone");
}

#[tokio::test]
async fn owners_take_turns() {
    let cores = Limit::new(LimitKind::Cores, 1);
    let sub_limits = [cores.sub_limit(), cores.sub_limit()];
    let order = Mutex::new(Vec::new());
    let job = async |owner: usize| {
        let _core = wait(&sub_limits[owner], 1).await;
        order.lock().push(owner);
        tokio::task::yield_now().await;
    };
    join_all([0, 0, 0, 0, 0, 1].map(&job)).await;
    assert_eq!(*order.lock(), [0, 0, 1, 0, 0, 0]);
}

/// A lost wake-up would leave a task waiting until its deadline.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_waiters_are_all_served() {
    let limit = Limit::new(LimitKind::KafkaReserve, 16);
    let owners = [limit.clone(), limit.sub_limit(), limit.sub_limit()];
    let in_use = Arc::new(AtomicUsize::new(0));
    let tasks = (0..12).map(|task| {
        let owner = owners[task % owners.len()].clone();
        let in_use = Arc::clone(&in_use);
        tokio::spawn(async move {
            for amount in (task..task + 2_000).map(|round| 1 + round % 16) {
                // Most of these give up.
                drop(wait(&owner, amount).now_or_never());
                let _permits = wait(&owner, amount).await;
                assert!(in_use.fetch_add(amount, Ordering::SeqCst) + amount <= 16);
                tokio::task::yield_now().await;
                in_use.fetch_sub(amount, Ordering::SeqCst);
            }
        })
    });
    join_all(tasks).await.into_iter().for_each(Result::unwrap);
    assert_eq!(limit.status(Instant::now()), LimitStatus { size: 16, ..LimitStatus::default() });
}

#[test]
fn internals_lists_all_kinds_in_their_order() {
    let page = include_str!("../../../docs/INTERNALS.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| limit | size |")).skip(2);
    let listed = Vec::from_iter(rows.map_while(|row| row.strip_prefix("| `")?.split('`').next()));
    assert_eq!(listed, Vec::from_iter(LimitKind::ALL.iter().map(|kind| kind.as_str())));
}

#[tokio::test]
async fn waiters_that_give_up_do_not_hide_a_stall() {
    let limit = Limit::new(LimitKind::Lookups, 1);
    let _all = limit.admit(1).unwrap();
    let first = queued(&limit, 1);
    let later = Instant::now() + LONG;
    let before = limit.status(later);

    let _second = queued(&limit, 1);
    drop(first);
    assert_eq!(limit.status(later), before);
}

#[tokio::test]
async fn the_classes_of_an_owner_stay_within_its_limit() {
    let limit = Limit::new(LimitKind::KafkaReserve, 100);
    let owner = limit.sub_limit();
    let classes = [0, 1, 2].map(|class| owner.class_limit(class));
    let _held = wait(&classes[0], 70).await;

    let _beyond_the_sub_limit = queued(&classes[1], 20);
    let _behind_it = queued(&classes[2], 1);
    assert!(wait(&limit.sub_limit(), 20).now_or_never().is_some());
}

/// A message that needs the reserve from its first byte.
fn incoming(length: usize, reserve: &Limit) -> Incoming {
    Incoming::new(length, &Limit::new(LimitKind::KafkaFrames, 0), reserve)
}

/// Returns whether the bytes got memory. Otherwise the message stays in the queue.
fn receive(message: &mut Incoming, bytes: usize) -> bool {
    tokio::task::unconstrained(message.reserve(LONG)).now_or_never().is_some() && message.try_read(bytes, || bytes)
}

#[tokio::test]
async fn a_message_keeps_its_place_when_its_wait_is_dropped() {
    let reserve = Limit::new(LimitKind::KafkaReserve, 10);
    let held = reserve.admit(10).unwrap();
    let [mut first, mut second] = [(); 2].map(|()| incoming(10, &reserve));
    assert!(!receive(&mut first, 1) && !receive(&mut second, 1));

    drop(held);
    assert!(!receive(&mut second, 1) && receive(&mut first, 1));
}

#[tokio::test]
async fn a_message_that_waits_for_a_slow_client_blocks_no_other_one() {
    let reserve = Limit::new(LimitKind::KafkaReserve, 100);
    let [mut slow, mut large, mut small] = [90, 90, 20].map(|length| incoming(length, &reserve));
    assert!(receive(&mut slow, 40) && !receive(&mut large, 1) && !receive(&mut small, 20));

    slow.pause();
    assert!(receive(&mut small, 20));
    drop(small);
    assert!(receive(&mut slow, 50));
    drop(slow);
    assert!(receive(&mut large, 90));
}

proptest::proptest! {
    /// Each client has an owner, a length, the bytes of one step, and whether it pauses after each step.
    #[test]
    fn partial_messages_never_deadlock(
        clients in proptest::collection::vec((0..3_usize, 1..=64_usize, 1..20_usize, proptest::bool::ANY), 1..30),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _context = runtime.enter();
        let reserve = Limit::new(LimitKind::KafkaReserve, 64 << 20);
        let owners = [reserve.clone(), reserve.sub_limit(), reserve.sub_limit()];
        let mut open = Vec::from_iter(clients.into_iter().map(|(owner, length, step, pauses)| {
            (incoming(length << 20, &owners[owner]), length << 20, step << 20, pauses)
        }));

        while !open.is_empty() {
            let mut has_progress = false;
            open.retain_mut(|(message, missing, step, pauses)| {
                let bytes = (*step).min(*missing);
                if receive(message, bytes) {
                    has_progress = true;
                    *missing -= bytes;
                }
                if *pauses {
                    message.pause();
                }
                *missing > 0
            });
            assert!(has_progress && reserve.used() <= reserve.size());
        }
        assert_eq!(reserve.used(), 0);
    }
}

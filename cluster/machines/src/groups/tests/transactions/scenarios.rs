//! Tests the rules for pending offsets, one rule per test.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::Outcome::{Abort, Commit};
use tidegate_types::{ProducerEpoch, TopicName};

use super::{Host, commit, group, marker, member, orders, plain, subscription, write};
use crate::groups::{GroupCall, GroupCoordinator, GroupSubscription, OffsetCommit};

const A: ProducerEpoch = ProducerEpoch { id: 1, epoch: 0 };
const NEXT_A: ProducerEpoch = ProducerEpoch { id: 1, epoch: 1 };
const B: ProducerEpoch = ProducerEpoch { id: 2, epoch: 0 };

/// A commit gives a new group all partitions of the topic. An abort leaves no group.
#[test]
fn the_marker_decides() {
    for (outcome, expected) in [(Commit, &[0, 5][..]), (Abort, &[])] {
        let mut host = Host::new();
        assert_eq!(host.call(write(A, 0, None, commit(1, Some(0), 5))), "ok");
        host.replay(true);
        assert!(host.offsets().is_empty());

        assert!(host.end(A, outcome));
        assert_eq!(host.offsets(), expected);
        assert_eq!(host.coordinator.list().is_empty(), outcome == Abort);
        host.replay(false);
        host.replay(true);
    }
}

/// Only one request passes a condition, and a transaction continues from its own offsets.
#[test]
fn conditions_pass_once() {
    let mut host = Host::new();
    assert_eq!(host.call(write(A, 0, None, commit(0, Some(1), 5))), "offset-changed");
    assert_eq!(host.call(write(A, 0, None, commit(0, Some(0), 5))), "ok");
    assert_eq!(host.call(write(B, 0, None, commit(0, Some(0), 5))), "transaction-conflict");
    assert_eq!(host.call(plain(commit(0, Some(0), 5))), "transaction-conflict");
    assert_eq!(host.call(write(A, 1, None, commit(0, Some(0), 7))), "offset-changed");
    assert_eq!(host.call(write(A, 1, None, commit(0, Some(5), 7))), "ok");

    host.end(A, Commit);
    assert_eq!(host.call(write(B, 0, None, commit(0, Some(5), 7))), "offset-changed");
}

/// A member needs its epoch and the partition. Its cursor is neither ahead of the group nor behind it.
#[test]
fn members_are_checked() {
    let mut host = Host::new();
    let fenced = host.join(0);
    let state = host.join(0);
    assert_eq!(host.call(write(A, 0, None, commit(0, None, 5))), "group-not-empty");
    assert_eq!(host.call(write(A, 0, Some(&fenced), commit(0, Some(0), 5))), "fenced-member-epoch");

    host.join(1);
    let revoking = host.poll(0, &state, 0);
    host.poll(0, &revoking, 0);
    assert_eq!(host.call(write(A, 0, Some(&state), commit(1, Some(0), 5))), "partition-not-assigned");
    assert_eq!(host.call(write(A, 0, Some(&state), commit(0, Some(2), 5))), "offset-changed");
    assert_eq!(host.call(write(A, 0, Some(&state), commit(0, Some(0), 5))), "ok");

    host.end(A, Commit);
    assert_eq!(host.call(write(B, 0, Some(&state), commit(0, Some(0), 5))), "offset-changed");
}

/// The next owner, also one with the same name, is woken by the marker and begins where the outcome says.
#[test]
fn the_next_owner_waits() {
    for (index, outcome, start) in [(0, Commit, 5), (1, Abort, 0)] {
        let mut host = Host::new();
        let state = host.join(0);
        host.call(write(A, 0, Some(&state), commit(0, Some(0), 5)));
        if index > 0 {
            host.in_batch(|groups, batch| groups.leave(batch, &group(), &member(0)));
        }

        let waiting = host.join(index);
        let has_news = || waiting.news.as_ref().unwrap().has_changed().unwrap();
        assert_eq!(waiting.owned.len(), 1);
        assert!(!has_news());

        host.end(A, outcome);
        assert!(has_news());
        let owned = host.poll(index, &waiting, 0).owned;
        assert_eq!(Vec::from_iter(owned.iter().map(|at| at.committed.unwrap().next_offset.get())), [start, 0]);
    }
}

/// A late poll does not replace a pending offset, and a position acknowledged before the marker does not survive an
/// abort.
#[test]
fn polls_leave_pending_offsets_alone() {
    for (acknowledged, outcome, expected) in [(2, Commit, 5), (5, Abort, 0)] {
        let mut host = Host::new();
        let state = host.join(0);
        host.call(write(A, 0, Some(&state), commit(0, Some(0), 5)));
        host.poll(0, &state, acknowledged);
        host.end(A, outcome);
        assert_eq!(host.offsets(), [expected, 0]);
    }
}

/// A client's later commit wins. The first offsets that the coordinator adds replace no pending offset.
#[test]
fn only_a_commit_replaces_a_pending_offset() {
    for (partition, expected) in [(0, [3, 0]), (1, [5, 3])] {
        let mut host = Host::new();
        host.call(write(A, 0, None, commit(0, None, 5)));
        host.call(plain(commit(partition, None, 3)));
        host.join(0);
        host.end(A, Commit);
        assert_eq!(host.offsets(), expected);
    }
}

/// Late copies of steps and markers write nothing, also on the next coordinator.
#[test]
fn copies_change_nothing() {
    let mut host = Host::new();
    let steps = [write(A, 0, None, commit(0, None, 5)), write(A, 3, None, commit(0, None, 7))];
    for _ in 0..2 {
        assert_eq!(steps.clone().map(|call| host.call(call)), ["ok"; 2]);
        host.replay(true);
    }
    assert_eq!(Vec::from_iter(host.log.iter().filter_map(|it| Some(it.header.producer()?.sequence))), [0, 1]);
    assert_eq!(host.call(write(NEXT_A, 0, None, commit(1, None, 9))), "transaction-conflict");

    assert!(host.end(A, Commit));
    for _ in 0..2 {
        assert_eq!(host.call(steps[0].clone()), "transaction-aborted");
        host.replay(true);
    }
    assert_eq!(host.call(write(NEXT_A, 0, None, commit(0, None, 9))), "ok");
    assert!(!host.end(A, Commit));
    assert_eq!(host.offsets(), [7, 0]);

    assert!(!host.end(B, Abort));
    assert_eq!(host.call(write(B, 0, None, commit(1, None, 1))), "transaction-aborted");
}

/// The abort of an orphan names its first offset. An earlier transaction of its producer was in the same append.
#[test]
fn an_orphan_is_found_by_its_offset() {
    let mut host = Host::new();
    host.in_batch(|groups, batch| {
        groups.decide(batch, write(A, 0, None, commit(0, None, 5))).unwrap();
        groups.end_transaction(batch, marker(A, Abort));
        groups.decide(batch, write(NEXT_A, 0, None, commit(0, None, 5))).unwrap();
    });

    let end = host.log_end();
    for (first, is_ended) in [(end, false), (end.saturating_sub(1), true)] {
        let abort = Marker { first_offset: Some(first), ..marker(NEXT_A, Abort) };
        assert_eq!(host.in_batch(|groups, batch| groups.end_transaction(batch, abort)), is_ended);
    }
}

/// While an offset is pending, neither the group nor its offsets are deleted, even if the members read another topic.
#[test]
fn nothing_is_deleted_meanwhile() {
    let other = GroupSubscription { topics: [TopicName::new("other").unwrap()].into(), ..subscription(0) };
    let join =
        |host: &mut Host| host.in_batch(|it, batch| it.join(batch, (&group(), &member(0)), None, &other, &[])).unwrap();
    for was_dropped in [false, true] {
        let mut host = Host::new();
        host.call(plain(commit(1, None, 3)));
        if was_dropped {
            join(&mut host);
            host.in_batch(|groups, batch| groups.leave(batch, &group(), &member(0)));
        }

        host.call(write(A, 0, None, commit(0, None, 5)));
        assert_eq!(host.call(GroupCall::Delete { group: group() }), "transaction-conflict");
        assert_eq!(host.call(GroupCall::DeleteOffsets { group: group(), topic: orders() }), "transaction-conflict");
        host.wall = host.wall.after(Duration::from_hours(200));
        host.in_batch(GroupCoordinator::expire_groups);
        join(&mut host);

        host.end(A, Commit);
        assert_eq!(host.offsets(), [5, 3]);
    }
}

/// A commit brings back no offset of a deleted topic.
#[test]
fn a_deleted_topic_takes_its_pending_offsets() {
    let mut host = Host::new();
    host.call(write(A, 0, None, commit(0, None, 5)));
    host.set_image(Arc::new(MetadataImage { topics: [].into(), ..MetadataImage::clone(&host.image) }));
    assert_eq!(host.call(write(B, 0, None, commit(1, None, 5))), "offset-changed");

    assert!(host.end(A, Commit));
    assert!(host.offsets().is_empty());
    host.replay(true);
}

/// The committed offset stays in memory beside a pending one.
#[test]
fn a_pending_offset_does_not_take_the_room_of_the_committed_one() {
    let large = || OffsetCommit { metadata: "m".repeat(20 << 20), ..commit(0, None, 5) };
    Host::new().in_batch(|groups, batch| {
        assert!(groups.decide(batch, plain(large())).is_ok());
        assert!(groups.decide(batch, write(A, 0, None, large())).is_err());
        batch.records.clear();
    });
}

/// Pending offsets count for the owner of their group until their marker.
#[test]
fn pending_offsets_need_room() {
    let large = |partition| OffsetCommit { metadata: "m".repeat(20 << 20), ..commit(partition, None, 5) };
    Host::new().in_batch(|groups, batch| {
        assert!(groups.decide(batch, write(A, 0, None, large(0))).is_ok());
        assert!(groups.decide(batch, write(B, 0, None, large(1))).is_err());
        groups.end_transaction(batch, marker(A, Abort));
        assert!(groups.decide(batch, write(B, 0, None, large(1))).is_ok());
        batch.records.clear();
    });
}

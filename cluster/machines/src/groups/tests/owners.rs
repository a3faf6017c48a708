//! Tests group ownership and the per-user memory limit.

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};
use tokio::time::Instant;

use super::{id, image, member, subscription};
use crate::groups::all_groups::{CallBatch, GroupCoordinator};
use crate::groups::{GroupCall, OffsetCommit};

fn batch() -> CallBatch {
    CallBatch::new(Instant::now(), Timestamp::from_millis(0))
}

fn group(number: usize) -> GroupId {
    GroupId::new(&format!("g{number}")).unwrap()
}

/// The empty name stands for a node without accounts.
fn join(user: &str, number: usize, index: usize) -> GroupCall {
    GroupCall::Join {
        credential: None,
        group: group(number),
        member: member(index),
        presented: None,
        subscription: subscription(0),
        starts: Vec::new(),
        takes_over: false,
        caller: Principal::user(user),
    }
}

/// Commits a little less than 1 MiB.
fn commit(user: &str, number: usize) -> GroupCall {
    let partition = TopicPartition { topic: TopicName::new("orders").unwrap(), partition: PartitionIndex::new(0) };
    let commit = OffsetCommit {
        partition,
        next_offset: Offset::ZERO,
        leader_epoch: None,
        metadata: "m".repeat(1_046_000),
        expected: None,
    };
    GroupCall::Commit {
        group: group(number),
        member: None,
        commits: vec![(id(), commit)],
        caller: Principal::user(user),
    }
}

/// A user may fill an eighth of a coordinator's limit; without accounts, the caller may fill all of it. Existing groups
/// keep working at the limit.
#[test]
fn members_and_offsets_are_limited() {
    for (user, expected) in [("a", 32), ("", 256)] {
        let mut coordinator = GroupCoordinator::default();
        let mut fits = |call| {
            coordinator
                .decide(&mut batch(), call)
                .map_err(|error| assert!(matches!(error, Error::Overloaded { .. })))
                .is_ok()
        };
        assert_eq!((0..300).filter(|number| fits(commit(user, *number))).count(), expected);
        let refused = (300..1_000).find(|number| !fits(join(user, *number, 0))).unwrap();

        assert!(fits(commit(user, 0)) && fits(join(user, 300, 0)));
        assert_eq!(fits(commit("b", 1_000)), user == "a");
        assert!(fits(GroupCall::Delete { group: group(0) }) && fits(join(user, refused, 0)));
    }
}

/// Each group would get 200 kB of offsets, but their owner has room for less than that.
#[test]
fn added_partitions_stop_at_the_limit() {
    let mut coordinator = GroupCoordinator::default();
    coordinator.begin(image(1), &mut batch());
    for number in 0..32 {
        coordinator.decide(&mut batch(), commit("a", number)).unwrap();
    }

    coordinator.refresh(image(1_000), &mut batch());
    assert_eq!(coordinator.groups.values().filter(|group| group.offsets.len() > 1).count(), 1);

    for number in 0..16 {
        coordinator.decide(&mut batch(), GroupCall::Delete { group: group(number) }).unwrap();
    }
    coordinator.expire(&mut batch());
    assert!(coordinator.groups.values().all(|group| group.offsets.len() == 1_000));
}

/// A group passes to the user of its first member, and the next coordinator knows that.
#[test]
fn the_first_member_decides_the_owner() {
    let mut coordinator = GroupCoordinator::default();
    let mut log = batch();
    coordinator.begin(image(1), &mut log);
    for (call, owner) in [
        (commit("admin", 0), "admin"),
        (commit("a", 0), "admin"),
        (join("a", 0, 0), "a"),
        (join("b", 0, 1), "a"),
        (join("", 1, 0), ""),
        (join("b", 1, 1), "b"),
    ] {
        coordinator.decide(&mut log, call).unwrap();
        assert_eq!(coordinator.list().pop().unwrap().owner, Principal::user(owner));
    }

    let mut next = GroupCoordinator::default();
    super::plain(&log).for_each(|(group, record)| next.apply(group.clone(), record, log.wall));
    next.begin(image(1), &mut batch());
    assert_eq!(next.memory, coordinator.memory);
    assert_eq!(next.memory.owners().count(), 2);
}

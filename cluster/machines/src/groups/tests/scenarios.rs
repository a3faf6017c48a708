//! Tests static membership, offset commits and expiry in hand-written scenarios.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{CommitError, Error, MemberError};
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::{GroupId, MemberId, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};
use tokio::time::Instant;

use super::super::admin::OffsetCommit;
use super::super::member_state::MemberTimeout;
use super::super::membership::MemberEpoch;
use super::super::state::GroupSubscription;
use super::{Act, Simulation, id, image, member, subscription};
use crate::groups::all_groups::{CallBatch, GroupCoordinator};

/// Members with instance ids, each of which calls until it has its partitions.
struct Instances(Simulation);

impl Instances {
    fn join(&mut self, name: &str, instance: &str, takes_over: bool) -> Result<BTreeSet<u32>, MemberError> {
        let group = self.0.group.clone();
        let member = MemberId::new(name).unwrap();
        let subscription = GroupSubscription { instance_id: Some(instance.to_owned()), ..subscription(0) };
        let state = self.0.in_batch(|coordinator, batch| {
            if takes_over {
                coordinator.take_over(batch, (&group, &member), &subscription)?;
            }
            coordinator.join(batch, (&group, &member), None, &subscription, &[])
        })?;
        Ok(state.owned.iter().map(|owned| owned.partition.get()).collect())
    }

    /// The partitions of a member after a call.
    fn call(&mut self, name: &str) -> Result<BTreeSet<u32>, MemberError> {
        let group = self.0.group.clone();
        let member = MemberId::new(name).unwrap();
        let ownership = &self.0.coordinator.groups[&group].ownerships.get(&member).cloned().unwrap_or_default();
        let presented = MemberEpoch { epoch: ownership.epoch.max(1), revocation: ownership.revocation };
        let state = self.0.in_batch(|coordinator, batch| {
            coordinator.call(batch, (&group, &member), presented, (&[], &|_, _, at| at.next_offset), Duration::ZERO)
        })?;
        Ok(state.owned.iter().map(|owned| owned.partition.get()).collect())
    }

    fn mark_away(&mut self, name: &str) {
        let group = self.0.group.clone();
        let member = MemberId::new(name).unwrap();
        assert!(self.0.in_batch(|coordinator, batch| coordinator.mark_away(batch, &group, &member)));
    }

    fn pass(&mut self, seconds: u64) {
        self.0.act(Act::Pass { seconds });
    }
}

/// A member that comes back with its instance id gets the partitions that it had, and nobody else's change. After its
/// session timeout, the others get them. An active member is replaced only on request.
#[test]
fn instances_come_back() {
    let mut group = Instances(Simulation::new());
    for name in ["a", "b", "c"] {
        group.join(name, name, false).unwrap();
    }
    let settled = |group: &mut Instances, names: [&str; 3]| {
        for _ in 0..3 {
            for name in names {
                group.call(name).unwrap();
            }
        }
        names.map(|name| group.call(name).unwrap())
    };
    let per_member = settled(&mut group, ["a", "b", "c"]);
    assert!(per_member.iter().all(|assigned| assigned.len() == 2), "{per_member:?}");

    group.mark_away("b");
    assert_eq!(group.call("b"), Err(MemberError::Unknown(MemberId::new("b").unwrap())), "it has left");
    group.pass(44);
    assert_eq!((group.call("a").unwrap(), group.call("c").unwrap()), (per_member[0].clone(), per_member[2].clone()));
    group.0.act(Act::Fail);
    assert_eq!(group.join("new b", "b", false).unwrap(), per_member[1], "at once");
    assert_eq!(settled(&mut group, ["a", "new b", "c"]), per_member);

    assert_eq!(group.join("x", "c", false), Err(MemberError::InstanceInUse { member: MemberId::new("c").unwrap() }));
    assert_eq!(group.call("c").unwrap(), per_member[2], "a refused join changes nothing");
    assert_eq!(group.join("x", "c", true).unwrap(), per_member[2]);
    assert_eq!(group.call("c"), Err(MemberError::Unknown(MemberId::new("c").unwrap())));

    group.mark_away("x");
    group.pass(30);
    assert_eq!(settled(&mut group, ["a", "new b", "a"])[1], per_member[1]);
    group.pass(16);
    assert_eq!(settled(&mut group, ["a", "new b", "a"])[1].len(), 3, "nobody came back");
}

/// A member commits offsets of its partitions, also backwards; others, and clients without a cursor, do not.
#[test]
fn members_commit_their_partitions() {
    let mut simulation = Simulation::new();
    simulation.act(Act::Join { member: 0, is_lost: false });
    let presented = simulation.clients[0].presented.unwrap();
    let commit = |simulation: &mut Simulation,
                  by: Option<(MemberId, MemberEpoch)>,
                  partition: u32,
                  offset: u64,
                  expected: Option<u64>| {
        let at = TopicPartition { topic: TopicName::new("orders").unwrap(), partition: PartitionIndex::new(partition) };
        let next_offset = Offset::new(offset).unwrap();
        let expected = expected.map(|offset| Offset::new(offset).unwrap());
        let commits = [(
            id(),
            OffsetCommit { partition: at, next_offset, leader_epoch: None, metadata: String::new(), expected },
        )];
        let group = simulation.group.clone();
        let result = simulation
            .in_batch(|coordinator, batch| coordinator.commit_offsets(batch, (&group, by.as_ref()), &commits));
        result.map_err(|error| if let Error::Commit(error) = error { error } else { panic!("{error}") })
    };
    let own = || Some((member(0), presented));
    assert_eq!(commit(&mut simulation, own(), 1, 9, None), Ok(()));
    assert_eq!(commit(&mut simulation, own(), 1, 5, Some(9)), Ok(()));
    assert_eq!(commit(&mut simulation, own(), 1, 5, Some(9)), Ok(()), "a repeated request");
    assert!(matches!(commit(&mut simulation, own(), 1, 6, Some(9)), Err(CommitError::OffsetChanged { .. })));
    assert!(matches!(commit(&mut simulation, own(), 77, 1, None), Err(CommitError::NotAssigned { .. })));
    assert!(matches!(commit(&mut simulation, None, 1, 1, None), Err(CommitError::GroupNotEmpty { members: 1 })));
    let stale = MemberEpoch { epoch: presented.epoch + 1, ..presented };
    let fenced = commit(&mut simulation, Some((member(0), stale)), 1, 1, None);
    assert!(matches!(fenced, Err(CommitError::Member(MemberError::Fenced { .. }))));
}

/// A group is deleted when it had no members for the configured time. The time goes on over a failure of the
/// coordinator.
#[test]
fn unused_groups_expire() {
    const MINUTE: i64 = 60_000;
    let config = BTreeMap::from([("offsets.retention.minutes".to_owned(), "5".to_owned())]);
    let image = Arc::new(MetadataImage { config: Some(config), ..MetadataImage::clone(&image(1)) });
    let group = GroupId::new("g").unwrap();
    let begin = Instant::now();
    let at = |minute: u32| {
        CallBatch::new(begin + Duration::from_mins(minute.into()), Timestamp::from_millis(i64::from(minute) * MINUTE))
    };
    let mut log = Vec::new();
    let mut record =
        |batch: CallBatch| log.extend(super::plain(&batch).map(|(_, record)| (record.clone(), batch.wall)));
    let mut coordinator = GroupCoordinator::default();
    coordinator.begin(Arc::clone(&image), &mut at(0));
    let mut batch = at(0);
    let lasting = GroupSubscription { session_timeout_ms: 1_800_000, ..subscription(0) };
    coordinator.join(&mut batch, (&group, &member(0)), None, &lasting, &[]).unwrap();
    record(batch);
    let mut batch = at(10);
    coordinator.expire(&mut batch);
    assert!(coordinator.leave(&mut batch, &group, &member(0)), "a member keeps its group");
    record(batch);

    let mut next = GroupCoordinator::default();
    for (record, written) in &log {
        next.apply(group.clone(), record, *written);
    }
    next.begin(image, &mut at(14));
    next.expire(&mut at(14));
    assert_eq!(next.list().len(), 1);
    let mut batch = at(15);
    next.expire(&mut batch);
    assert_eq!((next.list().len(), batch.records.is_empty()), (0, false), "{:?}", batch.records);
}

/// A member expires after its session timeout. If the node was suspended, all timeouts restart.
#[test]
fn a_stalled_node_keeps_its_members() {
    let mut simulation = Simulation::new();
    simulation.act(Act::Join { member: 0, is_lost: false });
    simulation.now += Duration::from_secs(3_600);
    simulation.in_batch(|coordinator, batch| coordinator.expire(batch));
    simulation.act(Act::Pass { seconds: 44 });
    assert!(simulation.coordinator.groups[&simulation.group].subscriptions.contains_key(&member(0)));
    simulation.act(Act::Pass { seconds: 2 });
    assert_eq!(simulation.coordinator.groups[&simulation.group].subscriptions.len(), 0);
}

/// The end of an old connection does not shorten the time that a member has for the records of a later poll.
#[test]
fn only_the_last_call_counts() {
    let mut simulation = Simulation::new();
    simulation.act(Act::Join { member: 0, is_lost: false });
    let presented = simulation.clients[0].presented.unwrap();
    let calls = [simulation.call(0, presented, &[]).unwrap().call, simulation.call(0, presented, &[]).unwrap().call];
    let group = simulation.group.clone();
    let id = member(0);
    let timeouts = [(calls[1], MemberTimeout::Processing), (calls[0], MemberTimeout::Session { wait: Duration::ZERO })];
    for (call, timeout) in timeouts {
        simulation.in_batch(|coordinator, batch| coordinator.end_call(batch, &group, &id, call, timeout)).unwrap();
    }
    simulation.act(Act::Pass { seconds: 59 });
    assert!(simulation.call(0, presented, &[]).is_ok());
}

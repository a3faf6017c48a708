//! Tests timeouts, fencing and size limits for Kafka members.

use bytes::Bytes;
use tidegate_model::error::{Error, MemberError};
use tidegate_model::security::principal::Principal;
use tidegate_types::{GroupId, MemberId, PartitionIndex};

use super::{Held, REBALANCE_TIMEOUT, assignment, classic_join, full_heartbeat, joining};
use crate::groups::barrier::consumer_protocol::{ConsumerAssignment, ConsumerSubscription};
use crate::groups::kafka_calls::*;
use crate::groups::log_record::decode;
use crate::groups::tests::{Simulation, id, image};

fn named(member_id: &str, generation: i32) -> KafkaMember {
    KafkaMember { member_id: member_id.to_owned(), instance_id: None, generation }
}

fn pod(member_id: &str, generation: i32) -> KafkaMember {
    KafkaMember { instance_id: Some("pod".to_owned()), ..named(member_id, generation) }
}

fn first(count: u32) -> Held {
    (0..count).map(PartitionIndex::new).collect()
}

fn join_of(member: &KafkaMember) -> ClassicJoin {
    classic_join(member, &Held::new())
}

fn sync_of(member: KafkaMember, bytes: Bytes) -> KafkaCall {
    let assignments = [(MemberId::new(&member.member_id).unwrap(), bytes)].into();
    KafkaCall::Sync(ClassicSync { member, assignments, ..ClassicSync::default() })
}

impl Simulation {
    /// The member `a` leads generation 1, and has not assigned yet.
    fn completing(member: &KafkaMember) -> Self {
        let mut simulation = Self::new();
        simulation.ask(joining(join_of(member), "a")).unwrap();
        simulation.pass(3);
        simulation
    }

    fn stable(member: &KafkaMember) -> Self {
        let mut simulation = Self::completing(member);
        simulation.ask(sync_of(named("a", 1), assignment(&first(6)))).unwrap();
        simulation
    }

    fn joined(&mut self, reply: KafkaResult) -> ClassicJoined {
        match self.resolve(reply) {
            Ok(KafkaReply::Joined(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn beat(&mut self, member: &KafkaMember, owned: u32) -> Result<i32, MemberError> {
        match self.ask(KafkaCall::Consumer(full_heartbeat(member, &first(owned))))? {
            KafkaReply::Consumer(state) => Ok(state.epoch),
            other => panic!("{other:?}"),
        }
    }

    /// The errors of a plain and of a transactional commit.
    fn commits(&mut self, member: &KafkaMember, partition: u32) -> [Option<MemberError>; 2] {
        let at = [(id(), PartitionIndex::new(partition))];
        [false, true].map(|is_transactional| {
            match self.coordinator.check_kafka_commit(self.now, &self.group, member, is_transactional, at).err()? {
                Error::Member(error) => Some(error),
                other => panic!("{other}"),
            }
        })
    }

    /// Repeats a heartbeat. Its member must stay for the rebalance timeout, and no longer.
    fn outlast(&mut self, beat: &KafkaCall) {
        for _ in 0..REBALANCE_TIMEOUT.as_secs() / 30 {
            assert!(matches!(self.ask(beat.clone()), Ok(_) | Err(MemberError::Rebalancing)));
            self.pass(30);
        }
        assert!(matches!(self.ask(beat.clone()), Err(MemberError::Unknown(_))));
    }
}

#[test]
fn members_that_start_together_share_the_first_generation() {
    let mut simulation = Simulation::new();
    let [leader, ..] = [("c", ["x", "y"]), ("b", ["y", "x"]), ("a", ["y", "x"])].map(|(id, names)| {
        let mut join = join_of(&named("", 0));
        join.member.protocols = names.map(|name| ClassicProtocol { name: name.into(), metadata: name.into() }).into();
        simulation.pass(2);
        simulation.ask(joining(join, id))
    });
    assert_eq!(simulation.ask(joining(join_of(&named("", 0)), "d")).err(), Some(MemberError::InconsistentProtocol));

    simulation.pass(5);
    let joined = simulation.joined(leader);
    assert_eq!((joined.generation, joined.protocol.as_str()), (1, "y"));
    assert_eq!(Vec::from_iter(joined.members.iter().map(GenerationMember::metadata)), ["y"; 3]);
}

#[test]
fn an_assignment_leaves_only_after_its_record() {
    let mut simulation = Simulation::completing(&named("", 0));
    let reply = simulation.ask(sync_of(named("a", 1), "work".into()));
    assert!(matches!(&reply, Ok(KafkaReply::Later(later)) if later.is_empty()));
    assert!(matches!(simulation.resolve(reply), Ok(KafkaReply::Synced(it)) if it.assignment == "work"));
}

#[test]
fn heartbeats_do_not_hold_up_a_rebalance_for_ever() {
    let heartbeat = KafkaCall::Heartbeat(named("a", 1));
    Simulation::completing(&named("", 0)).outlast(&heartbeat);

    let mut simulation = Simulation::stable(&named("", 0));
    let waiting = simulation.ask(joining(join_of(&named("", 0)), "b"));
    simulation.outlast(&heartbeat);
    assert_eq!(simulation.joined(waiting).members.len(), 1, "a waiting member outlives its session timeout");

    let mut simulation = Simulation::new();
    simulation.beat(&named("a", 0), 0).unwrap();
    simulation.beat(&named("b", 0), 0).unwrap();
    simulation.outlast(&KafkaCall::Consumer(full_heartbeat(&named("a", 1), &first(6))));
}

#[test]
fn a_stalled_coordinator_expels_nobody() {
    let mut simulation = Simulation::completing(&named("", 0));
    simulation.now += REBALANCE_TIMEOUT;
    simulation.in_batch(|coordinator, batch| coordinator.expire(batch));
    simulation.pass(30);
    assert_eq!(simulation.state().member_count(), 1);
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    for (can_skip_assignment, leader) in [(true, "b"), (false, "a")] {
        let mut simulation = Simulation::stable(&pod("", 0));
        let reply = simulation.ask(joining(ClassicJoin { can_skip_assignment, ..join_of(&pod("", 0)) }, "b"));
        let joined = simulation.joined(reply);
        assert_eq!((joined.generation, joined.skips_assignment), (1, can_skip_assignment));
        assert_eq!(joined.leader.unwrap().as_str(), leader);

        simulation.replace_coordinator();
        let reply = simulation.ask(sync_of(pod("b", 1), Bytes::new()));
        assert!(
            matches!(simulation.resolve(reply), Ok(KafkaReply::Synced(it)) if it.assignment == assignment(&first(6)))
        );
        let old = pod("a", 1);
        assert_eq!(simulation.commits(&old, 0), [const { Some(MemberError::InstanceFenced) }; 2]);
        for call in [joining(join_of(&old), "c"), sync_of(old.clone(), Bytes::new()), KafkaCall::Heartbeat(old)] {
            assert_eq!(simulation.ask(call).err(), Some(MemberError::InstanceFenced));
        }
    }
}

#[test]
fn a_static_member_changes_its_protocol() {
    let mut simulation = Simulation::stable(&pod("", 0));
    assert_eq!(simulation.beat(&pod("b", 0), 0), Ok(2));
    assert!(matches!(simulation.beat(&pod("c", 0), 0), Err(MemberError::InstanceInUse { .. })));
    simulation.beat(&pod("b", ConsumerHeartbeat::STATIC_LEAVE), 0).unwrap();
    assert_eq!(simulation.beat(&pod("c", 0), 0), Ok(2));

    simulation.ask(joining(join_of(&pod("", 0)), "d")).unwrap();
    assert_eq!(simulation.beat(&pod("c", 2), 6), Err(MemberError::InstanceFenced));
    assert!(simulation.state().is_classic());
}

#[test]
fn commits_are_fenced() {
    use MemberError::{IllegalGeneration, Rebalancing, StaleEpoch, Unnamed};
    let mut simulation = Simulation::completing(&named("", 0));
    assert_eq!(simulation.commits(&named("a", 1), 0), [Some(Rebalancing), None]);
    assert_eq!(simulation.commits(&named("a", 0), 0), [const { Some(IllegalGeneration) }; 2]);
    assert_eq!(simulation.commits(&named("", -1), 0), [Some(Unnamed), None]);

    // The member gives up partition 5, and gets it back.
    let mut simulation = Simulation::new();
    for (member, owned) in [(named("a", 0), 0), (named("b", 0), 0), (named("a", 1), 3), (named("b", -1), 0)] {
        simulation.beat(&member, owned).unwrap();
    }
    assert_eq!(simulation.beat(&named("a", 2), 3), Ok(3));

    simulation.replace_coordinator();
    assert_eq!(simulation.commits(&named("a", 1), 0), [None, None]);
    assert_eq!(simulation.commits(&named("a", 3), 5), [None, None]);
    assert_eq!(simulation.commits(&named("a", 1), 5), [Some(StaleEpoch), Some(IllegalGeneration)]);
    assert_eq!(simulation.commits(&named("a", 4), 0), [Some(StaleEpoch), Some(IllegalGeneration)]);
    assert!(matches!(simulation.beat(&named("a", 1), 0), Err(MemberError::Fenced { .. })));
    assert!(simulation.state().offsets.is_empty(), "the client decides where it begins");
}

#[test]
fn an_assignor_with_its_own_data_keeps_its_group() {
    let mut simulation = Simulation::completing(&named("", 0));
    simulation.ask(sync_of(named("a", 1), Bytes::from_static(b"\0\0\0\0\0\0\0\0\0\x04data"))).unwrap();
    let before = simulation.state();
    assert_eq!(simulation.beat(&named("b", 0), 0), Err(MemberError::AssignedByClients));
    assert_eq!(simulation.state(), before);

    simulation.pass(45);
    assert_eq!(simulation.beat(&named("b", 0), 0), Ok(3));
}

/// Otherwise the removed member would treat its join as successful, and commit stale positions in other members'
/// partitions.
#[test]
fn an_expelled_member_learns_of_it_beside_other_protocols() {
    let mut simulation = Simulation::new();
    simulation.beat(&named("b", 0), 0).unwrap();
    let again = joining(classic_join(&named("expelled", 1), &first(3)), "new");
    assert!(matches!(simulation.ask(again), Err(MemberError::Unknown(_))));

    let reply = simulation.ask(joining(ClassicJoin { takes_offer: true, ..join_of(&named("", 0)) }, "new"));
    assert_eq!(simulation.joined(reply).member.as_str(), "new");
}

/// Only the topics of a subscription are authorized. Any other partition would show that it exists.
#[test]
fn a_conversion_assigns_only_subscribed_topics() {
    let mut without_topics = join_of(&named("", 0));
    without_topics.member.protocols[0].metadata = vec![0; 10].into();
    let mut simulation = Simulation::new();
    simulation.ask(joining(without_topics, "a")).unwrap();
    simulation.pass(3);
    simulation.ask(sync_of(named("a", 1), assignment(&first(9)))).unwrap();

    simulation.beat(&named("b", 0), 0).unwrap();
    let reply = simulation.ask(sync_of(named("a", 1), Bytes::new()));
    let nothing = ConsumerAssignment::encode(&[]);
    assert!(matches!(&reply, Ok(KafkaReply::Synced(it)) if it.assignment == nothing), "{reply:?}");
}

#[test]
fn the_log_can_end_within_a_conversion() {
    let mut whole = Simulation::stable(&named("", 0));
    let from = whole.log.len();
    whole.beat(&named("b", 0), 0).unwrap();
    whole.beat(&named("b", ConsumerHeartbeat::LEAVE), 0).unwrap();

    for end in from..=whole.log.len() {
        let mut simulation = Simulation::new();
        simulation.log = whole.log[..end].to_vec();
        simulation.replace_coordinator();
        let mut members = simulation.coordinator.describe(&simulation.group).unwrap().members;
        members.retain(|it| it.member.as_str() == "a");
        assert!(matches!(members.as_slice(), [a] if a.assignment.len() == 6), "{end}: {members:?}");
    }
}

#[test]
fn short_metadata_and_records_are_errors() {
    let metadata = classic_join(&named("", 0), &first(2)).member.protocols.remove(0).metadata;
    let is_read = |length: &usize| ConsumerSubscription::decode(&metadata[..*length], &image(6)).is_ok();
    assert_eq!(Vec::from_iter((0..=metadata.len()).filter(is_read)), [18, metadata.len()]);

    let (key, value) = Simulation::stable(&pod("", 0)).log.pop().unwrap();
    let value = value.unwrap();
    assert_eq!(key, b"\0\x02\0\x01g");
    assert!(value.starts_with(b"\0\x03\0\x08consumer\0\0\0\x01\0\x03own\0\x01a"));
    assert!((0..value.len()).all(|length| decode(&key, Some(&value[..length])).is_err()));
}

#[test]
fn groups_and_owners_are_bounded() {
    let mut large = join_of(&named("", 0));
    large.member.protocols[0].metadata = vec![0; 1 << 20].into();
    let mut simulation = Simulation::completing(&named("", 0));
    assert_eq!(simulation.ask(sync_of(named("a", 1), vec![0; 8 << 20].into())).err(), Some(MemberError::GroupFull));
    assert_eq!((0..9).filter(|number| simulation.ask(joining(large.clone(), &number.to_string())).is_ok()).count(), 7);

    // Metadata and partitions count, although the groups have no offsets.
    simulation.in_batch(|coordinator, batch| coordinator.refresh(image(10_000), batch));
    let consumer = KafkaCall::Consumer(full_heartbeat(&named("m", 0), &Held::new()));
    for (user, call, expected) in [("a", joining(large, "m"), 30), ("b", consumer, 17)] {
        let fits = |number: &u32| {
            let group = GroupId::new(&format!("{user}{number}")).unwrap();
            simulation
                .in_batch(|groups, batch| groups.decide_kafka(batch, &group, call.clone(), Principal::user(user)))
                .is_ok()
        };
        assert_eq!((0..40).filter(fits).count(), expected);
    }
}

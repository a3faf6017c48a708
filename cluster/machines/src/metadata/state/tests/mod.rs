//! Tests the effect of each command on the metadata.

mod configs;
mod controller;
mod log_reports;
mod model;
mod owners;
mod placement;
mod store;

use crate::metadata::stored_commands::{PUT_QUEUE, one_of_each};
use proptest::prelude::*;
use tidegate_model::metadata::history::HistoryChange;
use tidegate_model::metadata::image::{BoundEpochs, KafkaAddress, NodeProcess, NodeState};
use tidegate_types::producer_id::{CHECK_BITS, FIRST_ASSIGNED_EPOCH};
use tidegate_types::time::TimeBounds;
use tidegate_types::{ProducerSequence, Timestamp};
use uuid::Uuid;

use self::store::Store;
use super::*;

fn node(id: u64) -> NodeId {
    NodeId::new(id)
}

fn topic_id(id: u8) -> TopicId {
    TopicId::new(Uuid::from_u128(u128::from(id)))
}

fn partition_key(topic: u8, index: u32) -> MetadataKey {
    MetadataKey::Partition(topic_id(topic), PartitionIndex::new(index))
}

fn init() -> Command {
    Command::InitCluster {
        cluster_id: ClusterId::new(Uuid::from_u128(1)),
        secret: ClusterSecret::new([1; 32]),
        version: 1,
    }
}

fn register(id: u64) -> Command {
    register_process(id, 0)
}

fn register_process(id: u64, process: u128) -> Command {
    Command::RegisterNode {
        node_id: node(id),
        client_address: format!("host{id}:8080"),
        peer_address: None,
        rack: None,
        directory_id: Uuid::from_u128(u128::from(id)),
        process: NodeProcess::new(Uuid::from_u128(process)),
    }
}

fn create(id: u8, name: &str, assignments: &[&[u64]]) -> Command {
    Command::CreateTopic {
        id: topic_id(id),
        name: TopicName::new(name).unwrap(),
        created_at: Timestamp::from_millis(5),
        assignments: assignments.iter().map(|replicas| replicas.iter().copied().map(node).collect()).collect(),
        replication_factor: 1,
        overrides: BTreeMap::from([("retention.ms".to_owned(), "-1".to_owned())]),
        saved_id: None,
        owner: None,
    }
}

fn alter(id: u8, partition_count: u32, added: &[&[u64]], set: &[(&str, &str)], unset: &[&str]) -> Command {
    Command::AlterTopic {
        id: topic_id(id),
        partition_count,
        added: added.iter().map(|replicas| replicas.iter().copied().map(node).collect()).collect(),
        added_at: None,
        ends: Vec::new(),
        set: set.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        unset: unset.iter().map(|name| (*name).to_owned()).collect(),
    }
}

fn delete(id: u8) -> Command {
    Command::DeleteTopic { id: topic_id(id) }
}

/// The state after these commands, which are the entries 1, 2, 3 … Each of them must be accepted. A node that
/// registers is put online in the same entry.
fn after(commands: &[Command]) -> MetadataState {
    let mut state = MetadataState::default();
    for (index, command) in (1..).zip(commands) {
        assert_eq!(state.apply(index, command).outcome, CommandResult::Done { version: index }, "{command:?}");
        if let Command::RegisterNode { node_id, .. } = *command {
            let unfence = Command::UnfenceNode { node_id, since: index, lost: Vec::new(), failed: Vec::new() };
            assert_eq!(state.apply(index, &unfence).outcome, CommandResult::Done { version: index });
        }
    }
    state
}

fn refusal_of(commands: &[Command], last: &Command) -> CommandRejection {
    let mut state = after(commands);
    let before = state.clone();
    let applied = state.apply(99, last);
    assert_eq!((&state, &applied.changed), (&before, &vec![]), "a refused command changes nothing: {last:?}");
    match applied.outcome {
        CommandResult::Refused(refusal) => refusal,
        CommandResult::Done { .. } => panic!("should be refused: {last:?}"),
    }
}

/// A new topic is as its command says: the first replica leads, all replicas are in sync, and the configs are typed.
#[test]
fn a_topic_is_made_as_told() {
    let state = after(&[init(), register(1), register(2), create(1, "a", &[&[2, 1], &[1]])]);
    let topic = state.image().topic("a").unwrap();
    assert_eq!((topic.id, topic.partition_count(), topic.config.retention_ms), (topic_id(1), 2, None));
    let expected = PartitionState {
        partition_epoch: 0,
        eligible: Vec::new(),
        moving: None,
        election: Default::default(),
        replicas: vec![node(2), node(1)],
        in_sync: vec![node(2), node(1)],
        leader: Some(node(2)),
        leader_epoch: LeaderEpoch::ZERO,
    };
    assert_eq!(*topic.partitions[0], expected);
    assert_eq!(state.image().nodes[&node(2)].broker_epoch, 3);
}

/// A command that the state does not allow is rejected with the right reason and changes nothing.
#[test]
fn what_cannot_be_is_refused() {
    let base = [init(), register(1), create(1, "a", &[&[1]])];
    for (command, expected) in [
        (init(), CommandRejection::ClusterExists),
        (create(2, "a", &[&[1]]), CommandRejection::TopicExists),
        (create(1, "b", &[&[1]]), CommandRejection::TopicExists),
        (create(2, "b", &[&[7]]), CommandRejection::UnknownNode { node_id: node(7) }),
        (create(2, "b", &[]), CommandRejection::BadAssignment),
        (create(2, "b", &[&[1], &[]]), CommandRejection::BadAssignment),
        (create(2, "b", &[&[1, 1]]), CommandRejection::BadAssignment),
        (alter(2, 1, &[], &[], &[]), CommandRejection::TopicNotFound),
        (alter(1, 2, &[&[1]], &[("retention.ms", "1")], &[]), CommandRejection::PartitionsChanged { actual: 1 }),
        (alter(1, 1, &[&[7]], &[("retention.ms", "1")], &[]), CommandRejection::UnknownNode { node_id: node(7) }),
        (delete(2), CommandRejection::TopicNotFound),
    ] {
        assert_eq!(refusal_of(&base, &command), expected, "{command:?}");
    }
    assert_eq!(
        refusal_of(&[register(1), create(1, "a", &[&[1]]), delete(1)], &delete(1)),
        CommandRejection::TopicNotFound
    );
}

/// New partitions follow the existing ones, which do not change. Configs are set and reset.
#[test]
fn a_topic_is_altered_as_told() {
    let base = [register(1), create(1, "a", &[&[1]])];
    let state =
        after(&[&base[..], &[alter(1, 1, &[&[1], &[1]], &[("segment.bytes", "1048576")], &["retention.ms"])]].concat());
    let topic = state.image().topic("a").unwrap();
    assert_eq!(
        (topic.partition_count(), topic.config.segment_bytes, topic.config.retention_ms),
        (3, 1_048_576, Some(604_800_000))
    );
    assert_eq!(topic.overrides, BTreeMap::from([("segment.bytes".to_owned(), "1048576".to_owned())]));
    assert_eq!(topic.partitions[0], after(&base).image().topic("a").unwrap().partitions[0]);
    // If only configs change, the number of partitions that the proposer has seen does not matter.
    let state = after(&[&base[..], &[alter(1, 77, &[], &[("retention.ms", "9")], &[])]].concat());
    assert_eq!(state.image().topic("a").unwrap().config.retention_ms, Some(9));
}

/// After a topic was deleted, its name can be used for another topic.
#[test]
fn a_deleted_name_is_free() {
    let state = after(&[register(1), create(1, "a", &[&[1]]), delete(1), create(2, "a", &[&[1]])]);
    assert_eq!(state.image().topic("a").unwrap().id, topic_id(2));
    assert_eq!((state.record(&MetadataKey::Topic(topic_id(1))), state.keys().len()), (None, 3));
}

/// A config that a newer version has set stays stored. This version uses its default.
#[test]
fn configs_of_newer_versions_are_kept() {
    let newer = alter(1, 1, &[], &[("retention.moons", "3"), ("retention.ms", "soon"), ("flush.messages", "5")], &[]);
    let state = after(&[register(1), create(1, "a", &[&[1]]), newer]);
    let topic = state.image().topic("a").unwrap();
    assert_eq!(topic.overrides["retention.moons"], "3");
    assert_eq!((topic.config.flush_records, topic.config.retention_ms), (5, Some(604_800_000)));
    let again = MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap();
    assert_eq!(again, state);
}

/// An image does not change when the state does, and both share the topics that have not changed.
#[test]
fn images_are_immutable_and_share_topics() {
    let mut state = after(&[register(1), create(1, "a", &[&[1]]), create(2, "b", &[&[1]])]);
    let seen = Arc::clone(state.image());
    let applied = state.apply(4, &delete(2));
    assert_eq!(applied.changed, [MetadataKey::Cluster, MetadataKey::Topic(topic_id(2)), partition_key(2, 0)]);
    assert!(seen.topic("b").is_some() && state.image().topic("b").is_none());
    assert!(Arc::ptr_eq(seen.topic("a").unwrap(), state.image().topic("a").unwrap()));
}

/// The stored form of the state does not change, neither as records nor as a snapshot.
#[test]
fn the_state_keeps_its_bytes() {
    let commands: Vec<_> = one_of_each().into_iter().map(|(command, _)| command).collect();
    let state = after(&commands[..4]);
    let cluster = r#"{"cluster_id":"00000000-0000-0000-0000-000000000001","secret":[7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7],"version":1}"#;
    let node_record = r#"{"node_id":1,"client_address":"127.0.0.1:8080","peer_address":"127.0.0.1:8081","rack":"a","directory_id":"00000000-0000-0000-0000-000000000003","broker_epoch":2,"process":{"id":"00000000-0000-0000-0000-000000000004","after_clean_stop":false,"roles":{"broker":true,"controller":true},"versions":{"min":1,"max":1},"release":"0.1.0"},"since":2}"#;
    let partition = r#"{"replicas":[1],"in_sync":[1],"leader":1,"leader_epoch":0}"#;
    let topic = r#"{"id":"00000000-0000-0000-0000-000000000002","name":"flights","created_at":1700000000000,"replication_factor":1,"partition_count":3,"overrides":{"segment.bytes":"1048576"}}"#;
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    let keys = state.keys();
    assert_eq!(keys[..3], [MetadataKey::Cluster, MetadataKey::Node(node(1)), MetadataKey::Topic(topic_id(2))]);
    assert_eq!(keys[3..], [0, 1, 2].map(|index| partition_key(2, index)));
    assert_eq!(text(state.record(&MetadataKey::Cluster).unwrap()), format!("\x01{cluster}"));
    assert_eq!(text(state.record(&MetadataKey::Node(node(1))).unwrap()), format!("\x01{node_record}"));
    assert_eq!(text(state.record(&MetadataKey::Topic(topic_id(2))).unwrap()), format!("\x01{topic}"));
    assert_eq!(text(state.record(&partition_key(2, 1)).unwrap()), format!("\x01{partition}"));
    let topic = format!(r#"{{"topic":{topic},"partitions":[{partition},{partition},{partition}]}}"#);
    let snapshot = format!("\x01{{\"cluster\":{cluster},\"nodes\":[{node_record}],\"topics\":[{topic}]}}");
    assert_eq!(text(MetadataState::snapshot_of(state.image())), snapshot);
    assert_eq!(MetadataState::from_snapshot(snapshot.as_bytes()), Ok(state));
}

/// No number is claimed twice. Each binding of a name has the epoch after its last one, also if the name was unbound.
/// Two names never share an id.
#[test]
fn producers_get_ids_and_epochs_once() {
    let mut state = after(&[init()]);
    let mut index = 10;
    let mut apply = |command: Command| {
        index += 1;
        state.apply(index, &command).outcome
    };
    let id = |number: i64| number << CHECK_BITS | 77;
    let claim = |first, count| Command::ClaimProducerIds { first, count };
    let bind =
        |name: &str, number, epoch| Command::BindProducer { name: name.to_owned(), producer_id: id(number), epoch };
    let unbind = |name: &str, retired_epoch| Command::UnbindProducer { name: name.to_owned(), retired_epoch };
    let is_done = |outcome| matches!(outcome, CommandResult::Done { .. });
    const FIRST: i64 = FIRST_ASSIGNED_EPOCH;
    assert_eq!(
        apply(bind("a", 1, FIRST)),
        CommandResult::Refused(CommandRejection::ProducerChanged),
        "the id is not claimed"
    );
    assert!(is_done(apply(claim(0, 1_000))));
    assert_eq!(apply(claim(0, 1_000)), CommandResult::Refused(CommandRejection::ProducerIdsClaimed { next: 1_000 }));
    assert!(is_done(apply(claim(1_000, 1_000))));
    for (number, nth, done) in [
        (5, -1, false),
        (5, 1, false),
        (0, 0, false),
        (5, 0, true),
        (5, 0, false),
        (5, 2, false),
        (6, 1, false),
        (5, 1, true),
    ] {
        assert_eq!(is_done(apply(bind("a", number, FIRST + nth))), done, "{number} {nth}");
    }
    assert!(!is_done(apply(bind("b", 5, FIRST))), "it is the id of another name");
    assert!(!is_done(apply(unbind("a", FIRST))), "it has had a later epoch");
    assert!(is_done(apply(unbind("a", FIRST + 1))) && !is_done(apply(unbind("a", FIRST + 1))));
    assert!(
        !is_done(apply(bind("a", 7, FIRST))) && !is_done(apply(bind("b", 7, FIRST))),
        "clients with these epochs may still exist"
    );
    for epoch in FIRST + 2..2 * FIRST {
        assert!(is_done(apply(bind("a", 7, epoch))));
    }
    assert!(!is_done(apply(bind("a", 7, 2 * FIRST))), "batches would have the first epoch of the id again");
    assert!(is_done(apply(bind("a", 8, 2 * FIRST))) && is_done(apply(bind("a", 8, 2 * FIRST + 1))));
}

/// A binding fences the clients that use the name with an earlier epoch, or with one that they chose themselves, and no
/// others.
#[test]
fn bindings_fence_by_what_stands_in_batches() {
    let mut state = after(&[init(), Command::ClaimProducerIds { first: 0, count: 9 }]);
    let bind =
        |number: i64, epoch| Command::BindProducer { name: "a".to_owned(), producer_id: number << CHECK_BITS, epoch };
    let named = state.image().secret.unwrap().id_of_name("a");
    let fence = |state: &MetadataState, id, epoch| {
        state.image().producers.bound_epochs().fence(ProducerSequence { id, epoch, sequence: 0 })
    };
    assert_eq!(fence(&state, named, 7), None);
    for epoch in [FIRST_ASSIGNED_EPOCH, FIRST_ASSIGNED_EPOCH + 1] {
        assert!(matches!(state.apply(9, &bind(5, epoch)).outcome, CommandResult::Done { .. }));
    }
    for state in [&state, &MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap()] {
        assert_eq!([0, i16::MAX].map(|epoch| fence(state, named, epoch)), [Some(FIRST_ASSIGNED_EPOCH + 1); 2]);
        assert_eq!(
            [0, 1, 2].map(|epoch| fence(state, 5 << CHECK_BITS, epoch)),
            [Some(FIRST_ASSIGNED_EPOCH + 1), None, None]
        );
    }
    let unbind = Command::UnbindProducer { name: "a".to_owned(), retired_epoch: FIRST_ASSIGNED_EPOCH + 1 };
    assert!(matches!(state.apply(10, &unbind).outcome, CommandResult::Done { .. }));
    assert_eq!((fence(&state, named, 7), state.image().producers.bound_epochs()), (None, &BoundEpochs::default()));
}

fn configure(set: &[(&str, &str)], unset: &[&str]) -> Command {
    Command::AlterClusterConfig {
        set: set.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        unset: unset.iter().map(|name| (*name).to_owned()).collect(),
    }
}

/// A config of the cluster applies to every topic without a value of its own, existing topics included, until it is
/// reset. Topics whose configs do not change are shared, not copied.
#[test]
fn topics_follow_the_clusters_configs() {
    let own = alter(2, 1, &[], &[("segment.bytes", "1048576")], &["retention.ms"]);
    let free = alter(1, 1, &[], &[], &["retention.ms"]);
    let seed = Command::SeedClusterConfig { config: BTreeMap::from([("num.partitions".to_owned(), "4".to_owned())]) };
    let base = [
        init(),
        register(1),
        create(1, "a", &[&[1]]),
        free,
        create(2, "b", &[&[1]]),
        own,
        create(3, "c", &[&[1]]),
        seed.clone(),
    ];
    let mut state = after(&base);
    assert_eq!(state.image().default_partitions(), 4);
    let before = Arc::clone(state.image());
    let retention =
        |state: &MetadataState| ["a", "b", "c"].map(|name| state.image().topic(name).unwrap().config.retention_ms);
    assert_eq!(
        state.apply(20, &configure(&[("log.retention.ms", "7"), ("log.segment.bytes", "2097152")], &[])).changed,
        [MetadataKey::Cluster]
    );
    assert_eq!(retention(&state), [Some(7), Some(7), None], "c has its own");
    assert_eq!(state.image().topic("b").unwrap().config.segment_bytes, 1_048_576);
    let after_restart = MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap();
    assert_eq!(after_restart, state);
    assert_eq!(refusal_of(&base, &seed), CommandRejection::ClusterConfigExists);
    assert_eq!(refusal_of(&[], &configure(&[], &[])), CommandRejection::ClusterNotFound);
    assert!(matches!(
        state.apply(21, &configure(&[], &["log.retention.ms", "log.segment.bytes"])).outcome,
        CommandResult::Done { .. }
    ));
    assert_eq!(retention(&state), [Some(604_800_000), Some(604_800_000), None]);
    let only_partitions = Arc::clone(state.image());
    assert!(matches!(state.apply(22, &configure(&[("num.partitions", "5")], &[])).outcome, CommandResult::Done { .. }));
    assert!(Arc::ptr_eq(only_partitions.topic("a").unwrap(), state.image().topic("a").unwrap()));
    assert_eq!((before.default_partitions(), state.image().default_partitions()), (4, 5));
}

fn any_command() -> impl Strategy<Value = Command> {
    let replicas = || prop::collection::vec(prop::collection::vec(0u64..4, 0..3), 0..4);
    let nodes =
        |ids: Vec<Vec<u64>>| ids.into_iter().map(|ids| ids.into_iter().map(node).collect()).collect::<Vec<Vec<_>>>();
    let name = prop::sample::select(vec!["retention.ms", "segment.bytes", "retention.moons"]);
    prop_oneof![
        Just(init()),
        (0u64..4, 0u128..3).prop_map(|(id, process)| register_process(id, process)),
        (0u8..6, prop::sample::select(vec!["a", "b", "c"]), replicas()).prop_map(move |(id, name, ids)| {
            match create(id, name, &[]) {
                Command::CreateTopic { id, name, created_at, replication_factor, overrides, .. } => {
                    Command::CreateTopic {
                        id,
                        name,
                        created_at,
                        assignments: nodes(ids),
                        replication_factor,
                        overrides,
                        saved_id: None,
                        owner: None,
                    }
                }
                other => other,
            }
        }),
        (0u8..6, 0u32..6, replicas(), name.clone(), -2i64..3, name).prop_map(
            move |(id, partition_count, ids, set, value, unset)| {
                let now = Timestamp::from_millis(value);
                Command::AlterTopic {
                    id: topic_id(id),
                    partition_count,
                    added: nodes(ids),
                    added_at: Some(TimeBounds { earliest: now, latest: now }),
                    ends: Vec::new(),
                    set: BTreeMap::from([(set.to_owned(), value.to_string())]),
                    unset: BTreeSet::from([unset.to_owned()]),
                }
            }
        ),
        (0u8..6).prop_map(delete),
        (0u64..4, any::<bool>()).prop_map(|(id, drained)| Command::DrainNode { node_id: node(id), drained }),
        (0u64..4).prop_map(|id| Command::RecoverFrom { node_id: node(id) }),
        (0u64..4).prop_map(|id| Command::RaiseLeaderEpochs { leader: node(id), above: LeaderEpoch::new(3) }),
        (0i64..9_000).prop_map(|now| Command::AgeLeaderEpochs { now: Timestamp::from_millis(now) }),
        prop::sample::select(vec!["1", "-1", "soon"])
            .prop_map(|value| configure(&[("log.retention.ms", value)], &["log.segment.bytes"])),
        Just(configure(&[("log.segment.bytes", "1048576")], &["log.retention.ms"])),
        Just(Command::SeedClusterConfig { config: BTreeMap::from([("log.roll.ms".to_owned(), "5".to_owned())]) }),
        (0i64..40, 0u32..20).prop_map(|(first, count)| Command::ClaimProducerIds { first, count }),
        (
            0u8..3,
            0i64..30,
            prop::sample::select(vec![1, FIRST_ASSIGNED_EPOCH, FIRST_ASSIGNED_EPOCH, FIRST_ASSIGNED_EPOCH + 1])
        )
            .prop_map(|(name, producer_id, epoch)| Command::BindProducer {
                name: format!("p{name}"),
                producer_id: producer_id << CHECK_BITS,
                epoch
            }),
        (0u8..3, FIRST_ASSIGNED_EPOCH..FIRST_ASSIGNED_EPOCH + 3)
            .prop_map(|(name, retired_epoch)| Command::UnbindProducer { name: format!("p{name}"), retired_epoch }),
    ]
}

proptest! {
    /// The whole log, a snapshot with the rest of the log, and the records of all changes lead to the same state, and
    /// each command has the same result.
    #[test]
    fn every_way_leads_to_the_same_state(
        commands in prop::collection::vec(any_command(), 0..60),
        cut: prop::sample::Index,
    ) {
        let cut = cut.index(commands.len() + 1);
        let mut straight = after(&[init(), register(0), register(1)]);
        let mut resumed = straight.clone();
        let mut store = Store::of(&straight);
        for (index, command) in commands.iter().enumerate() {
            if index == cut {
                resumed = MetadataState::from_snapshot(&MetadataState::snapshot_of(resumed.image())).unwrap();
            }
            let index = 4 + u64::try_from(index).unwrap();
            let applied = straight.apply(index, command);
            prop_assert_eq!(&resumed.apply(index, command), &applied);
            store.write(&straight, applied.changed);
        }
        prop_assert_eq!(&resumed, &straight);
        store.check();
    }
}

/// A Kafka address belongs to one registration, and is stored.
#[test]
fn a_kafka_address_ends_with_its_registration() {
    let address = KafkaAddress { host: "::1".to_owned(), port: 9092 };
    let advertise = Command::AdvertiseKafka { node_id: node(1), broker_epoch: 2, address };
    let snapshot = MetadataState::snapshot_of(after(&[init(), register(1), advertise.clone()]).image());
    let mut state = MetadataState::from_snapshot(&snapshot).unwrap();
    assert_eq!(state.image().nodes[&node(1)].kafka_address.as_ref().unwrap().to_string(), "[::1]:9092");

    let _ = state.apply(4, &register_process(1, 1));
    assert_eq!(state.apply(5, &advertise).outcome, CommandResult::Refused(CommandRejection::NodeChanged));
    assert_eq!(state.image().nodes[&node(1)].kafka_address, None);
}

/// A restored topic is found only by its saved id. A new topic with its name does not inherit that id.
#[test]
fn topics_are_found_by_their_public_id() {
    let restore =
        Command::AlterHistory { id: topic_id(1), change: HistoryChange::BeginRestore { saved_id: topic_id(9) } };
    let commands = [init(), register(1), create(1, "t", &[&[1]]), restore, delete(1), create(2, "t", &[&[1]])];

    for (applied, expected) in [(3, 1), (4, 9), (6, 2)] {
        let state = after(&commands[..applied]);
        let found: Vec<_> = (0..10).filter(|id| state.image().topic_by_id(topic_id(*id)).is_some()).collect();
        assert_eq!(found, [expected]);
    }
}

/// A topic begins above the leader epochs of a deleted topic with its name, also in partitions that are added later.
#[test]
fn a_name_never_uses_a_leader_epoch_again() {
    let state = after(&[
        init(),
        register(1),
        create(1, "t", &[&[1]]),
        Command::RaiseLeaderEpochs { leader: node(1), above: LeaderEpoch::new(40) },
        delete(1),
    ]);
    let mut state = MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap();
    for command in [create(2, "t", &[&[1]]), alter(2, 1, &[&[1]], &[], &[]), create(3, "u", &[&[1]])] {
        let _ = state.apply(9, &command);
    }

    let partitions = state.image().topics.values().flat_map(|topic| &topic.partitions);
    assert_eq!(Vec::from_iter(partitions.map(|partition| partition.leader_epoch.get())), [42, 42, 0]);
}

#[test]
fn a_topic_cannot_grow_beyond_the_room_of_its_queues() {
    let mut state = after(&[init(), register(1), create(1, "t", &[&[1]])]);
    let Ok(Command::PutQueue(mut queue)) = serde_json::from_str(PUT_QUEUE) else { panic!("no queue") };
    for number in 0..1_100 {
        queue.name = tidegate_types::GroupId::new(&format!("q{number}")).unwrap();
        state.insert_queue(*queue.clone());
    }

    let mut grow = |added| state.apply(9, &alter(1, 1, &vec![&[1][..]; added], &[], &[])).outcome;
    assert_eq!(grow(1_700), CommandResult::Refused(CommandRejection::TooManyQueuePartitions));
    assert_eq!(grow(1_000), CommandResult::Done { version: 9 });
}

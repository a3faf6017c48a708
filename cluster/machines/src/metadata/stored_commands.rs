//! Tests that the encoding of each command is stable, because the Raft log stores these bytes.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::metadata::command::*;
use tidegate_model::metadata::node::NodeProcess;
use tidegate_model::metadata::secret::ClusterSecret;
use tidegate_types::*;
use uuid::Uuid;

use super::codec::{decode, encode};

/// One command of each kind, with all fields.
pub(super) fn one_of_each() -> Vec<(Command, &'static str)> {
    let node = NodeId::new;
    let id = TopicId::new(Uuid::from_u128(2));
    let text = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let cluster_id = ClusterId::new(Uuid::from_u128(1));
    vec![
        (
            Command::InitCluster { cluster_id, secret: ClusterSecret::new([7; 32]), version: 1 },
            r#"{"init_cluster":{"cluster_id":"00000000-0000-0000-0000-000000000001","secret":[7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7],"version":1}}"#,
        ),
        (
            Command::RegisterNode {
                node_id: node(1),
                client_address: "127.0.0.1:8080".to_owned(),
                peer_address: Some("127.0.0.1:8081".to_owned()),
                rack: Some("a".to_owned()),
                directory_id: Uuid::from_u128(3),
                process: NodeProcess { release: "0.1.0".to_owned(), ..NodeProcess::new(Uuid::from_u128(4)) },
            },
            r#"{"register_node":{"node_id":1,"client_address":"127.0.0.1:8080","peer_address":"127.0.0.1:8081","rack":"a","directory_id":"00000000-0000-0000-0000-000000000003","process":{"id":"00000000-0000-0000-0000-000000000004","after_clean_stop":false,"roles":{"broker":true,"controller":true},"versions":{"min":1,"max":1},"release":"0.1.0"}}}"#,
        ),
        (
            Command::CreateTopic {
                id,
                name: TopicName::new("flights").unwrap(),
                created_at: Timestamp::from_millis(1_700_000_000_000),
                assignments: vec![vec![node(1)], vec![node(1)]],
                replication_factor: 1,
                overrides: BTreeMap::from([text("retention.ms", "-1")]),
                saved_id: None,
                owner: None,
            },
            r#"{"create_topic":{"id":"00000000-0000-0000-0000-000000000002","name":"flights","created_at":1700000000000,"assignments":[[1],[1]],"replication_factor":1,"overrides":{"retention.ms":"-1"}}}"#,
        ),
        (
            Command::AlterTopic {
                id,
                partition_count: 2,
                added: vec![vec![node(1)]],
                added_at: None,
                ends: Vec::new(),
                set: BTreeMap::from([text("segment.bytes", "1048576")]),
                unset: BTreeSet::from(["retention.ms".to_owned()]),
            },
            r#"{"alter_topic":{"id":"00000000-0000-0000-0000-000000000002","partition_count":2,"added":[[1]],"set":{"segment.bytes":"1048576"},"unset":["retention.ms"]}}"#,
        ),
        (Command::DeleteTopic { id }, r#"{"delete_topic":{"id":"00000000-0000-0000-0000-000000000002"}}"#),
        (Command::ClaimProducerIds { first: 1000, count: 500 }, r#"{"claim_producer_ids":{"first":1000,"count":500}}"#),
        (
            Command::BindProducer { name: "meter-7".to_owned(), producer_id: 1001, epoch: 3 },
            r#"{"bind_producer":{"name":"meter-7","producer_id":1001,"epoch":3}}"#,
        ),
        (
            Command::UnbindProducer { name: "meter-7".to_owned(), retired_epoch: 3 },
            r#"{"unbind_producer":{"name":"meter-7","retired_epoch":3}}"#,
        ),
        (
            Command::SeedClusterConfig { config: BTreeMap::from([text("num.partitions", "4")]) },
            r#"{"seed_cluster_config":{"config":{"num.partitions":"4"}}}"#,
        ),
        (
            Command::AlterClusterConfig {
                set: BTreeMap::from([text("log.retention.ms", "86400000")]),
                unset: BTreeSet::from(["num.partitions".to_owned()]),
            },
            r#"{"alter_cluster_config":{"set":{"log.retention.ms":"86400000"},"unset":["num.partitions"]}}"#,
        ),
    ]
}

/// The commands about nodes and partitions.
const OF_CONTROLLER: [&str; 15] = [
    r#"{"register_node":{"node_id":1,"client_address":"h:1","directory_id":"00000000-0000-0000-0000-000000000003","process":{"id":"00000000-0000-0000-0000-000000000004","boot_id":"b","after_clean_stop":true,"roles":{"broker":true,"controller":false},"versions":{"min":1,"max":2},"release":"0.1.0"}}}"#,
    r#"{"finalize_version":{"version":2}}"#,
    r#"{"unfence_node":{"node_id":1,"since":7,"lost":[["00000000-0000-0000-0000-000000000002",0]],"failed":[["00000000-0000-0000-0000-000000000002",1]]}}"#,
    r#"{"fence_node":{"node_id":1,"since":8}}"#,
    r#"{"stop_node":{"node_id":1,"broker_epoch":7}}"#,
    r#"{"drain_node":{"node_id":1,"drained":true}}"#,
    r#"{"unregister_node":{"node_id":1}}"#,
    r#"{"alter_in_sync":{"changes":[{"partition":["00000000-0000-0000-0000-000000000002",0],"partition_epoch":3,"leaving":[2],"joining":[[3,9]]}]}}"#,
    r#"{"resign":{"partitions":[[["00000000-0000-0000-0000-000000000002",0],4]]}}"#,
    r#"{"elect_leaders":{"kind":"preferred"}}"#,
    r#"{"elect_leaders":{"kind":"unclean","partitions":[["00000000-0000-0000-0000-000000000002",0]]}}"#,
    r#"{"reassign":{"moves":[[["00000000-0000-0000-0000-000000000002",0],[2,3]]],"throttle":1024}}"#,
    r#"{"cancel_reassignment":{"id":12}}"#,
    r#"{"cancel_moves":{"partitions":[["00000000-0000-0000-0000-000000000002",0]]}}"#,
    r#"{"advertise_kafka":{"node_id":1,"broker_epoch":7,"address":{"host":"h","port":9092}}}"#,
];

/// Reads a command and writes it again, which must give the same bytes.
#[track_caller]
fn assert_keeps_bytes(json: &str) {
    let command: Command = serde_json::from_str(json).unwrap();
    assert_eq!(serde_json::to_string(&command).unwrap(), json);
}

/// The stored form of the commands about nodes and partitions does not change.
#[test]
fn commands_of_the_controller_keep_their_bytes() {
    OF_CONTROLLER.into_iter().for_each(assert_keeps_bytes);
}

/// The stored form of commands does not change.
#[test]
fn commands_keep_their_bytes() {
    for (command, json) in one_of_each() {
        let expected = [b"\x01", json.as_bytes()].concat();
        assert_eq!(String::from_utf8_lossy(&encode(&command)), String::from_utf8_lossy(&expected));
        assert_eq!(decode::<Command>("a command", &expected), Ok(command));
    }
}

/// Unknown fields of a newer version are ignored. An unknown command is an error, because skipping it would make the
/// states of the nodes differ.
#[test]
fn newer_fields_are_ignored_and_newer_commands_are_not() {
    let newer = b"\x01{\"delete_topic\":{\"id\":\"00000000-0000-0000-0000-000000000002\",\"reason\":\"old\"}}";
    let expected = Command::DeleteTopic { id: TopicId::new(Uuid::from_u128(2)) };
    assert_eq!(decode::<Command>("a command", newer), Ok(expected));
    assert!(decode::<Command>("a command", b"\x01{\"split_topic\":{}}").is_err());
}

/// The encoding of results does not change.
#[test]
fn outcomes_keep_their_bytes() {
    for (outcome, json) in [
        (CommandResult::Done { version: 5 }, r#"{"done":{"version":5}}"#),
        (CommandResult::Refused(CommandRejection::ClusterExists), r#"{"refused":"cluster_exists"}"#),
        (CommandResult::Refused(CommandRejection::TopicExists), r#"{"refused":"topic_exists"}"#),
        (CommandResult::Refused(CommandRejection::TopicNotFound), r#"{"refused":"topic_not_found"}"#),
        (
            CommandResult::Refused(CommandRejection::PartitionsChanged { actual: 3 }),
            r#"{"refused":{"partitions_changed":{"actual":3}}}"#,
        ),
        (
            CommandResult::Refused(CommandRejection::UnknownNode { node_id: NodeId::new(4) }),
            r#"{"refused":{"unknown_node":{"node_id":4}}}"#,
        ),
        (
            CommandResult::Refused(CommandRejection::ProducerIdsClaimed { next: 7 }),
            r#"{"refused":{"producer_ids_claimed":{"next":7}}}"#,
        ),
        (CommandResult::Refused(CommandRejection::ProducerChanged), r#"{"refused":"producer_changed"}"#),
        (CommandResult::Refused(CommandRejection::TooManyProducers), r#"{"refused":"too_many_producers"}"#),
        (CommandResult::Refused(CommandRejection::BadAssignment), r#"{"refused":"bad_assignment"}"#),
        (CommandResult::Refused(CommandRejection::ClusterNotFound), r#"{"refused":"cluster_not_found"}"#),
        (CommandResult::Refused(CommandRejection::ClusterConfigExists), r#"{"refused":"cluster_config_exists"}"#),
    ] {
        assert_eq!(serde_json::to_string(&outcome).unwrap(), json);
        assert_eq!(serde_json::from_str::<CommandResult>(json).unwrap(), outcome);
    }
}

/// The serialized form of the commands that restore backups or change a topic's history does not change.
#[test]
fn commands_of_histories_keep_their_bytes() {
    for json in [
        r#"{"create_topic":{"id":ID,"name":"t","created_at":1,"assignments":[[1]],"replication_factor":1,"saved_id":ID}}"#,
        r#"{"alter_history":{"id":ID,"change":{"begin_restore":{"saved_id":ID}}}}"#,
        r#"{"alter_history":{"id":ID,"change":{"finish_restore":{"logs":[{"id":ID,"partitions":[{"end":9,"epochs":[{"epoch":0,"end":4}]}]}],"removed":{"0":{"tombstone_horizon":3,"holes":[{"start":5,"end":7}]}},"growth":[{"partitions":1,"until":2,"ends":[3]}]}}}}"#,
        r#"{"alter_history":{"id":ID,"change":{"remove_tombstones":{"partition":0,"last":{"epoch":1,"offset":3}}}}}"#,
        r#"{"age_leader_epochs":{"now":1}}"#,
        r#"{"accounts":{"import":{"export_id":ID,"first":0,"is_last":true,"entries":[{"user":{"principal":"User:a","created_at":1}}]}}}"#,
    ] {
        assert_keeps_bytes(&json.replace("ID", r#""00000000-0000-0000-0000-000000000002""#));
    }
}

pub(super) const PUT_QUEUE: &str = concat!(
    r#"{"put_queue":{"id":1,"name":"q","revision":2,"created_at":3,"owner":"User:a","#,
    r#""runs_as":{"credential":{"principal":"User:b","token":null,"password":null,"user_since":1,"#,
    r#""removed_at":null,"version":2},"expires_at":3,"scope":null,"groups":["Group:c"],"host":"127.0.0.1"},"#,
    r#""starts":{"00000000-0000-0000-0000-000000000004":[{"offset":5,"epoch":6}]},"#,
    r#""settings":{"topics":["t"],"filter":"true","lease_ms":100,"dead_letter_topic":"d","#,
    r#""rules":{"order":"key","max_deliveries":7,"backoff":{"first_ms":8,"factor":1.5,"max_ms":9},"#,
    r#""on_expiry":"dead_letter","is_paused":true},"#,
    r#""push":{"url":"https://h","concurrency":1,"max_records":1,"timeout_ms":100,"format":"raw","#,
    r#""headers":{"a":"b"},"disable_after_ms":1000,"attempts_topic":"a"}},"#,
    r#""signing_keys":[{"bytes":[7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7],"ends_at":10}],"#,
    r#""earlier_dead_letter_topics":["00000000-0000-0000-0000-00000000000b"]}}"#,
);

/// The stored form of the commands for queues does not change.
#[test]
fn commands_of_queues_keep_their_bytes() {
    assert_keeps_bytes(PUT_QUEUE);
    assert_keeps_bytes(r#"{"delete_queue":{"id":1}}"#);
}

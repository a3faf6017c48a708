//! The commands that change the metadata, and their results. Each entry of the metadata log has one command.
//!
//! The proposer chooses ids, times and random values and puts them into the command, so that all nodes that apply it have the same state.
//! Commands are stored and sent as a version byte and JSON. Variants and fields are never renamed and never get another meaning.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_types::{ClusterId, LeaderEpoch, NodeId, Timestamp, TopicId, TopicName};
use uuid::Uuid;

use super::secret::ClusterSecret;

/// A change of the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Gives a new cluster its id. This is its first command.
    InitCluster {
        /// The id of the cluster.
        cluster_id: ClusterId,
        /// The secret of the cluster.
        secret: ClusterSecret,
    },
    /// Registers a node. Each start of the node does this. The index of the entry is the node's broker epoch.
    RegisterNode {
        /// The id of the node.
        node_id: NodeId,
        /// The address for clients, `host:port`.
        client_address: String,
        /// The address for other nodes; `None` if the node accepts no peers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        peer_address: Option<String>,
        /// The rack, if one is configured.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rack: Option<String>,
        /// The id of the data directory.
        directory_id: Uuid,
    },
    /// Begins a new leader epoch in all partitions that a node leads. Each start of the node does this, because its logs may have become
    /// shorter: an offset names one record only together with an epoch.
    RaiseLeaderEpochs {
        /// The node.
        leader: NodeId,
        /// The new epochs are also larger than this one.
        above: LeaderEpoch,
    },
    /// Creates a topic.
    CreateTopic {
        /// A new random id.
        id: TopicId,
        /// The name.
        name: TopicName,
        /// The time of the creation.
        created_at: Timestamp,
        /// The replicas of each partition. The first one is the preferred leader.
        assignments: Vec<Vec<NodeId>>,
        /// The number of replicas that each partition should have.
        replication_factor: u16,
        /// The topic's own configs. The proposer has checked them. Other nodes do not check them again, because versions may accept
        /// different values.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        overrides: BTreeMap<String, String>,
    },
    /// Changes a topic.
    AlterTopic {
        /// The topic.
        id: TopicId,
        /// The number of partitions that the proposer has seen. It only matters if partitions are added.
        partition_count: u32,
        /// The replicas of each new partition.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        added: Vec<Vec<NodeId>>,
        /// Configs to set.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        set: BTreeMap<String, String>,
        /// Configs to reset to their default.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        unset: BTreeSet<String>,
    },
    /// Deletes a topic.
    DeleteTopic {
        /// The topic.
        id: TopicId,
    },
    /// Claims a block of producer id numbers for one node.
    ClaimProducerIds {
        /// The number of ids that were claimed before, as the proposer has seen it.
        first: i64,
        /// The size of the block.
        count: u32,
    },
    /// Binds a producer's name to an id and begins the next epoch.
    BindProducer {
        /// The name.
        name: String,
        /// The id that the name has. If it has none, or if its epochs are used up, a claimed id.
        producer_id: i64,
        /// The epoch after the name's last one or, for a new name, after the epochs of all removed names. At least
        /// [`FIRST_ASSIGNED_EPOCH`].
        ///
        /// [`FIRST_ASSIGNED_EPOCH`]: tidegate_types::producer_id::FIRST_ASSIGNED_EPOCH
        epoch: i64,
    },
    /// Removes the binding of a name.
    UnbindProducer {
        /// The name.
        name: String,
        /// From now on names are bound to larger epochs only. It is at least the epoch of the removed name.
        retired_epoch: i64,
    },
    /// Stores the first configs of a cluster.
    SeedClusterConfig {
        /// The configs, by the names of [`cluster_config`](tidegate_types::cluster_config). The proposer has checked them.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        config: BTreeMap<String, String>,
    },
    /// Changes the configs of the cluster.
    AlterClusterConfig {
        /// Configs to set.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        set: BTreeMap<String, String>,
        /// Configs to reset to their default.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        unset: BTreeSet<String>,
    },
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[must_use = "a command may be refused"]
pub enum CommandResult {
    /// The command was applied.
    Done {
        /// The index of its entry, which is the first metadata version with the change.
        version: u64,
    },
    /// The command was rejected. Nothing was changed.
    Refused(CommandRejection),
}

/// Why a command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum CommandRejection {
    /// The cluster already has an id.
    #[error("the cluster exists already")]
    ClusterExists,
    /// The cluster has no id yet.
    #[error("the cluster does not exist yet")]
    ClusterNotFound,
    /// The cluster already has configs. Only [`Command::AlterClusterConfig`] changes them.
    #[error("the cluster has its configs already")]
    ClusterConfigExists,
    /// Another topic has the name or the id.
    #[error("the topic exists already")]
    TopicExists,
    /// There is no such topic.
    #[error("there is no such topic")]
    TopicNotFound,
    /// The number of partitions differs from what the proposer has seen.
    #[error("the topic has {actual} partitions by now")]
    PartitionsChanged {
        /// The current number of partitions.
        actual: u32,
    },
    /// The next producer id differs from what the proposer has seen.
    #[error("the next producer id is {next} by now")]
    ProducerIdsClaimed {
        /// The next id.
        next: i64,
    },
    /// The binding of the name differs from what the proposer has seen.
    #[error("the producer has changed")]
    ProducerChanged,
    /// The maximum number of names is bound.
    #[error("no more producers can be bound")]
    TooManyProducers,
    /// A replica is assigned to a node that is not registered.
    #[error("node {node_id} is not registered")]
    UnknownNode {
        /// That node.
        node_id: NodeId,
    },
    /// A partition has no replica or two replicas on one node, or there are no partitions.
    #[error("the assignment of replicas is not possible")]
    BadAssignment,
}

#[cfg(test)]
pub(crate) mod tests {
    use super::super::codec::{decode, encode};
    use super::*;

    /// One command of each kind, with all fields.
    pub(crate) fn one_of_each() -> Vec<(Command, &'static str)> {
        let node = NodeId::new;
        let id = TopicId::new(Uuid::from_u128(2));
        let text = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        vec![
            (
                Command::InitCluster { cluster_id: ClusterId::new(Uuid::from_u128(1)), secret: ClusterSecret::new([7; 32]) },
                r#"{"init_cluster":{"cluster_id":"00000000-0000-0000-0000-000000000001","secret":[7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7,7]}}"#,
            ),
            (
                Command::RegisterNode {
                    node_id: node(1),
                    client_address: "127.0.0.1:8080".to_owned(),
                    peer_address: Some("127.0.0.1:8081".to_owned()),
                    rack: Some("a".to_owned()),
                    directory_id: Uuid::from_u128(3),
                },
                r#"{"register_node":{"node_id":1,"client_address":"127.0.0.1:8080","peer_address":"127.0.0.1:8081","rack":"a","directory_id":"00000000-0000-0000-0000-000000000003"}}"#,
            ),
            (
                Command::CreateTopic {
                    id,
                    name: TopicName::new("flights").unwrap(),
                    created_at: Timestamp::from_millis(1_700_000_000_000),
                    assignments: vec![vec![node(1)], vec![node(1)]],
                    replication_factor: 1,
                    overrides: BTreeMap::from([text("retention.ms", "-1")]),
                },
                r#"{"create_topic":{"id":"00000000-0000-0000-0000-000000000002","name":"flights","created_at":1700000000000,"assignments":[[1],[1]],"replication_factor":1,"overrides":{"retention.ms":"-1"}}}"#,
            ),
            (
                Command::AlterTopic {
                    id,
                    partition_count: 2,
                    added: vec![vec![node(1)]],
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

    /// The stored form of commands does not change.
    #[test]
    fn commands_keep_their_bytes() {
        for (command, json) in one_of_each() {
            let expected = [b"\x01", json.as_bytes()].concat();
            assert_eq!(String::from_utf8_lossy(&encode(&command)), String::from_utf8_lossy(&expected));
            assert_eq!(decode::<Command>("a command", &expected), Ok(command));
        }
    }

    /// Unknown fields of a newer version are ignored. An unknown command is an error, because skipping it would make the states of the
    /// nodes differ.
    #[test]
    fn newer_fields_are_ignored_and_newer_commands_are_not() {
        let newer = b"\x01{\"delete_topic\":{\"id\":\"00000000-0000-0000-0000-000000000002\",\"reason\":\"old\"}}";
        let expected = Command::DeleteTopic { id: TopicId::new(Uuid::from_u128(2)) };
        assert_eq!(decode::<Command>("a command", newer), Ok(expected));
        assert!(decode::<Command>("a command", b"\x01{\"fence_node\":{\"node_id\":1}}").is_err());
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
}

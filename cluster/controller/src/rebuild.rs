//! Restores the lost metadata of a single-node cluster from the node's partition directories. Topics keep their ids, so
//! that the existing partitions still belong to those topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidegate_cluster::peer::NoPeers;
use tidegate_model::metadata::command::{Command, CommandResult};
use tidegate_model::metadata::image::{ClusterSecret, NodeProcess};
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumError};
use tidegate_storage::inspect::{FoundTopic, LostMetadata};
use tidegate_storage::kv::KvStore;
use tidegate_types::Timestamp;
use tidegate_types::topic_config::KeyIndexMode;
use uuid::Uuid;

use super::quorum::{Bootstrap, RaftConfig, RaftQuorum, RaftSnapshotPolicy, RaftTimeouts};

/// The configs given to a topic whose lost metadata is rebuilt. They keep all records, because the topic's original
/// configs are unknown and the defaults might delete records.
pub fn configs_of(topic: &FoundTopic) -> BTreeMap<String, String> {
    let configs: &[_] = match topic.history {
        Some(KeyIndexMode::Streams) => &[("key.index", "streams")],
        Some(_) => &[("key.idle.ms", "-1"), ("key.index", "history")],
        None => &[("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")],
    };
    configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Recreates the metadata of the topics in `lost` in an empty metadata store, and closes the store.
///
/// # Errors
/// [`QuorumError`]. The store is closed then too.
pub async fn rebuild(
    lost: &LostMetadata,
    kv: KvStore,
    secret: ClusterSecret,
    now: Timestamp,
) -> Result<(), QuorumError> {
    let config = RaftConfig {
        peer_address: None,
        first_start: Bootstrap::NewCluster { cluster_id: lost.cluster_id(), secret },
        timings: RaftTimeouts::default(),
        compaction: RaftSnapshotPolicy::default(),
    };
    let quorum = RaftQuorum::start(config, Arc::new(kv), Arc::new(NoPeers)).await?;
    let written = write(lost, &quorum, now).await;
    quorum.shutdown().await;
    written
}

async fn write(lost: &LostMetadata, quorum: &RaftQuorum, now: Timestamp) -> Result<(), QuorumError> {
    let identity = lost.identity();
    let node = Command::RegisterNode {
        node_id: identity.node_id,
        // The node registers its real address when it starts.
        client_address: "127.0.0.1:8080".to_owned(),
        peer_address: None,
        rack: None,
        directory_id: identity.directory_id,
        process: NodeProcess::new(Uuid::new_v4()),
    };
    let since = commit(quorum, node).await?;
    // The node must be online to lead the new partitions, and leader epochs can be raised only if there is a leader.
    let online = Command::UnfenceNode { node_id: identity.node_id, since, lost: Vec::new(), failed: Vec::new() };
    let topics = lost.topics().iter().map(|topic| Command::CreateTopic {
        id: topic.id,
        name: topic.name.clone(),
        created_at: now,
        assignments: vec![vec![identity.node_id]; topic.partitions as usize],
        replication_factor: 1,
        overrides: configs_of(topic),
        saved_id: None,
        owner: None,
    });
    let epochs = Command::RaiseLeaderEpochs { leader: identity.node_id, above: lost.last_epoch() };
    for command in std::iter::once(online).chain(topics).chain([epochs]) {
        commit(quorum, command).await?;
    }
    Ok(())
}

/// Commits a metadata command and returns its log index. A rejected command is returned as an error.
async fn commit(quorum: &RaftQuorum, command: Command) -> Result<u64, QuorumError> {
    match quorum.propose(command).await? {
        CommandResult::Done { version } => Ok(version),
        CommandResult::Refused(refusal) => Err(QuorumError::Start(refusal.to_string())),
    }
}

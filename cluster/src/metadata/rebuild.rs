//! Restores lost metadata of a cluster with one node from its partition directories. Topics keep their ids, so that
//! their partitions still belong to them.

use std::sync::Arc;

use tidegate_storage::inspect::LostMetadata;
use tidegate_storage::kv::KvStore;
use tidegate_types::Timestamp;

use super::command::{Command, CommandResult};
use super::image::ClusterSecret;
use super::quorum::{
    Bootstrap, MetadataQuorum as _, QuorumError, RaftConfig, RaftQuorum, RaftSnapshotPolicy, RaftTimeouts,
};
use crate::peer::NoPeers;

/// The configs of restored topics. Their own configs are lost, and the defaults might delete their records.
pub const CONFIG: [(&str, &str); 3] = [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];

/// Writes the topics of `lost` to an empty store and closes it.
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
        first_start: Bootstrap::Found { cluster_id: lost.cluster_id(), secret },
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
        process: None,
    };
    let topics = lost.topics().iter().map(|topic| Command::CreateTopic {
        id: topic.id,
        name: topic.name.clone(),
        created_at: now,
        assignments: vec![vec![identity.node_id]; topic.partitions as usize],
        replication_factor: 1,
        overrides: CONFIG.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        saved_id: None,
        owner: None,
    });
    let epochs = Command::RaiseLeaderEpochs { leader: identity.node_id, above: lost.last_epoch() };
    for command in std::iter::once(node).chain(topics).chain([epochs]) {
        if let CommandResult::Refused(refusal) = quorum.propose(command).await? {
            return Err(QuorumError::Start(refusal.to_string()));
        }
    }
    Ok(())
}

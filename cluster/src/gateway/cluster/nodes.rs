//! Administrative operations on nodes: changing the membership, draining a node, and raising the cluster version.

use std::collections::BTreeMap;
use std::path::PathBuf;

use tidegate_machines::metadata::state::MetadataState;
use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection};
use tidegate_model::metadata::quorum::{QuorumMembership, QuorumMetrics, QuorumProgress};
use tidegate_model::security::{Operation, Resource};
use tidegate_model::tasks::run_blocking;
use tidegate_storage::io::DiskSpace;
use tidegate_types::{NodeId, TopicPartition};

use crate::gateway::Gateway;
use crate::membership::controller::MemberChange;

/// The metadata quorum, as this node sees it.
#[derive(Debug, Clone)]
pub struct QuorumDescription {
    /// This node.
    pub node_id: NodeId,
    /// The state of this node's Raft.
    pub metrics: QuorumMetrics,
    pub membership: QuorumMembership,
    /// The metadata version that `metadata_hash` and `metadata_bytes` describe.
    pub metadata_version: u64,
    /// A hash of all metadata. It is the same on all nodes that have the same version.
    pub metadata_hash: String,
    /// The size of a snapshot of the metadata.
    pub metadata_bytes: usize,
}

/// The data directory of this node.
#[derive(Debug, Clone)]
pub struct DataDirectory {
    /// The data directory's absolute path.
    pub path: PathBuf,
    /// The space on the directory's disk; `None` if it cannot be measured.
    pub disk: Option<DiskSpace>,
    /// The bytes of the segments of each open replica.
    pub replica_bytes: BTreeMap<TopicPartition, u64>,
}

impl Gateway {
    /// Describes the data directory of this node.
    ///
    /// # Errors
    /// [`Error::Access`].
    pub async fn describe_data_directory(&self) -> Result<DataDirectory, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let partitions = self.broker.partitions();
        let disk = partitions.check_disk().await;
        let root = partitions.directory();
        let sizes = partitions.all_open().into_iter().map(|(_, open)| (open.id().clone(), open.reader().size_bytes()));
        let path = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        Ok(DataDirectory { path, disk, replica_bytes: sizes.collect() })
    }

    /// Waits until this node has applied every metadata change that was acknowledged before the call.
    ///
    /// # Errors
    /// A quorum error.
    pub async fn sync_metadata(&self) -> Result<(), Error> {
        self.broker.quorum().barrier().await?;
        Ok(())
    }

    /// Describes the metadata quorum as its leader sees it.
    ///
    /// # Errors
    /// A quorum error.
    pub async fn quorum_progress(&self) -> Result<QuorumProgress, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let quorum = self.broker.quorum();
        match self.broker.controller() {
            Some(controller) => Ok(controller.progress().await?),
            None => Ok(QuorumProgress::new(self.node_id(), &quorum.metrics(), quorum.membership())),
        }
    }

    /// Describes the metadata quorum. Measuring a snapshot reads all metadata, so it runs on a blocking thread.
    ///
    /// # Errors
    /// [`Error::Internal`] if the node is stopping.
    pub async fn describe_quorum(&self) -> Result<QuorumDescription, Error> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let published = self.metadata();
        let quorum = self.broker.quorum();
        let metrics = quorum.metrics();
        let membership = quorum.membership();
        let metadata_hash = published.hash().unwrap_or_default();
        let image = published.image;
        let measure = move || MetadataState::snapshot_of(&image).len();
        let metadata_bytes = run_blocking(measure).await.map_err(|error| Error::Internal(error.to_string()))?;
        let node_id = self.broker.config().node_id;
        Ok(QuorumDescription {
            node_id,
            metrics,
            membership,
            metadata_version: published.version,
            metadata_hash,
            metadata_bytes,
        })
    }

    /// Adds, removes or replaces a node. Returns its id.
    ///
    /// # Errors
    /// [`Error::NodeNotFound`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn change_members(&self, change: &MemberChange) -> Result<NodeId, Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let advice = "this node has no peer listener; add PEER://host:port to `listeners`, and start it again";
        self.broker
            .controller()
            .cloned()
            .ok_or_else(|| Error::ClusterChangeRefused(advice.to_owned()))?
            .change_members(change)
            .await
    }

    /// Starts or stops draining a node. Leadership of its partitions moves to other in-sync replicas as soon as there
    /// are any.
    ///
    /// # Errors
    /// [`Error::NodeNotFound`], [`Error::ClusterChangeRefused`], or a quorum error.
    pub async fn drain_node(&self, node_id: NodeId, drained: bool) -> Result<(), Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        self.decide(Command::DrainNode { node_id, drained }).await.map(|_| ())
    }

    /// Raises the cluster version to the highest that all nodes support. Releases that do not support that version can
    /// no longer be started.
    ///
    /// # Errors
    /// [`Error::ClusterChangeRefused`] if a node with an older release has registered meanwhile, or a quorum error.
    pub async fn finalize_version(&self) -> Result<(), Error> {
        self.authorize(Operation::Alter, Resource::CLUSTER)?;
        let image = self.metadata().image;
        let version = image.highest_common_version();
        if version > image.cluster_version {
            self.decide(Command::FinalizeVersion { version }).await?;
        }
        Ok(())
    }

    /// Proposes an operator's command, and waits until this node's partitions reflect it. Returns the metadata version
    /// that contains the command.
    pub(super) async fn decide(&self, command: Command) -> Result<u64, Error> {
        let version = self.broker.propose(command).await?.map_err(|rejection| match rejection {
            CommandRejection::UnknownNode { node_id } => Error::NodeNotFound(node_id),
            CommandRejection::ReassignmentNotFound => Error::ReassignmentNotFound,
            CommandRejection::ReassignmentInProgress { id } => Error::ReassignmentInProgress(id),
            other => Error::ClusterChangeRefused(other.to_string()),
        })?;
        self.broker.partitions().wait_for_version(version).await;
        Ok(version)
    }
}

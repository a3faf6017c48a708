//! An in-memory metadata quorum for tests with up to three brokers. The test controls which changes each broker sees.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_machines::metadata::state::MetadataState;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::quorum::{QuorumError, QuorumMembership, QuorumMetrics, QuorumRole};
use tidegate_model::metadata::version::Versions;
use tidegate_types::LeaderEpoch;

use super::*;

/// The metadata of the cluster.
#[derive(Debug)]
pub(super) struct SharedMetadata {
    state: Mutex<(u64, MetadataState)>,
    published: [watch::Sender<VersionedImage>; 3],
    /// The nodes that do not reach the controller: they see no changes, and their proposals wait.
    isolated: watch::Sender<BTreeSet<usize>>,
}

impl SharedMetadata {
    pub(super) fn new() -> Arc<Self> {
        let shared =
            Self { state: Mutex::default(), published: Default::default(), isolated: watch::Sender::default() };
        let cluster_id = ClusterId::new(Uuid::from_u128(3));
        let secret = ClusterSecret::new([1; 32]);
        shared.decide(Command::InitCluster { cluster_id, secret, version: Versions::SUPPORTED.max });
        Arc::new(shared)
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(self.state.lock().1.image())
    }

    /// Applies a command of the controller.
    pub(super) fn decide(&self, command: Command) {
        let result = self.apply(command);
        assert!(matches!(result, CommandResult::Done { .. }), "{result:?}");
    }

    fn apply(&self, mut command: Command) -> CommandResult {
        if let Command::RegisterNode { peer_address, .. } = &mut command {
            *peer_address = Some("in memory".to_owned());
        }
        let mut state = self.state.lock();
        state.0 += 1;
        let index = state.0;
        let result = state.1.apply(index, &command).outcome;
        drop(state);
        self.publish();
        result
    }

    pub(super) fn isolate(&self, nodes: &[usize]) {
        self.isolated.send_replace(nodes.iter().copied().collect());
        self.publish();
    }

    fn publish(&self) {
        let state = self.state.lock();
        for (_, published) in
            self.published.iter().enumerate().filter(|(node, _)| !self.isolated.borrow().contains(node))
        {
            published.send_replace(VersionedImage { version: state.0, image: Arc::clone(state.1.image()) });
        }
    }

    /// Makes a node the leader of a partition, in a new epoch.
    pub(super) fn move_leadership(&self, partition: PartitionIndex, to: usize) {
        let mut state = self.state.lock();
        let mut image = MetadataImage::clone(state.1.image());
        let topic = Arc::make_mut(image.topics.values_mut().next().unwrap());
        let partition = &mut topic.partitions[partition.get() as usize];
        partition.leader = Some(NodeId::new(to as u64 + 1));
        partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.get() + 1);
        partition.partition_epoch += 1;
        state.0 += 1;
        state.1 = MetadataState::from_snapshot(&MetadataState::snapshot_of(&image)).unwrap();
        drop(state);
        self.publish();
    }
}

#[derive(Debug)]
pub(super) struct Member {
    node: usize,
    shared: Arc<SharedMetadata>,
    at_start: Arc<MetadataImage>,
}

impl Member {
    /// The quorum of a broker that starts now. `node` counts from 0.
    pub(super) fn start(node: usize, shared: &Arc<SharedMetadata>) -> Arc<Self> {
        Arc::new(Self { node, shared: Arc::clone(shared), at_start: shared.image() })
    }
}

impl MetadataQuorum for Member {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>> {
        Box::pin(async move {
            self.shared.isolated.subscribe().wait_for(|nodes| !nodes.contains(&self.node)).await.unwrap();
            Ok(self.shared.apply(command))
        })
    }

    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>> {
        Box::pin(async move {
            self.shared.isolated.subscribe().wait_for(|nodes| !nodes.contains(&self.node)).await.unwrap();
            Ok(self.shared.state.lock().0)
        })
    }

    fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.shared.published[self.node].subscribe()
    }

    fn image_at_start(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.at_start)
    }

    fn membership(&self) -> QuorumMembership {
        QuorumMembership { voters: vec![NodeId::new(1)], ..QuorumMembership::default() }
    }

    fn metrics(&self) -> QuorumMetrics {
        QuorumMetrics {
            role: QuorumRole::Leader,
            leader: Some(NodeId::new(1)),
            term: 1,
            last_log_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            failure: None,
        }
    }
}

//! An in-memory metadata quorum for tests of one broker. A test can apply commands as the controller would.

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_machines::metadata::state::MetadataState;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_model::metadata::quorum::{QuorumError, QuorumMembership, QuorumMetrics, QuorumRole};
use tidegate_model::metadata::version::Versions;

use super::*;

/// The metadata of the cluster.
#[derive(Debug)]
pub(super) struct SharedMetadata {
    state: Mutex<(u64, MetadataState)>,
    published: watch::Sender<VersionedImage>,
}

impl SharedMetadata {
    pub(super) fn new() -> Arc<Self> {
        let shared = Self { state: Mutex::default(), published: watch::Sender::default() };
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

    pub(super) fn fence(&self, node_id: NodeId) {
        self.decide(Command::FenceNode { node_id, since: self.image().nodes[&node_id].since });
    }

    fn apply(&self, mut command: Command) -> CommandResult {
        if let Command::RegisterNode { peer_address, .. } = &mut command {
            *peer_address = Some("in memory".to_owned());
        }
        let mut state = self.state.lock();
        state.0 += 1;
        let version = state.0;
        let result = state.1.apply(version, &command).outcome;
        self.published.send_replace(VersionedImage { version, image: Arc::clone(state.1.image()), record_sum: 0 });
        result
    }
}

#[derive(Debug)]
pub(super) struct Member {
    shared: Arc<SharedMetadata>,
    at_start: Arc<MetadataImage>,
}

impl Member {
    /// The quorum of a broker that starts now.
    pub(super) fn start(shared: &Arc<SharedMetadata>) -> Arc<Self> {
        Arc::new(Self { shared: Arc::clone(shared), at_start: shared.image() })
    }
}

impl MetadataQuorum for Member {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>> {
        Box::pin(async move { Ok(self.shared.apply(command)) })
    }

    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>> {
        Box::pin(async move { Ok(self.shared.state.lock().0) })
    }

    fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.shared.published.subscribe()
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

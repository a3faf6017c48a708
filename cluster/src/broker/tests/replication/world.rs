//! The metadata and the network that several brokers share. A test decides what each broker sees of them.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_types::LeaderEpoch;

use super::super::*;
use crate::metadata::image::MetadataImage;
use crate::metadata::quorum::{QuorumError, QuorumMembership, QuorumMetrics, QuorumRole};
use crate::metadata::state::MetadataState;
use crate::peer::body::BodyPart;
use crate::peer::{CallFailure, PeerAddress, Transport, Unreachable};

/// The nodes, by their places.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;

pub(super) fn id(node: usize) -> NodeId {
    NodeId::new(node as u64 + 1)
}

/// Random numbers that a seed determines.
#[derive(Debug)]
pub(super) struct Random(Mutex<u64>);

impl Random {
    pub(super) fn below(&self, end: u64) -> u64 {
        let mut state = self.0.lock();
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) % end
    }

    /// Waits for up to `ms` milliseconds, often not at all.
    pub(super) async fn pause(&self, ms: u64) {
        let micros = self.below(ms * 1_000);
        if !micros.is_multiple_of(3) {
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
    }
}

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
        partition.leader = Some(id(to));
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
    pub(super) node: usize,
    pub(super) shared: Arc<SharedMetadata>,
    pub(super) at_start: Arc<MetadataImage>,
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
        QuorumMembership { voters: vec![id(A)], ..QuorumMembership::default() }
    }

    fn metrics(&self) -> QuorumMetrics {
        QuorumMetrics {
            role: QuorumRole::Leader,
            leader: Some(id(A)),
            term: 1,
            last_log_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            failure: None,
        }
    }
}

/// What happens to the calls from one node to another.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Way {
    /// No request arrives, and no response.
    pub(super) is_cut: bool,
    /// Responses with ranges of files wait, before the files are read.
    pub(super) holds_files: bool,
    /// Calls that have begun.
    pub(super) begun: u64,
    /// Calls for clients that have arrived.
    pub(super) forwarded: u64,
    /// Responses with stored batches that were made.
    pub(super) batches: u64,
    /// Those of them with ranges of files.
    pub(super) files: u64,
}

#[derive(Debug)]
pub(super) struct Network {
    pub(super) brokers: Mutex<BTreeMap<NodeId, Broker>>,
    /// By the caller and the called node.
    pub(super) ways: [[watch::Sender<Way>; 3]; 3],
    pub(super) random: Random,
    /// Whether messages are late, and some of them are lost.
    is_lossy: bool,
}

impl Network {
    /// With a seed, the network is lossy.
    pub(super) fn new(seed: Option<u64>) -> Arc<Self> {
        let random = Random(Mutex::new(seed.unwrap_or(0)));
        Arc::new(Self { brokers: Mutex::default(), ways: Default::default(), random, is_lossy: seed.is_some() })
    }

    async fn passes(&self, way: &watch::Sender<Way>) -> bool {
        if self.is_lossy {
            self.random.pause(2).await;
        }
        !(way.borrow().is_cut || (self.is_lossy && self.random.below(40) == 0))
    }
}

impl Transport for Network {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let lost =
                |failure| Unreachable { node_id: to.node_id, failure, reason: "the message was lost".to_owned() };
            let request = PeerRequest::decode(&request).unwrap();
            let [from, called] =
                [request.from.node_id, to.node_id].map(|node| usize::try_from(node.get() - 1).unwrap());
            let way = &self.ways[from][called];
            way.send_modify(|way| way.begun += 1);
            let is_sent = self.passes(way).await;
            let broker = self
                .brokers
                .lock()
                .get(&to.node_id)
                .filter(|_| is_sent)
                .cloned()
                .ok_or(lost(CallFailure::NotConnected))?;
            let response = if to.is_for_client {
                way.send_modify(|way| way.forwarded += 1);
                broker.answer_for_client(&request).await.encode().into()
            } else {
                broker.answer_peer(&request).await
            };
            way.send_modify(|way| way.batches += u64::from(response.0.len() > 1));
            if response.0.iter().any(|part| matches!(part, BodyPart::Files(_))) {
                way.send_modify(|way| way.files += 1);
                way.subscribe().wait_for(|way| !way.holds_files).await.unwrap();
            }
            let response = response.read().ok();
            if self.passes(way).await { response } else { None }.ok_or(lost(CallFailure::Broken))
        })
    }
}

//! Starts and stops the components that make a node a cluster member: the metadata quorum and, if the node has peers,
//! the peer listener and the controller tasks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_api::listen;
use tidegate_api::peer::{self, HttpTransport, PeerSecret};
use tidegate_cluster::Broker;
use tidegate_cluster::SteadyClock;
use tidegate_cluster::broker::peer_service::PeerService;
use tidegate_cluster::membership::controller::ControllerHandle;
use tidegate_cluster::peer::{NoPeers, Transport};
use tidegate_controller::quorum::{Bootstrap, RaftConfig, RaftQuorum, RaftSnapshotPolicy, RaftTimeouts};
use tidegate_controller::tasks::{Controller, MemberConfig, MemberStatus, WatchedTransport};
use tidegate_model::metadata::image::{ClusterSecret, VersionedImage};
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_storage::Store;
use tidegate_storage::kv::KvStore;
use tidegate_types::{ClusterId, NodeId};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::certificates;
use crate::config::{Config, PeerConfig};
use crate::start::{StartError, advertised_address, off_runtime, random, random_uuid};

/// How long an initial voter of a new cluster waits for the others before it serves clients.
const INITIAL_VOTERS_TIMEOUT: Duration = Duration::from_secs(10);

/// The components that make this node part of a cluster: its metadata quorum instance and its connections to other
/// nodes.
#[derive(Debug)]
pub(crate) struct Membership {
    quorum: Arc<RaftQuorum>,
    transport: Arc<dyn Transport>,
    peers: Option<Peers>,
}

/// The components that run only if the node has a listener for other nodes.
#[derive(Debug)]
struct Peers {
    address: String,
    /// The initial voters of a new cluster, for which this node waits before it serves clients. Empty unless this node
    /// is an initial voter itself and is starting for the first time.
    awaited: BTreeSet<NodeId>,
    controller: Arc<Controller>,
    service: Arc<PeerService>,
    stop: oneshot::Sender<()>,
    listener: JoinHandle<()>,
}

impl Membership {
    /// Opens the metadata store. If it is empty and the configuration names no other nodes, bootstraps a new cluster.
    pub(crate) async fn start(config: &Config, store: &Store, clock: Arc<SteadyClock>) -> Result<Self, StartError> {
        let belongs_to = store.identity().cluster_id;
        if let Some((configured, actual)) =
            config.cluster_id.zip(belongs_to).filter(|(configured, actual)| configured != actual)
        {
            return Err(StartError::Refused(format!(
                "cluster.id is {configured}, but the data directory belongs to cluster {actual}"
            )));
        }
        let new_cluster = (config.cluster_id.unwrap_or(ClusterId::new(random_uuid()?)), ClusterSecret::new(random()?));
        let Some(peers) = &config.peers else {
            let transport: Arc<dyn Transport> = Arc::new(NoPeers);
            let quorum = start_quorum(config, store, None, Some(new_cluster), Arc::clone(&transport)).await?;
            return Ok(Self { quorum, transport, peers: None });
        };
        Box::pin(Self::with_peers(config, peers, store, new_cluster, clock)).await
    }

    async fn with_peers(
        config: &Config,
        peers: &PeerConfig,
        store: &Store,
        new_cluster: (ClusterId, ClusterSecret),
        clock: Arc<SteadyClock>,
    ) -> Result<Self, StartError> {
        let refuse = |source| StartError::Listen { address: peers.listener.clone(), source };
        let listener = listen(&peers.listener.host, peers.listener.port).await.map_err(refuse)?;
        let bound = listener.local_addr().map_err(refuse)?;
        let address = advertised_address(peers.advertised.as_ref(), &peers.listener, bound).to_string();
        let secret = PeerSecret::new(peers.secret.as_ref().map_or("", |secret| &secret.0));
        let tls = certificates::watch(config.tls.peer.as_ref()).await?;
        let transport = WatchedTransport::new(Arc::new(
            HttpTransport::new(secret.clone(), peers.routes.clone()).with_tls(tls.clone()),
        ));
        let alone = Some(new_cluster).filter(|_| !peers.knows_others(config.node_id));
        let quorum = start_quorum(config, store, Some(address.clone()), alone, Arc::clone(&transport) as _).await?;
        let belongs_to = store.identity().cluster_id;
        let member = MemberConfig {
            peer_address: address.clone(),
            cluster_id: belongs_to.or(config.cluster_id),
            new_cluster: belongs_to.is_none().then_some(new_cluster),
            initial_voters: peers.initial_voters.clone(),
            seeds: peers.seeds.clone(),
            has_secret: peers.secret.is_some(),
            joins_itself: peers.joins_itself,
        };
        let controller = Controller::start(member, Arc::clone(&quorum), Arc::clone(&transport), clock);
        let service = PeerService::new(Arc::clone(&controller) as _);
        let (stop, stopped) = oneshot::channel();
        let listener = tokio::spawn(peer::serve(
            listener,
            secret,
            tls,
            Arc::clone(&service),
            Box::pin(async { _ = stopped.await }),
        ));
        tracing::info!(%address, "listening for other nodes");
        let is_new_initial_voter = belongs_to.is_none() && peers.initial_voters.contains_key(&config.node_id);
        let awaited = peers.initial_voters.keys().copied().filter(|_| is_new_initial_voter).collect();
        Ok(Self { quorum, transport, peers: Some(Peers { address, awaited, controller, service, stop, listener }) })
    }

    /// Waits until the node is a member of a cluster with a controller. The `waiting` callback receives each new reason
    /// for the delay, and `None` when the wait is over.
    pub(crate) async fn join(&self, waiting: impl Fn(Option<String>)) -> Result<(), StartError> {
        let Some(peers) = &self.peers else { return Ok(()) };
        let mut statuses = peers.controller.status();
        loop {
            match statuses.borrow_and_update().clone() {
                MemberStatus::Waiting(reason) => waiting(Some(reason)),
                MemberStatus::Member => break,
                MemberStatus::Refused(reason) => return Err(StartError::Refused(reason)),
            }
            tokio::select! {
                // An error is impossible: the sender belongs to the controller.
                _ = statuses.changed() => {}
                reason = self.until_failed() => return Err(StartError::Refused(reason)),
            }
        }
        waiting(None);
        Ok(())
    }

    /// Starts serving replication requests from followers. In a new cluster, then waits for the other initial voters to
    /// register, because a topic created before they register would get fewer replicas.
    pub(crate) async fn serve_partitions(&self, broker: &Broker) {
        let Some(peers) = &self.peers else { return };
        peers.service.set_broker(broker);
        let has_all =
            |published: &VersionedImage| peers.awaited.iter().all(|node| published.image.nodes.contains_key(node));
        let mut metadata = self.quorum.watch();
        let _ = tokio::time::timeout(INITIAL_VOTERS_TIMEOUT, metadata.wait_for(has_all)).await;
    }

    /// Waits until the node must exit, because the cluster no longer accepts it or its metadata store has failed.
    /// Returns the reason.
    pub(crate) async fn until_ended(&self) -> String {
        tokio::select! {
            reason = self.until_refused() => reason,
            reason = self.until_failed() => reason,
        }
    }

    async fn until_failed(&self) -> String {
        format!(
            "the metadata store has failed, so the node exits; check its disk, and start it again: {}",
            self.quorum.until_failed().await
        )
    }

    async fn until_refused(&self) -> String {
        if let Some(mut statuses) = self.peers.as_ref().map(|peers| peers.controller.status()) {
            while statuses.changed().await.is_ok() {
                if let MemberStatus::Refused(reason) = &*statuses.borrow() {
                    return reason.clone();
                }
            }
        }
        std::future::pending().await
    }

    pub(crate) fn quorum(&self) -> Arc<dyn MetadataQuorum> {
        Arc::clone(&self.quorum) as _
    }

    pub(crate) fn controller(&self) -> Option<Arc<dyn ControllerHandle>> {
        self.peers.as_ref().map(|peers| Arc::clone(&peers.controller) as _)
    }

    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        Arc::clone(&self.transport)
    }

    /// The address that other nodes are told to use.
    pub(crate) fn peer_address(&self) -> Option<String> {
        self.peers.as_ref().map(|peers| peers.address.clone())
    }

    /// Stops the metadata quorum and the components that talk to other nodes, and closes the metadata store.
    pub(crate) async fn stop(self) {
        if let Some(peers) = self.peers {
            peers.controller.stop().await;
            drop(peers.stop);
            // The task is never cancelled, and a panic would end the process.
            let _ = peers.listener.await;
        }
        self.quorum.shutdown().await;
    }
}

/// Starts the metadata quorum. If the store is empty and `new_cluster` is given, bootstraps that cluster.
async fn start_quorum(
    config: &Config,
    store: &Store,
    peer_address: Option<String>,
    new_cluster: Option<(ClusterId, ClusterSecret)>,
    transport: Arc<dyn Transport>,
) -> Result<Arc<RaftQuorum>, StartError> {
    let path = store.metadata_path();
    let node_id = config.node_id;
    let store_id = random_uuid()?;
    let kv = off_runtime(move || KvStore::open(&path, node_id, store_id)).await?;
    let raft = RaftConfig {
        peer_address,
        first_start: new_cluster
            .map_or(Bootstrap::WaitToBeAdded, |(cluster_id, secret)| Bootstrap::NewCluster { cluster_id, secret }),
        timings: RaftTimeouts::with_election(config.election_timeout),
        compaction: RaftSnapshotPolicy::default(),
    };
    Ok(Arc::new(RaftQuorum::start(raft, Arc::new(kv), transport).await?))
}

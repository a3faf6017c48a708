//! A test node that runs in this process, with a real HTTP listener on a free port and a disk that can be made to fail.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use tempfile::TempDir;
use tidegate_api::{ApiConfig, ApiState, listen};
use tidegate_client::Client;
use tidegate_cluster::broker::BrokerParts;
use tidegate_cluster::peer::NoPeers;
use tidegate_cluster::{
    Broker, BrokerConfig, CHECKPOINT_INTERVAL, COMPACTION_BACKOFF, COMPACTION_MEMORY, Gateway, IDEMPOTENCY_MEMORY,
    PRODUCER_EXPIRATION, Principal, RETENTION_CHECK_INTERVAL,
};
use tidegate_controller::quorum::{Bootstrap, RaftConfig, RaftQuorum, RaftSnapshotPolicy, RaftTimeouts};
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_storage::Store;
use tidegate_storage::io::{Faulty, Io};
use tidegate_storage::kv::KvStore;
use tidegate_types::time::SystemClock;
use tidegate_types::{ClusterId, Limits, NodeId};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// A node whose logs are on a [`Faulty`] disk and whose metadata is in a temporary directory.
#[derive(Debug)]
pub(crate) struct TestNode {
    address: SocketAddr,
    broker: Broker,
    quorum: Arc<RaftQuorum>,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
    _metadata: TempDir,
}

impl TestNode {
    /// # Errors
    /// A part of the node does not start.
    pub(crate) async fn start(disk: Faulty, limits: Limits) -> anyhow::Result<Self> {
        let metadata = tempfile::tempdir()?;
        let node_id = NodeId::new(1);
        let io: Arc<dyn Io> = Arc::new(disk);
        let store = Store::open(io, Path::new("/data"), node_id, Uuid::new_v4())?;
        let kv = KvStore::open(&metadata.path().join("kv"), node_id, Uuid::new_v4())?;
        let first_start =
            Bootstrap::NewCluster { cluster_id: ClusterId::new(Uuid::new_v4()), secret: ClusterSecret::new([7; 32]) };
        let raft = RaftConfig {
            peer_address: None,
            first_start,
            timings: RaftTimeouts::default(),
            compaction: RaftSnapshotPolicy::default(),
        };
        let quorum = Arc::new(Box::pin(RaftQuorum::start(raft, Arc::new(kv), Arc::new(NoPeers))).await?);

        let listener = listen("127.0.0.1", 0).await?;
        let address = listener.local_addr()?;
        let config = BrokerConfig {
            super_users: Vec::new(),
            auto_creates_topics: false,
            node_id,
            limits: limits.clone(),
            cluster_config: std::collections::BTreeMap::new(),
            client_address: address.to_string(),
            kafka_address: None,
            peer_address: None,
            roles: tidegate_cluster::Roles::BOTH,
            rack: None,
            disk_threads: 4,
            checkpoint_interval: CHECKPOINT_INTERVAL,
            recovery_threads: 2,
            retention_check_interval: RETENTION_CHECK_INTERVAL,
            compaction_backoff: COMPACTION_BACKOFF,
            compaction_memory: COMPACTION_MEMORY,
            compaction_bytes_per_second: u64::MAX,
            scan_bytes_per_second: 0,
            scan_pause: std::time::Duration::ZERO,
            producer_expiration: PRODUCER_EXPIRATION,
            repair_backoff: tidegate_cluster::REPAIR_BACKOFF,
            journal_bytes: 0,
            idempotency_memory: IDEMPOTENCY_MEMORY,
            key_index_memory: tidegate_cluster::KEY_INDEX_MEMORY,
        };
        let clock = Arc::new(SystemClock::new());
        let quorum_door: Arc<dyn MetadataQuorum> = Arc::clone(&quorum) as _;
        let broker = Broker::start(BrokerParts {
            config,
            store: Arc::new(store),
            quorum: quorum_door,
            controller: None,
            peers: Arc::new(NoPeers),
            clock,
        })
        .await?;

        let state = ApiState::new(ApiConfig { limits, ..ApiConfig::default() });
        state.set_gateway(Gateway::new(&broker, Principal::ANONYMOUS));
        tokio::spawn(Gateway::new(&broker, Principal::NODE).run_queues());
        let (stop, stopped) = oneshot::channel();
        let serving = tokio::spawn(async move {
            let until = async {
                // An error means that the sender was dropped, which also stops the node.
                let _ = stopped.await;
            };
            tidegate_api::serve(listener, state, tidegate_admin::routes(), Box::pin(until)).await;
        });
        Ok(Self { address, broker, quorum, stop, serving, _metadata: metadata })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn broker(&self) -> &Broker {
        &self.broker
    }

    /// A client for this node.
    ///
    /// # Errors
    /// None with a valid address.
    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::new(&format!("http://{}", self.address))?)
    }

    /// Stops the node as SIGTERM does.
    ///
    /// # Errors
    /// The listener's task has panicked.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.broker.drain();
        // An error means that the listener has already stopped.
        let _ = self.stop.send(());
        self.serving.await.context("the listener")?;
        self.broker.stop().await;
        self.quorum.shutdown().await;
        Ok(())
    }
}

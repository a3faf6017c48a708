//! The [`Broker`] holds the state of a running node, and starts and stops the node's components.

pub mod caller;
mod changes;
mod compaction;
mod health;
mod keys;
mod markers;
mod orphans;
pub mod peer_service;
mod queues;
mod registration;
mod streams;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tidegate_machines::groups::GroupCoordinator;
use tidegate_machines::queues::QueueCoordinator;
use tidegate_machines::transactions::TransactionCoordinator;
use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult};
use tidegate_model::metadata::image::{NodeProcess, Topic, VersionedImage};
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_model::metadata::recent::RecentChanges;
use tidegate_model::security::audit::AuditQueue;
use tidegate_model::security::password_checks::PasswordChecks;
use tidegate_model::security::quota::Meters;
use tidegate_model::security::{Accounts, Identity};
use tidegate_storage::{PreviousShutdown, Store};
use tidegate_types::{Clock, Timestamp, TopicName};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::caller::{Caller, Context};
use self::changes::Changes;
use self::markers::MarkerSender;
use crate::coordinator::Coordinators;
use crate::forward::{AppendQueues, Leaders, Logs};
use crate::idempotence::ProducerIds;
use crate::limits::{LimitKind, NodeLimits};
use crate::membership::controller::ControllerHandle;
use crate::membership::node_lease::NodeLease;
use crate::node::config::BrokerConfig;
use crate::node::rates::RateHistory;
use crate::peer::Transport;
use crate::peer::body::PeerBody;
use crate::peer::message::{Kind, PeerRequest, PeerResponse};
use crate::replica_manager::{PartitionRegistry, RoleChanges};
use crate::subscription::chunks::Chunks;
use crate::subscription::{FetchContext, KeyWatches, StateIndexes};

/// The dependencies from which a broker is started. Nothing else may write to the store while the broker runs.
#[derive(Debug)]
pub struct BrokerParts {
    pub config: BrokerConfig,
    /// The data directory.
    pub store: Arc<Store>,
    /// The metadata quorum, through which the broker reads and changes the cluster's metadata.
    pub quorum: Arc<dyn MetadataQuorum>,
    /// The controller tasks on this node; `None` if the node has no peer listener.
    pub controller: Option<Arc<dyn ControllerHandle>>,
    /// The connection to the other nodes.
    pub peers: Arc<dyn Transport>,
    /// The wall clock and the monotonic clock.
    pub clock: Arc<dyn Clock>,
}

/// The protocol-independent core of a running node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Broker {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: BrokerConfig,
    quorum: Arc<dyn MetadataQuorum>,
    controller: Option<Arc<dyn ControllerHandle>>,
    clock: Arc<dyn Clock>,
    directory_id: uuid::Uuid,
    process: NodeProcess,
    metadata: watch::Receiver<VersionedImage>,
    partitions: Arc<PartitionRegistry>,
    producer_ids: ProducerIds,
    /// Cancelled when the node begins to stop: fetches that wait for records return at once.
    draining: CancellationToken,
    /// Mirrors `draining`, so that requests can check it without taking the token's lock.
    is_draining: AtomicBool,
    fetch_context: Arc<FetchContext>,
    leaders: Arc<Leaders>,
    appends: Arc<AppendQueues>,
    groups: Arc<Coordinators<GroupCoordinator>>,
    queues: Arc<Coordinators<QueueCoordinator>>,
    chunks: Chunks,
    transactions: Arc<Coordinators<TransactionCoordinator>>,
    markers: MarkerSender,
    state_indexes: StateIndexes,
    key_watches: KeyWatches,
    rates: Mutex<RateHistory>,
    recent_changes: Mutex<RecentChanges>,
    changes: Changes,
    meters: Meters,
    password_checks: PasswordChecks,
    audit_queue: AuditQueue,
}

impl Broker {
    /// Registers the node, opens and checks all of its partitions, and puts the node online. If the cluster has other
    /// nodes, this waits until it has a controller.
    ///
    /// # Errors
    /// [`Error::Quorum`] if the node cannot be registered, [`Error::Storage`] if the data directory cannot be used. A
    /// damaged log stops only its own partition.
    pub fn start(parts: BrokerParts) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(Self::assemble(parts))
    }

    async fn assemble(parts: BrokerParts) -> Result<Self, Error> {
        let BrokerParts { config, store, quorum, controller, peers, clock } = parts;
        let metadata = quorum.watch();
        let directory_id = store.identity().directory_id;
        let process = NodeProcess {
            boot_id: store.boot_id(),
            after_clean_stop: store.last_stop() == PreviousShutdown::Clean,
            roles: config.roles,
            ..NodeProcess::new(uuid::Uuid::new_v4())
        };
        let partitions = PartitionRegistry::new(config.clone(), store, Arc::clone(&clock), metadata.clone(), peers)?;
        let draining = CancellationToken::new();
        let leaders = Leaders::new(Arc::clone(&partitions), metadata.clone(), draining.clone());
        let fetch_context = Arc::new(FetchContext {
            memory: partitions.limits().of(LimitKind::Responses).clone(),
            leaders: Arc::clone(&leaders),
            logs: Logs::new(Arc::clone(&leaders), Arc::clone(&quorum)),
            node_lease: controller
                .as_ref()
                .map_or_else(|| Arc::new(NodeLease::new()), |controller| Arc::clone(controller.node_lease())),
            draining,
            clock: Arc::clone(&clock),
            metadata: metadata.clone(),
        });
        let limits = &config.limits;
        let groups =
            Coordinators::<GroupCoordinator>::start(
                Kind::Group,
                &partitions,
                &fetch_context,
                limits,
                |no| match no {},
            )?;
        let queues = queues::start(&partitions, &fetch_context, limits)?;
        let markers = MarkerSender::new(&leaders, &groups, &queues, &quorum);
        let transactions =
            Coordinators::start(Kind::Transaction, &partitions, &fetch_context, limits, markers.clone().into_runner())?;
        let inner = Inner {
            appends: AppendQueues::new(Arc::clone(&leaders), &config.limits),
            leaders,
            groups,
            queues,
            chunks: Chunks::default(),
            transactions,
            markers,
            state_indexes: StateIndexes::default(),
            key_watches: KeyWatches::default(),
            rates: Mutex::default(),
            recent_changes: Mutex::default(),
            changes: Changes::default(),
            meters: Meters::default(),
            password_checks: PasswordChecks::default(),
            audit_queue: AuditQueue::default(),
            producer_ids: ProducerIds::new(Arc::clone(&quorum)),
            quorum,
            controller,
            clock,
            directory_id,
            process,
            metadata,
            partitions,
            draining: fetch_context.draining.clone(),
            is_draining: AtomicBool::new(false),
            fetch_context,
            config,
        };
        Self { inner: Arc::new(inner) }.open().await
    }

    async fn open(self) -> Result<Self, Error> {
        self.register().await?;
        if let Some(controller) = &self.inner.controller {
            Arc::clone(controller).note_registration();
        }
        // Before any partition is opened, because topics inherit configs from the cluster.
        self.seed_cluster_config().await?;
        self.inner.partitions.start(&self.inner.quorum.image_at_start()).await?;
        self.inner.partitions.spawn(|_| self.inner.changes.clone().relay(self.inner.metadata.clone()));
        self.inner.partitions.spawn(|_| self.inner.markers.clone().watch_fences());
        if let Err(error) = self.go_online().await {
            self.stop().await;
            return Err(error);
        }
        Ok(self)
    }

    /// Stops the broker: rejects new appends, completes waiting fetches, finishes the admitted appends, and then syncs
    /// and closes every log.
    pub async fn stop(&self) {
        self.drain();
        self.inner.transactions.stop();
        self.inner.groups.stop();
        self.inner.queues.stop();
        self.inner.partitions.stop().await;
    }

    /// Starts rejecting new requests, and completes fetches that are waiting for records. Admitted appends continue.
    pub fn drain(&self) {
        self.inner.is_draining.store(true, Ordering::Release);
        self.inner.draining.cancel();
    }

    /// Handles a replication request from a node that follows partitions led by this node.
    pub(crate) async fn handle_peer_request(&self, request: &PeerRequest) -> PeerBody {
        self.inner.partitions.handle_peer_request(request).await
    }

    /// Reports which partitions of a topic this node leads, now and after each change. The topic need not exist yet.
    pub fn role_changes(&self, topic: &TopicName) -> RoleChanges {
        self.inner.partitions.role_changes(topic)
    }

    /// Whether the node is shutting down and rejects new requests, because [`Broker::drain`] was called.
    pub fn is_draining(&self) -> bool {
        self.inner.is_draining.load(Ordering::Acquire)
    }

    /// Waits until [`Broker::drain`] is called.
    pub async fn until_draining(&self) {
        self.inner.draining.cancelled().await;
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.inner.config
    }

    /// The node-wide state that fetches and subscriptions need, such as the memory limit for responses.
    pub(crate) fn fetch_context(&self) -> &Arc<FetchContext> {
        &self.inner.fetch_context
    }

    /// The wall clock's time, for records without a timestamp.
    pub fn now(&self) -> Timestamp {
        self.inner.clock.wall()
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.inner.clock
    }

    /// The current metadata on this node.
    pub fn metadata(&self) -> VersionedImage {
        self.inner.metadata.borrow().clone()
    }

    /// Finds a topic.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`].
    pub fn topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.inner.metadata.borrow().image.topic(name).cloned().ok_or_else(|| Error::TopicNotFound(name.to_owned()))
    }

    /// This node's lease: its time-limited permission from the quorum's voters to serve clients.
    pub(crate) fn node_lease(&self) -> &NodeLease {
        &self.inner.fetch_context.node_lease
    }

    /// Waits until a metadata change has spread, so that a client can use it through any node. First waits until this
    /// node's partitions have applied metadata `version`. Then waits up to 500 ms for the other online nodes to receive
    /// that version.
    pub(crate) async fn spread(&self, version: u64) {
        self.partitions().wait_for_version(version).await;
        if let Some(controller) = self.controller() {
            controller.spread(version).await;
        }
    }

    /// Updates the partition and disk-full metrics to match what `/v1/cluster` reports.
    pub fn show_health(&self) {
        self.inner.partitions.set_health_metrics();
        metrics::gauge!("tidegate_node_lease_valid").set(u8::from(!self.node_lease().is_expired()));
    }

    /// The partitions of this node.
    pub(crate) fn partitions(&self) -> &Arc<PartitionRegistry> {
        &self.inner.partitions
    }

    pub(crate) fn quorum(&self) -> &dyn MetadataQuorum {
        self.inner.quorum.as_ref()
    }

    /// The controller tasks on this node; `None` if the node has no peer listener.
    pub(crate) fn controller(&self) -> Option<&Arc<dyn ControllerHandle>> {
        self.inner.controller.as_ref()
    }

    /// Handles a request that another node has forwarded for a client. The request is never forwarded again.
    pub(crate) async fn handle_forwarded_request(&self, request: &PeerRequest) -> PeerResponse {
        let result = match request.kind {
            Kind::Group => self.groups().handle_peer_request(request).await,
            Kind::Transaction => self.transactions().handle_peer_request(request).await,
            Kind::Queue => self.queues().handle_peer_request(request).await,
            _ => self.leaders().answer(request).await,
        };
        PeerResponse { from: self.partitions().links().node(), result }
    }

    /// Routes requests to partition leaders.
    pub(crate) fn leaders(&self) -> &Leaders {
        &self.inner.leaders
    }

    /// Gives read access to the log of any partition, whichever node leads it.
    pub(crate) fn logs(&self) -> &Logs {
        &self.inner.fetch_context.logs
    }

    /// The appends that are waiting to be forwarded to other nodes.
    pub(crate) fn appends(&self) -> &Arc<AppendQueues> {
        &self.inner.appends
    }

    /// The coordinators of consumer groups.
    pub(crate) fn groups(&self) -> &Arc<Coordinators<GroupCoordinator>> {
        &self.inner.groups
    }

    /// The coordinators of queues.
    pub(crate) fn queues(&self) -> &Arc<Coordinators<QueueCoordinator>> {
        &self.inner.queues
    }

    /// The cache of records that this node has read for queues.
    pub(crate) fn chunks(&self) -> &Chunks {
        &self.inner.chunks
    }

    /// The coordinators of transactions.
    pub(crate) fn transactions(&self) -> &Arc<Coordinators<TransactionCoordinator>> {
        &self.inner.transactions
    }

    /// The in-memory indexes that map each record key to the offset of its latest record.
    pub(crate) fn state_indexes(&self) -> &StateIndexes {
        &self.inner.state_indexes
    }

    /// The readers on this node that wait for a key's records.
    pub(crate) fn key_watches(&self) -> &KeyWatches {
        &self.inner.key_watches
    }

    /// The throughput samples of the last hour.
    pub(crate) fn rates(&self) -> MutexGuard<'_, RateHistory> {
        self.inner.rates.lock()
    }

    pub(crate) fn recent_changes(&self) -> MutexGuard<'_, RecentChanges> {
        self.inner.recent_changes.lock()
    }

    pub(crate) fn accounts(&self) -> Arc<Accounts> {
        Arc::clone(&self.inner.metadata.borrow().image.accounts)
    }

    /// Creates the state in which a client's identity and permissions are cached. `host` is the client's address.
    pub(crate) fn caller(&self, identity: Identity, host: Option<IpAddr>) -> Arc<Caller> {
        let user_limits = self.limits().user_limits(identity.owner(), self.inner.clock.monotonic());
        Arc::new(Caller::new(identity, host, user_limits, self.inner.metadata.clone()))
    }

    /// The node state that permission checks use.
    pub(crate) fn caller_context(&self) -> Context<'_> {
        let Inner { config, meters, clock, .. } = &*self.inner;
        Context { super_users: &config.super_users, meters, clock: clock.as_ref() }
    }

    pub(crate) fn changes(&self) -> &Changes {
        &self.inner.changes
    }

    pub(crate) fn password_checks(&self) -> &PasswordChecks {
        &self.inner.password_checks
    }

    pub(crate) fn audit_queue(&self) -> &AuditQueue {
        &self.inner.audit_queue
    }

    /// The allocator with which this node assigns producer ids.
    pub(crate) fn producer_ids(&self) -> &ProducerIds {
        &self.inner.producer_ids
    }

    /// The resource limits that all callers of this node share.
    pub(crate) fn limits(&self) -> &NodeLimits {
        self.inner.partitions.limits()
    }

    /// Proposes a change of the metadata. Returns the metadata version that contains it, or why the change was
    /// rejected.
    pub(crate) async fn propose(&self, command: Command) -> Result<Result<u64, CommandRejection>, Error> {
        match self.inner.quorum.propose(command).await? {
            CommandResult::Done { version } => Ok(Ok(version)),
            CommandResult::Refused(refusal) => Ok(Err(refusal)),
        }
    }

    /// Initializes the cluster-wide configs from this node's configs. Does nothing if the cluster already has its
    /// configs.
    async fn seed_cluster_config(&self) -> Result<(), Error> {
        if self.metadata().image.config.is_some() {
            return Ok(());
        }
        let config = self.inner.config.cluster_config.clone();
        match self.propose_patiently(Command::SeedClusterConfig { config }).await? {
            Ok(_) | Err(CommandRejection::ClusterConfigExists) => Ok(()),
            Err(rejection) => Err(Error::Internal(format!("the initial cluster configs were rejected: {rejection}"))),
        }
    }
}

#[cfg(test)]
mod tests;

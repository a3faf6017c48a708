//! The tasks that make several nodes a cluster. Each node with a peer listener runs them; the leader of the metadata
//! quorum is the active controller. The tasks only propose commands, which [`tidegate_machines::metadata::state`]
//! accepts or rejects.
//!
//! | module | runs on | subject |
//! |---|---|---|
//! | `member` | each node | bootstrapping or joining a cluster, heartbeats |
//! | `node_lease`, `renewals` | each node | renewing its node lease and store generation, finding unreachable peers |
//! | `grants` | each node | the node leases that it grants to other nodes |
//! | `active` | the controller | fencing, voters, preferred leaders, replicas of internal topics |
//! | `members` | the controller | joins, and an operator's membership changes |
//! | `balance`, `sessions`, `voters` | | the decisions of `active`, without I/O |
//! | `suspects` | each node | refused connections |
//! | `messages` | | the requests between nodes |

mod active;
mod balance;
mod forks;
mod grants;
mod member;
mod members;
mod messages;
mod node_lease;
mod renewals;
mod sessions;
mod suspects;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tidegate_cluster::SteadyClock;
use tidegate_cluster::membership::controller::{ControllerHandle, MemberChange};
use tidegate_cluster::membership::node_lease::NodeLease;
use tidegate_cluster::membership::reports::{NodeReport, Reports};
use tidegate_cluster::peer::client::{CallError, PeerClient};
use tidegate_cluster::peer::message::{Kind, NodeIdentity, PeerError, PeerRequest, json, parse};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::{ClusterSecret, VersionedImage};
use tidegate_model::metadata::name_nodes;
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumError, QuorumProgress};
use tidegate_model::metadata::version::Versions;
use tidegate_types::{ClusterId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::forks::Forks;
use self::grants::LeaseGrants;
use self::messages::{Heartbeat, NodeInfo};
use self::renewals::LeaseRenewals;
use self::sessions::NodeSessions;
use self::suspects::Suspects;
pub use self::suspects::WatchedTransport;
use crate::quorum::RaftQuorum;

/// The timeout of a `Hello` request, which only asks which node is at an address.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// How a node finds its cluster.
#[derive(Debug, Clone)]
pub struct MemberConfig {
    /// The address of this node for its peers.
    pub peer_address: String,
    /// The cluster that the node is configured for, or that its data directory belongs to.
    pub cluster_id: Option<ClusterId>,
    /// The id and secret to use if this node bootstraps a cluster. `None` if the node's data directory has already
    /// belonged to a cluster.
    pub new_cluster: Option<(ClusterId, ClusterSecret)>,
    /// The nodes that bootstrap a cluster together, with their peer addresses. The first of them creates the cluster if
    /// all have empty stores.
    pub initial_voters: BTreeMap<NodeId, String>,
    /// Peer addresses of other nodes of the cluster.
    pub seeds: Vec<String>,
    /// Whether peers authenticate with a shared secret. Without one, only the initial voters join automatically.
    pub has_secret: bool,
    /// Whether this node asks to join the cluster automatically, instead of waiting for an operator to add it.
    pub joins_itself: bool,
}

/// Whether a node is a member of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberStatus {
    /// The controller does not answer the node's heartbeats, for this reason.
    Waiting(String),
    /// The controller answers the node's heartbeats.
    Member,
    /// The cluster does not accept the node, for this reason. The node has given up.
    Refused(String),
}

/// Runs one node's membership tasks, such as heartbeats, and the active controller's tasks while this node leads.
#[derive(Debug)]
pub struct Controller {
    config: MemberConfig,
    quorum: Arc<RaftQuorum>,
    transport: Arc<WatchedTransport>,
    clock: Arc<SteadyClock>,
    forks: Mutex<Forks>,
    status: watch::Sender<MemberStatus>,
    /// When the controller has last answered a heartbeat of this node.
    answered_at: Mutex<Option<Instant>>,
    node_lease: Arc<NodeLease>,
    renewals: Mutex<LeaseRenewals>,
    grants: Mutex<LeaseGrants>,
    /// This node's health report, which is sent with its heartbeats to the controller; `None` until its broker has
    /// started.
    own_report: watch::Sender<Option<NodeReport>>,
    /// The latest health report of each node.
    reports: Mutex<BTreeMap<NodeId, ReceivedReport>>,
    sessions: Mutex<NodeSessions>,
    /// The nodes that other nodes have reported in their heartbeats as possibly down.
    reported: Suspects,
    /// A lock that allows only one membership change at a time.
    changing: tokio::sync::Mutex<()>,
    stopped: CancellationToken,
    tasks: TaskTracker,
}

#[derive(Debug)]
struct ReceivedReport {
    report: NodeReport,
    arrived_at: Instant,
}

impl Controller {
    /// Starts this node's membership and controller tasks. `transport` must be the one that the quorum and the broker
    /// use.
    pub fn start(
        config: MemberConfig,
        quorum: Arc<RaftQuorum>,
        transport: Arc<WatchedTransport>,
        clock: Arc<SteadyClock>,
    ) -> Arc<Self> {
        let controller = Arc::new(Self {
            config,
            quorum,
            transport,
            clock,
            forks: Mutex::default(),
            status: watch::Sender::new(MemberStatus::Waiting("the node is looking for its cluster".to_owned())),
            answered_at: Mutex::default(),
            node_lease: Arc::new(NodeLease::new()),
            renewals: Mutex::default(),
            grants: Mutex::new(LeaseGrants::new(Instant::now())),
            own_report: watch::Sender::new(None),
            reports: Mutex::default(),
            sessions: Mutex::new(NodeSessions::new(Instant::now(), None)),
            reported: Suspects::default(),
            changing: tokio::sync::Mutex::default(),
            stopped: CancellationToken::new(),
            tasks: TaskTracker::new(),
        });
        controller.spawn(Arc::clone(&controller).send_heartbeats());
        controller.spawn(Arc::clone(&controller).stay_member());
        controller.spawn(Arc::clone(&controller).control());
        controller.spawn(Arc::clone(&controller).keep_lease_renewed());
        controller
    }

    /// Stops this node's membership and controller tasks.
    pub async fn stop(&self) {
        self.stopped.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Watches whether this node is a member of a cluster.
    pub fn status(&self) -> watch::Receiver<MemberStatus> {
        self.status.subscribe()
    }

    /// Handles a peer's request about the metadata or the membership.
    async fn answer_request(self: &Arc<Self>, request: &PeerRequest) -> Result<Bytes, PeerError> {
        let stopped = |error: QuorumError| PeerError::Stopped(error.to_string());
        match request.kind {
            Kind::Hello => Ok(json(&self.node_info().await.map_err(stopped)?)),
            Kind::NodeLease => Ok(json(&self.answer_lease_call(request.from, parse(&request.body)?).await)),
            Kind::Join => Ok(json(&self.answer_join(request.from, parse(&request.body)?).await)),
            Kind::Heartbeat | Kind::ChangeMembers | Kind::Progress if !self.quorum.is_member(request.from) => {
                Err(PeerError::UnknownStore)
            }
            Kind::Heartbeat => Ok(json(&self.take_heartbeat(request.from.node_id, &parse(&request.body)?))),
            Kind::ChangeMembers => Ok(json(&self.change_here(parse(&request.body)?).await)),
            Kind::Progress => Ok(json(&self.progress_here())),
            _ => self.quorum.answer(request).await,
        }
    }

    /// Asks the controller how far each quorum member has replicated the metadata log.
    async fn ask_progress(&self) -> Result<QuorumProgress, QuorumError> {
        let ask = |leader| async move {
            if leader == self.identity().node_id {
                return self.progress_here();
            }
            self.quorum.pass_on(leader, Kind::Progress, &()).await
        };
        self.quorum.on_leader(ask).await
    }

    fn progress_here(&self) -> Result<QuorumProgress, QuorumError> {
        self.quorum.check_leading()?;
        Ok(QuorumProgress::new(self.identity().node_id, &self.quorum.metrics(), self.quorum.membership()))
    }

    fn has_started(&self) -> bool {
        self.own_report.borrow().is_some()
    }

    fn take_heartbeat(&self, node: NodeId, heartbeat: &Heartbeat) -> Result<Option<Reports>, QuorumError> {
        self.quorum.check_leading()?;
        let version = self.metadata().version;
        let now = Instant::now();
        self.sessions().heard(node, heartbeat.applied, version, now);
        heartbeat.suspects.iter().for_each(|suspect| self.reported.add(*suspect));

        let Some(report) = heartbeat.report.clone() else { return Ok(None) };
        self.reports.lock().insert(node, ReceivedReport { report, arrived_at: now });
        Ok(Some(self.reports()))
    }

    async fn node_info(&self) -> Result<NodeInfo, QuorumError> {
        let has_registered = self.config.new_cluster.is_none() || self.grants.lock().has_caught_up;
        Ok(NodeInfo {
            node: self.identity(),
            peer_address: self.config.peer_address.clone(),
            cluster_id: self.metadata().image.cluster_id.or(self.config.cluster_id),
            is_empty: self.quorum.is_empty().await?,
            has_registered,
            versions: Versions::SUPPORTED,
            joins_itself: self.config.joins_itself,
        })
    }

    /// Sends a `Hello` request to `address`, and returns the responding node's description of itself. `node` is the id
    /// of the node that is expected at that address, if known.
    async fn hello(&self, node: Option<NodeId>, address: &str) -> Result<NodeInfo, CallError> {
        Ok(self.client_at(node, address).call_any(Kind::Hello, &(), HELLO_TIMEOUT).await?.1)
    }

    fn client_at(&self, node: Option<NodeId>, address: &str) -> PeerClient {
        let transport = Arc::clone(&self.transport) as _;
        PeerClient { transport, from: self.identity(), to: NodeIdentity::any(node), address: Some(address.to_owned()) }
    }

    fn metadata(&self) -> VersionedImage {
        self.quorum.watch().borrow().clone()
    }

    fn sessions(&self) -> MutexGuard<'_, NodeSessions> {
        self.sessions.lock()
    }

    /// Runs a task until it finishes or the node stops, even if the caller is cancelled.
    fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<Option<T>> {
        let stopped = self.stopped.clone();
        let task = Box::pin(task);
        self.tasks.spawn(async move { stopped.run_until_cancelled(task).await })
    }
}

impl ControllerHandle for Controller {
    fn identity(&self) -> NodeIdentity {
        self.quorum.identity()
    }

    fn node_lease(&self) -> &Arc<NodeLease> {
        &self.node_lease
    }

    fn answer(self: Arc<Self>, request: &PeerRequest) -> BoxFuture<'_, Result<Bytes, PeerError>> {
        Box::pin(async move { self.answer_request(request).await })
    }

    fn note_registration(self: Arc<Self>) {
        self.grants.lock().has_caught_up = true;
        self.spawn(Arc::clone(&self).advance_generations());
    }

    fn spread(&self, version: u64) -> BoxFuture<'_, bool> {
        Box::pin(self.wait_for_nodes(version))
    }

    fn progress(&self) -> BoxFuture<'_, Result<QuorumProgress, QuorumError>> {
        Box::pin(self.ask_progress())
    }

    fn change_members(self: Arc<Self>, change: &MemberChange) -> BoxFuture<'_, Result<NodeId, Error>> {
        Box::pin(async move { self.ask_for_change(change).await })
    }

    fn set_report(&self, report: NodeReport) {
        self.own_report.send_if_modified(|known| {
            let is_urgent = known.as_ref().is_none_or(|known| known.faults != report.faults);
            *known = Some(report);
            is_urgent
        });
    }

    fn reports(&self) -> Reports {
        let session_timeout = self.metadata().image.controller_config.session_timeout;
        let mut reports = self.reports.lock();
        reports.retain(|_, received| received.arrived_at.elapsed() < session_timeout);
        reports.iter().map(|(node, received)| (*node, received.report.clone())).collect()
    }

    fn why_unanswered(&self) -> Option<String> {
        let reason =
            || self.quorum.why_no_election().unwrap_or_else(|| "no controller responds to this node".to_owned());
        (!self.is_answered()).then(reason)
    }

    fn why_metadata_differs(&self) -> Option<String> {
        if self.quorum.is_forked() {
            return Some(forks::OWN_FORK.to_owned());
        }
        if let Some(reason) = self.forks.lock().describe() {
            return Some(reason);
        }
        let nodes: BTreeSet<_> = self.renewals().differing();
        (!nodes.is_empty()).then(|| format!("{} had different metadata at the same version", name_nodes(&nodes)))
    }

    fn unreachable(&self) -> BTreeSet<NodeId> {
        self.renewals().unreachable()
    }

    fn silent(&self) -> BTreeSet<NodeId> {
        let image = self.metadata().image;
        let mut silent = self.renewals().silent(image.controller_config.session_timeout * 9 / 10, Instant::now());
        silent.retain(|node| image.online_since(*node).is_some());
        silent
    }
}

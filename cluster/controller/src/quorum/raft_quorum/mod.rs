//! [`RaftQuorum`]: the cluster's metadata, replicated with openraft.
//!
//! When [`propose`](MetadataQuorum::propose) returns, the command is on the disks of a majority of the voters, applied
//! on this node, and in the image that [`watch`](MetadataQuorum::watch) shows. A single node is a cluster of one voter.

mod members;
mod propose;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::error::{CheckIsLeaderError, Fatal, RaftError};
use openraft::{Raft, ServerState};
use tidegate_cluster::peer::Transport;
use tidegate_cluster::peer::message::{Kind, NodeIdentity, PeerError, PeerRequest, json};
use tidegate_model::metadata::command::{Command, CommandResult};
use tidegate_model::metadata::image::{ClusterSecret, MetadataImage, VersionedImage};
use tidegate_model::metadata::quorum::{MetadataQuorum, QuorumError, QuorumMembership, QuorumMetrics, QuorumRole};
use tidegate_model::metadata::version::Versions;
use tidegate_storage::kv::KvStore;
use tidegate_types::{ClusterId, NodeId};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::elections::Elections;
use super::generations::GenerationTracker;
use super::log_store::{Failure, LogStore, blocking};
use super::network::{self, Network, SnapshotInbox};
use super::raft::{Member, TypeConfig};
use super::raft_config::{Bootstrap, RaftConfig};
use super::state_machine::StateMachine;

/// This node's member of the Raft quorum that replicates the cluster metadata. Its identity is read from its store.
pub struct RaftQuorum {
    me: NodeIdentity,
    raft: Raft<TypeConfig>,
    kv: Arc<KvStore>,
    network: Network,
    published: watch::Receiver<VersionedImage>,
    image_at_start: Arc<MetadataImage>,
    config: RaftConfig,
    elections: Arc<Elections>,
    snapshot_inbox: SnapshotInbox,
    _timers: AbortOnDropHandle<()>,
}

impl fmt::Debug for RaftQuorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftQuorum").field("me", &self.me).finish_non_exhaustive()
    }
}

impl RaftQuorum {
    /// Starts the quorum with the store `kv`. When this returns, a sole voter leads and has applied its whole log; a
    /// larger quorum may still have no leader. After an error the store is closed.
    ///
    /// # Errors
    /// [`QuorumError::Start`] or [`QuorumError::Stopped`] if the store cannot be read or written,
    /// [`QuorumError::Timeout`] if a sole voter does not become the leader in time.
    pub fn start(
        config: RaftConfig,
        kv: Arc<KvStore>,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'static, Result<Self, QuorumError>> {
        Box::pin(async move {
            let started = Self::assemble(&config, &kv, transport).await;
            if started.is_err() {
                close(&kv).await;
            }
            started
        })
    }

    async fn assemble(
        config: &RaftConfig,
        kv: &Arc<KvStore>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, QuorumError> {
        config.timings.validate()?;
        let me = NodeIdentity { node_id: kv.node_id(), store_id: kv.store_id() };
        let state_machine =
            StateMachine::load(Arc::clone(kv)).await.map_err(|failure| QuorumError::Start(failure.to_string()))?;
        let published = state_machine.watch();
        let image_at_start = Arc::clone(&published.borrow().image);
        let generations =
            GenerationTracker::load(Arc::clone(kv)).await.map_err(|failure| QuorumError::Start(failure.to_string()))?;
        let log = LogStore::new(Arc::clone(kv));
        let network =
            Network { me, transport, vote_timeout: config.timings.vote_call, contacts: Arc::clone(&log.contacts) };
        let raft_config = Arc::new(config.to_openraft()?);
        let raft = Box::pin(Raft::new(me.node_id.get(), raft_config, network.clone(), log, state_machine));
        let raft = raft.await.map_err(|error| QuorumError::Start(error.to_string()))?;
        let elections = Arc::new(Elections::new(
            raft.clone(),
            network.clone(),
            config.timings.clone(),
            published.clone(),
            generations,
        ));
        let _timers = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&elections).run()));
        let kv = Arc::clone(kv);
        let config = config.clone();
        let snapshot_inbox = SnapshotInbox::default();
        let quorum =
            Self { me, raft, kv, network, published, image_at_start, config, elections, snapshot_inbox, _timers };
        match quorum.resume().await {
            Ok(()) => Ok(quorum),
            Err(error) => {
                quorum.shutdown().await;
                Err(error)
            }
        }
    }

    /// Stops the quorum on this node and closes the store. When this returns, the store can be opened again.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(%error, "the metadata quorum did not stop cleanly");
        }
        close(&self.kv).await;
    }

    /// Handles a Raft RPC, or a command that another member has forwarded.
    pub(crate) async fn answer(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        if request.to != self.me {
            return Err(PeerError::NotMe);
        }
        match request.kind {
            Kind::RaftPreVote => self.elections.answer(request),
            Kind::Barrier => Ok(json(&self.read_barrier().await)),
            Kind::Propose => self.answer_proposal(request).await,
            _ => Box::pin(network::answer(&self.raft, &self.network.contacts, &self.snapshot_inbox, request)).await,
        }
    }

    /// This node's id and the id of its metadata store.
    pub(crate) fn identity(&self) -> NodeIdentity {
        self.me
    }

    /// Watches the active controller, as reported by [`QuorumMetrics::leader`].
    pub(crate) fn leaders(&self) -> watch::Receiver<Option<NodeId>> {
        self.elections.leaders()
    }

    pub(crate) fn generations(&self) -> &GenerationTracker {
        &self.elections.generations
    }

    /// Explains why no controller can be elected, if the cause is that a voter's metadata store may have been restored
    /// from an older copy.
    pub(crate) fn why_no_election(&self) -> Option<String> {
        self.elections.why_waiting.borrow().clone()
    }

    /// Whether this node's metadata history has diverged: it has applied entries that the active controller lacks.
    pub(crate) fn is_forked(&self) -> bool {
        self.network.contacts.is_forked()
    }

    /// Stops following the controller, because the controller's metadata history has diverged from this node's.
    pub(crate) fn note_fork(&self) {
        self.network.contacts.note_fork();
    }

    /// Waits until the store has failed, and returns the cause. The node must then be restarted.
    pub async fn until_failed(&self) -> String {
        let mut changes = self.raft.metrics();
        // An error means that the channel is closed and already holds the final metrics.
        let _ = changes.wait_for(|metrics| metrics.running_state.is_err()).await;
        match self.metrics().failure {
            Some(cause) => cause,
            None => std::future::pending().await,
        }
    }

    /// Lets the other voters elect a different leader.
    pub(crate) fn step_aside(&self) {
        self.elections.step_aside();
    }

    /// Whether this node's metadata store is unused: it holds neither a Raft vote nor a log entry.
    pub(crate) async fn is_empty(&self) -> Result<bool, QuorumError> {
        Ok(!self.raft.is_initialized().await.map_err(stopped)?)
    }

    /// Makes a node with an empty store the only voter of a new cluster, or completes an interrupted attempt to do so.
    pub(crate) async fn create_cluster(&self, cluster_id: ClusterId, secret: ClusterSecret) -> Result<(), QuorumError> {
        if self.is_empty().await? {
            let initialized = self.raft.initialize(BTreeMap::from([(self.me.node_id.get(), self.member())])).await;
            initialized.map_err(|error| QuorumError::Start(error.to_string()))?;
            self.lead_alone().await?;
        }
        if self.published.borrow().image.cluster_id.is_some() {
            return Ok(());
        }
        match self.propose(Command::InitCluster { cluster_id, secret, version: Versions::SUPPORTED.max }).await? {
            CommandResult::Done { .. } => Ok(()),
            CommandResult::Refused(refusal) => Err(QuorumError::Start(refusal.to_string())),
        }
    }

    fn member(&self) -> Member {
        Member { peer_address: self.config.peer_address.clone(), store_id: self.me.store_id }
    }

    /// Runs at startup. If this node is the quorum's only voter, makes it the leader without waiting for an election
    /// timeout. Also creates the cluster if the node is configured to bootstrap one.
    async fn resume(&self) -> Result<(), QuorumError> {
        let (role, voters, known) = self.membership_state().await?;
        let is_sole_voter =
            voters == [self.me.node_id.get()] && known.as_ref().is_some_and(|known| known.store_id == self.me.store_id);
        if self.config.peer_address.is_none() && !self.is_empty().await? && !is_sole_voter {
            let reason = "the node is one of several in its cluster, but has no peer listener; add PEER://host:port to `listeners`";
            return Err(QuorumError::Start(reason.to_owned()));
        }
        if is_sole_voter {
            if role != ServerState::Leader {
                // No other node can lead, so there is no reason to wait for the election timeout.
                self.raft.trigger().elect().await.map_err(stopped)?;
            }
            self.lead_alone().await?;
            if known != Some(self.member()) {
                self.set_member(self.me, self.config.peer_address.clone()).await?;
            }
        }
        match self.config.first_start {
            Bootstrap::NewCluster { cluster_id, secret } if is_sole_voter || voters.is_empty() => {
                self.create_cluster(cluster_id, secret).await
            }
            Bootstrap::NewCluster { .. } | Bootstrap::WaitToBeAdded => Ok(()),
        }
    }

    /// Returns this node's role, the voters, and this node's membership entry. Reads Raft's state directly, because
    /// Raft's metrics lag at startup.
    async fn membership_state(&self) -> Result<(ServerState, Vec<u64>, Option<Member>), QuorumError> {
        let id = self.me.node_id.get();
        let state = self.raft.with_raft_state(move |state| {
            let effective = state.membership_state.effective();
            let membership = effective.membership();
            (state.server_state, membership.voter_ids().collect::<Vec<_>>(), membership.get_node(&id).cloned())
        });
        state.await.map_err(stopped)
    }

    async fn lead_alone(&self) -> Result<(), QuorumError> {
        let mut leaders = self.leaders();
        let start_timeout = self.config.timings.start;
        let leads = async { leaders.wait_for(|leader| *leader == Some(self.me.node_id)).await.is_ok() };
        let has_stopped = async { self.raft.wait(None).state(ServerState::Shutdown, "the store has failed").await };
        tokio::select! {
            Ok(true) = tokio::time::timeout(start_timeout, leads) => {}
            _ = tokio::time::timeout(start_timeout, has_stopped) => return Err(self.why_not_leading()),
        }
        tokio::time::timeout(start_timeout, self.read_barrier()).await.map_err(|_| QuorumError::Timeout)??;
        Ok(())
    }

    fn why_not_leading(&self) -> QuorumError {
        self.metrics().failure.map_or(QuorumError::Timeout, QuorumError::Stopped)
    }

    async fn read_barrier(&self) -> Result<u64, QuorumError> {
        let confirmed = self.raft.ensure_linearizable().await.map_err(|error| match error {
            RaftError::APIError(CheckIsLeaderError::ForwardToLeader(forward)) => not_leader(forward.leader_id),
            RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_)) => QuorumError::Timeout,
            RaftError::Fatal(fatal) => stopped(fatal),
        })?;
        Ok(confirmed.map_or(0, |id| id.index))
    }
}

impl MetadataQuorum for RaftQuorum {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>> {
        Box::pin(self.write(command))
    }

    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>> {
        Box::pin(self.catch_up())
    }

    fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.published.clone()
    }

    fn image_at_start(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image_at_start)
    }

    fn membership(&self) -> QuorumMembership {
        self.members()
    }

    fn metrics(&self) -> QuorumMetrics {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        QuorumMetrics {
            role: role(metrics.state),
            leader: *self.leaders().borrow(),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index,
            applied_index: metrics.last_applied.map(|id| id.index),
            snapshot_index: metrics.snapshot.map(|id| id.index),
            purged_index: metrics.purged.map(|id| id.index),
            failure: match &metrics.running_state {
                Ok(()) | Err(Fatal::Stopped) => None,
                Err(fatal) => Some(fatal.to_string()),
            },
        }
    }
}

async fn close(kv: &Arc<KvStore>) {
    let closed = blocking(kv, |kv| -> Result<(), Failure> {
        kv.close();
        Ok(())
    });
    if let Err(error) = closed.await {
        tracing::error!(%error, "the metadata store was not closed");
    }
}

fn role(state: ServerState) -> QuorumRole {
    match state {
        ServerState::Learner => QuorumRole::Learner,
        ServerState::Follower => QuorumRole::Follower,
        ServerState::Candidate => QuorumRole::Candidate,
        ServerState::Leader => QuorumRole::Leader,
        ServerState::Shutdown => QuorumRole::Stopped,
    }
}

fn stopped(fatal: impl fmt::Display) -> QuorumError {
    QuorumError::Stopped(fatal.to_string())
}

fn not_leader(leader: Option<u64>) -> QuorumError {
    QuorumError::NotLeader { leader: leader.map(NodeId::new) }
}

#[cfg(test)]
mod tests;

//! The timers of the quorum: heartbeats, elections, and the demotion of a leader without a majority.
//!
//! They replace the timers of openraft 0.9.25, which has no pre-vote, draws its election timeout only once, and keeps a leader that no
//! majority answers. Safety does not depend on them: openraft still counts the votes.
//!
//! ```text
//!   voter    no message of the leader ──> pre-vote ── a majority agrees ──> election
//!   leader   no answer of a majority ──> no controller, sends no entries ── a majority answers again ──> sends entries
//! ```
//!
//! A voter that is cut off gets no majority in its pre-vote. Its term stays, so its return does not end the term of the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::error::Fatal;
use openraft::{LogId, Membership, Raft, RaftMetrics, ServerState, Vote};
use serde::{Deserialize, Serialize};
use tidegate_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::raft_config::RaftTimeouts;
use crate::metadata::network::{self, Network};
use crate::metadata::raft::{LogIdRecord, Member, TypeConfig};
use crate::peer::message::{Kind, PeerError, PeerRequest, json, parse};

type Metrics = RaftMetrics<u64, Member>;

#[derive(Serialize, Deserialize)]
struct PreVoteCall {
    #[serde(default)]
    last: Option<LogIdRecord>,
}

#[derive(Serialize, Deserialize)]
struct PreVoteReply {
    granted: bool,
}

/// The timers of one node.
pub(super) struct Elections {
    raft: Raft<TypeConfig>,
    network: Network,
    timings: RaftTimeouts,
    /// The active controller.
    leader: watch::Sender<Option<NodeId>>,
    /// Until then this node sends nothing as a leader.
    aside_until: watch::Sender<Instant>,
}

/// What the timers remember.
struct Timers {
    next_heartbeat: Instant,
    /// When this node has started, has last led, or has last asked for a pre-vote.
    waits_since: Instant,
    draw: u8,
    /// Until then a leader sends entries although no majority has answered.
    trial_until: Instant,
}

impl Elections {
    pub(super) fn new(raft: Raft<TypeConfig>, network: Network, timings: RaftTimeouts) -> Self {
        Self { raft, network, timings, leader: watch::Sender::new(None), aside_until: watch::Sender::new(Instant::now()) }
    }

    /// Keeps this leader silent for long enough that the other voters elect one of them. If they do not, it leads again.
    pub(super) fn step_aside(&self) {
        self.aside_until.send_replace(Instant::now() + 3 * self.timings.election);
    }

    pub(super) fn leaders(&self) -> watch::Receiver<Option<NodeId>> {
        self.leader.subscribe()
    }

    /// Runs until Raft stops.
    pub(super) async fn run(self: Arc<Self>) {
        let now = Instant::now();
        let mut timers = Timers { next_heartbeat: now, waits_since: now, draw: draw(), trial_until: now + self.timings.demotion() };
        let (mut all_changes, mut role_changes) = (self.raft.metrics(), self.raft.server_metrics());
        loop {
            role_changes.mark_unchanged();
            let metrics = all_changes.borrow_and_update().clone();
            let wake_at = match metrics.state {
                ServerState::Leader => Some(self.lead(&metrics, &mut timers).await),
                ServerState::Follower | ServerState::Candidate | ServerState::Learner => self.follow(&metrics, &mut timers).await,
                ServerState::Shutdown => None,
            };
            let Some(wake_at) = wake_at.filter(|_| metrics.running_state.is_ok()) else { return self.finish().await };
            let is_taking_over = metrics.state == ServerState::Leader && self.leader.borrow().is_none();
            tokio::select! {
                () = sleep_until(wake_at) => {}
                Ok(()) = role_changes.changed() => {}
                Ok(()) = all_changes.changed(), if is_taking_over => {}
            }
        }
    }

    /// Reports that Raft has stopped.
    async fn finish(&self) {
        let mut changes = self.raft.metrics();
        // An error means that the last metrics are there.
        let _ = changes.wait_for(|metrics| metrics.running_state.is_err()).await;
        let metrics = changes.borrow().clone();
        self.publish(None, &metrics);
        if let Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) = &metrics.running_state {
            tracing::error!(%error, "the metadata store has failed; the node must be restarted");
        }
    }

    /// Returns when to look again.
    async fn lead(&self, metrics: &Metrics, timers: &mut Timers) -> Instant {
        let (now, membership) = (Instant::now(), metrics.membership_config.membership());
        if now < *self.aside_until.borrow() {
            self.network.is_muted.store(true, Ordering::Relaxed);
            self.publish(None, metrics);
            return now + self.timings.heartbeat;
        }
        let is_answered = is_majority(membership, &BTreeSet::from([metrics.id]))
            || metrics.millis_since_quorum_ack.is_some_and(|ms| Duration::from_millis(ms) <= self.timings.demotion());
        // A new leader knows all committed entries only when an entry of its own term is applied.
        let is_current = metrics.last_applied.is_some_and(|applied| applied.leader_id == metrics.vote.leader_id);
        self.publish((is_answered && is_current).then_some(self.network.me.node_id), metrics);
        timers.waits_since = now;
        if now < timers.next_heartbeat {
            return timers.next_heartbeat;
        }
        if !is_answered && now >= timers.trial_until {
            self.network.is_muted.store(true, Ordering::Relaxed);
            if !self.ask_voters(membership, |_| true).await {
                timers.next_heartbeat = Instant::now() + self.timings.heartbeat;
                return timers.next_heartbeat;
            }
            timers.trial_until = Instant::now() + self.timings.demotion();
        }
        self.network.is_muted.store(false, Ordering::Relaxed);
        if membership.nodes().any(|(id, _)| *id != metrics.id) {
            // An error means that Raft has stopped, which the metrics show next.
            let _ = self.raft.trigger().heartbeat().await;
        }
        timers.next_heartbeat = now + self.timings.heartbeat;
        timers.next_heartbeat
    }

    /// Returns when to look again; `None` if Raft has stopped.
    async fn follow(&self, metrics: &Metrics, timers: &mut Timers) -> Option<Instant> {
        let (vote, heard_at) = self.last_vote().await.ok()?;
        let (now, me, membership) = (Instant::now(), self.network.me, metrics.membership_config.membership());
        let leader = Some(vote.leader_id.node_id).filter(|leader| vote.committed && *leader != metrics.id);
        let is_heard = heard_at.is_some_and(|at| now < at + self.timings.election);
        self.publish(leader.filter(|_| is_heard).map(NodeId::new), metrics);
        self.network.is_muted.store(false, Ordering::Relaxed);
        timers.trial_until = now + self.timings.demotion();
        let next_look = now + self.timings.heartbeat;
        // A node that has replaced another finds the other as a voter in old entries.
        let is_me = |id: u64| id == metrics.id && membership.get_node(&id).is_some_and(|member| member.store_id == me.store_id);
        let Some(rank) = membership.voter_ids().filter(|id| Some(*id) != leader).position(is_me) else { return Some(next_look) };
        let due = heard_at.map_or(timers.waits_since, |at| at.max(timers.waits_since)) + self.timings.election_after(rank, timers.draw);
        if now < due {
            return Some(due.min(next_look));
        }
        if self.ask_voters(membership, |reply| reply.granted).await && self.last_vote().await.ok()? == (vote, heard_at) {
            metrics::counter!("tidegate_raft_elections_total").increment(1);
            self.raft.trigger().elect().await.ok()?;
        }
        (timers.waits_since, timers.draw) = (Instant::now(), draw());
        Some(next_look)
    }

    /// This node's vote, and when it was last given or confirmed by the leader.
    async fn last_vote(&self) -> Result<(Vote<u64>, Option<Instant>), PeerError> {
        self.raft.with_raft_state(|state| (*state.vote_ref(), state.vote_last_modified())).await.map_err(network::stopped)
    }

    fn last_entry(&self) -> Option<LogId<u64>> {
        self.raft.data_metrics().borrow().last_log
    }

    /// Sends a pre-vote to all voters. Returns whether the replies that count, and this node, are a majority.
    async fn ask_voters(&self, membership: &Membership<u64, Member>, counts: fn(&PreVoteReply) -> bool) -> bool {
        let (me, call) = (self.network.me.node_id.get(), &PreVoteCall { last: self.last_entry().map(LogIdRecord::from) });
        let ask = |id: u64| async move {
            let client = self.network.client(id, membership.get_node(&id)?);
            client.call_json(Kind::RaftPreVote, call, self.timings.vote_call).await.ok().filter(counts).map(|_| id)
        };
        let mut replies: FuturesUnordered<_> = membership.voter_ids().filter(|id| *id != me).map(ask).collect();
        let mut agreeing = BTreeSet::from([me]);
        while !is_majority(membership, &agreeing) {
            let Some(reply) = replies.next().await else { return false };
            agreeing.extend(reply);
        }
        true
    }

    /// Answers a pre-vote: it is granted if this node has no leader, and no entry that the caller lacks.
    pub(super) async fn answer(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        let call: PreVoteCall = parse(&request.body)?;
        network::check_candidate(&self.raft, request.from, call.last)?;
        let (vote, heard_at) = self.last_vote().await?;
        let has_leader = vote.committed
            && (heard_at.is_some_and(|at| at.elapsed() <= self.timings.lease()) || *self.leader.borrow() == Some(self.network.me.node_id));
        Ok(json(&PreVoteReply { granted: !has_leader && call.last.map(LogId::from) >= self.last_entry() }))
    }

    fn publish(&self, leader: Option<NodeId>, metrics: &Metrics) {
        let is_new = self.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        if is_new && metrics.membership_config.membership().nodes().count() > 1 && metrics.running_state.is_ok() {
            match leader {
                Some(leader) => tracing::info!(term = metrics.current_term, "node {leader} is the controller"),
                None => tracing::warn!(term = metrics.current_term, "this node reaches no controller"),
            }
        }
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        metrics::gauge!("tidegate_raft_term").set(metrics.current_term as f64);
        metrics::gauge!("tidegate_raft_is_leader").set(u8::from(metrics.state == ServerState::Leader));
        metrics::gauge!("tidegate_raft_applied_index").set(applied as f64);
        metrics::gauge!("tidegate_raft_apply_lag").set(metrics.last_log_index.unwrap_or(0).saturating_sub(applied) as f64);
        metrics::gauge!("tidegate_cluster_active_controller").set(u8::from(leader == Some(self.network.me.node_id)));
    }
}

/// Whether `nodes` are a majority of the voters and, while the voters are being changed, of the new voters too.
fn is_majority(membership: &Membership<u64, Member>, nodes: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|voters| 2 * voters.intersection(nodes).count() > voters.len())
}

fn draw() -> u8 {
    Uuid::new_v4().as_bytes()[0]
}

//! The quorum's timers, which send heartbeats, start elections, and demote a leader that has lost its majority.
//!
//! They replace the timers of openraft 0.9.25, which has no pre-vote, randomises its election timeout only once, and
//! never demotes an isolated leader. Safety does not depend on these timers, because openraft still counts the votes.
//!
//! ```text
//!   voter    no message from the leader ──> pre-vote ── a majority agrees ──> votes are stored ──> election
//!   leader   no majority responds ──> demoted, sends no entries ── a majority responds again ──> sends entries
//! ```
//!
//! An isolated voter fails its pre-vote and does not raise its term, so its return does not disrupt the leader.
//!
//! A restarted voter may have been restored from an older copy of its store. An election that needs its vote therefore
//! asks all voters first, and waits a few seconds for any that are still starting. The election waits indefinitely for
//! the missing voters if the store is known to be an older copy, or if the responding voters cannot rule that out
//! because they were offline.
//!
//! No timer waits for a disk. While slow disks delay heartbeats or their responses, the leader sends keep-alives.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use openraft::error::Fatal;
use openraft::raft::VoteRequest;
use openraft::{LogId, Membership, Raft, RaftMetrics, ServerState, Vote};
use tidegate_cluster::peer::client::{CallError, PeerClient};
use tidegate_cluster::peer::message::{Kind, NodeIdentity, PeerError, PeerRequest, json, parse};
use tidegate_model::metadata::image::{Node, NodeState, VersionedImage};
use tidegate_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use uuid::Uuid;

use super::contacts::LeaderContact;
use super::generations::GenerationTracker;
use super::keep_alive::send_keep_alives;
use super::network::{self, Network};
use super::pre_votes::{PreVote, PreVoteCall, PreVoteReply, PreVotes, VoterView, is_majority};
use super::raft::{LogIdRecord, Member, TypeConfig};
use super::raft_config::RaftTimeouts;
use super::unelected;

type Metrics = RaftMetrics<u64, Member>;

/// Runs one node's Raft heartbeat and election timers.
pub(super) struct Elections {
    raft: Raft<TypeConfig>,
    network: Network,
    timings: RaftTimeouts,
    published: watch::Receiver<VersionedImage>,
    /// The active controller.
    leader: watch::Sender<Option<NodeId>>,
    /// Until this time, the node sends no messages as leader, so that another voter can take over.
    aside_until: watch::Sender<Instant>,
    started_at: Instant,
    has_known_leader: AtomicBool,
    pub(super) generations: GenerationTracker,
    /// The explanation for operators of why the last pre-vote failed, from [`PreVotes::why_waiting`].
    pub(super) why_waiting: watch::Sender<Option<String>>,
}

/// State that the timer loop keeps between iterations.
struct Timers {
    next_heartbeat: Instant,
    /// The start of the election timeout: when this node started, last led, or last requested a pre-vote, whichever is
    /// latest.
    waits_since: Instant,
    draw: u8,
    /// The number of elections that this node has started since it last knew a leader.
    attempts: u32,
    /// The end of a grace period in which this leader sends log entries even though no majority has responded. If there
    /// is still no majority after this time, the leader stops sending.
    trial_until: Instant,
}

impl Elections {
    pub(super) fn new(
        raft: Raft<TypeConfig>,
        network: Network,
        timings: RaftTimeouts,
        published: watch::Receiver<VersionedImage>,
        generations: GenerationTracker,
    ) -> Self {
        Self {
            raft,
            network,
            timings,
            published,
            leader: watch::Sender::new(None),
            aside_until: watch::Sender::new(Instant::now()),
            started_at: Instant::now(),
            has_known_leader: AtomicBool::new(false),
            generations,
            why_waiting: watch::Sender::new(None),
        }
    }

    /// Stops this leader from sending Raft messages for three election timeouts, so that the other voters can elect a
    /// new leader. If they do not, this node resumes leading.
    pub(super) fn step_aside(&self) {
        self.aside_until.send_replace(Instant::now() + 3 * self.timings.election);
    }

    pub(super) fn leaders(&self) -> watch::Receiver<Option<NodeId>> {
        self.leader.subscribe()
    }

    /// Runs the Raft heartbeat and election timers until Raft stops.
    pub(super) async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.keep_time() => {}
            () = send_keep_alives(&self.raft, &self.network, &self.timings) => {}
        }
    }

    async fn keep_time(&self) {
        let now = Instant::now();
        let mut timers = Timers {
            next_heartbeat: now,
            waits_since: now,
            draw: draw(),
            attempts: 0,
            trial_until: now + self.timings.demotion(),
        };
        let mut all_changes = self.raft.metrics();
        let mut role_changes = self.raft.server_metrics();
        loop {
            role_changes.mark_unchanged();
            let metrics = all_changes.borrow_and_update().clone();
            let wake_at = match metrics.state {
                ServerState::Leader => match unelected::way_out(metrics.state, metrics.vote) {
                    Some(vote) => self.step_down(vote, &metrics).await,
                    None => Some(self.lead(&metrics, &mut timers).await),
                },
                ServerState::Follower | ServerState::Candidate | ServerState::Learner => {
                    self.follow(&metrics, &mut timers).await
                }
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

    /// Waits for Raft to stop, and then publishes that no controller is known. Logs an error if a storage failure or a
    /// panic was the cause.
    async fn finish(&self) {
        let mut changes = self.raft.metrics();
        // An error means that the channel is closed and already holds the final metrics.
        let _ = changes.wait_for(|metrics| metrics.running_state.is_err()).await;
        let metrics = changes.borrow().clone();
        self.publish(None, &metrics);
        if let Err(error @ (Fatal::StorageError(_) | Fatal::Panicked)) = &metrics.running_state {
            tracing::error!(%error, "the metadata store has failed");
        }
    }

    /// Runs the leader's timers once. Returns the time of the next check.
    async fn lead(&self, metrics: &Metrics, timers: &mut Timers) -> Instant {
        let now = Instant::now();
        let membership = metrics.membership_config.membership();
        let contacts = &self.network.contacts;
        let writes = contacts.writes();
        let is_stalled = writes.running_since.is_some_and(|start| now > start + self.timings.stall(writes.last));
        if is_stalled || now < *self.aside_until.borrow() {
            contacts.set_muted(true);
            self.publish(None, metrics);
            return now + self.timings.heartbeat;
        }

        let mut accepting = contacts.accepting(self.timings.demotion());
        accepting.insert(metrics.id);
        let is_answered = is_majority(membership, &accepting);
        // A new leader knows all committed entries only when an entry of its own term is applied.
        let is_current = metrics.last_applied.is_some_and(|applied| applied.leader_id == metrics.vote.leader_id);
        self.publish((is_answered && is_current).then_some(self.network.me.node_id), metrics);
        timers.waits_since = now;
        timers.attempts = 0;
        if now < timers.next_heartbeat {
            return timers.next_heartbeat;
        }
        if !is_answered && now >= timers.trial_until {
            contacts.set_muted(true);
            if !self.ask_voters(membership, async |voter| self.pre_vote(&voter).await.is_ok()).await {
                timers.next_heartbeat = Instant::now() + self.timings.heartbeat;
                return timers.next_heartbeat;
            }
            timers.trial_until = Instant::now() + self.timings.demotion();
        }
        contacts.set_muted(false);
        if membership.nodes().any(|(id, _)| *id != metrics.id) {
            // An error means that Raft has stopped, which the metrics show next.
            let _ = self.raft.trigger().heartbeat().await;
        }
        timers.next_heartbeat = now + self.timings.heartbeat;
        timers.next_heartbeat
    }

    /// Turns this node into a follower by passing a vote request for `vote` (a term and a candidate's id) to its own
    /// Raft instance. For Raft to grant the request, `vote` must be greater than the node's current vote. Returns the
    /// time of the next timer check, or `None` if Raft has stopped.
    async fn step_down(&self, vote: Vote<u64>, metrics: &Metrics) -> Option<Instant> {
        self.publish(None, metrics);
        self.raft.vote(VoteRequest::new(vote, self.last_entry())).await.ok()?;
        Some(Instant::now() + self.timings.heartbeat)
    }

    /// Runs a follower's timers once. Returns the time of the next check, or `None` if Raft has stopped.
    async fn follow(&self, metrics: &Metrics, timers: &mut Timers) -> Option<Instant> {
        let contacts = &self.network.contacts;
        let membership = metrics.membership_config.membership();
        let heard = contacts.heard();
        let now = Instant::now();
        let next_check = now + self.timings.heartbeat;

        let leader = Some(heard.vote.leader_id.node_id).filter(|leader| heard.vote.committed && *leader != metrics.id);
        let current_leader = leader.filter(|_| now < heard.at + self.timings.election);
        self.publish(current_leader.map(NodeId::new), metrics);
        contacts.set_muted(false);
        timers.trial_until = now + self.timings.demotion();
        if current_leader.is_some() {
            timers.attempts = 0;
        }

        // Old entries may list this node id as a voter with the store of the node that this one replaced.
        let store_id = self.network.me.store_id;
        let is_me =
            |id: u64| id == metrics.id && membership.get_node(&id).is_some_and(|member| member.store_id == store_id);
        let Some(rank) = membership.voter_ids().filter(|id| Some(*id) != leader).position(is_me) else {
            return Some(next_check);
        };

        let slack = self.timings.slack(contacts.writes().last, timers.attempts);
        let may_be_electing = leader.is_none() || timers.attempts > 0;
        let wait =
            self.timings.election_after(rank, timers.draw) + if may_be_electing { slack } else { Duration::ZERO };
        let due = heard.at.max(timers.waits_since) + wait;
        if now < due {
            return Some(due.min(next_check));
        }

        if self.may_campaign(membership).await && self.campaign(membership, heard, slack).await.ok()? {
            timers.attempts = timers.attempts.saturating_add(1);
        }
        timers.waits_since = Instant::now();
        timers.draw = draw();
        Some(next_check)
    }

    /// Runs a pre-vote, and returns whether this node may start an election.
    async fn may_campaign(&self, membership: &Membership<u64, Member>) -> bool {
        if self.network.contacts.is_forked() {
            return false;
        }

        let me = self.network.me;
        let mut replies = self.call_voters(membership, async |voter| {
            self.pre_vote(&voter).await.map(|reply| self.weigh(voter.to, reply))
        });
        let mut votes = PreVotes::of(membership.get_joint_config().clone());
        loop {
            // Read this node's store generation again after each reply, because it may have advanced since the request
            // was sent, and the reply may already contain the newer value.
            votes.add(me.node_id.get(), Some(self.weigh(me, self.reply(true))));
            if is_majority(membership, &votes.trusted()) {
                return true;
            }
            let Some((voter, vote)) = replies.next().await else { break };
            if matches!(vote, Err(CallError::Stranger { found, .. }) if found.get() == voter) {
                votes.replaced.insert(voter);
            }
            votes.add(voter, vote.ok());
        }

        let may = is_majority(membership, &votes.after_all_replies(self.timings.start_grace()));
        self.set_why_waiting(votes.why_waiting().filter(|_| !may));
        may
    }

    fn set_why_waiting(&self, why: Option<String>) {
        if self.why_waiting.send_replace(why.clone()) != why
            && let Some(why) = why
        {
            tracing::warn!("{why}");
        }
    }

    fn restarted_ms(&self) -> Option<u64> {
        (!self.has_known_leader.load(Ordering::Relaxed))
            .then(|| u64::try_from(self.started_at.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    /// Tries to start a Raft election, and returns whether one started. None starts if this node is blocked on its
    /// disk, or has heard from a leader or candidate since `heard`.
    ///
    /// The votes are requested twice, because openraft's timeout is too short for a slow disk. The first request, sent
    /// here, gives each voter time to store its vote. The voter can then grant openraft's own request without a disk
    /// write.
    async fn campaign(
        &self,
        membership: &Membership<u64, Member>,
        heard: LeaderContact,
        slack: Duration,
    ) -> Result<bool, Fatal<u64>> {
        let contacts = &self.network.contacts;
        let state = self.raft.with_raft_state(|state| state.vote_ref().leader_id.term);
        // A node that is waiting for its own disk leaves the election to another voter.
        let Ok(term) = timeout(self.timings.vote_call, state).await else { return Ok(false) };
        if contacts.heard() != heard {
            return Ok(false);
        }

        let vote = Vote::new(term? + 1, self.network.me.node_id.get());
        let last = self.last_entry();
        // The election starts even if the votes are refused, because that is how openraft learns of a later term.
        self.ask_voters(membership, async |voter| {
            network::ask_for_vote(&voter, vote, last, self.timings.vote_call + slack).await
        })
        .await;
        if contacts.heard() != heard {
            return Ok(false);
        }

        metrics::counter!("tidegate_raft_elections_total").increment(1);
        self.raft.trigger().elect().await?;
        Ok(true)
    }

    fn last_entry(&self) -> Option<LogId<u64>> {
        self.raft.data_metrics().borrow().last_log
    }

    /// Sends a request to all other voters concurrently. Yields each voter's id with its result.
    fn call_voters<F: Future>(
        &self,
        membership: &Membership<u64, Member>,
        call: impl Fn(PeerClient) -> F,
    ) -> FuturesUnordered<impl Future<Output = (u64, F::Output)>> {
        let others = membership.voter_ids().filter(|id| *id != self.network.me.node_id.get());
        others
            .filter_map(|id| {
                Some(call(self.network.client(id, membership.get_node(&id)?)).map(move |result| (id, result)))
            })
            .collect()
    }

    /// Asks all other voters. Returns true as soon as the voters that agree form a majority together with this node,
    /// and false if they never do.
    async fn ask_voters<F: Future<Output = bool>>(
        &self,
        membership: &Membership<u64, Member>,
        agrees: impl Fn(PeerClient) -> F,
    ) -> bool {
        let mut replies = self.call_voters(membership, agrees);
        let mut agreeing = BTreeSet::from([self.network.me.node_id.get()]);
        while !is_majority(membership, &agreeing) {
            let Some((voter, agrees)) = replies.next().await else { return false };
            agreeing.extend(agrees.then_some(voter));
        }
        true
    }

    async fn pre_vote(&self, voter: &PeerClient) -> Result<PreVoteReply, CallError> {
        let call = PreVoteCall { last: self.last_entry().map(LogIdRecord::from) };
        voter.call_json(Kind::RaftPreVote, &call, self.timings.vote_call).await
    }

    fn weigh(&self, voter: NodeIdentity, reply: PreVoteReply) -> PreVote {
        // A node goes online only after it has applied its registration.
        let has_gone_online = |node: &&Node| node.since > node.broker_epoch && node.state == NodeState::Online;
        let registered_at = self
            .published
            .borrow()
            .image
            .nodes
            .get(&voter.node_id)
            .filter(has_gone_online)
            .map(|node| node.broker_epoch);

        let last = reply.last.map(LogId::from);
        PreVote {
            agrees: reply.granted,
            is_ahead: last > self.last_entry(),
            lacks_registration: last.is_some_and(|last| Some(last.index) < registered_at),
            restarted_ms: reply.restarted_ms,
            store_id: voter.store_id,
            generations: reply.generations,
            view: reply.view,
        }
    }

    /// Handles a pre-vote request, in which a candidate asks whether it would get this node's vote. This node agrees if
    /// it knows no live leader and the candidate's log is at least as up to date as its own.
    pub(super) fn answer(&self, request: &PeerRequest) -> Result<Bytes, PeerError> {
        let call: PreVoteCall = parse(&request.body)?;
        network::check_candidate(&self.raft, request.from, call.last)?;
        self.raft.metrics().borrow().running_state.clone().map_err(network::stopped)?;

        let is_leader = *self.leader.borrow() == Some(self.network.me.node_id);
        let has_leader = is_leader || self.network.contacts.heard().at.elapsed() <= self.timings.lease();
        Ok(json(&self.reply(!has_leader && call.last.map(LogId::from) >= self.last_entry())))
    }

    fn reply(&self, granted: bool) -> PreVoteReply {
        let last = self.last_entry().map(LogIdRecord::from);
        let VersionedImage { version, image, .. } = self.published.borrow().clone();
        let fenced = || image.nodes.values().filter(|node| node.state == NodeState::Fenced);
        let view = VoterView {
            is_starting: self.generations.own().is_none(),
            version,
            offline: fenced().map(|node| node.node_id.get()).collect(),
            registered: fenced()
                .filter(|node| node.since == node.broker_epoch)
                .map(|node| node.node_id.get())
                .collect(),
        };
        let granted = granted && !self.network.contacts.is_forked();
        PreVoteReply { granted, last, restarted_ms: self.restarted_ms(), generations: self.generations.known(), view }
    }

    fn publish(&self, leader: Option<NodeId>, metrics: &Metrics) {
        if leader.is_some() {
            self.has_known_leader.store(true, Ordering::Relaxed);
            self.set_why_waiting(None);
        }

        let is_new = self.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        if is_new && metrics.membership_config.membership().nodes().count() > 1 && metrics.running_state.is_ok() {
            match leader {
                Some(leader) => tracing::info!(term = metrics.current_term, "node {leader} is the controller"),
                None => tracing::warn!(term = metrics.current_term, "this node cannot reach a controller"),
            }
        }
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        metrics::gauge!("tidegate_raft_term").set(metrics.current_term as f64);
        metrics::gauge!("tidegate_raft_is_leader").set(u8::from(metrics.state == ServerState::Leader));
        metrics::gauge!("tidegate_raft_applied_index").set(applied as f64);
        metrics::gauge!("tidegate_raft_apply_lag")
            .set(metrics.last_log_index.unwrap_or(0).saturating_sub(applied) as f64);
        metrics::gauge!("tidegate_cluster_active_controller").set(u8::from(leader == Some(self.network.me.node_id)));
    }
}

fn draw() -> u8 {
    Uuid::new_v4().as_bytes()[0]
}

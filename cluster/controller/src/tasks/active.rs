//! The active controller's background tasks: fencing nodes, choosing voters, and maintaining partitions. They run only
//! while this node is the controller.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_cluster::membership::controller::ControllerHandle as _;
use tidegate_cluster::membership::reports::worst_linked;
use tidegate_cluster::peer::CallFailure;
use tidegate_cluster::peer::client::CallError;
use tidegate_machines::metadata::placement::Placement;
use tidegate_model::metadata::command::{Command, CommandResult, RequestedElection};
use tidegate_model::metadata::image::{MetadataImage, NodeState};
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumError, QuorumMembership};
use tidegate_types::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::Controller;
use super::balance::{BalanceSchedule, HealthyNodes, healthy_nodes};
use super::sessions::NodeSessions;
use super::voters::{VoterCandidate, next_voters};

/// How often the controller checks for expired node sessions and for needed changes of the voters.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the controller checks whether partitions need a preferred leader election, or internal topics need more
/// replicas.
const PARTITIONS_INTERVAL: Duration = Duration::from_secs(1);
/// The time between the two connection probes of a node that is suspected to be down, and between rounds of probes.
const PROBE_PAUSE: Duration = Duration::from_millis(20);
/// The timeout of a connection probe to a node that may be down. Only a refused connection gets the node fenced; a
/// timeout does not.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// The maximum number of log entries by which a member may lag and still become a voter.
const VOTER_LAG_MAX: u64 = 100;

impl Controller {
    pub(super) async fn control(self: Arc<Self>) {
        let mut leaders = self.quorum.leaders();
        let me = Some(self.identity().node_id);
        loop {
            let mut previous = None;
            let is_elected = |leader: &Option<NodeId>| {
                previous = leader.filter(|_| *leader != me).or(previous);
                *leader == me
            };
            if leaders.wait_for(is_elected).await.is_err() {
                return;
            }
            *self.sessions() = NodeSessions::new(Instant::now(), previous);
            // The previous controller has probably died.
            self.metadata().image.nodes.keys().for_each(|node| self.reported.add(*node));
            let tasks = async {
                tokio::join!(
                    self.end_sessions(),
                    self.probe_suspects(),
                    self.watch_links(),
                    self.keep_members(),
                    self.keep_partitions()
                )
            };
            tokio::select! {
                _ = Box::pin(tasks) => {}
                _ = async { leaders.wait_for(|leader| *leader != me).await.is_ok() } => {}
            }
        }
    }

    /// Fences the nodes whose heartbeat sessions with the controller have expired.
    async fn end_sessions(&self) {
        loop {
            let image = self.metadata().image;
            let now = Instant::now();
            let session_timeout = image.controller_config.session_timeout;
            let nodes: BTreeSet<_> =
                self.quorum.membership().members.into_keys().chain(image.nodes.keys().copied()).collect();
            let others = nodes.into_iter().filter(|node| *node != self.identity().node_id);
            self.sessions().track(
                others.map(|node| (node, image.nodes.get(&node).map_or(0, |node| node.since))),
                session_timeout,
                now,
            );
            let expired: Vec<_> =
                self.sessions().expired(session_timeout, now).filter(|(node, _)| is_unfenced(&image, *node)).collect();
            if !expired.is_empty()
                && self.sessions().lacks_majority(&self.quorum.membership().voters, session_timeout / 2, now)
            {
                // Without this check, a controller that can send requests but cannot receive any would fence all other
                // nodes.
                tracing::warn!(
                    "most voters send no heartbeats to this controller; it steps down so that they can elect another"
                );
                self.quorum.step_aside();
                sleep(session_timeout).await;
                continue;
            }
            join_all(
                expired.into_iter().map(|(node, since)| self.fence_after_lease(node, since, "its session has expired")),
            )
            .await;
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Probes the nodes that peers have reported as possibly down. A node is fenced if it refuses two connections in a
    /// row.
    async fn probe_suspects(&self) {
        loop {
            let image = self.metadata().image;
            let mut suspects = self.reported.take();
            suspects.retain(|node| *node != self.identity().node_id && is_unfenced(&image, *node));
            let probes = suspects.iter().map(|node| self.probe(*node, image.nodes[node].since));
            join_all(probes.collect::<Vec<_>>()).await;
            sleep(PROBE_PAUSE).await;
            self.reported.added().await;
        }
    }

    async fn probe(&self, node: NodeId, since: u64) {
        let Some(address) = self.quorum.client(node).and_then(|client| client.address) else { return };
        let is_refused = async || {
            let response = timeout(PROBE_TIMEOUT, self.hello(Some(node), &address)).await;
            matches!(response, Ok(Err(CallError::Unreachable(error))) if error.failure == CallFailure::Refused)
        };
        if is_refused().await {
            sleep(PROBE_PAUSE).await;
            if is_refused().await {
                self.fence(node, since, "it refuses connections").await;
            }
        }
    }

    /// When one node has been unable to reach another for a session timeout, fences one of the two. The chosen node
    /// stays fenced until the link works again.
    async fn watch_links(&self) {
        let mut suspect: Option<(NodeId, Instant)> = None;
        loop {
            let image = self.metadata().image;
            let config = image.controller_config;
            let worst =
                worst_linked(&self.reports(), self.identity().node_id, |node| image.online_since(node).is_some());
            suspect = worst.map(|node| suspect.filter(|(known, _)| *known == node).unwrap_or((node, Instant::now())));

            if let Some((node, _)) = suspect.take_if(|(_, since)| since.elapsed() >= config.session_timeout) {
                self.fence_after_lease(node, image.nodes[&node].since, "its network link to another node is down")
                    .await;
            }
            sleep(config.heartbeat_interval).await;
        }
    }

    /// Fences a node that may still be running, after revoking its node lease (its permission to serve clients) and
    /// waiting for the lease to expire.
    async fn fence_after_lease(&self, node_id: NodeId, since: u64, cause: &str) {
        if self.quorum.check_leading().is_ok() {
            self.end_lease(node_id, since).await;
            self.fence(node_id, since, cause).await;
        }
    }

    async fn fence(&self, node_id: NodeId, since: u64, cause: &str) {
        if self.decide(Command::FenceNode { node_id, since }).await {
            tracing::warn!("node {node_id} is fenced: {cause}");
        }
    }

    /// Proposes a command, and returns whether it was applied. If it was not, the next periodic check proposes it
    /// again.
    async fn decide(&self, command: Command) -> bool {
        self.quorum.check_leading().is_ok()
            && matches!(self.quorum.propose(command).await, Ok(CommandResult::Done { .. }))
    }

    async fn keep_members(&self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.change_members_once().await {
                tracing::warn!(%error, "the members of the quorum were not changed");
            }
        }
    }

    /// Makes at most one change to the quorum's membership, the first of these that applies:
    ///
    /// 1. Complete an interrupted change of voters.
    /// 2. Switch to the voters that `next_voters` chooses.
    /// 3. Remove an offline learner that has been unresponsive for `learner_timeout`.
    async fn change_members_once(&self) -> Result<(), QuorumError> {
        let _changing = self.changing.lock().await;
        let image = self.metadata().image;
        let membership = self.quorum.membership();
        if let Some(next) = &membership.next_voters {
            // An earlier controller has left a joint change half done.
            return self.quorum.set_voters(&next.iter().copied().collect(), true).await;
        }
        let voters = membership.voters.iter().copied().collect();
        let config = image.controller_config;
        let next = next_voters(
            &voters,
            self.identity().node_id,
            &self.voter_candidates(&image, &membership),
            config.quorum_size,
        );
        if next != voters {
            self.quorum.set_voters(&next, true).await?;
            tracing::info!("the voters are now {}", next.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", "));
            return Ok(());
        }
        let dead = self
            .sessions()
            .expired(config.learner_timeout, Instant::now())
            .find(|(node, _)| membership.learners.contains(node));
        if let Some((node, _)) = dead.filter(|(node, _)| !is_unfenced(&image, *node)) {
            self.quorum.remove_learner(node).await?;
            tracing::warn!(
                "node {node} is unresponsive and no longer receives metadata; it will rejoin when it returns"
            );
        }
        Ok(())
    }

    /// The quorum members that may become voters: they have the `controller` role, are online, and lag the metadata log
    /// by at most `VOTER_LAG_MAX` entries.
    pub(super) fn voter_candidates<'a>(
        &self,
        image: &'a MetadataImage,
        membership: &QuorumMembership,
    ) -> Vec<VoterCandidate<'a>> {
        let needed = self.quorum.metrics().last_log_index.unwrap_or(0).saturating_sub(VOTER_LAG_MAX);
        let has_log =
            |node: NodeId| membership.members.get(&node).is_some_and(|member| member.matched_index >= Some(needed));
        let candidates = image
            .nodes
            .values()
            .filter(|node| node.roles().controller && node.state == NodeState::Online && has_log(node.node_id));
        candidates.map(|node| VoterCandidate { node_id: node.node_id, rack: node.rack.as_deref() }).collect()
    }

    /// Raises the replication factor of internal topics, and gives partitions back to their preferred leaders.
    async fn keep_partitions(&self) {
        let mut schedule = BalanceSchedule::new(Instant::now());
        let mut candidates = HealthyNodes::new();
        let mut checked_version = 0;
        loop {
            sleep(PARTITIONS_INTERVAL).await;
            let published = self.metadata();
            if published.version != checked_version {
                candidates = healthy_nodes(&published.image);
                let is_done = match raise_internal_topics(&published.image) {
                    Some(command) => self.decide(command).await,
                    None => true,
                };
                checked_version = if is_done { published.version } else { 0 };
            }

            let now = Instant::now();
            let interval = published.image.controller_config.rebalance_interval;
            if interval.is_some_and(|interval| schedule.is_due(&candidates, interval, now)) {
                let election = Command::ElectLeaders { kind: RequestedElection::Preferred, partitions: None };
                if !is_unbalanced(&published.image) || self.decide(election).await {
                    schedule.done(now);
                }
            }
        }
    }
}

fn is_unfenced(image: &MetadataImage, node: NodeId) -> bool {
    image.nodes.get(&node).is_some_and(|node| node.state != NodeState::Fenced)
}

/// Whether a preferred leader election would change anything: some partition's preferred replica is in sync, online and
/// not drained, but is not the leader.
fn is_unbalanced(image: &MetadataImage) -> bool {
    image.partitions().any(|(.., partition)| {
        let preferred = partition
            .replicas
            .first()
            .filter(|node| partition.leader != Some(**node) && partition.in_sync.contains(node));
        preferred.and_then(|node| image.nodes.get(node)).is_some_and(|node| node.is_available())
    })
}

/// Builds a reassignment that raises one internal topic to the default replication factor, capped at the number of
/// available brokers. `None` if there are no replicas to add.
fn raise_internal_topics(image: &MetadataImage) -> Option<Command> {
    let available = u16::try_from(image.brokers().filter(|node| node.is_available()).count()).unwrap_or(u16::MAX);
    let wanted = image.default_replication_factor().min(available);
    let topic = image.topics.values().find(|topic| topic.name.is_internal() && topic.replication_factor < wanted)?;
    let mut placement = Placement::new(image, Some(topic.id));
    let short = image
        .partitions()
        .filter(|(of, _, state)| of.id == topic.id && state.moving.is_none() && state.replicas.len() < wanted.into());
    let moves: Vec<_> =
        short.map(|(_, index, state)| ((topic.id, index), placement.extend(state.replicas.clone(), wanted))).collect();
    (!moves.is_empty()).then_some(Command::Reassign { moves, throttle: None })
}

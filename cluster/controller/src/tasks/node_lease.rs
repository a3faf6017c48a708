//! Renews this node's lease, without which it may not serve clients. The node periodically asks the other members for
//! their metadata versions, and holds the lease while its own metadata is up to date with a majority of the voters.
//! Members respond without accessing their disks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tidegate_cluster::membership::controller::ControllerHandle as _;
use tidegate_cluster::membership::node_lease::{GRACE_PERIOD, LeaseExpiry};
use tidegate_cluster::peer::client::{CallError, PeerClient};
use tidegate_cluster::peer::message::{Kind, NodeIdentity};
use tidegate_model::metadata::image::{MetadataImage, NodeState, VersionedImage};
use tidegate_model::metadata::quorum::{MetadataQuorum as _, QuorumMembership};
use tidegate_types::NodeId;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::Controller;
use super::forks::{Comparison, Registration};
use super::messages::{LeaseCall, LeaseReply, LeaseRevocation};
use super::renewals::{LeaseRenewals, VersionReport};
use crate::quorum::GenerationPacing;

/// The timeout of a request to renew this node's lease (its permission to serve clients).
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a metadata change to reach the other nodes.
const SPREAD_WAIT: Duration = Duration::from_millis(500);

/// A request to renew this node's lease (its permission to serve clients), and its outcome.
struct RenewalAttempt {
    member: NodeIdentity,
    at: Instant,
    reply: Result<LeaseReply, CallError>,
}

impl Controller {
    pub(super) async fn keep_lease_renewed(self: Arc<Self>) {
        let mut metadata = self.quorum.watch();
        let mut calls = FuturesUnordered::new();
        let mut asked_at = None;
        let mut grace_since = None;
        loop {
            let published = metadata.borrow_and_update().clone();
            let membership = self.quorum.membership();
            let now = Instant::now();

            let lease = self.lease(&published, &membership);
            if lease.holds_at(now) {
                grace_since = None;
            } else if grace_since.is_none() {
                grace_since = Some(now);
                asked_at = None;
            }
            let expires_at = grace_since.map(|since| since + GRACE_PERIOD);
            self.set_lease(lease, expires_at.is_some_and(|at| at <= now));

            let interval = published.image.controller_config.heartbeat_interval;
            let interval = if grace_since.is_some() { interval.min(GRACE_PERIOD / 4) } else { interval };
            if asked_at.is_none_or(|at| now >= at + interval) {
                asked_at = Some(now);
                calls.extend(self.begin_round(&published.image, &membership, now).into_iter().map(ask));
            }

            let lease_end = if let LeaseExpiry::At(end) = lease { Some(end) } else { None };
            let times = [asked_at.map(|at| at + interval), lease_end, expires_at];
            tokio::select! {
                Some(asked) = calls.next() => self.note_answer(asked),
                Ok(()) = metadata.changed() => {}
                () = sleep_until(times.into_iter().flatten().filter(|at| *at > now).min().unwrap_or(now)) => {}
            }
        }
    }

    fn lease(&self, published: &VersionedImage, membership: &QuorumMembership) -> LeaseExpiry {
        let me = self.identity();
        let image = &published.image;
        if self.quorum.is_forked() || image.nodes.get(&me.node_id).is_none_or(|node| node.state == NodeState::Fenced) {
            return LeaseExpiry::Expired;
        }

        let own_vote = self.quorum.is_member(me).then_some(me.node_id);
        let time = lease_time(image);
        let lease_of = |voters: &Option<Vec<NodeId>>| {
            self.renewals().lease(voters.as_ref().unwrap_or(&membership.voters), own_vote, published.version, time)
        };
        lease_of(&membership.previous_voters).min(lease_of(&membership.next_voters))
    }

    fn set_lease(&self, lease: LeaseExpiry, is_expired: bool) {
        let was_expired = self.node_lease.is_expired();
        self.node_lease.set(lease, is_expired);

        // A starting node is always fenced, so that is not worth logging.
        match (was_expired, is_expired, self.has_started()) {
            (false, true, true) => {
                tracing::warn!(
                    "the node lease has expired; this node serves no requests until a majority of the voters renews it"
                )
            }
            (true, false, true) => tracing::info!("the node lease is valid"),
            _ => {}
        }
    }

    /// Starts a round of requests to renew this node's lease (its permission to serve clients), and returns an RPC
    /// client for each member that is to be asked.
    fn begin_round(&self, image: &MetadataImage, membership: &QuorumMembership, now: Instant) -> Vec<PeerClient> {
        let others = membership.members.keys().filter(|node| **node != self.identity().node_id);
        let clients: Vec<_> = others.filter_map(|node| self.quorum.client(*node)).collect();

        self.forks.lock().0.retain(|node, _| membership.members.contains_key(node));

        // A dead node is fenced before this time.
        let reply_timeout = image.controller_config.session_timeout * 3 / 2;
        let members: Vec<_> = clients.iter().map(|client| client.to).collect();
        self.renewals().track(&members, |node| image.online_since(node).is_some(), reply_timeout, now);
        clients
    }

    fn note_answer(&self, RenewalAttempt { member, at, reply }: RenewalAttempt) {
        let reply = match reply {
            Ok(reply) => Some(reply),
            Err(CallError::Refused { .. }) => None,
            Err(_) => return,
        };
        if let Some(generation) = reply.as_ref().and_then(|reply| reply.generation) {
            self.quorum.generations().note(member.store_id, generation);
        }

        if let Some(reply) = &reply {
            reply.time.into_iter().for_each(|time| self.clock.note_report(member.node_id, time, at.elapsed()));
            self.compare_history(member.node_id, reply);
        }

        let own = self.metadata();
        let hashes_differ =
            |reply: &LeaseReply| Some(reply.hash.as_ref().filter(|_| reply.version == own.version)? != &own.hash()?);
        let differs =
            if self.has_same_program(member.node_id) { reply.as_ref().and_then(hashes_differ) } else { Some(false) };
        let response = reply.map(|reply| VersionReport { asked_at: at, version: reply.version });
        self.renewals().add(member, response, differs, Instant::now());
    }

    fn compare_history(&self, node: NodeId, reply: &LeaseReply) {
        let conflicts = reply.registration.is_some_and(|it| it.is_missing_in(&self.metadata(), node));
        let mut forks = self.forks.lock();
        forks.0.insert(node, Comparison { conflicts, is_forked: reply.is_forked });
        if conflicts && forks.conflicts_with_majority(&self.quorum.membership().voters) {
            self.quorum.note_fork();
        }
    }

    /// Whether a node runs the same release as this one. The metadata hashes of different releases cannot be compared,
    /// because the encoding may differ.
    fn has_same_program(&self, node: NodeId) -> bool {
        let image = self.metadata().image;
        let program = |node| image.nodes.get(&node).map(|node| (&node.process.release, node.process.versions));
        program(node) == program(self.identity().node_id)
    }

    /// Revokes a node's lease (its permission to serve clients) at all voters, and waits for the lease to expire. The
    /// node then serves no reads, even if it never learns that it was fenced.
    pub(super) async fn end_lease(&self, node: NodeId, since: u64) {
        let lease = lease_time(&self.metadata().image);
        let revocation = LeaseRevocation { node, since };
        let own_left = self.grants.lock().revoke(revocation, lease, Instant::now());

        let revoke = |client: PeerClient| async move {
            let call = LeaseCall { awaited: None, revocation: Some(revocation) };
            let reply = client.call_json::<LeaseReply>(Kind::NodeLease, &call, SPREAD_WAIT).await;
            sleep(reply.ok().and_then(|reply| reply.lease_left).unwrap_or_default().min(lease)).await;
        };
        let mut voters = self.quorum.membership().voters;
        voters.retain(|voter| ![node, self.identity().node_id].contains(voter));
        let others = Vec::from_iter(voters.into_iter().filter_map(|voter| self.quorum.client(voter)).map(revoke));
        tokio::join!(sleep(own_left), join_all(others));
    }

    pub(super) async fn answer_lease_call(&self, from: NodeIdentity, call: LeaseCall) -> LeaseReply {
        if let Some(version) = call.awaited {
            let _ = timeout(SPREAD_WAIT, self.quorum.watch().wait_for(|now| now.version >= version)).await;
        }

        let published = self.metadata();
        let hash = published.hash();
        let VersionedImage { version, image, .. } = published;
        let revocation = call.revocation.filter(|_| self.quorum.is_member(from));
        let asks_for_lease = call.awaited.is_none() && call.revocation.is_none();
        let caller = image.nodes.get(&from.node_id).filter(|_| asks_for_lease);

        let mut grants = self.grants.lock();
        let now = Instant::now();
        let lease_left = revocation.map(|revocation| grants.revoke(revocation, lease_time(&image), now));
        let may_grant = grants.has_caught_up || !asks_for_lease;
        let is_granted = may_grant && caller.is_none_or(|caller| grants.grant(caller.node_id, caller.since, now));
        drop(grants);

        LeaseReply {
            version: if is_granted { version } else { u64::MAX },
            lease_left,
            hash,
            generation: self.quorum.generations().own(),
            time: Some(self.clock.own_bounds()),
            registration: Registration::of(&image, self.identity().node_id),
            is_forked: self.quorum.is_forked(),
        }
    }

    /// While this node is a voter, periodically raises its store generation, a counter on disk that reveals a metadata
    /// store restored from an older copy.
    pub(super) async fn advance_generations(self: Arc<Self>) {
        let me = self.identity().node_id;
        let mut pace = GenerationPacing::default();
        let mut has_failed = false;
        loop {
            let image = self.metadata().image;
            let membership = self.quorum.membership();
            let is_needed = membership.voters.len() > 1 && membership.voters.contains(&me);

            let start = Instant::now();
            if let Some(node) = image.nodes.get(&me).filter(|_| is_needed) {
                let stores = membership.members.values().map(|member| member.store_id).collect();
                let failure = self.quorum.generations().renew(node.broker_epoch, &stores).await.err();
                if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                    tracing::warn!(%error, "could not save the metadata store's generation; retrying");
                }
                has_failed = failure.is_some();
            }
            sleep(pace.pause_after(start.elapsed(), image.controller_config.heartbeat_interval)).await;
        }
    }

    /// Waits up to `SPREAD_WAIT` for all other online nodes to apply the metadata up to `version`. Returns whether they
    /// all did.
    pub(super) async fn wait_for_nodes(&self, version: u64) -> bool {
        let image = self.metadata().image;
        let call = LeaseCall { awaited: Some(version), revocation: None };
        let others =
            image.nodes.keys().filter(|node| **node != self.identity().node_id && image.online_since(**node).is_some());
        let clients: Vec<_> = others.filter_map(|node| self.quorum.client(*node)).collect();
        let calls: Vec<_> =
            clients.iter().map(|client| client.call_json::<LeaseReply>(Kind::NodeLease, &call, SPREAD_WAIT)).collect();
        join_all(calls).await.iter().all(|reply| reply.as_ref().is_ok_and(|reply| reply.version >= version))
    }

    pub(super) fn renewals(&self) -> parking_lot::MutexGuard<'_, LeaseRenewals> {
        self.renewals.lock()
    }
}

fn lease_time(image: &MetadataImage) -> Duration {
    image.controller_config.session_timeout * 9 / 10
}

async fn ask(member: PeerClient) -> RenewalAttempt {
    let at = Instant::now();
    let reply =
        member.call_json(Kind::NodeLease, &LeaseCall { awaited: None, revocation: None }, RENEWAL_TIMEOUT).await;
    RenewalAttempt { member: member.to, at, reply }
}

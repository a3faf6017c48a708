//! The network between nodes. It fails in the ways that requests over TCP do: a request or its response is delayed,
//! a connection is refused or breaks, and a request can arrive long after its sender has given up.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_cluster::peer::body::BodyPart;
use tidegate_cluster::peer::message::{Kind, PeerRequest};
use tidegate_cluster::peer::{CallFailure, PeerAddress, Transport, Unreachable};
use tidegate_types::NodeId;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::node::Process;
use crate::world::world;
use crate::{os, random};

/// Affects the connections that the nodes `from` open to the nodes `to`.
#[derive(Debug, Clone)]
pub struct Rule {
    pub from: BTreeSet<NodeId>,
    pub to: BTreeSet<NodeId>,
    pub effect: Effect,
    pub until: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Packets are dropped. When the rule ends, each waiting message is either retransmitted or lost.
    Drop,
    Refuse,
    /// Messages take a random time up to this maximum, so they also overtake each other.
    Delay(Duration),
    /// Like `Delay`, only for Raft's log entries, so that a node acts on old metadata.
    DelayMetadata(Duration),
    /// One in this many messages breaks its connection.
    Break(u64),
    /// Requests that their senders retry are sometimes delivered a second time, up to two seconds later.
    Duplicate,
    /// Requests of this kind and their responses wait until the rule ends or is removed.
    Hold(Kind),
    /// Like `Hold`, only for responses that are sent from files. The files are read afterwards.
    HoldFiles,
}

/// Set when `HoldFiles` first holds a response, so that a scenario can wait for that event.
pub static HAS_HELD_FILES: AtomicBool = AtomicBool::new(false);

/// The transport of one node.
#[derive(Debug)]
pub struct Network(pub NodeId);

#[derive(Clone, Copy)]
struct Route {
    from: NodeId,
    to: NodeId,
}

impl Route {
    fn rules(self) -> Vec<Rule> {
        let applies =
            |rule: &&Rule| rule.until > os::now() && rule.from.contains(&self.from) && rule.to.contains(&self.to);
        world().network.lock().iter().filter(applies).cloned().collect()
    }

    fn has(self, effect: Effect) -> bool {
        self.rules().iter().any(|rule| rule.effect == effect)
    }

    async fn hold(self, effect: Effect) {
        while self.has(effect) {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits while a request or its response is under way. Returns `None` if the connection breaks.
    async fn transmit(self, request: &Bytes) -> Option<()> {
        for rule in self.rules() {
            match rule.effect {
                Effect::Drop => {
                    sleep(rule.until.saturating_sub(os::now()) + random::millis(..300)).await;
                    random::one_in(2).then_some(())?;
                }
                Effect::DelayMetadata(_) if kind_of(request) != Kind::RaftAppend => {}
                Effect::Delay(most) | Effect::DelayMetadata(most) => {
                    sleep(most * random::number(..100) as u32 / 100).await
                }
                Effect::Break(odds) => (!random::one_in(odds)).then_some(())?,
                Effect::Hold(kind) if kind == kind_of(request) => self.hold(rule.effect).await,
                Effect::Refuse | Effect::Duplicate | Effect::Hold(_) | Effect::HoldFiles => {}
            }
        }
        Some(())
    }

    async fn call(self, request: Bytes) -> Result<Bytes, CallFailure> {
        let machine = world().machine(self.to);
        let listening = machine.process().filter(|process| process.service.get().is_some());
        let Some(process) = listening.filter(|_| !self.has(Effect::Refuse)) else {
            let is_silent = self.has(Effect::Drop) || !machine.has_power();
            sleep(if is_silent { random::millis(1_000..3_000) } else { Duration::from_millis(1) }).await;
            return Err(if is_silent { CallFailure::NotConnected } else { CallFailure::Refused });
        };

        if self.has(Effect::Duplicate) && is_repeatable(kind_of(&request)) && random::one_in(4) {
            let request = request.clone();
            process.runtime().spawn(async move {
                sleep(random::millis(..2_000)).await;
                self.respond(process, &request).await
            });
        }

        let (reply, response) = oneshot::channel();
        process.runtime().spawn(self.serve(process, request, reply));
        if let Some(response) = process.ended.run_until_cancelled(response).await {
            return response.map_err(|_| CallFailure::Broken);
        }

        // A machine without power does not reset its connections.
        while self.has(Effect::Drop) || !machine.has_power() {
            sleep(Duration::from_millis(500)).await;
        }
        Err(CallFailure::Broken)
    }

    async fn serve(self, process: &Process, request: Bytes, mut reply: oneshot::Sender<Bytes>) -> Option<()> {
        self.transmit(&request).await?;

        // The HTTP server drops a handler when it notices that the caller has closed the connection.
        let closed = async {
            reply.closed().await;
            sleep(random::millis(..20)).await;
            self.transmit(&request).await
        };
        let response = tokio::select! {
            biased;
            response = self.respond(process, &request) => response?,
            _ = closed => return None,
        };

        self.transmit(&request).await?;
        reply.send(response).ok()
    }

    async fn respond(self, process: &Process, request: &Bytes) -> Option<Bytes> {
        let body = process.service.get()?.answer(request).await.expect("nodes send only valid messages");
        if body.0.iter().any(|part| matches!(part, BodyPart::Files(_))) {
            HAS_HELD_FILES.fetch_or(self.has(Effect::HoldFiles), Ordering::Relaxed);
            self.hold(Effect::HoldFiles).await;
            tokio::task::spawn_blocking(|| body.read()).await.ok()?.ok()
        } else {
            body.read().ok()
        }
    }
}

fn kind_of(request: &Bytes) -> Kind {
    PeerRequest::decode(request).unwrap().kind
}

/// TCP never delivers a request twice, so only requests that a sender may repeat unchanged can be duplicated.
fn is_repeatable(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::RaftAppend | Kind::RaftVote | Kind::RaftPreVote | Kind::RaftKeepAlive | Kind::Heartbeat | Kind::Join
    )
}

impl Transport for Network {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        let route = Route { from: self.0, to: NodeId::new(to.address.parse().expect("an address is a node id")) };
        let unreachable = |failure| Unreachable { node_id: to.node_id, failure, reason: format!("{failure:?}") };
        Box::pin(async move { route.call(request).await.map_err(unreachable) })
    }
}

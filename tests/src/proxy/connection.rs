//! One client's connection: its requests, one after the other, with their faults.
//!
//! A duplicate or late request is sent by a task of its own, a *stray*, which outlives the client's connection. It goes
//! to the node's address at the time of sending, so a restarted node can receive it. A late request of Kafka's
//! protocol stays on its connection, which has the login.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use kafka_protocol::messages::ApiKey;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::Settings;
use super::counts::{Counters, count};
use super::faults::{Fate, OVERTAKERS, Random, fate};
use super::wire::{Message, Side};

/// The longest time that a stray waits for its response.
const STRAY_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest number of strays of one connection.
const STRAYS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: watch::Receiver<Settings>,
    pub(super) counters: Counters,
    /// The number of requests that were sent to the node, without strays.
    pub(super) passed: watch::Sender<u64>,
}

impl Shared {
    async fn dial(&self) -> anyhow::Result<Side> {
        let address: SocketAddr = self.settings.borrow().node.context("there is no node")?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Side::new(stream))
    }

    /// Sends a stray on the given connection, or on a new one.
    async fn stray(
        self: Arc<Self>,
        request: Arc<Message>,
        after: Duration,
        on: Option<Side>,
    ) -> anyhow::Result<Message> {
        tokio::time::sleep(after).await;
        let mut node = if let Some(node) = on { node } else { self.dial().await? };
        node.stream.write_all(&request.bytes).await?;
        let response = tokio::time::timeout(STRAY_TIMEOUT, node.message()).await??.context("no answer")?;
        count(&self.counters.strays);
        Ok(response)
    }
}

/// A client's connection and its connection to the node.
#[derive(Debug)]
pub(super) struct Connection {
    client: Side,
    node: Option<Side>,
    shared: Arc<Shared>,
    random: Random,
    strays: JoinSet<()>,
}

impl Connection {
    pub(super) fn new(client: TcpStream, shared: Arc<Shared>, random: Random) -> Self {
        Self { client: Side::new(client), node: None, shared, random, strays: JoinSet::new() }
    }

    /// Forwards requests and responses until one side disconnects or a fault breaks the connection.
    pub(super) async fn serve(mut self) {
        // Errors are expected here, and both sides notice them.
        let outcome = self.exchange_all().await;
        // Half of the broken connections are reset, as after a reboot.
        for side in [Some(&self.client), self.node.as_ref()].into_iter().flatten() {
            if outcome.is_err() && self.random.coin() {
                let _ = side.stream.set_zero_linger();
            }
        }
        let Self { client, node, mut strays, .. } = self;
        drop((client, node));
        while strays.join_next().await.is_some() {}
    }

    async fn exchange_all(&mut self) -> anyhow::Result<()> {
        self.client.stream.set_nodelay(true)?;
        while let Some(request) = self.client.message().await? {
            count(&self.shared.counters.requests);
            let mut faults = self.shared.settings.borrow().faults;
            match request.kafka_request() {
                // These are few, and a late one does the most harm.
                Some((ApiKey::EndTxn, _)) => faults.late_requests *= 10,
                // A late one joins the next transaction: see the limits in docs/decisions/transactions.md.
                Some((ApiKey::TxnOffsetCommit, ..5)) => faults.late_requests = 0,
                _ => {}
            }
            if self.random.below(1_000) < faults.delayed {
                count(&self.shared.counters.delayed);
                tokio::time::sleep(self.random.duration(Duration::ZERO, faults.delay)).await;
            }
            let fate = fate(&faults, &mut self.random);
            self.exchange(Arc::new(request), fate, faults.late, faults.hold).await?;
        }
        Ok(())
    }

    async fn exchange(
        &mut self,
        request: Arc<Message>,
        fate: Fate,
        late: Duration,
        hold: Duration,
    ) -> anyhow::Result<()> {
        let counters = Arc::clone(&self.shared);
        let counters = &counters.counters;
        let mut copy = None;
        match fate {
            Fate::Drop => {
                count(&counters.dropped);
                anyhow::bail!("dropped");
            }
            Fate::LateRequest => {
                count(&counters.late_requests);
                self.send_stray(request, late).await;
                anyhow::bail!("on its way, alone");
            }
            Fate::CutRequest => {
                count(&counters.cut_requests);
                let part = self.random.within(request.cut_range());
                self.node().await?.stream.write_all(&request.bytes[..part]).await?;
                anyhow::bail!("cut in the request");
            }
            Fate::HoldBack => self.hold_back(hold).await,
            Fate::Duplicate => {
                count(&counters.duplicated);
                copy = Some(self.send_stray(Arc::clone(&request), Duration::ZERO).await);
            }
            Fate::Pass | Fate::LateCopy | Fate::LoseResponse | Fate::CutResponse | Fate::LateResponse => {}
        }
        let node = self.node().await?;
        node.stream.write_all(&request.bytes).await?;
        self.shared.passed.send_modify(|passed| *passed += 1);
        let mut response = self.node().await?.message().await?.context("no answer")?;
        match (fate, copy) {
            (Fate::LoseResponse, _) => {
                count(&counters.lost_answers);
                anyhow::bail!("the answer is lost");
            }
            (Fate::CutResponse, _) => {
                count(&counters.cut_answers);
                let part = self.random.within(response.cut_range());
                self.client.stream.write_all(&response.bytes[..part]).await?;
                anyhow::bail!("cut in the answer");
            }
            (Fate::LateResponse, _) => {
                count(&counters.late_answers);
                tokio::time::sleep(late).await;
            }
            (Fate::LateCopy, _) => {
                count(&counters.late_copies);
                self.send_stray(request, late).await;
            }
            (_, Some(copy)) if self.random.coin() => response = copy.await.context("the copy got no answer")?,
            _ => {}
        }
        self.client.stream.write_all(&response.bytes).await?;
        count(&counters.answers);
        Ok(())
    }

    /// The connection to the node, opened if necessary.
    async fn node(&mut self) -> anyhow::Result<&mut Side> {
        let dialled = match self.node.take() {
            Some(node) => node,
            None => self.shared.dial().await?,
        };
        Ok(self.node.insert(dialled))
    }

    /// Sends the request once more after a quarter of `late` at least and all of it at most.
    async fn send_stray(&mut self, request: Arc<Message>, late: Duration) -> oneshot::Receiver<Message> {
        while self.strays.len() >= STRAYS_MAX {
            self.strays.join_next().await;
        }
        let after = self.random.duration(late / 4, late);
        let shared = Arc::clone(&self.shared);
        let on = self.node.take_if(|_| request.kafka_request().is_some());
        let (sender, receiver) = oneshot::channel();
        self.strays.spawn(async move {
            // An error means that the node is gone. Most responses have no receiver.
            if let Ok(response) = shared.stray(request, after, on).await {
                let _ = sender.send(response);
            }
        });
        receiver
    }

    /// Waits until later requests have been sent.
    async fn hold_back(&mut self, hold: Duration) {
        count(&self.shared.counters.held_back);
        let mut passed = self.shared.passed.subscribe();
        let now = *passed.borrow_and_update();
        let enough = now + 1 + self.random.below(OVERTAKERS);
        let _ = tokio::time::timeout(hold, passed.wait_for(|passed| *passed >= enough)).await;
        if *passed.borrow() > now {
            count(&self.shared.counters.overtaken);
        }
    }
}

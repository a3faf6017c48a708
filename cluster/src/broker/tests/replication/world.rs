//! A simulated network between brokers. The test controls which requests arrive.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::super::*;
use crate::peer::body::BodyPart;
use crate::peer::{CallFailure, PeerAddress, Transport, Unreachable};

/// The indexes of the nodes.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;

pub(super) fn id(node: usize) -> NodeId {
    NodeId::new(node as u64 + 1)
}

/// Random numbers that a seed determines.
#[derive(Debug)]
pub(super) struct Random(Mutex<u64>);

impl Random {
    pub(super) fn below(&self, end: u64) -> u64 {
        let mut state = self.0.lock();
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) % end
    }

    /// Waits for up to `ms` milliseconds, often not at all.
    pub(super) async fn pause(&self, ms: u64) {
        let micros = self.below(ms * 1_000);
        if !micros.is_multiple_of(3) {
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
    }
}

/// What happens to the calls from one node to another.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Way {
    /// No request arrives, and no response.
    pub(super) is_cut: bool,
    /// Responses with ranges of files wait, before the files are read.
    pub(super) holds_files: bool,
    /// Calls that have begun.
    pub(super) begun: u64,
    /// Calls for clients that have arrived.
    pub(super) forwarded: u64,
    /// Responses with stored batches that were made.
    pub(super) batches: u64,
    /// The number of responses in `batches` that contain file ranges.
    pub(super) files: u64,
}

#[derive(Debug)]
pub(super) struct Network {
    pub(super) brokers: Mutex<BTreeMap<NodeId, Broker>>,
    /// Indexed by the sending node and then the receiving node.
    pub(super) ways: [[watch::Sender<Way>; 3]; 3],
    pub(super) random: Random,
    /// Whether messages are late, and some of them are lost.
    is_lossy: bool,
}

impl Network {
    /// With a seed, the network is lossy.
    pub(super) fn new(seed: Option<u64>) -> Arc<Self> {
        let random = Random(Mutex::new(seed.unwrap_or(0)));
        Arc::new(Self { brokers: Mutex::default(), ways: Default::default(), random, is_lossy: seed.is_some() })
    }

    async fn passes(&self, way: &watch::Sender<Way>) -> bool {
        if self.is_lossy {
            self.random.pause(2).await;
        }
        !(way.borrow().is_cut || (self.is_lossy && self.random.below(40) == 0))
    }
}

impl Transport for Network {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let lost =
                |failure| Unreachable { node_id: to.node_id, failure, reason: "the message was lost".to_owned() };
            let request = PeerRequest::decode(&request).unwrap();
            let [from, called] =
                [request.from.node_id, to.node_id].map(|node| usize::try_from(node.get() - 1).unwrap());
            let way = &self.ways[from][called];
            way.send_modify(|way| way.begun += 1);
            let is_sent = self.passes(way).await;
            let broker = self
                .brokers
                .lock()
                .get(&to.node_id)
                .filter(|_| is_sent)
                .cloned()
                .ok_or(lost(CallFailure::NotConnected))?;
            let response = if to.is_for_client {
                way.send_modify(|way| way.forwarded += 1);
                broker.handle_forwarded_request(&request).await.encode().into()
            } else {
                broker.handle_peer_request(&request).await
            };
            way.send_modify(|way| way.batches += u64::from(response.0.len() > 1));
            if response.0.iter().any(|part| matches!(part, BodyPart::Files(_))) {
                way.send_modify(|way| way.files += 1);
                way.subscribe().wait_for(|way| !way.holds_files).await.unwrap();
            }
            let response = response.read().ok();
            if self.passes(way).await { response } else { None }.ok_or(lost(CallFailure::Broken))
        })
    }
}

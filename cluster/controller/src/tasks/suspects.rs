//! Detects suspects: nodes that may be down because connections to them are refused or reset. The controller can then
//! fence them without waiting for their sessions to expire.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_cluster::peer::{CallFailure, PeerAddress, Transport, Unreachable};
use tidegate_types::NodeId;
use tokio::sync::Notify;

/// The maximum number of nodes tracked as possibly down. A limit is needed because other nodes report suspects too.
const SUSPECTS_MAX: usize = 1_000;

/// The nodes that are suspected to be down. One task can wait for additions.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    nodes: Mutex<BTreeSet<NodeId>>,
    added: Notify,
}

impl Suspects {
    pub(super) fn add(&self, node: NodeId) {
        let mut nodes = self.nodes.lock();
        if nodes.len() < SUSPECTS_MAX && nodes.insert(node) {
            self.added.notify_one();
        }
    }

    pub(super) fn take(&self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.nodes.lock())
    }

    /// Waits until a node is added. The set may have been emptied again by the time this returns.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }
}

/// A transport that records the nodes whose connections fail. All of a node's peer requests share one instance.
#[derive(Debug)]
pub struct WatchedTransport {
    inner: Arc<dyn Transport>,
    pub(super) suspects: Suspects,
}

impl WatchedTransport {
    /// Wraps a transport to record the nodes whose connections fail.
    pub fn new(inner: Arc<dyn Transport>) -> Arc<Self> {
        Arc::new(Self { inner, suspects: Suspects::default() })
    }
}

impl Transport for WatchedTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            self.inner.call(to, request).await.inspect_err(|error| {
                if matches!(error.failure, CallFailure::Refused | CallFailure::Broken) {
                    self.suspects.add(to.node_id);
                }
            })
        })
    }

    fn disconnect(&self, from: &PeerAddress) {
        self.inner.disconnect(from);
    }
}

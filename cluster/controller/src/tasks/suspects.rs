//! Notices nodes whose connections are refused or reset, so that the controller need not wait for the end of their
//! sessions.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_cluster::peer::{CallFailure, PeerAddress, Transport, Unreachable};
use tidegate_types::NodeId;
use tokio::sync::Notify;

/// The most suspects that are kept. Ids come from other nodes too.
const SUSPECTS_MAX: usize = 1_000;

/// A set of nodes that one task waits for.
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

    /// Waits until a node is added. It may have been taken since.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }
}

/// A transport that notes the nodes whose connections fail. All calls of a node go through one.
#[derive(Debug)]
pub struct WatchedTransport {
    inner: Arc<dyn Transport>,
    pub(super) suspects: Suspects,
}

impl WatchedTransport {
    /// Wraps a transport.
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

//! Sends commit and abort markers to a transaction's partitions after the coordinator has decided the outcome.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tidegate_machines::groups::{GroupCall, GroupCoordinator, GroupReply, OFFSETS_TOPIC};
use tidegate_machines::queues::{QUEUES_TOPIC, QueueCoordinator, calls as queue_calls};
use tidegate_machines::transactions::{Call, Fences, PendingMarkers};
use tidegate_model::error::{AbortReason, Error};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::marker::{Marker, MarkerReceipt};
use tidegate_model::metadata::quorum::MetadataQuorum;
use tidegate_types::Offset;
use tokio::time::{Instant, timeout};

use crate::coordinator::Coordinators;
use crate::forward::{Leaders, Retry};

/// How long the sender retries abort markers that also raise the producer epoch. Giving up is safe, because a partition
/// that misses such a marker later asks the coordinator about the transaction that is still open there. All other
/// markers are retried without a time limit.
const ABORT_WAIT: Duration = Duration::from_secs(1);

/// Delivers transaction markers to partitions on any node.
#[derive(Debug, Clone)]
pub(crate) struct MarkerSender {
    leaders: Arc<Leaders>,
    groups: Arc<Coordinators<GroupCoordinator>>,
    queues: Arc<Coordinators<QueueCoordinator>>,
    quorum: Arc<dyn MetadataQuorum>,
    fences: Arc<Mutex<Fences>>,
}

impl MarkerSender {
    pub(crate) fn new(
        leaders: &Arc<Leaders>,
        groups: &Arc<Coordinators<GroupCoordinator>>,
        queues: &Arc<Coordinators<QueueCoordinator>>,
        quorum: &Arc<dyn MetadataQuorum>,
    ) -> Self {
        Self {
            leaders: Arc::clone(leaders),
            groups: Arc::clone(groups),
            queues: Arc::clone(queues),
            quorum: Arc::clone(quorum),
            fences: Arc::default(),
        }
    }

    /// Records when the controller fences each node. A fenced node may serve stale reads for a short period after that
    /// time. If the node may have missed a transaction's commit, the commit is not reported as visible until that
    /// period ends.
    pub(crate) async fn watch_fences(self) {
        let mut metadata = self.quorum.watch();
        metadata.mark_changed();
        while metadata.changed().await.is_ok() {
            self.fences.lock().note(&metadata.borrow_and_update().image, Instant::now());
        }
    }

    /// Whether one of the partition's replicas was fenced so recently that it may still be serving readers, without
    /// having the latest transaction marker.
    fn has_stale_replica(&self, of: &PartitionRef) -> bool {
        let mut fences = self.fences.lock();
        let image = Arc::clone(&self.quorum.watch().borrow().image);
        let now = Instant::now();
        fences.note(&image, now);

        let state = image.topic(of.topic.as_str()).and_then(|topic| topic.partition(of.partition));
        state.is_some_and(|state| fences.may_serve(&state.replicas, now))
    }

    /// Returns the function that the transaction coordinator uses to deliver its pending markers.
    pub(crate) fn into_runner(self) -> impl Fn(PendingMarkers) -> BoxFuture<'static, Call> {
        move |ending| self.clone().carry_out(ending).boxed()
    }

    /// Makes one attempt to send a commit or abort marker to a partition. The result says whether the records below
    /// offset `visible_at` are now readable.
    pub(crate) async fn send(
        &self,
        of: &PartitionRef,
        marker: Marker,
        visible_at: Option<Offset>,
    ) -> Result<MarkerReceipt, Error> {
        // A coordinator is the only writer of its partition.
        let has_ended = match of.topic.as_str() {
            OFFSETS_TOPIC => {
                let reply = self.groups.call_once(of, GroupCall::EndTransaction { marker }).await?;
                matches!(reply, GroupReply::TransactionEnded(true))
            }
            QUEUES_TOPIC => {
                let reply = self.queues.call_once(of, queue_calls::Call::EndTransaction { marker }).await?;
                matches!(reply, queue_calls::Reply::TransactionEnded(true))
            }
            _ => return self.leaders.end_transaction(of, marker, visible_at).await,
        };
        Ok(MarkerReceipt { has_ended, is_visible: true })
    }

    /// Sends a commit or abort marker to a partition, retrying until it is acknowledged or the topic is deleted.
    /// Returns whether the records below offset `visible_at` are readable.
    ///
    /// If a commit marker finds no topic or no open transaction, this node's metadata may be stale. The node then
    /// refreshes its metadata and sends the marker again.
    pub(crate) async fn deliver(&self, of: &PartitionRef, marker: Marker, visible_at: Option<Offset>) -> bool {
        let mut retry = Retry::new();
        let mut may_end_nothing = marker.may_be_lost();
        loop {
            match self.send(of, marker, visible_at).await {
                Ok(receipt) if receipt.has_ended || may_end_nothing => return receipt.is_visible,
                Err(Error::TopicNotFound(_)) if may_end_nothing => return true,
                Ok(_) | Err(Error::TopicNotFound(_)) => may_end_nothing = self.quorum.barrier().await.is_ok(),
                Err(error) => tracing::debug!(partition = %of.name(), %error, "retrying a transaction marker"),
            }
            retry.pause(&self.leaders).await;
        }
    }

    async fn carry_out(self, PendingMarkers { id, reason, markers }: PendingMarkers) -> Call {
        let deliveries = Vec::from_iter(markers.iter().map(|it| self.deliver(&it.of, it.marker, it.visible_at)));
        let delivered = join_all(deliveries).map(|are_visible| !are_visible.contains(&false));

        // One offline partition must not keep transaction names and keys in use.
        let may_give_up = markers.iter().all(|it| it.marker.may_be_lost());
        let is_visible =
            if may_give_up { timeout(ABORT_WAIT, delivered).await.unwrap_or(false) } else { delivered.await };

        let outcome = reason.map_or("committed", AbortReason::as_str);
        metrics::counter!("tidegate_transactions_total", "outcome" => outcome).increment(1);

        let may_be_missed = reason.is_none() && markers.iter().any(|it| self.has_stale_replica(&it.of));
        Call::Marked { id, is_visible: is_visible && !may_be_missed }
    }
}

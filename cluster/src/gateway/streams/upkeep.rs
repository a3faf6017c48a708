//! Asks a stream's leader to renew the stream for a reader, or to end it. Only the leader's clock decides either.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::Operation;
use tidegate_model::streams::{Action, Messages, StreamRequest, StreamState};
use tidegate_model::tasks::spawn;
use tidegate_types::Timestamp;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use super::{RETRY_TIME, StreamAddress};
use crate::gateway::Gateway;

/// How long a read waits for the renewal of a stream that is not overdue. This is enough for most failovers.
const RENEWAL_WAIT: Duration = Duration::from_secs(4);
/// The least time between the requests for a live reader.
const PAUSE_MIN: Duration = Duration::from_millis(100);

impl Gateway {
    /// Renews or expires a stream for a read that has just arrived, if `state` shows that this is due.
    pub(super) async fn keep_up(
        &self,
        address: &StreamAddress,
        topic: &Topic,
        state: &StreamState,
        action: Action,
    ) -> Result<(), Error> {
        let now = self.clock().bounds();
        let idle_ms = topic.config.key_idle_ms;
        let is_overdue = state.is_overdue(now, idle_ms);
        if !is_overdue && (action != Action::Renew || !state.needs_renewal(now, idle_ms)) {
            return Ok(());
        }

        let request = request(address, action, self.now());
        let time = if is_overdue { RETRY_TIME } else { RENEWAL_WAIT };
        match Box::pin(self.submit_to_stream(topic, request, None, time)).await {
            Err(error) if is_overdue || matches!(error, Error::Stream(_)) => Err(error),
            // A partition that cannot be written can still be read.
            _ => Ok(()),
        }
    }
}

fn request(address: &StreamAddress, action: Action, timestamp: Timestamp) -> StreamRequest {
    StreamRequest { name: address.name.clone(), action, timestamp, messages: Messages::default() }
}

/// Renews a stream for as long as a live reader exists, and has it deleted at its `Stream-Expires-At`. A task does
/// that, because the reader does not run while its client is slow.
#[derive(Debug)]
pub(super) struct Keeper {
    /// The latest time at which the stream is known to have been used, in ms.
    used_at: Arc<AtomicI64>,
    _task: AbortOnDropHandle<()>,
}

impl Keeper {
    /// Returns `None` for a stream that never expires.
    pub(super) fn start(
        gateway: &Gateway,
        address: &StreamAddress,
        topic: &Topic,
        state: &StreamState,
    ) -> Option<Self> {
        let idle_ms = topic.config.key_idle_ms;
        let deadline = state.deadline(idle_ms)?;
        let used_at = Arc::new(AtomicI64::new(state.used_at.millis()));
        let task = Task { gateway: gateway.clone(), address: address.clone() };
        let task = match state.ttl_ms(idle_ms) {
            Some(ttl_ms) => spawn(task.renew(ttl_ms, Arc::clone(&used_at), gateway.now())),
            None => spawn(task.expire(deadline)),
        };
        Some(Self { used_at, _task: AbortOnDropHandle::new(task) })
    }

    /// Tells the task the latest state that the reader has seen.
    pub(super) fn note(&self, state: &StreamState) {
        self.used_at.fetch_max(state.used_at.millis(), Ordering::Relaxed);
    }
}

struct Task {
    gateway: Gateway,
    address: StreamAddress,
}

impl Task {
    /// Each renewal counts from the reader's `arrival`, so it succeeds after an outage unless the stream is deleted.
    async fn renew(self, ttl_ms: i64, used_at: Arc<AtomicI64>, arrival: Timestamp) {
        // The age is random, so that one reader's renewal usually reaches all others before they ask too.
        let age_ms = ttl_ms / 4 + ttl_ms / 2 / 256 * (i64::from(Uuid::new_v4().as_bytes()[0]) + 1);
        // A slow follower delays the acknowledgement, and the next renewal must not wait for that.
        let time = RENEWAL_WAIT.min(millis(ttl_ms / 4));
        loop {
            let now = self.gateway.clock().bounds().latest.millis();
            let wait_ms = used_at.load(Ordering::Relaxed).saturating_add(age_ms).saturating_sub(now);
            if wait_ms <= 0 {
                match self.send(Action::Renew, arrival, time).await {
                    Ok(()) => _ = used_at.fetch_max(now, Ordering::Relaxed),
                    Err(Error::Stream(_) | Error::Access(_)) => return,
                    Err(_) => {}
                }
            }
            sleep(millis(wait_ms)).await;
        }
    }

    /// The tombstone wakes the reader.
    async fn expire(self, deadline: Timestamp) {
        loop {
            let wait_ms = deadline.millis().saturating_sub(self.gateway.clock().bounds().earliest.millis());
            if wait_ms <= 0
                && let Err(Error::Stream(_) | Error::Access(_)) =
                    self.send(Action::Expire, self.gateway.now(), RENEWAL_WAIT).await
            {
                return;
            }
            sleep(millis(wait_ms)).await;
        }
    }

    async fn send(&self, action: Action, timestamp: Timestamp, time: Duration) -> Result<(), Error> {
        let topic = self.gateway.stream_topic(Operation::Read, &self.address)?;
        let request = request(&self.address, action, timestamp);
        Box::pin(self.gateway.submit_to_stream(&topic, request, None, time)).await.map(drop)
    }
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap_or(0)).max(PAUSE_MIN)
}

//! Prefetches a group member's next records while the current ones are being decoded and processed.
//!
//! The prefetching poll commits nothing. When the application polls again, the member sends a group heartbeat, which
//! also commits the previous records unless commits are manual. If the response shows that the member's state is
//! unchanged, the application receives the prefetched records. If not, they are discarded, and the member sends an
//! ordinary poll.

use serde_json::Value;
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::transport::call::{Call, HttpResponse};

/// The group consumer prefetches the next records only after a poll response of at least this size. A smaller response
/// suggests that the consumer has caught up.
pub(super) const RESPONSE_BYTES_MIN: usize = 32 << 10;

/// A poll request that was sent early to prefetch the next records. It may be in flight or completed.
#[derive(Debug)]
pub(super) struct PollAhead {
    /// The request fields that determine which records the poll returns.
    pub(super) request: Value,
    pub(super) call: BackgroundCall,
}

/// A request that a background task sends once, without retries. Dropping this value cancels the task.
#[derive(Debug)]
pub(super) struct BackgroundCall(JoinHandle<Option<HttpResponse>>);

impl BackgroundCall {
    pub(super) fn start(client: &Client, call: Call) -> Self {
        let client = client.clone();
        Self(tokio::spawn(async move { client.send(&call).await.ok() }))
    }

    /// Waits for the response. Returns `None` on any error.
    pub(super) async fn answer(mut self) -> Option<HttpResponse> {
        (&mut self.0).await.ok()?
    }
}

impl Drop for BackgroundCall {
    fn drop(&mut self) {
        self.0.abort();
    }
}

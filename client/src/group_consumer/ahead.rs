//! Fetches the next records while the member decodes those of a poll, and the program processes them.
//!
//! That poll commits nothing. The program gets its records only after a heartbeat has committed the earlier ones and
//! has found the member unchanged. In all other cases they are dropped, and an ordinary poll follows.

use serde_json::Value;
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::transport::call::{Call, HttpResponse};

/// A smaller answer has probably reached the end of its partitions.
pub(super) const ANSWER_BYTES_MIN: usize = 32 << 10;

/// A poll that is under way, or has its answer.
#[derive(Debug)]
pub(super) struct PollAhead {
    /// The fields that select its records.
    pub(super) request: Value,
    pub(super) call: BackgroundCall,
}

/// A call that a task sends once. Dropping it ends the task.
#[derive(Debug)]
pub(super) struct BackgroundCall(JoinHandle<Option<HttpResponse>>);

impl BackgroundCall {
    pub(super) fn start(client: &Client, call: Call) -> Self {
        let client = client.clone();
        Self(tokio::spawn(async move { client.send(&call).await.ok() }))
    }

    /// `None` after any error.
    pub(super) async fn answer(mut self) -> Option<HttpResponse> {
        (&mut self.0).await.ok()?
    }
}

impl Drop for BackgroundCall {
    fn drop(&mut self) {
        self.0.abort();
    }
}

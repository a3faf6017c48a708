//! The background task that sends heartbeats to keep a member in its group between polls.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::refusals::is_removed;
use crate::client::Client;
use crate::transport::call::Call;

/// The member's timeouts, as returned by the group coordinator.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) session: Duration,
    pub(super) processing: Duration,
}

/// The background task that sends a member's heartbeats between polls. It stops when this value is dropped, when the
/// group removes the member, or when the application exceeds `max_poll_interval`.
#[derive(Debug)]
pub(super) struct Heartbeats {
    task: JoinHandle<()>,
    progressed_at: watch::Sender<Instant>,
}

impl Heartbeats {
    pub(super) fn start(client: Client, heartbeat: Call, timeouts: Timeouts) -> Self {
        let (progressed_at, progress) = watch::channel(Instant::now());
        let interval = timeouts.session / 4;
        let heartbeat = heartbeat.within(interval);

        let task = tokio::spawn(async move {
            loop {
                sleep(interval).await;
                let is_stuck = progress.borrow().elapsed() >= timeouts.processing;
                // After other errors, the next heartbeat goes to the next server.
                if is_stuck || client.send(&heartbeat).await.is_err_and(|error| is_removed(&error)) {
                    return;
                }
            }
        });
        Self { task, progressed_at }
    }

    /// Restarts the `max_poll_interval` timer, because the application has finished processing a record.
    pub(super) fn note_progress(&self) {
        self.progressed_at.send_replace(Instant::now());
    }

    /// Whether heartbeats have stopped, which means that the member's partitions have been or will be reassigned.
    pub(super) fn have_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.task.abort();
    }
}

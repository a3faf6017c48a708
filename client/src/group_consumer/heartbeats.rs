//! The task that keeps a member in its group between two polls.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::refusals::is_removed;
use crate::client::Client;
use crate::transport::call::Call;

/// The member's times, as the group has confirmed them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) session: Duration,
    pub(super) processing: Duration,
}

/// Sends heartbeats until it is dropped, the group has removed the member, or the program is stuck.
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

    /// The program has handled a record, so its time for processing begins anew.
    pub(super) fn note_progress(&self) {
        self.progressed_at.send_replace(Instant::now());
    }

    /// Whether other members have the partitions, or will get them.
    pub(super) fn have_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        self.task.abort();
    }
}

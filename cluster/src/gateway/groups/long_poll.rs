//! Tracks a group member's long poll: waits for changes from the coordinator, and reports when the poll ends.

use std::time::Duration;

use tidegate_machines::groups::{GroupCall, MemberTimeout};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_types::{GroupId, MemberId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::coordinator::Recipient;
use crate::gateway::Gateway;

/// How long one request to a group coordinator on another node waits for a change that affects the polling member.
const NEWS_WAIT: Duration = Duration::from_secs(25);
/// The time allowed for a "poll has ended" message to reach the group coordinator. The message must arrive before
/// `idle_at`, when the coordinator would store the session timeout for the member instead of the longer processing
/// timeout. If at most this much time remains, the sender waits for the coordinator's response; otherwise it does not
/// wait.
const NOTICE_TIME: Duration = Duration::from_secs(1);

/// When dropped, tells the coordinator that the client disconnected during a poll, which starts the member's session
/// timeout.
pub(super) struct DisconnectGuard<'c> {
    pub(super) gateway: &'c Gateway,
    pub(super) coordinator: &'c PartitionRef,
    pub(super) group: &'c GroupId,
    pub(super) member: &'c MemberId,
    /// The number that identifies this poll among the member's requests to the group coordinator.
    pub(super) call: Option<u64>,
}

impl DisconnectGuard<'_> {
    /// Tells the coordinator to start the member's processing timeout, the time allowed for handling the polled
    /// records.
    ///
    /// If this message has not arrived by the time `idle_at`, the coordinator stores the session timeout for the
    /// member, which is shorter. This function normally does not wait for a response. It does wait if `idle_at` is at
    /// most a second away, so that a coordinator failover cannot leave the member with the shorter timeout.
    ///
    /// # Errors
    /// [`Error::Member`], and write errors. The records must then not be returned to the member.
    pub(super) async fn allow_processing(&self, idle_at: Option<Instant>) -> Result<(), Error> {
        let Some(end) = self.end(MemberTimeout::Processing) else { return Ok(()) };
        if idle_at.is_some_and(|at| at <= Instant::now() + NOTICE_TIME) {
            return Box::pin(self.gateway.broker.groups().call(self.coordinator, end)).await.map(drop);
        }
        // If the coordinator has just moved, the notification must reach the new coordinator.
        self.gateway.broker.groups().notify(self.coordinator, end, Recipient::AnyLeader);
        Ok(())
    }

    fn end(&self, timeout: MemberTimeout) -> Option<GroupCall> {
        let Self { group, member, .. } = *self;
        self.call.map(|call| GroupCall::EndCall { group: group.clone(), member: member.clone(), call, timeout })
    }

    /// Waits until the group coordinator signals a possible change for the polling member, such as a new assignment.
    pub(super) async fn until_news(&self, news: Option<watch::Receiver<()>>) {
        if let Some(mut news) = news {
            // A dropped sender means that the member was removed, which the next coordinator call reports.
            let _ = news.changed().await;
        } else if let Some(call) = self.call {
            let news =
                GroupCall::News { group: self.group.clone(), member: self.member.clone(), call, wait: NEWS_WAIT };
            let _ = Box::pin(self.gateway.broker.groups().call_once(self.coordinator, news)).await;
        }
    }
}

impl Drop for DisconnectGuard<'_> {
    fn drop(&mut self) {
        if let Some(end) = self.end(MemberTimeout::Session { wait: Duration::ZERO }) {
            self.gateway.broker.groups().notify(self.coordinator, end, Recipient::PresentLeader);
        }
    }
}

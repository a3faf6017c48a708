//! The call of a group's member while it waits.

use std::time::Duration;

use tidegate_machines::groups::{GroupCall, MemberTimeout};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_types::{GroupId, MemberId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::coordinator::Recipient;
use crate::gateway::Gateway;

/// The longest wait of one call for news to another node.
const NEWS_WAIT: Duration = Duration::from_secs(25);
/// The time that a call which nobody awaits may take to its coordinator.
const NOTICE_TIME: Duration = Duration::from_secs(1);

/// Tells the coordinator that the client has disconnected during a call: from now on its session timeout runs.
pub(super) struct DisconnectGuard<'c> {
    pub(super) gateway: &'c Gateway,
    pub(super) coordinator: &'c PartitionRef,
    pub(super) group: &'c GroupId,
    pub(super) member: &'c MemberId,
    /// The number of the call.
    pub(super) call: Option<u64>,
}

impl DisconnectGuard<'_> {
    /// Gives the member the time to process records. From `idle_at` on, the log gives it only its session timeout, so
    /// this waits until the log allows more.
    ///
    /// # Errors
    /// [`Error::Member`], and those of a write. The member must not get the records.
    pub(super) async fn allow_processing(&self, idle_at: Option<Instant>) -> Result<(), Error> {
        let Some(end) = self.end(MemberTimeout::Processing) else { return Ok(()) };
        if idle_at.is_some_and(|at| at <= Instant::now() + NOTICE_TIME) {
            return Box::pin(self.gateway.broker.groups().call(self.coordinator, end)).await.map(drop);
        }
        // If the coordinator has just moved, the next one must learn of it.
        self.gateway.broker.groups().notify(self.coordinator, end, Recipient::AnyLeader);
        Ok(())
    }

    fn end(&self, timeout: MemberTimeout) -> Option<GroupCall> {
        let Self { group, member, .. } = *self;
        self.call.map(|call| GroupCall::EndCall { group: group.clone(), member: member.clone(), call, timeout })
    }

    /// Returns when the member may have to call again.
    pub(super) async fn until_news(&self, news: Option<watch::Receiver<()>>) {
        if let Some(mut news) = news {
            // Without the sender the member was removed, which the next call reports.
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

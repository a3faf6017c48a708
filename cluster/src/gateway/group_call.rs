//! The call of a group's member while it waits.

use std::time::Duration;

use tidegate_types::{GroupId, MemberId};
use tokio::sync::watch;

use super::Gateway;
use crate::forward::PartitionRef;
use crate::groups::{GroupCall, Silence};

/// The longest wait of one call for news to another node.
const NEWS_WAIT: Duration = Duration::from_secs(25);

/// Tells the coordinator that the client has disconnected during a call: from now on its session timeout runs.
pub(super) struct DisconnectGuard<'c> {
    pub(super) gateway: &'c Gateway,
    pub(super) coordinator: &'c PartitionRef,
    pub(super) ids: (&'c GroupId, &'c MemberId),
    /// The number of the call.
    pub(super) call: Option<u64>,
}

impl DisconnectGuard<'_> {
    /// Ends the call with an answer.
    pub(super) fn answer(mut self, has_records: bool) {
        if has_records {
            self.end(Silence::Processing);
        }
        self.call = None;
    }

    fn end(&mut self, silence: Silence) {
        if let Some(call) = self.call.take() {
            self.gateway
                .tell(self.coordinator, GroupCall::EndCall { group: self.ids.0.clone(), member: self.ids.1.clone(), call, silence });
        }
    }

    /// Returns when the member may have to call again.
    pub(super) async fn until_news(&self, news: Option<watch::Receiver<()>>) {
        if let Some(mut news) = news {
            // Without the sender the member was removed, which the next call reports.
            let _ = news.changed().await;
        } else if let Some(call) = self.call {
            let news = GroupCall::News { group: self.ids.0.clone(), member: self.ids.1.clone(), call, wait: NEWS_WAIT };
            let _ = Box::pin(self.gateway.ask_once(self.coordinator, news)).await;
        }
    }
}

impl Drop for DisconnectGuard<'_> {
    fn drop(&mut self) {
        self.end(Silence::Session { wait: Duration::ZERO });
    }
}

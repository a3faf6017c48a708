//! Filters metadata changes, so that subscriptions wake up only for the changes that affect them. This matters because
//! a node has many thousands of subscriptions, and every newly issued token changes the metadata.

use std::sync::Arc;

use tidegate_model::metadata::image::VersionedImage;
use tokio::sync::watch;

/// One notification channel per kind of metadata change. Each fires after the change has been published.
#[derive(Debug, Clone, Default)]
pub(crate) struct Changes {
    /// Notified when a topic is created, changed or deleted.
    pub(crate) topics: watch::Sender<()>,
    /// Notified when the accounts (users, API keys and ACLs) change, so that clients' permissions can be checked again.
    pub(crate) permissions: watch::Sender<()>,
}

impl Changes {
    /// Relays future metadata changes to the channels, until the metadata channel closes.
    pub(super) fn relay(self, mut metadata: watch::Receiver<VersionedImage>) -> impl Future<Output = ()> {
        let mut before = Arc::clone(&metadata.borrow_and_update().image);
        async move {
            while metadata.changed().await.is_ok() {
                let now = Arc::clone(&metadata.borrow_and_update().image);
                self.topics.send_if_modified(|()| !now.has_topics_of(&before));
                self.permissions.send_if_modified(|()| !now.accounts.revision.is(&before.accounts.revision));
                before = now;
            }
        }
    }
}

//! Wakes subscriptions only for the changes of the metadata that concern them. A node has many thousand subscriptions,
//! and each minted token is a change.

use std::sync::Arc;

use tidegate_model::metadata::image::VersionedImage;
use tokio::sync::watch;

/// Each channel gets a message after such a change was published.
#[derive(Debug, Clone, Default)]
pub(crate) struct Changes {
    /// A topic was created, changed or deleted.
    pub(crate) topics: watch::Sender<()>,
    /// The accounts have another revision.
    pub(crate) permissions: watch::Sender<()>,
}

impl Changes {
    /// Passes on the changes from now on, until the metadata ends.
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

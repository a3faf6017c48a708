//! Tells a stream or a WebSocket when to recheck its caller's permissions.

use std::task::Context;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_cluster::Gateway;
use tidegate_model::security::Revision;

/// Watches one caller's permissions for changes.
#[derive(Default)]
pub(crate) struct PermissionsWatch {
    checked: Option<Checked>,
}

/// The revision of the permissions at the last check, and a future that completes when they change.
struct Checked {
    revision: Revision,
    changed: BoxFuture<'static, ()>,
}

impl PermissionsWatch {
    /// Returns whether the caller's permissions need to be checked, because they have never been checked or may have
    /// changed since. Also arranges for the task to be woken when the permissions next change.
    pub(crate) fn is_due(&mut self, caller: &Gateway, context: &mut Context<'_>) -> bool {
        // The wake-up arrives some time after the change. Comparing revisions ensures that no record produced after the
        // change is sent in the meantime.
        let is_current = |Checked { revision, changed }: &mut Checked| {
            caller.has_revision(revision) && changed.poll_unpin(context).is_pending()
        };
        if caller.is_trusted() || self.checked.as_mut().is_some_and(is_current) {
            return false;
        }
        // Start watching before the check, so that no change is missed between the two.
        let (revision, changed) = caller.until_permissions_change();
        self.checked = Some(Checked { revision, changed: Box::pin(changed) });
        context.waker().wake_by_ref();
        true
    }
}

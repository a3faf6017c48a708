//! Tells a stream or a socket when to check its caller's rights again.

use std::task::Context;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_cluster::Gateway;
use tidegate_model::security::Revision;

/// Watches the rights of one caller.
#[derive(Default)]
pub(crate) struct PermissionsWatch {
    checked: Option<Checked>,
}

/// The rights at the last check, and the wait for their change.
struct Checked {
    revision: Revision,
    changed: BoxFuture<'static, ()>,
}

impl PermissionsWatch {
    /// Whether the rights have to be checked now: at the first call, and after each possible change. The task is woken
    /// for the next one.
    pub(crate) fn is_due(&mut self, caller: &Gateway, context: &mut Context<'_>) -> bool {
        // The wake-up comes after the change. The comparison makes sure that no record of a later produce is sent in
        // between.
        let is_current = |Checked { revision, changed }: &mut Checked| {
            caller.has_revision(revision) && changed.poll_unpin(context).is_pending()
        };
        if caller.is_trusted() || self.checked.as_mut().is_some_and(is_current) {
            return false;
        }
        // The next wait begins before the check, so no change falls between the two.
        let (revision, changed) = caller.until_permissions_change();
        self.checked = Some(Checked { revision, changed: Box::pin(changed) });
        context.waker().wake_by_ref();
        true
    }
}

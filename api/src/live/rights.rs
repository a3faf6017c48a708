//! Tells a stream or a socket when to check its caller's rights again.

use std::task::Context;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_cluster::Gateway;

/// Watches the rights of one caller.
#[derive(Default)]
pub(crate) struct RightsWatch(Option<BoxFuture<'static, ()>>);

impl RightsWatch {
    /// Whether the rights have to be checked now: at the first call, and after each possible change. The task is woken for the next one.
    pub(crate) fn is_due(&mut self, caller: &Gateway, context: &mut Context<'_>) -> bool {
        if caller.is_trusted() || self.0.as_mut().is_some_and(|changed| changed.poll_unpin(context).is_pending()) {
            return false;
        }
        // The next wait begins before the check, so no change falls between the two.
        self.0 = Some(Box::pin(caller.until_rights_change()));
        context.waker().wake_by_ref();
        true
    }
}

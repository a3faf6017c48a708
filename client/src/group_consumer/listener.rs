//! Rebalance callbacks, which tell the application when a member gains or loses partitions.

use std::time::Duration;

use super::GroupConsumer;
use super::poll::GroupPoll;
use crate::admin::description::GroupTopicPartition;
use crate::error::Error;

/// Callbacks of [`GroupConsumer::poll_with`]. If one fails or is cancelled, the next poll calls it again.
#[expect(async_fn_in_trait, reason = "listeners are concrete types, so callers know whether their futures are `Send`")]
pub trait RebalanceListener {
    /// Called when partitions are revoked. Their offsets can still be committed, because no other member gets the
    /// partitions until this callback returns.
    async fn revoked(
        &mut self,
        _consumer: &mut GroupConsumer,
        _partitions: &[GroupTopicPartition],
    ) -> Result<(), Error> {
        Ok(())
    }

    /// Called when the group has removed the member. Other members may already be reading these partitions.
    async fn lost(&mut self, _partitions: &[GroupTopicPartition]) -> Result<(), Error> {
        Ok(())
    }

    /// Called when partitions are assigned, before any of their records are returned. The callback can seek or pause
    /// them.
    async fn assigned(
        &mut self,
        _consumer: &mut GroupConsumer,
        _partitions: &[GroupTopicPartition],
    ) -> Result<(), Error> {
        Ok(())
    }
}

impl GroupConsumer {
    /// Like [`GroupConsumer::poll`], but reports assignment changes to `listener`: first the removed partitions, then
    /// the added ones. A poll that reports a change returns no records.
    ///
    /// # Errors
    /// The errors of [`GroupConsumer::poll`], and any error that the listener returns.
    pub async fn poll_with(
        &mut self,
        max_wait: Duration,
        listener: &mut impl RebalanceListener,
    ) -> Result<GroupPoll, Error> {
        let mut polled = match self.unheard.clone() {
            Some(unheard) => unheard,
            None => self.poll_until(max_wait, true).await?,
        };
        if !polled.removed.is_empty() {
            self.unheard = Some(polled.clone());
            let removed = std::mem::take(&mut polled.removed);
            let heard =
                if polled.is_lost { listener.lost(&removed).await } else { listener.revoked(self, &removed).await };
            if let (Err(error), Some(unheard)) = (&heard, &mut self.unheard) {
                // If the member was removed, call `lost` next time, because a commit in `revoked` would fail forever.
                unheard.is_lost |= super::refusals::is_removed(error);
            }
            heard?;
        }
        if !polled.added.is_empty() {
            self.unheard = Some(polled.clone());
            listener.assigned(self, &std::mem::take(&mut polled.added)).await?;
        }
        self.unheard = None;
        Ok(polled)
    }
}

//! Callbacks for changes of a member's partitions.

use std::time::Duration;

use super::GroupConsumer;
use super::poll::GroupPoll;
use crate::admin::description::GroupTopicPartition;
use crate::error::Error;

/// Callbacks of [`GroupConsumer::poll_with`]. If one fails or is cancelled, the next poll calls it again.
#[expect(async_fn_in_trait, reason = "listeners are concrete types, so callers know whether their futures are `Send`")]
pub trait RebalanceListener {
    /// The member gives up partitions. Their offsets can still be committed: no other member gets them before this
    /// returns.
    async fn revoked(
        &mut self,
        _consumer: &mut GroupConsumer,
        _partitions: &[GroupTopicPartition],
    ) -> Result<(), Error> {
        Ok(())
    }

    /// The group has removed the member. Others may already read these partitions.
    async fn lost(&mut self, _partitions: &[GroupTopicPartition]) -> Result<(), Error> {
        Ok(())
    }

    /// The member has got partitions, and no record of them yet. It can seek or pause them.
    async fn assigned(
        &mut self,
        _consumer: &mut GroupConsumer,
        _partitions: &[GroupTopicPartition],
    ) -> Result<(), Error> {
        Ok(())
    }
}

impl GroupConsumer {
    /// As [`GroupConsumer::poll`], but passes changes of the member's partitions to `listener`: first those that it
    /// loses, then those that it gets. Such a poll returns no records.
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`], and those of the listener.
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
                // A commit of a removed member would fail for ever.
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

//! Ending a transaction in a partition, and waiting until readers get its records.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::marker::{Marker, MarkerReceipt};
use tidegate_model::verification::{KafkaProducer, VerificationGuard};
use tidegate_types::{LeaderEpoch, Offset, Outcome, ProducerEpoch};
use tokio::time::{Instant, timeout_at};

use super::mailbox::Message;
use super::{Partition, StableOffsetStall};
use crate::stored::append::{Acks, Append, AppendReply, DuplicateStatus, Payload};

/// How long commits wait for an older transaction. Most transactions end sooner.
const OLDER_WAIT: Duration = Duration::from_millis(50);

impl Partition {
    /// The pass of a producer in the current leader epoch.
    pub(crate) fn guard(&self, holder: &KafkaProducer) -> VerificationGuard {
        let epoch = self.epoch();
        self.guards.lock().take(holder, epoch)
    }

    /// Revokes the passes of a producer. Returns the first offset of its open transaction when all its batches are
    /// acknowledged.
    ///
    /// # Errors
    /// As [`Partition::end_transaction`].
    pub(crate) async fn revoke_guards(&self, producer: ProducerEpoch) -> Result<Option<Offset>, Error> {
        // This marker names no transaction, so it only waits.
        let first_offset = Some(Offset::MAX);
        let marker = Marker { producer, first_offset, outcome: Outcome::Abort, coordinator_epoch: LeaderEpoch::ZERO };
        self.end_transaction(marker, None).await?;

        let open = self.reader.open_transaction(producer.id).filter(|open| open.producer == producer);
        Ok(open.map(|open| open.first_offset))
    }

    /// Ends the transaction that `marker` names, and waits until that is acknowledged. Returns whether the last stable
    /// offset has reached `visible_at`.
    ///
    /// # Errors
    /// The errors of an append. The call can be repeated after each of them.
    pub(crate) async fn end_transaction(
        &self,
        marker: Marker,
        visible_at: Option<Offset>,
    ) -> Result<MarkerReceipt, Error> {
        self.guards.lock().revoke(marker.producer);

        let admitted = vec![self.markers.admit(1)?, self.context.appends.admit(1)?];
        let (reply, result) = AppendReply::new(Acks::All, admitted.into());
        let append = Append::new(Payload::Marker(marker), 0, reply);
        self.mailbox.send(Message::Append(append)).await.map_err(|_| Error::LeaderUnavailable)?;
        let receipt = result.await.unwrap_or(Err(Error::WriteTimeout))?;

        Ok(MarkerReceipt {
            has_ended: receipt.is_some_and(|receipt| receipt.origin == DuplicateStatus::Written),
            is_visible: self.until_stable(visible_at.unwrap_or(Offset::ZERO)).await,
        })
    }

    /// Returns false if an older transaction stays open. A long one delays only the first commits behind it.
    async fn until_stable(&self, wanted: Offset) -> bool {
        let mut offsets = self.watch();
        let start = Instant::now();
        loop {
            let last_stable = offsets.borrow_and_update().last_stable;
            if last_stable >= wanted {
                return true;
            }

            let deadline = self.stalled_since(last_stable, start) + OLDER_WAIT;
            if Instant::now() >= deadline || !matches!(timeout_at(deadline, offsets.changed()).await, Ok(Ok(()))) {
                return false;
            }
        }
    }

    /// When the first commit began to wait at this last stable offset. The caller began at `since`.
    fn stalled_since(&self, last_stable: Offset, since: Instant) -> Instant {
        let mut stall = self.stall.lock();
        stall.take_if(|known| known.last_stable != last_stable);
        stall.get_or_insert(StableOffsetStall { last_stable, since }).since.min(since)
    }
}

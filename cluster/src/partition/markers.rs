//! Writes a transaction's commit or abort marker to a partition, and waits until committed records become readable.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::marker::{Marker, MarkerReceipt};
use tidegate_model::verification::{KafkaProducer, VerificationGuard};
use tidegate_types::{LeaderEpoch, Offset, Outcome, ProducerEpoch};
use tokio::time::{Instant, timeout_at};

use super::mailbox::Message;
use super::{Partition, StableOffsetStall};
use crate::stored::append::{Acks, Append, AppendReply, DuplicateStatus, Payload};

/// How long a commit waits for its records to become readable while an older open transaction holds back the last
/// stable offset. After that, the commit succeeds but reports that its records are not visible yet.
const OLDER_WAIT: Duration = Duration::from_millis(50);

impl Partition {
    /// Returns a producer's verification guard (KIP-890) for the current leader epoch. The producer's transactional
    /// batches are written only while the guard is valid.
    pub(crate) fn guard(&self, holder: &KafkaProducer) -> VerificationGuard {
        let epoch = self.epoch();
        self.guards.lock().take(holder, epoch)
    }

    /// Revokes a producer's verification guards, which stops late writes. Waits until all the producer's batches are
    /// acknowledged, and returns the first offset of the producer's open transaction.
    ///
    /// # Errors
    /// As [`Partition::end_transaction`].
    pub(crate) async fn revoke_guards(&self, producer: ProducerEpoch) -> Result<Option<Offset>, Error> {
        // This marker matches no transaction, so it writes nothing and only waits for earlier appends.
        let first_offset = Some(Offset::MAX);
        let marker = Marker { producer, first_offset, outcome: Outcome::Abort, coordinator_epoch: LeaderEpoch::ZERO };
        self.end_transaction(marker, None).await?;

        let open = self.reader.open_transaction(producer.id).filter(|open| open.producer == producer);
        Ok(open.map(|open| open.first_offset))
    }

    /// Ends the transaction that `marker` names, and waits until the marker is acknowledged. Returns whether the last
    /// stable offset has reached `visible_at`.
    ///
    /// # Errors
    /// The errors of an append. The call can be repeated after each of them.
    pub(crate) async fn end_transaction(
        &self,
        marker: Marker,
        visible_at: Option<Offset>,
    ) -> Result<MarkerReceipt, Error> {
        self.guards.lock().revoke(marker.producer);

        let admitted = vec![self.limits().markers.admit(1)?, self.context.appends.admit(1)?];
        let (reply, result) = AppendReply::new(Acks::All, admitted.into());
        let append = Append::new(Payload::Marker(marker), 0, reply);
        self.mailbox.send(Message::Append(append.into()));
        let receipt = result.await.unwrap_or(Err(Error::WriteTimeout))?;

        Ok(MarkerReceipt {
            has_ended: receipt.is_some_and(|receipt| receipt.origin == DuplicateStatus::Written),
            is_visible: self.until_stable(visible_at.unwrap_or(Offset::ZERO)).await,
        })
    }

    /// Waits for the last stable offset to reach `wanted`, and returns whether it did. Gives up once an older open
    /// transaction has held that offset back for 50 ms. All commits share this timer, so later commits behind the same
    /// transaction do not wait again.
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

    /// Returns when commits first started waiting for the last stable offset to advance beyond `last_stable`. `since`
    /// is when the caller started waiting.
    fn stalled_since(&self, last_stable: Offset, since: Instant) -> Instant {
        let mut stall = self.stall.lock();
        stall.take_if(|known| known.last_stable != last_stable);
        stall.get_or_insert(StableOffsetStall { last_stable, since }).since.min(since)
    }
}

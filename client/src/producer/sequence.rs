//! Assigns a producer id, epoch and sequence number to each batch of one partition.
//!
//! ```text
//!   epoch 0:  [0..4][5..9][10..14]  [15..19] …      a batch keeps its numbers across retries
//!                     └ fails permanently: this leaves a gap, so the partition accepts no later batch
//!   epoch 1:              [0..4]    [5..9]   …      the later batches are renumbered in a new epoch
//!                                                   once they can no longer be written in the old one
//! ```
//!
//! **A batch is renumbered only if it was not written under its old numbers and never will be.** Otherwise it could be
//! written twice. Renumbering is safe if no request for the partition is in flight, and one of these is true:
//!
//! - Every attempt received a response, and none wrote the batch.
//! - The batch follows a batch that meets the first condition. A delayed copy of the later batch is rejected, at first
//!   because of the sequence gap and later because of the new epoch.
//! - The partition is missing earlier sequence numbers that can no longer arrive. Either a server rejected one of those
//!   records, or they were all acknowledged and then lost in a power failure.
//!
//! This assumes that a request does not arrive a second time after it was rejected, or after its node lost power.
//!
//! A batch that may have been written keeps its numbers until it is acknowledged or expires.
//!
//! No other batch is sent until the first batch of an epoch is acknowledged, because a partition that does not know the
//! producer accepts any sequence number. If the second batch arrived first, the first would be rejected as a
//! gap. Partitions also forget inactive producers, so the producer starts a new epoch for a partition that has
//! been idle for [`SILENCE_MAX`].

use std::collections::VecDeque;
use std::time::Duration;

use tidegate_types::producer_id::sequences_behind;
use tidegate_types::{ProducerSequence, SideEffects};

use super::batch::{Batch, BatchPosition, InFlightBatch};
use crate::identity::ProducerIdentity;

/// The producer starts a new epoch for a partition after this long without an acknowledgement, because partitions
/// forget idle producers (after a day, by default).
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(5 * 60);

#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// The producer id, epoch and sequence for the next new batch; `None` until there is a producer id.
    next: Option<ProducerSequence>,
    /// The last producer id that the producer stopped using for this partition. An id is retired when it is fenced, is
    /// unknown to the cluster, or has no epochs left.
    retired_id: Option<i64>,
    /// When a batch of this producer epoch was last acknowledged. While this is `None`, the partition's leader may not
    /// know the epoch yet.
    acknowledged_at: Option<Duration>,
    /// The first batch that failed in this producer epoch. Its sequence numbers may never have reached the partition,
    /// which would leave a gap.
    first_failed: Option<BatchPosition>,
    /// The first batch that failed and was certainly not written. No later batch of this epoch can be written, because
    /// the partition rejects a gap in the sequence numbers.
    first_unwritten: Option<BatchPosition>,
    /// The position, in send order, of the first record that a server has rejected in this producer epoch. The record
    /// may nevertheless be in the log, if a different server accepted the same record in an earlier request.
    refused: Option<BatchPosition>,
    /// Whether the producer id is unusable, because another producer has fenced it or the cluster does not know it.
    is_id_lost: bool,
}

impl Sequence {
    /// Whether a retry of the batch must reuse its producer id, epoch and sequence number.
    ///
    /// A retry normally does. After an earlier batch has failed, later batches get new numbers to close the sequence
    /// gap. A batch that may already be written keeps its numbers even then, so that the partition can detect the
    /// duplicate.
    fn keeps(&self, batch: &Batch) -> bool {
        let position = batch.position();
        let is_before = self.first_failed.is_none_or(|failed| position < failed);
        let is_uncertain = batch.deliveries.side_effects() == SideEffects::Possible
            && self.first_unwritten.is_none_or(|unwritten| position <= unwritten);
        batch.producer.is_some() && (is_before || is_uncertain)
    }

    /// Whether the batch `next` can be sent while other batches are in flight. Pass `None` for the batch that is still
    /// collecting records.
    pub(super) fn may_send(&self, next: Option<&Batch>, in_flight: &[InFlightBatch]) -> bool {
        if in_flight.is_empty() {
            return true;
        }
        let is_in_order = match next {
            Some(batch) if self.keeps(batch) => {
                !batch.waits_for_earlier || in_flight.iter().all(|other| other.position > batch.position())
            }
            _ => self.first_failed.is_none(),
        };
        self.acknowledged_at.is_some() && is_in_order
    }

    /// Prepares the partition's sequence numbers for the next batch, and returns whether a producer id is needed.
    ///
    /// A new producer epoch starts after a failed batch, or after `SILENCE_MAX` without an acknowledgement. The new
    /// epoch is postponed, and `false` is returned, while a batch is in flight or must be retried with its old sequence
    /// number.
    pub(super) fn prepare(&mut self, now: Duration, in_flight: &[InFlightBatch], sealed: &mut VecDeque<Batch>) -> bool {
        // Once the partition has seen a new epoch, it rejects any batch of the old epoch that is still in flight.
        if !in_flight.is_empty() || sealed.front().is_some_and(|batch| self.keeps(batch)) {
            return false;
        }
        let is_silent = self.acknowledged_at.is_some_and(|at| at.saturating_add(SILENCE_MAX) <= now);
        if self.first_failed.is_some() || is_silent {
            self.start_epoch();
            for batch in sealed.iter_mut().filter(|batch| batch.producer.is_some()) {
                batch.producer = None;
                batch.waits_for_earlier = false;
                batch.deliveries.set_side_effects(SideEffects::None);
            }
        }
        self.next.is_none()
    }

    fn start_epoch(&mut self) {
        self.first_failed = None;
        self.first_unwritten = None;
        self.refused = None;
        self.acknowledged_at = None;
        let is_id_lost = std::mem::take(&mut self.is_id_lost);
        let Some(last) = self.next else { return };
        match last.epoch.checked_add(1).filter(|_| !is_id_lost) {
            Some(epoch) => self.next = Some(ProducerSequence { epoch, sequence: 0, ..last }),
            None => (self.next, self.retired_id) = (None, Some(last.id)),
        }
    }

    /// The last producer id that the producer stopped using for this partition. An id is retired when it is fenced, is
    /// unknown to the cluster, or has no epochs left.
    pub(super) fn retired_id(&self) -> Option<i64> {
        self.retired_id
    }

    /// Restarts the partition's sequence numbers under a new producer id.
    pub(super) fn begin(&mut self, identity: ProducerIdentity) {
        self.next = Some(ProducerSequence { id: identity.producer_id, epoch: identity.epoch, sequence: 0 });
    }

    /// Allocates sequence numbers for a new batch of `records` records.
    pub(super) fn take(&mut self, records: u32) -> Option<ProducerSequence> {
        let producer = self.next?;
        self.next = Some(producer.advanced_by(records));
        Some(producer)
    }

    pub(super) fn acknowledged(&mut self, now: Duration) {
        self.acknowledged_at = Some(now);
    }

    /// Notes that the batch at `position` will not be resent with its current sequence number. `side_effects` says
    /// whether it may have been written.
    pub(super) fn failed(&mut self, position: BatchPosition, side_effects: SideEffects) {
        self.first_failed = first(self.first_failed, position);
        if side_effects == SideEffects::None {
            self.first_unwritten = first(self.first_unwritten, position);
        }
    }

    /// Notes that a server has rejected the record at `position`.
    pub(super) fn refused(&mut self, position: BatchPosition) {
        self.refused = first(self.refused, position);
    }

    /// Whether a batch that was rejected for a sequence gap can never be written with its current sequence number, so
    /// that it is safe to resend the batch with a new number. Call this only after all earlier batches have completed.
    /// `expected` is the sequence number that the partition expects.
    pub(super) fn can_never_be_written(&self, batch: &Batch, expected: Option<i32>) -> bool {
        let position = batch.position();
        // If the partition expects a higher sequence number, the first batch that it accepted came after this one. The
        // batches that it already has must not be renumbered.
        let missing =
            expected.zip(batch.producer).and_then(|(expected, producer)| sequences_behind(expected, producer.sequence));
        let is_lost =
            missing.is_some_and(|records| records > 0) && self.first_failed.is_none_or(|failed| position < failed);
        is_lost
            || batch.deliveries.side_effects() == SideEffects::None
            || self.refused.is_some_and(|refused| refused < position)
    }

    /// Marks the producer id as unusable.
    pub(super) fn lose_id(&mut self) {
        self.is_id_lost = true;
    }
}

fn first(known: Option<BatchPosition>, position: BatchPosition) -> Option<BatchPosition> {
    Some(known.map_or(position, |known| known.min(position)))
}

#[cfg(test)]
mod tests {
    use super::super::batch::OpenBatch;
    use super::*;
    use crate::record::NewRecord;

    fn position_of(batch_id: u64, first_record: u32) -> BatchPosition {
        BatchPosition { batch_id, first_record }
    }

    fn started(epoch: i16) -> Sequence {
        let mut sequence = Sequence::default();
        sequence.begin(ProducerIdentity { producer_id: 9, epoch });
        sequence
    }

    /// A batch of one record that has been sent.
    fn batch(id: u64, side_effects: SideEffects) -> Batch {
        let mut open = OpenBatch::new(0, Duration::ZERO);
        open.push(&NewRecord::text("x"), 1, 1).unwrap();
        let mut batch = open.seal(id);
        batch.producer = Some(ProducerSequence { id: 9, epoch: 0, sequence: i32::try_from(id).unwrap() });
        batch.deliveries.set_side_effects(side_effects);
        batch
    }

    /// After a failed batch that may have been written, batches with an unknown outcome keep their sequence numbers.
    /// All others are renumbered, but only when nothing is in flight.
    #[test]
    fn uncertain_batches_keep_their_sequences() {
        use SideEffects::{None as Certain, Possible};
        let sequences = |sealed: &VecDeque<Batch>| {
            sealed.iter().map(|batch| batch.producer.map(|producer| producer.sequence)).collect::<Vec<_>>()
        };
        let waiting = || VecDeque::from([batch(2, Possible), batch(3, Certain), batch(4, Possible)]);
        let in_flight = [InFlightBatch { send_order: 0, position: position_of(2, 0) }];
        for failure in [Possible, Certain] {
            let mut sequence = started(0);
            let mut sealed = waiting();
            sequence.acknowledged(Duration::ZERO);
            assert!(sequence.may_send(sealed.front(), &in_flight));
            sequence.failed(position_of(1, 0), failure);
            if failure == Possible {
                assert!(
                    sequence.may_send(sealed.front(), &[InFlightBatch { send_order: 9, position: position_of(9, 0) }])
                );
                assert!(!sequence.prepare(Duration::ZERO, &[], &mut sealed));
                assert_eq!(sequences(&sealed), [Some(2), Some(3), Some(4)]);
                sealed.pop_front();
            }
            assert!(!sequence.may_send(sealed.front(), &in_flight) && !sequence.may_send(None, &in_flight));
            assert!(sequence.may_send(sealed.front(), &[]) && !sequence.prepare(Duration::ZERO, &[], &mut sealed));
            assert!(
                sealed.iter().all(|batch| batch.producer.is_none() && batch.deliveries.side_effects() == Certain),
                "{failure:?}"
            );
            assert_eq!(sequence.take(1), Some(ProducerSequence { id: 9, epoch: 1, sequence: 0 }));
            assert!(!sequence.may_send(None, &in_flight), "the first batch of an epoch is sent alone");
        }
    }

    /// Sequences count records, and wrap around after 2^31 - 1.
    #[test]
    fn sequences_wrap_around() {
        let mut sequence = started(0);
        let mut take = |records| sequence.take(records).unwrap().sequence;
        let most = i32::MAX.unsigned_abs();
        assert_eq!([take(3), take(most - 5), take(4), take(10), take(1)], [0, 3, i32::MAX - 2, 1, 11]);
    }

    /// After a gap, a batch can never be written if all its attempts were rejected, or if an earlier record of the same
    /// epoch was rejected.
    #[test]
    fn gap_behind_a_refused_record() {
        use SideEffects::{None as Certain, Possible};
        let mut sequence = started(0);
        assert_eq!(
            [Certain, Possible].map(|doubt| sequence.can_never_be_written(&batch(5, doubt), None)),
            [true, false]
        );
        for position in [position_of(4, 7), position_of(6, 0)] {
            sequence.refused(position);
            sequence.failed(position, Possible);
        }
        assert_eq!(
            [3, 4, 5, 6].map(|id| sequence.can_never_be_written(&batch(id, Possible), None)),
            [false, false, true, true]
        );
        assert!(!sequence.prepare(Duration::ZERO, &[], &mut VecDeque::new()));
        assert!(!sequence.can_never_be_written(&batch(7, Possible), None));
    }

    /// If the partition has lost acknowledged records, the batches after them can never be written. This does not hold
    /// if the partition expects a higher sequence number, or if an earlier batch may still arrive.
    #[test]
    fn gap_of_acknowledged_records() {
        let mut sequence = started(0);
        let can_never_be_written = |sequence: &Sequence| {
            [Some(0), Some(4), Some(5), Some(6), None]
                .map(|expected| sequence.can_never_be_written(&batch(5, SideEffects::Possible), expected))
        };
        assert_eq!(can_never_be_written(&sequence), [true, true, false, false, false]);
        sequence.failed(position_of(6, 0), SideEffects::Possible);
        assert_eq!(can_never_be_written(&sequence), [true, true, false, false, false]);
        sequence.failed(position_of(3, 0), SideEffects::Possible);
        assert_eq!(can_never_be_written(&sequence), [false; 5]);
    }

    /// Each failure starts a new epoch. After the last epoch, or if another producer has fenced the id, a new id is
    /// needed.
    #[test]
    fn new_epochs_and_ids() {
        let mut sequence = started(i16::MAX - 1);
        let mut fail = || {
            sequence.acknowledged(Duration::ZERO);
            sequence.failed(position_of(1, 0), SideEffects::Possible);
            let lacks_id = sequence.prepare(Duration::ZERO, &[], &mut VecDeque::new());
            assert!(sequence.may_send(None, &[]));
            (lacks_id, sequence.retired_id())
        };
        assert_eq!([fail(), fail()], [(false, None), (true, Some(9))]);
        let mut fenced = started(0);
        fenced.failed(position_of(1, 0), SideEffects::None);
        fenced.lose_id();
        assert!(fenced.prepare(Duration::ZERO, &[], &mut VecDeque::new()));
        fenced.begin(ProducerIdentity { producer_id: 10, epoch: 0 });
        assert_eq!(fenced.take(1), Some(ProducerSequence { id: 10, epoch: 0, sequence: 0 }));
    }

    /// A long idle period ends the epoch, but not while a batch is in flight.
    #[test]
    fn silence_ends_the_epoch() {
        let mut sequence = started(0);
        sequence.take(5);
        sequence.acknowledged(Duration::from_secs(7));
        let mut next = |at, in_flight: &[InFlightBatch]| {
            assert!(!sequence.prepare(Duration::from_secs(at), in_flight, &mut VecDeque::new()));
            sequence.take(1).map(|producer| (producer.epoch, producer.sequence))
        };
        assert_eq!(next(306, &[]), Some((0, 5)));
        assert_eq!(next(308, &[InFlightBatch { send_order: 0, position: position_of(1, 0) }]), Some((0, 6)));
        assert_eq!(next(308, &[]), Some((1, 0)));
    }
}

//! The leader's validation of transactional batches, transaction markers and conditional appends. Each check sees the
//! producer state after all preceding appends.

use tidegate_model::error::{Error, TransactionError};
use tidegate_model::marker::Marker;
use tidegate_model::verification::VerificationGuard;
use tidegate_storage::DuplicateCheck;
use tidegate_storage::producer_state::PlannedState;
use tidegate_types::{LeaderEpoch, Offset, ProducerSequence, RecordBatch};

use crate::stored::append::{Append, Payload};

/// Checks the transaction rules and the expected offset of an append that is not a duplicate.
pub(super) fn check(
    append: &Append,
    state: &PlannedState<'_>,
    deleted_end: Offset,
    log_end: Offset,
    epoch: Option<LeaderEpoch>,
) -> Result<(), Error> {
    // The verification guard is stale. The client retries the batch, which is then verified with the coordinator again.
    if append.guard.as_ref().is_some_and(|guard| !guard.is_valid() || Some(guard.leader_epoch()) != epoch) {
        return Err(Error::Transaction(TransactionError::Conflict));
    }
    // Copied batches may skip offsets, and a follower accepts no gap after an open transaction.
    if append.payload.as_ref().and_then(Payload::required_offset).is_some() && state.has_other_open(None) {
        return Err(Error::Transaction(TransactionError::Conflict));
    }

    let producer = append.transactional_batch().and_then(RecordBatch::producer);
    if let Some(producer) = producer {
        check_batch(producer, append.guard.as_ref(), state)?;
    }
    if let Some(expected) = append.conditions.expected_offset {
        check_condition(expected, producer.map(|producer| producer.id), state, deleted_end, log_end)
            .map_err(Error::Transaction)?;
    }
    Ok(())
}

/// Checks a transactional append that looks like a duplicate of the records at `offset`, and rejects it unless those
/// records belong to the producer's open transaction. They can belong to an earlier transaction if the client reuses
/// sequence numbers after a lost response. Acknowledging the append as a duplicate would then let the client commit
/// without its new records.
pub(super) fn check_duplicate(append: &Append, offset: Offset, state: &PlannedState<'_>) -> Result<(), Error> {
    let Some((guard, &(producer, _))) = append.guard.as_ref().zip(append.sequences.first()) else { return Ok(()) };
    if state.open(producer.id).is_some_and(|open| open.first_offset <= offset) {
        return Ok(());
    }

    // No duplicate has `u32::MAX` records, so this check returns the next expected sequence.
    Err(match state.check(producer, u32::MAX) {
        DuplicateCheck::Gap { expected } if guard.is_valid() => {
            Error::SequenceGap { expected, received: producer.sequence }
        }
        _ => Error::Transaction(TransactionError::Conflict),
    })
}

fn check_batch(
    producer: ProducerSequence,
    guard: Option<&VerificationGuard>,
    state: &PlannedState<'_>,
) -> Result<(), Error> {
    // The partition may have forgotten a producer that keeps its epoch.
    let goes_on =
        |guard: &VerificationGuard| guard.holder().keeps_epoch || state.check(producer, 1) == DuplicateCheck::New;
    match state.open(producer.id) {
        // A log has one transaction for each producer id, so one marker would end both.
        Some(open) if open.producer.epoch != producer.epoch => Err(Error::Transaction(TransactionError::Conflict)),
        None if guard.is_some_and(goes_on) => Ok(()),
        // The earlier batches were lost or aborted, so a commit would cover only part of the transaction.
        None if producer.sequence > 0 => Err(Error::SequenceGap { expected: 0, received: producer.sequence }),
        _ => Ok(()),
    }
}

/// Checks a conditional append's expected offset. `own_id` is the producer id of the append's transaction, whose
/// earlier records are treated as committed.
fn check_condition(
    expected: Offset,
    own_id: Option<i64>,
    state: &PlannedState<'_>,
    deleted_end: Offset,
    log_end: Offset,
) -> Result<(), TransactionError> {
    let own_end = own_id.and_then(|id| state.open(id)).map_or(Offset::ZERO, |own| own.records_end);
    // Deleted records count, because the writer may not have seen them.
    let records_end = state.records_end().max(own_end).max(deleted_end.min(log_end));

    if !(records_end..=log_end).contains(&expected) {
        return Err(TransactionError::ConditionFailed { expected, records_end });
    }
    if state.has_other_open(own_id) { Err(TransactionError::Conflict) } else { Ok(()) }
}

/// Builds the control batch for a commit or abort marker; `None` unless the transaction is open. The control batch gets
/// the timestamp of the transaction's last batch, so that the marker never raises the log's largest timestamp.
pub(super) fn marker_batch(marker: Marker, state: &PlannedState<'_>) -> Option<RecordBatch> {
    let open = state.open(marker.producer.id).filter(|open| marker.ends(open.producer, open.first_offset))?;
    Some(RecordBatch::marker(marker.written_as(), marker.outcome, marker.coordinator_epoch, open.max_timestamp))
}

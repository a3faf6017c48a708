//! Waits for the result of a submitted produce request, whose records are either being written or, for a possible
//! retry, being looked up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tidegate_model::error::{Error, KeyError, TransactionError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_types::{Offset, PartitionIndex, ProducerSequence};
use tokio::time::{Instant, timeout_at};

use super::error::{PartialWrite, ProduceError};
use super::response::{PartitionResult, ProduceResponse, RecordPlacement};
use crate::broker::Broker;
use crate::forward::PartitionCall;
use crate::stored::append::{Acks, AppendReceipt, BatchSequences, PendingAppend};

/// A submitted produce request. Its writes run to completion whether or not the result is awaited.
#[derive(Debug)]
#[must_use = "the result of a produce has to be awaited, also with `Acks::None`"]
pub struct PendingProduce {
    pub(super) acks: Acks,
    pub(super) state: State,
    pub(super) records: Vec<RecordPlacement>,
    pub(super) next_sequence: Option<i32>,
    pub(super) is_keyed: bool,
    pub(super) leader_check: Option<Box<LeaderCheck>>,
}

/// Checks whether a rejection came from a leader that has already been replaced. Such a leader lacks its successor's
/// records, so it can wrongly report a sequence gap or an `expected_offset` mismatch. A wrong error of these kinds must
/// not reach the client, because clients do not retry after them.
#[derive(Debug)]
pub(super) struct LeaderCheck {
    pub(super) broker: Broker,
    /// The topic, with its leader epochs, from before the request was submitted.
    pub(super) topic: Arc<Topic>,
    /// The producer sequences of an idempotent request with `expected_offset`. If an earlier attempt was written, the
    /// retry no longer meets the condition. The sequences are used to look for such an attempt on the current leader.
    pub(super) sequences: Option<BatchSequences>,
    pub(super) producer: Option<ProducerSequence>,
}

impl LeaderCheck {
    /// Double-checks a sequence gap or a failed `expected_offset` condition against the current metadata. If the
    /// condition failed because an earlier attempt wrote the records, returns that attempt's result. If the rejection
    /// may have come from a replaced leader, returns a retryable error. Otherwise returns `results` unchanged.
    async fn verify(self, results: PartitionResults, deadline: Instant) -> Result<PartitionResults, Error> {
        let [(partition, Err(error))] = &results[..] else { return Ok(results) };
        let is_ahead_of_log = match error {
            Error::SequenceGap { .. } => true,
            Error::OffsetMismatch { expected, end }
            | Error::Transaction(TransactionError::ConditionFailed { expected, records_end: end }) => expected > end,
            // A key's end only rises, unless the key is deleted.
            Error::Key(KeyError::Changed { expected, key_end, .. }) => expected > key_end || *expected == Offset::ZERO,
            _ => return Ok(results),
        };
        if !is_ahead_of_log && self.sequences.is_none() {
            return Ok(results);
        }
        if !matches!(timeout_at(deadline, self.broker.quorum().barrier()).await, Ok(Ok(_))) {
            return Err(Error::LeaderUnavailable);
        }

        let of = PartitionRef::new(&self.topic, *partition);
        if let Some(sequences) = self.sequences.filter(|_| matches!(error, Error::Transaction(_) | Error::Key(_))) {
            let found = search(&self.broker, vec![(of.clone(), sequences)], deadline).await;
            if !matches!(found[..], [(_, Err(Error::NotWritten))]) {
                return Ok(found);
            }
        }

        let epoch_before = self.topic.partition(*partition).map(|state| state.leader_epoch);
        let has_changed = epoch_before != Some(self.broker.leaders().of(&of)?.epoch);
        if !(is_ahead_of_log && has_changed) {
            return Ok(results);
        }

        // A gap is real if the current leader lacks the missing record too.
        if let (Error::SequenceGap { expected, .. }, Some(producer)) = (error, self.producer) {
            let missing = vec![(ProducerSequence { sequence: *expected, ..producer }, 1)];
            if let [(_, Err(Error::NotWritten))] = search(&self.broker, vec![(of, missing)], deadline).await[..] {
                return Ok(results);
            }
        }
        Err(Error::LeaderUnavailable)
    }
}

/// The identifier that a client must send again with a retry, so that the records are not written twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryBy {
    /// The `Idempotency-Key`.
    Key,
    /// The producer's epoch and sequence.
    Sequence,
}

/// Whether a submitted request's records are being written or only looked up.
#[derive(Debug)]
pub(super) enum State {
    /// The partitions are writing the records.
    Writing(Vec<(PartitionIndex, PendingAppend)>),
    /// The request failed validation, but may be a retry of a write that was valid earlier. The partitions are searched
    /// for that write, and nothing new is written.
    Searching {
        broker: Broker,
        /// The partitions to ask, each with the producer sequences of the batches to look for.
        partitions: Vec<(PartitionRef, BatchSequences)>,
        /// The validation error to return if no partition has the records.
        refusal: Box<ProduceError>,
    },
}

impl PendingProduce {
    /// How the client can retry without creating duplicates; `None` if it cannot.
    pub fn retry_by(&self) -> Option<RetryBy> {
        if self.is_keyed { Some(RetryBy::Key) } else { self.next_sequence.map(|_| RetryBy::Sequence) }
    }

    /// Waits up to `timeout` for the acknowledgement.
    ///
    /// # Errors
    /// [`ProduceError::Refused`] if all partitions failed for the same reason, and [`ProduceError::Partial`] for any
    /// other mix of failures. An invalid request that was not written before gets its validation error.
    pub async fn wait(self, timeout: Duration) -> Result<ProduceResponse, ProduceError> {
        let deadline = Instant::now() + timeout;
        let partitions = match self.state {
            State::Writing(appends) if self.acks == Acks::None => {
                let unconfirmed = |(partition, append): (PartitionIndex, PendingAppend)| {
                    append.detach();
                    PartitionResult { partition, receipt: None, timestamps: BTreeMap::new() }
                };
                let partitions = appends.into_iter().map(unconfirmed).collect();
                return Ok(ProduceResponse { partitions, records: self.records, next_sequence: self.next_sequence });
            }
            State::Writing(appends) => {
                let mut results = Vec::with_capacity(appends.len());
                for (partition, append) in appends {
                    let result = append.wait(deadline.saturating_duration_since(Instant::now())).await;
                    // The leadership has moved while the append was queued. A retry is forwarded.
                    let is_moved = matches!(result, Err(Error::NotLeader { .. }));
                    results.push((partition, if is_moved { Err(Error::LeaderUnavailable) } else { result }));
                }
                match self.leader_check.filter(|_| matches!(results[..], [(_, Err(_))])) {
                    Some(check) => Box::pin(check.verify(results, deadline)).await?,
                    None => results,
                }
            }
            State::Searching { broker, partitions, refusal } => {
                let results = Box::pin(search(&broker, partitions, deadline)).await;
                if results.iter().all(|(_, result)| matches!(result, Err(Error::NotWritten))) {
                    return Err(*refusal);
                }
                results
            }
        };
        let receipts = all_receipts(partitions, &self.records)?;
        let result =
            |(partition, receipt)| PartitionResult { partition, receipt: Some(receipt), timestamps: BTreeMap::new() };
        let partitions = receipts.into_iter().map(result).collect();
        Ok(ProduceResponse { partitions, records: self.records, next_sequence: self.next_sequence })
    }
}

type PartitionResults = Vec<(PartitionIndex, Result<AppendReceipt, Error>)>;

/// Asks each partition whether it already has the records. If not, its result is [`Error::NotWritten`].
async fn search(
    broker: &Broker,
    partitions: Vec<(PartitionRef, BatchSequences)>,
    deadline: Instant,
) -> PartitionResults {
    let searches = partitions.into_iter().map(|(partition, sequences)| async move {
        let found = broker.leaders().call::<Option<AppendReceipt>>(
            &partition,
            PartitionCall::Lookup { of: partition.clone(), sequences },
            false,
        );
        let found = timeout_at(deadline, found).await.unwrap_or(Err(Error::WriteTimeout));
        (partition.partition, found.and_then(|receipt| receipt.ok_or(Error::NotWritten)))
    });
    join_all(searches).await
}

/// Returns each partition's append result if all succeeded, and otherwise the request's error.
fn all_receipts(
    results: PartitionResults,
    records: &[RecordPlacement],
) -> Result<Vec<(PartitionIndex, AppendReceipt)>, ProduceError> {
    let mut errors = results.iter().filter_map(|(_, result)| result.as_ref().err());
    let Some(first) = errors.next() else {
        return Ok(results.into_iter().filter_map(|(partition, result)| Some((partition, result.ok()?))).collect());
    };
    if results.iter().all(|(_, result)| result.as_ref().is_err_and(|error| error.code() == first.code())) {
        return Err(ProduceError::Refused(first.clone()));
    }
    Err(ProduceError::Partial(PartialWrite { records: records.to_vec(), partitions: results }))
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;
    use tidegate_types::topic_config::Durability;

    use super::*;
    use crate::stored::append::DuplicateStatus;

    /// A failure that all partitions share is returned as itself. Otherwise the result of each partition is returned.
    #[test]
    fn shared_failures_are_returned_as_themselves() {
        let written = AppendReceipt {
            base_offset: Offset::ZERO,
            last_offset: Offset::ZERO,
            append_time: None,
            durability: Durability::Fsync,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        };
        let code = |results: &[Result<AppendReceipt, Error>]| {
            let results = (0..).map(PartitionIndex::new).zip(results.iter().cloned()).collect();
            all_receipts(results, &[]).map(|receipts| receipts.len()).map_err(|error| error.code())
        };
        assert_eq!(code(&[Ok(written), Ok(written)]), Ok(2));
        assert_eq!(code(&[Err(Error::WriteTimeout), Err(Error::WriteOutcomeUnknown)]), Err(ErrorCode::WriteTimeout));
        assert_eq!(code(&[Ok(written), Err(Error::WriteTimeout)]), Err(ErrorCode::PartialWrite));
        assert_eq!(code(&[Err(Error::Draining), Err(Error::WriteTimeout)]), Err(ErrorCode::PartialWrite));
    }
}

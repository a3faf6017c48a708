//! Encodes a state machine's records as record batches, and replays stored batches into the state machine.

use tidegate_model::error::Error;
use tidegate_types::limits::{BATCH_BYTES_MAX, BATCH_HEADER_BYTES};
use tidegate_types::{BatchBuilder, Encoding, Limits, RecordBatch, RecordSetBuilder, StoredBatch};

use super::machine::{BatchKind, CallBatch, StateMachine};

/// The maximum size of a record batch that a coordinator writes, not counting the key of its last record. The records
/// of any single client request fit in one batch, so after a crash the log contains either all of them or none.
const BATCH_BYTES: usize = BATCH_BYTES_MAX - (1 << 20);

/// Encodes the log records that a coordinator has produced, in order, into as few record batches as possible.
pub fn encode<M: StateMachine>(batch: &CallBatch<M::Record>, limits: &Limits) -> Result<Vec<RecordBatch>, Error> {
    let mut batches = Vec::new();
    let mut rest = batch.records.as_slice();
    while let Some((first, others)) = rest.split_first() {
        let kind = M::batch_kind(first);
        if let BatchKind::Marker { marker, timestamp } = kind {
            batches.push(RecordBatch::marker(marker.written_as(), marker.outcome, marker.coordinator_epoch, timestamp));
            rest = others;
            continue;
        }

        let alike = rest.iter().take_while(|record| M::batch_kind(record) == kind);
        let mut set = RecordSetBuilder::with_capacity(limits, alike.clone().count(), 256);
        for record in alike {
            let (key, value) = M::encode(record);
            let bytes = BATCH_HEADER_BYTES + set.bytes() + value.as_ref().map_or(0, Vec::len);
            if kind == BatchKind::Plain && !set.is_empty() && bytes >= BATCH_BYTES {
                break;
            }
            set.push(batch.wall, Encoding::Unknown, Some(&key), value.as_deref(), std::iter::empty())
                .map_err(|error| Error::Internal(format!("a coordinator's record is too large: {error}")))?;
        }
        let set = set.finish();
        rest = &rest[set.len()..];

        let mut builder = BatchBuilder::with_capacity(set.bytes());
        builder.push(&set);
        batches.push(match kind {
            BatchKind::Transactional(producer_sequence) => builder.finish_transactional(producer_sequence),
            _ => builder.finish(),
        });
    }
    Ok(batches)
}

/// Applies one record batch from the coordinator's log to `machine`.
///
/// `is_stable` means that the batch is below the last stable offset and was not aborted. Such a batch is applied as
/// committed without waiting for its transaction's commit marker, because compaction may remove the marker before the
/// replay reaches it.
pub fn replay<M: StateMachine>(machine: &mut M, batch: &StoredBatch, is_stable: bool) -> Result<(), Error> {
    let is_committed = is_stable && batch.header.is_transactional() && !batch.header.is_control();
    let header = if is_committed { batch.without_transaction().header } else { batch.header };

    for record in &batch.records()? {
        let record = record?;
        let unreadable = |error| Error::Internal(format!("the record at offset {}: {error}", record.offset));
        machine.replay(&header, &record).map_err(unreadable)?;
    }
    Ok(())
}

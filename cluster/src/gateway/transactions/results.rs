//! Encodes a step's results, which the coordinator keeps in order to respond to a retry. This JSON is stored in
//! `__transaction_state`, so its format must never change.
//!
//! Each part is a list of runs. A run, `[partition, offset, timestamp, records]`, covers records that are consecutive
//! in the request and in one partition, and share a timestamp. The offset is relative to the end of the partition's
//! previous run, and the timestamp is relative to the previous run.

use std::collections::BTreeMap;

use tidegate_model::error::Error;
use tidegate_types::topic_config::Durability;
use tidegate_types::{Offset, PartitionIndex, Timestamp};

use crate::gateway::produce::response::{PartitionResult, ProduceResponse, RecordPlacement};
use crate::stored::append::{AppendReceipt, DuplicateStatus};

type Run = (PartitionIndex, Offset, i64, u16);

pub(super) fn encode(produced: &[ProduceResponse]) -> String {
    serde_json::to_string(&Vec::from_iter(produced.iter().map(runs_of))).unwrap_or_default()
}

fn runs_of(part: &ProduceResponse) -> Vec<Run> {
    let mut runs = Vec::new();
    let mut is_begun = vec![false; part.partitions.len()];
    let mut last_timestamp = 0_i64;
    for run in part.records.chunk_by(PartialEq::eq).flat_map(|run| run.chunks(u16::MAX.into())) {
        let RecordPlacement { part: place, timestamp } = run[0];
        let PartitionResult { partition, receipt: Some(receipt), .. } = part.partitions[place] else { continue };
        let offset = if std::mem::replace(&mut is_begun[place], true) { Offset::ZERO } else { receipt.base_offset };
        let timestamp = receipt.append_time.map_or(timestamp, Timestamp::millis);

        let records = u16::try_from(run.len()).unwrap_or(u16::MAX);
        runs.push((partition, offset, timestamp.wrapping_sub(last_timestamp), records));
        last_timestamp = timestamp;
    }
    runs
}

pub(super) fn decode(results: &str, durability: Durability) -> Result<Vec<ProduceResponse>, Error> {
    let parts: Vec<Vec<Run>> = serde_json::from_str(results)
        .map_err(|error| Error::Internal(format!("the stored results of a transaction cannot be read: {error}")))?;
    Ok(parts.into_iter().map(|runs| part_of(runs, durability)).collect())
}

fn part_of(runs: Vec<Run>, durability: Durability) -> ProduceResponse {
    let mut part = ProduceResponse::default();
    let mut places = BTreeMap::new();
    let mut timestamp = 0_i64;
    for (partition, offset, later, records) in runs {
        let place = *places.entry(partition).or_insert(part.partitions.len());
        if place == part.partitions.len() {
            part.partitions.push(PartitionResult { partition, receipt: None, timestamps: BTreeMap::new() });
        }

        let receipt = &mut part.partitions[place].receipt;
        let first = receipt.map_or(offset, |before| before.last_offset.next());
        *receipt = Some(AppendReceipt {
            base_offset: receipt.map_or(first, |before| before.base_offset),
            last_offset: first.checked_add(records.into()).unwrap_or(Offset::MAX).saturating_sub(1),
            append_time: None,
            durability,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        });

        timestamp = timestamp.wrapping_add(later);
        part.records.extend(std::iter::repeat_n(RecordPlacement { part: place, timestamp }, records.into()));
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The records of the first part go to the partitions 3, 3, 0 and 3.
    #[test]
    fn results_keep_their_text() {
        let text = "[[[3,40,1000,2],[0,7,0,1],[3,0,-5,1]],[[1,0,9,1]]]";
        let parts = decode(text, Durability::Fsync).unwrap();
        let receipt = parts[0].partitions[0].receipt.unwrap();
        let records = Vec::from_iter(parts[0].records.iter().map(|record| (record.part, record.timestamp)));

        assert_eq!((receipt.base_offset.get(), receipt.last_offset.get()), (40, 42));
        assert_eq!(records, [(0, 1000), (0, 1000), (1, 1000), (0, 995)]);
        assert_eq!(encode(&parts), text);
    }
}

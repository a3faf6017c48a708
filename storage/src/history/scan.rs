//! Reads and validates records as a client would, for the crash tests.

use bytes::Bytes;
use tidegate_types::batch::StoredBatches;

use super::model::ReadRecord;
use super::{ensure, offset};
use crate::{LogReader, ReadMode, ReadResult};

/// Reads all records from `start` to `end`, and follows the returned offsets as a client does.
pub(super) fn scan(reader: &LogReader, start: u64, end: u64, max_bytes: usize) -> Result<Vec<ReadRecord>, String> {
    let mut next = start;
    let mut all = Vec::new();
    while next < end {
        let result =
            reader.read(offset(next), offset(end), max_bytes, ReadMode::Blocking).map_err(|error| error.to_string())?;
        let ReadResult::Batches { bytes, next_offset } = result else {
            return Err(format!("no batches at {next}: {result:?}"));
        };
        ensure!(next_offset.get() > next, "a read at {next} below {end} makes no progress");
        all.extend(records(bytes)?.into_iter().filter(|record| record.offset >= next));
        next = next_offset.get();
    }
    ensure!(next == end.max(start), "reading from {start} ends at {next}, not at {end}");
    Ok(all)
}

/// The records of some batches, checked as a client checks them.
pub(super) fn records(bytes: Bytes) -> Result<Vec<ReadRecord>, String> {
    let mut all = Vec::new();
    for batch in StoredBatches::new(bytes) {
        let batch = batch.map_err(|error| error.to_string())?;
        batch.verify().map_err(|error| error.to_string())?;
        for record in &batch.records().map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            all.push(ReadRecord {
                offset: record.offset.get(),
                timestamp: record.timestamp.millis(),
                key: record.key.map(|key| key[0]),
                value: record.value.map(|value| String::from_utf8_lossy(value).into_owned()),
                epoch: batch.header.leader_epoch,
            });
        }
    }
    Ok(all)
}

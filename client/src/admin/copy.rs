//! Writes stored batches at their own offsets, as a restore does.

use bytes::Bytes;
use reqwest::Method;
use tidegate_types::StoredBatches;

use crate::batch::MEDIA_TYPE;
use crate::client::Client;
use crate::error::Error;
use crate::produce::{Acks, AppendedBatches};
use crate::transport::call::Call;

/// The offset behind the last batch. `None` if the bytes are invalid; the server will report that.
fn end_of(batches: &Bytes) -> Option<u64> {
    let last = StoredBatches::new(batches.clone()).last()?.ok()?;
    Some(last.header.last_offset().get() + 1)
}

impl Client {
    /// Writes batches that were fetched from a log to one partition, at the offsets and with the timestamps that they
    /// have. All are written, or none, and only if the partition's log ends at `expected_offset`. Offsets from there on
    /// that no batch has stay without records. Producer ids are dropped.
    ///
    /// # Errors
    /// A problem `offset-mismatch` if the log ends elsewhere, as it does after an earlier try whose answer was lost;
    /// `corrupt-batch`, `record-rejected`, `body-too-large`; else as [`Client::produce_batches`].
    pub async fn copy_batches(
        &self,
        topic: &str,
        partition: u32,
        expected_offset: u64,
        batches: Bytes,
    ) -> Result<AppendedBatches, Error> {
        let offsets = end_of(&batches).and_then(|end| end.checked_sub(expected_offset));
        let call = Call::new(Method::POST, ["topics", topic, "partitions", &partition.to_string(), "batches"])
            .body(MEDIA_TYPE, batches);
        AppendedBatches::read(&self.send(&call.query("expected_offset", &expected_offset)).await?, Acks::All, offsets)
    }
}

//! Tracks how much of a streamed produce request has been written, and reports that in the response.

use std::collections::BTreeMap;

use axum::response::{IntoResponse, Response};
use tidegate_cluster::{Acks, PartitionResult, ProduceResponse};
use tidegate_types::SideEffects;

use crate::error::ApiError;
use crate::produce::idempotency_headers::IdempotencyHeaders;
use crate::produce::response::{StreamResponse, status};
use crate::response::json::JsonBody;
use crate::schemas::offsets::LastOffset;

/// What a streamed produce request has written so far.
#[derive(Debug, Default)]
pub(super) struct Progress {
    headers: IdempotencyHeaders,
    committed: u64,
    /// The last offset in each partition that was written to; `None` with `acks=none`.
    last: BTreeMap<u32, Option<u64>>,
}

impl Progress {
    /// Adds the result of one successful write to the totals.
    pub(super) fn add(&mut self, response: &ProduceResponse) {
        self.headers.add(response);
        for PartitionResult { partition, receipt, .. } in &response.partitions {
            let last = self.last.entry(partition.get()).or_default();
            *last = (*last).max(receipt.map(|receipt| receipt.last_offset.get()));
        }
        self.committed += response.records.len() as u64;
    }

    /// Builds the response once all records have been written.
    pub(super) fn respond(&self, acks: Acks) -> Response {
        let response = StreamResponse { committed_records: self.committed, last: self.last_offsets() };
        (status(acks), self.headers.into_headers(), JsonBody(response)).into_response()
    }

    /// Adds to `error` how much the request had written before it failed.
    pub(super) fn problem(&self, error: ApiError) -> ApiError {
        let last: Vec<serde_json::Value> =
            self.last_offsets().iter().filter_map(|last| serde_json::to_value(last).ok()).collect();
        let in_doubt = error.code().side_effects() == SideEffects::Possible;
        let error = if self.committed == 0 { error } else { error.after_effects() };
        error.with("committed_records", self.committed).with("in_doubt", in_doubt).with("last", last)
    }

    fn last_offsets(&self) -> Vec<LastOffset> {
        self.last.iter().map(|(partition, offset)| LastOffset { partition: *partition, offset: *offset }).collect()
    }
}

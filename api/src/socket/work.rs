//! The WebSocket frames for queue workers. They mirror the HTTP requests, and several can be pending on one socket.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tidegate_cluster::{Acks, Error, Gateway, Permit, Received, RequestIdentity, Work};
use utoipa::ToSchema;

use crate::error::ApiError;
use crate::live::frames;
use crate::produce::idempotency_headers::frame_identity;
use crate::records::write_jobs::{DeliveryFields, JobWriter, further_fields};
use crate::records::write_json::ValueFormat;
use crate::request::{read_queue_name, require_range};
use crate::schemas::work::{
    AckResult, EchoedReceipts, ExtendItem, NackItem, QueuedRecord, Receive, RejectItem, with_ack_fields,
    with_receive_fields,
};
use crate::state::ApiState;

/// An upper bound on the size of a response to a queue worker, excluding its records and acknowledgement results.
const ENVELOPE_BYTES: usize = 256;
/// An upper bound on the size of one acknowledgement result.
const RESULT_BYTES: usize = 192;

with_receive_fields! {
    /// Leases records from a queue, like `receiveRecords`. The response is `jobs`.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct ReceiveFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A request id, which is echoed in the response.
        #[schema(maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: u64,
        /// The queue's name.
        queue: String,
        /// Like the `Idempotency-Key` header. The retry can also be sent on another socket, or over HTTP.
        #[schema(nullable = false, min_length = 1, max_length = 255)]
        idempotency_key: Option<String>,
    }
}

with_ack_fields! {
    /// Acknowledges queue records, like `settleRecords`. The response is `settled`. Because the results must fit in one
    /// message, a frame can have one acknowledgement per 192 bytes of `max_message_bytes` (169 acknowledgements by
    /// default).
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct SettleFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A request id, which is echoed in the response.
        #[schema(maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: u64,
        /// The queue's name.
        queue: String,
    }
}

/// The queue records that a `receive` frame has leased. A large response is split into several frames, and a record
/// that is too large for a message is sent as a stub with the field `omitted`.
#[derive(Debug, Serialize, ToSchema)]
pub struct JobsFrame {
    /// The records; empty if none became ready in time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<QueuedRecord>, required = true)]
    records: Vec<()>,
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    id: u64,
    /// The duration of the records' lease, in ms.
    lease_ms: u32,
    /// The result of each acknowledgement in the request's `ack` field. Only the response's first frame has them.
    results: Vec<AckResult>,
    /// Whether the response continues in another frame.
    more: bool,
}

/// The results of the acknowledgements in a `settle` frame.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "settled")]
pub struct SettledFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    id: u64,
    /// One result for each acknowledgement, in the order in which they were applied.
    results: Vec<AckResult>,
}

/// A pending request to receive or acknowledge queue records.
pub(super) type WorkFuture = BoxFuture<'static, WorkResult>;

pub(super) struct WorkResult {
    pub(super) id: u64,
    /// The messages of the response.
    pub(super) result: Result<Vec<Vec<u8>>, ApiError>,
}

/// The socket state that is needed to execute a frame.
pub(super) struct Worker {
    gateway: Gateway,
    is_binary: bool,
    max_message_bytes: usize,
    /// Reserves memory for the frame while it is pending.
    _memory: Permit,
}

impl Worker {
    /// Prepares to execute a WebSocket frame that a queue worker sent, and reserves `bytes` of memory, the frame's
    /// size.
    pub(super) fn new(
        state: &ApiState,
        is_binary: bool,
        max_message_bytes: usize,
        bytes: usize,
    ) -> Result<Self, ApiError> {
        let gateway = state.gateway()?.clone();
        Ok(Self { _memory: gateway.response_memory().admit(bytes)?, gateway, is_binary, max_message_bytes })
    }

    pub(super) fn settle(self, mut frame: SettleFrame) -> Result<WorkFuture, ApiError> {
        let name = read_queue_name(&frame.queue)?;
        let acks = frame.take_acks();
        self.check_results(acks.len())?;

        let id = frame.id;
        let response = async move {
            let echo = EchoedReceipts::of(&acks);
            let results = echo.results(&self.gateway.settle(&name, acks).await?);
            Ok(vec![frames::encode(&SettledFrame { id, results }, self.is_binary)])
        };
        Ok(response.map(move |result| WorkResult { id, result }).boxed())
    }

    pub(super) fn receive(self, state: &ApiState, mut frame: ReceiveFrame) -> Result<WorkFuture, ApiError> {
        let name = read_queue_name(&frame.queue)?;
        let key = match frame_identity(frame.idempotency_key.take(), None, Acks::All)? {
            RequestIdentity::Key(key) => Some(key),
            _ => None,
        };
        let Receive { request, acks, format } = frame.take_receive().check(key, state.limits(), '/')?;
        self.check_results(acks.len())?;

        let id = frame.id;
        let response = async move {
            let echo = EchoedReceipts::of(&acks);
            let received = self.gateway.receive(&name, &request, acks).await?;
            let gateway = self.gateway.clone();
            let work = Work::Bytes(received.memory.amount());
            let unsent = gateway.unsent(&received, &request);
            let messages = gateway.compute(work, move || self.messages(id, &received, echo, format)).await??;
            unsent.keep();
            Ok(messages)
        };
        Ok(response.map(move |result| WorkResult { id, result }).boxed())
    }

    /// Checks that the results of all acknowledgements fit in one message.
    fn check_results(&self, acks: usize) -> Result<(), ApiError> {
        require_range("/ack", acks, 0, (self.max_message_bytes - ENVELOPE_BYTES) / RESULT_BYTES)
    }

    fn messages(
        &self,
        id: u64,
        received: &Received,
        echo: EchoedReceipts,
        format: ValueFormat,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let room = self.max_message_bytes - ENVELOPE_BYTES;
        let mut results = echo.results(&received.outcomes);
        let mut message = |records: &[u8], more| {
            let results = std::mem::take(&mut results);
            let rest =
                further_fields(&JobsFrame { records: Vec::new(), id, lease_ms: received.lease_ms, results, more });
            frames::of_json(&[br#"{"op":"jobs","records":["#, records, b"]", &rest], self.is_binary)
        };

        let mut writer = JobWriter::new(b"", std::iter::empty(), format, self.gateway.response_memory())?;
        let mut messages = Vec::new();
        let mut records = Vec::new();
        let mut used = received.outcomes.len() * RESULT_BYTES;
        for job in &received.jobs {
            writer.push(&job.record, &DeliveryFields::of(job))?;
            let mut record = writer.take();
            if record.len() >= room {
                writer.push_omitted(&job.record, &DeliveryFields::of(job), record.len());
                record = writer.take();
            }

            if used + records.len() + record.len() >= room {
                messages.push(message(&std::mem::take(&mut records), true));
                used = 0;
            }
            records.extend((!records.is_empty()).then_some(b',').into_iter().chain(record));
        }
        messages.push(message(&records, false));
        Ok(messages)
    }
}

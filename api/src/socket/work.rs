//! The frames of queues. They are the requests of HTTP, and several can wait on one socket.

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

/// The fields of an answer without its lists take less than this.
const ENVELOPE_BYTES: usize = 256;
/// A result takes less than this.
const RESULT_BYTES: usize = 192;

with_receive_fields! {
    /// Leases records of a queue, as `receiveRecords`. The answer is `jobs`.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct ReceiveFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A number that the answer repeats.
        #[schema(maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: u64,
        /// The queue's name.
        queue: String,
        /// As the header `Idempotency-Key`. It also works on another socket, and over HTTP.
        #[schema(nullable = false, min_length = 1, max_length = 255)]
        idempotency_key: Option<String>,
    }
}

with_ack_fields! {
    /// Takes verdicts, as `settleRecords`. The answer is `settled`. A frame has one verdict for each 192 bytes of
    /// `max_message_bytes`: by default 169.
    #[derive(Debug, Deserialize, ToSchema)]
    pub struct SettleFrame {
        #[serde(default, rename = "op")]
        #[schema(ignore, value_type = String)]
        _op: IgnoredAny,
        /// A number that the answer repeats.
        #[schema(maximum = 9_007_199_254_740_991_i64)]
        pub(super) id: u64,
        /// The queue's name.
        queue: String,
    }
}

/// The answer to `receive`, or a part of it. A record that fits into no message comes as `omitted`.
#[derive(Debug, Serialize, ToSchema)]
pub struct JobsFrame {
    /// The records; none if none was ready in time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<QueuedRecord>, required = true)]
    records: Vec<()>,
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    id: u64,
    /// The length of their lease, in ms.
    lease_ms: u32,
    /// In the first part: one for each receipt of `ack`.
    results: Vec<AckResult>,
    /// Whether another part follows.
    more: bool,
}

/// The answer to `settle`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "op", rename = "settled")]
pub struct SettledFrame {
    /// The `id` of the request.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    id: u64,
    /// One for each verdict, in the order in which they were taken.
    results: Vec<AckResult>,
}

/// A request that waits for its queue.
pub(super) type WorkFuture = BoxFuture<'static, WorkResult>;

pub(super) struct WorkResult {
    pub(super) id: u64,
    /// The messages of the answer.
    pub(super) result: Result<Vec<Vec<u8>>, ApiError>,
}

/// What a frame needs of its socket.
pub(super) struct Worker {
    gateway: Gateway,
    is_binary: bool,
    max_message_bytes: usize,
    /// Counts the frame while it waits.
    _memory: Permit,
}

impl Worker {
    /// `bytes` is the size of the frame.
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
        let answer = async move {
            let echo = EchoedReceipts::of(&acks);
            let results = echo.results(&self.gateway.settle(&name, acks).await?);
            Ok(vec![frames::encode(&SettledFrame { id, results }, self.is_binary)])
        };
        Ok(answer.map(move |result| WorkResult { id, result }).boxed())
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
        let answer = async move {
            let echo = EchoedReceipts::of(&acks);
            let received = self.gateway.receive(&name, &request, acks).await?;
            let gateway = self.gateway.clone();
            let work = Work::Bytes(received.memory.amount());
            let unsent = gateway.unsent(&received, &request);
            let messages = gateway.compute(work, move || self.messages(id, &received, echo, format)).await??;
            unsent.keep();
            Ok(messages)
        };
        Ok(answer.map(move |result| WorkResult { id, result }).boxed())
    }

    /// The results of all verdicts have to fit into one message.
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

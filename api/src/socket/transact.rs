//! Executes one transaction frame, using the same code as the HTTP routes.

use tidegate_cluster::{Acks, BegunTransaction, Gateway, Work};
use tidegate_types::TransactionId;

use super::transaction_frames::{
    AbortedFrame, BeginFrame, BegunFrame, CommittedFrame, ExecuteFrame, StepFrame, SteppedFrame, TransactionRequest,
    TransactionResponse,
};
use crate::error::ApiError;
use crate::produce::idempotency_headers::frame_identity;
use crate::produce::response::RESULT_BYTES;
use crate::produce::transaction::{ReadStep, committed, is_audited_abort, read_options};
use crate::records::read_error::UnknownFields;
use crate::request::read_transaction_id;
use crate::schemas::transactions::{BeginTransaction, ProducedPart, TransactionCommitted, WriteStep};

/// An upper bound on the size of a transaction's response frame, excluding the `produced` list.
const ENVELOPE_BYTES: usize = 256;
/// An upper bound on the size of one entry in a response's `produced` list, excluding its topic name and offsets.
const PART_BYTES: usize = 32;

/// The result of a successful WebSocket transaction request.
pub(super) struct FrameOutput {
    pub(super) frames: Vec<TransactionResponse>,
    pub(super) change: Change,
}

/// A frame's effect on its transaction.
#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    Executed,
    Begun(BegunTransaction),
    Stepped(TransactionId),
    Committed(TransactionId),
    Aborted { id: TransactionId, is_audited: bool },
}

/// The socket state that is needed to execute a frame.
pub(super) struct Transactor {
    pub(super) gateway: Gateway,
    pub(super) json_depth: usize,
    pub(super) max_message_bytes: usize,
    /// The size of the request frame, in bytes.
    pub(super) bytes: usize,
}

impl Transactor {
    /// Executes one transaction request from a WebSocket.
    ///
    /// # Errors
    /// The same as for the equivalent HTTP request.
    pub(super) async fn run(self, request: TransactionRequest) -> Result<FrameOutput, ApiError> {
        match request {
            TransactionRequest::Execute(frame) => self.execute(frame).await,
            TransactionRequest::Begin(frame) => self.begin(frame).await,
            TransactionRequest::Step(frame) => self.step(frame).await,
            TransactionRequest::Commit(frame) => {
                let id = read_transaction_id(&frame.transaction_id)?;
                let answer = committed(&self.gateway.commit_transaction(id, frame.steps).await?);
                Ok(FrameOutput { frames: self.committed(frame.id, answer, false), change: Change::Committed(id) })
            }
            TransactionRequest::Abort(frame) => {
                let transaction_id = frame.transaction_id;
                let id = read_transaction_id(&transaction_id)?;
                let reason = self.gateway.abort_transaction(id).await?;

                let answer = AbortedFrame { id: frame.id, transaction_id, state: "aborted", reason: reason.as_str() };
                let change = Change::Aborted { id, is_audited: is_audited_abort(&self.gateway, reason) };
                Ok(FrameOutput { frames: vec![TransactionResponse::Aborted(answer)], change })
            }
        }
    }

    async fn execute(&self, frame: ExecuteFrame) -> Result<FrameOutput, ApiError> {
        let ExecuteFrame {
            id, produce, group, queue, timeout_ms, transactional_id, epoch, idempotency_key: key, ..
        } = frame;
        frame_identity(key.clone(), None, Acks::All)?;
        let step = self.read(WriteStep { produce, group, queue }, key.is_some()).await?;

        let begin = BeginTransaction { timeout_ms, transactional_id, epoch };
        let done = step.execute(&self.gateway, begin, key.as_deref()).await?;
        Ok(FrameOutput { frames: self.committed(id, done.answer, done.is_replay), change: Change::Executed })
    }

    async fn begin(&self, frame: BeginFrame) -> Result<FrameOutput, ApiError> {
        let BeginFrame { id, timeout_ms, transactional_id, epoch, .. } = frame;
        let options = read_options(&BeginTransaction { timeout_ms, transactional_id, epoch })?;
        let begun = self.gateway.begin_transaction(options).await?;

        let response = BegunFrame { id, transaction_id: begun.id.to_string(), expires_at: begun.expires_at.millis() };
        Ok(FrameOutput { frames: vec![TransactionResponse::Begun(response)], change: Change::Begun(begun) })
    }

    async fn step(&self, frame: StepFrame) -> Result<FrameOutput, ApiError> {
        let id = read_transaction_id(&frame.transaction_id)?;
        let step =
            self.read(WriteStep { produce: frame.produce, group: frame.group, queue: frame.queue }, true).await?;
        let parts = step.write(&self.gateway, id, frame.step).await?;

        let stepped = |produced, more| TransactionResponse::Stepped(SteppedFrame { id: frame.id, produced, more });
        Ok(FrameOutput { frames: self.divide(parts, stepped), change: Change::Stepped(id) })
    }

    async fn read(&self, step: WriteStep, is_repeatable: bool) -> Result<ReadStep, ApiError> {
        let gateway = self.gateway.clone();
        let json_depth = self.json_depth;
        let read = move || ReadStep::new(&gateway, step, is_repeatable, json_depth, &mut UnknownFields::default());
        self.gateway.compute(Work::Bytes(self.bytes), read).await?
    }

    fn committed(&self, id: u64, response: TransactionCommitted, duplicate: bool) -> Vec<TransactionResponse> {
        let TransactionCommitted { transaction_id, state, visible, durability, produced } = response;
        self.divide(produced, |produced, more| {
            let transaction_id = transaction_id.clone();
            let frame = CommittedFrame { id, transaction_id, state, visible, durability, produced, more, duplicate };
            TransactionResponse::Committed(frame)
        })
    }

    /// Splits a transaction's produce results across frames that each fit the message size limit. `frame` builds a
    /// frame from some of the results and a flag that says whether more follow.
    fn divide<F>(&self, parts: Vec<ProducedPart>, frame: impl Fn(Vec<ProducedPart>, Option<bool>) -> F) -> Vec<F> {
        let mut frames = Vec::new();
        let mut taken = Vec::new();
        let mut bytes = ENVELOPE_BYTES;
        for ProducedPart { topic, results } in parts {
            let mut left = results.into_iter();
            while left.len() > 0 {
                bytes += PART_BYTES + topic.len();
                let fitting = self.max_message_bytes.saturating_sub(bytes) / RESULT_BYTES;
                if fitting == 0 {
                    frames.push(frame(std::mem::take(&mut taken), Some(true)));
                    bytes = ENVELOPE_BYTES;
                    continue;
                }

                let results = Vec::from_iter(left.by_ref().take(fitting));
                bytes += results.len() * RESULT_BYTES;
                taken.push(ProducedPart { topic: topic.clone(), results });
            }
        }

        frames.push(frame(taken, None));
        frames
    }
}

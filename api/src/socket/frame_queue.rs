//! Runs a WebSocket's transaction frames one at a time, and applies their results to the socket's group members. When
//! the socket closes, the transactions that it began are aborted.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::{BoxFuture, join_all};
use tidegate_cluster::{BegunTransaction, Gateway, Permit};
use tidegate_types::{ErrorCode, TransactionId};

use super::protocol::ProtocolState;
use super::subscribe::SocketSettings;
use super::transact::{Change, FrameOutput, Transactor};
use super::transaction_frames::TransactionRequest;
use crate::error::ApiError;
use crate::live::feed::Feed;
use crate::live::member::Member;
use crate::live::uncommitted::Span;
use crate::request::GroupMemberPath;

/// The maximum number of open multi-request transactions on one WebSocket.
const OPEN_MAX: usize = 100;

type Protocol = ProtocolState<Box<Feed>>;

/// The consumer positions that a transaction frame commits for one of this WebSocket's group members.
#[derive(Clone)]
pub(super) struct MemberMove {
    sub: u32,
    /// The group and member names. The `Arc` is compared by pointer, to distinguish this member from a later one that
    /// reuses its subscription number.
    path: Arc<GroupMemberPath>,
    span: Span,
}

impl MemberMove {
    /// Replaces the subscription number in a transaction request (`group.sub`) with the group and member names. An
    /// invalid number or cursor is left in place, so that the request fails when it is executed.
    pub(super) fn resolve(request: &mut TransactionRequest, protocol: &mut Protocol) -> Option<Self> {
        let group = match request {
            TransactionRequest::Execute(frame) => frame.group.as_mut()?,
            TransactionRequest::Step(frame) => frame.group.as_mut()?,
            _ => return None,
        };
        let sub = group.sub.filter(|_| group.id.is_none() && group.member_id.is_none())?;
        let path = Arc::clone(&protocol.get(sub).ok()?.feed.member()?.path);
        group.sub = None;
        group.is_of_socket = true;
        group.id = Some(path.group.to_string());
        group.member_id = Some(path.member.to_string());

        let from = path.read_cursor(group.from_cursor.as_ref()?).ok()?;
        let to = path.read_cursor(group.cursor.as_ref()?).ok()?;
        Some(Self { sub, path, span: Span { from, to } })
    }

    fn member<'p>(&self, protocol: &'p mut Protocol) -> Option<&'p mut Member> {
        protocol.get(self.sub).ok()?.feed.member().filter(|member| Arc::ptr_eq(&member.path, &self.path))
    }

    /// Updates the group member's committed and uncommitted positions with the transaction frame's outcome.
    pub(super) fn settle(self, protocol: &mut Protocol, result: Result<Change, &ApiError>) {
        let Some(member) = self.member(protocol) else { return };
        match result {
            Ok(Change::Stepped(id)) => member.uncommitted.add_step(id, self.span),
            Ok(_) => member.ack_committed(self.span.to),
            Err(problem) => {
                member.uncommitted.add(self.span);
                let committed = problem.extras().get("cursor").and_then(|text| text.as_str());
                if let Some(Ok(cursor)) = committed.map(|text| self.path.read_cursor(text)) {
                    member.note_processed(&cursor);
                }
            }
        }
    }
}

/// A WebSocket transaction request that is waiting or running.
struct QueuedFrame {
    id: u64,
    /// The request to execute; `None` once it has started running.
    request: Option<Box<TransactionRequest>>,
    /// The open transaction that this frame writes to or commits, if any.
    transaction: Option<TransactionId>,
    moved: Option<MemberMove>,
    memory: Permit,
}

/// The outcome of a WebSocket transaction request, with the request's id.
pub(super) struct FrameResult {
    pub(super) id: u64,
    pub(super) result: Result<FrameOutput, ApiError>,
}

#[derive(Default)]
pub(super) struct FrameQueue {
    /// The transaction frames that await a response, in order. The socket's limit on requests in flight bounds them.
    queue: VecDeque<QueuedFrame>,
    /// The future that executes the frame at the front of the queue.
    running: Option<BoxFuture<'static, Result<FrameOutput, ApiError>>>,
    open: Vec<BegunTransaction>,
    is_closing: bool,
}

impl FrameQueue {
    /// Queues a frame. `memory` stays reserved until the frame has a response.
    pub(super) fn push(&mut self, request: Box<TransactionRequest>, moved: Option<MemberMove>, memory: Permit) {
        let transaction = match &*request {
            TransactionRequest::Step(frame) => frame.transaction_id.parse().ok(),
            TransactionRequest::Commit(frame) => frame.transaction_id.parse().ok(),
            _ => None,
        };
        self.queue.push_back(QueuedFrame { id: request.id(), request: Some(request), transaction, moved, memory });
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.open.is_empty()
    }

    /// Checks that the group member `sub` has no transaction frame pending, before an `ack` commits its offsets.
    ///
    /// # Errors
    /// 409 `transaction-conflict` if such a frame is pending. The `ack` could otherwise commit offsets past the records
    /// that the transaction consumed, although the transaction may still fail.
    pub(super) fn check_ack(&self, sub: u32) -> Result<(), ApiError> {
        if self.queue.iter().filter_map(|queued| queued.moved.as_ref()).any(|moved| moved.sub == sub) {
            let detail = "cannot commit offsets with ack yet; wait for the member's pending transaction to finish";
            return Err(ApiError::new(ErrorCode::TransactionConflict, detail));
        }
        Ok(())
    }

    /// Polls for the response to the oldest pending transaction request; `None` if there is none.
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        settings: &SocketSettings,
        protocol: &mut Protocol,
    ) -> Poll<Option<FrameResult>> {
        if let Some(request) = self.queue.front_mut().and_then(|queued| queued.request.take()) {
            let transactor = self.admit_first(&request, settings, protocol);
            self.running = Some(Box::pin(async move { transactor?.run(*request).await }));
        }
        let Some(running) = &mut self.running else { return Poll::Ready(None) };
        let result = ready!(running.as_mut().poll(context));
        self.running = None;

        Poll::Ready(self.queue.pop_front().map(|queued| {
            let id = queued.id;
            self.settle(queued, protocol, result.as_ref().map(|done| done.change));
            FrameResult { id, result }
        }))
    }

    /// Checks that the next queued transaction request may run. It is rejected in these cases:
    ///
    /// - The socket is closing.
    /// - The socket would have more than `OPEN_MAX` open transactions.
    /// - It commits offsets for a group member whose subscription has ended.
    /// - Its offsets would skip records that the member consumed in another, uncommitted transaction.
    fn admit_first(
        &mut self,
        request: &TransactionRequest,
        settings: &SocketSettings,
        protocol: &mut Protocol,
    ) -> Result<Transactor, ApiError> {
        if self.is_closing {
            return Err(ApiError::new(ErrorCode::Draining, "the frame was not executed: the socket is closing"));
        }
        let gateway = settings.state.gateway()?.clone();

        self.open.retain(|open| open.expires_at > gateway.clock().bounds().earliest);
        if matches!(request, TransactionRequest::Begin(_)) && self.open.len() >= OPEN_MAX {
            let detail = format!("a socket can have at most {OPEN_MAX} open transactions");
            return Err(ApiError::new(ErrorCode::TooManyInFlight, detail).with("limit", OPEN_MAX));
        }

        let queued = &self.queue[0];
        if let Some(moved) = &queued.moved {
            let ended =
                || ApiError::new(ErrorCode::UnknownMember, "the member's subscription has ended").within("/group");
            if moved.member(protocol).ok_or_else(ended)?.uncommitted.is_skipped(&moved.span.from, queued.transaction) {
                let detail = "the member's earlier transaction has not committed; retry that transaction, or skip \
                              its records by sending an ack with that transaction's cursor";
                return Err(ApiError::new(ErrorCode::TransactionConflict, detail).within("/group"));
            }
        }

        Ok(Transactor {
            gateway,
            json_depth: settings.state.limits().json_depth,
            max_message_bytes: settings.max_message_bytes,
            bytes: queued.memory.amount(),
        })
    }

    fn settle(&mut self, queued: QueuedFrame, protocol: &mut Protocol, result: Result<Change, &ApiError>) {
        if let Some(moved) = queued.moved {
            moved.settle(protocol, result);
        }

        match result.map_err(ApiError::code) {
            Ok(Change::Begun(begun)) => self.open.push(begun),
            Ok(Change::Committed(id)) => {
                self.open.retain(|open| open.id != id);
                for member in protocol.subscriptions.iter_mut().filter_map(|it| it.feed.member()) {
                    if let Some(cursor) = member.uncommitted.take_stepped(id) {
                        member.ack_committed(cursor);
                    }
                }
            }
            Ok(Change::Aborted { id, .. }) => self.open.retain(|open| open.id != id),
            // A condition is checked by an append, so its failure has aborted the transaction.
            Err(ErrorCode::TransactionAborted | ErrorCode::OffsetMismatch) => {
                self.open.retain(|open| Some(open.id) != queued.transaction);
            }
            _ => {}
        }
    }

    /// Waits for the running transaction request and rejects the queued ones. Returns the responses to all of them.
    pub(super) async fn close(&mut self, settings: &SocketSettings, protocol: &mut Protocol) -> Vec<FrameResult> {
        self.is_closing = true;
        let mut responses = Vec::new();
        while let Some(answered) = poll_fn(|context| self.poll_next(context, settings, protocol)).await {
            responses.push(answered);
        }
        responses
    }

    /// Aborts the open transactions. A transaction that cannot be aborted now ends when it times out.
    pub(super) async fn abort_open(self, caller: &Gateway) {
        join_all(Vec::from_iter(self.open.iter().map(|open| caller.abort_transaction(open.id)))).await;
    }
}

//! The frames of transactions take turns on their socket. Their results reach the socket's members, and the end of the
//! socket aborts the transactions that it has begun.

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

/// The long transactions that a socket has begun and not ended.
const OPEN_MAX: usize = 100;

type Protocol = ProtocolState<Box<Feed>>;

/// How far a frame moves a member of the socket.
#[derive(Clone)]
pub(super) struct MemberMove {
    sub: u32,
    /// Its address tells the member from a later one with the same `sub`.
    path: Arc<GroupMemberPath>,
    span: Span,
}

impl MemberMove {
    /// Replaces `group.sub` by the names of its member. If the frame is wrong, `sub` stays or a cursor is invalid, and
    /// the frame fails in its turn.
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

    /// Tells the member what has become of the frame.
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

/// A frame without an answer.
struct QueuedFrame {
    id: u64,
    /// `None` once it runs.
    request: Option<Box<TransactionRequest>>,
    /// The long transaction of a step or a commit.
    transaction: Option<TransactionId>,
    moved: Option<MemberMove>,
    memory: Permit,
}

/// The answer to the frame with this id.
pub(super) struct FrameResult {
    pub(super) id: u64,
    pub(super) result: Result<FrameOutput, ApiError>,
}

#[derive(Default)]
pub(super) struct FrameQueue {
    /// The limit on the socket's requests in flight applies.
    queue: VecDeque<QueuedFrame>,
    /// The work of the first frame.
    running: Option<BoxFuture<'static, Result<FrameOutput, ApiError>>>,
    open: Vec<BegunTransaction>,
    is_closing: bool,
}

impl FrameQueue {
    /// Queues a frame. `memory` counts its bytes until it is answered.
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

    /// # Errors
    /// 409 `transaction-conflict` if an `ack` could commit the records of a transaction that may still fail.
    pub(super) fn check_ack(&self, sub: u32) -> Result<(), ApiError> {
        if self.queue.iter().filter_map(|queued| queued.moved.as_ref()).any(|moved| moved.sub == sub) {
            return Err(ApiError::new(ErrorCode::TransactionConflict, "a transaction of the member has no answer yet"));
        }
        Ok(())
    }

    /// The answer to the first frame; `None` if there is no frame.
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

    /// Checks the first frame against the results of all earlier ones.
    fn admit_first(
        &mut self,
        request: &TransactionRequest,
        settings: &SocketSettings,
        protocol: &mut Protocol,
    ) -> Result<Transactor, ApiError> {
        if self.is_closing {
            return Err(ApiError::new(ErrorCode::Draining, "the socket is closing"));
        }
        let gateway = settings.state.gateway()?.clone();

        self.open.retain(|open| open.expires_at > gateway.clock().bounds().earliest);
        if matches!(request, TransactionRequest::Begin(_)) && self.open.len() >= OPEN_MAX {
            let detail = format!("a socket has at most {OPEN_MAX} open transactions");
            return Err(ApiError::new(ErrorCode::TooManyInFlight, detail).with("limit", OPEN_MAX));
        }

        let queued = &self.queue[0];
        if let Some(moved) = &queued.moved {
            let ended = || ApiError::new(ErrorCode::UnknownMember, "the subscription has ended").within("/group");
            if moved.member(protocol).ok_or_else(ended)?.uncommitted.is_skipped(&moved.span.from, queued.transaction) {
                let detail = "an earlier transaction of the member is not committed; repeat it, or ack its cursor";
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

    /// Waits for the frame that runs, and refuses the others. Returns their answers.
    pub(super) async fn close(&mut self, settings: &SocketSettings, protocol: &mut Protocol) -> Vec<FrameResult> {
        self.is_closing = true;
        let mut answers = Vec::new();
        while let Some(answered) = poll_fn(|context| self.poll_next(context, settings, protocol)).await {
            answers.push(answered);
        }
        answers
    }

    /// Aborts the open transactions. If that fails, they end at their deadlines.
    pub(super) async fn abort_open(self, caller: &Gateway) {
        join_all(Vec::from_iter(self.open.iter().map(|open| caller.abort_transaction(open.id)))).await;
    }
}

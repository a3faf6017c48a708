//! Consumer group membership for a WebSocket client. The node sends heartbeats on the client's behalf, using the same
//! operations and cursors as an HTTP client.
//!
//! Heartbeats never commit offsets or confirm a revocation. Only the client's `ack` does, because until it sends the
//! `ack`, the client may still be processing records from a revoked partition.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tidegate_cluster::{Error, Gateway, GroupCursor, GroupMember, GroupSubscription, LogPosition};
use tidegate_types::{ErrorCode, Offset, TopicPartition};
use tokio::time::Instant;

use super::job::Job;
use super::reader::Reader;
use super::start::LogStart;
use super::uncommitted::Uncommitted;
use crate::error::ApiError;
use crate::request::GroupMemberPath;

/// A membership event to send to the client.
pub(super) enum MemberEvent {
    Assign { epoch: i32, add: Vec<(TopicPartition, Offset)>, revoke: Vec<TopicPartition>, deadline_ms: Option<i32> },
    Acked { id: Option<u64>, cursor: String },
}

/// The coordinator's response, with the opened logs of the member's partitions.
struct CoordinatorReply {
    member: GroupMember,
    logs: Vec<LogStart>,
}

/// Client `ack` frames that are combined into one offset commit. Only the last one's positions need to be committed.
struct Acks {
    ids: Vec<u64>,
    cursor: GroupCursor,
    text: String,
    /// Whether to send no `acked` frame for this offset commit. True if the commit results from a transaction, which
    /// has its own response, rather than from a client's `ack` frame.
    is_silent: bool,
}

pub(crate) struct Member {
    gateway: Gateway,
    pub(crate) path: Arc<GroupMemberPath>,
    pub(crate) uncommitted: Uncommitted,
    subscription: GroupSubscription,
    /// The cursor (the member's state token) from the group coordinator's last response. It holds the member epoch and
    /// any pending partition revocation. `None` until the member has its first assignment.
    presented: Option<GroupCursor>,
    /// The last positions in revoked partitions. The `ack` that confirms the revocation also commits these positions.
    pub(super) revoked: Vec<LogPosition>,
    call: Job<CoordinatorReply>,
    committing: Option<Acks>,
    waiting: Option<Acks>,
    events: VecDeque<MemberEvent>,
    /// The start of the current `max_poll_interval_ms` period: when the oldest unacknowledged frame was sent, or when
    /// the client last sent `ack`, whichever is later.
    busy_since: Option<Instant>,
    /// The cursor of the last frame that needs an `ack`.
    last_sent: String,
    heard_at: Instant,
    /// Whether the reader must wait for the next assignment, for example because one of its topics was deleted.
    pub(super) is_stale: bool,
}

impl Member {
    /// Creates the state of a member that has just joined.
    pub(crate) fn new(gateway: &Gateway, path: GroupMemberPath, joined: GroupMember) -> Self {
        Self {
            gateway: gateway.clone(),
            path: Arc::new(path),
            uncommitted: Uncommitted::default(),
            subscription: joined.subscription.clone(),
            presented: None,
            revoked: Vec::new(),
            call: Job::start(open_logs(gateway.clone(), joined)),
            committing: None,
            waiting: None,
            events: VecDeque::new(),
            busy_since: None,
            last_sent: String::new(),
            heard_at: Instant::now(),
            is_stale: true,
        }
    }

    pub(super) fn group(&self) -> &tidegate_types::GroupId {
        &self.path.group
    }

    /// The interval at which the node sends heartbeats for this group member and pings its client.
    pub(crate) fn interval(&self) -> Duration {
        millis(self.subscription.session_timeout_ms) / 3
    }

    /// Records that the client is alive.
    pub(crate) fn heard(&mut self, now: Instant) {
        self.heard_at = now;
    }

    /// Encodes the member's positions as the cursor for a frame. With `needs_ack`, also starts the
    /// `max_poll_interval_ms` timer, unless it is already running.
    pub(super) fn cursor(&mut self, reader: &Reader, needs_ack: bool) -> String {
        let cursor = self
            .presented
            .as_ref()
            .map(|presented| presented.at(reader.positions().chain(self.revoked.iter().copied())));
        let text = cursor.map(|cursor| self.path.write_cursor(&cursor)).unwrap_or_default();
        if needs_ack {
            self.busy_since.get_or_insert_with(Instant::now);
            self.last_sent.clone_from(&text);
        }
        text
    }

    /// Handles a client's `ack` frame by committing the offsets encoded in the cursor `text`.
    ///
    /// # Errors
    /// 400 `invalid-cursor`, 409 `transaction-conflict`.
    pub(crate) fn ack(&mut self, id: Option<u64>, text: String) -> Result<(), ApiError> {
        let cursor = self.path.read_cursor(&text)?;
        if self.uncommitted.is_passed(&cursor) {
            let detail = "cannot ack past records whose transaction has not committed; retry that transaction, or \
                          skip its records by sending an ack with the transaction's own cursor";
            return Err(ApiError::new(ErrorCode::TransactionConflict, detail));
        }

        self.note_processed(&cursor);
        let mut ids = self.waiting.take().map(|acks| acks.ids).unwrap_or_default();
        ids.extend(id);
        self.waiting = Some(Acks { ids, cursor, text, is_silent: false });
        Ok(())
    }

    /// Marks the records before `cursor` as acknowledged, after a transaction has committed their offsets. The group
    /// coordinator is contacted only if a partition revocation has to be confirmed.
    pub(crate) fn ack_committed(&mut self, cursor: GroupCursor) {
        self.note_processed(&cursor);
        let is_waiting = self.waiting.as_ref().is_some_and(|acks| acks.cursor.covers(&cursor));
        if cursor.revocation().is_some() && !is_waiting {
            let earlier = self.waiting.take();
            let is_silent = earlier.as_ref().is_none_or(|acks| acks.is_silent);
            let ids = earlier.map(|acks| acks.ids).unwrap_or_default();
            self.waiting = Some(Acks { ids, text: self.path.write_cursor(&cursor), cursor, is_silent });
        }
    }

    /// Notes that the client has processed the records before `cursor`.
    pub(crate) fn note_processed(&mut self, cursor: &GroupCursor) {
        let is_all = self.path.read_cursor(&self.last_sent).is_ok_and(|sent| cursor.covers(&sent));
        self.busy_since = self.busy_since.filter(|_| !is_all).map(|_| Instant::now());
        self.uncommitted.advance(cursor);
    }

    /// The ids of the `ack` frames that have no response yet.
    pub(crate) fn unanswered(&self) -> Vec<u64> {
        let done =
            self.events.iter().filter_map(|event| if let MemberEvent::Acked { id, .. } = event { *id } else { None });
        done.chain(self.committing.iter().chain(&self.waiting).flat_map(|acks| acks.ids.iter().copied())).collect()
    }

    /// Commits the offsets that the client has acknowledged. With `leaves`, the member then leaves its group; otherwise
    /// the member stays in the group until its session times out.
    ///
    /// # Errors
    /// The heartbeat or the leave request failed.
    pub(crate) async fn finish(&mut self, leaves: bool) -> Result<Vec<(u64, String)>, ApiError> {
        self.call = Job::Idle;
        let GroupMemberPath { group, member } = &*self.path;
        let mut acked = Vec::new();
        if let Some(acks) = self.waiting.as_ref().or(self.committing.as_ref()) {
            self.gateway.heartbeat(group, member, &acks.cursor, true, Duration::ZERO).await?;
            acked.extend(self.unanswered().into_iter().map(|id| (id, acks.text.clone())));
        }
        if leaves {
            // Pass the epoch, so that a client that has since replaced this member is not removed.
            let cursor = self.presented.as_ref().map(|presented| presented.at(std::iter::empty()));
            self.gateway.leave_group(group, member, cursor.as_ref(), false).await?;
        }
        Ok(acked)
    }

    /// Polls for the next membership event. Meanwhile, sends group heartbeats and offset commits to the coordinator,
    /// and applies the returned partition assignment to `reader`.
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
    ) -> Poll<Result<MemberEvent, ApiError>> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(Ok(event));
            }
            if self.committing.is_none()
                && let Some(acks) = self.waiting.take()
            {
                // This cancels a waiting heartbeat. No change is lost, because each response has the whole assignment.
                self.start_call(acks.cursor.clone(), true, Duration::ZERO, Duration::ZERO);
                self.committing = Some(acks);
            }
            match ready!(self.call.poll(context))? {
                Some(answer) => self.accept(answer, reader)?,
                None => self.heartbeat(reader)?,
            }
        }
    }

    fn heartbeat(&mut self, reader: &Reader) -> Result<(), ApiError> {
        let (since, limit_ms, detail) = match self.busy_since {
            Some(since) => (
                since,
                self.subscription.max_poll_interval_ms,
                "the client sent no ack within max_poll_interval_ms; rejoin the group",
            ),
            None => (
                self.heard_at,
                self.subscription.session_timeout_ms,
                "the client did not respond to a ping within session_timeout_ms; rejoin the group",
            ),
        };
        let Some(presented) = self.presented.as_ref().filter(|_| since.elapsed() <= millis(limit_ms)) else {
            return Err(ApiError::new(ErrorCode::UnknownMember, detail));
        };
        // During a revocation the coordinator responds immediately, so pause between heartbeats here.
        let pause = if presented.revocation().is_some() { self.interval() } else { Duration::ZERO };
        self.start_call(presented.at(reader.positions()).unconfirmed(), false, pause, self.interval());
        Ok(())
    }

    fn start_call(&mut self, cursor: GroupCursor, acknowledges: bool, pause: Duration, wait: Duration) {
        let gateway = self.gateway.clone();
        let path = Arc::clone(&self.path);
        self.call = Job::start(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let member = gateway.heartbeat(&path.group, &path.member, &cursor, acknowledges, wait).await?;
            if !acknowledges && !member.gaps.is_empty() {
                // Avoid a busy loop: a heartbeat returns immediately while a position points to deleted records, and a
                // reader without credit does not advance.
                tokio::time::sleep(GAP_PAUSE).await;
            }
            open_logs(gateway, member).await
        });
    }

    fn accept(
        &mut self,
        CoordinatorReply { member, mut logs }: CoordinatorReply,
        reader: &mut Reader,
    ) -> Result<(), ApiError> {
        if let Some(Acks { ids, text, is_silent: false, .. }) = self.committing.take() {
            let ids = ids.iter().copied().map(Some).chain(ids.is_empty().then_some(None));
            self.events.extend(ids.map(|id| MemberEvent::Acked { id, cursor: text.clone() }));
        }
        let presented = member.cursor();
        let revocation = presented.revocation();
        let is_new_revocation = self.presented.replace(presented).and_then(|before| before.revocation()) != revocation;
        if is_new_revocation || revocation.is_none() {
            self.revoked.clear();
        }
        let mut before: BTreeMap<_, _> =
            reader.positions().enumerate().map(|(part, at)| ((at.topic, at.partition), (part, at))).collect();
        let mut add = Vec::new();
        for start in &mut logs {
            let at = start.log.position(start.next);
            match before.remove(&(at.topic, at.partition)) {
                Some((_, known)) => *start = LogStart::resumed(start.log.clone(), known)?,
                None => add.push((start.log.id().clone(), start.next)),
            }
        }
        if std::mem::take(&mut self.is_stale)
            || !add.is_empty()
            || !before.is_empty()
            || is_new_revocation && revocation.is_some()
        {
            let revoke = before.values().map(|(part, _)| reader.log(*part).id().clone()).collect();
            self.revoked.extend(before.into_values().map(|(_, at)| at));
            let deadline_ms = revocation.map(|_| self.subscription.max_poll_interval_ms);
            self.events.push_back(MemberEvent::Assign { epoch: member.epoch(), add, revoke, deadline_ms });
            *reader = Reader::new(reader.options.clone(), logs, None)?;
        }
        Ok(())
    }
}

const GAP_PAUSE: Duration = Duration::from_millis(200);

async fn open_logs(gateway: Gateway, member: GroupMember) -> Result<CoordinatorReply, ApiError> {
    let mut logs = Vec::with_capacity(member.assignment.len());
    for at in &member.assignment {
        // Skip a deleted topic. The coordinator's next response no longer includes it.
        let Some(topic) = gateway.topic(at.partition.topic.as_str()).ok().filter(|topic| topic.id == at.topic_id)
        else {
            continue;
        };
        let named = |error: Error| {
            ApiError::from(error).with("topic", topic.name.as_str()).with("partition", at.partition.partition.get())
        };
        let log = gateway.open_or_await_log(&topic, at.partition.partition).await.map_err(named)?;

        let position = at.before_gaps(&log);
        logs.push(LogStart::resumed(log, position).map_err(named)?);
    }
    Ok(CoordinatorReply { member, logs })
}

fn millis(millis: i32) -> Duration {
    Duration::from_millis(millis.unsigned_abs().into())
}

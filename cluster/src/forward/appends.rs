//! Forwards appends to the leaders of partitions that this node does not lead.
//!
//! Each partition has one queue and at most one request in flight, which carries all the appends queued so far. This
//! preserves their order. An append is not on any disk while it waits here, so the client gets its response only after
//! the leader's receipt arrives.
//!
//! An append gets a separate queue if the same producer already has an append with a later sequence in the queue. The
//! leader buffers the later append until the earlier one arrives, so in a single queue each would wait for the other.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::tasks::spawn;
use tidegate_types::producer_id::sequences_behind;
use tidegate_types::{Limits, NodeId, ProducerSequence, RecordBatch};
use tokio::time::{Instant, timeout_at};

use super::leaders::{LEADER_WAIT, Leaders, Retry};
use super::messages::{AppendHead, PartitionCall};
use super::remote_error::RemoteError;
use crate::limits::{Limit, LimitKind, Permit};
use crate::partition::AppendSlot;
use crate::stored::append::{Acks, AppendReceipt, AppendReply, Conditions, Payload, PendingAppend, Redirect};

/// The maximum number of appends waiting to be forwarded from one node.
const WAITING_MAX: usize = 65_536;
/// The maximum number of appends in one forwarded request.
const CALL_APPENDS_MAX: usize = 256;
/// The maximum size of one forwarded request in bytes. A single larger append is still sent.
const CALL_BYTES_MAX: usize = 4 << 20;
/// Forwarding gives up this long before the client's request times out, so that the client can still be told that
/// nothing was written. The margin is capped at a tenth of the request's timeout.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct QueueId {
    of: PartitionRef,
    /// Set if this queue is for an append that was overtaken by a later append from the same producer. The leader makes
    /// the later append wait for the earlier one, so the earlier append must not queue behind the later one.
    overtaken: Option<OutOfOrderAppend>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct OutOfOrderAppend {
    producer_id: i64,
    sequence: i32,
}

/// This node's forwarding queues. A queue and its task exist only while the queue has unfinished appends.
#[derive(Debug)]
pub(crate) struct AppendQueues {
    leaders: Arc<Leaders>,
    /// The combined capacity of all forwarding queues, which is half of the node's limit on appends. The other half
    /// stays free for appends that other nodes forward to this node.
    all: QueueCapacity,
    /// The part of the forwarding capacity that each leader's appends may use, so that an unresponsive leader cannot
    /// take the whole capacity. All leaderless partitions count as one leader.
    by_leader: Mutex<BTreeMap<Option<NodeId>, QueueCapacity>>,
    bytes_max: usize,
    /// The maximum size of one append, in bytes. Each leader's forwarding limit is at least this large, so that any
    /// append can be forwarded.
    append_bytes_max: usize,
    queues: Mutex<HashMap<QueueId, Queue>>,
}

/// Limits on the number and total size of the appends that are waiting to be forwarded.
#[derive(Debug)]
struct QueueCapacity {
    appends: Limit,
    bytes: Limit,
}

impl QueueCapacity {
    fn admit(&self, bytes: usize) -> Result<[Permit; 2], Error> {
        Ok([self.bytes.admit(bytes)?, self.appends.admit(1)?])
    }
}

#[derive(Debug, Default)]
struct Queue {
    unsent: VecDeque<Queued>,
    /// The latest producer epoch and sequence of each producer that has unfinished appends.
    latest: HashMap<i64, ProducerSequence>,
}

/// The destination, deadlines and conditions for forwarding one append.
#[derive(Debug)]
pub(crate) struct Forward {
    queues: Arc<AppendQueues>,
    of: PartitionRef,
    /// When the client's request times out.
    end: Instant,
    /// After this time, the append fails instead of being forwarded again. The time is slightly before the timeout of
    /// the client's request, so that the client still receives the error.
    deadline: Instant,
    known_partitions: Option<u32>,
    conditions: Conditions,
}

/// Capacity reserved for one append, either in a local partition or in a forwarding queue.
#[derive(Debug)]
pub(crate) enum Slot {
    Local(AppendSlot),
    Queued(Forward, Vec<Permit>),
}

#[derive(Debug)]
struct Queued {
    head: AppendHead,
    batches: Vec<Bytes>,
    bytes: usize,
    /// The producer id, epoch and sequence of the first batch, if the producer uses sequence numbers.
    numbered: Option<ProducerSequence>,
    attempts: Attempts,
    end: Instant,
    deadline: Instant,
    reply: AppendReply,
}

/// The state that determines whether an append is retried.
#[derive(Debug, Clone, Copy)]
struct Attempts {
    /// Whether the leader can detect a retry as a duplicate.
    is_repeatable: bool,
    /// Whether an attempt got no response, so that the records may already be written.
    may_be_written: bool,
}

impl Attempts {
    /// Returns the client's result after an attempt, or `None` if the append should be retried.
    fn settle(&mut self, result: Result<AppendReceipt, Error>, is_late: bool) -> Option<Result<AppendReceipt, Error>> {
        let Err(error) = result else { return Some(result) };
        self.may_be_written |= matches!(error, Error::WriteTimeout);
        let is_transient = matches!(error, Error::LeaderUnavailable | Error::Overloaded { .. } | Error::WriteTimeout);
        let is_repeated = is_transient && !is_late && (self.is_repeatable || !self.may_be_written);
        (!is_repeated).then(|| Err(self.last_error(error)))
    }

    /// The error for the client after the last forwarding attempt failed with `error`. If any attempt may have written
    /// the records, this is `WriteTimeout` (outcome unknown); otherwise it is `error`.
    fn last_error(self, error: Error) -> Error {
        if self.may_be_written { Error::WriteTimeout } else { error }
    }
}

impl Slot {
    /// Makes the append conditional.
    pub(crate) fn expecting(mut self, conditions: Conditions) -> Self {
        match &mut self {
            Self::Local(slot) => slot.conditions = conditions,
            Self::Queued(forward, _) => forward.conditions = conditions,
        }
        self
    }

    /// Queues the append, either locally with [`AppendSlot::send`] or for forwarding to the leader.
    pub(crate) fn send(self, payload: Payload, bytes: usize, acks: Acks) -> PendingAppend {
        match self {
            Self::Local(slot) => slot.send(payload, bytes, acks),
            Self::Queued(forward, admitted) => {
                let (reply, result) = AppendReply::new(acks, admitted.into());
                forward.queue(payload, bytes, reply);
                PendingAppend::new(result)
            }
        }
    }
}

impl Forward {
    /// Reserves queue capacity for an append of `bytes`, which also counts against the `caller`'s memory limit.
    ///
    /// # Errors
    /// [`Error::Overloaded`]; [`Error::LeaderUnavailable`] if too many appends wait for partitions without a leader.
    pub(crate) fn reserve(self, bytes: usize, caller: &Limit) -> Result<Slot, Error> {
        let queues = &self.queues;
        let leader = queues.leaders.of(&self.of).ok().map(|leader| leader.node);
        let leader_permits = queues
            .admit_for(leader, bytes)
            .map_err(|error| if leader.is_some() { error } else { Error::LeaderUnavailable })?;

        let mut admitted = vec![caller.admit(bytes)?];
        admitted.extend(leader_permits.into_iter().chain(queues.all.admit(bytes)?));
        Ok(Slot::Queued(self, admitted))
    }

    fn queue(self, payload: Payload, bytes: usize, reply: AppendReply) {
        let numbered =
            payload.sequences().next().map(|(producer, _)| producer).filter(|producer| !producer.is_idempotency_key());
        let are_copies = payload.required_offset().is_some();
        let batches = payload.into_batches();
        let attempts =
            Attempts { is_repeatable: batches.iter().all(|batch| batch.producer().is_some()), may_be_written: false };
        let head = AppendHead {
            acks: reply.acks,
            batches: batches.len(),
            are_copies,
            known_partitions: self.known_partitions,
            conditions: self.conditions,
        };
        let batches = batches.into_iter().map(RecordBatch::into_bytes).collect();
        let mut queues = self.queues.queues.lock();
        let mut id = QueueId { of: self.of, overtaken: None };
        id.overtaken = numbered
            .filter(|producer| queues.get(&id).is_some_and(|queue| queue.has_later(*producer)))
            .map(|producer| OutOfOrderAppend { producer_id: producer.id, sequence: producer.sequence });
        let start = |id: &QueueId| {
            spawn(Arc::clone(&self.queues).forward(id.clone()));
            Queue::default()
        };
        let queue = queues.entry(id).or_insert_with_key(start);
        queue.latest.extend(numbered.map(|producer| (producer.id, producer)));
        queue.unsent.push_back(Queued {
            head,
            batches,
            bytes,
            numbered,
            attempts,
            end: self.end,
            deadline: self.deadline,
            reply,
        });
    }
}

impl Redirect for Forward {
    fn forward(self: Box<Self>, payload: Payload, bytes: usize, conditions: Conditions, reply: AppendReply) {
        Self { conditions, ..*self }.queue(payload, bytes, reply);
    }
}

impl Queue {
    fn has_later(&self, producer: ProducerSequence) -> bool {
        let is_later = |latest: &ProducerSequence| {
            sequences_behind(producer.sequence, latest.sequence).is_some_and(|behind| behind > 0)
        };
        self.latest.get(&producer.id).is_some_and(|latest| latest.epoch == producer.epoch && is_later(latest))
    }
}

impl AppendQueues {
    pub(crate) fn new(leaders: Arc<Leaders>, limits: &Limits) -> Arc<Self> {
        let bytes_max = limits.in_flight_bytes / 2;
        let all = QueueCapacity {
            appends: Limit::new(LimitKind::Forwarded, WAITING_MAX).with_metrics(),
            bytes: Limit::new(LimitKind::ForwardedBytes, bytes_max).with_metrics(),
        };
        let append_bytes_max = limits.body_bytes;
        Arc::new(Self {
            leaders,
            all,
            by_leader: Mutex::default(),
            bytes_max,
            append_bytes_max,
            queues: Mutex::default(),
        })
    }

    /// Reserves capacity for one append that is to be forwarded to `leader`. Each leader has its own limit, so that a
    /// dead leader cannot block forwarding to the others. `None` selects the limit that all leaderless partitions
    /// share.
    fn admit_for(&self, leader: Option<NodeId>, bytes: usize) -> Result<[Permit; 2], Error> {
        let parts = if leader.is_some() { 2 } else { 4 };
        let new = || QueueCapacity {
            appends: Limit::new(LimitKind::Forwarded, WAITING_MAX / parts).with_metrics(),
            bytes: Limit::new(LimitKind::ForwardedBytes, self.append_bytes_max.max(self.bytes_max / parts))
                .with_metrics(),
        };
        self.by_leader.lock().entry(leader).or_insert_with(new).admit(bytes)
    }

    /// Whether appends are queued for a partition. New appends must queue behind them, even if this node has become the
    /// leader.
    pub(crate) fn has(&self, of: PartitionRef) -> bool {
        self.queues.lock().contains_key(&QueueId { of, overtaken: None })
    }

    /// Prepares to forward an append whose request times out after `timeout`.
    pub(crate) fn to(
        self: &Arc<Self>,
        of: PartitionRef,
        timeout: Option<Duration>,
        known_partitions: Option<u32>,
    ) -> Forward {
        let timeout = timeout.unwrap_or(LEADER_WAIT);
        let end = Instant::now() + timeout;
        Forward {
            queues: Arc::clone(self),
            of,
            end,
            deadline: end - DEADLINE_MARGIN.min(timeout / 10),
            known_partitions,
            conditions: Conditions::default(),
        }
    }

    async fn forward(self: Arc<Self>, id: QueueId) {
        let mut sending = Vec::new();
        let mut answered = Vec::new();
        let mut retry = Retry::new();
        while self.fill(&id, &mut sending, &mut answered) {
            // An append whose time is over is not sent.
            let now = Instant::now();
            for late in sending.extract_if(.., |queued| now >= queued.deadline) {
                answered.extend(late.numbered);
                late.reply.send(Err(late.attempts.last_error(Error::LeaderUnavailable)));
            }
            let results = self.send(&id.of, &sending).await;
            let is_last = self.leaders.is_stopping();
            let now = Instant::now();
            for (mut queued, result) in std::mem::take(&mut sending).into_iter().zip(results) {
                match queued.attempts.settle(result, is_last || now >= queued.deadline) {
                    Some(result) => {
                        answered.extend(queued.numbered);
                        queued.reply.send(result);
                    }
                    None => sending.push(queued),
                }
            }
            if let Some(deadline) = sending.iter().map(|queued| queued.deadline).min() {
                let _ = timeout_at(deadline, retry.pause(&self.leaders)).await;
            }
        }
    }

    /// Moves queued appends into the next request. If there is nothing to send, removes the queue and returns false.
    fn fill(&self, id: &QueueId, sending: &mut Vec<Queued>, answered: &mut Vec<ProducerSequence>) -> bool {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(id) else { return false };
        for producer in answered.drain(..) {
            if queue.latest.get(&producer.id) == Some(&producer) {
                queue.latest.remove(&producer.id);
            }
        }
        let mut bytes: usize = sending.iter().map(|queued| queued.bytes).sum();
        while sending.len() < CALL_APPENDS_MAX
            && let Some(next) =
                queue.unsent.pop_front_if(|next| sending.is_empty() || bytes + next.bytes <= CALL_BYTES_MAX)
        {
            bytes += next.bytes;
            sending.push(next);
        }
        if sending.is_empty() {
            queues.remove(id);
        }
        !sending.is_empty()
    }

    /// Makes one attempt to forward the appends to the partition's leader. Returns a result for each append.
    async fn send(&self, of: &PartitionRef, sending: &[Queued]) -> Vec<Result<AppendReceipt, Error>> {
        let Some(end) = sending.iter().map(|queued| queued.end).max() else { return Vec::new() };
        let timeout_ms = u32::try_from((end - Instant::now()).as_millis()).ok();
        let call = PartitionCall::Append {
            of: of.clone(),
            appends: sending.iter().map(|queued| queued.head.clone()).collect(),
            timeout_ms,
        };
        let batches: Vec<_> = sending.iter().flat_map(|queued| queued.batches.iter().cloned()).collect();
        match self.leaders.call_once::<Vec<Result<AppendReceipt, RemoteError>>>(of, call, &batches).await {
            Ok((results, _)) if results.len() == sending.len() => {
                results.into_iter().map(|result| result.map_err(Error::from)).collect()
            }
            other => vec![Err(other.err().unwrap_or(Error::WriteTimeout)); sending.len()],
        }
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    /// If an append may already have been written, it is sent again only if the leader can detect the duplicate. Such
    /// an append is never reported as not written.
    #[test]
    fn appends_are_sent_again_only_if_that_is_safe() {
        let absent = || Error::LeaderUnavailable;
        let lost = || Error::WriteTimeout;
        let fenced = || Error::ProducerFenced { current: 1 };
        for (is_repeatable, errors, is_late, answer) in [
            (false, vec![absent(), absent()], false, None),
            (false, vec![absent(), absent()], true, Some(ErrorCode::LeaderUnavailable)),
            (false, vec![absent(), fenced()], false, Some(ErrorCode::ProducerFenced)),
            (false, vec![absent(), lost()], false, Some(ErrorCode::WriteTimeout)),
            (true, vec![lost(), lost(), absent()], false, None),
            (true, vec![lost(), absent()], true, Some(ErrorCode::WriteTimeout)),
            (true, vec![lost(), fenced()], false, Some(ErrorCode::WriteTimeout)),
        ] {
            let mut attempts = Attempts { is_repeatable, may_be_written: false };
            let (last, earlier) = errors.split_last().unwrap();
            assert!(earlier.iter().all(|error| attempts.settle(Err(error.clone()), false).is_none()), "{errors:?}");
            assert_eq!(
                attempts.settle(Err(last.clone()), is_late).map(|result| result.unwrap_err().code()),
                answer,
                "{errors:?}"
            );
        }
    }
}

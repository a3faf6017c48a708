//! Appends for partitions that this node does not lead.
//!
//! Each partition has one queue, and one call at a time with all appends that have gathered. So appends keep their order. Nothing is on any
//! disk while an append waits here: the client is answered only with the leader's receipt.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use tidegate_types::RecordBatch;
use tokio::time::Instant;

use super::leaders::{LEADER_WAIT, Leaders, Retry};
use super::messages::{AppendHead, PartitionCall, PartitionRef};
use super::remote_error::RemoteError;
use crate::admission::{Admission, Permit};
use crate::append::{Acks, AppendReceipt, AppendReply, Payload, PendingAppend};
use crate::error::Error;
use crate::partition::AppendSlot;

/// Appends that wait on one node.
const WAITING_MAX: usize = 65_536;
/// Appends of one call.
const CALL_APPENDS_MAX: usize = 256;
/// Bytes of one call, unless its only append is larger.
const CALL_BYTES_MAX: usize = 4 << 20;

/// The queues of this node. A queue exists, and has a task, while it has appends that are not answered.
#[derive(Debug)]
pub(crate) struct AppendQueues {
    leaders: Arc<Leaders>,
    waiting: Admission,
    /// Half of the node's limit. The rest stays free for the appends that other nodes forward to this one.
    bytes: Admission,
    queues: Mutex<HashMap<PartitionRef, VecDeque<Queued>>>,
}

/// The room for one append: in a partition of this node, or in a queue.
#[derive(Debug)]
pub(crate) enum Slot {
    Local(AppendSlot),
    Queued(Arc<AppendQueues>, PartitionRef, Vec<Permit>),
}

#[derive(Debug)]
struct Queued {
    head: AppendHead,
    batches: Vec<Bytes>,
    bytes: usize,
    attempts: Attempts,
    deadline: Instant,
    reply: AppendReply,
}

/// What decides whether an append is sent again.
#[derive(Debug, Clone, Copy)]
struct Attempts {
    /// Whether a leader recognises a second copy.
    is_repeatable: bool,
    /// Whether an attempt has had no answer.
    may_be_written: bool,
}

impl Attempts {
    /// The result for the client after an attempt; `None` if there is to be another one.
    fn settle(&mut self, result: Result<AppendReceipt, Error>, is_late: bool) -> Option<Result<AppendReceipt, Error>> {
        let Err(error) = result else { return Some(result) };
        self.may_be_written |= matches!(error, Error::WriteTimeout);
        let may_pass = matches!(error, Error::LeaderUnavailable | Error::Overloaded { .. } | Error::WriteTimeout);
        let is_repeated = may_pass && !is_late && (self.is_repeatable || !self.may_be_written);
        (!is_repeated).then_some(Err(if self.may_be_written { Error::WriteTimeout } else { error }))
    }
}

impl Slot {
    /// As [`AppendSlot::send`].
    pub(crate) fn send(self, payload: Payload, bytes: usize, acks: Acks) -> PendingAppend {
        let (queues, of, admitted) = match self {
            Self::Local(slot) => return slot.send(payload, bytes, acks),
            Self::Queued(queues, of, admitted) => (queues, of, admitted),
        };
        let (are_copies, batches) = (payload.required_offset().is_some(), payload.into_batches());
        let attempts = Attempts { is_repeatable: batches.iter().all(|batch| batch.producer().is_some()), may_be_written: false };
        let (reply, result) = AppendReply::new(acks, admitted);
        let head = AppendHead { acks, batches: batches.len(), are_copies };
        let batches = batches.into_iter().map(RecordBatch::into_bytes).collect();
        let start = |of: &PartitionRef| {
            tokio::spawn(Arc::clone(&queues).forward(of.clone()));
            VecDeque::new()
        };
        let queued = Queued { head, batches, bytes, attempts, deadline: Instant::now() + LEADER_WAIT, reply };
        queues.queues().entry(of).or_insert_with_key(start).push_back(queued);
        PendingAppend::new(result)
    }
}

impl AppendQueues {
    pub(crate) fn new(leaders: Arc<Leaders>, in_flight_bytes: usize) -> Arc<Self> {
        let bytes = Admission::new("bytes waiting for other nodes", in_flight_bytes / 2);
        Arc::new(Self {
            leaders,
            bytes,
            waiting: Admission::new("requests waiting for other nodes", WAITING_MAX),
            queues: Mutex::default(),
        })
    }

    /// Whether appends wait for a partition. Later ones have to queue behind them, also if this node has become the leader.
    pub(crate) fn has(&self, of: &PartitionRef) -> bool {
        self.queues().contains_key(of)
    }

    /// Reserves room for an append of `bytes`.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(crate) fn reserve(self: &Arc<Self>, of: PartitionRef, bytes: usize) -> Result<Slot, Error> {
        Ok(Slot::Queued(
            Arc::clone(self),
            of,
            vec![self.leaders.own.in_flight.admit(bytes)?, self.bytes.admit(bytes)?, self.waiting.admit(1)?],
        ))
    }

    async fn forward(self: Arc<Self>, of: PartitionRef) {
        let (mut sending, mut retry) = (Vec::new(), Retry::new());
        while self.fill(&of, &mut sending) {
            let results = self.send(&of, &sending).await;
            let now = Instant::now();
            for (mut queued, result) in std::mem::take(&mut sending).into_iter().zip(results) {
                match queued.attempts.settle(result, now >= queued.deadline) {
                    Some(result) => queued.reply.send(result),
                    None => sending.push(queued),
                }
            }
            if !sending.is_empty() {
                retry.pause(&self.leaders).await;
            }
        }
    }

    /// Adds appends of the queue to the next call. Returns false, and removes the queue, if there is nothing to send.
    fn fill(&self, of: &PartitionRef, sending: &mut Vec<Queued>) -> bool {
        let mut queues = self.queues();
        let Some(queue) = queues.get_mut(of) else { return false };
        let mut bytes: usize = sending.iter().map(|queued| queued.bytes).sum();
        while sending.len() < CALL_APPENDS_MAX
            && let Some(next) = queue.pop_front_if(|next| sending.is_empty() || bytes + next.bytes <= CALL_BYTES_MAX)
        {
            bytes += next.bytes;
            sending.push(next);
        }
        if sending.is_empty() {
            queues.remove(of);
        }
        !sending.is_empty()
    }

    /// Makes one attempt. Returns a result for each append.
    async fn send(&self, of: &PartitionRef, sending: &[Queued]) -> Vec<Result<AppendReceipt, Error>> {
        let call = PartitionCall::Append { of: of.clone(), appends: sending.iter().map(|queued| queued.head).collect() };
        let batches: Vec<_> = sending.iter().flat_map(|queued| queued.batches.iter().cloned()).collect();
        match self.leaders.call_once::<Vec<Result<AppendReceipt, RemoteError>>>(of, call, &batches).await {
            Ok((results, _)) if results.len() == sending.len() => results.into_iter().map(|result| result.map_err(Error::from)).collect(),
            other => vec![Err(other.err().unwrap_or(Error::WriteTimeout)); sending.len()],
        }
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<PartitionRef, VecDeque<Queued>>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    /// An append that may be written is sent again only if its leader recognises it, and is never reported as not written.
    #[test]
    fn appends_are_sent_again_only_if_that_is_safe() {
        let (absent, lost, fenced) = (|| Error::LeaderUnavailable, || Error::WriteTimeout, || Error::ProducerFenced { current: 1 });
        for (is_repeatable, errors, is_late, answer) in [
            (false, vec![absent(), absent()], false, None),
            (false, vec![absent(), absent()], true, Some(ErrorCode::LeaderUnavailable)),
            (false, vec![absent(), fenced()], false, Some(ErrorCode::ProducerFenced)),
            (false, vec![absent(), lost()], false, Some(ErrorCode::WriteTimeout)),
            (true, vec![lost(), lost(), absent()], false, None),
            (true, vec![lost(), absent()], true, Some(ErrorCode::WriteTimeout)),
            (true, vec![lost(), fenced()], false, Some(ErrorCode::WriteTimeout)),
        ] {
            let (mut attempts, (last, earlier)) = (Attempts { is_repeatable, may_be_written: false }, errors.split_last().unwrap());
            assert!(earlier.iter().all(|error| attempts.settle(Err(error.clone()), false).is_none()), "{errors:?}");
            assert_eq!(attempts.settle(Err(last.clone()), is_late).map(|result| result.unwrap_err().code()), answer, "{errors:?}");
        }
    }
}

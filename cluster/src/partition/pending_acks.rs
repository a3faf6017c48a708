//! Tracks the appends that are waiting for the high watermark. Their records (for a duplicate, the original's records)
//! are written, but may not be replicated or synced yet.

use std::collections::VecDeque;

use tidegate_model::error::Error;
use tidegate_types::Offset;
use tidegate_types::topic_config::Durability;

use crate::stored::append::{AppendReceipt, AppendReply};

/// Written appends that will be acknowledged once the high watermark has passed their records.
#[derive(Debug, Default)]
pub(super) struct PendingAcks {
    /// The appends awaiting acknowledgement, ordered by last offset.
    queue: VecDeque<(AppendReply, AppendReceipt)>,
    /// Ordered by `log_end`.
    rejections: VecDeque<Rejection>,
}

/// An append that conflicts with records in the log, some of which may be at or above the high watermark. The rejection
/// is held back until the high watermark has reached `log_end`.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) reply: AppendReply,
    pub(super) error: Error,
    /// The log end offset when the append was checked.
    pub(super) log_end: Offset,
}

impl PendingAcks {
    pub(super) fn push(&mut self, reply: AppendReply, receipt: AppendReceipt) {
        // New records are the last ones. Only duplicates are inserted before others.
        let place = self.queue.partition_point(|(_, other)| other.last_offset <= receipt.last_offset);
        self.queue.insert(place, (reply, receipt));
    }

    pub(super) fn push_rejection(&mut self, rejection: Rejection) {
        self.rejections.push_back(rejection);
    }

    /// Lets no waiting append report more than `durability`, because the high watermark now requires no more.
    pub(super) fn limit_durability(&mut self, durability: Durability) {
        for (_, receipt) in &mut self.queue {
            receipt.durability = receipt.durability.weaker(durability);
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.queue.shrink_to_fit();
        self.rejections.shrink_to_fit();
    }

    /// Acknowledges the appends whose records all lie below the high watermark, and sends the rejections that depend
    /// only on such records.
    pub(super) fn release(&mut self, high_watermark: Offset, key_window_ms: impl Fn() -> i64) {
        while let Some((reply, receipt)) = self.queue.pop_front_if(|(_, receipt)| receipt.last_offset < high_watermark)
        {
            reply.send(Ok(receipt.with_key_window(&key_window_ms)));
        }
        while let Some(rejection) = self.rejections.pop_front_if(|rejection| rejection.log_end <= high_watermark) {
            rejection.reply.send(Err(rejection.error));
        }
    }

    /// Fails the appends whose last record lies at or after `from`. An append that has records below `log_end` fails
    /// with an unknown outcome instead of `error`, because those records may still be replicated. An append that is
    /// waiting to be rejected because of a record at or after `from` gets a retryable error instead of that rejection.
    pub(super) fn fail(&mut self, from: Offset, log_end: Offset, error: &Error) {
        let first = self.queue.partition_point(|(_, receipt)| receipt.last_offset < from);
        for (reply, receipt) in self.queue.drain(first..) {
            reply.send(Err(if receipt.base_offset < log_end { Error::WriteOutcomeUnknown } else { error.clone() }));
        }
        while let Some(rejection) = self.rejections.pop_back_if(|rejection| rejection.log_end > from) {
            rejection.reply.send(Err(Error::LeaderUnavailable));
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::stored::append::{Acks, AppendResult, DuplicateStatus};

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    fn push(pending: &mut PendingAcks, base: u64, last: u64) -> oneshot::Receiver<AppendResult> {
        let (reply, result) = AppendReply::new(Acks::All, crate::Permits::default());
        let receipt = AppendReceipt {
            base_offset: offset(base),
            last_offset: offset(last),
            append_time: None,
            durability: Durability::Fsync,
            origin: DuplicateStatus::Written,
            key_window_ms: None,
        };
        pending.push(reply, receipt);
        result
    }

    /// An append is acknowledged when all of its records lie below the high watermark, in whatever order the appends
    /// were added.
    #[test]
    fn only_whole_appends_are_released() {
        let mut pending = PendingAcks::default();
        let mut results = [(3, 3), (4, 9), (0, 2), (0, 9)].map(|(base, last)| push(&mut pending, base, last));
        pending.release(offset(2), || 0);
        assert!(results.iter_mut().all(|result| result.try_recv().is_err()));
        pending.release(offset(9), || 0);
        assert_eq!(results.map(|mut result| result.try_recv().is_ok()), [true, false, true, false]);
    }

    /// After a failed write, only an append without any record in the log gets the write's own error, which tells the
    /// client that nothing was written.
    #[test]
    fn records_in_the_log_have_an_unknown_outcome() {
        let mut pending = PendingAcks::default();
        let mut results = [(3, 4), (6, 7), (6, 9), (8, 9)].map(|(base, last)| push(&mut pending, base, last));
        pending.fail(offset(5), offset(8), &Error::LeaderUnavailable);
        assert!(results[0].try_recv().is_err(), "it still waits");
        let errors = [1, 2, 3].map(|i| results[i].try_recv().unwrap().unwrap_err());
        let unknown = |error: &Error| matches!(error, Error::WriteOutcomeUnknown);
        assert!(
            unknown(&errors[0]) && unknown(&errors[1]) && matches!(errors[2], Error::LeaderUnavailable),
            "{errors:?}"
        );
    }
}

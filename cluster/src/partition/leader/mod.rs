//! The partition leader's logic, which decides what is written next and when appends are acknowledged. It does no I/O
//! and uses no clock. While another node leads the partition, all appends are rejected.
//!
//! ```text
//!   append ──> queue ───────> decide ──> WriteBatch ──> disk thread ──> high watermark ──> reply
//!                ^              │
//!                └─ buffered <──┘ if earlier records from the producer are missing
//! ```

mod keys;
mod streams;
mod transactions;

use std::collections::VecDeque;
use std::sync::Arc;

use tidegate_model::error::{Error, KeyError, TransactionError};
use tidegate_model::marker::Marker;
use tidegate_model::metadata::image::BoundEpochs;
use tidegate_storage::PartitionLog;
use tidegate_storage::producer_state::{PlannedState, SharedIdempotencyKeys};
use tidegate_types::topic_config::Durability;
use tidegate_types::{Clock, Key, LeaderEpoch, NodeId, Offset, RecordBatch, Timestamp, TopicConfig};
use tokio::time::Instant;

pub(super) use self::keys::KeyStates;
use super::pending_acks::{PendingAcks, Rejection};
use super::replication::high_watermark::{HighWatermark, PartitionOffsets};
use super::replication::in_sync::{InSyncContext, Proposal};
use super::role::{Assignment, ReplicaProgress, RoleChange};
use super::write_batch::WriteBatch;
use crate::idempotence::{Decision, FirstSequences, ReorderBuffer, decide};
use crate::stored::append::{Acks, Append, AppendReceipt, AppendReply, DuplicateStatus, Payload};

/// The settings and current state, apart from the log, that the leader needs to accept or reject appends.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaderContext<'a> {
    pub(super) config: &'a Arc<TopicConfig>,
    pub(super) bound_epochs: &'a BoundEpochs,
    /// The number of the topic's partitions.
    pub(super) partition_count: u32,
    /// The offset after the last record that retention, compaction or a restore may have deleted.
    pub(super) deleted_end: Offset,
    /// The generation of the topic's key index, if it has one.
    pub(super) key_index: Option<u32>,
    /// Whether the appends stay queued, because the key indexes need memory.
    pub(super) is_delayed: bool,
    /// Whether the log accepts writes.
    pub(super) is_writable: bool,
    /// The time for records of `LogAppendTime` topics.
    pub(super) now: Timestamp,
    /// The clock by which streams expire.
    pub(super) clock: &'a dyn Clock,
    /// The current monotonic time, for deadlines.
    pub(super) instant: Instant,
    /// When the replica was opened, or last got another role or other in-sync replicas.
    pub(super) assigned_at: Instant,
}

/// Records that a repair has removed from this replica, although they may have counted towards an acknowledgement.
#[derive(Debug, Clone, Copy)]
struct LostRecords {
    end: Offset,
    /// The replica's role before the repair.
    role: RoleChange,
}

impl LostRecords {
    /// Whether this replica may become leader again although a repair has removed some of its records. That requires
    /// one of three conditions: the controller would not elect the replica without first comparing its log with the
    /// other replicas' logs; the leader of a later epoch has confirmed its in-sync replicas to the controller; or an
    /// unclean election has since accepted the loss of records.
    ///
    /// In addition, the partition's leadership must have changed since the repair. Until then, the leader or the
    /// controller may still act on a log end offset that the replica reported before the repair.
    fn are_settled_by(&self, assignment: &Assignment) -> bool {
        let is_confirmed = assignment.role.epoch() > self.role.epoch() && !assignment.is_unconfirmed;
        let is_accepted = assignment.unclean_epoch > self.role.epoch();
        assignment.role.is_later_than(self.role) && (is_confirmed || is_accepted || !assignment.is_trusted)
    }
}

/// The state of a partition's leader.
#[derive(Debug)]
pub(super) struct Leader {
    queue: VecDeque<Append>,
    reorder_buffer: ReorderBuffer,
    pub(super) first_sequences: FirstSequences,
    pending: PendingAcks,
    high_watermark: HighWatermark,
    /// Set after a repair has removed records that may have counted towards an acknowledgement. While this is set, the
    /// replica resigns if it is elected leader. The value need not survive a restart, because the controller elects a
    /// restarted replica only after comparing its log with the logs of the other eligible replicas.
    lost: Option<LostRecords>,
    keys: SharedIdempotencyKeys,
    /// The states of the keys that the next write needs; `None` until they are looked up.
    pub(super) key_states: Option<Box<KeyStates>>,
}

impl Leader {
    /// Creates the leader state for a fully synced log.
    pub(super) fn new(assignment: &Assignment, durability: Durability, log: &PartitionLog) -> Self {
        Self {
            lost: None,
            queue: VecDeque::new(),
            reorder_buffer: ReorderBuffer::default(),
            first_sequences: FirstSequences::default(),
            pending: PendingAcks::default(),
            high_watermark: HighWatermark::synced(durability, assignment, log.log_start(), log.log_end()),
            keys: log.producers().keys().clone(),
            key_states: None,
        }
    }

    pub(super) fn push(&mut self, append: Append) {
        self.queue.push_back(append);
    }

    /// Frees the unused capacity of the queues, which may be large after a burst of appends.
    pub(super) fn shrink_queues(&mut self) {
        self.queue.shrink_to_fit();
        self.pending.shrink_to_fit();
    }

    /// Whether any appends are waiting to be validated and written, or any written records still need a disk sync.
    pub(super) fn has_work(&self) -> bool {
        !self.queue.is_empty() || self.high_watermark.needs_sync()
    }

    /// When the next out-of-order append stops waiting for its producer's earlier sequences.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.reorder_buffer.next_due()
    }

    pub(super) fn offsets(&self) -> PartitionOffsets {
        self.high_watermark.offsets()
    }

    /// The followers that an `acks=all` append waits for: those that are in sync or are being added to the ISR.
    pub(super) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.high_watermark.awaited()
    }

    /// Whether the high watermark cannot advance. It stops while too few replicas are in sync. It also stops after an
    /// election or an ISR shrink, until the leader has confirmed its ISR to the controller.
    pub(super) fn is_blocked(&self) -> bool {
        self.high_watermark.is_blocked()
    }

    /// Restores the high watermark that was saved before the node restarted.
    pub(super) fn restore(&mut self, high_watermark: Offset) {
        self.high_watermark.restore(high_watermark);
    }

    pub(super) fn set_durability(&mut self, durability: Durability) {
        self.high_watermark.set_durability(durability);
        self.pending.limit_durability(durability);
    }

    /// Whether the topic has `durability=fsync` and some written records are not synced to disk yet.
    pub(super) fn needs_sync(&self) -> bool {
        self.high_watermark.needs_sync()
    }

    /// Makes the replica leader or follower, or updates its in-sync replicas. An assignment from an older epoch is
    /// ignored.
    ///
    /// A partition that loses its leadership rejects its unwritten appends. Appends that are already written get an
    /// unknown outcome, because they may still be replicated.
    pub(super) fn assign(&mut self, assignment: &Assignment) {
        let PartitionOffsets { role: before, log_end, .. } = self.offsets();
        if !before.is_later_than(assignment.role) {
            // A sole replica cannot get the records back from another one.
            self.lost.take_if(|lost| lost.are_settled_by(assignment) || assignment.followers.is_empty());
            if let (Some(_), RoleChange::Leading { epoch }) = (self.lost, assignment.role) {
                let role = RoleChange::Following { leader: None, epoch };
                return self.high_watermark.begin(&Assignment { role, ..assignment.clone() });
            }
        }

        if assignment.role == before {
            return self.high_watermark.set_replicas(assignment);
        }
        if !assignment.role.is_later_than(before) {
            return;
        }
        if let Some(error) = assignment.role.refusal() {
            self.refuse_queue(&error);
            self.pending.fail(Offset::ZERO, log_end, &error);
        }
        self.high_watermark.begin(assignment);
    }

    /// Records another replica's progress. Reports from other epochs are ignored.
    pub(super) fn note_progress(&mut self, progress: ReplicaProgress) {
        match (self.offsets().role, progress) {
            (RoleChange::Leading { epoch }, ReplicaProgress::Follower { epoch: of, follower, report })
                if of == epoch =>
            {
                self.high_watermark.set_replica(follower, report);
            }
            (RoleChange::Following { epoch, .. }, ReplicaProgress::Leader { epoch: of, log_start, high_watermark })
                if of == epoch =>
            {
                self.high_watermark.set_leaders(log_start, high_watermark);
            }
            _ => {}
        }
    }

    pub(super) fn request_confirmation(&mut self) {
        self.high_watermark.request_confirmation();
    }

    /// Decides whether followers should leave or join the in-sync replicas. Also returns when the next review is due.
    pub(super) fn review_in_sync(&mut self, review: InSyncContext<'_>) -> (Option<Proposal>, Option<Instant>) {
        self.high_watermark.review(review, !self.queue.is_empty())
    }

    /// The keys whose states the first queued appends need. The list ends with the append that exceeds `count`.
    pub(super) fn wanted_keys(&self, count: usize) -> Vec<Key> {
        let mut keys = Vec::new();
        for append in self.queue.iter().filter(|_| self.key_states.is_none() && self.can_decide()) {
            if keys.len() >= count {
                break;
            }
            keys.extend(append.keys().cloned());
        }
        keys
    }

    /// Whether appends are queued that [`Leader::next_write`] can take. Nothing can be acknowledged until the in-sync
    /// replicas are confirmed. Appends stay queued meanwhile, so that they can still be redirected to the next leader.
    pub(super) fn can_decide(&self) -> bool {
        !self.queue.is_empty() && !self.high_watermark.awaits_confirmation()
    }

    /// Builds the next disk write from the queued appends, until the write is full. Appends that need no write, such as
    /// duplicates and rejected appends, are completed. Any remaining appends stay queued for a later write.
    pub(super) fn next_write(&mut self, log: &PartitionLog, context: LeaderContext<'_>) -> WriteBatch {
        self.queue.extend(self.reorder_buffer.take_due(context.instant));
        let role = self.offsets().role;
        if let Some(error) = role.refusal() {
            self.refuse_queue(&error);
        }
        let epoch = role.epoch().unwrap_or(LeaderEpoch::ZERO);
        let mut write = WriteBatch::new(log.log_end(), epoch, context.config, context.now);
        let mut state = log.producers().plan();
        let is_waiting = context.is_delayed || !self.can_decide();
        let is_known = |append: &Append, states: &Option<Box<KeyStates>>| {
            append.keys().next().is_none() || states.as_ref().is_some_and(|states| states.covers(append))
        };
        while let Some(append) =
            self.queue.pop_front_if(|next| !is_waiting && write.has_room(next) && is_known(next, &self.key_states))
        {
            self.decide(append, &mut write, &mut state, context);
        }
        self.key_states = None;
        if write.is_empty() && !log.is_writable() {
            // Fail the duplicates whose originals will never be synced.
            self.sync_failed(log);
        }
        write
    }

    fn decide(
        &mut self,
        mut append: Append,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) {
        match append.payload.take_if(|payload| matches!(payload, Payload::Stream(_) | Payload::Marker(_))) {
            Some(Payload::Stream(stream)) => self.decide_stream(append, *stream, write, state, context),
            Some(Payload::Marker(marker)) => {
                self.key_states = None;
                match self.write_marker(marker, write, state, context) {
                    // An empty log has no offset that the high watermark could pass.
                    Ok(receipt) if write.end() == Offset::ZERO => append.reply.send(Ok(receipt)),
                    Ok(receipt) => self.acknowledge(append.reply, receipt, write),
                    Err(error) => append.reply.send(Err(error)),
                }
            }
            _ => self.decide_records(append, write, state, context),
        }
    }

    fn decide_records(
        &mut self,
        append: Append,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) {
        let required_offset = append.payload.as_ref().and_then(Payload::required_offset);
        if let Some(expected) = required_offset.filter(|expected| *expected != write.end()) {
            return self.reject(append.reply, Error::OffsetMismatch { expected, end: write.end() }, write.end());
        }
        let mut decision = decide(&append, state, context.bound_epochs);
        if let Some((producer, _)) = append.sequences.first().filter(|_| append.is_in_order) {
            decision = decision.in_order(*producer, &self.first_sequences, context.instant);
        }
        if matches!(decision, Decision::Write | Decision::Buffer(_))
            && let Some(error) = self.why_not_now(&append)
        {
            return append.reply.send(Err(error));
        }

        let epoch = self.offsets().role.epoch();
        let (first, last, origin) = match decision {
            Decision::Write if append.known_partitions.is_some_and(|known| known < context.partition_count) => {
                return append.reply.send(Err(Error::PartitionsAdded));
            }
            // Check the condition only after deduplication, because a retry's original has made the condition false.
            Decision::Write => match transactions::check(&append, state, context.deleted_end, write.end(), epoch)
                .and_then(|()| keys::check(&append, context.key_index, self.key_states.as_deref()))
            {
                Ok(()) => return self.write(append, None, write, state, context),
                Err(error) => return self.reject(append.reply, error, write.end()),
            },
            Decision::Resume { first, written } => {
                return self.write(append, Some((first, written)), write, state, context);
            }
            Decision::Buffer(gap) => return self.reorder_buffer.insert(append, gap, context.instant),
            Decision::Refuse(error) => return self.reject(append.reply, error, write.end()),
            Decision::Duplicate(first, last) => (first, last, DuplicateStatus::Replayed),
            Decision::Forgotten { below } => {
                (below.saturating_sub(1), below.saturating_sub(1), DuplicateStatus::Forgotten)
            }
        };
        if let Err(error) = transactions::check_duplicate(&append, first, state) {
            return self.reject(append.reply, error, write.end());
        }

        metrics::counter!("tidegate_produce_duplicates_total").increment(1);
        let receipt = AppendReceipt {
            base_offset: first,
            last_offset: last.min(write.end().saturating_sub(1)),
            append_time: None,
            durability: context.config.durability,
            origin,
            key_window_ms: self.key_window_ms(&append),
        };
        self.acknowledge_duplicate(append.reply, receipt, write, context.is_writable);
    }

    fn acknowledge_duplicate(
        &mut self,
        reply: AppendReply,
        receipt: AppendReceipt,
        write: &mut WriteBatch,
        is_writable: bool,
    ) {
        let is_unsafe = receipt.last_offset >= self.high_watermark.get() && receipt.last_offset < write.start();
        if !is_writable && is_unsafe {
            // The original records will never be synced, whatever `acks` the retry asks for.
            return reply.send(Err(Error::WriteOutcomeUnknown));
        }
        self.acknowledge(reply, receipt, write);
    }

    /// Why a request that is not in this log must be retried later, if there is a reason.
    fn why_not_now(&self, append: &Append) -> Option<Error> {
        if append.payload.is_some() {
            let (in_sync, needed) = self.high_watermark.shortage().filter(|_| append.reply.acks == Acks::All)?;
            return Some(Error::NotEnoughReplicas { in_sync, needed });
        }
        // The request that a lookup asks for may be in the log of an earlier leader, which can still be elected.
        (!append.sequences.is_empty() && !self.offsets().is_confirmed).then_some(Error::LeaderUnavailable)
    }

    /// Adds a commit or abort marker to the next disk write, if the marker's transaction is still open. Whether or not
    /// a marker is added, the returned receipt holds the log's last offset, so that the response waits until that
    /// offset is replicated. A retry, which adds no marker, therefore still waits for the marker that its first attempt
    /// wrote.
    fn write_marker(
        &self,
        marker: Marker,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) -> Result<AppendReceipt, Error> {
        if let Some((in_sync, needed)) = self.high_watermark.shortage() {
            return Err(Error::NotEnoughReplicas { in_sync, needed });
        }

        let offset = write.end();
        if let Some(batch) = transactions::marker_batch(marker, state) {
            let bytes = batch.len();
            write.push(Payload::Batches(vec![batch]), bytes, &self.queue)?;
            state.write_marker(marker.written_as(), marker.outcome);
        }

        let last_offset = write.end().saturating_sub(1);
        Ok(AppendReceipt {
            base_offset: last_offset,
            last_offset,
            append_time: None,
            durability: context.config.durability,
            origin: if write.end() > offset { DuplicateStatus::Written } else { DuplicateStatus::Forgotten },
            key_window_ms: None,
        })
    }

    /// Adds an append to the write. If a crash left the request partly written, `resumed` holds its first offset and
    /// the number of its batches that are already in the log.
    fn write(
        &mut self,
        append: Append,
        resumed: Option<(Offset, usize)>,
        write: &mut WriteBatch,
        state: &mut PlannedState<'_>,
        context: LeaderContext<'_>,
    ) {
        let key_window_ms = self.key_window_ms(&append);
        let transaction_time = append.transactional_batch().map(RecordBatch::max_timestamp);
        let Append { sequences, payload: Some(mut payload), bytes, reply, .. } = append else {
            return append.reply.send_not_found();
        };
        let (first, written) = resumed.unwrap_or((write.end(), 0));
        if let Payload::Batches(batches) = &mut payload {
            batches.drain(..written);
        }
        let mut offset = write.end();
        self.key_states.take_if(|states| states.note(&payload, offset).is_none());
        // If other records follow the written batches, the offsets of the request are not consecutive.
        let before: u64 = sequences[..written].iter().map(|(_, records)| u64::from(*records)).sum();
        let origin = if first.checked_add(before) == Some(offset) {
            DuplicateStatus::Written
        } else {
            DuplicateStatus::Forgotten
        };
        if let Err(error) = write.push(payload, bytes, &self.queue) {
            return reply.send(Err(error));
        }
        if transaction_time.is_none() {
            state.write_plain(write.end());
        }
        for (producer, records) in &sequences[written..] {
            match transaction_time {
                Some(time) => state.write_transactional(*producer, *records, offset, time),
                None => state.write(*producer, *records, offset),
            }
            offset = offset.checked_add(u64::from(*records)).unwrap_or(Offset::MAX);
        }
        let receipt = AppendReceipt {
            base_offset: first,
            last_offset: write.end().saturating_sub(1),
            append_time: write.append_time(),
            durability: context.config.durability,
            origin,
            key_window_ms,
        };
        self.acknowledge(reply, receipt, write);
        if let Some((producer, records)) = sequences.last() {
            // A buffered append that was waiting for this sequence goes next.
            let next = self.reorder_buffer.take_next(producer.advanced_by(*records));
            next.into_iter().rev().for_each(|append| self.queue.push_front(append));
        }
    }

    fn key_window_ms(&self, append: &Append) -> Option<i64> {
        append.sequences.last().filter(|(producer, _)| producer.is_idempotency_key()).map(|_| self.keys.remembered_ms())
    }

    /// Acknowledges an append as soon as its `acks` setting is satisfied: now, after the write, or once its records are
    /// below the high watermark.
    fn acknowledge(&mut self, reply: AppendReply, receipt: AppendReceipt, write: &mut WriteBatch) {
        let safe_end = if reply.acks == Acks::All { self.high_watermark.get() } else { write.start() };
        match reply.acks {
            _ if receipt.last_offset < safe_end => reply.send(Ok(receipt)),
            Acks::All => self.pending.push(reply, receipt),
            Acks::None | Acks::Leader => write.reply_unsynced(reply, receipt),
        }
    }

    /// Rejects an append. If the append has `acks=all` and conflicts with records in the log, the error is sent only
    /// once the high watermark has reached `log_end`. Until then, a failover could remove the conflicting records, and
    /// a delayed attempt of the same request could succeed after the client was told that it had failed. A new
    /// leader must also have confirmed its in-sync replicas, because an earlier leader with the request's records could
    /// otherwise be elected again.
    fn reject(&mut self, reply: AppendReply, error: Error, log_end: Offset) {
        let is_conflict = matches!(
            error,
            Error::OffsetMismatch { .. }
                | Error::SequenceGap { .. }
                | Error::ProducerFenced { .. }
                | Error::IdempotencyKeyReused
                | Error::NotWritten
                | Error::Key(KeyError::Changed { .. })
                | Error::Transaction(TransactionError::ConditionFailed { .. })
        );
        let is_final = || self.high_watermark.get() >= log_end && self.offsets().is_confirmed;
        if !is_conflict || reply.acks != Acks::All || is_final() {
            return reply.send(Err(error));
        }

        match self.high_watermark.shortage() {
            // The high watermark cannot advance, so the client must retry to learn the outcome.
            Some((in_sync, needed)) => reply.send(Err(Error::NotEnoughReplicas { in_sync, needed })),
            None => self.pending.push_rejection(Rejection { reply, error, log_end }),
        }
    }

    /// Recomputes the high watermark after the log has changed. Once readers can see the new value, call
    /// [`Leader::release`] to acknowledge the appends below that value.
    pub(super) fn advance(&mut self, log: &PartitionLog) {
        self.lost.take_if(|lost| lost.end <= log.log_end());
        self.high_watermark.set_log_start(log.log_start());
        self.high_watermark.advance(log.log_end(), log.synced_end());
    }

    /// Records the log end after a write whose sync has not finished.
    pub(super) fn note_written(&mut self, log_end: Offset) {
        self.high_watermark.advance(log_end, self.offsets().synced_end);
    }

    /// Acknowledges the appends below the high watermark.
    pub(super) fn release(&mut self) {
        self.pending.release(self.high_watermark.get(), || self.keys.remembered_ms());
    }

    /// Fails the appends that are affected by a failed write.
    pub(super) fn write_failed(&mut self, mut write: WriteBatch, error: &Error, log: &PartitionLog) {
        write.take_unanswered().into_iter().for_each(|(reply, receipt)| self.pending.push(reply, receipt));
        // A log that accepts no more writes will not be synced either.
        let lost_from = if log.is_writable() { log.log_end() } else { log.synced_end() };
        self.pending.fail(lost_from, log.log_end(), error);
    }

    /// Fails the appends that were waiting for a sync that has failed.
    pub(super) fn sync_failed(&mut self, log: &PartitionLog) {
        self.pending.fail(log.synced_end(), log.log_end(), &Error::WriteOutcomeUnknown);
    }

    /// Resumes after an automatic repair, which leaves the log fully synced but possibly shorter. Returns the number of
    /// previously readable records that were lost, which is always 0 with `durability=fsync`.
    pub(super) fn log_repaired(&mut self, log: &PartitionLog) -> u64 {
        let before = self.high_watermark.get();
        let role = self.offsets().role;
        let counted_end = self.high_watermark.counted_end();
        self.high_watermark.reset(log.log_end());

        let is_leading = self.offsets().role.refusal().is_none();
        if !is_leading && log.log_end() < counted_end {
            let end = self.lost.map_or(counted_end, |lost| lost.end.max(counted_end));
            self.lost = Some(LostRecords { end, role });
        }

        let from = if is_leading { log.log_end() } else { Offset::ZERO };
        self.pending.fail(from, log.log_end(), &Error::WriteOutcomeUnknown);
        before.since(self.high_watermark.get())
    }

    /// Rejects the appends in the reorder buffer because the partition is closing.
    pub(super) fn refuse_buffered(&mut self) {
        self.reorder_buffer.refuse_all();
    }

    /// Forwards the unwritten appends that have a `redirect` to the next leader, and fails the others with `error`.
    pub(super) fn refuse_queue(&mut self, error: &Error) {
        self.queue.drain(..).for_each(|append| append.turn_away(error));
        self.refuse_buffered();
    }

    /// Fails all appends because the log is gone or is closing.
    pub(super) fn refuse_all(&mut self) {
        self.refuse_queue(&Error::LeaderUnavailable);
        self.pending.fail(Offset::ZERO, Offset::ZERO, &Error::WriteTimeout);
    }
}

#[cfg(test)]
mod tests;

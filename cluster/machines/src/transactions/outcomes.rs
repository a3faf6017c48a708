//! Remembers the outcomes that clients may still ask for: those of multi-request transactions, and of committed
//! requests with an idempotency key.

use std::collections::{BTreeMap, VecDeque};

use tidegate_model::security::principal::Principal;
use tidegate_types::{Timestamp, TransactionId};
use tokio::time::Instant;

use super::calls::Ended;
use super::keys::{Keys, WINDOW};
use super::state::age;

/// The memory limit for the transaction outcomes that one coordinator remembers for retries. Above the limit, the
/// oldest outcomes of the user with the most outcomes are dropped. Retries still create no duplicates, because
/// idempotency keys are stored separately.
const BYTES_MAX: usize = 8 << 20;
/// The estimated memory of an outcome, excluding its results.
const OUTCOME_BYTES: usize = 320;

#[derive(Debug, Clone, Default)]
pub(super) struct Outcomes {
    by_id: BTreeMap<TransactionId, Box<Ended>>,
    pub(super) keys: Keys,
    owners: BTreeMap<Option<Principal>, OwnerQueue>,
    bytes: usize,
    /// A multi-request transaction that started at or before this time may have committed and been forgotten, so a
    /// missing outcome does not prove that it was aborted.
    forgotten_until: Timestamp,
}

#[derive(Debug, Clone, Default)]
struct OwnerQueue {
    oldest_first: VecDeque<RetainedOutcome>,
    bytes: usize,
}

#[derive(Debug, Clone, Copy)]
struct RetainedOutcome {
    id: TransactionId,
    /// When the outcome expires; `None` during the replay.
    until: Option<Instant>,
}

impl Outcomes {
    pub(super) fn get(&self, id: TransactionId) -> Option<&Ended> {
        self.by_id.get(&id).map(AsRef::as_ref)
    }

    pub(super) fn with_key(&self, key: i64) -> Option<Ended> {
        let brief = self.keys.get(key)?;
        Some(self.get(brief.id).cloned().unwrap_or(brief))
    }

    /// Whether the coordinator would still remember this transaction if the transaction had committed. If so, a missing
    /// outcome proves that the transaction did not commit.
    pub(super) fn would_have(&self, id: TransactionId, wall: Timestamp) -> bool {
        let is_recent = age(id.begun_at, wall).max(age(wall, id.begun_at)) < WINDOW;
        !id.is_single_request && is_recent && id.begun_at > self.forgotten_until
    }

    /// Advances `forgotten_until` during the log replay, to 10 minutes (`WINDOW`) before the replayed record's
    /// timestamp. Compaction may have removed the outcomes of transactions that started earlier, so those transactions
    /// must not be presumed aborted.
    pub(super) fn note_record(&mut self, written_at: Timestamp) {
        let window_ms = i64::try_from(WINDOW.as_millis()).unwrap_or(i64::MAX);
        self.note_forgotten(Timestamp::from_millis(written_at.millis().saturating_sub(window_ms)));
        self.keys.note_record(written_at);
    }

    fn note_forgotten(&mut self, begun_at: Timestamp) {
        self.forgotten_until = self.forgotten_until.max(begun_at);
    }

    /// Remembers how a transaction ended, if it spanned several requests or was committed with an idempotency key.
    /// `now` is `None` during the log replay.
    pub(super) fn add(&mut self, ended: Ended, now: Option<Instant>) {
        let id = ended.id;
        let key = ended.key.filter(|_| ended.reason.is_none());
        if (id.is_single_request && key.is_none()) || self.by_id.contains_key(&id) {
            return;
        }

        let queue = self.owners.entry(ended.owner.clone()).or_default();
        queue.oldest_first.push_back(RetainedOutcome { id, until: now.map(|now| now + WINDOW) });
        queue.bytes += bytes_of(&ended);
        self.bytes += bytes_of(&ended);
        if let Some(key) = key {
            self.keys.add(key, &ended);
        }
        self.by_id.insert(id, Box::new(ended));

        while self.bytes > BYTES_MAX
            && let Some(queue) = self.owners.values_mut().max_by_key(|queue| queue.bytes)
            && let Some(oldest) = queue.oldest_first.pop_front()
        {
            self.forget(oldest.id);
        }
    }

    /// Completes the replay. The logged times come from another node's clock, so every outcome is kept for the full
    /// retry window (10 minutes) from now.
    pub(super) fn begin(&mut self, now: Instant) {
        for remembered in self.owners.values_mut().flat_map(|queue| &mut queue.oldest_first) {
            remembered.until = Some(now + WINDOW);
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        let mut expired = Vec::new();
        for queue in self.owners.values_mut() {
            while let Some(oldest) = queue.oldest_first.pop_front_if(|oldest| oldest.until <= Some(now)) {
                expired.push(oldest.id);
            }
        }
        expired.into_iter().for_each(|id| self.forget(id));
        self.owners.retain(|_, queue| !queue.oldest_first.is_empty());
    }

    /// Removes a transaction's remembered outcome. The caller must already have removed its entry from the expiry
    /// queue.
    fn forget(&mut self, id: TransactionId) {
        let Some(ended) = self.by_id.remove(&id) else { return };
        self.bytes -= bytes_of(&ended);
        if let Some(queue) = self.owners.get_mut(&ended.owner) {
            queue.bytes -= bytes_of(&ended);
        }

        if ended.key.is_none() {
            self.note_forgotten(id.begun_at);
        }
    }
}

fn bytes_of(ended: &Ended) -> usize {
    OUTCOME_BYTES + ended.results.as_ref().map_or(0, String::len)
}

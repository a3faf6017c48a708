//! Remembers the idempotency keys of committed requests. A key is never forgotten within the idempotency window; when
//! the limit is reached, new keys are rejected instead.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::security::principal::Principal;
use tidegate_types::topic_config::Durability;
use tidegate_types::{ProducerEpoch, Timestamp, TransactionId};
use tokio::time::Instant;

use super::calls::{Ended, RequestKey};
use super::state::age;
use crate::coordinator::StateLimit;

/// How long a request with an idempotency key can be retried without creating a duplicate.
///
/// The coordinator's log keeps the request's commit decision for longer than this time, so that a new coordinator also
/// recognizes the retry.
pub const WINDOW: Duration = Duration::from_secs(600);
/// How long an idempotency key is kept: the retry window, plus a margin for clock jumps in the replayed log.
pub(super) const KEY_LIFETIME: Duration = WINDOW.saturating_add(Duration::from_secs(10));
/// During the replay, idempotency keys age by the gap between the timestamps of two records, up to this limit. A longer
/// gap may be a clock jump, which must not expire keys early.
const GAP_MAX: Duration = Duration::from_secs(1);
/// The maximum number of idempotency keys on one coordinator. Each takes about 80 bytes.
const KEYS_MAX: usize = 1 << 17;

#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    commits: BTreeMap<i64, Commit>,
    /// Each user's idempotency keys with their expiry times, oldest first.
    owners: BTreeMap<Option<Principal>, VecDeque<Expiry>>,
    limit: StateLimit<KEYS_MAX>,
    /// The clock by which idempotency keys expire: the time spanned by the replayed records, plus the time since the
    /// replay.
    elapsed: Duration,
    last_record_at: Option<Timestamp>,
    last_tick: Option<Instant>,
}

/// What is remembered for an idempotency key: the transaction that committed it, without the produce results. The
/// transaction id is split into separate fields to avoid padding.
#[derive(Debug, Clone, Copy)]
struct Commit {
    content: i32,
    begun_at: Timestamp,
    producer_id: i64,
    epoch: i16,
    is_visible: bool,
    durability: Durability,
    /// When the idempotency key expires, in seconds on the [`Keys::elapsed`] clock.
    until: u64,
}

#[derive(Debug, Clone, Copy)]
struct Expiry {
    key: i64,
    until: u64,
}

impl Keys {
    /// Looks up the committed transaction for an idempotency key. The produce results, owner and transactional id are
    /// not stored here, and are left empty.
    pub(super) fn get(&self, key: i64) -> Option<Ended> {
        let Commit { content, begun_at, producer_id, epoch, is_visible, durability, .. } = *self.commits.get(&key)?;
        let producer = ProducerEpoch { id: producer_id, epoch };
        Some(Ended {
            scope: None,
            id: TransactionId { begun_at, producer, is_single_request: true },
            owner: None,
            name: None,
            reason: None,
            steps: 1,
            is_visible,
            durability,
            key: Some(RequestKey { id: key, content }),
            results: None,
        })
    }

    /// Checks that a user is below its limit on remembered idempotency keys. Requests in progress are limited
    /// separately.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn check_room(&self, owner: Option<&Principal>) -> Result<(), Error> {
        let has_room = self.limit.has_room(owner, 1, owner.is_some());
        if has_room { Ok(()) } else { Err(Error::Overloaded { what: "this user's transaction idempotency keys" }) }
    }

    pub(super) fn add(&mut self, key: RequestKey, ended: &Ended) {
        let Ended { id: TransactionId { begun_at, producer, .. }, is_visible, durability, .. } = *ended;
        let ProducerEpoch { id: producer_id, epoch } = producer;
        let until = (self.elapsed + KEY_LIFETIME).as_secs();

        let commit = Commit { content: key.content, begun_at, producer_id, epoch, is_visible, durability, until };
        self.commits.insert(key.id, commit);
        self.limit.add(ended.owner.as_ref(), 1);
        self.owners.entry(ended.owner.clone()).or_default().push_back(Expiry { key: key.id, until });
    }

    /// During the log replay, advances the expiry clock of the idempotency keys by the time since the previous record,
    /// but by at most `GAP_MAX`. Otherwise no key would expire during the replay, and old keys from the log would count
    /// against the limit on remembered keys.
    pub(super) fn note_record(&mut self, written_at: Timestamp) {
        let before = self.last_record_at.replace(written_at).unwrap_or(written_at);
        self.advance(age(before, written_at).min(GAP_MAX));
    }

    /// Ages the idempotency keys by the time since the last call.
    pub(super) fn tick(&mut self, now: Instant) {
        let before = self.last_tick.replace(now).unwrap_or(now);
        self.advance(now.saturating_duration_since(before));
    }

    fn advance(&mut self, time: Duration) {
        let before = self.elapsed.as_secs();
        self.elapsed += time;
        let second = self.elapsed.as_secs();
        if second == before {
            return;
        }

        self.owners.retain(|owner, queue| {
            while let Some(Expiry { key, until }) = queue.pop_front_if(|oldest| oldest.until <= second) {
                self.limit.remove(owner.as_ref(), 1);
                // The log has a key twice if it was used again after its window.
                if self.commits.get(&key).is_some_and(|commit| commit.until == until) {
                    self.commits.remove(&key);
                }
            }
            queue.shrink_to(2 * queue.len());
            !queue.is_empty()
        });
    }
}

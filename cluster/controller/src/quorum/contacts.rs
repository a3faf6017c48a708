//! Tracks when this node last exchanged messages with the other quorum members, and how long its log writes take.
//!
//! openraft also tracks this, but cannot be queried while it waits for the disk, so the election timers read these
//! values instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::Vote;
use parking_lot::Mutex;
use tokio::time::Instant;

/// This node's latest contact with a leader, or with a candidate that it voted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeaderContact {
    /// The sender's Raft vote (its term and node id). The vote is marked as committed if the sender is a leader rather
    /// than a candidate.
    pub(super) vote: Vote<u64>,
    pub(super) at: Instant,
}

/// Timing of this node's writes to its Raft log.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Writes {
    /// The duration of the last completed write.
    pub(super) last: Duration,
    pub(super) running_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Contacts {
    heard: Mutex<LeaderContact>,
    /// The send time of the latest request that each member has accepted from this leader.
    accepted: Mutex<BTreeMap<u64, Instant>>,
    writes: Mutex<Writes>,
    /// Set while this node leads the quorum but gets no responses from a majority. The node then stops sending Raft
    /// messages. Otherwise its messages might still reach the other voters and keep them from electing a new leader.
    is_muted: AtomicBool,
    /// Set when a leader's log conflicts with entries that this node has already applied.
    is_forked: AtomicBool,
}

impl Default for Contacts {
    fn default() -> Self {
        Self {
            heard: Mutex::new(LeaderContact { vote: Vote::default(), at: Instant::now() }),
            accepted: Mutex::default(),
            writes: Mutex::default(),
            is_muted: AtomicBool::new(false),
            is_forked: AtomicBool::new(false),
        }
    }
}

impl Contacts {
    pub(super) fn heard(&self) -> LeaderContact {
        *self.heard.lock()
    }

    /// Records a message from the leader or candidate with this Raft `vote` (term and node id). The message is ignored
    /// if a later vote is already recorded. Returns the vote that was recorded before the call.
    pub(super) fn hear(&self, vote: Vote<u64>) -> Vote<u64> {
        let mut heard = self.heard.lock();
        let before = heard.vote;
        if vote >= before {
            *heard = LeaderContact { vote, at: Instant::now() };
        }
        before
    }

    pub(super) fn note_accepted(&self, member: u64, sent_at: Instant) {
        let mut accepted = self.accepted.lock();
        let latest = accepted.entry(member).or_insert(sent_at);
        *latest = sent_at.max(*latest);
    }

    /// The quorum members that have accepted a recent request from this leader. A request is recent if it was sent
    /// within the last `time`.
    pub(super) fn accepting(&self, time: Duration) -> BTreeSet<u64> {
        self.accepted
            .lock()
            .iter()
            .filter(|(_, sent_at)| sent_at.elapsed() <= time)
            .map(|(member, _)| *member)
            .collect()
    }

    pub(super) fn writes(&self) -> Writes {
        *self.writes.lock()
    }

    /// Runs a write to the Raft log, and notes its duration.
    pub(super) async fn timed<T>(&self, write: impl Future<Output = T>) -> T {
        let start = Instant::now();
        self.writes.lock().running_since = Some(start);
        let result = write.await;
        *self.writes.lock() = Writes { last: start.elapsed(), running_since: None };
        result
    }

    pub(super) fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Relaxed)
    }

    pub(super) fn set_muted(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }

    pub(super) fn is_forked(&self) -> bool {
        self.is_forked.load(Ordering::Relaxed)
    }

    pub(super) fn note_fork(&self) {
        if !self.is_forked.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "the controller lacks metadata that this node has applied; this node keeps its own copy and stops \
                 serving requests"
            );
        }
    }
}

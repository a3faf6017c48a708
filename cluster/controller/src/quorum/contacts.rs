//! When this node and the other members of the quorum have last heard each other, and how long its disk takes.
//!
//! openraft knows the same, but it answers nothing while it waits for the disk. The timers read these values instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::Vote;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The last message of a leader, or the last vote that this node has granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeaderContact {
    /// It is committed if a leader has sent it.
    pub(super) vote: Vote<u64>,
    pub(super) at: Instant,
}

/// The writes of this node to its log.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Writes {
    /// The duration of the last one that has ended.
    pub(super) last: Duration,
    pub(super) running_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Contacts {
    heard: Mutex<LeaderContact>,
    /// For each member, when this leader has sent the last call that the member has accepted.
    accepted: Mutex<BTreeMap<u64, Instant>>,
    writes: Mutex<Writes>,
    /// Set while this node is a leader that no majority answers. It then sends nothing, so that the others elect a new
    /// leader also if its messages still reach them.
    is_muted: AtomicBool,
    /// Set when a leader has other entries than those that this node has applied.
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

    /// Notes a leader or a candidate, unless a later one is known. Returns the one that was known before.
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

    /// The members that have accepted a call of the last `time`.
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

    /// Runs a write to the log, and notes its duration.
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
                "the controller lacks metadata that this node has applied; this node keeps it, and serves no requests"
            );
        }
    }
}

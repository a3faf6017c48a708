//! What the members of the group know together, and the checks that do not depend on their protocol.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_types::{GroupId, PartitionIndex, TopicName, TopicPartition};
use tokio::time::sleep;
use tracing::debug;

use crate::client::Record;
use crate::os;
use crate::random::{self, one_in};
use crate::world::world;

pub const TOPIC: &str = "groups";

/// How long a replaced coordinator can keep renewing sessions: about one node lease.
const OVERLAP_MAX: Duration = Duration::from_secs(2);

pub fn group_id() -> GroupId {
    GroupId::new("members").unwrap()
}

pub fn partition_of(topic: &str, index: u32) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex::new(index) }
}

/// The number of the topic's partitions, or 1 while no node is running.
pub fn partition_count() -> u32 {
    world().metadata().topic(TOPIC).map_or(1, |topic| topic.partition_count())
}

/// How old a response can be. A replaced coordinator can serve its old state, but not after a single fault.
fn staleness() -> Duration {
    let is_exact = world().plan.is_one_at_a_time || world().plan.nodes == 1 || !world().is_running();
    Duration::from_secs(if is_exact { 0 } else { 6 })
}

/// The values of an offset that only grows, by the time at which a client learned them.
#[derive(Default)]
pub struct History(BTreeMap<Duration, u64>);

impl History {
    pub fn raise(&mut self, offset: u64) {
        if offset > self.latest() {
            self.0.insert(os::now(), offset);
        }
    }

    fn latest(&self) -> u64 {
        self.0.last_key_value().map_or(0, |(_, offset)| *offset)
    }

    /// The lowest value that a request may return.
    pub fn minimum(&self, sent_at: Duration) -> u64 {
        self.0.range(..sent_at.saturating_sub(staleness())).next_back().map_or(0, |(_, offset)| *offset)
    }
}

#[derive(Default)]
struct Progress {
    /// Every record before this offset has reached a member.
    delivered: u64,
    committed: History,
}

struct Session {
    joined_at: Duration,
    /// The coordinator must not remove the member before this time.
    valid_until: Duration,
    partitions: BTreeSet<u32>,
}

#[derive(Default)]
pub struct Ledger {
    pub session_timeout_ms: i32,
    partitions: RefCell<BTreeMap<u32, Progress>>,
    sessions: RefCell<BTreeMap<String, Session>>,
    final_offsets: OnceCell<Vec<u64>>,
}

impl Ledger {
    pub fn new(session_timeout_ms: i32) -> Self {
        Self { session_timeout_ms, ..Self::default() }
    }

    /// Lets the members stop once they have committed these offsets.
    pub fn finish_at(&self, offsets: Vec<u64>) {
        self.final_offsets.set(offsets).unwrap();
    }

    pub fn is_finished(&self) -> bool {
        let is_committed = |(partition, end): (u32, &u64)| self.committed(partition) >= *end;
        self.final_offsets.get().is_some_and(|offsets| (0..).zip(offsets).all(is_committed))
    }

    pub fn delivered(&self, partition: u32) -> u64 {
        self.partitions.borrow().get(&partition).map_or(0, |progress| progress.delivered)
    }

    pub fn committed(&self, partition: u32) -> u64 {
        self.partitions.borrow().get(&partition).map_or(0, |progress| progress.committed.latest())
    }

    /// Whether a request must find committed offsets.
    pub fn has_commits(&self, sent_at: Duration) -> bool {
        self.partitions.borrow().values().any(|progress| progress.committed.minimum(sent_at) > 0)
    }

    /// Checks records that a member has received at `position`, and returns its next position.
    pub fn deliver(&self, partition: u32, position: u64, records: &[Record]) -> u64 {
        let end = position + records.len() as u64;
        let is_complete = records.iter().map(|record| record.offset).eq(position..end);
        assert!(is_complete, "{TOPIC}-{partition}: a member at offset {position} received {records:?}");

        let delivered = self.delivered(partition);
        assert!(position <= delivered, "{TOPIC}-{partition}: the group skipped from {delivered} to {position}");
        self.partitions.borrow_mut().entry(partition).or_default().delivered = delivered.max(end);
        end
    }

    pub fn note_commit(&self, partition: u32, offset: u64) {
        if offset > self.committed(partition) {
            debug!("{TOPIC}-{partition}: offset {offset} is committed");
            self.partitions.borrow_mut().entry(partition).or_default().committed.raise(offset);
        }
    }

    /// Checks a committed offset that a node has reported.
    pub fn check_committed(&self, partition: u32, offset: u64, sent_at: Duration) {
        let minimum = self.partitions.borrow().get(&partition).map_or(0, |it| it.committed.minimum(sent_at));
        let delivered = self.delivered(partition);
        assert!(offset >= minimum, "{TOPIC}-{partition}: the committed offset moved back from {minimum} to {offset}");
        assert!(offset <= delivered, "{TOPIC}-{partition}: the committed offset {offset} skips offset {delivered}");
        self.note_commit(partition, offset);
    }

    /// Notes a request that has renewed a member's session, and checks that no other live member has its partitions.
    pub fn renew(&self, member: &str, partitions: BTreeSet<u32>, sent_at: Duration) {
        let now = os::now();
        let timeout = Duration::from_millis(self.session_timeout_ms as u64);
        // The coordinator's clock may run fast.
        let valid_until = sent_at + timeout.mul_f64(0.99).saturating_sub(staleness().min(OVERLAP_MAX));

        let mut sessions = self.sessions.borrow_mut();
        let joined_at = sessions.remove(member).map_or(now, |session| session.joined_at);
        for (other, session) in sessions.iter().filter(|(_, session)| now < session.valid_until.min(valid_until)) {
            let shared = session.partitions.intersection(&partitions).next();
            assert_eq!(shared, None, "{member} and {other} own the same partition");
        }
        sessions.insert(member.to_owned(), Session { joined_at, valid_until, partitions });
    }

    /// Notes that a member gives up all of its partitions.
    pub fn release(&self, member: &str) {
        self.sessions.borrow_mut().remove(member);
    }

    /// Checks a response that says that a member was removed. Returns whether the removal is certain, which it is not
    /// if the response may be older than the member.
    pub fn check_removal(&self, member: &str, sent_at: Duration) -> bool {
        let session = self.sessions.borrow_mut().remove(member);
        let Some(session) = session.filter(|session| session.joined_at + staleness() <= sent_at) else { return false };
        assert!(os::now() >= session.valid_until, "{member} was removed before {:?}", session.valid_until);
        true
    }

    /// Waits between a member's requests, sometimes for longer than the session timeout.
    pub async fn pause(&self, member: &str) {
        if is_disrupted(80) {
            debug!("{member} stalls");
            let stall = random::millis(..2 * self.session_timeout_ms as u64);
            world().finishing.run_until_cancelled(sleep(stall)).await;
        }
        sleep(random::millis(50..500)).await;
    }
}

/// Draws whether a member fails or leaves. This ends with the faults, so that the group can catch up.
pub fn is_disrupted(odds: u64) -> bool {
    !world().healed.is_cancelled() && one_in(odds)
}

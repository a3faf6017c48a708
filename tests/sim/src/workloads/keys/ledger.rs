//! What the clients have written to each key, and what they have been told about it. The two are compared at the end,
//! when the outcome of every write is known.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tidegate_types::Key;

use crate::client::Record;
use crate::faults::FaultKind;
use crate::os;
use crate::world::world;

pub const IDLE: Duration = Duration::from_secs(12);
/// A clock that is wrong by three seconds is not noticed, and clocks drift.
const EXPIRY_AGE_MIN: Duration = IDLE.saturating_sub(Duration::from_secs(4));
/// Less than the shortest `delete.retention.ms` of the workload.
const TOMBSTONE_AGE_MIN: Duration = Duration::from_millis(500);
/// How long a replaced leader may serve its old log.
const STALENESS_MAX: Duration = Duration::from_secs(6);

/// Which records leave the topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cleanup {
    Nothing,
    Compaction,
    Deletion,
    DeletionAndExpiry,
}

pub struct Ledger {
    pub topic: &'static str,
    pub cleanup: Cleanup,
    pub keys: RefCell<BTreeMap<Key, History>>,
}

/// A committed record. It was written at some time within `during`.
pub struct Entry {
    pub value: Option<Bytes>,
    pub during: Range<Duration>,
}

/// A response that claims to have all of a key's records in a range of offsets.
#[derive(Debug)]
pub struct Read {
    pub offsets: Range<u64>,
    pub records: Vec<Record>,
    pub end: Option<KeyEnd>,
    /// Whether the response came from the index, and not from an ordinary fetch.
    pub is_by_key: bool,
}

/// The claim that the key's records below an offset end at `key_end`.
#[derive(Debug, Clone, Copy)]
pub struct KeyEnd {
    pub below: u64,
    pub key_end: u64,
}

/// Everything about one key. Each response is kept with the time of its arrival.
#[derive(Default)]
pub struct History {
    pub entries: BTreeMap<u64, Entry>,
    pub reads: Vec<(Duration, Read)>,
    /// The conditions that were accepted, also in transactions that were then aborted.
    pub conditions: Vec<(Duration, KeyEnd)>,
    /// An end that the key had before a request, and the end that the response reported.
    pub changes: Vec<(Duration, u64, u64)>,
    /// The end that a client has heard of last, which the next condition expects.
    pub heard_end: u64,
    /// Whether a delayed attempt of a rejected request could still be written, because it expects the key to be absent.
    pub has_stray_attempt: bool,
    /// Whether the coordinator has forgotten the outcome of a transaction with this key.
    pub has_unknown_outcome: bool,
}

impl Ledger {
    pub fn of(&self, key: &Key) -> RefMut<'_, History> {
        RefMut::map(self.keys.borrow_mut(), |keys| keys.entry(key.clone()).or_default())
    }

    pub fn all_keys(&self) -> Vec<Key> {
        self.keys.borrow().keys().cloned().collect()
    }

    pub fn note_read(&self, key: &Key, read: Read) {
        let is_own =
            |record: &Record| record.key.as_deref() == Some(key.as_bytes()) && read.offsets.contains(&record.offset);
        let is_valid = read.records.iter().all(is_own) && read.records.is_sorted_by(|a, b| a.offset < b.offset);
        assert!(is_valid, "{}: {key:?} has repeated or foreign records in {read:?}", self.topic);
        self.of(key).reads.push((os::now(), read));
    }

    /// Notes the end that a read has reported. It must not be older than what was read well before `sent_at`.
    pub fn note_end(&self, key: &Key, sent_at: Duration, key_end: u64) {
        let mut history = self.of(key);
        let earlier = history.reads.iter().filter(|(at, _)| *at + STALENESS_MAX < sent_at);
        let before = earlier.filter_map(|(_, read)| Some(read.end?.key_end)).max().unwrap_or(0);
        history.changes.push((os::now(), before, key_end));
        history.heard_end = key_end;
    }

    /// Whether the key's last record is at or after `next`, and is certain to be still there.
    pub fn has_unread(&self, key: &Key, next: u64) -> bool {
        let history = self.of(key);
        let mut unread = history.entries.range(next..);
        let is_kept = unread.next_back().is_some_and(|(last, _)| !history.may_lack(self.cleanup, *last, os::now()));
        is_kept && !history.has_unknown_outcome
    }

    pub fn verify(&self) {
        for (key, history) in self.keys.borrow_mut().iter_mut().filter(|(_, history)| history.is_complete()) {
            let name = format!("{}: {key:?}", self.topic);
            history.add_expiries(&name, self.cleanup);
            history.reads.iter().for_each(|(at, read)| history.check_read(&name, self.cleanup, *at, read));
            history.check_ends(&name, self.cleanup);
        }
    }
}

impl History {
    /// Whether `entries` has every record that the clients have written.
    fn is_complete(&self) -> bool {
        let read_ends = self.reads.iter().flat_map(|(_, read)| read.records.iter().map(|record| record.offset + 1));
        let mut ends = read_ends.chain(self.changes.iter().map(|(.., key_end)| *key_end));
        let is_known = |end: u64| end == 0 || self.entries.contains_key(&(end - 1));
        !self.has_unknown_outcome && (!self.has_stray_attempt || ends.all(is_known))
    }

    /// The end of the last record below an offset, or 0 if that record is a tombstone.
    fn end_below(&self, offset: u64) -> u64 {
        let last = self.entries.range(..offset).next_back();
        last.filter(|(_, entry)| entry.value.is_some()).map_or(0, |(offset, _)| offset + 1)
    }

    /// Whether the key may have been idle for long enough after the record at `offset`, by the time `at`.
    fn may_have_expired(&self, cleanup: Cleanup, offset: u64, at: Duration) -> bool {
        let idle_until = self.entries.range(offset + 1..).next().map_or(at, |(_, next)| at.min(next.during.end));
        cleanup == Cleanup::DeletionAndExpiry && idle_until > self.entries[&offset].during.start + EXPIRY_AGE_MIN
    }

    /// Whether a tombstone may have followed the record at `offset`, by the time `at`.
    fn may_be_deleted(&self, cleanup: Cleanup, offset: u64, at: Duration) -> bool {
        self.entries.range(offset..).any(|(later, entry)| match entry.value {
            Some(_) => self.may_have_expired(cleanup, *later, at),
            None => *later > offset && entry.during.start <= at,
        })
    }

    fn may_lack(&self, cleanup: Cleanup, offset: u64, at: Duration) -> bool {
        let entry = &self.entries[&offset];
        let is_old = at > entry.during.start + TOMBSTONE_AGE_MIN || world().plan.has(FaultKind::ClockJump);
        match cleanup {
            Cleanup::Nothing => false,
            _ if entry.value.is_none() && is_old => true,
            Cleanup::Compaction => self.entries.range(offset + 1..).any(|(_, later)| later.during.start <= at),
            Cleanup::Deletion | Cleanup::DeletionAndExpiry => self.may_be_deleted(cleanup, offset, at),
        }
    }

    /// Enters the tombstones that were read although no client has committed them.
    fn add_expiries(&mut self, name: &str, cleanup: Cleanup) {
        for (at, read) in &self.reads {
            for Record { offset, value, .. } in &read.records {
                if value.is_some() || self.entries.contains_key(offset) {
                    continue;
                }
                let last = self.end_below(*offset).checked_sub(1);
                let Some(last) = last.filter(|last| self.may_have_expired(cleanup, *last, *at)) else {
                    panic!("{name} has an early or aborted tombstone at offset {offset}, read at {at:?}");
                };
                let during = self.entries[&last].during.start + EXPIRY_AGE_MIN..*at;
                self.entries.insert(*offset, Entry { value: None, during });
            }
        }
    }

    fn check_read(&self, name: &str, cleanup: Cleanup, at: Duration, read: &Read) {
        let Read { offsets, records, end, is_by_key } = read;
        for Record { offset, value, .. } in records {
            let is_committed = self.entries.get(offset).is_some_and(|entry| entry.value == *value);
            assert!(is_committed, "{name} has a rejected, aborted or repeated value at {offset}, read at {at:?}");
        }
        for offset in self.entries.range(offsets.clone()).map(|(offset, _)| *offset) {
            let is_read = records.binary_search_by_key(&offset, |record| record.offset).is_ok();
            assert!(is_read || self.may_lack(cleanup, offset, at), "{name} lacks {offset} in {offsets:?} at {at:?}");
        }

        // The index of a history hides all records before a tombstone. A log has at least the tombstone after them.
        let hides = *is_by_key && matches!(cleanup, Cleanup::Deletion | Cleanup::DeletionAndExpiry);
        let oldest = if hides { records.first() } else { records.last().filter(|it| !is_by_key && it.value.is_some()) };
        if let Some(Record { offset, .. }) = oldest {
            let below = end.map_or(offsets.end, |end| end.below.max(offsets.end));
            let is_deleted = self.entries.range(offset + 1..below).any(|(_, entry)| entry.value.is_none());
            assert!(!is_deleted, "{name} has returned with the deleted offset {offset} at {at:?}");
        }

        if let Some(KeyEnd { below, key_end }) = *end {
            let real = self.end_below(below);
            let is_right = key_end == real || (key_end == 0 && self.may_be_deleted(cleanup, real - 1, at));
            assert!(is_right, "{name} ends at {real} below {below}, but a read at {at:?} got {key_end}");
        }
    }

    fn check_ends(&self, name: &str, cleanup: Cleanup) {
        for &(at, KeyEnd { below, key_end }) in &self.conditions {
            let real = self.end_below(below);
            let is_right = key_end == real || (key_end == 0 && self.may_have_expired(cleanup, real - 1, at));
            assert!(is_right, "{name} ended at {real}, but the append at offset {below} expected {key_end}");
        }
        for &(at, before, key_end) in &self.changes {
            let is_possible = match key_end {
                0 => before == 0 || self.may_be_deleted(cleanup, before - 1, at),
                _ => key_end >= before && self.end_below(key_end) == key_end,
            };
            assert!(is_possible, "{name} cannot have gone from the end {before} to {key_end} by {at:?}");
        }
    }
}

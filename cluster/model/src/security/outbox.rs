//! The audit outbox: the part of the metadata that holds audit events until they are written to the audit topic.
//!
//! An event is added by the same command that changes the accounts, so a crash cannot keep the change but lose the
//! event.

use rpds::RedBlackTreeMapSync as Map;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::audit::AuditKind;
use super::principal::Principal;

// All nodes must reject the same events, so changing these limits requires a new cluster version.
/// The size limits for the events of one kind: in total, and per principal.
const KIND_BYTES_MAX: usize = 64 << 20;
const OWNER_BYTES_MAX: usize = 8 << 20;
/// The maximum size of one audit event. Without this limit, an event too large for the audit topic would block all
/// later events.
const EVENT_BYTES_MAX: usize = 4 << 20;
/// The estimated memory of an event, excluding its JSON.
const ENTRY_BYTES: usize = 256;
/// The first byte of an event's key in the store. The records of the accounts begin with other letters.
const KEY_LETTER: u8 = b'e';

/// An event for the audit topic. It is part of the metadata log, so its fields are never renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEvent {
    /// The `event_id`, which is also the idempotency key for writing the event.
    pub id: Uuid,
    /// Determines the partition of the audit topic.
    pub kind: AuditKind,
    /// The caller that caused the event.
    pub owner: Principal,
    /// The record value to write.
    pub json: String,
}

impl AuditEvent {
    fn weight(&self) -> usize {
        ENTRY_BYTES + self.json.len()
    }
}

/// An audit event that is stored in the metadata until it has been written to the audit topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingEvent {
    /// The metadata version of the change that the event describes.
    pub version: u64,
    pub event: AuditEvent,
}

impl WaitingEvent {
    /// The event's key in the store: a prefix letter, the partition (1 byte), and the version (8 bytes, big-endian).
    pub fn key(&self) -> Vec<u8> {
        [&[KEY_LETTER, self.event.kind as u8][..], &self.version.to_be_bytes()].concat()
    }
}

/// The events waiting to be written. Each kind has its own limit, so that token events cannot crowd out administrators'
/// changes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AuditOutbox {
    queues: [Queue; AuditKind::ALL.len()],
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Queue {
    by_version: Map<u64, WaitingEvent>,
    weights: Map<Principal, usize>,
    weight: usize,
}

impl Queue {
    fn weight_of(&self, owner: &Principal) -> usize {
        self.weights.get(owner).copied().unwrap_or(0)
    }
}

impl AuditOutbox {
    /// Whether a storage key belongs to an audit event rather than to an account record. Both are kept in the same part
    /// of the metadata store.
    pub fn is_key(key: &[u8]) -> bool {
        key.first() == Some(&KEY_LETTER)
    }

    /// The event with this key, if there is one.
    pub fn record(&self, key: &[u8]) -> Option<&WaitingEvent> {
        let [KEY_LETTER, kind, version @ ..] = key else { return None };
        self.queues.get(usize::from(*kind))?.by_version.get(&u64::from_be_bytes(version.try_into().ok()?))
    }

    /// The events of all kinds, in a fixed order.
    pub fn all(&self) -> impl Iterator<Item = &WaitingEvent> {
        self.queues.iter().flat_map(|queue| queue.by_version.values())
    }

    /// The events of one kind, the oldest first.
    pub fn waiting(&self, kind: AuditKind) -> impl Iterator<Item = &WaitingEvent> {
        self.queues[kind as usize].by_version.values()
    }

    pub fn count(&self, kind: AuditKind) -> usize {
        self.queues[kind as usize].by_version.size()
    }

    pub fn has_room_for(&self, event: &AuditEvent) -> bool {
        let queue = &self.queues[event.kind as usize];
        let weight = event.weight();
        weight <= EVENT_BYTES_MAX
            && queue.weight_of(&event.owner) + weight <= OWNER_BYTES_MAX
            && queue.weight + weight <= KIND_BYTES_MAX
    }

    pub fn insert(&mut self, waiting: WaitingEvent) {
        let event = &waiting.event;
        let queue = &mut self.queues[event.kind as usize];
        queue.weight += event.weight();
        queue.weights.insert_mut(event.owner.clone(), queue.weight_of(&event.owner) + event.weight());
        queue.by_version.insert_mut(waiting.version, waiting);
    }

    /// Removes the events of a kind up to and including a version. Returns their keys.
    pub fn remove_through(&mut self, kind: AuditKind, through: u64) -> Vec<Vec<u8>> {
        let queue = &mut self.queues[kind as usize];
        let before = queue.by_version.clone();
        let mut keys = Vec::new();

        for (version, waiting) in before.range(..=through) {
            let event = &waiting.event;
            queue.by_version.remove_mut(version);
            queue.weight -= event.weight();
            match queue.weight_of(&event.owner) - event.weight() {
                0 => _ = queue.weights.remove_mut(&event.owner),
                rest => queue.weights.insert_mut(event.owner.clone(), rest),
            }
            keys.push(waiting.key());
        }
        keys
    }
}

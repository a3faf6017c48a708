//! The share session of a connection: the partitions that the consumer fetches, and the records that the consumer has
//! acquired.
//!
//! Kafka's clients acknowledge by offsets, but the underlying queue requires the receipt that it issued with each
//! delivery. The session therefore maps offset ranges to receipts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;
use rangemap::RangeMap;
use tidegate_cluster::{Error, Gateway, LimitKind, Permit};
use tidegate_model::queues::{Address, QueueDefinition, Receipt, SourceIndex};
use tidegate_types::Offset;
use tokio::time::Instant;
use uuid::Uuid;

/// The memory charged for each partition in a share session, and for each range of acquired records.
const ENTRY_BYTES: usize = 192;
/// When a session tracks more ranges of acquired records than this, it drops the ranges whose leases (acquisition
/// locks) have expired.
const RANGES_KEPT: usize = 1_000;

/// A partition as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic_id: Uuid,
    pub index: i32,
}

#[derive(Debug)]
pub struct ShareSession {
    pub queue: Arc<QueueDefinition>,
    pub member: StrBytes,
    /// The share session epoch expected in the next request.
    pub epoch: i32,
    pub partitions: BTreeSet<PartitionKey>,
    held: BTreeMap<PartitionKey, RangeMap<i64, AcquiredRange>>,
    memory: Option<Permit>,
}

/// Consecutive records that the consumer acquired under one lease (Kafka's acquisition lock).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AcquiredRange {
    source: SourceIndex,
    /// The difference between the records' stored offsets and the offsets that the client sees. It is nonzero for
    /// redelivered dead letters, which are read from the dead-letter topic but shown at their original offsets.
    shift: i64,
    lease: u64,
    until: Instant,
}

impl ShareSession {
    pub fn new(queue: Arc<QueueDefinition>, member: &str) -> Self {
        let member = StrBytes::from_string(member.to_owned());
        Self { queue, member, epoch: 0, partitions: BTreeSet::new(), held: BTreeMap::new(), memory: None }
    }

    /// Marks the record at `offset` as acquired by the share consumer, and stores the expiry time of the acquisition
    /// lock.
    pub fn hold(&mut self, at: PartitionKey, offset: i64, Receipt { address, lease }: Receipt, until: Instant) {
        let hold = AcquiredRange { source: address.source, shift: address.offset.to_i64() - offset, lease, until };
        self.held.entry(at).or_default().insert(offset..offset + 1, hold);
    }

    /// Removes the acquired records at `offsets` from the session, and returns each offset with the receipt needed to
    /// acknowledge it. As in Kafka, a record whose lease has expired no longer counts as acquired.
    pub fn take(&mut self, at: PartitionKey, offsets: Range<i64>) -> Vec<(i64, Receipt)> {
        let Some(held) = self.held.get_mut(&at).filter(|_| !offsets.is_empty()) else { return Vec::new() };
        let mut taken = Vec::new();
        let now = Instant::now();
        for (range, AcquiredRange { source, shift, lease, .. }) in
            held.overlapping(&offsets).filter(|(_, it)| it.until > now)
        {
            for offset in range.start.max(offsets.start)..range.end.min(offsets.end) {
                let address = Offset::from_i64(offset + shift).map(|offset| Address { source: *source, offset });
                taken.extend(address.map(|address| (offset, Receipt { address, lease: *lease })));
            }
        }

        held.remove(offsets);
        if held.is_empty() {
            self.held.remove(&at);
        }
        taken
    }

    /// Removes all acquired records from the session, and returns the receipts needed to acknowledge them.
    pub fn take_all(&mut self) -> Vec<Receipt> {
        let partitions = Vec::from_iter(self.held.keys().copied());
        partitions.into_iter().flat_map(|at| self.take(at, 0..i64::MAX)).map(|(_, receipt)| receipt).collect()
    }

    /// Charges the session's memory to the caller's per-user limit.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub fn count_memory(&mut self, caller: &Gateway) -> Result<(), Error> {
        if self.ranges() > RANGES_KEPT {
            let now = Instant::now();
            for held in self.held.values_mut() {
                *held = std::mem::take(held).into_iter().filter(|(_, hold)| hold.until > now).collect();
            }
        }

        self.memory = None;
        self.memory =
            Some(caller.limit(LimitKind::Subscriptions).admit((self.partitions.len() + self.ranges()) * ENTRY_BYTES)?);
        Ok(())
    }

    fn ranges(&self) -> usize {
        self.held.values().map(RangeMap::len).sum()
    }
}

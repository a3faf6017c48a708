//! The share session of a connection: the partitions that its consumer fetches, and the records that it holds.
//!
//! Kafka's clients acknowledge by offsets, so the session keeps their receipts, as ranges.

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

/// The memory of a partition, and of a range of records.
const ENTRY_BYTES: usize = 192;
/// With more ranges, those whose leases have ended are forgotten.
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
    /// That of the next request.
    pub epoch: i32,
    pub partitions: BTreeSet<PartitionKey>,
    held: BTreeMap<PartitionKey, RangeMap<i64, AcquiredRange>>,
    memory: Option<Permit>,
}

/// Consecutive records under one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct AcquiredRange {
    source: SourceIndex,
    /// From the offsets that the client has to those of the source. They differ after a redrive.
    shift: i64,
    lease: u64,
    until: Instant,
}

impl ShareSession {
    pub fn new(queue: Arc<QueueDefinition>, member: &str) -> Self {
        let member = StrBytes::from_string(member.to_owned());
        Self { queue, member, epoch: 0, partitions: BTreeSet::new(), held: BTreeMap::new(), memory: None }
    }

    /// Notes a record that the client holds up to a time.
    pub fn hold(&mut self, at: PartitionKey, offset: i64, Receipt { address, lease }: Receipt, until: Instant) {
        let hold = AcquiredRange { source: address.source, shift: address.offset.to_i64() - offset, lease, until };
        self.held.entry(at).or_default().insert(offset..offset + 1, hold);
    }

    /// Forgets the records at some offsets, and returns each with its receipt. As in Kafka, a record is no longer held
    /// when its lease has run out.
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

    /// Forgets all records, and returns their receipts.
    pub fn take_all(&mut self) -> Vec<Receipt> {
        let partitions = Vec::from_iter(self.held.keys().copied());
        partitions.into_iter().flat_map(|at| self.take(at, 0..i64::MAX)).map(|(_, receipt)| receipt).collect()
    }

    /// Counts the session in its caller's share.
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

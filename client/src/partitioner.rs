//! Partitioners, which choose a partition for each record that does not specify one.

use std::fmt::Debug;

use crate::record::NewRecord;

/// What a [`Partitioner`] knows about the topic.
#[derive(Debug, Clone, Copy)]
pub struct PartitionChoice<'t> {
    pub topic: &'t str,
    /// The number of partitions, at least 1.
    pub partitions: u32,
    /// The current sticky partition, for records that may go to any partition. It changes after each batch.
    pub sticky: u32,
    /// The number of records that this producer has sent to the topic before.
    pub count: u64,
    /// A random number, drawn for each record, that a partitioner can use to pick a partition.
    pub random: u64,
}

impl PartitionChoice<'_> {
    /// Returns `number` modulo the number of partitions.
    pub fn within(&self, number: u64) -> u32 {
        u32::try_from(number % u64::from(self.partitions)).unwrap_or(0)
    }
}

/// Chooses partitions. Any `Fn(&NewRecord, &PartitionChoice) -> u32` is a partitioner.
///
/// The partitioner is called once for each record, and other sends wait during the call. It should therefore be fast,
/// and it must not call the producer. If it returns a partition that does not exist, the send fails.
pub trait Partitioner: Send + Sync {
    /// Returns the partition of `record`.
    fn partition(&self, record: &NewRecord, choice: &PartitionChoice<'_>) -> u32;

    /// A name for debug output.
    fn name(&self) -> &'static str {
        "custom"
    }
}

impl Debug for dyn Partitioner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl<F: Fn(&NewRecord, &PartitionChoice<'_>) -> u32 + Send + Sync> Partitioner for F {
    fn partition(&self, record: &NewRecord, choice: &PartitionChoice<'_>) -> u32 {
        self(record, choice)
    }
}

/// A partitioner that chooses the partition from the murmur2 hash of the key, as the server and Kafka's clients do.
///
/// Records without a key go to one partition until that partition's batch is full (see [`Sticky`]).
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyHash;

impl Partitioner for KeyHash {
    fn partition(&self, record: &NewRecord, choice: &PartitionChoice<'_>) -> u32 {
        record
            .key
            .as_ref()
            .map_or(choice.sticky, |key| tidegate_types::partitioner::partition_for_key(key, choice.partitions).get())
    }

    fn name(&self) -> &'static str {
        "key-hash"
    }
}

/// Sends all records to one partition until its batch is full, then to another one. This needs the fewest requests.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sticky;

impl Partitioner for Sticky {
    fn partition(&self, _: &NewRecord, choice: &PartitionChoice<'_>) -> u32 {
        choice.sticky
    }

    fn name(&self) -> &'static str {
        "sticky"
    }
}

/// Sends one record to each partition in turn.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoundRobin;

impl Partitioner for RoundRobin {
    fn partition(&self, _: &NewRecord, choice: &PartitionChoice<'_>) -> u32 {
        choice.within(choice.count)
    }

    fn name(&self) -> &'static str {
        "round-robin"
    }
}

/// Chooses partitions at random.
#[derive(Debug, Clone, Copy, Default)]
pub struct Random;

impl Partitioner for Random {
    fn partition(&self, _: &NewRecord, choice: &PartitionChoice<'_>) -> u32 {
        choice.within(choice.random)
    }

    fn name(&self) -> &'static str {
        "random"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition_of(partitioner: &dyn Partitioner, record: &NewRecord, count: u64) -> u32 {
        let choice = PartitionChoice { topic: "t", partitions: 4, sticky: 2, count, random: 0x9e37_79b9 * (count + 1) };
        partitioner.partition(record, &choice)
    }

    /// Keys have the same partition as with Kafka's clients and with the server.
    #[test]
    fn partitions_of_keys() {
        let keyed = NewRecord::text("x").key("abc");
        assert_eq!(partition_of(&KeyHash, &keyed, 0), 479_470_107 % 4);
        assert_eq!(
            partition_of(&KeyHash, &NewRecord::text("x").key(""), 0),
            tidegate_types::partitioner::partition_for_key(b"", 4).get()
        );
        assert_eq!(partition_of(&KeyHash, &NewRecord::text("x"), 0), 2);
        assert_eq!(partition_of(&Sticky, &keyed, 0), 2);
    }

    /// Round robin and random use all partitions equally. A closure is a partitioner.
    #[test]
    fn records_are_spread() {
        let record = NewRecord::text("x");
        let counts = |partitioner: &dyn Partitioner| {
            let mut counts = [0; 4];
            (0..4_000).for_each(|count| counts[partition_of(partitioner, &record, count) as usize] += 1);
            counts
        };
        assert_eq!(counts(&RoundRobin), [1_000; 4]);
        assert!(counts(&Random).iter().all(|count| (700..1_300).contains(count)), "{:?}", counts(&Random));
        assert_eq!(partition_of(&|_: &NewRecord, choice: &PartitionChoice<'_>| choice.partitions - 1, &record, 0), 3);
    }
}

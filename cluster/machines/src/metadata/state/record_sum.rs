//! Maintains a hash of all metadata at a cost that depends only on the size of each change.

use std::collections::BTreeMap;
use std::hash::Hasher as _;
use std::sync::Arc;

use siphasher::sip::SipHasher13;
use tidegate_model::metadata::image::Topic;
use tidegate_storage::kv::{MetadataBatch, MetadataKey};
use tidegate_types::TopicId;

use super::MetadataState;
use super::stored::partition_record;

/// The wrapping sum of the hashes of all stored records, each with its key. It does not depend on the order in which
/// the records were written. The default is the sum of an empty state.
///
/// The hash of each record is kept, so that it can be subtracted without encoding the old record again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordSum {
    sum: u64,
    /// The hashes of each topic's partition records, by index. No vector is empty or ends with 0.
    partitions: BTreeMap<TopicId, Vec<u64>>,
    others: BTreeMap<MetadataKey, u64>,
}

impl RecordSum {
    /// Computes the sum from all records of a state.
    pub fn of(state: &MetadataState) -> Self {
        let mut sum = Self::default();
        for key in state.keys() {
            sum.set(&key, state.record(&key).as_deref());
        }
        sum
    }

    pub const fn get(&self) -> u64 {
        self.sum
    }

    /// Turns this sum into the sum of `state`, and returns the writes that do the same to the stored records. `keys`
    /// must name each record that has changed since the last update. The caller must fill in
    /// [`MetadataBatch::applied`].
    pub fn update(&mut self, state: &MetadataState, keys: impl IntoIterator<Item = MetadataKey>) -> MetadataBatch {
        let mut batch = MetadataBatch::default();
        // The keys of a topic's partitions are normally adjacent, so they can share one lookup of the topic.
        let mut last_topic: Option<&Topic> = None;
        for key in keys {
            let record = if let MetadataKey::Partition(id, index) = &key {
                last_topic = last_topic.filter(|topic| topic.id == *id).or_else(|| state.topic(*id).map(Arc::as_ref));
                last_topic.and_then(|topic| partition_record(topic, *index))
            } else {
                state.record(&key)
            };

            self.set(&key, record.as_deref());
            match record {
                Some(record) => batch.puts.push((key, record)),
                None => batch.deletes.push(key),
            }
        }
        batch
    }

    /// Replaces the hash of one record. A record that does not exist adds nothing to the sum.
    fn set(&mut self, key: &MetadataKey, record: Option<&[u8]>) {
        let new = record.map_or(0, |record| hash(key, record));
        let old = match key {
            MetadataKey::Partition(id, index) => self.replace_partition(*id, index.get() as usize, new),
            _ if record.is_some() => self.others.insert(key.clone(), new),
            _ => self.others.remove(key),
        };
        self.sum = self.sum.wrapping_sub(old.unwrap_or(0)).wrapping_add(new);
    }

    /// Stores the hash of a partition's record, and returns the previous hash.
    fn replace_partition(&mut self, id: TopicId, index: usize, new: u64) -> Option<u64> {
        let hashes = self.partitions.entry(id).or_default();
        if new != 0 && hashes.len() <= index {
            hashes.resize(index + 1, 0);
        }
        let old = hashes.get_mut(index).map(|slot| std::mem::replace(slot, new));

        while hashes.last() == Some(&0) {
            hashes.pop();
        }
        if hashes.is_empty() {
            self.partitions.remove(&id);
        }
        old
    }
}

/// Hashes a record with its key.
fn hash(key: &MetadataKey, record: &[u8]) -> u64 {
    let key = key.encode();
    let mut hasher = SipHasher13::new();
    // The length prefix keeps different pairs of key and record from producing the same input.
    hasher.write(&(key.len() as u64).to_le_bytes());
    hasher.write(&key);
    hasher.write(record);
    hasher.finish()
}

//! Maintains a hash of all metadata at a cost that depends only on the size of each change.

use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;
use tidegate_storage::kv::{MetadataBatch, MetadataKey};

use super::MetadataState;

/// The wrapping sum of the hashes of all stored records, each with its key. It does not depend on the order in which
/// the records were written. The default is the sum of an empty state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordSum(u64);

impl RecordSum {
    /// Computes the sum from all records of a state.
    pub fn of(state: &MetadataState) -> Self {
        let keys = state.keys();
        Self(keys.iter().map(|key| hash(key, state.record(key).as_deref())).fold(0, u64::wrapping_add))
    }

    pub const fn get(self) -> u64 {
        self.0
    }

    /// Turns the sum of `before` into the sum of `after`, and returns the writes that do the same to the stored
    /// records. `keys` must name each record that differs between the two states exactly once. The caller must fill in
    /// [`MetadataBatch::applied`].
    pub fn update(
        &mut self,
        before: &MetadataState,
        after: &MetadataState,
        keys: impl IntoIterator<Item = MetadataKey>,
    ) -> MetadataBatch {
        let mut batch = MetadataBatch::default();
        for key in keys {
            let old = before.record(&key);
            let new = after.record(&key);
            self.0 = self.0.wrapping_sub(hash(&key, old.as_deref())).wrapping_add(hash(&key, new.as_deref()));
            match new {
                Some(record) => batch.puts.push((key, record)),
                None => batch.deletes.push(key),
            }
        }
        batch
    }
}

/// Hashes a record with its key. A record that does not exist adds nothing to the sum.
fn hash(key: &MetadataKey, record: Option<&[u8]>) -> u64 {
    let Some(record) = record else { return 0 };
    let key = key.encode();
    let mut hasher = SipHasher13::new();
    // The length prefix keeps different pairs of key and record from producing the same input.
    hasher.write(&(key.len() as u64).to_le_bytes());
    hasher.write(&key);
    hasher.write(record);
    hasher.finish()
}

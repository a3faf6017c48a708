//! The key by which the records of an indexed topic are addressed.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::id::PartitionIndex;
use crate::partitioner::partition_for_key;

/// A record key that a key index accepts: 1 to 1,024 bytes. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Arc<[u8]>);

/// A key is empty or too long for a key index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a key must have 1 to {} bytes, not {}", Key::BYTES_MAX, .0)]
pub struct InvalidKey(pub usize);

impl Key {
    /// The maximum length of a key, in bytes.
    pub const BYTES_MAX: usize = 1_024;

    /// Validates a key.
    ///
    /// # Errors
    /// [`InvalidKey`] if the key is empty or longer than [`Key::BYTES_MAX`].
    pub fn new(bytes: &[u8]) -> Result<Self, InvalidKey> {
        if Self::is_valid(bytes) { Ok(Self(bytes.into())) } else { Err(InvalidKey(bytes.len())) }
    }

    /// Whether [`Key::new`] accepts these bytes.
    pub const fn is_valid(bytes: &[u8]) -> bool {
        !bytes.is_empty() && bytes.len() <= Self::BYTES_MAX
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The partition that holds the key's records.
    pub fn partition(&self, partition_count: u32) -> PartitionIndex {
        partition_for_key(&self.0, partition_count)
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

impl std::borrow::Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

/// Between nodes, a key is a string with one character for each byte, as in ISO 8859-1.
impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&String::from_iter(self.0.iter().copied().map(char::from)))
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes: Result<Vec<u8>, _> = String::deserialize(deserializer)?.chars().map(u8::try_from).collect();
        Self::new(&bytes.map_err(D::Error::custom)?).map_err(D::Error::custom)
    }
}

//! Caches JWTs whose signature has been verified. The cache key is the hash of the token. The tokens themselves are not
//! stored.

use std::collections::HashMap;
use std::sync::Arc;

use super::claims::Claims;
use super::keys::Digest;

/// The maximum size of each half (young and old generation) of the cache of verified JWTs. It is enough for about
/// 15,000 tokens that list no user groups.
const GENERATION_BYTES_MAX: usize = 4 << 20;
/// Estimated memory overhead of a cached JWT, and of each of its user groups and keys, excluding the strings.
const ENTRY_BYTES: usize = 256;
const GROUP_BYTES: usize = 48;

/// A token with a verified signature. The entry is valid only while the issuer publishes the signing key.
#[derive(Debug)]
pub(super) struct Entry {
    /// The index of the token's issuer in the list of configured issuers.
    pub(super) issuer: usize,
    pub(super) key: Digest,
    pub(super) claims: Claims,
}

/// A cache of verified tokens that approximates LRU with two generations. When the young generation is full, the old
/// one is dropped. A cache hit moves the entry to the young generation.
#[derive(Debug, Default)]
pub(super) struct Cache {
    young: HashMap<Digest, Arc<Entry>>,
    young_bytes: usize,
    old: HashMap<Digest, Arc<Entry>>,
}

impl Cache {
    pub(super) fn get(&mut self, token: &Digest) -> Option<Arc<Entry>> {
        if let Some(entry) = self.young.get(token) {
            return Some(Arc::clone(entry));
        }
        let entry = self.old.remove(token)?;
        self.insert(*token, Arc::clone(&entry));
        Some(entry)
    }

    pub(super) fn insert(&mut self, token: Digest, entry: Arc<Entry>) {
        let caller = &entry.claims.caller;
        let keys = caller.scope.iter().flat_map(|scope| scope.keys.iter().flatten());
        let bytes = ENTRY_BYTES
            + keys.map(|key| GROUP_BYTES + key.text().len()).sum::<usize>()
            + caller.name.len()
            + caller.groups.iter().map(|group| GROUP_BYTES + group.len()).sum::<usize>();
        if self.young_bytes + bytes > GENERATION_BYTES_MAX {
            self.old = std::mem::take(&mut self.young);
            self.young_bytes = 0;
        }
        self.young_bytes += bytes;
        self.young.insert(token, entry);
    }
}

//! Tokens with a correct signature, by their hash. The tokens themselves are not kept.

use std::collections::HashMap;
use std::sync::Arc;

use super::claims::Claims;
use super::keys::Digest;

/// The size of one generation: about 15,000 tokens without groups.
const GENERATION_BYTES_MAX: usize = 4 << 20;
/// An estimate of what an entry, and what each of its groups, needs besides the text.
const ENTRY_BYTES: usize = 256;
const GROUP_BYTES: usize = 48;

/// A token with a correct signature. It counts only while its issuer publishes the key.
#[derive(Debug)]
pub(super) struct Entry {
    /// The issuer's position among the node's issuers.
    pub(super) issuer: usize,
    pub(super) key: Digest,
    pub(super) claims: Claims,
}

/// Two generations of entries. When the young one is full, the old one is dropped. A used entry becomes young again.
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
        let bytes = ENTRY_BYTES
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

//! The secret of the cluster. Producer ids are hashed with it, so that no client can choose the id of another client.

use std::fmt;
use std::hash::Hasher;

use ring::hmac;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;
use tidegate_types::producer_id::NAMED_IDS;

use crate::security::principal::Principal;

/// Random bytes that only the nodes of the cluster know.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterSecret([u8; 32]);

impl ClusterSecret {
    /// Wraps random bytes.
    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Derives a producer id by hashing a producer's name. Used for names that have not been registered with an
    /// assigned id.
    pub fn id_of_name(&self, name: &str) -> i64 {
        self.derive_id(NAMED_IDS, &[Principal::ANONYMOUS.name().as_bytes(), name.as_bytes()])
    }

    /// Derives a producer id from `fields`.
    ///
    /// `kind` is a single bit that is set in the id and marks its type. The bits below it come from a SipHash-2-4 of
    /// `kind` and `fields`, keyed with the first half of the cluster secret. Logs contain these ids, so the hash must
    /// never change.
    pub fn derive_id(&self, kind: i64, fields: &[&[u8]]) -> i64 {
        let (halves, _) = self.0.as_chunks::<16>();
        let mut hasher = SipHasher24::new_with_key(&halves[0]);
        hasher.write(&kind.to_le_bytes());
        for field in fields {
            // The length prefix keeps different lists of fields from producing the same input.
            hasher.write(&(field.len() as u64).to_le_bytes());
            hasher.write(field);
        }
        kind | (hasher.finish().cast_signed() & (kind - 1))
    }

    /// Hashes the sum of the hashes of all metadata records. The records contain secrets, but the result is keyed, so
    /// it is safe to show to clients.
    pub fn hash_of_metadata(&self, record_sum: u64) -> String {
        format!("{:016x}", self.derive_id(1 << 62, &[b"metadata".as_slice(), record_sum.to_le_bytes().as_slice()]))
    }

    /// A fake password salt for a user without a password. It looks random, so a login attempt does not reveal whether
    /// the user has a password.
    pub fn salt_of(&self, user: &str) -> [u8; 16] {
        let hash = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), user.as_bytes());
        hash.as_ref().first_chunk().copied().unwrap_or_default()
    }

    /// The key with which tickets are signed. Its label is not valid UTF-8, because [`ClusterSecret::salt_of`] reveals
    /// a part of the HMAC of any text that a client chooses.
    pub fn ticket_key(&self) -> hmac::Key {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), b"\xff signed tickets");
        hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
    }

    /// The seed for hashing a request's content. The hash tells a retry from a different request with the same
    /// idempotency key.
    pub fn content_seed(&self) -> u64 {
        let (parts, _) = self.0.as_chunks::<8>();
        u64::from_le_bytes(parts[2])
    }
}

impl fmt::Debug for ClusterSecret {
    /// Keeps the secret out of logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(…)")
    }
}

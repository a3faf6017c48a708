//! Hashes and verifies passwords, which are stored as SCRAM-SHA-256 credentials.

use std::fmt;
use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};

/// The number of PBKDF2 iterations: the maximum that Kafka allows for SCRAM.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(16_384).unwrap();

/// Random bytes that differ for each password that was set.
pub type Salt = [u8; 16];

/// A password as SCRAM-SHA-256 stores it (RFC 5802, section 3), so that the same users can log in from Kafka clients.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    pub(super) salt: Salt,
    iterations: NonZeroU32,
    stored_key: [u8; 32],
    server_key: [u8; 32],
}

/// How a password was hashed.
#[derive(Debug, Clone, Copy)]
pub struct ScramParameters {
    /// The salt of PBKDF2.
    pub salt: Salt,
    /// The number of PBKDF2 iterations.
    pub iterations: u32,
}

impl Password {
    /// A dummy password to check against for an unknown user, so that the check takes as long as for a known user.
    pub const fn unknown(salt: Salt) -> Self {
        Self { salt, iterations: ITERATIONS, stored_key: [0; 32], server_key: [0; 32] }
    }

    pub fn parameters(&self) -> ScramParameters {
        ScramParameters { salt: self.salt, iterations: self.iterations.get() }
    }

    /// Computes the SCRAM `StoredKey` that a client's `proof` implies.
    ///
    /// It equals this password's stored key if the client knows the password. `signed` is the SCRAM `AuthMessage`, the
    /// text that the client has signed.
    pub fn key_of_proof(&self, signed: &str, mut proof: [u8; 32]) -> [u8; 32] {
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.stored_key), signed.as_bytes());
        proof.iter_mut().zip(signature.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        sha256(&proof)
    }

    pub fn has_key(&self, stored_key: &[u8; 32]) -> bool {
        self.stored_key == *stored_key
    }

    /// Computes the SCRAM server signature, which proves to the client that the node has its credential.
    pub fn sign(&self, signed: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.server_key), signed.as_bytes()).as_ref().to_vec()
    }

    /// Hashes a password. This takes milliseconds.
    pub fn new(text: &str, salt: Salt) -> Self {
        Self::derive(text, salt, ITERATIONS)
    }

    pub fn derive(text: &str, salt: Salt, iterations: NonZeroU32) -> Self {
        let mut salted = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, text.as_bytes(), &mut salted);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &salted);
        let mut server_key = [0; 32];
        server_key.copy_from_slice(hmac::sign(&key, b"Server Key").as_ref());
        Self { salt, iterations, stored_key: sha256(hmac::sign(&key, b"Client Key").as_ref()), server_key }
    }

    /// Whether this password hash uses at most the cluster's own number of PBKDF2 iterations. A hash with more is
    /// rejected when accounts are imported, because it would be slower to check.
    pub(super) fn has_usual_cost(&self) -> bool {
        self.iterations <= ITERATIONS
    }

    /// Whether `text` is the password. Hashing `text` takes milliseconds. The comparison need not run in constant time,
    /// because it compares only salted hashes.
    pub fn matches(&self, text: &str) -> bool {
        Self::derive(text, self.salt, self.iterations).stored_key == self.stored_key
    }

    /// A fast hash of this stored password, its user and the submitted `text`, used to cache successful logins. It is
    /// kept only in memory.
    pub fn fingerprint(&self, user: &str, text: &str) -> [u8; 32] {
        sha256(&[&self.salt[..], &sha256(user.as_bytes()), text.as_bytes()].concat())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}

pub(super) fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    hash
}

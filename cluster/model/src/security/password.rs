//! Hashes and verifies passwords, which are stored as SCRAM credentials (RFC 5802, section 3).

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};

/// The number of PBKDF2 iterations for a password that the node hashes itself: the maximum that Kafka allows for SCRAM.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(16_384).unwrap();
/// The iteration counts that Kafka 4.4 accepts. The maximum bounds the time that checking a password takes.
const ITERATIONS_ACCEPTED: RangeInclusive<u32> = 4_096..=ITERATIONS.get();
const SALT_BYTES_MAX: usize = 128;

/// Random bytes that differ for each password that was set.
pub type PasswordId = [u8; 16];

/// The hash function of a SCRAM credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The mechanism's name in SASL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    const fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    const fn pbkdf2(self) -> pbkdf2::Algorithm {
        match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        }
    }

    fn key_bytes(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.hmac().digest_algorithm(), bytes).as_ref().to_vec()
    }

    fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text.as_bytes()).as_ref().to_vec()
    }
}

/// Why a SCRAM credential from a client is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScramFault {
    #[error("the iteration count must be {} to {}", ITERATIONS_ACCEPTED.start(), ITERATIONS_ACCEPTED.end())]
    Iterations,
    #[error("the salt must have 1 to {SALT_BYTES_MAX} bytes")]
    Salt,
    #[error("the salted password must be as long as a hash of the mechanism")]
    KeyLength,
}

/// A password as one SCRAM mechanism stores it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub mechanism: ScramMechanism,
    /// The salt of PBKDF2.
    pub salt: Vec<u8>,
    /// The number of PBKDF2 iterations.
    pub iterations: NonZeroU32,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl ScramCredential {
    /// A dummy to check against for an unknown user. Nothing matches it, and a check takes as long as for a password
    /// that the node has hashed.
    pub fn unknown(mechanism: ScramMechanism, salt: &[u8]) -> Self {
        let key = vec![0; mechanism.key_bytes()];
        Self { mechanism, salt: salt.to_vec(), iterations: ITERATIONS, stored_key: key.clone(), server_key: key }
    }

    /// Builds the credential for a password that a client has hashed. `salted` is SCRAM's `SaltedPassword`.
    ///
    /// # Errors
    /// [`ScramFault`].
    pub fn from_client(
        mechanism: ScramMechanism,
        salt: &[u8],
        iterations: u32,
        salted: &[u8],
    ) -> Result<Self, ScramFault> {
        let iterations = NonZeroU32::new(iterations).ok_or(ScramFault::Iterations)?;
        check_parameters(salt, iterations)?;
        if salted.len() != mechanism.key_bytes() {
            return Err(ScramFault::KeyLength);
        }
        Ok(Self::from_salted(mechanism, salt, iterations, salted))
    }

    /// Hashes a password. This takes milliseconds.
    pub(super) fn derive(mechanism: ScramMechanism, salt: &[u8], iterations: NonZeroU32, text: &str) -> Self {
        let mut salted = vec![0; mechanism.key_bytes()];
        pbkdf2::derive(mechanism.pbkdf2(), iterations, salt, text.as_bytes(), &mut salted);
        Self::from_salted(mechanism, salt, iterations, &salted)
    }

    fn from_salted(mechanism: ScramMechanism, salt: &[u8], iterations: NonZeroU32, salted: &[u8]) -> Self {
        let stored_key = mechanism.hash(&mechanism.sign(salted, "Client Key"));
        let server_key = mechanism.sign(salted, "Server Key");
        Self { mechanism, salt: salt.to_vec(), iterations, stored_key, server_key }
    }

    fn is_valid(&self) -> bool {
        let key_bytes = self.mechanism.key_bytes();
        check_parameters(&self.salt, self.iterations).is_ok()
            && self.stored_key.len() == key_bytes
            && self.server_key.len() == key_bytes
    }

    /// Checks a client's `proof`. `signed` is the SCRAM `AuthMessage`, the text that the client has signed.
    pub fn check_proof(&self, signed: &str, proof: &[u8]) -> CheckedProof {
        let signature = self.mechanism.sign(&self.stored_key, signed);
        let client_key = Vec::from_iter(proof.iter().zip(&signature).map(|(byte, mask)| byte ^ mask));
        let stored_key = self.mechanism.hash(&client_key);
        CheckedProof {
            is_correct: proof.len() == signature.len() && stored_key == self.stored_key,
            fingerprint: sha256(&stored_key),
        }
    }

    /// Computes the SCRAM server signature, which proves to the client that the node has its credential.
    pub fn sign(&self, signed: &str) -> Vec<u8> {
        self.mechanism.sign(&self.server_key, signed)
    }

    /// Whether `text` is the password. Hashing `text` takes milliseconds. The comparison need not run in constant time,
    /// because it compares only salted hashes.
    pub fn matches(&self, text: &str) -> bool {
        Self::derive(self.mechanism, &self.salt, self.iterations, text).stored_key == self.stored_key
    }

    /// A fast hash of this credential, its user and the submitted `text`, used to cache successful logins. It is kept
    /// only in memory. It covers the stored key, because a client may reuse a salt for a new password.
    pub fn fingerprint(&self, user: &str, text: &str) -> [u8; 32] {
        let own = sha256(&[&self.stored_key[..], &self.salt].concat());
        sha256(&[&own[..], &sha256(user.as_bytes()), text.as_bytes()].concat())
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}(…)", self.mechanism.name())
    }
}

fn check_parameters(salt: &[u8], iterations: NonZeroU32) -> Result<(), ScramFault> {
    if !ITERATIONS_ACCEPTED.contains(&iterations.get()) {
        return Err(ScramFault::Iterations);
    }
    if (1..=SALT_BYTES_MAX).contains(&salt.len()) { Ok(()) } else { Err(ScramFault::Salt) }
}

/// The result of checking a SCRAM proof.
#[derive(Debug, Clone, Copy)]
pub struct CheckedProof {
    pub is_correct: bool,
    /// A hash that is the same for all correct proofs of one credential, used to cache successful logins.
    pub fingerprint: [u8; 32],
}

/// A change of one user's SCRAM credentials.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramChange {
    /// The credentials to add or replace, at most one for each mechanism.
    pub set: Vec<ScramCredential>,
    /// The mechanisms whose credentials are deleted.
    pub delete: Vec<ScramMechanism>,
}

/// A user's password: one credential for each SCRAM mechanism with which the user can log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    /// Changes whenever a credential is replaced or deleted, which ends the logins that used the password.
    pub(super) id: PasswordId,
    /// Whether the node has hashed one text for all mechanisms. Otherwise a Kafka client has set each credential.
    is_hashed_by_node: bool,
    /// Ordered by mechanism, and never empty.
    credentials: Vec<ScramCredential>,
}

impl Password {
    /// Hashes a password for all mechanisms, with `id` as the salt. This takes milliseconds.
    pub fn new(text: &str, id: PasswordId) -> Self {
        let credentials =
            ScramMechanism::ALL.map(|mechanism| ScramCredential::derive(mechanism, &id, ITERATIONS, text));
        Self { id, is_hashed_by_node: true, credentials: credentials.into() }
    }

    /// The credentials, ordered by mechanism. A password that is sent as text is checked against the first.
    pub fn credentials(&self) -> &[ScramCredential] {
        &self.credentials
    }

    /// Returns the password after a change; `None` if no credential is left. It gets the id `new_id`, unless the change
    /// only adds credentials.
    ///
    /// Setting a credential replaces the whole of a password that the node has hashed. Otherwise an administrator who
    /// changes a leaked password for one mechanism would leave it valid for the other.
    pub(super) fn changed(old: Option<&Self>, change: &ScramChange, new_id: PasswordId) -> Option<Self> {
        let is_hashed_by_node = old.is_some_and(|old| old.is_hashed_by_node);
        let is_kept = |own: &&ScramCredential| {
            let is_replaced = change.set.iter().any(|new| is_hashed_by_node || new.mechanism == own.mechanism);
            !is_replaced && !change.delete.contains(&own.mechanism)
        };
        let before = old.map(Self::credentials).unwrap_or_default();
        let mut credentials = Vec::from_iter(before.iter().filter(is_kept).chain(&change.set).cloned());
        credentials.sort_by_key(|credential| credential.mechanism);

        let keeps_all = before.iter().all(|own| credentials.contains(own));
        let id = old.filter(|_| keeps_all).map_or(new_id, |old| old.id);
        let is_hashed_by_node = is_hashed_by_node && change.set.is_empty();
        (!credentials.is_empty()).then_some(Self { id, is_hashed_by_node, credentials })
    }

    /// Whether a password from a backup is well-formed, and takes no longer to check than the cluster's own.
    pub(super) fn is_valid(&self) -> bool {
        !self.credentials.is_empty()
            && self.credentials.is_sorted_by(|a, b| a.mechanism < b.mechanism)
            && self.credentials.iter().all(ScramCredential::is_valid)
    }
}

pub(super) fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, bytes).as_ref());
    hash
}

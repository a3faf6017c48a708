//! Stored passwords, and the limits on checking them.

use std::collections::HashSet;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// The most that Kafka allows for SCRAM.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(16_384).unwrap();
/// Checks that may wait for the one thread that does them.
const WAITING_MAX: usize = 64;
/// Correct passwords that are remembered.
const REMEMBERED_MAX: usize = 10_000;
/// A user and an address may fail so many times at once, and then once in each interval.
const FAILURES_MAX: u32 = 10;
const FAILURE_INTERVAL: Duration = Duration::from_secs(6);
/// Pairs of user and address share this many counters. So the memory is fixed, and no counter can be pushed out.
const FAILURE_COUNTERS: u16 = 16_384;
/// One address uses so many of them, so it cannot fill those of other addresses.
const COUNTERS_PER_ADDRESS: u64 = 64;

/// Random bytes that differ for each password that was set.
pub type Salt = [u8; 16];

/// A password as SCRAM-SHA-256 stores it (RFC 5802, section 3), so that Kafka's protocol can use the same users.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    pub(super) salt: Salt,
    iterations: NonZeroU32,
    stored_key: [u8; 32],
    server_key: [u8; 32],
}

impl Password {
    /// What the password of an unknown user is compared with, so that the check takes as long as for a known one.
    pub(crate) const UNKNOWN: Self = Self { salt: [0; 16], iterations: ITERATIONS, stored_key: [0; 32], server_key: [0; 32] };

    /// Hashes a password. This takes milliseconds.
    pub(crate) fn new(text: &str, salt: Salt) -> Self {
        Self::derive(text, salt, ITERATIONS)
    }

    pub(super) fn derive(text: &str, salt: Salt, iterations: NonZeroU32) -> Self {
        let mut salted = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, text.as_bytes(), &mut salted);
        let (key, mut server_key) = (hmac::Key::new(hmac::HMAC_SHA256, &salted), [0; 32]);
        server_key.copy_from_slice(hmac::sign(&key, b"Server Key").as_ref());
        Self { salt, iterations, stored_key: sha256(hmac::sign(&key, b"Client Key").as_ref()), server_key }
    }

    /// Whether `text` is the password. This takes milliseconds. The time of the comparison depends only on a salted hash.
    pub(crate) fn matches(&self, text: &str) -> bool {
        Self::derive(text, self.salt, self.iterations).stored_key == self.stored_key
    }

    /// A quick hash of this password, its user and a guess. It is kept only in memory.
    pub(crate) fn fingerprint(&self, user: &str, text: &str) -> [u8; 32] {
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

/// Limits the time that a node spends on passwords, and the speed of guessing.
#[derive(Debug)]
pub(crate) struct PasswordChecks {
    waiting: Arc<Semaphore>,
    running: Arc<Semaphore>,
    hasher: RandomState,
    failures: Mutex<Vec<Failures>>,
    correct: Mutex<HashSet<[u8; 32]>>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Failures {
    /// The monotonic time at which all failures are forgotten.
    end: Duration,
    /// The fingerprint of the last one.
    last: Option<[u8; 32]>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Default for PasswordChecks {
    fn default() -> Self {
        let (waiting, running) = (Arc::new(Semaphore::new(WAITING_MAX)), Arc::new(Semaphore::new(1)));
        Self { waiting, running, hasher: RandomState::new(), failures: Mutex::default(), correct: Mutex::default() }
    }
}

impl PasswordChecks {
    /// The counter of a user and an address. An IPv6 client has a whole network of addresses.
    pub(crate) fn counter(&self, user: &str, host: IpAddr) -> usize {
        let network = match host {
            IpAddr::V4(address) => u128::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits() >> 64 << 64,
        };
        usize::try_from(self.hasher.hash_one((self.hasher.hash_one(user) % COUNTERS_PER_ADDRESS, network)) % u64::from(FAILURE_COUNTERS))
            .unwrap_or_default()
    }

    /// Admits a guess. It counts as a failure until [`PasswordChecks::remember`] says otherwise, so a client that disconnects before its
    /// check gains nothing. A repetition of the last guess is free, because many connections of one client send the same password.
    ///
    /// # Errors
    /// The time until the next guess is admitted.
    pub(crate) fn attempt(&self, counter: usize, fingerprint: &[u8; 32], now: Duration) -> Result<(), Duration> {
        let mut failures = locked(&self.failures);
        failures.resize(FAILURE_COUNTERS.into(), Failures::default());
        let Failures { end, last } = &mut failures[counter];
        if last.as_ref() == Some(fingerprint) {
            return Ok(());
        }
        let wait = end.saturating_sub(now + FAILURE_INTERVAL * (FAILURES_MAX - 1));
        if !wait.is_zero() {
            return Err(wait);
        }
        if !self.is_correct(fingerprint) {
            (*end, *last) = (now.max(*end) + FAILURE_INTERVAL, Some(*fingerprint));
        }
        Ok(())
    }

    pub(crate) fn is_correct(&self, fingerprint: &[u8; 32]) -> bool {
        locked(&self.correct).contains(fingerprint)
    }

    /// Notes that a guess was correct.
    pub(crate) fn remember(&self, counter: usize, fingerprint: [u8; 32]) {
        if let Some(failures) = locked(&self.failures).get_mut(counter).filter(|it| it.last == Some(fingerprint)) {
            *failures = Failures { end: failures.end.saturating_sub(FAILURE_INTERVAL), last: None };
        }
        let mut correct = locked(&self.correct);
        if correct.len() >= REMEMBERED_MAX {
            correct.clear();
        }
        correct.insert(fingerprint);
    }

    /// Runs a hash on a blocking thread, one at a time. `None` if too many wait.
    pub(crate) async fn run<T: Send + 'static>(&self, hash: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let permits = (Arc::clone(&self.waiting).try_acquire_owned().ok()?, Arc::clone(&self.running).acquire_owned().await.ok()?);
        let job = move || {
            let _permits = permits;
            hash()
        };
        tokio::task::spawn_blocking(job).await.ok()
    }
}

//! Limits the rate of password guesses. Each pair of client address and user has its own counter, so failures from one
//! network cannot lock out clients in another.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use super::principal::Principal;

/// How many failed logins one user may make from one address in a burst. After that, one attempt is allowed every six
/// seconds.
const FAILURES_MAX: u32 = 10;
const FAILURE_INTERVAL: Duration = Duration::from_secs(6);
/// The maximum number of users for which one address may have recent failed logins. The limit slows down trying one
/// password against all users.
const USERS_PER_ADDRESS: usize = 64;
/// The prefix length of a *site*: the IPv6 network that a provider often assigns to one customer (RFC 6177).
pub(super) const SITE_BITS: u32 = 48;
const COUNTERS_PER_SITE: usize = 512;
/// The maximum number of failed-login counters across all addresses.
const COUNTERS_MAX: usize = 32_768;
/// Counters without failures are removed at this interval.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of correct passwords whose fingerprints are cached.
const REMEMBERED_MAX: usize = 10_000;

/// A fast hash of a user, its stored password and a submitted password, used to recognize a repeated login without slow
/// hashing.
type Fingerprint = [u8; 32];

/// The network that a client address belongs to. IPv6 keeps a prefix of `bits` bits; IPv4 keeps the whole address.
pub(super) fn network(address: IpAddr, bits: u32) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !(u128::MAX >> bits)).into(),
        IpAddr::V4(address) => address.into(),
    }
}

/// The client address and user of a login attempt. The user need not exist.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Login {
    pub(super) address: IpAddr,
    /// The user that is logging in; `None` if the user name is invalid.
    user: Option<Principal>,
}

impl Login {
    /// Identifies a login attempt. The last 64 bits of an IPv6 address are ignored, because a client can choose them
    /// (RFC 8981).
    pub fn new(address: IpAddr, user: Option<Principal>) -> Self {
        Self { address: network(address, 64), user }
    }
}

/// The recent failed logins from one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedLogins {
    /// An IPv4 address, or the first address of an IPv6 network of 64 bits.
    pub address: IpAddr,
    /// The users whose passwords were tried from this address.
    pub users: Vec<Principal>,
    /// The number of recent failures. For each user, one failure is forgotten every six seconds.
    pub failures: u32,
    /// Whether logins from this address are currently throttled for at least one user.
    pub is_throttled: bool,
}

/// How to handle a password login attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// The password is in the cache of correct passwords.
    Correct,
    /// The password must be hashed to be checked.
    Unknown,
    /// The attempt is rejected even if the password is correct. The next attempt is allowed after this time.
    Throttled(Duration),
}

#[derive(Debug, Clone, Copy, Default)]
struct Counter {
    /// The monotonic time at which all failures are forgotten.
    end: Duration,
    last: Option<Fingerprint>,
}

impl Counter {
    fn failures(&self, now: Duration) -> u32 {
        u32::try_from(self.end.saturating_sub(now).as_nanos().div_ceil(FAILURE_INTERVAL.as_nanos()))
            .unwrap_or(FAILURES_MAX)
    }

    fn wait(&self, now: Duration) -> Duration {
        self.end.saturating_sub(now + FAILURE_INTERVAL * (FAILURES_MAX - 1))
    }
}

/// A node's counters of failed logins, and its cache of correct passwords.
#[derive(Debug, Default)]
pub struct Logins {
    counters: BTreeMap<Login, Counter>,
    next_sweep: Duration,
    correct: HashSet<Fingerprint>,
}

impl Logins {
    /// Decides whether a password login is accepted from the cache, must be hashed, or is throttled.
    ///
    /// An attempt that must be hashed counts as a failure until [`Logins::remember`] reports success, so a client
    /// cannot avoid the limit by disconnecting early. An attempt with the same password as the last counted attempt is
    /// not counted again. Otherwise, a client that opens many connections at once would be throttled.
    pub fn attempt(&mut self, login: &Login, guess: &Fingerprint, now: Duration) -> Attempt {
        if now >= self.next_sweep {
            self.counters.retain(|_, counter| counter.end > now);
            self.next_sweep = now + SWEEP_INTERVAL;
        }

        let counter = match self.counters.get(login) {
            Some(counter) if counter.last.as_ref() == Some(guess) => return Attempt::Unknown,
            Some(counter) if !counter.wait(now).is_zero() => return Attempt::Throttled(counter.wait(now)),
            Some(counter) => *counter,
            None if self.counters_of(login.address, 64) >= USERS_PER_ADDRESS => {
                return Attempt::Throttled(FAILURE_INTERVAL);
            }
            None if self.counters_of(login.address, SITE_BITS) >= COUNTERS_PER_SITE => {
                return Attempt::Throttled(FAILURE_INTERVAL);
            }
            // Rejecting here would let an attacker with many addresses lock out everyone else. The guess is not
            // counted, so it must always queue to be hashed.
            None if self.counters.len() >= COUNTERS_MAX => return Attempt::Unknown,
            None => Counter::default(),
        };
        if self.correct.contains(guess) {
            return Attempt::Correct;
        }

        self.counters
            .insert(login.clone(), Counter { end: now.max(counter.end) + FAILURE_INTERVAL, last: Some(*guess) });
        Attempt::Unknown
    }

    /// Counts the failed-login counters of the network that contains `address`. `bits` is the IPv6 prefix length.
    fn counters_of(&self, address: IpAddr, bits: u32) -> usize {
        let first = network(address, bits);
        self.counters
            .range(Login { address: first, user: None }..)
            .take_while(|(login, _)| network(login.address, bits) == first)
            .count()
    }

    /// Caches a password that proved correct, and stops counting the attempt as a failure.
    pub fn remember(&mut self, login: &Login, guess: Fingerprint, now: Duration) {
        if let Some(counter) = self.counters.get_mut(login).filter(|counter| counter.last == Some(guess)) {
            *counter = Counter { end: counter.end.saturating_sub(FAILURE_INTERVAL), last: None };
            if counter.end <= now {
                self.counters.remove(login);
            }
        }

        if self.correct.len() >= REMEMBERED_MAX {
            self.correct.clear();
        }
        self.correct.insert(guess);
    }

    /// The client addresses with recent failed logins.
    pub fn failed(&self, now: Duration) -> Vec<FailedLogins> {
        let counters = Vec::from_iter(self.counters.iter().filter(|(_, counter)| counter.end > now));
        let describe = |of_address: &[(&Login, &Counter)]| {
            let (first, _) = of_address[0];
            FailedLogins {
                address: first.address,
                users: of_address.iter().filter_map(|(login, _)| login.user.clone()).collect(),
                failures: of_address.iter().map(|(_, counter)| counter.failures(now)).sum(),
                is_throttled: of_address.len() >= USERS_PER_ADDRESS
                    || of_address.iter().any(|(_, counter)| !counter.wait(now).is_zero()),
            }
        };
        counters.chunk_by(|(one, _), (next, _)| one.address == next.address).map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Attempt::{Correct, Throttled, Unknown};
    use super::*;

    const RIGHT: Fingerprint = [100; 32];
    const NOW: Duration = Duration::from_secs(100);

    fn login(address: &str, user: usize) -> Login {
        Login::new(address.parse().unwrap(), Principal::user(&user.to_string()))
    }

    /// Ten guesses pass at once, and then one in six seconds, even if they are never checked. Meanwhile the right
    /// password is refused too.
    #[test]
    fn failures_are_forgotten_slowly() {
        let mut logins = Logins::default();
        let own = login("2001:db8::1", 0);
        assert_eq!(own, login("2001:db8::2", 0));
        assert_eq!(logins.attempt(&own, &RIGHT, NOW), Unknown);
        logins.remember(&own, RIGHT, NOW);
        assert!(logins.counters.is_empty());

        let mut attempt = |guess: u8, later| logins.attempt(&own, &[guess; 32], NOW + Duration::from_secs(later));
        for guess in 0..10 {
            assert_eq!([attempt(100, 0), attempt(guess, 0), attempt(guess, 0)], [Correct, Unknown, Unknown]);
        }
        let refused = Throttled(FAILURE_INTERVAL);
        assert_eq!(
            [attempt(10, 0), attempt(100, 0), attempt(10, 6), attempt(11, 6)],
            [refused, refused, Unknown, refused]
        );
    }

    /// The many addresses of one IPv6 site cannot take all counters.
    #[test]
    fn a_site_has_its_own_limit() {
        let mut logins = Logins::default();
        let refused =
            (0..1_000).find(|net| logins.attempt(&login(&format!("2001:db8:0:{net}::1"), 0), &[0; 32], NOW) != Unknown);
        assert_eq!(refused, Some(COUNTERS_PER_SITE));
    }

    /// Each address may use only some of the counters. When all counters are in use, other addresses can still log in,
    /// but their passwords are always hashed.
    #[test]
    fn many_guessers_throttle_nobody_else() {
        let mut logins = Logins::default();
        let other = login("192.0.2.1", 0);
        logins.remember(&other, RIGHT, NOW);

        for address in 0..COUNTERS_MAX / USERS_PER_ADDRESS {
            assert_eq!(logins.attempt(&other, &RIGHT, NOW), Correct);
            let address = format!("2001:db8:{address}::1");
            let refused = (0..100).find(|user| logins.attempt(&login(&address, *user), &[0; 32], NOW) != Unknown);
            assert_eq!(refused, Some(USERS_PER_ADDRESS));
        }
        assert_eq!(logins.attempt(&other, &RIGHT, NOW), Unknown);
        assert_eq!(logins.counters.len(), COUNTERS_MAX);
        assert!(logins.failed(NOW).iter().all(|it| it.is_throttled && it.failures == 64));

        assert_eq!(logins.attempt(&other, &RIGHT, NOW + FAILURE_INTERVAL), Correct);
        assert!(logins.counters.is_empty());
    }
}

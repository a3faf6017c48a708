//! Hashes passwords on a single thread, which is shared fairly among callers.
//!
//! ```text
//!   user at an address ─> address ─> site ─┬─> thread
//!                           administrator ─┘
//! ```
//!
//! Each stage is a FIFO that lets one hash at a time into the next stage. A site (an IPv4 address or an IPv6 /48
//! network) with a thousand waiting hashes therefore delays another site's login by only one hash.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::OwnedMutexGuard;

use super::logins::{Login, Logins, SITE_BITS, network};
use super::principal::Principal;
use crate::tasks::run_blocking;

/// The maximum number of passwords waiting to be hashed for one user at one address, or for one administrator.
const WAITING_MAX: usize = 64;
/// The maximum number of waiting password checks from one client address. The next constants set the limits per network
/// (an IPv4 address or an IPv6 /48) and per node.
const ADDRESS_CHECKS_MAX: usize = 256;
const SITE_CHECKS_MAX: usize = 1_024;
const CHECKS_MAX: usize = 16_384;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum FifoId {
    Login(Login),
    Address(IpAddr),
    Site(IpAddr),
    Administrator(Principal),
    Thread,
}

#[derive(Debug, Default)]
struct Fifo {
    /// The lock held by the caller at the front of the FIFO. Tokio's mutex serves its waiters in order.
    front: Arc<tokio::sync::Mutex<()>>,
    places: usize,
}

type Fifos = Arc<Mutex<BTreeMap<FifoId, Fifo>>>;

/// A password check's place in a waiting line (FIFO). The FIFO is removed when its last slot is dropped.
struct FifoSlot {
    fifos: Fifos,
    id: FifoId,
    front: Option<OwnedMutexGuard<()>>,
}

impl FifoSlot {
    /// Takes a slot. Returns `None` if the FIFO already has `places_max` slots in use.
    fn take(fifos: &Fifos, id: FifoId, places_max: usize) -> Option<Self> {
        Some(fifos.lock().entry(id.clone()).or_default()).filter(|fifo| fifo.places < places_max)?.places += 1;
        Some(Self { fifos: Arc::clone(fifos), id, front: None })
    }
}

impl Drop for FifoSlot {
    fn drop(&mut self) {
        self.front = None;
        let mut fifos = self.fifos.lock();
        match fifos.get_mut(&self.id) {
            Some(fifo) if fifo.places > 1 => fifo.places -= 1,
            _ => _ = fifos.remove(&self.id),
        }
    }
}

/// Hashes passwords one at a time, which limits both the CPU time spent on them and the speed of guessing.
#[derive(Debug, Default)]
pub struct PasswordChecks {
    logins: Mutex<Logins>,
    fifos: Fifos,
    /// Counts the waiting password checks per address, per network and in total, so that excess checks can be rejected
    /// before they queue.
    admitted: Fifos,
}

impl PasswordChecks {
    pub fn logins(&self) -> MutexGuard<'_, Logins> {
        self.logins.lock()
    }

    /// Queues a password check and runs it. Returns `None` if the limit on waiting checks is reached for this user and
    /// address, for the address, for its network, or for the node.
    pub async fn check(&self, login: Login, check: impl FnOnce() -> bool + Send + 'static) -> Option<bool> {
        let shared = [FifoId::Address(login.address), FifoId::Site(network(login.address, SITE_BITS)), FifoId::Thread];
        let limits = shared.iter().zip([ADDRESS_CHECKS_MAX, SITE_CHECKS_MAX, CHECKS_MAX]);
        let _admitted =
            limits.map(|(id, most)| FifoSlot::take(&self.admitted, id.clone(), most)).collect::<Option<Vec<_>>>()?;

        self.run(FifoId::Login(login), &shared, check).await
    }

    /// Queues the hashing of a new password and runs it. Returns `None` if the same administrator already has
    /// `WAITING_MAX` passwords waiting.
    pub async fn hash<T: Send + 'static>(
        &self,
        administrator: Principal,
        hash: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.run(FifoId::Administrator(administrator), &[FifoId::Thread], hash).await
    }

    async fn run<T: Send + 'static>(
        &self,
        own: FifoId,
        shared: &[FifoId],
        hash: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let mut places = vec![self.reach_front(own, WAITING_MAX).await?];
        for id in shared {
            places.push(self.reach_front(id.clone(), usize::MAX).await?);
        }

        // The job owns the slots, because it keeps running if its client disconnects.
        let job = move || {
            let _places = places;
            hash()
        };
        run_blocking(job).await.ok()
    }

    /// Waits until the caller is at the front of a FIFO. Returns `None` if the FIFO already has `places_max` slots in
    /// use.
    async fn reach_front(&self, id: FifoId, places_max: usize) -> Option<FifoSlot> {
        let mut place = FifoSlot::take(&self.fifos, id, places_max)?;
        let front = Arc::clone(&self.fifos.lock().get(&place.id)?.front);
        place.front = Some(front.lock_owned().await);
        Some(place)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;

    use super::*;

    /// Queues a flood of password checks, and then one check for `other`. Returns how many checks ran before the one
    /// for `other`, and how many were refused.
    async fn behind(flood: impl Fn(usize) -> Login, other: Login) -> (usize, usize) {
        let checks = PasswordChecks::default();
        let order = Arc::new(Mutex::new(Vec::new()));
        let busy = checks.reach_front(FifoId::Thread, 1).await;
        let check = |login: Login| {
            let order = Arc::clone(&order);
            let note = checks.check(login.clone(), move || {
                order.lock().push(login);
                true
            });
            Box::pin(tokio::task::unconstrained(note))
        };

        let mut waiting = Vec::from_iter((0..100).map(flood).chain([other.clone()]).map(check));
        waiting.retain_mut(|check| check.now_or_never().is_none());
        let refused = 101 - waiting.len();
        // One client disconnects.
        drop(waiting.remove(1));
        drop(busy);
        join_all(waiting).await;

        assert!(checks.fifos.lock().is_empty());
        (order.lock().iter().position(|login| *login == other).unwrap(), refused)
    }

    /// One address can queue only a limited number of checks, even if it tries many user names.
    #[tokio::test]
    async fn waiting_checks_are_limited() {
        let checks = PasswordChecks::default();
        let _busy = checks.reach_front(FifoId::Thread, 1).await;
        let login = |user: usize| Login::new([192, 0, 2, 1].into(), Principal::user(&user.to_string()));

        let mut waiting = Vec::from_iter((0..1_000).map(|user| Box::pin(checks.check(login(user), || true))));
        waiting.retain_mut(|check| check.now_or_never().is_none());
        assert_eq!(waiting.len(), ADDRESS_CHECKS_MAX);
        drop(waiting);
        assert!(checks.admitted.lock().is_empty());
    }

    /// A flood delays another caller by one hash, whether the flood uses one user name, many user names, or many
    /// addresses of one site.
    #[tokio::test]
    async fn callers_take_turns() {
        let login =
            |address: &str, user: usize| Login::new(address.parse().unwrap(), Principal::user(&user.to_string()));
        assert_eq!(behind(|_| login("192.0.2.1", 0), login("192.0.2.1", 1)).await, (1, 100 - WAITING_MAX));
        assert_eq!(behind(|n| login("2001:db8::1", n), login("2001:db8:0:1::1", 0)).await, (1, 0));
        assert_eq!(behind(|n| login(&format!("2001:db8:0:{n}::1"), 0), login("192.0.2.2", 0)).await, (1, 0));
    }
}

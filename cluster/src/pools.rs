//! What the callers of one node share, and each principal's part of it. A trusted caller uses the whole pools.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::security::principal::Principal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::admission::Admission;

/// Unused shares are removed when there are at least this many.
const OWNERS_KEPT_MIN: usize = 1_024;
/// An owner gets 100 producer ids in a second, after 10,000 at once. A cluster has 2^33, and none comes back.
const PRODUCER_ID_INTERVAL: Duration = Duration::from_millis(10);
const PRODUCER_ID_BURST: Duration = PRODUCER_ID_INTERVAL.saturating_mul(10_000);

/// A part of a node's memory that callers can hold. It is counted in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// Bodies of requests and responses, the buffers of sockets, and searches.
    Requests,
    /// Live subscriptions.
    Subscriptions,
    /// The filters of live subscriptions.
    Filters,
    /// Large messages and pages of exports that slow clients have not taken yet.
    Messages,
    /// Indexes of the latest records of keys.
    KeyIndexes,
    /// The offsets that readers have taken from these indexes.
    KeyLists,
    /// The state of the queues that the node coordinates.
    Queues,
}

impl Pool {
    /// In the order of the variants.
    pub(crate) const ALL: [Self; 7] = [
        Self::Requests,
        Self::Subscriptions,
        Self::Filters,
        Self::Messages,
        Self::KeyIndexes,
        Self::KeyLists,
        Self::Queues,
    ];

    /// The name in JSON.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Requests => "request_bytes",
            Self::Subscriptions => "subscription_bytes",
            Self::Filters => "filter_bytes",
            Self::Messages => "message_bytes",
            Self::KeyIndexes => "key_index_bytes",
            Self::KeyLists => "key_list_bytes",
            Self::Queues => "queue_bytes",
        }
    }

    fn whole(self, requests: &Admission) -> Admission {
        match self {
            Self::Requests => requests.clone(),
            Self::Subscriptions => Admission::new("the memory of live subscriptions", 256 << 20),
            Self::Filters => Admission::new("the filters of live subscriptions", 256 << 20),
            Self::Messages => Admission::new("large messages to slow clients", 256 << 20),
            Self::KeyIndexes => Admission::new("indexes of the latest records of keys", 256 << 20),
            Self::KeyLists => Admission::new("lists of the latest records of keys", 64 << 20),
            Self::Queues => Admission::new("the state of the queues of the node", 1 << 30),
        }
    }

    /// What errors call a share of it.
    const fn share_name(self) -> &'static str {
        match self {
            Self::Requests => "this user's share of request_bytes",
            Self::Subscriptions => "this user's share of subscription_bytes",
            Self::Filters => "this user's share of filter_bytes",
            Self::Messages => "this user's share of message_bytes",
            Self::KeyIndexes => "this user's share of key_index_bytes",
            Self::KeyLists => "this user's share of key_list_bytes",
            Self::Queues => "this user's share of queue_bytes",
        }
    }
}

/// One owner's part of each pool.
#[derive(Debug)]
pub(crate) struct Shares {
    memory: [Admission; Pool::ALL.len()],
    /// The owner's one place in the queue for a core.
    place: Semaphore,
    /// The monotonic time at which the rate would have allowed all producer ids that the owner has got.
    producer_ids_until: Mutex<Duration>,
}

impl Shares {
    fn new(memory: impl Fn(Pool) -> Admission) -> Arc<Self> {
        Arc::new(Self { memory: Pool::ALL.map(memory), place: Semaphore::new(1), producer_ids_until: Mutex::default() })
    }

    pub(crate) fn of(&self, pool: Pool) -> &Admission {
        &self.memory[pool as usize]
    }

    /// Counts a new producer id at the monotonic time `now`.
    ///
    /// # Errors
    /// The time until the owner gets another one.
    pub(crate) fn count_producer_id(&self, now: Duration) -> Result<(), Duration> {
        let mut until = self.producer_ids_until.lock();
        let next = now.max(*until) + PRODUCER_ID_INTERVAL;
        let wait = next.saturating_sub(now + PRODUCER_ID_BURST);
        if !wait.is_zero() {
            return Err(wait);
        }
        *until = next;
        Ok(())
    }

    /// Whether new shares would be the same.
    fn is_unused(self: &Arc<Self>, now: Duration) -> bool {
        Arc::strong_count(self) == 1
            && self.memory.iter().all(Admission::is_unused)
            && *self.producer_ids_until.lock() <= now
    }
}

/// The pools of a node.
#[derive(Debug)]
pub(crate) struct Pools {
    whole: Arc<Shares>,
    /// One permit for each core, for work that can take long.
    cores: Arc<Semaphore>,
    owners: Mutex<Owners>,
}

#[derive(Debug, Default)]
struct Owners {
    shares: HashMap<Principal, Arc<Shares>>,
    /// Their number after the last removal of unused ones.
    kept: usize,
}

impl Pools {
    /// `requests` is the pool [`Pool::Requests`], which the node uses too.
    pub(crate) fn new(requests: &Admission, cores: usize) -> Self {
        Self {
            whole: Shares::new(|pool| pool.whole(requests)),
            cores: Arc::new(Semaphore::new(cores)),
            owners: Mutex::default(),
        }
    }

    /// The shares of an owner at the monotonic time `now`; without an owner, the whole pools.
    pub(crate) fn shares(&self, owner: Option<&Principal>, now: Duration) -> Arc<Shares> {
        let Some(owner) = owner else { return Arc::clone(&self.whole) };
        let mut owners = self.owners.lock();
        if let Some(known) = owners.shares.get(owner) {
            return Arc::clone(known);
        }

        if owners.shares.len() >= (2 * owners.kept).max(OWNERS_KEPT_MIN) {
            owners.shares.retain(|_, shares| !shares.is_unused(now));
            owners.kept = owners.shares.len();
        }
        let new = Shares::new(|pool| self.whole.of(pool).share(pool.share_name()));
        owners.shares.insert(owner.clone(), Arc::clone(&new));
        new
    }

    /// All owners that hold something, and some that do not.
    pub(crate) fn owners(&self) -> HashMap<Principal, Arc<Shares>> {
        self.owners.lock().shares.clone()
    }

    /// Waits for a core. Only one job of each owner is in the queue, so the owners take turns.
    pub(crate) async fn core(&self, owner: &Shares) -> Option<OwnedSemaphorePermit> {
        // A core is free only while the queue is empty.
        if let Ok(free) = Arc::clone(&self.cores).try_acquire_owned() {
            return Some(free);
        }
        // The semaphores are never closed.
        let _place = owner.place.acquire().await;
        Arc::clone(&self.cores).acquire_owned().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    fn pools() -> Pools {
        Pools::new(&Admission::new("test", 1 << 20), 1)
    }

    fn shares(pools: &Pools, user: usize) -> Arc<Shares> {
        pools.shares(Principal::user(&user.to_string()).as_ref(), Duration::ZERO)
    }

    /// Each owner leaves a quarter of what it finds. A trusted caller leaves nothing.
    #[test]
    fn owners_leave_room() {
        let pools = pools();
        for pool in Pool::ALL {
            let whole = pools.whole.of(pool);
            let fill = |shares: Arc<Shares>| {
                Vec::from_iter(std::iter::from_fn(|| shares.of(pool).admit(whole.limit() / 64).ok()))
            };
            let held = [1, 1, 2, 3].map(|user| fill(shares(&pools, user)));
            assert_eq!(held.each_ref().map(Vec::len), [48, 0, 12, 3], "{pool:?}");

            drop(held);
            assert_eq!(fill(pools.shares(None, Duration::ZERO)).len(), 64);
            assert_eq!(fill(shares(&pools, 3)).len(), 48);
        }
    }

    /// The table of owners is bounded, but it forgets nothing that an owner holds or has used up.
    #[test]
    fn only_unused_shares_are_removed() {
        let pools = pools();
        let _held = shares(&pools, 0).of(Pool::Filters).admit(7).unwrap();
        let ids = |now| (0..20_000).take_while(|_| shares(&pools, 1).count_producer_id(now).is_ok()).count();
        assert_eq!(ids(Duration::ZERO), 10_000);

        (2..5_000).for_each(|user| drop(shares(&pools, user)));
        assert!(pools.owners().len() <= OWNERS_KEPT_MIN);
        assert_eq!(shares(&pools, 0).of(Pool::Filters).used(), 7);
        assert_eq!(ids(Duration::from_secs(1)), 100);
    }

    /// A job does not wait for all the jobs that another owner has queued.
    #[tokio::test]
    async fn owners_take_turns_on_the_cores() {
        let pools = pools();
        let order = Mutex::new(Vec::new());
        let job = async |user| {
            let _core = pools.core(&shares(&pools, user)).await;
            order.lock().push(user);
            tokio::task::yield_now().await;
        };
        join_all([1, 1, 1, 1, 1, 2].map(&job)).await;
        assert_eq!(*order.lock(), [1, 1, 2, 1, 1, 1]);
    }
}

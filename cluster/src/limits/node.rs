//! The limits that all callers of a node share, and each user's share of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::security::principal::Principal;
use tidegate_types::Limits;

use super::kind::LimitKind;
use super::limit::Limit;

/// Unused shares are removed when there are at least this many.
const OWNERS_KEPT_MIN: usize = 1_024;
/// An owner gets 100 producer ids in a second, after 10,000 at once. A cluster has 2^33, and none comes back.
const PRODUCER_ID_INTERVAL: Duration = Duration::from_millis(10);
const PRODUCER_ID_BURST: Duration = PRODUCER_ID_INTERVAL.saturating_mul(10_000);

/// The size of a node's limit. It is 0 for the kinds of which each listener, peer or partition has its own limit.
fn size_of(kind: LimitKind, limits: &Limits, cores: usize) -> usize {
    use LimitKind::*;
    match kind {
        Requests | Responses => limits.in_flight_bytes,
        KafkaFrames | KafkaReserve | KafkaRequests | KafkaResponses => limits.in_flight_bytes / 2,
        KafkaJoins | Subscriptions | Filters | Messages | KeyIndexes | QueueReads | Pushes => 256 << 20,
        // Each large body is copied into `Requests`, where small requests need room too.
        Uploads => limits.in_flight_bytes / 8,
        UploadReserve => limits.in_flight_bytes / 2,
        KeyLists => 64 << 20,
        Queues => 1 << 30,
        ResponseFiles => limits.response_files,
        PushConnections => limits.push_connections,
        Descriptions => 8,
        Lookups => 32,
        FileRemovals | Trims => 1,
        Threads => 4 * cores,
        Cores => cores,
        Connections
        | RefusedConnections
        | KeyWaiters
        | QueuedSignatureChecks
        | SignatureChecks
        | PeerConnects
        | Forwarded
        | ForwardedBytes
        | PartitionRequests
        | PartitionBytes
        | Markers
        | Appends
        | Replication
        | DelayedRemovals
        | WaitingBodies
        | DiskReads
        | Segments => 0,
    }
}

/// One owner's share of each limit.
#[derive(Debug)]
pub(crate) struct Shares {
    limits: Vec<Limit>,
    /// The monotonic time at which the rate would have allowed all producer ids that the owner has got.
    producer_ids_until: Mutex<Duration>,
}

impl Shares {
    fn new(limit: impl Fn(LimitKind) -> Limit) -> Arc<Self> {
        let limits = LimitKind::ALL.iter().copied().map(limit).collect();
        Arc::new(Self { limits, producer_ids_until: Mutex::default() })
    }

    pub(crate) fn of(&self, kind: LimitKind) -> &Limit {
        &self.limits[kind as usize]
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
            && self.limits.iter().all(Limit::is_unused)
            && *self.producer_ids_until.lock() <= now
    }
}

/// The limits of a node.
#[derive(Debug)]
pub(crate) struct NodeLimits {
    /// What trusted callers use.
    trusted: Arc<Shares>,
    owners: Mutex<Owners>,
}

#[derive(Debug, Default)]
struct Owners {
    shares: HashMap<Principal, Arc<Shares>>,
    /// Their number after the last removal of unused ones.
    kept: usize,
}

impl NodeLimits {
    pub(crate) fn new(limits: &Limits, cores: usize) -> Self {
        let trusted = Shares::new(|kind| {
            let whole = Limit::new(kind, size_of(kind, limits, cores));
            // Slow clients must leave room for the node's own reads, such as the replay of a coordinator.
            if kind == LimitKind::Responses { whole.share() } else { whole }
        });
        Self { trusted, owners: Mutex::default() }
    }

    /// The whole limit of a kind.
    pub(crate) fn of(&self, kind: LimitKind) -> &Limit {
        self.trusted.of(kind).whole()
    }

    /// The limits that the whole node shares.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Limit> {
        self.trusted.limits.iter().map(Limit::whole).filter(|limit| limit.size() > 0)
    }

    /// The shares of an owner at the monotonic time `now`; without an owner, those of trusted callers.
    pub(crate) fn shares(&self, owner: Option<&Principal>, now: Duration) -> Arc<Shares> {
        let Some(owner) = owner else { return Arc::clone(&self.trusted) };
        let mut owners = self.owners.lock();
        if let Some(known) = owners.shares.get(owner) {
            return Arc::clone(known);
        }

        if owners.shares.len() >= (2 * owners.kept).max(OWNERS_KEPT_MIN) {
            owners.shares.retain(|_, shares| !shares.is_unused(now));
            owners.kept = owners.shares.len();
        }
        let new = Shares::new(|kind| self.of(kind).share());
        owners.shares.insert(owner.clone(), Arc::clone(&new));
        new
    }

    /// All owners that hold something, and some that do not.
    pub(crate) fn owners(&self) -> HashMap<Principal, Arc<Shares>> {
        self.owners.lock().shares.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(limits: &NodeLimits, user: usize) -> Arc<Shares> {
        limits.shares(Principal::user(&user.to_string()).as_ref(), Duration::ZERO)
    }

    /// Each owner leaves a quarter of what it finds. A trusted caller leaves only room for the node's reads.
    #[test]
    fn owners_leave_room() {
        let limits = NodeLimits::new(&Limits::default(), 1);
        for (kind, trusted) in [(LimitKind::Requests, 64), (LimitKind::Pushes, 64), (LimitKind::Responses, 48)] {
            let part = limits.of(kind).size() / 64;
            let fill = |shares: Arc<Shares>| Vec::from_iter(std::iter::from_fn(|| shares.of(kind).admit(part).ok()));
            let held = [1, 1, 2, 3].map(|user| fill(shares(&limits, user)));
            assert_eq!(held.each_ref().map(Vec::len), [48, 0, 12, 3], "{kind:?}");

            drop(held);
            assert_eq!(fill(limits.shares(None, Duration::ZERO)).len(), trusted, "{kind:?}");
            assert_eq!(fill(shares(&limits, 3)).len(), 48);
        }
    }

    /// The table of owners is bounded, but it forgets nothing that an owner holds or has used up.
    #[test]
    fn only_unused_shares_are_removed() {
        let limits = NodeLimits::new(&Limits::default(), 1);
        let _held = shares(&limits, 0).of(LimitKind::Filters).admit(7).unwrap();
        let ids = |now| (0..20_000).take_while(|_| shares(&limits, 1).count_producer_id(now).is_ok()).count();
        assert_eq!(ids(Duration::ZERO), 10_000);

        (2..5_000).for_each(|user| drop(shares(&limits, user)));
        assert!(limits.owners().len() <= OWNERS_KEPT_MIN);
        assert_eq!(shares(&limits, 0).of(LimitKind::Filters).used(), 7);
        assert_eq!(ids(Duration::from_secs(1)), 100);
    }
}

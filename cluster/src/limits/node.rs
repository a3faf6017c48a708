//! The node-wide resource limits, and the per-user limits within them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_model::security::principal::Principal;
use tidegate_types::Limits;

use super::kind::LimitKind;
use super::limit::Limit;

/// Unused per-user limits are cleaned up only when at least this many users are tracked.
const OWNERS_KEPT_MIN: usize = 1_024;
/// Limits each user to 100 new producer ids per second, after a burst of 10,000, because a cluster has only 2^33 ids
/// and never reuses them.
const PRODUCER_ID_INTERVAL: Duration = Duration::from_millis(10);
const PRODUCER_ID_BURST: Duration = PRODUCER_ID_INTERVAL.saturating_mul(10_000);

/// The size of a node-wide limit. Returns 0 for kinds that are limited per listener, peer or partition instead.
fn size_of(kind: LimitKind, limits: &Limits, cores: usize) -> usize {
    use LimitKind::*;
    match kind {
        Requests | Responses => limits.in_flight_bytes,
        KafkaFrames | KafkaReserve | KafkaRequests | KafkaResponses => limits.in_flight_bytes / 2,
        KafkaJoins | Subscriptions | Filters | Messages | StateIndexes | QueueReads | Pushes => 256 << 20,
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

/// One user's resource limits, each nested in the corresponding node-wide limit.
#[derive(Debug)]
pub(crate) struct UserLimits {
    limits: Vec<Limit>,
    /// The state of this user's rate limit on new producer ids. Each id moves this monotonic time 10 ms forward, and
    /// requests are rejected while this time is ahead of the current time by more than the allowed burst.
    producer_ids_until: Mutex<Duration>,
}

impl UserLimits {
    fn new(limit: impl Fn(LimitKind) -> Limit) -> Arc<Self> {
        let limits = LimitKind::ALL.iter().copied().map(limit).collect();
        Arc::new(Self { limits, producer_ids_until: Mutex::default() })
    }

    pub(crate) fn of(&self, kind: LimitKind) -> &Limit {
        &self.limits[kind as usize]
    }

    /// Counts a new producer id against the user's rate limit at the monotonic time `now`.
    ///
    /// # Errors
    /// The time to wait before the user can get another id.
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

    /// Whether this user's limits can be dropped and recreated later: nothing else refers to them, and the user's rate
    /// limit on producer ids has fully recovered.
    fn is_unused(self: &Arc<Self>, now: Duration) -> bool {
        Arc::strong_count(self) == 1
            && self.limits.iter().all(Limit::is_unused)
            && *self.producer_ids_until.lock() <= now
    }
}

/// A node's limits on memory, files and threads, and the per-user limits within them.
#[derive(Debug)]
pub(crate) struct NodeLimits {
    /// The resource limits for clients that need no credential and skip permission checks.
    trusted: Arc<UserLimits>,
    owners: Mutex<Owners>,
}

#[derive(Debug, Default)]
struct Owners {
    user_limits: HashMap<Principal, Arc<UserLimits>>,
    /// The number of users that were still tracked after the last cleanup of unused per-user limits.
    kept: usize,
}

impl NodeLimits {
    pub(crate) fn new(limits: &Limits, cores: usize) -> Self {
        let trusted = UserLimits::new(|kind| {
            let whole = Limit::new(kind, size_of(kind, limits, cores));
            // Slow clients must leave room for the node's own reads, such as the replay of a coordinator.
            if kind == LimitKind::Responses { whole.sub_limit() } else { whole }
        });
        Self { trusted, owners: Mutex::default() }
    }

    /// The node-wide limit of a kind.
    pub(crate) fn of(&self, kind: LimitKind) -> &Limit {
        self.trusted.of(kind).whole()
    }

    /// The limits that the whole node shares.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Limit> {
        self.trusted.limits.iter().map(Limit::whole).filter(|limit| limit.size() > 0)
    }

    /// Returns a user's resource limits or, if `owner` is `None`, the limits for clients that skip permission checks.
    /// `now` is the monotonic time.
    pub(crate) fn user_limits(&self, owner: Option<&Principal>, now: Duration) -> Arc<UserLimits> {
        let Some(owner) = owner else { return Arc::clone(&self.trusted) };
        let mut owners = self.owners.lock();
        if let Some(known) = owners.user_limits.get(owner) {
            return Arc::clone(known);
        }

        if owners.user_limits.len() >= (2 * owners.kept).max(OWNERS_KEPT_MIN) {
            owners.user_limits.retain(|_, user_limits| !user_limits.is_unused(now));
            owners.kept = owners.user_limits.len();
        }
        let new = UserLimits::new(|kind| self.of(kind).sub_limit());
        owners.user_limits.insert(owner.clone(), Arc::clone(&new));
        new
    }

    /// The limits of all users that currently hold resources. Idle users may be included too.
    pub(crate) fn owners(&self) -> HashMap<Principal, Arc<UserLimits>> {
        self.owners.lock().user_limits.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user_limits(limits: &NodeLimits, user: usize) -> Arc<UserLimits> {
        limits.user_limits(Principal::user(&user.to_string()).as_ref(), Duration::ZERO)
    }

    /// Each owner must leave a quarter of the remaining capacity free. A trusted caller leaves room only for the node's
    /// own reads.
    #[test]
    fn owners_leave_room() {
        let limits = NodeLimits::new(&Limits::default(), 1);
        for (kind, trusted) in [(LimitKind::Requests, 64), (LimitKind::Pushes, 64), (LimitKind::Responses, 48)] {
            let part = limits.of(kind).size() / 64;
            let fill = |user_limits: Arc<UserLimits>| {
                Vec::from_iter(std::iter::from_fn(|| user_limits.of(kind).admit(part).ok()))
            };
            let held = [1, 1, 2, 3].map(|user| fill(user_limits(&limits, user)));
            assert_eq!(held.each_ref().map(Vec::len), [48, 0, 12, 3], "{kind:?}");

            drop(held);
            assert_eq!(fill(limits.user_limits(None, Duration::ZERO)).len(), trusted, "{kind:?}");
            assert_eq!(fill(user_limits(&limits, 3)).len(), 48);
        }
    }

    /// The table of owners is bounded, but it forgets nothing that an owner holds or has used up.
    #[test]
    fn only_unused_user_limits_are_removed() {
        let limits = NodeLimits::new(&Limits::default(), 1);
        let _held = user_limits(&limits, 0).of(LimitKind::Filters).admit(7).unwrap();
        let ids = |now| (0..20_000).take_while(|_| user_limits(&limits, 1).count_producer_id(now).is_ok()).count();
        assert_eq!(ids(Duration::ZERO), 10_000);

        (2..5_000).for_each(|user| drop(user_limits(&limits, user)));
        assert!(limits.owners().len() <= OWNERS_KEPT_MIN);
        assert_eq!(user_limits(&limits, 0).of(LimitKind::Filters).used(), 7);
        assert_eq!(ids(Duration::from_secs(1)), 100);
    }
}

//! Quotas, and the meters that enforce them on this node.
//!
//! Each rate allows a burst of one second. Bytes are counted after a request was admitted, so a large request succeeds
//! and delays the next.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A monotonic time or a duration, in nanoseconds. Every request does arithmetic on several of these, which would take
/// more instructions with `Duration`.
type Nanos = u64;

const SECOND: Nanos = 1_000_000_000;
const BURST: Nanos = SECOND;
/// Commits, aborts and similar requests may exceed a quota by this many requests. Without a limit, a caller could flood
/// the coordinators with them.
const OVERDRAFT: u64 = 100;
/// The number of quota meters at which the node starts removing unused ones.
const METERS_KEPT_MIN: usize = 1_024;

/// The quota of a principal or a token, enforced separately on each node. `None` means unlimited. It is stored in the
/// metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Rate {
    /// Requests per second. A WebSocket frame that produces, subscribes or joins counts as a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<NonZeroU64>,
    /// Request body bytes per second, as transmitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_in_per_second: Option<NonZeroU64>,
    /// Response body bytes per second, as transmitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_out_per_second: Option<NonZeroU64>,
    /// Concurrent requests, streams and sockets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<NonZeroU64>,
}

impl Rate {
    /// Whether no limit is set.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// One of the limits of a [`Rate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Requests in a second.
    Requests,
    /// Received bytes in a second.
    BytesIn,
    /// Sent bytes in a second.
    BytesOut,
    /// Concurrent requests.
    InFlight,
    /// Wrong passwords of one user from one address.
    FailedLogins,
    /// New producer ids of one user.
    NewProducers,
}

impl QuotaKind {
    /// The quota's name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Requests => "requests_per_second",
            Self::BytesIn => "bytes_in_per_second",
            Self::BytesOut => "bytes_out_per_second",
            Self::InFlight => "in_flight",
            Self::FailedLogins => "failed_logins",
            Self::NewProducers => "producer_ids",
        }
    }
}

/// The direction of bytes, as the node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client.
    In,
    /// To the client.
    Out,
}

/// Whether a request may exceed a quota. Both kinds count towards the usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// A request that any quota can reject.
    Ordinary,
    /// A request that other clients are waiting for, such as a transaction commit. Byte quotas do not reject it, and it
    /// may exceed the request rate and concurrency quotas by 100 requests (`OVERDRAFT`).
    Ending,
}

/// Tracks one principal's or token's usage against its quota.
#[derive(Debug)]
pub struct Meter {
    rate: Rate,
    used: Mutex<MeterUsage>,
}

/// The usage of each rate limit, stored as the monotonic time until which the quota is used up. At 100 requests per
/// second, for example, each request moves that time forward by 10 ms.
#[derive(Debug, Default)]
struct MeterUsage {
    requests: Nanos,
    bytes_in: Nanos,
    bytes_out: Nanos,
    in_flight: u64,
}

fn nanos(time: Duration) -> Nanos {
    Nanos::try_from(time.as_nanos()).unwrap_or(Nanos::MAX)
}

/// Charges `amount` to a quota that is used up until the time `until`, and returns the new time. For example, 500 bytes
/// at 1,000 bytes per second add 0.5 s. The arithmetic is exact up to 18 GB, which is larger than any body.
fn after(until: Nanos, now: Nanos, amount: u64, rate: Option<NonZeroU64>) -> Nanos {
    until.max(now).saturating_add(rate.map_or(0, |rate| amount.saturating_mul(SECOND) / rate))
}

/// How long a rejected request must wait, and for which quota. Values are ordered by the length of the wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    pub retry_after: Duration,
    pub quota: QuotaKind,
}

impl Meter {
    fn bytes_per_second(&self, direction: Direction) -> Option<NonZeroU64> {
        match direction {
            Direction::In => self.rate.bytes_in_per_second,
            Direction::Out => self.rate.bytes_out_per_second,
        }
    }
}

/// The quota meters that apply to one caller: first its principal's, then its tokens' from parent to child. This fixed
/// order means that their locks are always taken in the same order.
pub type MeterChain = Arc<[Arc<Meter>]>;

/// Checks a request against all of the caller's quotas, and counts it only if they all allow it. If `holds` is set, the
/// request also counts against the concurrency quotas until the result is dropped.
///
/// # Errors
/// The quota that requires the longest wait, and that wait.
pub fn admit(meters: &MeterChain, now: Duration, kind: RequestKind, holds: bool) -> Result<InFlight, Refusal> {
    count_request(meters, nanos(now), kind, holds, None)?;
    Ok(InFlight(holds.then(|| Arc::clone(meters))))
}

/// Counts a request against every quota in the chain, unless one rejects it. The recursion keeps each meter locked
/// until the later ones have decided. `refusal` is the longest wait that an earlier meter requires.
fn count_request(
    meters: &[Arc<Meter>],
    now: Nanos,
    kind: RequestKind,
    holds: bool,
    mut refusal: Option<Refusal>,
) -> Result<(), Refusal> {
    let Some((meter, later)) = meters.split_first() else { return refusal.map_or(Ok(()), Err) };
    let mut used = meter.used.lock();
    let requests = after(used.requests, now, 1, meter.rate.requests_per_second);
    let rates =
        [(requests, QuotaKind::Requests), (used.bytes_in, QuotaKind::BytesIn), (used.bytes_out, QuotaKind::BytesOut)];
    let burst_end = now.saturating_add(BURST);
    let (rates, allowed, overdraft) = match kind {
        RequestKind::Ordinary => (&rates[..], burst_end, 0),
        RequestKind::Ending => {
            (&rates[..1], after(burst_end, now, OVERDRAFT, meter.rate.requests_per_second), OVERDRAFT)
        }
    };

    for &(until, quota) in rates {
        if until > allowed {
            refusal = refusal.max(Some(Refusal { retry_after: Duration::from_nanos(until - allowed), quota }));
        }
    }
    if holds && meter.rate.in_flight.is_some_and(|max| used.in_flight >= max.get().saturating_add(overdraft)) {
        refusal = refusal.max(Some(Refusal { retry_after: Duration::from_nanos(BURST), quota: QuotaKind::InFlight }));
    }
    count_request(later, now, kind, holds, refusal)?;

    used.requests = requests;
    used.in_flight += u64::from(holds && meter.rate.in_flight.is_some());
    Ok(())
}

/// The meters that count requests in flight.
fn limiting_in_flight(meters: &[Arc<Meter>]) -> impl Iterator<Item = &Arc<Meter>> {
    meters.iter().filter(|meter| meter.rate.in_flight.is_some())
}

/// Counts a request as in flight, whatever the limits are.
pub fn count_in_flight(meters: &MeterChain) -> InFlight {
    limiting_in_flight(meters).for_each(|meter| meter.used.lock().in_flight += 1);
    InFlight(Some(Arc::clone(meters)))
}

/// The number of bytes that the strictest of these quotas allows in `time`.
pub fn bytes_within(meters: &[Arc<Meter>], direction: Direction, time: Duration) -> usize {
    let lowest = meters.iter().filter_map(|meter| meter.bytes_per_second(direction)).min();
    lowest.and_then(|rate| usize::try_from(rate.get().saturating_mul(time.as_secs())).ok()).unwrap_or(usize::MAX)
}

/// Counts bytes against the quotas. Returns how long a stream must pause to stay within all of them.
pub fn charge(meters: &[Arc<Meter>], now: Duration, direction: Direction, bytes: u64) -> Duration {
    let now = nanos(now);
    let count = |meter: &Arc<Meter>| {
        let used = &mut *meter.used.lock();
        let until = match direction {
            Direction::In => &mut used.bytes_in,
            Direction::Out => &mut used.bytes_out,
        };
        *until = after(*until, now, bytes, meter.bytes_per_second(direction));
        *until
    };
    let latest = meters.iter().map(count).max().unwrap_or(0);
    Duration::from_nanos(latest.saturating_sub(now.saturating_add(BURST)))
}

/// Decides when background work for a user, such as a webhook delivery, may continue under the user's quota.
///
/// The work normally waits until the user is back within the quota. The user's own clients could keep the quota
/// exhausted forever, so the wait is capped at twice its initial estimate plus one second.
#[derive(Debug, Default)]
pub struct QuotaWait {
    deadline: Option<Instant>,
}

impl QuotaWait {
    /// Whether background work may continue. `debt` is the time until the user is back within its quota, as returned by
    /// [`charge`].
    pub fn allows(&mut self, debt: Duration, now: Instant) -> bool {
        let deadline = self.deadline.unwrap_or(now + 2 * debt + Duration::from_secs(1));
        self.deadline = (!debt.is_zero() && now < deadline).then_some(deadline);
        self.deadline.is_none()
    }
}

/// A request that counts as in flight until this is dropped.
#[derive(Debug, Default)]
pub struct InFlight(Option<MeterChain>);

impl InFlight {
    /// Whether a quota limits the request's bytes in this direction.
    pub fn is_limited(&self, direction: Direction) -> bool {
        self.meters().iter().any(|meter| meter.bytes_per_second(direction).is_some())
    }

    fn meters(&self) -> &[Arc<Meter>] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        limiting_in_flight(self.meters()).for_each(|meter| meter.used.lock().in_flight -= 1);
    }
}

/// A node's quota meters, each of which tracks the usage of one principal or token.
///
/// A meter is looked up by its owner and its limits, so after a quota is changed, the owner gets a different meter and
/// its earlier usage no longer counts.
#[derive(Debug, Default)]
pub struct Meters(Mutex<MeterTable>);

#[derive(Debug, Default)]
struct MeterTable {
    meters: HashMap<(String, Rate), Arc<Meter>>,
    /// The number of meters after the last removal of unused ones.
    kept: usize,
}

impl Meters {
    pub fn of(&self, owner: String, rate: Rate, now: Duration) -> Arc<Meter> {
        let mut table = self.0.lock();
        if table.meters.len() >= (2 * table.kept).max(METERS_KEPT_MIN) {
            let is_in_debt = |used: &MeterUsage| used.requests.max(used.bytes_in).max(used.bytes_out) > nanos(now);
            table.meters.retain(|_, meter| Arc::strong_count(meter) > 1 || is_in_debt(&meter.used.lock()));
            table.kept = table.meters.len();
        }
        Arc::clone(
            table.meters.entry((owner, rate)).or_insert_with(|| Arc::new(Meter { rate, used: Mutex::default() })),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_continues_although_clients_keep_their_user_in_debt() {
        let start = Instant::now();
        let mut wait = QuotaWait::default();
        let rounds = (0..10).filter(|second| wait.allows(Duration::from_secs(1), start + Duration::from_secs(*second)));
        assert_eq!(Vec::from_iter(rounds), [3, 7]);
        assert!(wait.allows(Duration::ZERO, start));
    }
}

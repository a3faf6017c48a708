//! Rates, and the meters that enforce them on this node.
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

/// A monotonic time or a duration, in nanoseconds. Each request computes with several, and a `Duration` takes more
/// instructions.
type Nanos = u64;

const SECOND: Nanos = 1_000_000_000;
const BURST: Nanos = SECOND;
/// The requests by which endings may exceed a quota. Without a limit, a caller could flood the coordinators with them.
const OVERDRAFT: u64 = 100;
/// Unused meters are removed when there are at least this many.
const METERS_KEPT_MIN: usize = 1_024;

/// The limits of a principal or a token on each node; `None` is no limit. It is stored in the metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Rate {
    /// Requests in a second. A frame that produces, subscribes or joins is a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<NonZeroU64>,
    /// Bytes of request bodies in a second, as they are sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_in_per_second: Option<NonZeroU64>,
    /// Bytes of response bodies in a second, as they are sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_out_per_second: Option<NonZeroU64>,
    /// Requests, streams and sockets at a time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<NonZeroU64>,
}

impl Rate {
    /// Whether it limits nothing.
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
    /// Requests at a time.
    InFlight,
    /// Wrong passwords of one user from one address.
    FailedLogins,
    /// New producer ids of one user.
    NewProducers,
}

impl QuotaKind {
    /// The name in JSON.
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

/// How quotas treat a request. Both kinds are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// Each limit can refuse it.
    Ordinary,
    /// A request for which others wait, such as the commit of a transaction. Only a flood of them is refused.
    Ending,
}

/// What one principal or token has used.
#[derive(Debug)]
pub struct Meter {
    rate: Rate,
    used: Mutex<MeterUsage>,
}

/// For each rate, the monotonic time at which it would have allowed all that was used.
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

/// The product is exact for amounts up to 18 GB, which is more than any body has.
fn after(until: Nanos, now: Nanos, amount: u64, rate: Option<NonZeroU64>) -> Nanos {
    until.max(now).saturating_add(rate.map_or(0, |rate| amount.saturating_mul(SECOND) / rate))
}

/// How long a request has to wait, and for which limit. A longer wait is the greater refusal.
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

/// The meters of one caller: that of its principal, then those of its tokens from parent to child. So the locks are
/// always taken in one order.
pub type MeterChain = Arc<[Arc<Meter>]>;

/// Counts a request in all meters, or in none. With `holds`, it is in flight until the result is dropped.
///
/// # Errors
/// The limit that keeps the request waiting for the longest time, and that time.
pub fn admit(meters: &MeterChain, now: Duration, kind: RequestKind, holds: bool) -> Result<InFlight, Refusal> {
    count_request(meters, nanos(now), kind, holds, None)?;
    Ok(InFlight(holds.then(|| Arc::clone(meters))))
}

/// The recursion keeps each meter locked until the later ones have decided. `refusal` is the longest one of the earlier
/// meters.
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

/// The bytes that the lowest rate allows in `time`.
pub fn bytes_within(meters: &[Arc<Meter>], direction: Direction, time: Duration) -> usize {
    let lowest = meters.iter().filter_map(|meter| meter.bytes_per_second(direction)).min();
    lowest.and_then(|rate| usize::try_from(rate.get().saturating_mul(time.as_secs())).ok()).unwrap_or(usize::MAX)
}

/// Counts bytes. Returns how long a stream has to pause to keep to all rates.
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

/// Decides when work that the node does for a user, such as a push, continues under the user's quota.
///
/// It normally waits until the user has no debt. Clients that retry at exactly that time would starve it, so it also
/// continues after twice the debt that it first found.
#[derive(Debug, Default)]
pub struct QuotaWait {
    deadline: Option<Instant>,
}

impl QuotaWait {
    /// Whether the next round of work may start. `debt` is the result of [`charge`].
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

/// The meters of a node, by owner and rate. So a changed quota begins with nothing used.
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

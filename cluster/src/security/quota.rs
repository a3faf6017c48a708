//! Rates, and the meters that enforce them on this node.
//!
//! Each rate allows a burst of one second. Bytes are counted after a request was admitted, so a large request succeeds and delays the next.

use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};

const BURST: Duration = Duration::from_secs(1);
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

/// What one principal or token has used.
#[derive(Debug)]
pub(super) struct Meter {
    rate: Rate,
    used: Mutex<Used>,
}

/// For each rate, the monotonic time at which it would have allowed all that was used.
#[derive(Debug, Default)]
struct Used {
    requests: Duration,
    bytes_in: Duration,
    bytes_out: Duration,
    in_flight: u64,
}

fn after(until: Duration, now: Duration, amount: u64, rate: Option<NonZeroU64>) -> Duration {
    let nanos = rate.map_or(0, |rate| u128::from(amount) * 1_000_000_000 / u128::from(rate.get()));
    until.max(now).saturating_add(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
}

impl Meter {
    fn used(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The limit that keeps a request waiting for the longest time, and that time.
    fn refusal(&self, used: &Used, now: Duration, holds: bool) -> Option<(Duration, QuotaKind)> {
        let is_full = holds && self.rate.in_flight.is_some_and(|max| used.in_flight >= max.get());
        let waits = [
            (after(used.requests, now, 1, self.rate.requests_per_second).saturating_sub(now + BURST), QuotaKind::Requests),
            (used.bytes_in.saturating_sub(now + BURST), QuotaKind::BytesIn),
            (used.bytes_out.saturating_sub(now + BURST), QuotaKind::BytesOut),
            (if is_full { BURST } else { Duration::ZERO }, QuotaKind::InFlight),
        ];
        waits.into_iter().filter(|(wait, _)| !wait.is_zero()).max()
    }
}

/// Counts a request in all meters, or in none. With `holds`, it is in flight until the result is dropped. All callers give a principal's
/// meter first and those of its tokens from parent to child, so the locks are always taken in one order.
///
/// # Errors
/// How long the request has to wait, and for which limit.
pub(super) fn admit(meters: &[Arc<Meter>], now: Duration, holds: bool) -> Result<InFlight, (Duration, QuotaKind)> {
    let mut all: Vec<_> = meters.iter().map(|meter| (meter, meter.used())).collect();
    if let Some(refusal) = all.iter().filter_map(|(meter, used)| meter.refusal(used, now, holds)).max() {
        return Err(refusal);
    }
    for (meter, used) in &mut all {
        used.requests = after(used.requests, now, 1, meter.rate.requests_per_second);
        used.in_flight += u64::from(holds);
    }
    Ok(InFlight(if holds { meters.to_vec() } else { Vec::new() }))
}

/// Counts a request as in flight, whatever the limits are.
pub(super) fn hold(meters: &[Arc<Meter>]) -> InFlight {
    meters.iter().for_each(|meter| meter.used().in_flight += 1);
    InFlight(meters.to_vec())
}

/// Counts bytes. Returns how long a stream has to pause to keep to all rates.
pub(super) fn charge(meters: &[Arc<Meter>], now: Duration, direction: Direction, bytes: u64) -> Duration {
    let pause = |meter: &Arc<Meter>| {
        let used = &mut *meter.used();
        let (until, rate) = match direction {
            Direction::In => (&mut used.bytes_in, meter.rate.bytes_in_per_second),
            Direction::Out => (&mut used.bytes_out, meter.rate.bytes_out_per_second),
        };
        *until = after(*until, now, bytes, rate);
        until.saturating_sub(now + BURST)
    };
    meters.iter().map(pause).max().unwrap_or_default()
}

/// A request that counts as in flight until this is dropped.
#[derive(Debug, Default)]
pub struct InFlight(Vec<Arc<Meter>>);

impl InFlight {
    /// Whether a quota applies to the request.
    pub fn is_limited(&self) -> bool {
        !self.0.is_empty()
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.iter().for_each(|meter| meter.used().in_flight -= 1);
    }
}

/// The meters of a node, by owner and rate. So a changed quota begins with nothing used.
#[derive(Debug, Default)]
pub(crate) struct Meters(Mutex<MeterTable>);

#[derive(Debug, Default)]
struct MeterTable {
    meters: HashMap<(String, Rate), Arc<Meter>>,
    /// The number of meters after the last removal of unused ones.
    kept: usize,
}

impl Meters {
    pub(super) fn of(&self, owner: String, rate: Rate, now: Duration) -> Arc<Meter> {
        let mut table = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if table.meters.len() >= (2 * table.kept).max(METERS_KEPT_MIN) {
            let is_in_debt = |used: &Used| used.requests.max(used.bytes_in).max(used.bytes_out) > now;
            table.meters.retain(|_, meter| Arc::strong_count(meter) > 1 || is_in_debt(&meter.used()));
            table.kept = table.meters.len();
        }
        Arc::clone(table.meters.entry((owner, rate)).or_insert_with(|| Arc::new(Meter { rate, used: Mutex::default() })))
    }
}

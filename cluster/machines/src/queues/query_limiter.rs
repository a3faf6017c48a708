//! Limits the time that a coordinator spends on queries of large queues, because a running query blocks the workers of
//! all the coordinator's queues.

use std::time::Duration;

use tidegate_model::error::Error;
use tokio::time::Instant;

/// The time that the rate limiter charges for each queue entry that a query examines. The charge is ten times the real
/// cost of about 10 ns, so queries get a tenth of the coordinator's time.
const VISIT_COST: Duration = Duration::from_nanos(100);
/// A query that visits at most this many entries is always admitted.
const FREE_VISITS: usize = 50_000;
const BURST: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct QueryLimiter {
    /// The rate limiter's state. Each admitted query of a large queue moves this time forward by the query's estimated
    /// cost. Further queries are rejected while this time is more than 5 seconds (`BURST`) in the future.
    paid_at: Option<Instant>,
}

impl QueryLimiter {
    /// Admits a query that will examine `visits` queue entries, if the rate limit allows it.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn admit(&mut self, visits: usize, now: Instant) -> Result<(), Error> {
        if visits <= FREE_VISITS {
            return Ok(());
        }
        let begin = self.paid_at.map_or(now, |paid_at| paid_at.max(now));
        if begin > now + BURST {
            return Err(Error::Overloaded { what: "queries of large queues" });
        }
        self.paid_at = Some(begin + VISIT_COST * u32::try_from(visits).unwrap_or(u32::MAX));
        Ok(())
    }
}

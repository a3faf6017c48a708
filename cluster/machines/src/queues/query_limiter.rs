//! Limits the time that a coordinator spends on looks at large queues. The workers of all its queues wait meanwhile.

use std::time::Duration;

use tidegate_model::error::Error;
use tokio::time::Instant;

/// A visit of an entry takes about 10 ns, and looks get a tenth of the time.
const VISIT_COST: Duration = Duration::from_nanos(100);
/// A look at so many entries is always answered.
const FREE_VISITS: usize = 50_000;
const BURST: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct QueryLimiter {
    /// When the looks so far are paid for.
    paid_at: Option<Instant>,
}

impl QueryLimiter {
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) fn admit(&mut self, visits: usize, now: Instant) -> Result<(), Error> {
        if visits <= FREE_VISITS {
            return Ok(());
        }
        let begin = self.paid_at.map_or(now, |paid_at| paid_at.max(now));
        if begin > now + BURST {
            return Err(Error::Overloaded { what: "looks at large queues" });
        }
        self.paid_at = Some(begin + VISIT_COST * u32::try_from(visits).unwrap_or(u32::MAX));
        Ok(())
    }
}

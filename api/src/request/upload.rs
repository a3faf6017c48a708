//! Reserves memory for a request body as its bytes arrive.
//!
//! If the node has no memory left, a small body is rejected, because a retry is cheap. A large body waits instead, as
//! [`Incoming`] describes. If large bodies did not wait, partly received bodies would fill the memory, and nearly all
//! of them would be rejected halfway.

use std::borrow::Borrow;
use std::time::{Duration, Instant};

use tidegate_cluster::{Error, Gateway, Incoming, Limit, LimitKind, Permit, Permits};

use crate::state::WaitingBodies;

/// The maximum size of a request body that counts as small. When memory is short, a body that is known to be small is
/// rejected at once, whereas a larger body waits for memory.
const SMALL_BODY_BYTES: usize = 2 << 20;
/// How many bytes a body of unknown length may reserve from the memory for small requests once an eighth of that memory
/// is in use. The cap is needed because the body may turn out to be large, and would then hold this memory while it
/// waits for the memory for large bodies.
pub(super) const SMALL_START_BYTES: usize = 64 << 10;
/// How long a request body may wait for memory. This is less than the 30 s timeout of many clients, so that they are
/// still waiting for the response, and learn that nothing was written.
const MEMORY_WAIT: Duration = Duration::from_secs(20);

/// A caller's per-user memory limits for request bodies.
pub(super) trait BodyLimits: Send + Sync {
    fn of(&self, kind: LimitKind) -> &Limit;

    fn waiting_bodies(&self) -> Option<Limit> {
        None
    }
}

impl<G: Borrow<Gateway> + Send + Sync> BodyLimits for (G, Option<WaitingBodies>) {
    fn of(&self, kind: LimitKind) -> &Limit {
        self.0.borrow().limit(kind)
    }

    fn waiting_bodies(&self) -> Option<Limit> {
        self.1.clone().map(|WaitingBodies(limit)| limit)
    }
}

/// The memory reserved for a body. Keep this value for as long as the body's bytes are in memory.
#[derive(Debug)]
pub struct BodyMemory {
    pub(super) small: Permit,
    _large: Permits,
}

impl From<Permit> for BodyMemory {
    fn from(small: Permit) -> Self {
        Self { small, _large: Permits::default() }
    }
}

/// The growing memory reservation for a request body that is arriving, or for one group of a streamed body's lines.
pub(super) struct Upload {
    small: Permit,
    requests: Limit,
    small_bytes_max: usize,
    pub(super) large: Incoming,
    counted: usize,
    waiting_bodies: Option<Limit>,
    /// How long the body has waited for memory.
    pub(super) waited: Duration,
}

impl Upload {
    /// Creates an empty memory reservation for a body. `length` is its decompressed size, if known.
    pub(super) fn new(limits: &dyn BodyLimits, length: Option<usize>, bytes_max: usize) -> Self {
        let requests = limits.of(LimitKind::Requests);
        let small_bytes_max = match length {
            Some(..=SMALL_BODY_BYTES) => usize::MAX,
            Some(_) => 0,
            None => SMALL_BODY_BYTES,
        };
        let length = length.unwrap_or(bytes_max);
        Self {
            small: requests.empty_permit(),
            requests: requests.clone(),
            small_bytes_max,
            large: Incoming::new(length, limits.of(LimitKind::Uploads), limits.of(LimitKind::UploadReserve)),
            counted: 0,
            waiting_bodies: limits.waiting_bodies(),
            waited: Duration::ZERO,
        }
    }

    /// Starts the reservation at `bytes`, for data that is still buffered from reading the previous group of lines.
    pub(super) fn starting_with(self, bytes: usize) -> Self {
        Self { small: self.requests.overdraw(bytes), counted: bytes, ..self }
    }

    /// Reserves memory for the first `total` bytes without waiting. Returns whether they fit.
    pub(super) fn try_count(&mut self, total: usize) -> bool {
        let more = total.saturating_sub(self.counted);
        let has_room = total <= SMALL_START_BYTES || self.requests.used() + more < self.requests.size() / 8;
        let fits = more == 0
            || (total <= self.small_bytes_max && has_room && self.small.grow(more).is_ok())
            || self.large.try_read(more, || more);
        self.counted += if fits { more } else { 0 };
        fits
    }

    /// Reserves memory for the first `total` bytes. A large body may wait for it.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub(super) async fn count(&mut self, total: usize) -> Result<(), Error> {
        if self.small_bytes_max == usize::MAX {
            return self.small.grow(total - self.small.amount());
        }
        while !self.try_count(total) {
            let may_wait = self.waiting_bodies.as_ref().map(|limit| limit.admit(1)).transpose();
            let timeout = if may_wait.is_ok() { MEMORY_WAIT.saturating_sub(self.waited) } else { Duration::ZERO };
            let started = Instant::now();
            self.large.reserve(timeout).await?;
            self.waited += started.elapsed();
        }
        Ok(())
    }

    pub(super) fn finish(self) -> BodyMemory {
        BodyMemory { small: self.small, _large: self.large.finish() }
    }
}

/// Uses a single limit for every `LimitKind`.
#[cfg(test)]
impl BodyLimits for Limit {
    fn of(&self, _: LimitKind) -> &Limit {
        self
    }
}

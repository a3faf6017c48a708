//! Counts the bytes of a body as they arrive.
//!
//! A small body is refused if the node has no memory, because a retry costs little. If large ones were treated like
//! that, their beginnings would fill the memory, and nearly all of them would be refused halfway. So they wait, as
//! [`Incoming`] describes.

use std::borrow::Borrow;
use std::time::{Duration, Instant};

use tidegate_cluster::{Error, Gateway, Incoming, Limit, LimitKind, Permit, Permits};

use crate::state::WaitingBodies;

/// The largest stated length of a small body.
const SMALL_BODY_BYTES: usize = 2 << 20;
/// Under load, a body of unknown size is small only up to this size, because it keeps these bytes while it waits.
pub(super) const SMALL_START_BYTES: usize = 64 << 10;
/// Many clients give up after 30 s, and a timeout would not tell them that nothing was written.
const MEMORY_WAIT: Duration = Duration::from_secs(20);

/// A caller's shares of the limits for bodies.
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

/// Counts a body in the node's limits. Keep it as long as the bytes.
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

/// The memory of a body that is being received, or of one piece of its lines.
pub(super) struct Upload {
    small: Permit,
    requests: Limit,
    small_bytes_max: usize,
    pub(super) large: Incoming,
    counted: usize,
    waiting_bodies: Option<Limit>,
    /// How long it has waited for memory.
    pub(super) waited: Duration,
}

impl Upload {
    /// `length` is the size after decompression, if that is known.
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

    /// Takes over bytes that the previous piece has counted.
    pub(super) fn starting_with(self, bytes: usize) -> Self {
        Self { small: self.requests.overdraw(bytes), counted: bytes, ..self }
    }

    /// Counts the first `total` bytes without waiting. Returns whether they fit.
    pub(super) fn try_count(&mut self, total: usize) -> bool {
        let more = total.saturating_sub(self.counted);
        let has_room = total <= SMALL_START_BYTES || self.requests.used() + more < self.requests.size() / 8;
        let fits = more == 0
            || (total <= self.small_bytes_max && has_room && self.small.grow(more).is_ok())
            || self.large.try_read(more, || more);
        self.counted += if fits { more } else { 0 };
        fits
    }

    /// Counts the first `total` bytes.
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

/// One limit stands for all kinds.
#[cfg(test)]
impl BodyLimits for Limit {
    fn of(&self, _: LimitKind) -> &Limit {
        self
    }
}

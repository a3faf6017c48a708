//! Counts a message, such as a request body, while a client sends it.
//!
//! Bytes count when they arrive, so a client cannot take memory by announcing a length. Partial messages can fill that
//! limit, and then none of them could be completed. A message that does not fit therefore waits for all its missing
//! bytes in a second limit, the reserve. If its client then sends slowly, it releases the unused part of the
//! reservation, and waits again when more bytes have arrived.
//!
//! This is the banker's algorithm. It cannot deadlock, because the missing bytes of the message that had the latest
//! reservation always fit beside the other partial messages.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_model::error::Error;
use tokio::time::{Instant, timeout_at};

use super::limit::{Limit, PausedPermit, Permit, Permits};

/// A client keeps its reservation while it sends at a rate that completes the message in this time.
const RESERVATION_TIME: Duration = Duration::from_secs(20);
/// The longest pause after which a fast client still has its reservation.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The bounds between small, medium and large messages. The classes are served in rotation, so that a backlog of large
/// messages does not delay the small ones.
const SIZE_CLASSES: [usize; 2] = [2 << 20, 16 << 20];

/// The memory of a message that is being received.
pub struct Incoming {
    /// The length of the message, or its upper bound.
    length: usize,
    received: usize,
    /// Counts the bytes that arrived before the message needed the reserve.
    first: Permit,
    reserve: Limit,
    stage: Stage,
}

impl std::fmt::Debug for Incoming {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Incoming")
            .field("length", &self.length)
            .field("received", &self.received)
            .finish_non_exhaustive()
    }
}

enum Stage {
    Unreserved,
    /// The wait is stored, so that it keeps its place in the queue if the caller's future is dropped.
    Waiting(BoxFuture<'static, Result<Permit, Error>>),
    Reserved {
        permit: Permit,
        expires_at: Instant,
    },
    Paused(PausedPermit),
}

impl Incoming {
    /// Starts a message of at most `length` bytes.
    pub fn new(length: usize, limit: &Limit, reserve: &Limit) -> Self {
        Self { length, received: 0, first: limit.empty_permit(), reserve: reserve.clone(), stage: Stage::Unreserved }
    }

    /// Calls `read` if there is room for `most` bytes, and counts the number of bytes that it returns. Otherwise this
    /// returns false, and the caller has to [`reserve`](Self::reserve).
    pub fn try_read(&mut self, most: usize, read: impl FnOnce() -> usize) -> bool {
        match &mut self.stage {
            Stage::Unreserved if self.first.grow(most).is_ok() => {
                self.received += read();
                self.first.shrink_to(self.received);
            }
            Stage::Reserved { expires_at, .. } => {
                let bytes = read();
                self.received += bytes;
                if bytes > 0 {
                    // The node itself may have been late, so the time that the bytes earn counts from now.
                    let now = Instant::now();
                    let earned = RESERVATION_TIME.mul_f64(bytes as f64 / self.length.max(bytes) as f64);
                    *expires_at = (now.max(*expires_at) + earned).min(now + PAUSE_MAX);
                }
            }
            _ => return false,
        }
        true
    }

    /// Waits until all missing bytes are reserved. Call it only when more bytes have arrived.
    ///
    /// # Errors
    /// [`Error::Overloaded`] after `timeout`. The message must then be dropped.
    pub async fn reserve(&mut self, timeout: Duration) -> Result<(), Error> {
        let missing = self.length.saturating_sub(self.received);
        let wait = |held: PausedPermit| Stage::Waiting(Box::pin(held.resume(missing, Instant::now() + timeout)));
        self.stage = match std::mem::replace(&mut self.stage, Stage::Unreserved) {
            Stage::Unreserved => {
                let class = SIZE_CLASSES.partition_point(|bound| *bound < missing);
                wait(self.reserve.class_limit(class).empty_permit().pause())
            }
            Stage::Paused(held) => wait(held),
            stage => stage,
        };

        if let Stage::Waiting(wait) = &mut self.stage {
            let result = wait.await;
            self.stage = Stage::Unreserved;
            self.stage = Stage::Reserved { permit: result?, expires_at: Instant::now() };
        }
        Ok(())
    }

    /// When the caller has to [`pause`](Self::pause) if no more bytes have arrived.
    pub fn expires_at(&self) -> Option<Instant> {
        match self.stage {
            Stage::Reserved { expires_at, .. } => Some(expires_at),
            _ => None,
        }
    }

    /// Releases the part of the reservation that has not arrived.
    pub fn pause(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Unreserved) {
            Stage::Reserved { mut permit, .. } => {
                permit.shrink_to(self.received - self.first.amount());
                Stage::Paused(permit.pause())
            }
            stage => stage,
        };
    }

    /// Waits for the client's `next` bytes, and pauses if they are late.
    pub async fn await_client<F: Future>(&mut self, next: F) -> F::Output {
        let mut next = pin!(next);
        if let Some(expires_at) = self.expires_at() {
            match timeout_at(expires_at, &mut next).await {
                Ok(output) => return output,
                Err(_) => self.pause(),
            }
        }
        next.await
    }

    /// Ends the message. The permits count the bytes that were received.
    pub fn finish(self) -> Permits {
        let mut reserved = match self.stage {
            Stage::Reserved { permit, .. } => permit,
            Stage::Paused(paused) => paused.into_permit(),
            Stage::Unreserved | Stage::Waiting(_) => return vec![self.first].into(),
        };
        reserved.shrink_to(self.received - self.first.amount());
        vec![self.first, reserved].into()
    }
}

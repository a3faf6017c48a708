//! Accounts for the memory of a message, such as a request body, while a client is sending it.
//!
//! Bytes are counted as they arrive, so a client cannot claim memory just by announcing a length. However, partial
//! messages could then fill the limit so that none of them can complete. A message that does not fit therefore waits to
//! reserve all its remaining bytes in a second limit, the reserve. If the client then sends slowly, the message
//! releases the unused part of its reservation, and waits again when more bytes arrive.
//!
//! This is the banker's algorithm. It cannot deadlock, because the remaining bytes of the message with the most recent
//! reservation always fit alongside the other partial messages.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_model::error::Error;
use tokio::time::{Instant, timeout_at};

use super::limit::{Limit, PausedPermit, Permit, Permits};

/// A client keeps the memory reserved for its message as long as it sends fast enough to finish within this time.
const RESERVATION_TIME: Duration = Duration::from_secs(20);
/// How long even a fast client may stop sending before losing the memory reserved for the rest of its message.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The sizes in bytes that separate small, medium and large incoming messages. The three classes take turns when they
/// wait for memory, so that large messages do not delay small ones.
const SIZE_CLASSES: [usize; 2] = [2 << 20, 16 << 20];

/// Accounts for the memory of a message, such as a request body, while a client is sending it.
pub struct Incoming {
    /// The length of the message, or its upper bound.
    length: usize,
    received: usize,
    /// The permit for the first bytes of the message, which arrived while the main memory limit had room. Later bytes
    /// count against a second limit, the reserve.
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
    /// The message did not fit into the main memory limit, and is waiting for space in a second limit, the reserve. The
    /// future is stored here so that the message keeps its place in the queue if the caller is cancelled.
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

    /// Calls `read` and returns true if memory is available for up to `most` more bytes of the message, either within
    /// the limit or from an earlier reservation.
    ///
    /// `read` returns the number of bytes that it has read. If no memory is available, returns false, and the caller
    /// has to call [`reserve`](Self::reserve).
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
                    // The node itself may have been slow to read, so extend the reservation from now at the earliest.
                    let now = Instant::now();
                    let earned = RESERVATION_TIME.mul_f64(bytes as f64 / self.length.max(bytes) as f64);
                    *expires_at = (now.max(*expires_at) + earned).min(now + PAUSE_MAX);
                }
            }
            _ => return false,
        }
        true
    }

    /// Waits until memory is reserved for the rest of the message. Call it only when more bytes have arrived.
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

    /// When the memory reservation expires unless more bytes arrive. The caller must then [`pause`](Self::pause).
    pub fn expires_at(&self) -> Option<Instant> {
        match self.stage {
            Stage::Reserved { expires_at, .. } => Some(expires_at),
            _ => None,
        }
    }

    /// Releases the reservation for the bytes that have not arrived yet.
    pub fn pause(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Unreserved) {
            Stage::Reserved { mut permit, .. } => {
                permit.shrink_to(self.received - self.first.amount());
                Stage::Paused(permit.pause())
            }
            stage => stage,
        };
    }

    /// Waits for the client's `next` bytes, and releases the unused reservation if they are late.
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

    /// Completes the message, and returns the memory permits that cover its received bytes.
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

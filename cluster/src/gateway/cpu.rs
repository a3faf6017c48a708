//! Runs the CPU-intensive parts of requests: small jobs on the calling thread, larger ones on a limited number of
//! separate threads.

use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_types::{Codec, StoredBatches};
use tokio::time::Instant;

use super::Gateway;
use crate::limits::{LimitKind, Permits};
use crate::stored::compute_on;

/// The largest input, in bytes, that is processed on the calling thread. Larger jobs would delay other requests.
const INLINE_BYTES: usize = 256 << 10;
const DESCRIPTION_WAIT: Duration = Duration::from_secs(30);

/// An estimate of the CPU time that a job needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Comparable to parsing this many bytes.
    Bytes(usize),
    /// Work such as decompression, where a small input can take long and the memory needed is not known in advance.
    Heavy,
}

impl Work {
    /// Estimates the CPU cost of decoding these record batches.
    pub fn on_batches(batches: &Bytes) -> Self {
        let is_compressed =
            StoredBatches::new(batches.clone()).flatten().any(|batch| batch.header.codec() != Codec::None);
        if is_compressed { Self::Heavy } else { Self::Bytes(batches.len()) }
    }

    /// Whether [`Gateway::compute`] runs this work on the calling thread.
    pub fn is_inline(self) -> bool {
        matches!(self, Self::Bytes(..=INLINE_BYTES))
    }
}

impl Gateway {
    /// Waits for a permit to copy coordinator state, such as a group's offsets. The permits limit concurrent copies.
    /// Hold the permit until the response is built, because the copy can be large.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if no permit becomes available in time.
    pub async fn description_permit(&self) -> Result<Permits, Error> {
        let mut permit = Permits::default();
        Box::pin(permit.wait(self.limit(LimitKind::Descriptions), 1, Instant::now() + DESCRIPTION_WAIT)).await?;
        Ok(permit)
    }

    /// Runs `job` inline if it is small, and otherwise on a separate thread so that it delays no other request.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if no thread becomes available in time; [`Error::Internal`] if the job panicked.
    pub async fn compute<T: Send + 'static>(
        &self,
        work: Work,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let kind = match work {
            _ if work.is_inline() => return Ok(job()),
            Work::Bytes(_) => LimitKind::Threads,
            Work::Heavy => LimitKind::Cores,
        };
        compute_on(self.limit(kind), job).await
    }
}

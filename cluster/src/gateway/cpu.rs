//! Where the processor-heavy work of requests runs: on the calling thread, or on one of a limited number of threads.

use std::time::Duration;

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::tasks::run_blocking;
use tidegate_types::{Codec, StoredBatches};
use tokio::time::Instant;

use super::Gateway;
use crate::limits::{LimitKind, Permits};

/// The largest work that runs on the calling thread, in bytes. More would delay other requests.
const INLINE_BYTES: usize = 256 << 10;
/// How long work waits for a thread.
const THREAD_WAIT: Duration = Duration::from_secs(60);
const DESCRIPTION_WAIT: Duration = Duration::from_secs(30);

/// How much processor time some work takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// As much as reading so many bytes.
    Bytes(usize),
    /// It unpacks compressed batches. A few bytes can take long, and the memory is counted only when they are unpacked.
    Heavy,
}

impl Work {
    /// The work of reading these stored batches.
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
    /// Waits for the permit to copy the state of a coordinator, such as the offsets of a group. The size of the copy is
    /// not known before it exists, so the caller keeps the permit until it has built its response.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it has got none in time.
    pub async fn description_permit(&self) -> Result<Permits, Error> {
        let mut permit = Permits::default();
        Box::pin(permit.wait(self.limit(LimitKind::Descriptions), 1, Instant::now() + DESCRIPTION_WAIT)).await?;
        Ok(permit)
    }

    /// Runs `job` where it delays no other request.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if it has got no thread in time; [`Error::Internal`] if it panicked.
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
        // The job waits for nothing, so these kinds come last, and the caller may hold any permits.
        let mut permit = Permits::default();
        Box::pin(permit.wait(self.limit(kind), 1, Instant::now() + THREAD_WAIT)).await?;

        let job = move || {
            let _permit = permit;
            job()
        };
        let done = run_blocking(job).await;
        done.map_err(|error| Error::Internal(format!("work on a thread of its own was cut off: {error}")))
    }
}

//! Sends the requests for streams to the partition's leader logic, and reads their states.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::streams::{StreamReply, StreamState};
use tidegate_storage::keys::KeyWindow;
use tidegate_types::Key;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Partition;
use crate::limits::{Limit, Permits};
use crate::stored::append::{Acks, Payload};
use crate::stored::keys::KeyRead;
use crate::stored::streams::{StreamAppend, StreamAttempt, last_state};

impl Partition {
    /// Queues one attempt of a request for a stream, and waits until its result is replicated. `memory` is from
    /// [`admit_request`](crate::stored::streams::admit_request).
    ///
    /// # Errors
    /// [`Error::Stream`]; otherwise as [`Partition::reserve`], or as any append.
    pub(crate) async fn write_stream(
        &self,
        attempt: StreamAttempt,
        memory: &Arc<Permits>,
        deadline: Instant,
    ) -> Result<StreamReply, Error> {
        let bytes = attempt.request.batch_bytes();
        let slot = self.reserve_after(bytes, Permits::within(memory))?;
        let (decided, mut decision) = oneshot::channel();
        let append = StreamAppend { producer_key: attempt.request.producer_key(), attempt, decided };

        let pending = slot.send(Payload::Stream(Box::new(append)), bytes, Acks::All);
        match pending.wait(deadline.saturating_duration_since(Instant::now())).await {
            Ok(_) | Err(Error::NotWritten) => Ok(decision.try_recv().map_err(|_| Error::WriteOutcomeUnknown)??),
            Err(error) => {
                self.note_damage(&error);
                Err(error)
            }
        }
    }

    /// Reads a stream's state at the high watermark; `None` if the stream does not exist.
    ///
    /// # Errors
    /// As [`Partition::read_key`].
    pub(crate) async fn stream_state(&self, name: &Key, memory: &Limit) -> Result<Option<StreamState>, Error> {
        let ends = self.offsets().readable_ends();
        let read = KeyRead { key: name.clone(), window: KeyWindow::Last, max_records: 1, max_bytes: 1, ends };
        self.read_key(&read, memory).await?.map_or(Ok(None), |found| last_state(&found))
    }
}

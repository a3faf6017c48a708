//! A request for a stream on its way to the partition's leader, and a stream's state in the result of a read by key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidegate_model::error::{Error, StreamError};
use tidegate_model::streams::{StreamReply, StreamRequest, StreamState};
use tidegate_types::{Key, Offset, ProducerSequence, StoredBatch};
use tokio::sync::oneshot;

use super::keys::KeyBatches;
use crate::limits::{Limit, Permits};

/// One attempt of a request. The node that received the request repeats it during a failover.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StreamAttempt {
    pub(crate) request: Arc<StreamRequest>,
    /// An idempotency key that all attempts of the request share.
    pub(crate) id: Option<ProducerSequence>,
    /// How long ago an earlier attempt may have been written, in ms, if only `id` could reveal that.
    pub(crate) unsure_ms: Option<i64>,
}

/// An attempt in the queue of its partition.
#[derive(Debug)]
pub(crate) struct StreamAppend {
    pub(crate) attempt: StreamAttempt,
    pub(crate) producer_key: Option<Key>,
    /// Gets the leader's decision at once. The decision is valid only when the append's own result confirms it.
    pub(crate) decided: oneshot::Sender<Result<StreamReply, StreamError>>,
}

impl StreamAppend {
    /// The keys whose last records the leader needs.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        std::iter::once(self.attempt.request.name.key()).chain(&self.producer_key)
    }
}

/// Counts a request's memory once for all of its attempts. If each attempt needed more, the requests that wait for a
/// leader could take all memory, and none of them could continue.
///
/// # Errors
/// [`Error::Overloaded`].
pub(crate) fn admit_request(request: &StreamRequest, memory: &Limit) -> Result<Arc<Permits>, Error> {
    Ok(Arc::new(vec![memory.admit(request.batch_bytes())?].into()))
}

/// The state in a read of a stream's last record; `None` if the stream does not exist.
///
/// # Errors
/// [`Error::Internal`] if the record has no state.
pub(crate) fn last_state(last: &KeyBatches) -> Result<Option<StreamState>, Error> {
    let key_end = last.position.key_end;
    if key_end == Offset::ZERO {
        return Ok(None);
    }

    let records = StoredBatch::parse(&last.batches)?.records()?;
    let state = records.iter().next().transpose()?.and_then(|record| StreamState::of(&record));
    state.map(Some).ok_or_else(|| Error::Internal(format!("the stream's record before {key_end} has no valid state")))
}

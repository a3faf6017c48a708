//! Reads a log backwards. A log can only be read forwards, so each read guesses a start from which it gets to the
//! wanted end.

use std::ops::Range;

use bytes::Bytes;
use tidegate_cluster::{Error, Limit, LogHandle};
use tidegate_types::{Offset, StoredBatches};

/// Reads about `max_bytes` of batches from the end of `offsets`, and also returns the range that they cover. `span`
/// estimates how many offsets one read covers; start with 1, and keep it for the next call.
///
/// # Errors
/// As [`LogHandle::read`].
pub(super) async fn read_backwards(
    log: &LogHandle,
    offsets: Range<Offset>,
    span: &mut u64,
    max_bytes: usize,
    memory: &Limit,
) -> Result<(Bytes, Range<Offset>), Error> {
    let mut start = offsets.end.saturating_sub(*span).max(offsets.start);
    loop {
        start = start.max(log.readable()?.start);
        if start >= offsets.end {
            return Ok((Bytes::new(), offsets));
        }
        let Some((batches, next)) = log.read(start, max_bytes, memory).await? else { continue };
        if next >= offsets.end {
            let is_full = batches.len() > max_bytes / 2;
            *span = if is_full { next.since(start) * 7 / 8 + 1 } else { span.saturating_mul(4) };
            let base = StoredBatches::new(batches.clone())
                .flatten()
                .next()
                .and_then(|it| Offset::from_i64(it.header.base_offset));
            return Ok((batches, start.min(base.unwrap_or(start)).max(offsets.start)..offsets.end));
        }
        *span = (next.since(start).min(offsets.end.since(start) / 2)).max(1);
        start = offsets.end.saturating_sub(*span).max(next);
    }
}

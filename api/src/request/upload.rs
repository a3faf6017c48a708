//! Lets large bodies be read in turn.
//!
//! Bytes count when they arrive. If many large bodies were read at once, their beginnings would fill the memory, and
//! nearly all of them would be refused halfway.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use tidegate_cluster::{Error, Gateway, LimitKind, Permits};
use tokio::time::{Instant, timeout};

/// A larger body waits for its turn.
pub(super) const SMALL_BODY_BYTES: usize = 2 << 20;
/// Many clients give up after 30 s, and a timeout would not tell them that nothing was written.
const TURN_WAIT: Duration = Duration::from_secs(20);
/// A client that sends fewer bytes in one interval loses its turn, so that it cannot block others by announcing a body.
/// Its request continues without one.
const PROGRESS_BYTES_MIN: usize = 128 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Waits for the turn of a body of `length` bytes, and calls `read`. Keep the turn until the request has ended.
///
/// # Errors
/// [`Error::Overloaded`] if it has got no turn in time.
pub(super) async fn read_in_turn<F: Future>(
    caller: &Gateway,
    length: usize,
    body: Body,
    read: impl FnOnce(Body) -> F,
) -> Result<(F::Output, Permits), Error> {
    let mut turn = Permits::default();
    let waited = turn.wait(caller.limit(LimitKind::Uploads), length, Instant::now() + TURN_WAIT).await;
    // If the memory is nearly unused, the turns have gone to clients that send nothing.
    let memory = caller.request_memory();
    if memory.used() > memory.size() / 8 {
        waited?;
    }

    let progress = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&progress);
    let mut reading = pin!(read(Body::new(body.map_frame(move |frame| {
        counter.fetch_add(frame.data_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        frame
    }))));
    loop {
        if let Ok(result) = timeout(PROGRESS_INTERVAL, &mut reading).await {
            return Ok((result, turn));
        }
        if progress.swap(0, Ordering::Relaxed) < PROGRESS_BYTES_MIN {
            drop(turn);
            return Ok((reading.await, Permits::default()));
        }
    }
}

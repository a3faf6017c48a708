//! Counts bodies in the caller's quotas. A body of a known size is counted at once. A stream has no request that could be refused, so it
//! is slowed down.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tidegate_cluster::Gateway;
use tidegate_cluster::security::{Direction, InFlight};
use tokio::time::{Sleep, sleep};

/// The pause of a stream that has exceeded a rate.
#[derive(Debug, Default)]
pub(crate) struct Pause(Option<Pin<Box<Sleep>>>);

impl Pause {
    pub(crate) fn new(duration: Duration) -> Self {
        Self((!duration.is_zero()).then(|| Box::pin(sleep(duration))))
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(timer) = &mut self.0 {
            ready!(timer.as_mut().poll(context));
            self.0 = None;
        }
        Poll::Ready(())
    }
}

/// Counts the body of a request. One that is larger than `bytes_max` can only be read as a stream.
pub(crate) fn count_request(body: &mut Body, caller: &Gateway, in_flight: &InFlight, bytes_max: u64) {
    match body.size_hint().exact().filter(|bytes| *bytes <= bytes_max) {
        Some(bytes) if in_flight.is_limited() => _ = caller.charge(Direction::In, bytes),
        Some(_) => {}
        None => meter(body, caller.clone(), Direction::In, InFlight::default()),
    }
}

/// Counts the body of a response. A stream stays in flight until it ends.
pub(crate) fn count_response(body: &mut Body, caller: Gateway, in_flight: InFlight) {
    match body.size_hint().exact() {
        Some(bytes) if in_flight.is_limited() => _ = caller.charge(Direction::Out, bytes),
        Some(_) => {}
        None => meter(body, caller, Direction::Out, in_flight),
    }
}

fn meter(body: &mut Body, caller: Gateway, direction: Direction, in_flight: InFlight) {
    *body = Body::new(Metered { body: std::mem::take(body), caller, direction, pause: Pause::default(), _in_flight: in_flight });
}

struct Metered {
    body: Body,
    caller: Gateway,
    direction: Direction,
    pause: Pause,
    _in_flight: InFlight,
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        ready!(self.pause.poll(context));
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(bytes) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            self.pause = Pause::new(self.caller.charge(self.direction, bytes.len() as u64));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

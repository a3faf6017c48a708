//! Charges request and response bodies to the caller's quotas. A stream that exceeds its quota is slowed down, because
//! a stream is one long request, and there is no next request to reject.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tidegate_cluster::{Error, Gateway};
use tidegate_model::security::{Direction, InFlight};
use tokio::time::{Sleep, sleep};

use super::revocation::PermissionsWatch;

/// A request body up to this size is charged to the quota by its declared length, which is cheaper than counting the
/// bytes as they arrive.
const SMALL_BYTES_MAX: u64 = 16 << 10;

/// The delay that throttles a stream after it has exceeded a quota.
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

/// Charges a request body to the caller's byte quota. A body of unknown length, or larger than `bytes_max`, is treated
/// as a stream, which is slowed down when it exceeds the quota.
pub(crate) fn count_request(body: &mut Body, caller: &Gateway, in_flight: &InFlight, bytes_max: u64) {
    match body.size_hint().exact().filter(|bytes| *bytes <= bytes_max) {
        Some(_) if !in_flight.is_limited(Direction::In) => {}
        Some(bytes @ ..=SMALL_BYTES_MAX) => _ = caller.charge(Direction::In, bytes),
        size => {
            *body = Body::new(Metered {
                is_stream: size.is_none(),
                ..Metered::new(std::mem::take(body), caller.clone(), Direction::In)
            })
        }
    }
}

/// Charges a response body to the caller's byte quota. A streaming response counts as a request in flight until it
/// ends.
pub(crate) fn count_response(body: &mut Body, caller: Gateway, in_flight: InFlight) {
    match body.size_hint().exact() {
        Some(bytes) if in_flight.is_limited(Direction::Out) => _ = caller.charge(Direction::Out, bytes),
        Some(_) => {}
        None => {
            *body = Body::new(Metered {
                _in_flight: in_flight,
                ..Metered::new(std::mem::take(body), caller, Direction::Out)
            })
        }
    }
}

struct Metered {
    body: Body,
    caller: Gateway,
    direction: Direction,
    is_stream: bool,
    pause: Pause,
    permissions: PermissionsWatch,
    _in_flight: InFlight,
}

impl Metered {
    fn new(body: Body, caller: Gateway, direction: Direction) -> Self {
        let pause = Pause::default();
        let permissions = PermissionsWatch::default();
        Self { body, caller, direction, is_stream: true, pause, permissions, _in_flight: InFlight::default() }
    }

    /// Waits until the caller's credential expires or is revoked.
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<Error> {
        let is_due = self.permissions.is_due(&self.caller, context);
        is_due.then(|| self.caller.check_credential().err()).flatten().map_or(Poll::Pending, Poll::Ready)
    }
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = if self.pause.poll(context).is_ready() {
            Pin::new(&mut self.body).poll_frame(context)
        } else {
            Poll::Pending
        };
        let frame = match polled {
            Poll::Ready(frame) => frame,
            Poll::Pending if self.direction == Direction::In => {
                Some(Err(axum::Error::new(ready!(self.poll_end(context)))))
            }
            // A streaming response watches the credential itself and sends its own error frame, so only the throttling
            // delay has to be cut short here.
            Poll::Pending if self.pause.0.is_none() => return Poll::Pending,
            Poll::Pending => {
                ready!(self.poll_end(context));
                self.pause = Pause::default();
                ready!(Pin::new(&mut self.body).poll_frame(context))
            }
        };
        if let Some(bytes) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            let pause = self.caller.charge(self.direction, bytes.len() as u64);
            self.pause = if self.is_stream { Pause::new(pause) } else { Pause::default() };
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

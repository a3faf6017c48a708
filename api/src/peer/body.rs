//! The response body of the peer listener. It sends stored batches directly from their files to the socket.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tidegate_cluster::peer::body::{BodyPart, PeerBody};
use tidegate_model::tasks::run_blocking;

use crate::connection::{PlaceholderBody, SendfileQueue};

#[derive(Debug)]
enum Part {
    Bytes(Bytes),
    Files(PlaceholderBody),
}

#[derive(Debug, Default)]
pub(super) struct PeerResponseBody {
    parts: VecDeque<Part>,
    bytes_left: u64,
}

impl PeerResponseBody {
    /// Creates the body of a response to another node. Log files are sent through `queue`, the connection's `sendfile`
    /// queue, or read into memory if there is none.
    ///
    /// # Errors
    /// A file cannot be read.
    pub(super) async fn new(body: PeerBody, queue: Option<&Arc<SendfileQueue>>) -> io::Result<Self> {
        let part = |part: &BodyPart| match part {
            BodyPart::Bytes(bytes) => Some(Part::Bytes(bytes.clone())),
            BodyPart::Files(files) => queue
                .filter(|_| files.can_be_sent())
                .map(|queue| Part::Files(PlaceholderBody::new(files, Arc::clone(queue)))),
        };
        match body.0.iter().map(part).collect() {
            Some(parts) => Ok(Self { parts, bytes_left: body.0.iter().map(BodyPart::bytes).sum() }),
            None => Ok(run_blocking(move || body.read()).await??.into()),
        }
    }

    fn next_frame(&mut self) -> Option<Frame<Bytes>> {
        loop {
            if let Part::Files(files) = self.parts.front_mut()?
                && let Some(frame) = files.next_frame()
            {
                return Some(frame);
            }
            if let Part::Bytes(bytes) = self.parts.pop_front()? {
                return Some(Frame::data(bytes));
            }
        }
    }
}

impl From<Bytes> for PeerResponseBody {
    fn from(bytes: Bytes) -> Self {
        Self { bytes_left: bytes.len() as u64, parts: [Part::Bytes(bytes)].into() }
    }
}

impl Body for PeerResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = self.next_frame();
        self.bytes_left -= frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len) as u64;
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes_left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes_left)
    }
}

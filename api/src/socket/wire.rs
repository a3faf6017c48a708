//! Reads and writes WebSocket messages, enforces their size, memory and time limits, and closes the socket.
//!
//! tungstenite runs on a [`Meter`], which sees the bytes of unfinished messages and whether a write makes progress.
//! axum's extractor hides the connection, so it is not used.
//!
//! Each round of the event loop writes its messages from a buffer that lives only for that round. tungstenite's own
//! buffer would stay allocated for every socket, and would no longer be in the CPU cache by the next round.

use std::io::{self, Cursor};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::{SinkExt as _, StreamExt as _};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tidegate_cluster::{Gateway, Limit, Permit};
use tidegate_types::{ErrorCode, Limits};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

/// The maximum size of a client message, unless the limit for request bodies is lower.
const RECEIVED_BYTES_MAX: usize = 4 << 20;
/// The maximum message size for a client that has not authenticated yet. Messages of this size are below
/// [`KEPT_BYTES_MAX`] and so need no memory reservation. Unauthenticated clients therefore cannot use up the memory
/// limit that other clients depend on.
const UNKNOWN_BYTES_MAX: usize = 64 << 10;
/// The size of each WebSocket's read buffer, which is cleared for every read.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// The amount of queued output at which the event loop stops adding messages and writes to the socket.
const ROUND_BYTES: usize = 64 << 10;
/// The size up to which the WebSocket library's buffers need no memory reservation. The buffers never shrink, so once
/// they have grown beyond this size, the excess counts against the node's memory limit until they are replaced with new
/// ones.
const KEPT_BYTES_MAX: usize = 96 << 10;
/// A client that reads nothing for this long is considered too slow.
const STALL: Duration = Duration::from_secs(10);
/// How long the node tries to send the WebSocket close frame to a client that is not reading.
const CLOSE_TIME: Duration = Duration::from_secs(120);
/// How long a write or a close can delay the node's stop.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// Why a socket ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SocketEnd {
    /// The client has closed the socket, or the connection is broken.
    ByClient,
    /// The node closes the socket with this WebSocket close code, and with the error's name as the close reason.
    Close(u16, ErrorCode),
}

impl SocketEnd {
    pub(super) const DRAINING: Self = Self::Close(1012, ErrorCode::Draining);
    pub(super) const OVERLOADED: Self = Self::Close(1013, ErrorCode::Overloaded);
    pub(super) const LEASE_EXPIRED: Self = Self::Close(1013, ErrorCode::NodeLeaseExpired);
    pub(super) const SLOW: Self = Self::Close(4408, ErrorCode::RequestTimeout);
}

/// What a client has sent.
pub(super) enum Received {
    Data {
        bytes: Bytes,
        is_binary: bool,
    },
    /// A WebSocket ping or pong. The pong that answers a ping is sent the next time the output is flushed.
    Control,
}

/// A connection wrapper that tracks the size of incoming messages and the progress of writes, to enforce limits.
struct Meter {
    /// The underlying connection; `None` after it has been moved to a new `Meter`.
    io: Option<TokioIo<Upgraded>>,
    written: u64,
    arrival: FrameTracker,
    /// The size of the largest message that was read.
    peak: usize,
    memory: Limit,
    permit: Option<Permit>,
    is_unknown: bool,
}

/// Tracks WebSocket frame boundaries in the bytes from the client.
#[derive(Debug, Default)]
struct FrameTracker {
    header: Vec<u8>,
    /// The number of payload bytes of the current frame that have yet to arrive.
    left: u64,
    is_control: bool,
    /// Whether a message waits for its last fragment.
    is_fragmented: bool,
    /// The bytes received so far of the most recent message.
    message_bytes: usize,
}

impl FrameTracker {
    /// Tracks newly received `bytes`, which may belong to several messages. Returns the size of the largest of these
    /// messages, counting only the bytes received so far. Invalid frames are not rejected here, but by tungstenite, the
    /// WebSocket library.
    fn add(&mut self, mut bytes: &[u8]) -> usize {
        let mut largest = 0;
        while let [first, rest @ ..] = bytes {
            if self.left > 0 {
                let count = bytes.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
                self.left -= count as u64;
                bytes = &bytes[count..];
                self.message_bytes += if self.is_control { 0 } else { count };
                largest = largest.max(self.message_bytes);
                continue;
            }
            self.header.push(*first);
            bytes = rest;
            if let Ok(Some((header, length))) = FrameHeader::parse(&mut Cursor::new(&self.header)) {
                self.left = length;
                self.is_control = matches!(header.opcode, OpCode::Control(_));
                if !self.is_control {
                    self.message_bytes = if self.is_fragmented { self.message_bytes } else { 0 };
                    self.is_fragmented = !header.is_final;
                }
                self.header.clear();
            }
        }
        largest
    }

    fn is_unfinished(&self) -> bool {
        self.left > 0 || self.is_fragmented || !self.header.is_empty()
    }
}

impl Meter {
    fn new(io: Option<TokioIo<Upgraded>>, memory: Limit) -> Self {
        Self { io, written: 0, arrival: FrameTracker::default(), peak: 0, memory, permit: None, is_unknown: false }
    }

    fn io(&mut self) -> io::Result<Pin<&mut TokioIo<Upgraded>>> {
        self.io.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    fn count_buffers(&mut self) -> io::Result<()> {
        let bytes = self.peak.saturating_sub(KEPT_BYTES_MAX);
        let counted = match &mut self.permit {
            Some(permit) => permit.grow(bytes - permit.amount()),
            None if bytes == 0 => Ok(()),
            None => self.memory.admit(bytes).map(|permit| self.permit = Some(permit)),
        };
        counted.map_err(|_| io::ErrorKind::OutOfMemory.into())
    }
}

pub(crate) struct Wire {
    socket: WebSocketStream<Meter>,
    gateway: Gateway,
    /// The frames that wait for a flush, and how far they are written.
    queued: Cursor<Vec<u8>>,
    pub(super) received_bytes_max: usize,
    /// The time limit for receiving one WebSocket message.
    message_time: Duration,
    arriving: Option<Pin<Box<Sleep>>>,
    /// Whether tungstenite has no buffered input.
    is_drained: bool,
}

impl Wire {
    pub(crate) async fn new(connection: Upgraded, gateway: Gateway, limits: &Limits) -> Self {
        let received_bytes_max = RECEIVED_BYTES_MAX.min(limits.body_bytes);
        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_message_size(Some(received_bytes_max))
            .max_frame_size(Some(received_bytes_max));
        let meter = Meter::new(Some(TokioIo::new(connection)), gateway.request_memory().clone());
        let socket = WebSocketStream::from_raw_socket(meter, Role::Server, Some(config)).await;
        let message_time = Duration::from_millis(limits.body_idle_timeout_ms);
        Self {
            socket,
            gateway,
            queued: Cursor::default(),
            received_bytes_max,
            message_time,
            arriving: None,
            is_drained: true,
        }
    }

    /// Charges the buffers to the per-user limit of `caller`, which is `None` until the client has authenticated.
    pub(super) fn set_caller(&mut self, caller: Option<&Gateway>) {
        let meter = self.socket.get_mut();
        meter.is_unknown = caller.is_none();
        meter.memory = caller.unwrap_or(&self.gateway).request_memory().clone();
        // The next flush counts the buffers again.
        meter.permit = None;
    }

    pub(super) fn poll_receive(&mut self, context: &mut Context<'_>) -> Poll<Result<Received, SocketEnd>> {
        let polled = self.socket.poll_next_unpin(context);
        let is_unfinished = self.socket.get_ref().arrival.is_unfinished();
        self.is_drained = polled.is_pending() && !is_unfinished;
        let received = match polled {
            Poll::Pending => Poll::Pending,
            Poll::Ready(None | Some(Ok(Message::Close(_)))) => return Poll::Ready(Err(SocketEnd::ByClient)),
            Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(end_of(&error))),
            Poll::Ready(Some(Ok(Message::Ping(_) | Message::Pong(_)))) => Poll::Ready(Ok(Received::Control)),
            Poll::Ready(Some(Ok(message))) => {
                self.arriving = None;
                Poll::Ready(Ok(Received::Data { is_binary: message.is_binary(), bytes: message.into_data() }))
            }
        };
        if !is_unfinished {
            self.arriving = None;
        } else if self
            .arriving
            .get_or_insert_with(|| Box::pin(sleep(self.message_time)))
            .as_mut()
            .poll(context)
            .is_ready()
        {
            return Poll::Ready(Err(SocketEnd::SLOW));
        }
        received
    }

    /// The size of the frames that wait for a flush.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued.remaining()
    }

    /// Whether another message can be queued before the output has to be flushed.
    pub(super) fn has_room(&self) -> bool {
        self.queued_bytes() < ROUND_BYTES
    }

    /// Queues an outgoing message. The caller must ensure that a text message is valid UTF-8.
    pub(super) fn queue(&mut self, payload: &[u8], is_binary: bool) {
        self.queue_frame(OpCode::Data(if is_binary { Data::Binary } else { Data::Text }), payload);
    }

    pub(super) fn queue_ping(&mut self) {
        self.queue_frame(OpCode::Control(Control::Ping), &[]);
    }

    fn queue_frame(&mut self, opcode: OpCode, payload: &[u8]) {
        let header = FrameHeader { opcode, ..FrameHeader::default() };
        let length = payload.len() as u64;
        let bytes = header.len(length) + payload.len();
        let out = self.queued.get_mut();
        if out.capacity() - out.len() < bytes {
            // Many rounds have only one frame. After the first, grow in large steps, because growing copies the buffer.
            out.reserve_exact(bytes + if out.is_empty() { 0 } else { ROUND_BYTES });
        }

        let _ = header.format(length, out); // A vector takes all bytes.
        out.extend_from_slice(payload);
    }

    /// Drops the queued messages. The socket has to close afterwards.
    pub(super) fn discard(&mut self) {
        self.queued = Cursor::default();
    }

    /// Writes the queued messages. Nothing is read meanwhile, so responses cannot pile up for a client that does not
    /// read.
    pub(super) async fn flush(&mut self) -> Result<(), SocketEnd> {
        loop {
            let written = self.socket.get_ref().written;
            match unless_stopping(&self.gateway, timeout(STALL, write(&mut self.socket, &mut self.queued)))
                .await
                .ok_or(SocketEnd::DRAINING)?
            {
                Ok(flushed) => break flushed.map_err(|_| SocketEnd::ByClient)?,
                Err(_) if self.socket.get_ref().written == written => return Err(SocketEnd::SLOW),
                Err(_) => {}
            }
        }
        self.queued = Cursor::default();

        let config = *self.socket.get_config();
        let meter = self.socket.get_mut();
        if meter.peak > KEPT_BYTES_MAX && self.is_drained {
            let meter = Meter::new(meter.io.take(), meter.memory.clone());
            self.socket = Box::pin(WebSocketStream::from_raw_socket(meter, Role::Server, Some(config))).await;
        }
        self.socket.get_mut().count_buffers().map_err(|_| SocketEnd::OVERLOADED)
    }

    /// Sends what is queued and the close frame. Then discards what still arrives, because closing a connection that
    /// has unread bytes would reset it.
    pub(super) async fn close(mut self, end: SocketEnd) {
        let close = async {
            // Errors mean that the client is gone.
            if let SocketEnd::Close(code, reason) = end {
                let frame = CloseFrame { code: code.into(), reason: reason.as_str().into() };
                write(&mut self.socket, &mut self.queued).await.ok()?;
                let _ = self.socket.feed(Message::Close(Some(frame))).await;
            }
            let _ = self.socket.flush().await;
            let connection = self.socket.into_inner().io;
            connection?.shutdown().await.ok()
        };
        unless_stopping(&self.gateway, timeout(CLOSE_TIME, close)).await;
    }

    /// Echoes every message back to the client.
    #[cfg(feature = "echo")]
    pub(crate) async fn echo(mut self) {
        let end = loop {
            match std::future::poll_fn(|context| self.poll_receive(context)).await {
                Ok(Received::Data { bytes, is_binary }) => self.queue(&bytes, is_binary),
                Ok(Received::Control) => {}
                Err(end) => break end,
            }
            if let Err(end) = self.flush().await {
                break end;
            }
        };
        self.close(end).await;
    }
}

/// Writes tungstenite's own frames, and then the queued frames. If this is cancelled, call it again before reading
/// anything, because a read could make tungstenite write a pong in the middle of a frame.
async fn write(socket: &mut WebSocketStream<Meter>, queued: &mut Cursor<Vec<u8>>) -> Result<(), Error> {
    socket.flush().await?;
    socket.get_mut().write_all_buf(queued).await?;
    Ok(socket.get_mut().flush().await?)
}

/// Awaits `work`, but gives up and returns `None` if it delays the node's shutdown for more than `DRAIN_TIME`.
async fn unless_stopping<T>(gateway: &Gateway, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    tokio::select! {
        biased;
        done = &mut work => Some(done),
        () = gateway.until_draining() => timeout(DRAIN_TIME, work).await.ok(),
    }
}

fn end_of(error: &Error) -> SocketEnd {
    match error {
        Error::Capacity(_) => SocketEnd::Close(1009, ErrorCode::BodyTooLarge),
        Error::Utf8(_) => SocketEnd::Close(1007, ErrorCode::MalformedBody),
        Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => SocketEnd::ByClient,
        Error::Protocol(_) => SocketEnd::Close(1002, ErrorCode::InvalidFrame),
        Error::Io(error) if error.kind() == io::ErrorKind::OutOfMemory => SocketEnd::OVERLOADED,
        Error::Io(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            SocketEnd::Close(1009, ErrorCode::BodyTooLarge)
        }
        _ => SocketEnd::ByClient,
    }
}

impl AsyncRead for Meter {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(self.io()?.poll_read(context, buffer))?;
        self.peak = self.arrival.add(&buffer.filled()[before..]).max(self.peak);
        if self.is_unknown && self.peak > UNKNOWN_BYTES_MAX {
            return Poll::Ready(Err(io::ErrorKind::PermissionDenied.into()));
        }
        Poll::Ready(self.count_buffers())
    }
}

impl AsyncWrite for Meter {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(self.io()?.poll_write(context, bytes))?;
        self.written += written as u64;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io()?.poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message is unfinished from its first byte until the end of its last fragment. A ping between the fragments
    /// does not count.
    #[test]
    fn messages_are_followed_byte_by_byte() {
        let frame = |first: u8, length: u8| [&[first, 0x80 | length, 0, 0, 0, 0][..], &vec![0; length.into()]].concat();
        let mut arrival = FrameTracker::default();
        for (bytes, size) in
            [([frame(0x01, 9), frame(0x89, 5), frame(0x80, 3)].concat(), 12), (frame(0x81, 2), 2), (frame(0x81, 0), 0)]
        {
            let steps: Vec<_> = bytes.chunks(1).map(|byte| (arrival.add(byte), arrival.is_unfinished())).collect();
            assert_eq!(steps.iter().position(|step| !step.1), Some(bytes.len() - 1));
            assert_eq!(steps.iter().map(|step| step.0).max(), Some(size));
        }
    }
}

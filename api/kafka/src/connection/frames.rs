//! Reads request frames from a socket, and accounts for their memory as [`Incoming`] describes. The socket is not read
//! while a frame waits for memory.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tidegate_cluster::{Gateway, Incoming, LimitKind, Permits};
use tidegate_listener::stream::Stream;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout_at};

use super::closed::Closed;
use crate::config::KafkaConfig;

/// How long a request may wait each time that it needs more memory. This timeout matches the two minutes after which
/// Java's producers give up on a record.
pub(super) const MEMORY_TIMEOUT: Duration = Duration::from_mins(2);

const LENGTH_BYTES: usize = 4;
/// The size of a connection's read-ahead buffer. A request that fits in this buffer is read without reserving memory
/// first, so that a consumer's heartbeat does not wait behind large produce requests.
const INBOX_BYTES: usize = 8 << 10;
/// Kafka's default of `socket.request.max.bytes`.
const FRAME_BYTES_MAX: usize = 100 << 20;
/// The maximum request size for a client that has not authenticated yet.
const ANONYMOUS_BYTES_MAX: usize = 64 << 10;
/// Maximum size of one socket read.
const READ_BYTES_MAX: usize = 1 << 20;
/// Determines the initial buffer size for an incoming request: the bytes received so far times this factor, up to
/// [`FIRST_BUFFER_BYTES`]. A large factor is cheap, because the operating system allocates the buffer's pages only when
/// they are written to.
const BUFFER_FACTOR: usize = 256;
const FIRST_BUFFER_BYTES: usize = 2 << 20;
/// The lowest rate at which a client may send a request.
const BYTES_PER_SECOND_MIN: u32 = 64 << 10;
/// A client must send a request at `BYTES_PER_SECOND_MIN` or faster. Its connection times out if it falls behind that
/// rate by more than this time.
const LAG_MAX: Duration = Duration::from_secs(60);

pub(super) struct Frame {
    pub(super) bytes: Bytes,
    pub(super) memory: Permits,
    /// The frame's bytes that are not covered by the `memory` reservation yet.
    pub(super) uncounted: usize,
}

/// A partly received frame whose length is known.
struct Partial {
    length: usize,
    bytes: Vec<u8>,
    /// The frame's memory reservation; `None` for a small frame.
    memory: Option<Incoming>,
    /// When the last read attempt was blocked by the memory limit.
    blocked_since: Option<Instant>,
    /// When the connection times out unless more bytes of the request arrive.
    deadline: Instant,
}

pub(super) struct Frames<'c> {
    config: &'c KafkaConfig,
    inbox: BytesMut,
    partial: Option<Partial>,
}

impl<'c> Frames<'c> {
    pub(super) fn new(config: &'c KafkaConfig) -> Self {
        Self { config, inbox: BytesMut::with_capacity(INBOX_BYTES), partial: None }
    }

    /// Returns the next frame without its length prefix. Cancel-safe: dropping the future loses no bytes.
    pub(super) async fn next(&mut self, stream: &mut Stream, caller: Option<&Gateway>) -> Result<Frame, Closed> {
        loop {
            if let Some(complete) = self.partial.take_if(|it| it.bytes.len() == it.length) {
                return Ok(complete.into_frame());
            }

            match &mut self.partial {
                Some(partial) => partial.fill(&mut self.inbox, stream).await?,
                None if self.inbox.len() < LENGTH_BYTES => self.read_ahead(stream).await?,
                None => self.partial = Some(self.begin(caller)?),
            }
        }
    }

    /// Waits until the client disconnects. A disconnect is not detected while the read-ahead buffer is full.
    pub(super) async fn until_closed(&mut self, stream: &mut Stream) -> Closed {
        while self.inbox.len() < INBOX_BYTES {
            if let Err(closed) = self.read_ahead(stream).await {
                return closed;
            }
        }
        std::future::pending().await
    }

    async fn read_ahead(&mut self, stream: &mut Stream) -> Result<(), Closed> {
        self.inbox.reserve(INBOX_BYTES - self.inbox.len());
        if stream.read_buf(&mut self.inbox).await? == 0 { Err(Closed::Quietly) } else { Ok(()) }
    }

    fn begin(&mut self, caller: Option<&Gateway>) -> Result<Partial, Closed> {
        let first = self.inbox.get_u32();
        let length = first as usize;
        let reserve = |caller: &Gateway| caller.limit(LimitKind::KafkaReserve).whole().size();
        let limit = caller.map_or(ANONYMOUS_BYTES_MAX, |caller| FRAME_BYTES_MAX.min(reserve(caller)));
        if length <= limit {
            let memory = caller.filter(|_| length > INBOX_BYTES).map(|caller| {
                Incoming::new(length, caller.limit(LimitKind::KafkaFrames), caller.limit(LimitKind::KafkaReserve))
            });
            let deadline = Instant::now() + LAG_MAX;
            return Ok(Partial { length, bytes: Vec::new(), memory, blocked_since: None, deadline });
        }

        Err(Closed::Because(match first.to_be_bytes() {
            [b'A'..=b'Z', b'A'..=b'Z', b'A'..=b'Z', _] => {
                format!("it has sent HTTP to the port for Kafka's protocol; HTTP is at {}", self.config.http_address)
            }
            [0x16, 0x03, ..] => "it has begun TLS, which this listener does not have".to_owned(),
            _ => format!("a frame has {length} bytes, and the limit is {limit}"),
        }))
    }
}

fn too_slow() -> Closed {
    Closed::because("a request frame arrives too slowly")
}

impl Partial {
    /// Reads more of the frame, or waits for memory.
    async fn fill(&mut self, inbox: &mut BytesMut, stream: &mut Stream) -> Result<(), Closed> {
        let missing = self.length - self.bytes.len();
        if let (Some(blocked_since), Some(memory)) = (self.blocked_since, &mut self.memory) {
            // A client gets a reservation only after it has shown that it is sending.
            if inbox.len() < INBOX_BYTES.min(missing) {
                inbox.reserve(INBOX_BYTES - inbox.len());
                let read = timeout_at(self.deadline, stream.read_buf(inbox)).await.map_err(|_| too_slow())??;
                self.blocked_since = Some(Instant::now());
                return self.extend_deadline(read);
            }

            memory.reserve(MEMORY_TIMEOUT).await?;
            self.deadline += blocked_since.elapsed();
            self.blocked_since = None;
        }

        if self.bytes.len() == self.bytes.capacity() {
            let arrived = LENGTH_BYTES + self.bytes.len() + inbox.len();
            let capacity = FIRST_BUFFER_BYTES.min(arrived.saturating_mul(BUFFER_FACTOR)).max(2 * arrived);
            self.bytes.reserve_exact(missing.min(capacity - self.bytes.len()));
        }

        let room = missing.min(self.bytes.capacity() - self.bytes.len());
        if inbox.is_empty() {
            return self.read(stream, room.min(READ_BYTES_MAX)).await;
        }
        let step = room.min(inbox.len());
        self.append(step, |bytes| bytes.put(inbox.take(step)));
        Ok(())
    }

    /// Reads up to `most` bytes from the socket. Memory for `most` bytes is reserved first, and the unused part is
    /// released after the read.
    async fn read(&mut self, stream: &mut Stream, most: usize) -> Result<(), Closed> {
        let expiry = self.memory.as_ref().and_then(Incoming::expires_at);
        let deadline = expiry.unwrap_or(self.deadline);
        let attempts = poll_fn(|context| {
            let mut polled = Poll::Ready(None);
            self.append(most, |bytes| polled = pin!(stream.read_buf(&mut bytes.limit(most))).poll(context).map(Some));
            polled
        });
        match timeout_at(deadline, attempts).await {
            Ok(Some(read)) => self.extend_deadline(read?)?,
            Ok(None) => {}
            Err(_) => self.memory.as_mut().filter(|_| expiry.is_some()).ok_or_else(too_slow)?.pause(),
        }
        Ok(())
    }

    /// Calls `read` to append up to `most` bytes to the frame, if the memory limit has room for them.
    fn append(&mut self, most: usize, read: impl FnOnce(&mut Vec<u8>)) {
        let Some(memory) = &mut self.memory else { return read(&mut self.bytes) };
        let before = self.bytes.len();
        let fits = memory.try_read(most, || {
            read(&mut self.bytes);
            self.bytes.len() - before
        });
        self.blocked_since = (!fits).then(Instant::now);
    }

    fn extend_deadline(&mut self, read: usize) -> Result<(), Closed> {
        if read == 0 {
            return Err(Closed::Quietly);
        }

        // Extend an overdue deadline from now, because the delay may have been the node's fault.
        let earned = Duration::from_secs(read as u64) / BYTES_PER_SECOND_MIN;
        let now = Instant::now();
        self.deadline = (self.deadline.max(now) + earned).min(now + LAG_MAX);
        Ok(())
    }

    fn into_frame(self) -> Frame {
        let uncounted = if self.memory.is_none() { self.length } else { 0 };
        Frame { bytes: self.bytes.into(), memory: self.memory.map(Incoming::finish).unwrap_or_default(), uncounted }
    }
}

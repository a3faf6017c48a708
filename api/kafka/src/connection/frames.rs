//! Reads frames. Their memory counts in the caller's share. While that has no room, the socket is not read.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use tidegate_cluster::{Gateway, Permit};
use tidegate_listener::stream::Stream;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout_at};

use super::closed::Closed;
use crate::config::KafkaConfig;

const LENGTH_BYTES: usize = 4;
/// The bytes that are read before their frame is known.
const INBOX_BYTES: usize = 8 << 10;
/// The largest frame of a client that has not logged in.
const ANONYMOUS_BYTES_MAX: usize = 64 << 10;
/// A frame gets at most this much memory for each byte that has arrived, so a length alone takes none.
const CREDIT: usize = 256;
/// The time from the length of a frame to its last byte.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Frame {
    pub(super) bytes: Bytes,
    pub(super) memory: Vec<Permit>,
}

/// A frame whose length has arrived.
struct Partial {
    length: usize,
    bytes: Vec<u8>,
    memory: Vec<Permit>,
    /// How long `bytes` may get with these permits.
    allowed: usize,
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

    /// Returns the next frame without its length. A call that is dropped loses no bytes.
    pub(super) async fn next(&mut self, stream: &mut Stream, caller: Option<&Gateway>) -> Result<Frame, Closed> {
        loop {
            if let Some(Partial { bytes, memory, .. }) = self.partial.take_if(|it| it.bytes.len() == it.length) {
                return Ok(Frame { bytes: bytes.into(), memory });
            }

            match &mut self.partial {
                Some(partial) => {
                    timeout_at(partial.deadline, partial.fill(&mut self.inbox, stream, caller)).await.map_err(
                        |_| Closed::because("a frame has not arrived within a minute, or has found no memory"),
                    )??
                }
                None if self.inbox.len() < LENGTH_BYTES => self.read_ahead(stream).await?,
                None => self.partial = Some(self.begin(caller.is_some())?),
            }
        }
    }

    /// Waits until the client has left. That is not noticed behind a full inbox.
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

    fn begin(&mut self, has_caller: bool) -> Result<Partial, Closed> {
        let first = self.inbox.get_u32();
        let length = first as usize;
        // The pool counts a frame again in the queues of partitions, and a user gets three quarters of the pool.
        let largest = self.config.limits.body_bytes.min(self.config.limits.in_flight_bytes / 3);
        let limit = if has_caller { largest } else { ANONYMOUS_BYTES_MAX };
        if length <= limit {
            let deadline = Instant::now() + FRAME_TIMEOUT;
            return Ok(Partial { length, bytes: Vec::new(), memory: Vec::new(), allowed: 0, deadline });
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

impl Partial {
    async fn fill(
        &mut self,
        inbox: &mut BytesMut,
        stream: &mut Stream,
        caller: Option<&Gateway>,
    ) -> Result<(), Closed> {
        if self.bytes.len() == self.allowed {
            let allowed = self.length.min((LENGTH_BYTES + self.bytes.len() + inbox.len()).saturating_mul(CREDIT));
            let more = allowed - self.allowed;
            if let Some(caller) = caller {
                // The queues of partitions count in the same pool. Frames must leave them room.
                drop(caller.in_flight().whole().wait_for(more + self.length).await);
                self.memory.push(caller.in_flight().wait_for(more).await);
            }
            self.bytes.reserve_exact(more);
            self.allowed = allowed;
        }

        let room = self.allowed - self.bytes.len();
        if !inbox.is_empty() {
            self.bytes.put(inbox.take(room));
        } else if stream.read_buf(&mut (&mut self.bytes).limit(room)).await? == 0 {
            return Err(Closed::Quietly);
        }
        Ok(())
    }
}

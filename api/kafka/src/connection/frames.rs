//! Reads frames. Their bytes count when they arrive, so a client cannot take memory by announcing a length.
//!
//! Frames that have arrived in part can fill that limit, and then none of them could be completed. So a frame that does
//! not fit waits for all its missing bytes in a second limit, the reserve. Meanwhile its socket is not read.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use tidegate_cluster::{Error, Gateway, LimitKind, Permit, Permits};
use tidegate_listener::stream::Stream;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, timeout_at};

use super::closed::Closed;
use crate::config::KafkaConfig;

/// How long a request waits for each kind of memory. Java's producers give up on a record after two minutes.
pub(super) const MEMORY_TIMEOUT: Duration = Duration::from_mins(2);

const LENGTH_BYTES: usize = 4;
/// The bytes that are read before their frame is known. A frame up to this size counts only with its decoded request,
/// so that a heartbeat does not wait behind large produces.
const INBOX_BYTES: usize = 8 << 10;
/// Kafka's default of `socket.request.max.bytes`.
const FRAME_BYTES_MAX: usize = 100 << 20;
/// The largest frame of a client that has not logged in.
const ANONYMOUS_BYTES_MAX: usize = 64 << 10;
/// The most bytes of one read.
const READ_BYTES_MAX: usize = 1 << 20;
/// A buffer has room for so many bytes for each one that has arrived, up to [`FIRST_BUFFER_BYTES`]. Then it doubles.
/// Its pages take no memory before they are written.
const BUFFER_FACTOR: usize = 256;
const FIRST_BUFFER_BYTES: usize = 2 << 20;
/// The bounds between small, medium and large frames, which take turns at the reserve. Otherwise each client that
/// announces a large frame and stalls would delay all smaller ones.
const SIZE_CLASSES: [usize; 2] = [2 << 20, 16 << 20];

/// How fast a client has to send a frame.
struct Pace {
    bytes_per_second: u32,
    /// How far it may fall behind that rate.
    patience: Duration,
}

const USUAL_PACE: Pace = Pace { bytes_per_second: 64 << 10, patience: Duration::from_secs(60) };
/// Other frames wait for the reserve, so a client that has a part of it must use it.
const RESERVE_PACE: Pace = Pace { bytes_per_second: 1 << 20, patience: Duration::from_secs(5) };

pub(super) struct Frame {
    pub(super) bytes: Bytes,
    pub(super) memory: Permits,
    /// The bytes that `memory` does not count.
    pub(super) uncounted: usize,
}

/// A frame whose length has arrived.
struct Partial {
    length: usize,
    bytes: Vec<u8>,
    stage: Stage,
    memory: Permits,
    /// When the client has fallen too far behind its pace.
    deadline: Instant,
}

enum Stage {
    Uncounted,
    /// The permit counts the bytes that have arrived.
    Counted(Permit),
    NeedsReserve,
    /// The wait is stored here, so that it keeps its place in the queue while the connection sends a response.
    WaitsForReserve(BoxFuture<'static, Result<Permits, Error>>),
    Reserved,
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
            if let Some(complete) = self.partial.take_if(|it| it.bytes.len() == it.length) {
                return Ok(complete.into_frame());
            }

            match &mut self.partial {
                Some(partial) => partial.fill(&mut self.inbox, stream, caller).await?,
                None if self.inbox.len() < LENGTH_BYTES => self.read_ahead(stream).await?,
                None => self.partial = Some(self.begin(caller)?),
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

    fn begin(&mut self, caller: Option<&Gateway>) -> Result<Partial, Closed> {
        let first = self.inbox.get_u32();
        let length = first as usize;
        let reserve = |caller: &Gateway| caller.limit(LimitKind::KafkaReserve).whole().size();
        let limit = caller.map_or(ANONYMOUS_BYTES_MAX, |caller| FRAME_BYTES_MAX.min(reserve(caller)));
        if length <= limit {
            let stage = match caller.filter(|_| length > INBOX_BYTES) {
                Some(caller) => Stage::Counted(caller.limit(LimitKind::KafkaFrames).empty_permit()),
                None => Stage::Uncounted,
            };
            let deadline = Instant::now() + USUAL_PACE.patience;
            return Ok(Partial { length, bytes: Vec::new(), stage, memory: Permits::default(), deadline });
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
    Closed::because("a frame arrives too slowly")
}

impl Partial {
    /// Takes the next step: it reads some bytes, or waits for the reserve.
    async fn fill(
        &mut self,
        inbox: &mut BytesMut,
        stream: &mut Stream,
        caller: Option<&Gateway>,
    ) -> Result<(), Closed> {
        let missing = self.length - self.bytes.len();
        if let (Stage::NeedsReserve, Some(caller)) = (&self.stage, caller) {
            // A length alone gets no part of the reserve.
            if self.bytes.len() + inbox.len() < INBOX_BYTES {
                inbox.reserve(INBOX_BYTES - inbox.len());
                let read = timeout_at(self.deadline, stream.read_buf(inbox)).await.map_err(|_| too_slow())??;
                return if read == 0 { Err(Closed::Quietly) } else { Ok(()) };
            }

            let class = SIZE_CLASSES.partition_point(|bound| *bound < missing);
            let reserve = caller.limit(LimitKind::KafkaReserve).share_of_class(class);
            let mut memory = std::mem::take(&mut self.memory);
            self.stage = Stage::WaitsForReserve(Box::pin(async move {
                memory.wait(&reserve, missing, Instant::now() + MEMORY_TIMEOUT).await.map(|()| memory)
            }));
        }
        if let Stage::WaitsForReserve(wait) = &mut self.stage {
            self.memory = wait.await?;
            self.stage = Stage::Reserved;
            self.deadline = Instant::now() + RESERVE_PACE.patience;
        }

        if self.bytes.len() == self.bytes.capacity() {
            let arrived = LENGTH_BYTES + self.bytes.len() + inbox.len();
            let capacity = FIRST_BUFFER_BYTES.min(arrived.saturating_mul(BUFFER_FACTOR)).max(2 * arrived);
            self.bytes.reserve_exact(missing.min(capacity - self.bytes.len()));
        }

        let room = missing.min(self.bytes.capacity() - self.bytes.len());
        if !inbox.is_empty() {
            let step = room.min(inbox.len());
            if self.count(step) {
                self.bytes.put(inbox.take(step));
            }
            return Ok(());
        }
        self.read(stream, room.min(READ_BYTES_MAX)).await
    }

    /// Reads up to `most` bytes. They count only during an attempt to read, and afterwards as far as they have arrived.
    async fn read(&mut self, stream: &mut Stream, most: usize) -> Result<(), Closed> {
        let deadline = self.deadline;
        let attempts = poll_fn(|context| {
            if !self.count(most) {
                return Poll::Ready(None);
            }
            let polled = pin!(stream.read_buf(&mut (&mut self.bytes).limit(most))).poll(context);
            if let Stage::Counted(permit) = &mut self.stage {
                permit.shrink_to(self.bytes.len());
            }
            polled.map(Some)
        });
        let read = timeout_at(deadline, attempts).await.map_err(|_| too_slow())?;
        let Some(read) = read.transpose()? else { return Ok(()) };
        if read == 0 {
            return Err(Closed::Quietly);
        }

        // The node itself may have been late, so the time that is earned counts from now.
        let pace = if matches!(self.stage, Stage::Reserved) { RESERVE_PACE } else { USUAL_PACE };
        let earned = Duration::from_secs(read as u64) / pace.bytes_per_second;
        let now = Instant::now();
        self.deadline = (deadline.max(now) + earned).min(now + pace.patience);
        Ok(())
    }

    /// Counts `more` bytes. Returns false if the frame has to wait for the reserve.
    fn count(&mut self, more: usize) -> bool {
        let Stage::Counted(permit) = &mut self.stage else { return true };
        let fits = permit.grow(more).is_ok();
        if !fits && let Stage::Counted(permit) = std::mem::replace(&mut self.stage, Stage::NeedsReserve) {
            self.memory.push(permit);
        }
        fits
    }

    fn into_frame(mut self) -> Frame {
        let uncounted = if matches!(self.stage, Stage::Uncounted) { self.length } else { 0 };
        if let Stage::Counted(permit) = self.stage {
            self.memory.push(permit);
        }
        Frame { bytes: self.bytes.into(), memory: self.memory, uncounted }
    }
}

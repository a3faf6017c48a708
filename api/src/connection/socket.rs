//! The socket wrapper used by hyper and by upgraded connections. It tracks traffic, times out slow request heads, sends
//! files in place of placeholders, and keeps enforcing the connection's limits after an upgrade.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use hyper::rt::{Read, ReadBuf, ReadBufCursor, Write};
use hyper_util::rt::TokioIo;
use tidegate_listener::accept::{ConnectionGuard, ShutdownStage};
use tidegate_listener::sendfile::FileSender;
use tidegate_listener::stream::Stream;
use tokio::time::{Instant, Sleep};

use super::activity::{Activity, IDLE, IN_HEAD, UPGRADED};
use super::placeholders::{Next, SendfileQueue};

/// After its last response, a connection is closed once the client has been silent for this long. Closing while the
/// client is still sending would reset the connection, and the client could lose the response.
const LINGER_IDLE_MAX: Duration = Duration::from_secs(5);
/// After the last response, how long the node keeps reading from a client that does not stop sending.
const LINGER_MAX: Duration = Duration::from_secs(30);

/// Slices up to this total size are copied into one buffer before they are sent. The copy is cheaper than `writev`,
/// which goes through the kernel's file layer.
const JOINED_BYTES_MAX: usize = 512;

/// The maximum number of unsent bytes in the kernel's buffer for an upgraded connection. Without this limit, a blocked
/// write resumes only after megabytes have been sent, and a slow client appears to be stalled.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// The socket of one connection.
pub(super) struct Socket {
    io: TokioIo<Stream>,
    /// The connection's first bytes, which were read in advance to detect the HTTP version.
    prefix: Bytes,
    guard: ConnectionGuard,
    activity: Arc<Activity>,
    /// The timeout for receiving a request head; `None` for HTTP/2, where only hyper sees the heads.
    head_timeout: Option<Duration>,
    /// The timer for slow request headers. It is created only if the headers arrive in several reads.
    head_timer: Option<Pin<Box<Sleep>>>,
    /// The timers for draining the client's input before closing. Set once the last response is written.
    linger: Option<Linger>,
    /// The state for sending log files with `sendfile`; `None` if this connection does not use `sendfile`.
    files: Option<Files>,
    /// Completes when the upgraded connection must close. Created when the socket first has to wait.
    cutoff: Option<Pin<Box<dyn Future<Output = io::Error> + Send>>>,
}

/// The queued file ranges, and the sender that writes them to the socket.
struct Files {
    queue: Arc<SendfileQueue>,
    sender: FileSender,
}

/// The timers of a lingering close, which follows the last response.
struct Linger {
    ends: Instant,
    idle_timer: Pin<Box<Sleep>>,
}

impl Linger {
    fn new() -> Self {
        Self { ends: Instant::now() + LINGER_MAX, idle_timer: Box::pin(tokio::time::sleep(LINGER_IDLE_MAX)) }
    }

    fn received(&mut self) {
        self.idle_timer.as_mut().reset((Instant::now() + LINGER_IDLE_MAX).min(self.ends));
    }
}

impl Socket {
    /// Wraps a connection from which `prefix` has already been read. `head_timeout` is `None` for HTTP/2.
    pub(super) fn new(
        stream: Stream,
        prefix: Bytes,
        guard: ConnectionGuard,
        activity: Arc<Activity>,
        head_timeout: Option<Duration>,
    ) -> Self {
        let io = TokioIo::new(stream);
        Self { io, prefix, guard, activity, head_timeout, head_timer: None, linger: None, files: None, cutoff: None }
    }

    /// Enables `sendfile` and returns the queue for file ranges. Returns `None` with TLS, because `sendfile` does not
    /// encrypt.
    pub(super) fn enable_sendfile(&mut self, counter: fn() -> metrics::Counter) -> Option<Arc<SendfileQueue>> {
        let queue = (!self.io.inner().is_tls()).then(Arc::<SendfileQueue>::default)?;
        self.files = Some(Files { queue: Arc::clone(&queue), sender: FileSender::new(counter) });
        Some(queue)
    }

    fn received(&mut self) {
        self.activity.count();
        if self.activity.phase() == IDLE {
            self.activity.set_phase(IN_HEAD);
            self.head_timer = None;
        }
    }

    /// Returns a timeout error if the current request's headers take too long to arrive.
    fn poll_head_timer(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        let Some(timeout) = self.head_timeout.filter(|_| self.activity.phase() == IN_HEAD) else {
            return Poll::Pending;
        };
        let timer = self.head_timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout)));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "timed out reading the request headers"))
    }

    /// Returns an error once a WebSocket connection must close, because it is idle or the node is stopping.
    fn poll_cutoff(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        if self.activity.phase() != UPGRADED {
            return Poll::Pending;
        }
        let cutoff = self.cutoff.get_or_insert_with(|| {
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(self.io.inner().tcp()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
            Box::pin(cutoff(self.guard.clone(), Arc::clone(&self.activity)))
        });
        let error = ready!(cutoff.as_mut().poll(context));
        self.cutoff = None;
        Poll::Ready(error)
    }

    /// Records a write as connection activity. Turns a blocked write into an error if the WebSocket must close.
    fn wrote(&mut self, polled: Poll<io::Result<usize>>, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if polled.is_pending() {
            return self.poll_cutoff(context).map(Err);
        }
        self.activity.count();
        polled
    }
}

/// Waits until an upgraded connection must close. Returns the reason.
async fn cutoff(mut guard: ConnectionGuard, activity: Arc<Activity>) -> io::Error {
    let aborted = async { while guard.shutdown().await != ShutdownStage::Aborting {} };
    tokio::select! {
        () = aborted => io::Error::new(io::ErrorKind::ConnectionAborted, "the node is stopping"),
        () = activity.idle() => io::Error::new(io::ErrorKind::TimedOut, "the connection was idle for too long"),
    }
}

fn poll_write_slices(
    io: &mut TokioIo<Stream>,
    context: &mut Context<'_>,
    slices: &[io::IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    if slices.iter().map(|slice| slice.len()).sum::<usize>() > JOINED_BYTES_MAX {
        return Pin::new(io).poll_write_vectored(context, slices);
    }
    let mut joined = [0; JOINED_BYTES_MAX];
    let length = io::Write::write_vectored(&mut joined.as_mut_slice(), slices)?;
    Pin::new(io).poll_write(context, &joined[..length])
}

impl Read for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.prefix.is_empty() {
            let length = self.prefix.len().min(buffer.remaining());
            buffer.put_slice(&self.prefix[..length]);
            self.prefix.advance(length);
            self.received();
            // Fill the buffer now, because hyper would double it if the first request head needed a second read.
            if buffer.remaining() > 0 {
                let _: Poll<()> = Pin::new(&mut self.io).poll_read(context, buffer)?;
            }
            return Poll::Ready(Ok(()));
        }
        match Pin::new(&mut self.io).poll_read(context, buffer) {
            Poll::Ready(Ok(())) => {
                self.received();
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => {
                let failed = self.poll_head_timer(context);
                if failed.is_pending() { self.poll_cutoff(context).map(Err) } else { failed.map(Err) }
            }
        }
    }
}

impl Write for Socket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let Some(files) = &self.files {
            // These bytes may be a copy of several slices, and placeholders among them could not be recognized.
            files.queue.check_empty()?;
        }
        let polled = Pin::new(&mut self.io).poll_write(context, bytes);
        self.wrote(polled, context)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(files) = &self.files {
            // Hyper flushes only after it has written all placeholders.
            files.queue.check_empty()?;
        }
        // With TLS, a flush waits for the client.
        let polled = Pin::new(&mut self.io).poll_flush(context);
        if polled.is_pending() { self.poll_cutoff(context).map(Err) } else { polled }
    }

    /// Ends the sending direction, then reads and discards what the client still sends. Closing with unread bytes would
    /// reset the connection, and a client that is still sending would lose the response.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.linger.is_none() && Pin::new(&mut this.io).poll_shutdown(context)?.is_pending() {
            return this.poll_cutoff(context).map(Err);
        }
        let linger = this.linger.get_or_insert_with(Linger::new);
        loop {
            if linger.idle_timer.as_mut().poll(context).is_ready() {
                return Poll::Ready(Ok(()));
            }
            let mut space = [0; 4 << 10];
            let mut discarded = ReadBuf::new(&mut space);
            let read = ready!(Pin::new(&mut this.io).poll_read(context, discarded.unfilled()));
            if read.is_err() || discarded.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            linger.received();
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = &mut *self;
        let polled = match &mut this.files {
            None => poll_write_slices(&mut this.io, context, slices),
            Some(files) => match files.queue.next(slices)? {
                Next::Slices(count) => poll_write_slices(&mut this.io, context, &slices[..count]),
                Next::File(piece) => {
                    let polled = files.sender.poll_send(this.io.inner().tcp(), context, &piece);
                    if let Poll::Ready(Ok(sent)) = polled {
                        files.queue.sent(sent as u64);
                    }
                    polled
                }
            },
        };
        this.wrote(polled, context)
    }
}

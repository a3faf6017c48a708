//! Sends parts of files through a socket without copying them, and without blocking a runtime thread on the disk.
//!
//! The system's `sendfile` takes pages from the page cache. If a page is missing, `sendfile` reads the disk and blocks
//! the thread. Each part of a file is therefore checked first, and any missing pages are read on a separate thread that
//! is allowed to block. Pages can be evicted again before a very slow client takes them; then `sendfile` does block.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use metrics::Counter;
use rustix::fs::sendfile;
use rustix::io::Errno;
use tidegate_cluster::FileRange;
use tidegate_cluster::stored::start_read;
use tidegate_model::tasks::Running;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// How long a file range that was found in the page cache is assumed to stay there without another check.
const FRESH: Duration = Duration::from_millis(200);

/// Sends file ranges over one connection with `sendfile`.
#[derive(Debug)]
pub struct FileSender {
    /// When the current range was last known to be in the page cache.
    cached_at: Option<Instant>,
    /// Reads the current range into the page cache.
    loading: Option<Running<io::Result<()>>>,
    counter: fn() -> Counter,
    /// The metric that counts sent bytes. It is looked up when the connection sends its first file.
    sent_bytes: Option<Counter>,
}

impl FileSender {
    /// Creates a sender. `counter` returns the metric that counts the sent bytes.
    pub fn new(counter: fn() -> Counter) -> Self {
        Self { counter, cached_at: None, loading: None, sent_bytes: None }
    }

    /// Sends the start of `range`, and returns the number of bytes sent. Later calls must pass the remainder, until the
    /// whole range is sent.
    pub fn poll_send(
        &mut self,
        stream: &TcpStream,
        context: &mut Context<'_>,
        range: &FileRange,
    ) -> Poll<io::Result<usize>> {
        let Some(file) = range.handle() else {
            return Poll::Ready(Err(io::Error::other("cannot use sendfile: the file has no OS handle")));
        };
        let length = usize::try_from(range.bytes()).unwrap_or(usize::MAX);
        loop {
            ready!(self.poll_cached(context, range))?;
            ready!(stream.poll_write_ready(context))?;
            let mut position = range.position();
            let sent = stream.try_io(Interest::WRITABLE, || Ok(sendfile(stream, file, Some(&mut position), length)?));
            match sent {
                Ok(0) => {
                    let error = io::Error::new(io::ErrorKind::UnexpectedEof, "a file became shorter while it was sent");
                    tracing::warn!(%error, "connection closed");
                    return Poll::Ready(Err(error));
                }
                Ok(sent) => {
                    if sent == length {
                        self.cached_at = None; // The next range has to be checked.
                    }
                    self.sent_bytes.get_or_insert_with(self.counter).increment(sent as u64);
                    return Poll::Ready(Ok(sent));
                }
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        || Errno::from_io_error(&error) == Some(Errno::INTR) => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    /// Waits until the range is in the page cache.
    fn poll_cached(&mut self, context: &mut Context<'_>, range: &FileRange) -> Poll<io::Result<()>> {
        if self.loading.is_none() {
            if self.cached_at.is_some_and(|at| at.elapsed() < FRESH) {
                return Poll::Ready(Ok(()));
            }
            if range.is_cached()? {
                self.cached_at = Some(Instant::now());
                return Poll::Ready(Ok(()));
            }
            metrics::counter!("tidegate_cold_reads_total").increment(1);
        }
        let load = || {
            let range = range.clone();
            start_read(range.owner, move || range.load())
        };
        let loaded = ready!(Pin::new(self.loading.get_or_insert_with(load)).poll(context));
        self.loading = None;
        loaded.map_err(io::Error::other)??;
        self.cached_at = Some(Instant::now());
        Poll::Ready(Ok(()))
    }
}

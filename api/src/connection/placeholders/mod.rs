//! Sends file ranges with `sendfile` as part of a response that hyper writes.
//!
//! Hyper can write only bytes from memory. The response body therefore gives hyper placeholders: slices of a dedicated
//! memory region, each as long as the file range that it represents. The range itself goes into a queue. The socket
//! recognizes a placeholder by its address, and sends the range at the front of the queue instead.
//!
//! ```text
//!   hyper writes     [head 1][······ 1 MiB ······][··· 300 KiB ···][head 2]
//!   queue                     file a, 1 MiB        file b, 300 KiB
//!   sent             [head 1][  bytes of file a  ][bytes of b     ][head 2]
//! ```
//!
//! Placeholders and ranges stay in the same order, because the body queues a range when hyper takes its placeholder. If
//! a placeholder and its range ever differ in length, the connection is closed. The region's own bytes are never sent.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::{Mutex, MutexGuard};
use tidegate_cluster::stored::Pieces;
use tidegate_cluster::{FileRange, FileRanges};

/// File data is sent in pieces of at most this size. It is therefore also the most that is read ahead at a time from a
/// slow disk.
const PIECE_BYTES: usize = 1 << 20;

/// The memory behind placeholders, the dummy slices that hyper is given in place of file data. Only its addresses
/// matter, so it is never read, written or freed.
static REGION: LazyLock<&'static [u8]> = LazyLock::new(|| &*Box::leak(vec![0; PIECE_BYTES].into_boxed_slice()));

fn is_placeholder(slice: &[u8]) -> bool {
    REGION.as_ptr_range().contains(&slice.as_ptr())
}

/// A file range that is queued for `sendfile`. This is a trait so that tests can use bytes in memory instead.
pub(crate) trait QueuedRange: Clone {
    fn bytes(&self) -> u64;
    /// Advances the start of the range by `bytes`.
    fn skip(&mut self, bytes: u64);
}

impl QueuedRange for FileRange {
    fn bytes(&self) -> u64 {
        FileRange::bytes(self)
    }

    fn skip(&mut self, bytes: u64) {
        self.split_front(bytes);
    }
}

/// The file ranges that a connection has yet to send. The queue stays short, because hyper takes the next part of a
/// body only when its buffer has room.
#[derive(Debug)]
pub(crate) struct SendfileQueue<R = FileRange> {
    ranges: Mutex<VecDeque<R>>,
}

impl<R> Default for SendfileQueue<R> {
    fn default() -> Self {
        Self { ranges: Mutex::default() }
    }
}

/// What the socket writes next: bytes from memory, or a file range.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<R> {
    /// Send this many of hyper's buffers unchanged, because they contain real data.
    Slices(usize),
    /// Send this file range instead of hyper's first buffer, which is only a placeholder.
    File(R),
}

impl<R: QueuedRange> SendfileQueue<R> {
    fn ranges(&self) -> MutexGuard<'_, VecDeque<R>> {
        self.ranges.lock()
    }

    /// Queues a file range of at most [`PIECE_BYTES`]. Returns a dummy slice of the same length to give to hyper. When
    /// hyper writes that slice, the socket sends the file range instead.
    fn push(&self, range: R) -> Bytes {
        let placeholder = &REGION[..usize::try_from(range.bytes()).unwrap_or(usize::MAX)];
        self.ranges().push_back(range);
        Bytes::from_static(placeholder)
    }

    /// Determines whether the first of `slices` is real data, or a placeholder to replace with a file range.
    ///
    /// # Errors
    /// The first slice is a placeholder whose length differs from the first queued range.
    pub(super) fn next(&self, slices: &[IoSlice<'_>]) -> io::Result<Next<R>> {
        let is_placed = |slice: &IoSlice<'_>| !slice.is_empty() && is_placeholder(slice);
        let first = slices.iter().find(|slice| !slice.is_empty());
        let Some(placeholder) = first.filter(|slice| is_placed(slice)) else {
            return Ok(Next::Slices(slices.iter().take_while(|slice| !is_placed(slice)).count()));
        };
        match self.ranges().front() {
            Some(range) if range.bytes() == placeholder.len() as u64 => Ok(Next::File(range.clone())),
            _ => Err(mismatch()),
        }
    }

    /// Advances the queue of file ranges past `bytes` that were sent.
    pub(super) fn sent(&self, bytes: u64) {
        let mut ranges = self.ranges();
        if let Some(front) = ranges.front_mut() {
            front.skip(bytes);
            if front.bytes() == 0 {
                ranges.pop_front();
            }
        }
    }

    /// Checks that all queued file ranges have been sent.
    ///
    /// # Errors
    /// A file in the queue is not sent yet.
    pub(super) fn check_empty(&self) -> io::Result<()> {
        if self.ranges().is_empty() { Ok(()) } else { Err(mismatch()) }
    }
}

fn mismatch() -> io::Error {
    tracing::error!("the queued file ranges do not match their placeholders; the connection is closed");
    io::Error::new(io::ErrorKind::InvalidData, "the queued file ranges do not match their placeholders")
}

/// A response body that queues log file ranges for `sendfile`, and gives hyper dummy slices of the same length.
#[derive(Debug)]
pub(crate) struct PlaceholderBody {
    pieces: Pieces,
    bytes_left: u64,
    queue: Arc<SendfileQueue>,
}

impl PlaceholderBody {
    pub(crate) fn new(ranges: &FileRanges, queue: Arc<SendfileQueue>) -> Self {
        Self { pieces: ranges.pieces(PIECE_BYTES as u64), bytes_left: ranges.bytes(), queue }
    }

    pub(super) fn bytes_left(&self) -> u64 {
        self.bytes_left
    }

    pub(crate) fn next_frame(&mut self) -> Option<Frame<Bytes>> {
        let piece = self.pieces.next()?;
        self.bytes_left -= piece.bytes();
        Some(Frame::data(self.queue.push(piece)))
    }
}

#[cfg(test)]
mod tests;

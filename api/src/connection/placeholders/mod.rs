//! Files on their way to a socket, among the bytes that hyper writes.
//!
//! Hyper writes only bytes. So the body gives it placeholders: slices of one region of memory that has no other use,
//! each as long as the part of a file that it stands for. That part goes into a queue. The socket compares addresses:
//! where hyper writes a slice of the region, the socket sends the front of the queue.
//!
//! ```text
//!   hyper writes     [head 1][······ 1 MiB ······][··· 300 KiB ···][head 2]
//!   queue                     file a, 1 MiB        file b, 300 KiB
//!   sent             [head 1][  bytes of file a  ][bytes of b     ][head 2]
//! ```
//!
//! Both are in the same order, because the body queues a part when hyper takes its slice. If the length of a slice and
//! its part ever differ, the connection is closed. The bytes of the region are never sent.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http_body::Frame;
use parking_lot::{Mutex, MutexGuard};
use tidegate_cluster::stored::Pieces;
use tidegate_cluster::{FileRange, FileRanges};

/// The longest part of a file that is sent at once, and read ahead from a slow disk.
const PIECE_BYTES: usize = 1 << 20;

/// The region of placeholders. It is never read, written or freed.
static REGION: LazyLock<&'static [u8]> = LazyLock::new(|| &*Box::leak(vec![0; PIECE_BYTES].into_boxed_slice()));

fn is_placeholder(slice: &[u8]) -> bool {
    REGION.as_ptr_range().contains(&slice.as_ptr())
}

/// A part of a file in the queue. Tests use bytes in memory.
pub(crate) trait QueuedRange: Clone {
    fn bytes(&self) -> u64;
    /// Removes bytes from the front.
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

/// The files of one connection that are not sent yet. Hyper takes the next part of a body only when its buffer has
/// room, so the queue stays short.
#[derive(Debug)]
pub(crate) struct SendfileQueue<R = FileRange> {
    ranges: Mutex<VecDeque<R>>,
}

impl<R> Default for SendfileQueue<R> {
    fn default() -> Self {
        Self { ranges: Mutex::default() }
    }
}

/// What to send next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<R> {
    /// This number of slices, as they are.
    Slices(usize),
    /// A part of a file in place of the first slice.
    File(R),
}

impl<R: QueuedRange> SendfileQueue<R> {
    fn ranges(&self) -> MutexGuard<'_, VecDeque<R>> {
        self.ranges.lock()
    }

    /// Queues a range of at most [`PIECE_BYTES`]. Returns its placeholder.
    fn push(&self, range: R) -> Bytes {
        let placeholder = &REGION[..usize::try_from(range.bytes()).unwrap_or(usize::MAX)];
        self.ranges().push_back(range);
        Bytes::from_static(placeholder)
    }

    /// Finds out how to send the first of `slices`.
    ///
    /// # Errors
    /// The first slice is a placeholder, and the queue's front has another length.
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

    /// Removes bytes that were sent from the front.
    pub(super) fn sent(&self, bytes: u64) {
        let mut ranges = self.ranges();
        if let Some(front) = ranges.front_mut() {
            front.skip(bytes);
            if front.bytes() == 0 {
                ranges.pop_front();
            }
        }
    }

    /// # Errors
    /// A file in the queue is not sent yet.
    pub(super) fn check_empty(&self) -> io::Result<()> {
        if self.ranges().is_empty() { Ok(()) } else { Err(mismatch()) }
    }
}

fn mismatch() -> io::Error {
    tracing::error!("what was to be sent and what was to be written do not agree; the connection is closed");
    io::Error::new(io::ErrorKind::InvalidData, "what was to be sent and what was to be written do not agree")
}

/// A body of stored batches: it queues their files and gives hyper the placeholders.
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

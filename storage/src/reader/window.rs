//! Reads batches of one segment into memory.

use bytes::Bytes;
use tidegate_types::{BatchError, BatchHeader, Offset, limits};

use crate::Error;
use crate::io::File;
use crate::segment::Segment;

/// How many extra bytes a read fetches, because the index is sparse and the requested batch may begin this far after
/// the nearest index entry.
pub(crate) const SCAN_BYTES: u64 = 8 << 10;
/// A read larger than this size first looks at a single batch header. The sparse offset index may point to a batch
/// before the requested one, and the header lets the read skip that batch instead of copying it.
const LARGE_READ_BYTES: u64 = 32 << 10;

/// Whether a read may wait for the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// Only data in the page cache is read. For threads that must not block.
    Cached,
    /// The read waits for the disk if the data is not in the page cache.
    Blocking,
}

/// The result of a read.
#[derive(Debug, Clone)]
pub enum ReadResult {
    /// Complete batches, which follow one another. Empty if the range has none.
    Batches {
        /// The batches. The first one may begin before the requested offset.
        bytes: Bytes,
        /// The offset after the last batch or after a gap, at which the next read begins.
        next_offset: Offset,
    },
    /// The read would have to wait for the disk.
    WouldBlock,
    /// The requested offset is before the log start.
    Trimmed,
}

pub(crate) fn corrupt(segment: &Segment, position: u64, reason: String) -> Error {
    Error::Corrupt { path: segment.path.clone(), position, reason }
}

/// Fills `buf` from the file. Returns `None` if the data is not in the page cache and `mode` forbids blocking.
pub(crate) fn fill(
    segment: &Segment,
    file: &dyn File,
    buf: &mut [u8],
    position: u64,
    mode: ReadMode,
) -> Result<Option<()>, Error> {
    let io = Error::io("read", &segment.path);
    let result = match mode {
        ReadMode::Blocking => crate::io::read_exact_at(file, buf, position).map(Some),
        ReadMode::Cached => match file.try_read_at(buf, position) {
            // The range lies within the written part of the file, so a short read means that a page is not cached.
            Ok(Some(n)) if n == buf.len() => Ok(Some(())),
            Ok(_) => Ok(None),
            Err(error) => Err(error),
        },
    };
    result.map_err(io)
}

/// The offset that a batch should have according to an index entry, the segment's base offset or the previous batch.
/// Readers check it because no CRC covers offsets, and a flipped bit would make them skip records.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ExpectedOffset {
    /// The batch must begin at exactly this offset. In a segment that may have offset gaps from compaction, it may also
    /// begin at a later offset.
    First(Offset),
    /// The batch ends with this offset.
    Last(Offset),
}

impl ExpectedOffset {
    pub(crate) fn check(self, segment: &Segment, header: &BatchHeader) -> Result<(), String> {
        let first = header.first_offset();
        let last = header.last_offset();
        let holds = match self {
            Self::First(offset) if segment.may_have_gaps() => first >= offset,
            Self::First(offset) => first == offset,
            Self::Last(offset) => last == offset,
        };
        if holds && segment.end().is_none_or(|end| last < end) {
            return Ok(());
        }
        Err(format!("the batch has offsets {first} to {last}, but the expected offset is {self:?}"))
    }
}

/// A part of a segment in memory.
struct Window {
    position: u64,
    /// The offset that the first batch in the buffer should have, used to detect corruption.
    expected: ExpectedOffset,
    bytes: Vec<u8>,
}

pub(super) fn read_segment(
    segment: &Segment,
    start: Offset,
    upper: Offset,
    max_bytes: usize,
    mode: ReadMode,
) -> Result<ReadResult, Error> {
    let opened = match mode {
        ReadMode::Cached => segment.if_open(),
        ReadMode::Blocking => Some(segment.open()?),
    };
    let Some(opened) = opened else { return Ok(ReadResult::WouldBlock) };
    let end = segment.bytes();
    let (mut position, mut expected) = match opened.index.floor(start.since(segment.base)) {
        Some(entry) => {
            let last = segment.base.checked_add(u64::from(entry.relative)).unwrap_or(Offset::MAX);
            (u64::from(entry.position), ExpectedOffset::Last(last))
        }
        None => (0, ExpectedOffset::First(segment.base)),
    };
    if position >= end && segment.end().is_none() {
        // The index already has a batch that was appended after `end` was read.
        return Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: start });
    }

    let mut want = SCAN_BYTES + max_bytes as u64;
    // The index points to a batch before the requested one, which could fill the whole buffer. Read only its header.
    if matches!(expected, ExpectedOffset::Last(last) if last < start)
        && want.min(end.saturating_sub(position)) > LARGE_READ_BYTES
    {
        want = limits::BATCH_HEADER_BYTES as u64;
    }
    loop {
        let length = usize::try_from(want.min(end.saturating_sub(position))).unwrap_or(usize::MAX);
        let mut window = Window { position, expected, bytes: vec![0; length] };
        if fill(segment, opened.file.as_ref(), &mut window.bytes, position, mode)?.is_none() {
            return Ok(ReadResult::WouldBlock);
        }
        match select(segment, window, start, upper, max_bytes)? {
            Selected::Batches(bytes, next_offset) => return Ok(ReadResult::Batches { bytes, next_offset }),
            Selected::ReadOn { from, bytes, expected: next } if from + bytes as u64 <= end => {
                position = from;
                expected = next;
                want = (bytes as u64).max(SCAN_BYTES + max_bytes as u64);
            }
            Selected::ReadOn { from, expected: ExpectedOffset::First(next), .. } if from == end => {
                if segment.end().is_some_and(|end| end != next) {
                    return Err(corrupt(
                        segment,
                        from,
                        format!("the segment ends at offset {next}, which is too early"),
                    ));
                }
                return Ok(ReadResult::Batches { bytes: Bytes::new(), next_offset: start });
            }
            Selected::ReadOn { from, .. } => {
                return Err(corrupt(segment, from, "the last batch is cut short".to_owned()));
            }
        }
    }
}

enum Selected {
    Batches(Bytes, Offset),
    /// The buffer ends before the first requested batch is complete. Read at least `bytes` bytes starting at `from`.
    ReadOn {
        from: u64,
        bytes: usize,
        expected: ExpectedOffset,
    },
}

/// Selects the requested batches from a part of a segment.
fn select(
    segment: &Segment,
    window: Window,
    start: Offset,
    upper: Offset,
    max_bytes: usize,
) -> Result<Selected, Error> {
    let mut at = 0;
    let mut expected = window.expected;
    let mut chosen: Option<(usize, Offset)> = None;
    while at < window.bytes.len() {
        let here = &window.bytes[at..];
        let from = window.position + at as u64;
        let header = match BatchHeader::parse(here) {
            Ok(header) => header,
            Err(BatchError::Truncated { needed, .. }) if chosen.is_none() => {
                return Ok(Selected::ReadOn { from, bytes: needed, expected });
            }
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(corrupt(segment, from, error.to_string())),
        };
        expected.check(segment, &header).map_err(|reason| corrupt(segment, from, reason))?;
        let total = header.total_bytes();
        let after = ExpectedOffset::First(header.last_offset().next());
        if header.last_offset() < start {
            at += total;
            expected = after;
            continue;
        }
        if header.first_offset() >= upper {
            break;
        }
        let begin = chosen.map_or(at, |(begin, _)| begin);
        if here.len() < total {
            if chosen.is_none() {
                return Ok(Selected::ReadOn { from, bytes: total, expected });
            }
            break;
        }
        if chosen.is_some() && at + total - begin > max_bytes {
            break;
        }
        chosen = Some((begin, header.last_offset().next()));
        at += total;
        expected = after;
    }
    match chosen {
        Some((begin, next_offset)) => Ok(Selected::Batches(Bytes::from(window.bytes).slice(begin..at), next_offset)),
        // All batches in this part are before the requested ones.
        None if at >= window.bytes.len() => {
            let from = window.position + at as u64;
            Ok(Selected::ReadOn { from, bytes: limits::BATCH_HEADER_BYTES, expected })
        }
        None => Ok(Selected::Batches(Bytes::new(), start)),
    }
}

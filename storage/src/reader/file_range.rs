//! Describes stored batches as byte ranges of segment files, so that they can be sent without copying them into memory.
//!
//! [`LogReader::locate`] finds the batches for a range of offsets, in one or more segments. It reads only the headers
//! at both ends. A [`FileRange`] keeps its file open, so a deleted segment can still be read through it.

use std::any::Any;
use std::io;
use std::ops::{ControlFlow, Range};
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Weak};

use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::{BatchError, BatchHeader, Offset};

use super::LogReader;
use super::window::{ExpectedOffset, ReadMode, SCAN_BYTES, corrupt, fill};
use crate::Error;
use crate::io::File;
use crate::segment::Segment;
use crate::segment::cache::OpenSegment;
use crate::segment::index::IndexEntry;
use crate::segment::list::{after_gap, holding};

/// A byte range of an open segment file, through which batches can be sent without copying them into memory. Cheap to
/// clone.
#[derive(Debug, Clone)]
pub struct FileRange {
    file: Arc<dyn File>,
    position: u64,
    bytes: u64,
    /// A weak reference to the open segment, set only if the log's writer kept the segment open when this range was
    /// created. If the reference can no longer be upgraded, the log has closed the segment's file since then.
    active: Option<Weak<OpenSegment>>,
    guard: Option<Guard>,
    /// A tag that identifies on whose behalf the range is read. The storage layer does not interpret it.
    pub owner: usize,
}

type Guard = Arc<dyn Any + Send + Sync>;

/// The distance in bytes between the pages that are probed to estimate whether a file range is in the page cache. Each
/// probe costs a system call. Sparse probes are enough because pages are cached and evicted in long runs.
const SAMPLE_BYTES: usize = 128 << 10;
/// How many bytes past the end of a range the operating system is asked to read ahead.
const AHEAD_BYTES: u64 = 4 << 20;
/// The size of a temporary read buffer. It is used to load a file range into the page cache, and to read neighbouring
/// ranges with one system call.
const SCRATCH_BYTES: usize = 128 << 10;

impl FileRange {
    fn new(segment: &Segment, opened: &Arc<OpenSegment>, position: u64, bytes: u64) -> Self {
        let active = segment.is_held_open().then(|| Arc::downgrade(opened));
        Self { file: Arc::clone(&opened.file), position, bytes, active, guard: None, owner: 0 }
    }

    /// Counts the files that `ranges` keep open and the log's writer does not, so that the caller can limit open files.
    /// The ranges must be in log order.
    pub fn sealed_files(ranges: &[Self]) -> usize {
        ranges.chunk_by(Self::shares_file_with).filter(|ranges| ranges[0].active.is_none()).count()
    }

    /// Counts the segment files that the logs have closed, but that one of `ranges` still keeps open. Only ranges that
    /// were created while their segment was the active segment are considered.
    pub fn released_files<'r>(ranges: impl Iterator<Item = &'r Self>) -> usize {
        let mut released = Vec::from_iter(ranges.filter_map(|range| range.active.as_ref()));
        released.retain(|segment| segment.strong_count() == 0);
        released.dedup_by(|a, b| a.ptr_eq(b));
        released.len()
    }

    /// Returns a copy of the range that holds `guard`, such as a permit for an open file. The guard is released once
    /// the copy and all ranges split from the copy have been dropped.
    #[must_use]
    pub fn keeping(&self, guard: Guard) -> Self {
        Self { guard: Some(guard), ..self.clone() }
    }

    /// Attaches a guard, such as an open-file permit, that is held until the range is dropped. Does nothing unless the
    /// range is in an active segment. All ranges of that segment share one guard, which `create` makes if there is none
    /// yet.
    ///
    /// # Errors
    /// The error returned by `create`.
    pub fn share_active_guard<E>(&mut self, create: impl FnOnce() -> Result<Guard, E>) -> Result<(), E> {
        let Some(segment) = self.active.as_ref().map(Weak::upgrade) else { return Ok(()) };
        let mut shared = segment.as_ref().map(|segment| segment.readers_guard.lock());
        let guard = shared.as_ref().and_then(|shared| shared.as_ref()?.upgrade()).map_or_else(create, Ok)?;
        if let Some(shared) = &mut shared {
            **shared = Some(Arc::downgrade(&guard));
        }
        self.guard = Some(guard);
        Ok(())
    }

    /// The position of the first byte in the file.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Size in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The file descriptor; `None` for a file in memory.
    pub fn handle(&self) -> Option<BorrowedFd<'_>> {
        self.file.handle()
    }

    /// Removes the first `bytes` bytes, or all if there are fewer, and returns them as a range.
    pub fn split_front(&mut self, bytes: u64) -> Self {
        let front = Self { bytes: bytes.min(self.bytes), ..self.clone() };
        self.position += front.bytes;
        self.bytes -= front.bytes;
        front
    }

    /// Appends the range's bytes to `out` and returns true if all of them are in the page cache. Otherwise leaves `out`
    /// unchanged and returns false.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn read_cached(&self, out: &mut Vec<u8>) -> io::Result<bool> {
        let before = out.len();
        let length = usize::try_from(self.bytes).map_err(io::Error::other)?;
        out.resize(before + length, 0);

        let is_read = self.file.try_read_at(&mut out[before..], self.position).map(|read| read == Some(length));
        if !matches!(is_read, Ok(true)) {
            out.truncate(before);
        }
        is_read
    }

    pub(super) fn shares_file_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    /// Merges `next` into this range if `next` directly follows it in the same file. Returns whether they were merged.
    pub(super) fn join(&mut self, next: &Self) -> bool {
        let follows = self.shares_file_with(next) && self.position + self.bytes == next.position;
        if follows {
            self.bytes += next.bytes;
        }
        follows
    }

    /// Reads all bytes. Waits for the disk.
    ///
    /// # Errors
    /// Any I/O error; [`io::ErrorKind::UnexpectedEof`] if the file has been truncated.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; in_memory(self.bytes)?];
        crate::io::read_exact_at(self.file.as_ref(), &mut bytes, self.position)?;
        Ok(bytes)
    }

    /// Reads the ranges into one buffer. Ranges that are close together in a file are read with one system call. Waits
    /// for the disk.
    ///
    /// # Errors
    /// Same as [`FileRange::read`].
    pub fn read_all(mut ranges: &[Self]) -> io::Result<Vec<u8>> {
        if let [only] = ranges {
            return only.read();
        }

        let mut all = Vec::with_capacity(in_memory(ranges.iter().map(Self::bytes).sum())?);
        while let [first, later @ ..] = ranges {
            let mut span = first.clone();
            let (neighbours, rest) = ranges.split_at(1 + later.iter().take_while(|next| span.reach(next)).count());
            let bytes = span.read()?;
            for range in neighbours {
                all.extend_from_slice(&bytes[in_memory(range.position - span.position)?..][..in_memory(range.bytes)?]);
            }
            ranges = rest;
        }
        Ok(all)
    }

    /// Extends this range to the end of `next` if `next` comes later in the same file and the result spans at most 128
    /// KiB. Returns whether this range was extended.
    fn reach(&mut self, next: &Self) -> bool {
        let end = next.position + next.bytes;
        let is_near = Arc::ptr_eq(&self.file, &next.file)
            && self.position + self.bytes <= next.position
            && end - self.position <= SCRATCH_BYTES as u64;
        if is_near {
            self.bytes = end - self.position;
        }
        is_near
    }

    /// Estimates whether the range is in the page cache, by probing some of its pages. Does not wait for the disk.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn is_cached(&self) -> io::Result<bool> {
        let end = self.position + self.bytes;
        let samples = (self.position..end).step_by(SAMPLE_BYTES).chain(end.checked_sub(1));
        for position in samples {
            if self.file.try_read_at(&mut [0], position)?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the range into the page cache, and asks the system to read ahead. Waits for the disk.
    ///
    /// # Errors
    /// Same as [`FileRange::read`].
    pub fn load(&self) -> io::Result<()> {
        let end = self.position + self.bytes;
        self.file.will_need(self.position, self.bytes + AHEAD_BYTES);
        let mut scratch = [0; SCRATCH_BYTES];
        let mut position = self.position;
        while position < end {
            let length = usize::try_from(end - position).map_or(SCRATCH_BYTES, |left| left.min(SCRATCH_BYTES));
            crate::io::read_exact_at(self.file.as_ref(), &mut scratch[..length], position)?;
            position += length as u64;
        }
        Ok(())
    }
}

fn in_memory(bytes: u64) -> io::Result<usize> {
    usize::try_from(bytes).map_err(io::Error::other)
}

/// The result of [`LogReader::locate`]: where the requested batches are in the segment files, or why that is not known.
#[derive(Debug, Clone)]
pub enum Located {
    /// The ranges of complete batches, which follow one another. Empty if there are no batches.
    Ranges {
        /// One range for each segment, or more if aborted batches are left out. The first batch may begin before the
        /// requested offset.
        ranges: Vec<FileRange>,
        /// The offset after the last batch or after a gap, at which the next read begins.
        next_offset: Offset,
    },
    /// The read would have to wait for the disk.
    WouldBlock,
    /// The requested offset is before the log start.
    Trimmed,
}

/// The maximum number of segments that one `LogReader::locate` result may span. Each segment keeps a file open until
/// the client has read its batches.
const RANGES_MAX: usize = 64;
/// The maximum number of page cache reads that a non-blocking fetch may spend on one segment's batch headers. Finding
/// the first or last requested batch usually takes one or two.
const CACHED_WINDOWS_MAX: usize = 160;

/// The requested part of one segment: complete batches from byte `begin` to byte `end`.
struct Part {
    begin: u64,
    end: u64,
    /// Whether the part includes the last batch of the segment.
    is_to_end: bool,
    next_offset: Offset,
}

impl LogReader {
    /// Finds complete batches with offsets in `[start, upper)`: at most `max_bytes` bytes, but at least one batch if
    /// there is one. Reads only headers near both ends of the range; the batches between them were checked when they
    /// were written or recovered.
    ///
    /// # Errors
    /// [`Error::Io`], or [`Error::Corrupt`] if the file has no valid batch where one should be.
    pub fn locate(&self, start: Offset, upper: Offset, max_bytes: usize, mode: ReadMode) -> Result<Located, Error> {
        self.shared.read(|| self.locate_once(start, upper, max_bytes, mode))
    }

    /// Whether the log end offset is at least `end`. Waits for the disk.
    ///
    /// # Errors
    /// Same as [`LogReader::locate`].
    pub fn reaches(&self, end: Offset) -> Result<bool, Error> {
        let found = self.locate(end.saturating_sub(1), end, 1, ReadMode::Blocking)?;
        Ok(!matches!(found, Located::Ranges { next_offset, .. } if next_offset < end))
    }

    fn locate_once(&self, start: Offset, upper: Offset, max_bytes: usize, mode: ReadMode) -> Result<Located, Error> {
        // The list is read before the log start. So if a trim has shortened the list, the new log start is seen too.
        let segments = self.segments();
        if start < self.log_start() {
            return Ok(Located::Trimmed);
        }
        let mut ranges = Vec::new();
        let mut next_offset = start;
        let mut room = max_bytes as u64;
        for at in holding(&segments, start)..segments.len() {
            let segment = &segments[at];
            if segment.base >= upper || ranges.len() == RANGES_MAX {
                break;
            }
            let wanted = RangeQuery { start: next_offset, upper, room, at_least_one: ranges.is_empty() };
            let successor = segments.get(at + 1).map(|next| next.base);
            let opened = match (mode, segment.if_open()) {
                (_, Some(opened)) => opened,
                (ReadMode::Cached, None) => return Ok(Located::WouldBlock),
                (ReadMode::Blocking, None) => match segment.open() {
                    // A trim has removed the file.
                    Err(error) if error.is_missing() && start < self.log_start() => return Ok(Located::Trimmed),
                    opened => opened?,
                },
            };
            let mut headers = Headers::new(segment, &opened, mode);
            let Some(part) = part_of(&mut headers, successor, &wanted)? else {
                return Ok(Located::WouldBlock);
            };
            let bytes = part.end - part.begin;
            if bytes > 0 {
                ranges.push(FileRange::new(segment, &opened, part.begin, bytes));
                next_offset = part.next_offset;
                room = room.saturating_sub(bytes);
            }
            if !part.is_to_end || (room == 0 && !ranges.is_empty()) {
                break;
            }
        }

        if ranges.is_empty() {
            next_offset = after_gap(&segments, start..upper);
        }
        Ok(Located::Ranges { ranges, next_offset })
    }

    /// Passes the header and file range of each batch in `offsets` to `visit`. Skips segments that were deleted because
    /// the log start offset advanced. Returns false if the read would have to wait for the disk.
    pub(super) fn each_header(
        &self,
        offsets: Range<Offset>,
        mode: ReadMode,
        mut visit: impl FnMut(&BatchHeader, FileRange) -> ControlFlow<()>,
    ) -> Result<bool, Error> {
        let segments = self.segments();
        for segment in segments.iter().skip(holding(&segments, offsets.start)) {
            if segment.base >= offsets.end {
                break;
            }
            let opened = match segment.if_open() {
                None if mode == ReadMode::Cached => return Ok(false),
                None => self.unless_trimmed(segment, segment.open())?,
                opened => opened,
            };
            let Some(opened) = opened else { continue };

            let mut headers = Headers::new(segment, &opened, mode);
            let Some(mut position) = headers.find_start(offsets.start)? else { return Ok(false) };
            while position < headers.end {
                let Some(header) = headers.at(position)? else { return Ok(false) };
                let bytes = header.total_bytes() as u64;
                let place = FileRange::new(segment, &opened, position, bytes);
                if header.first_offset() >= offsets.end || visit(&header, place).is_break() {
                    return Ok(true);
                }
                position += bytes;
            }
        }
        Ok(true)
    }
}

struct RangeQuery {
    start: Offset,
    upper: Offset,
    room: u64,
    at_least_one: bool,
}

/// The requested part of a segment, which may be empty; `None` if the read would have to wait for the disk.
fn part_of(headers: &mut Headers<'_>, successor: Option<Offset>, wanted: &RangeQuery) -> Result<Option<Part>, Error> {
    let Some(begin) = headers.find_start(wanted.start)? else { return Ok(None) };
    if begin == headers.end {
        return Ok(Some(Part { begin, end: begin, is_to_end: true, next_offset: wanted.start }));
    }
    if let Some(next_offset) = successor.filter(|base| *base <= wanted.upper && headers.end - begin <= wanted.room) {
        return Ok(Some(Part { begin, end: headers.end, is_to_end: true, next_offset }));
    }
    let last = wanted.upper.saturating_sub(1).since(headers.segment.base);
    let index = &headers.opened.index;
    let mut fits = index.floor_position(begin.saturating_add(wanted.room));
    let may_have_gaps = headers.segment.may_have_gaps();
    if may_have_gaps {
        // With gaps, the next offset to read is known only from the last batch. So at least one batch is read after
        // this entry.
        fits = fits.and_then(|entry| index.floor_position(u64::from(entry.position).saturating_sub(1)));
    }
    let floors = index.floor(last).zip(fits);
    let floor = floors.map(|(a, b)| if a.position < b.position { a } else { b });
    // The index may have an entry for a batch that is not complete yet.
    let floor = floor.filter(|entry| (begin + 1..headers.end).contains(&u64::from(entry.position)));
    let mut part = Part {
        begin,
        end: floor.map_or(begin, |entry| headers.jump(entry)),
        is_to_end: false,
        next_offset: wanted.start,
    };
    while part.end < headers.end {
        let Some(header) = headers.at(part.end)? else { return Ok(None) };
        let is_first = part.end == begin;
        let after = part.end + header.total_bytes() as u64;
        let fits = after - begin <= wanted.room || is_first && wanted.at_least_one;
        if header.first_offset() >= wanted.upper || !fits {
            if !is_first && !may_have_gaps {
                part.next_offset = header.first_offset();
            }
            break;
        }
        part.end = after;
        part.next_offset = header.last_offset().next();
    }
    part.is_to_end = part.end == headers.end;
    Ok(Some(part))
}

/// Reads the headers of one segment.
struct Headers<'a> {
    segment: &'a Segment,
    opened: &'a OpenSegment,
    /// The offset that the batch at file position `expected_at` should have, used to detect corruption.
    expected: ExpectedOffset,
    expected_at: u64,
    /// The file position after the segment's last batch.
    end: u64,
    mode: ReadMode,
    position: u64,
    window: Vec<u8>,
    windows: usize,
    /// Whether the previous batch filled the whole read buffer. If so, the next read fetches just one header, because
    /// the rest of the buffer would probably hold only record data.
    are_batches_large: bool,
}

impl<'a> Headers<'a> {
    fn new(segment: &'a Segment, opened: &'a OpenSegment, mode: ReadMode) -> Self {
        let end = segment.bytes();
        let expected = ExpectedOffset::First(segment.base);
        Self {
            segment,
            opened,
            expected,
            expected_at: 0,
            end,
            mode,
            position: 0,
            window: Vec::new(),
            windows: 0,
            are_batches_large: false,
        }
    }

    /// Moves the reader to the batch that an index entry points to, and returns that batch's file position.
    fn jump(&mut self, entry: IndexEntry) -> u64 {
        let last = self.segment.base.checked_add(u64::from(entry.relative)).unwrap_or(Offset::MAX);
        self.expected = ExpectedOffset::Last(last);
        self.expected_at = u64::from(entry.position);
        self.expected_at
    }

    /// Finds the file position of the batch that contains offset `start`, or else of the next batch. Returns the
    /// segment's end if there is none.
    fn find_start(&mut self, start: Offset) -> Result<Option<u64>, Error> {
        if start <= self.segment.base {
            return Ok(Some(0));
        }
        let floor = self.opened.index.floor(start.since(self.segment.base));
        let mut at = floor.map_or(0, |entry| self.jump(entry));
        while at < self.end {
            match self.at(at)? {
                None => return Ok(None),
                Some(header) if header.last_offset() >= start => break,
                Some(header) => at += header.total_bytes() as u64,
            }
        }
        Ok(Some(at))
    }

    /// The header of the batch at `position`; `None` if the read would have to wait for the disk.
    fn at(&mut self, position: u64) -> Result<Option<BatchHeader>, Error> {
        let segment = self.segment;
        let damaged = |error: BatchError| corrupt(segment, position, error.to_string());
        if let Some(header) = self.in_window(position) {
            return self.whole(header.map_err(damaged)?, position).map(Some);
        }
        if self.mode == ReadMode::Cached && self.windows == CACHED_WINDOWS_MAX {
            return Ok(None);
        }
        self.windows += 1;
        let wanted = if self.are_batches_large { BATCH_HEADER_BYTES as u64 } else { SCAN_BYTES };
        self.window.resize(usize::try_from(wanted.min(self.end - position)).unwrap_or(0), 0);
        self.position = position;
        if fill(self.segment, self.opened.file.as_ref(), &mut self.window, position, self.mode)?.is_none() {
            self.window.clear();
            return Ok(None);
        }
        let header = BatchHeader::parse(&self.window).map_err(damaged)?;
        self.whole(header, position).map(Some)
    }

    /// Parses the batch header at `position` from the read buffer; `None` if the buffer does not hold the whole header.
    fn in_window(&self, position: u64) -> Option<Result<BatchHeader, BatchError>> {
        let from = usize::try_from(position.checked_sub(self.position)?).ok()?;
        match BatchHeader::parse(self.window.get(from..)?) {
            Err(BatchError::Truncated { .. }) => None,
            parsed => Some(parsed),
        }
    }

    fn whole(&mut self, header: BatchHeader, position: u64) -> Result<BatchHeader, Error> {
        let after = position + header.total_bytes() as u64;
        if after > self.end {
            return Err(corrupt(self.segment, position, "the last batch is cut short".to_owned()));
        }
        if self.expected_at == position {
            let checked = self.expected.check(self.segment, &header);
            checked.map_err(|reason| corrupt(self.segment, position, reason))?;
        }
        self.expected = ExpectedOffset::First(header.last_offset().next());
        self.expected_at = after;
        self.are_batches_large = after - position >= SCAN_BYTES;
        Ok(header)
    }
}

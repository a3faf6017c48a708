//! Reads stored batches from a log, either into memory or as file ranges.

use bytes::Bytes;
use tidegate_model::error::Error;
use tidegate_model::tasks::run_blocking;
use tidegate_storage::{Isolation, Located, LogReader, ReadMode, ReadResult};
use tidegate_types::Offset;

use super::disk_reads::ReadOwner;
use super::file_ranges::FileRanges;
use crate::limits::{Limit, Permit};

/// Selects the batches with offsets in `[from, to)`, up to `max_bytes`. The first batch is returned even if it exceeds
/// `max_bytes`. A `read_committed` read omits aborted batches, so its result can be empty.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRange {
    pub(crate) from: Offset,
    /// The exclusive end offset. When only committed records are read, it must not exceed the last stable offset.
    pub(crate) to: Offset,
    pub(crate) max_bytes: usize,
    pub(crate) isolation: Isolation,
}

impl ReadRange {
    /// Creates a range that includes aborted batches.
    pub(crate) fn uncommitted(from: Offset, to: Offset, max_bytes: usize) -> Self {
        Self { from, to, max_bytes, isolation: Isolation::Uncommitted }
    }
}

/// Whole batches of a log, back to back: [`Bytes`] in memory, or [`FileRanges`].
pub(crate) trait Batches: Default + Send + 'static {
    /// How much memory to reserve for reading `bytes` of batches in this representation.
    fn memory(bytes: usize) -> usize;

    /// Reads the batches in an offset range into memory, or locates them in their files.
    fn find(reader: &LogReader, range: ReadRange, mode: ReadMode) -> Result<Found<Self>, tidegate_storage::Error>;

    /// Wraps batches received from another node. Returns `None` if this type can only refer to files.
    fn of_memory(batches: Bytes) -> Option<Self>;

    /// The batches' bytes if they are in memory; `None` for file ranges.
    fn in_memory(&self) -> Option<&Bytes>;

    /// Length in bytes.
    fn length(&self) -> usize;

    /// Attaches `permit`, which is released when the last clone of the batches is dropped.
    fn counted(self, permit: Permit) -> Self;
}

/// The result of [`Batches::find`].
pub(crate) enum Found<T> {
    /// The batches, and the offset that follows the last of them.
    Batches(T, Offset),
    /// The batches are not in the page cache, and [`ReadMode::Cached`] does not wait for the disk.
    WouldBlock,
    /// The requested offset is below the log start offset, because its records were deleted.
    Trimmed,
}

impl From<Located> for Found<FileRanges> {
    fn from(located: Located) -> Self {
        match located {
            Located::Ranges { ranges, next_offset } => Self::Batches(FileRanges::new(ranges), next_offset),
            Located::WouldBlock => Self::WouldBlock,
            Located::Trimmed => Self::Trimmed,
        }
    }
}

impl Batches for Bytes {
    fn memory(bytes: usize) -> usize {
        bytes
    }

    fn find(reader: &LogReader, range: ReadRange, mode: ReadMode) -> Result<Found<Self>, tidegate_storage::Error> {
        let found = match range.isolation {
            Isolation::Committed => reader.read_committed(range.from, range.to, range.max_bytes, mode)?,
            Isolation::Uncommitted => reader.read(range.from, range.to, range.max_bytes, mode)?,
        };
        Ok(match found {
            ReadResult::Batches { bytes, next_offset } => Found::Batches(bytes, next_offset),
            ReadResult::WouldBlock => Found::WouldBlock,
            ReadResult::Trimmed => Found::Trimmed,
        })
    }

    fn of_memory(batches: Bytes) -> Option<Self> {
        Some(batches)
    }

    fn in_memory(&self) -> Option<&Bytes> {
        Some(self)
    }

    fn length(&self) -> usize {
        self.len()
    }

    fn counted(self, permit: Permit) -> Self {
        Self::from_owner(CountedBytes { bytes: self, _permit: permit })
    }
}

impl Batches for FileRanges {
    /// Always 0. The memory use depends on how the files are sent, so the code that sends them reserves the memory.
    fn memory(_bytes: usize) -> usize {
        0
    }

    fn find(reader: &LogReader, range: ReadRange, mode: ReadMode) -> Result<Found<Self>, tidegate_storage::Error> {
        let found = match range.isolation {
            Isolation::Committed => reader.locate_committed(range.from, range.to, range.max_bytes, mode)?,
            Isolation::Uncommitted => reader.locate(range.from, range.to, range.max_bytes, mode)?,
        };
        Ok(found.into())
    }

    fn of_memory(_batches: Bytes) -> Option<Self> {
        None
    }

    fn in_memory(&self) -> Option<&Bytes> {
        None
    }

    fn length(&self) -> usize {
        usize::try_from(self.bytes()).unwrap_or(usize::MAX)
    }

    fn counted(self, _permit: Permit) -> Self {
        self
    }
}

struct CountedBytes {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Reads batches, and returns them with the next offset; `None` if the range starts below the log start offset. Batches
/// in the page cache are read immediately, and others on a thread that may wait for the disk.
///
/// # Errors
/// [`Error::Overloaded`] if `in_flight` has no room for the bytes; or a disk error.
pub(crate) async fn read<T: Batches>(
    reader: &LogReader,
    range: ReadRange,
    in_flight: &Limit,
) -> Result<Option<(T, Offset)>, Error> {
    let bytes_left = usize::try_from(reader.bytes_from(range.from)).unwrap_or(usize::MAX);
    let mut permit = in_flight.admit(T::memory(bytes_left.min(range.max_bytes)))?;
    let owner = ReadOwner::Caller(in_flight.owner_key());
    let found = find_with(reader, owner, move |reader, mode| T::find(reader, range, mode)).await?;
    let Some((batches, next_offset)) = found else { return Ok(None) };
    // A single batch may be larger than `max_bytes`.
    permit.grow(T::memory(batches.length()).saturating_sub(permit.amount()))?;
    Ok(Some((batches.counted(permit), next_offset)))
}

/// Like [`read`], but without a memory limit, for internal work that limits its own memory.
pub(crate) async fn find<T: Batches>(reader: &LogReader, range: ReadRange) -> Result<Option<(T, Offset)>, Error> {
    find_with(reader, ReadOwner::Node, move |reader, mode| T::find(reader, range, mode)).await
}

/// Like [`find`], but omits batches that have no record or marker in the range; see [`LogReader::locate_records`].
pub(crate) async fn find_records(
    reader: &LogReader,
    range: ReadRange,
    owner: ReadOwner,
) -> Result<Option<(FileRanges, Offset)>, Error> {
    let ReadRange { from, to, max_bytes, isolation } = range;
    find_with(reader, owner, move |reader, mode| {
        reader.locate_records(from..to, max_bytes, isolation, mode).map(Found::from)
    })
    .await
}

async fn find_with<T: Batches>(
    reader: &LogReader,
    owner: ReadOwner,
    find: impl Fn(&LogReader, ReadMode) -> Result<Found<T>, tidegate_storage::Error> + Send + 'static,
) -> Result<Option<(T, Offset)>, Error> {
    let mut found = find(reader, ReadMode::Cached)?;
    if matches!(found, Found::WouldBlock) {
        metrics::counter!("tidegate_cold_reads_total").increment(1);
        let reader = reader.clone();
        found = owner.read(move || find(&reader, ReadMode::Blocking)).await??;
    }
    match found {
        Found::Batches(batches, next_offset) => Ok(Some((batches, next_offset))),
        Found::Trimmed => Ok(None),
        Found::WouldBlock => Err(Error::Internal("a blocking read did not wait for the disk".to_owned())),
    }
}

/// Runs the node's own `work` on a thread that may wait for the disk.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, tidegate_storage::Error> + Send + 'static,
) -> Result<T, Error> {
    match run_blocking(work).await {
        Ok(result) => Ok(result?),
        Err(error) => Err(Error::Internal(format!("work on the disk was cancelled: {error}"))),
    }
}

//! Represents stored batches as ranges of open files, so that they can be sent without being read into memory.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_storage::FileRange;

use super::disk_reads::ReadOwner;
use crate::limits::Limit;

/// The size below which copying a file range is cheaper than sending it with its own `sendfile` call.
const SMALL_RANGE_BYTES: u64 = 32 << 10;
/// Up to this number of file ranges, `sendfile` is used even if the ranges are small, because copying the ranges into
/// memory would take about as long as this many `sendfile` calls.
const FEW_RANGES: u64 = 4;

/// Whole record batches as byte ranges of open segment files, so that they can be sent without copying. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct FileRanges {
    ranges: Arc<[FileRange]>,
    bytes: u64,
}

impl FileRanges {
    pub(crate) fn new(ranges: Vec<FileRange>) -> Self {
        let bytes = ranges.iter().map(FileRange::bytes).sum();
        Self { ranges: ranges.into(), bytes }
    }

    /// Counts the sealed segment files that these ranges keep open against the open-file `limit`, until the ranges are
    /// dropped.
    ///
    /// Returns the number of those files. At most half of the node's limit is charged, however many files there are, so
    /// that any read can be admitted on an idle node.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub fn count_files(&mut self, limit: &Limit) -> Result<usize, Error> {
        Arc::make_mut(&mut self.ranges).iter_mut().for_each(|range| range.owner = limit.owner_key());

        let files = FileRange::sealed_files(&self.ranges);
        if files > 0 {
            let permit = Arc::new(limit.admit(files.min(limit.whole().size() / 2))?);
            self.ranges = self.ranges.iter().map(|range| range.keeping(Arc::clone(&permit) as _)).collect();
        }
        Ok(files)
    }

    /// Counts the active segment's file against the open-file `limit` in advance, because the response may keep the
    /// file open after the segment rolls. All responses that read the same segment share one permit.
    ///
    /// # Errors
    /// [`Error::Overloaded`].
    pub fn count_active_file(&mut self, limit: &Limit) -> Result<(), Error> {
        let permit = || limit.admit(1).map(|permit| Arc::new(permit) as _);
        Arc::make_mut(&mut self.ranges).iter_mut().try_for_each(|range| range.share_active_guard(permit))
    }

    /// The length of all ranges together, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether every range lies in a real operating system file, which `sendfile` requires.
    pub fn can_be_sent(&self) -> bool {
        self.ranges.iter().all(|range| range.handle().is_some())
    }

    /// Whether the ranges are so many and so small that copying them is faster than `sendfile`.
    pub fn is_scattered(&self) -> bool {
        self.ranges.len() as u64 > FEW_RANGES + self.bytes / SMALL_RANGE_BYTES
    }

    /// Brings the ranges into the page cache, on a thread that may wait for the disk.
    pub(crate) async fn load(&self) -> std::io::Result<()> {
        for range in self.pieces(u64::MAX) {
            if !range.is_cached()? {
                ReadOwner::Node.read(move || range.load()).await.map_err(std::io::Error::other)??;
            }
        }
        Ok(())
    }

    /// The ranges in order, cut into pieces of at most `bytes_max` bytes. No piece is empty.
    pub fn pieces(&self, bytes_max: u64) -> Pieces {
        Pieces { ranges: Arc::clone(&self.ranges), next: 0, rest: None, bytes_max }
    }
}

/// An iterator that splits file ranges into smaller ranges of a maximum size; see [`FileRanges::pieces`].
#[derive(Debug)]
pub struct Pieces {
    ranges: Arc<[FileRange]>,
    next: usize,
    /// The remainder of the current range.
    rest: Option<FileRange>,
    bytes_max: u64,
}

impl Pieces {
    /// Returns the next file ranges to send, up to a combined length of `bytes_max`.
    pub fn next_group(&mut self) -> Option<Vec<FileRange>> {
        let mut group = Vec::new();
        let mut room = self.bytes_max;
        while room > 0
            && let Some(piece) = self.next_up_to(room)
        {
            room -= piece.bytes();
            group.push(piece);
        }
        (!group.is_empty()).then_some(group)
    }

    fn next_up_to(&mut self, bytes: u64) -> Option<FileRange> {
        loop {
            if let Some(rest) = self.rest.as_mut().filter(|rest| rest.bytes() > 0) {
                return Some(rest.split_front(bytes));
            }
            self.rest = Some(self.ranges.get(self.next)?.clone());
            self.next += 1;
        }
    }
}

impl Iterator for Pieces {
    type Item = FileRange;

    fn next(&mut self) -> Option<FileRange> {
        self.next_up_to(self.bytes_max)
    }
}

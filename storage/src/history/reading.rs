//! Simulated clients that read a log while it changes. One reads from start to end; the others hold file ranges and
//! read them later.

use super::model::Model;
use super::scan::records;
use super::{Check, ensure, offset};
use crate::io::SplitMix;
use crate::{FileRange, Located, LogReader, ReadMode, ReadResult};

/// Byte ranges of segment files that a simulated client will read later, with a copy of their original contents for
/// comparison.
#[derive(Debug)]
struct HeldRanges {
    ranges: Vec<FileRange>,
    bytes: Vec<Vec<u8>>,
}

/// The clients of one partition. They keep the same reader until the process exits, whatever happens to the log.
#[derive(Debug, Default)]
pub(super) struct Clients {
    reader: Option<LogReader>,
    next: u64,
    held: Vec<HeldRanges>,
}

impl Clients {
    /// Gives the simulated clients the reader of a newly opened log, and caps their position at the log end offset
    /// `end`.
    pub(super) fn start(&mut self, reader: LogReader, end: u64) {
        self.reader = Some(reader);
        self.next = self.next.min(end);
    }

    /// Resets the simulated clients after automatic repair has replaced the last segment: drops their file ranges, and
    /// caps their position at the new log end offset `end`.
    pub(super) fn continue_after_repair(&mut self, end: u64) {
        self.next = self.next.min(end);
        self.held.clear();
    }

    /// Simulates the exit of the process.
    pub(super) fn stop(&mut self) {
        self.reader = None;
        self.held.clear();
    }

    /// Advances the sequential client. It must never move backwards, and must get no error unless the disk returns one.
    pub(super) fn read_on(&mut self, model: &Model, upper: u64, bytes: usize, may_fail: bool) -> Check {
        let Some(reader) = &self.reader else { return Ok(()) };
        let upper = offset(upper);
        let next = self.next.max(reader.log_start().get());
        let result = match reader.read(offset(next), upper, bytes, ReadMode::Blocking) {
            Ok(result) => result,
            Err(_) if may_fail => return Ok(()),
            Err(error) => return Err(format!("a read at {next} below {upper} failed: {error}")),
        };
        let ReadResult::Batches { bytes, next_offset } = result else {
            return Err(format!("a read at {next} returned no batches: {result:?}"));
        };
        ensure!(next_offset.get() >= next, "a read at {next} continues at {next_offset}");
        ensure!(next_offset.get() > next || upper.get() <= next, "a read at {next} below {upper} made no progress");
        for record in records(bytes)?.iter().filter(|record| record.offset >= next) {
            model.check_record(record)?;
        }
        self.next = next_offset.get();
        Ok(())
    }

    /// Simulates a slow fetch: locates batches in the segment files, and keeps their byte ranges to be read later.
    pub(super) fn hold(&mut self, model: &Model, upper: u64, random: &mut SplitMix, may_fail: bool) -> Check {
        let start = model.start;
        let Some(reader) = self.reader.as_ref().filter(|_| upper > start) else { return Ok(()) };
        let from = start + random.below(upper - start);
        let upper = from + 1 + random.below(upper - from);
        let room = usize::try_from(random.below(2_000)).unwrap();
        let (ranges, next_offset) = match reader.locate(offset(from), offset(upper), room, ReadMode::Blocking) {
            Ok(Located::Ranges { ranges, next_offset }) => (ranges, next_offset),
            Ok(other) => return Err(format!("no ranges were found for {from}: {other:?}")),
            Err(_) if may_fail => return Ok(()),
            Err(error) => return Err(format!("looking for {from} failed: {error}")),
        };
        let read: Result<Vec<_>, _> = ranges.iter().map(FileRange::read).collect();
        let bytes = match read {
            Ok(bytes) => bytes,
            Err(_) if may_fail => return Ok(()),
            Err(error) => return Err(format!("reading the ranges from {from} on failed: {error}")),
        };
        let found = records(bytes.concat().into())?;
        found.iter().try_for_each(|record| model.check_record(record))?;
        ensure!(found.is_empty() || next_offset.get() > from, "ranges from {from} on are followed by {next_offset}");
        ensure!(
            found.iter().all(|record| record.offset < next_offset.get()),
            "the ranges reach beyond the next offset"
        );
        self.held.push(HeldRanges { ranges, bytes });
        Ok(())
    }

    /// Checks that the file ranges which simulated clients located earlier still have the same contents, even if the
    /// files have since been deleted or replaced. `may_fail` allows read errors.
    pub(super) fn check_held(&mut self, may_fail: bool) -> Check {
        for HeldRanges { ranges, bytes } in self.held.drain(..) {
            for (range, bytes) in ranges.iter().zip(bytes) {
                match range.read() {
                    Ok(read) => ensure!(read == bytes, "a range of a file that a client holds has changed"),
                    Err(_) if may_fail => {}
                    Err(error) => return Err(format!("reading a range that a client holds failed: {error}")),
                }
            }
        }
        Ok(())
    }
}

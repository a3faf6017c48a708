//! Checks one segment by reading all of it, and compares it with its neighbours, its indexes, `segment-checkpoint` and
//! the leader epochs.

use std::path::{Path, PathBuf};

use tidegate_types::{BatchHeader, LeaderEpoch, Offset, StoredBatch, limits};

use super::abort_index::TransactionCheck;
use super::finding::{Finding, Kind};
use super::index_entries::{Entries, IndexError, read_index};
use crate::Error;
use crate::files::leader_epochs::LeaderEpochs;
use crate::io::{File, Io, read_exact_at};
use crate::segment::batch_scan::{Damage, check_next, scan, written_behind};
use crate::segment::index::{IndexEntry, OffsetIndex};
use crate::segment::manifest::ManifestEntry;
use crate::segment::time_index::{TimeEntry, TimeIndex};
use crate::transactions::OpenTransaction;

/// The facts from checkpoints and neighbouring segments against which a segment is verified.
#[derive(Debug, Clone, Copy)]
pub(super) struct SegmentExpectation<'a> {
    pub(super) base: Offset,
    pub(super) path: &'a Path,
    /// The first offset of the next segment; `None` for the last one.
    pub(super) next: Option<Offset>,
    pub(super) known: Option<&'a ManifestEntry>,
    /// Whether offsets may be missing, because the log was compacted.
    pub(super) may_have_gaps: bool,
    /// The offset below which all of the log's records are known to have been synced to disk.
    pub(super) synced: Offset,
    /// Whether the index files with this base offset belong to this segment. False for a compacted segment that does
    /// not have its final `.log` name yet, because the index files still describe the segment that it replaces.
    pub(super) has_indexes: bool,
    /// The log start offset of the segment's partition.
    pub(super) start: Offset,
    pub(super) epochs: Option<&'a LeaderEpochs>,
    /// Whether recovery would scan the whole segment, even if `segment-checkpoint` lists it as synced.
    pub(super) is_read: bool,
}

/// The result of checking a segment.
#[derive(Debug, Clone)]
pub(super) struct SegmentCheck {
    pub(super) base: Offset,
    pub(super) path: PathBuf,
    pub(super) length: u64,
    /// The valid part of the segment, up to the first damage.
    pub(super) valid: ValidPart,
    /// The damage that follows the valid part.
    pub(super) damage: Option<Damage>,
    /// If the segment has valid batches after its damaged part, the offset after the last of them.
    pub(super) valid_after_damage: Option<Offset>,
    /// A position where offsets are missing although the log was not compacted.
    pub(super) gap: Option<OffsetGap>,
    /// Whether the segment has offset gaps, whether from compaction or from damage.
    pub(super) has_gaps: bool,
    pub(super) indexes: Indexes,
    /// Whether the segment matches its entry in `segment-checkpoint`; `None` if it has no entry.
    pub(super) matches_manifest: Option<bool>,
    /// Whether the index files match the checksums stored in `segment-checkpoint`.
    pub(super) indexes_match: bool,
    /// The number of leading bytes that recovery does not scan, because `segment-checkpoint` lists them as synced.
    pub(super) unread_bytes: u64,
    /// The leader epochs in the batches, each with its first offset; `None` if they do not ascend, or if there are more
    /// than `EPOCHS_MAX`.
    pub(super) epochs: Option<Vec<(LeaderEpoch, Offset)>>,
    /// The transactions that are open after the last valid batch.
    pub(super) open: Vec<OpenTransaction>,
    pub(super) findings: Vec<Finding>,
}

/// The leading part of a segment that consists of valid batches.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValidPart {
    pub(super) bytes: u64,
    /// The offset after the last valid batch.
    pub(super) end: Offset,
    pub(super) batches: u64,
    /// The number of records, without those below the log start.
    pub(super) records: u64,
    pub(super) max_timestamp: i64,
    /// The largest timestamp so far and the first batch that has it. Time index entries are compared with this value.
    pub(super) latest: Option<TimeEntry>,
}

/// The state of `.index` and `.timeindex`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Indexes {
    /// Neither file exists.
    Absent,
    Good,
    /// At least one of the two index files is missing or does not match the segment.
    Bad,
}

/// An offset gap: a batch that starts later than the previous batch ends.
#[derive(Debug, Clone)]
pub(super) struct OffsetGap {
    /// The part of the segment before the gap.
    pub(super) before: ValidPart,
    pub(super) reason: String,
}

impl SegmentCheck {
    /// Whether recovery would scan the damaged part of the segment, and therefore notice the damage.
    pub(super) fn is_damage_read(&self) -> bool {
        self.damage.is_some() && self.valid.bytes >= self.unread_bytes
    }
}

/// At most this many findings about one segment are listed.
const FINDINGS_MAX: usize = 20;
/// A segment with more leader epochs than this is treated as damaged.
const EPOCHS_MAX: usize = 65_536;

/// Reads a segment and checks it.
///
/// # Errors
/// [`Error::Io`].
pub(super) fn check_segment(
    io: &dyn Io,
    expected: SegmentExpectation<'_>,
    transactions: &mut TransactionCheck,
) -> Result<SegmentCheck, Error> {
    let path = expected.path;
    let file = io.open(path).map_err(Error::io("open", path))?;
    let length = file.len().map_err(Error::io("read the length of", path))?;
    let mut segment = SegmentScan::new(io, expected)?;
    let mut visit = |position, batch: &StoredBatch| segment.batch(position, batch).map(|()| transactions.note(batch));
    let damage = match scan(file.as_ref(), 0, &mut visit) {
        // Report a read error as damage instead of failing the check.
        Err(error) => Some(format!("the file cannot be read: {error}")),
        Ok(damage) => damage,
    };
    let stop = segment.find_damage(damage);
    let stop = stop.map(|reason| {
        let rest = length.saturating_sub(segment.valid.bytes);
        Damage { bytes: written_behind(file.as_ref(), segment.valid.bytes).unwrap_or(rest), reason }
    });
    let behind =
        stop.as_ref().and_then(|_| valid_end_after(file.as_ref(), segment.valid.bytes, length, segment.valid.end));
    let check = segment.finish(length, stop, behind, has_header(file.as_ref(), 0));
    Ok(SegmentCheck { open: transactions.open(), ..check })
}

struct SegmentScan<'a> {
    expected: SegmentExpectation<'a>,
    valid: ValidPart,
    /// The first offset gap found in the segment.
    first_jump: Option<OffsetGap>,
    last_jump: Option<OffsetGap>,
    index: Entries<IndexEntry>,
    times: Entries<TimeEntry>,
    indexes_match: bool,
    is_manifest_end_seen: bool,
    epochs: Option<Vec<(LeaderEpoch, Offset)>>,
    /// Whether a wrong leader epoch has already been reported for this segment.
    epoch_reported: bool,
    findings: Vec<Finding>,
}

impl<'a> SegmentScan<'a> {
    fn new(io: &dyn Io, expected: SegmentExpectation<'a>) -> Result<Self, Error> {
        let mut index = Entries::default();
        let mut times = Entries::default();
        let mut indexes_match = false;
        if expected.has_indexes {
            let bytes = read_index(io, expected.path, "index")?;
            let time_bytes = read_index(io, expected.path, "timeindex")?;
            indexes_match = expected.known.is_some_and(|known| {
                bytes.as_deref().map(crc32c::crc32c) == Some(known.sums.index)
                    && time_bytes.as_deref().map(crc32c::crc32c) == Some(known.sums.times)
            });
            index = Entries::new(bytes.as_deref(), IndexEntry::BYTES, |bytes| {
                OffsetIndex::from_bytes(bytes).map(OffsetIndex::into_entries)
            });
            times = Entries::new(time_bytes.as_deref(), TimeEntry::BYTES, |bytes| {
                TimeIndex::from_bytes(bytes).map(TimeIndex::into_entries)
            });
        }
        let valid =
            ValidPart { bytes: 0, end: expected.base, batches: 0, records: 0, max_timestamp: i64::MIN, latest: None };
        let mut segment = Self {
            expected,
            valid,
            first_jump: None,
            last_jump: None,
            index,
            times,
            indexes_match,
            is_manifest_end_seen: false,
            epochs: Some(Vec::new()),
            epoch_reported: false,
            findings: Vec::new(),
        };
        segment.compare_manifest();
        Ok(segment)
    }

    /// Verifies the segment's next batch. After an error, this batch and everything after it count as damaged.
    fn batch(&mut self, position: u64, batch: &StoredBatch) -> Result<(), String> {
        let header = &batch.header;
        let first = header.first_offset();
        let last = header.last_offset();
        let before = self.valid;
        let jump = self.last_jump.take();
        if let Err(reason) = check_next(header, before.end, false) {
            // Only sealed segments are compacted, but the last segment may be a sealed one if later segments are lost.
            let may_jump = match self.expected.next {
                Some(next) => last < next,
                None => self.expected.may_have_gaps && last < self.expected.synced,
            };
            if first <= before.end {
                // No CRC covers offsets. If the previous batch followed a gap, then that batch has the wrong offset.
                let Some(jump) = jump else { return Err(reason) };
                self.valid = jump.before;
                return Err(jump.reason);
            }
            if !may_jump {
                return Err(reason);
            }
            self.first_jump.get_or_insert_with(|| OffsetGap { before, reason: reason.clone() });
            self.last_jump = Some(OffsetGap { before, reason });
        }
        self.records(position, batch);
        self.epoch(position, header);
        let relative = u32::try_from(last.since(self.expected.base)).unwrap_or(u32::MAX);
        self.valid.bytes = position + header.total_bytes() as u64;
        self.valid.end = last.next();
        self.valid.batches += 1;
        self.valid.max_timestamp = self.valid.max_timestamp.max(header.max_timestamp);
        if header.record_count > 0 && self.valid.latest.is_none_or(|latest| latest.timestamp < header.max_timestamp) {
            self.valid.latest = Some(TimeEntry { timestamp: header.max_timestamp, relative });
        }
        self.index_entries(position, relative);
        self.compare_manifest();
        Ok(())
    }

    fn records(&mut self, position: u64, batch: &StoredBatch) {
        let start = self.expected.start;
        let walked = batch
            .records()
            .and_then(|records| records.iter().map(|record| record.map(|r| r.offset)).collect::<Result<Vec<_>, _>>());
        match walked {
            Ok(offsets) => self.valid.records += offsets.iter().filter(|offset| **offset >= start).count() as u64,
            Err(error) => self.find(Kind::Record, self.expected.path.to_owned(), position, error.to_string()),
        }
    }

    /// Compares the leader epoch of a batch with the previous ones and with `leader-epoch-checkpoint`.
    fn epoch(&mut self, position: u64, header: &BatchHeader) {
        let epoch = header.leader_epoch;
        let path = self.expected.path.to_owned();
        if let Some(seen) = &mut self.epochs {
            let last = seen.last().map_or(-1, |(last, _)| last.get());
            if epoch < last || epoch < 0 || seen.len() >= EPOCHS_MAX {
                self.epochs = None;
            } else if epoch > last {
                seen.push((LeaderEpoch::new(epoch), header.first_offset()));
            }
        }
        let (Some(epochs), false) =
            (self.expected.epochs, self.epoch_reported || header.last_offset() < self.expected.start)
        else {
            return;
        };
        for offset in [header.first_offset().max(self.expected.start), header.last_offset()] {
            let noted = epochs.at(offset);
            if noted.map(LeaderEpoch::get) != Some(epoch) {
                let noted = noted.map_or_else(|| "nothing".to_owned(), |noted| noted.to_string());
                let reason = format!(
                    "the batch has leader epoch {epoch}, but leader-epoch-checkpoint has {noted} for offset {offset}"
                );
                self.find(Kind::LeaderEpoch, path, position, reason);
                self.epoch_reported = true;
                return;
            }
        }
    }

    /// Compares index entries with the batch at `position`, which ends with the relative offset `relative`.
    fn index_entries(&mut self, position: u64, relative: u32) {
        while let Some(entry) = self.index.next().filter(|entry| u64::from(entry.position) <= position) {
            if u64::from(entry.position) < position || entry.relative != relative {
                let what = if u64::from(entry.position) < position {
                    "no batch begins"
                } else {
                    "the batch ends with another offset"
                };
                self.index.deny(format!(
                    "the index entry for offset {} points to byte {}, where {what}",
                    self.absolute(entry.relative),
                    entry.position
                ));
                break;
            }
            self.index.pass();
        }
        while let Some(entry) = self.times.next().filter(|entry| entry.relative <= relative) {
            if Some(entry) != self.valid.latest {
                let time = entry.timestamp;
                let offset = self.absolute(entry.relative);
                self.times.deny(format!(
                    "the time index entry (timestamp {time}, offset {offset}) does not match the segment"
                ));
                break;
            }
            self.times.pass();
        }
    }

    fn absolute(&self, relative: u32) -> u64 {
        self.expected.base.get() + u64::from(relative)
    }

    /// Checks the segment's entry in `segment-checkpoint` against the batches. The entry describes only the synced part
    /// of the segment, so the check runs when the scan reaches the end of that part.
    fn compare_manifest(&mut self) {
        let at = |known: &ManifestEntry| {
            known.bytes == self.valid.bytes
                && known.end == self.valid.end
                && known.max_timestamp == self.valid.max_timestamp
        };
        self.is_manifest_end_seen |= self.expected.known.is_some_and(at);
    }

    fn find(&mut self, kind: Kind, path: PathBuf, position: u64, reason: String) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(Finding::damage(kind, path, position, reason));
        }
    }

    /// Returns a description of the segment's first corruption, if any. This is normally `damage`, the error that
    /// stopped the scan. In a log that was never compacted, the first jump in the segment's offsets is reported
    /// instead, provided that the scan found damage or the segment does not end where the next one begins.
    fn find_damage(&mut self, damage: Option<String>) -> Option<String> {
        let fits = self.expected.next.is_none_or(|next| self.valid.end == next);
        let is_damage = !self.expected.may_have_gaps && (damage.is_some() || !fits);
        if let Some(jump) = self.first_jump.take_if(|_| is_damage) {
            self.valid = jump.before;
            return Some(jump.reason);
        }
        damage
    }

    fn finish(mut self, length: u64, damage: Option<Damage>, behind: Option<Offset>, has_head: bool) -> SegmentCheck {
        let SegmentExpectation { base, path, next, known, may_have_gaps, has_indexes, is_read, .. } = self.expected;
        let is_whole = damage.is_none();
        let indexes = self.index_findings(is_whole);
        let matches_manifest = known.map(|_| self.is_manifest_end_seen);
        let unread_bytes = known.map_or(0, |known| match next {
            _ if is_read => 0,
            Some(next)
                if known.end == next && known.bytes == length && self.index.is_there() && self.times.is_there() =>
            {
                u64::MAX
            }
            // Recovery reads the last segment's first header, or the whole segment if an index is lost.
            None if self.indexes_match && known.bytes <= length && has_head => known.bytes,
            _ => 0,
        });
        let has_gaps = self.first_jump.is_some();
        let gap = self.first_jump.take().filter(|_| is_whole && !may_have_gaps);
        SegmentCheck {
            base,
            path: path.to_owned(),
            length,
            valid: self.valid,
            damage,
            valid_after_damage: behind,
            gap,
            has_gaps,
            indexes: if has_indexes { indexes } else { Indexes::Good },
            matches_manifest,
            indexes_match: self.indexes_match || !has_indexes,
            unread_bytes,
            epochs: self.epochs,
            open: Vec::new(),
            findings: self.findings,
        }
    }

    /// Reports problems in the segment's index files. Entries that point past damage in the segment cannot be checked.
    fn index_findings(&mut self, is_whole: bool) -> Indexes {
        if !self.expected.has_indexes {
            return Indexes::Good;
        }
        let end = self.valid.end;
        let bytes = self.valid.bytes;
        if is_whole && self.index.next().is_some() {
            self.index.deny(format!("an index entry points beyond the segment's {bytes} bytes"));
        }
        if is_whole && self.times.next().is_some() {
            self.times.deny(format!("an index entry has an offset beyond the segment's end at {end}"));
        }
        // The last segment has indexes only if its manifest entry says so.
        let is_wanted = self.expected.next.is_some() || self.expected.known.is_some_and(ManifestEntry::has_indexes);
        let sums = self.expected.known.filter(|known| known.has_indexes() && !self.indexes_match);
        let mut state = Indexes::Good;
        let states = [("index", Kind::Index, self.index.state()), ("timeindex", Kind::TimeIndex, self.times.state())];
        if states.iter().all(|(_, _, state)| *state == Some(IndexError::Missing)) && !is_wanted {
            return Indexes::Absent;
        }
        let mut is_reported = false;
        for (suffix, kind, state_of) in states {
            let Some(wrong) = state_of else { continue };
            state = Indexes::Bad;
            is_reported = true;
            self.findings.push(Finding::note(
                kind,
                self.expected.path.with_extension(suffix),
                wrong.position(),
                again(&wrong.reason()),
            ));
        }
        if !is_reported && sums.is_some() {
            state = Indexes::Bad;
            let reason = "the index checksums do not match segment-checkpoint";
            self.findings.push(Finding::note(
                Kind::Index,
                self.expected.path.with_extension("index"),
                0,
                again(reason),
            ));
        }
        state
    }
}

fn again(reason: &str) -> String {
    format!("{reason}; it will be rebuilt from the log")
}

/// Whether a batch header starts at byte `at` of the file.
fn has_header(file: &dyn File, at: u64) -> bool {
    header_at(file, at).is_some()
}

fn header_at(file: &dyn File, at: u64) -> Option<BatchHeader> {
    let mut head = [0; limits::BATCH_HEADER_BYTES];
    read_exact_at(file, &mut head, at).ok()?;
    BatchHeader::parse(&head).ok()
}

/// Looks for valid batches after the damaged batch at `position`, and returns their end offset. This works only if the
/// damaged batch's length is readable.
fn valid_end_after(file: &dyn File, position: u64, length: u64, end: Offset) -> Option<Offset> {
    let mut at = position;
    let mut known = None;
    let mut is_first = true;
    while at < length {
        let Some(header) = header_at(file, at).filter(|header| at + header.total_bytes() as u64 <= length) else {
            break;
        };
        let mut bytes = vec![0; header.total_bytes()];
        if read_exact_at(file, &mut bytes, at).is_err() {
            break;
        }
        let is_good = StoredBatch::parse(&bytes.into()).is_ok_and(|batch| batch.verify().is_ok());
        if is_good && header.first_offset() >= end {
            known = Some(header.last_offset().next());
        } else if !is_first {
            break;
        }
        at += header.total_bytes() as u64;
        is_first = false;
    }
    known
}

//! Decodes segments, indexes and checkpoints entry by entry, for `tidegate log dump`.

use std::path::Path;
use std::time::Duration;

use tidegate_types::{Moment, Offset, StoredBatch, Timestamp, TopicId, TopicPartition};

use super::abort_index;
use super::finding::{Finding, Kind};
use super::small_file::{SmallFile, read};
use crate::Error;
use crate::files::checkpoint::{self, FIRST_DIRTY, HIGH_WATERMARK, LOG_START, RECOVERY_POINT};
use crate::files::directory_identity::read_identity;
use crate::files::leader_epochs::{self, LeaderEpochs};
use crate::files::partition_metadata::parse_topic_id;
use crate::files::segment_files::{parse_any_file_name, parse_file_name_of};
use crate::io::Io;
use crate::journal::checkpoint::Checkpoint;
use crate::journal::{self, files::read_frames};
use crate::producer_state::{
    IdempotencyConfig, IdempotencyEntry, ProducerEntry, ProducerState, kafka_snapshot, state_file,
};
use crate::segment::batch_scan::scan;
use crate::segment::index::{IndexEntry, OffsetIndex};
use crate::segment::manifest;
use crate::segment::time_index::TimeIndex;
use crate::transactions::{AbortedTransaction, OpenTransaction};

/// Passes every batch of a `.log` file and its position to `show`. Returns the damage after the last valid batch, if
/// there is any.
///
/// # Errors
/// [`Error::Io`].
pub fn dump(
    io: &dyn Io,
    path: &Path,
    show: &mut dyn FnMut(u64, &StoredBatch) -> Result<(), String>,
) -> Result<Option<Finding>, Error> {
    let file = io.open(path).map_err(Error::io("open", path))?;
    let mut end = 0;
    let mut counted = |position, batch: &StoredBatch| {
        show(position, batch)?;
        end = position + batch.bytes().len() as u64;
        Ok(())
    };
    let damage = scan(file.as_ref(), 0, &mut counted).map_err(Error::io("read", path))?;
    Ok(damage.map(|reason| Finding::damage(Kind::Batch, path, end, reason)))
}

/// One decoded entry of an index, checkpoint or other auxiliary file, as `tidegate log dump` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DumpEntry {
    /// In `.index`: the batch that ends with `offset` begins at `position`.
    Index {
        /// The last offset of the batch.
        offset: u64,
        /// The position of the batch in the `.log` file.
        position: u32,
    },
    /// An entry of `.timeindex`: `timestamp` is the largest timestamp in the segment up to and including `offset`.
    TimeIndex {
        /// The largest record timestamp so far, in ms since 1970-01-01 UTC.
        timestamp: i64,
        /// The last offset of the first batch with this timestamp.
        offset: u64,
    },
    /// In `.txnindex`: an aborted transaction.
    Aborted(AbortedTransaction),
    /// An entry of `.idempotency` (the producer state file): a transaction that has no commit or abort marker yet.
    Open(OpenTransaction),
    /// An entry of `segment-checkpoint`, which describes the part of a segment that is known to be synced to disk.
    Segment {
        /// The segment's first offset.
        base: Offset,
        /// The offset after the segment's last batch.
        end: Offset,
        /// The size of the segment's synced part, in bytes.
        bytes: u64,
        /// The largest record timestamp in the segment; `None` if the segment is empty.
        max_timestamp: Option<i64>,
        /// CRC-32C of the segment's `.index`.
        index_crc: u32,
        /// CRC-32C of the segment's `.timeindex`.
        time_index_crc: u32,
        /// The time of the last append to the segment, in ms since 1970-01-01 UTC; `None` if the segment is empty or
        /// the checkpoint has format version 0.
        last_arrival: Option<i64>,
    },
    /// In `leader-epoch-checkpoint`: the start of a leader epoch.
    Epoch {
        epoch: i32,
        /// The epoch's first offset.
        start: Offset,
    },
    /// In `.snapshot` and `.idempotency`: the last batch of a producer.
    Producer {
        producer_id: i64,
        /// The producer's epoch.
        epoch: i16,
        /// The sequence of the last record.
        last_sequence: i32,
        /// The offset of the last record.
        last_offset: Offset,
    },
    /// An entry of `.idempotency` (the producer state file): an idempotency key and the offset of the records sent with
    /// it.
    Key(IdempotencyEntry),
    /// In `partition.metadata`: the topic id.
    Partition {
        /// The id of the partition's topic.
        topic: TopicId,
    },
    /// In an offset checkpoint: one partition's offset.
    Offset { tp: TopicPartition, offset: Offset },
    /// An entry of the journal (write-ahead log): consecutive batches of one log, which recovery would replay.
    JournalGroup {
        /// The sequence number of the frame (one write to the journal) that contains these batches.
        frame: u64,
        /// The log, segment and position that the batches belong to.
        entry: journal::Entry,
        /// Whether these batches match the CRC that the journal stores for them.
        is_whole: bool,
    },
    /// In `meta.properties`: one property.
    Property { key: String, value: String },
}

/// Whether, judging by its name, `path` is something that [`show`] can decode: an index, a checkpoint, another
/// auxiliary file, or the directory of the journal (write-ahead log).
pub fn is_small_file(path: &Path) -> bool {
    format_of(path).is_some() || path.ends_with(journal::DIRECTORY)
}

/// Decodes the journal (write-ahead log) for `tidegate log dump`, and passes each entry to a callback.
fn show_journal<E>(
    io: &dyn Io,
    path: &Path,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
) -> Result<Result<Option<Finding>, E>, Error> {
    let checkpoint =
        Checkpoint::read(io, path)?.ok_or_else(|| Error::io("read", path)(std::io::ErrorKind::NotFound.into()))?;
    let mut shown = Ok(());
    let lost = read_frames(io, path, &checkpoint, &mut |frame| {
        for group in frame.groups.iter().filter(|group| checkpoint.counts(group.entry.log, frame.number)) {
            if shown.is_ok() {
                shown = visit(&DumpEntry::JournalGroup {
                    frame: frame.number,
                    entry: group.entry,
                    is_whole: group.is_whole(),
                });
            }
        }
    })?;
    Ok(shown.map(|()| match lost.into_iter().next() {
        Some(Error::Corrupt { path, position, reason }) => Some(Finding::damage(Kind::Journal, path, position, reason)),
        _ => None,
    }))
}

enum Format {
    Index,
    TimeIndex,
    Aborted,
    Segments,
    Epochs,
    Snapshot,
    Kept,
    Partition,
    Offsets,
    Properties,
}

fn format_of(path: &Path) -> Option<Format> {
    match path.file_name()?.to_str()? {
        manifest::FILE => Some(Format::Segments),
        leader_epochs::FILE => Some(Format::Epochs),
        "partition.metadata" => Some(Format::Partition),
        RECOVERY_POINT | HIGH_WATERMARK | LOG_START | FIRST_DIRTY => Some(Format::Offsets),
        "meta.properties" => Some(Format::Properties),
        name if parse_file_name_of(name, kafka_snapshot::SUFFIX).is_some() => Some(Format::Snapshot),
        name if parse_file_name_of(name, state_file::SUFFIX).is_some() => Some(Format::Kept),
        name if name.ends_with(".timeindex") => Some(Format::TimeIndex),
        name if name.ends_with(".txnindex") => Some(Format::Aborted),
        name if name.ends_with(".index") => Some(Format::Index),
        _ => None,
    }
}

/// Passes the entries of an index, a checkpoint or another small file of at most 64 MiB to `visit`. Returns the damage,
/// if there is any; the entries of a damaged index are shown as well. An error of `visit` ends the iteration.
///
/// # Errors
/// [`Error::Io`], including when the file does not exist.
pub fn show<E>(
    io: &dyn Io,
    path: &Path,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
) -> Result<Result<Option<Finding>, E>, Error> {
    if path.ends_with(journal::DIRECTORY) {
        return show_journal(io, path, visit);
    }
    io.length(path).map_err(Error::io("read the length of", path))?;
    let base = path.file_name().and_then(|name| parse_any_file_name(name.to_str()?)).map_or(0, Offset::get);
    match format_of(path) {
        Some(Format::Index) => entries(
            io,
            path,
            Kind::Index,
            visit,
            |bytes| OffsetIndex::from_bytes(bytes).is_some(),
            |entry| {
                let [a, b, c, d, e, f, g, h] = *entry;
                let IndexEntry { relative, position } = IndexEntry {
                    relative: u32::from_be_bytes([a, b, c, d]),
                    position: u32::from_be_bytes([e, f, g, h]),
                };
                DumpEntry::Index { offset: base + u64::from(relative), position }
            },
        ),
        Some(Format::TimeIndex) => entries(
            io,
            path,
            Kind::TimeIndex,
            visit,
            |bytes| TimeIndex::from_bytes(bytes).is_some(),
            |entry| {
                let [a, b, c, d, e, f, g, h, i, j, k, l] = *entry;
                let timestamp = i64::from_be_bytes([a, b, c, d, e, f, g, h]);
                DumpEntry::TimeIndex { timestamp, offset: base + u64::from(u32::from_be_bytes([i, j, k, l])) }
            },
        ),
        Some(Format::Aborted) => aborts(io, path, visit),
        Some(Format::Segments) => all(io, path, Kind::SegmentCheckpoint, visit, manifest::parse, |known| {
            known.iter().map(segment_entry).collect()
        }),
        Some(Format::Epochs) => all(io, path, Kind::LeaderEpoch, visit, LeaderEpochs::parse, |known| {
            known
                .entries()
                .iter()
                .map(|(epoch, start)| DumpEntry::Epoch { epoch: epoch.get(), start: *start })
                .collect()
        }),
        Some(Format::Snapshot) => all(io, path, Kind::Producers, visit, kafka_snapshot::decode, |producers| {
            producers.iter().filter_map(|(id, known)| last_of(*id, known)).collect()
        }),
        Some(Format::Kept) => all(io, path, Kind::Producers, visit, decode_kept, kept_entries),
        Some(Format::Partition) => all(io, path, Kind::PartitionMetadata, visit, parse_topic_id, |topic| {
            vec![DumpEntry::Partition { topic: *topic }]
        }),
        Some(Format::Offsets) => all(io, path, Kind::OffsetCheckpoint, visit, checkpoint::parse, |offsets| {
            offsets.iter().map(|(tp, offset)| DumpEntry::Offset { tp: tp.clone(), offset: *offset }).collect()
        }),
        Some(Format::Properties) | None => properties(io, path, visit),
    }
}

fn aborts<E>(
    io: &dyn Io,
    path: &Path,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
) -> Result<Result<Option<Finding>, E>, Error> {
    Ok(match abort_index::read(io, path)?.value() {
        Some(entries) => entries.iter().try_for_each(|entry| visit(&DumpEntry::Aborted(*entry))).map(|()| None),
        None => Ok(Some(Finding::damage(Kind::TransactionIndex, path, 0, "an entry is cut short or malformed"))),
    })
}

fn kept_entries(kept: &ProducerState) -> Vec<DumpEntry> {
    let mut entries: Vec<_> = kept.producers().filter_map(|(id, known)| last_of(id, known)).collect();
    entries.extend(kept.transactions.read().all_open().map(DumpEntry::Open));
    entries.extend(kept.all_keys().into_iter().map(DumpEntry::Key));
    entries
}

fn segment_entry(known: &manifest::ManifestEntry) -> DumpEntry {
    DumpEntry::Segment {
        base: known.base,
        end: known.end,
        bytes: known.bytes,
        max_timestamp: Some(known.max_timestamp).filter(|time| *time > i64::MIN),
        index_crc: known.sums.index,
        time_index_crc: known.sums.times,
        last_arrival: Some(known.arrivals.last).filter(|time| *time > i64::MIN),
    }
}

fn last_of(producer_id: i64, known: &ProducerEntry) -> Option<DumpEntry> {
    let (last_sequence, last_offset) = known.last_record()?;
    Some(DumpEntry::Producer { producer_id, epoch: known.epoch, last_sequence, last_offset })
}

/// Decodes a producer state file (`.idempotency`), including the producers and idempotency keys that have expired.
pub(super) fn decode_kept(bytes: &[u8]) -> Option<ProducerState> {
    let at_last = Moment { wall: Timestamp::from_millis(i64::MAX), monotonic: Duration::MAX };
    state_file::decode(bytes, IdempotencyConfig { window_ms: i64::MAX, entries_max: usize::MAX }, at_last)
}

/// Passes the entries of an index file to `visit`, even if the file is damaged.
fn entries<const N: usize, E>(
    io: &dyn Io,
    path: &Path,
    kind: Kind,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
    rises: impl Fn(&[u8]) -> bool,
    shown: impl Fn(&[u8; N]) -> DumpEntry,
) -> Result<Result<Option<Finding>, E>, Error> {
    let bytes = match read(io, path, |bytes| Some(bytes.to_vec()))? {
        SmallFile::Valid(bytes) => bytes,
        SmallFile::Absent | SmallFile::Damaged => {
            return Ok(Ok(Some(Finding::damage(kind, path, 0, "the file is too large to be an index"))));
        }
    };
    let (entries, rest) = bytes.as_chunks::<N>();
    for entry in entries {
        if let Err(stop) = visit(&shown(entry)) {
            return Ok(Err(stop));
        }
    }
    let whole = (bytes.len() - rest.len()) as u64;
    if !rest.is_empty() {
        return Ok(Ok(Some(Finding::damage(
            kind,
            path,
            whole,
            format!("the last index entry is incomplete: {} bytes are left, and an entry has {N}", rest.len()),
        ))));
    }
    Ok(Ok((!rises(&bytes)).then(|| Finding::damage(kind, path, 0, "entries are out of order"))))
}

/// Passes the entries of a file to `visit`, unless it is damaged.
fn all<T, E>(
    io: &dyn Io,
    path: &Path,
    kind: Kind,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
    parse: impl Fn(&[u8]) -> Option<T>,
    shown: impl Fn(&T) -> Vec<DumpEntry>,
) -> Result<Result<Option<Finding>, E>, Error> {
    match read(io, path, parse)? {
        SmallFile::Valid(says) => Ok(shown(&says).iter().try_for_each(visit).map(|()| None)),
        SmallFile::Absent | SmallFile::Damaged => {
            Ok(Ok(Some(Finding::damage(kind, path, 0, "the file is damaged and cannot be parsed"))))
        }
    }
}

fn properties<E>(
    io: &dyn Io,
    path: &Path,
    visit: &mut dyn FnMut(&DumpEntry) -> Result<(), E>,
) -> Result<Result<Option<Finding>, E>, Error> {
    let lines = |bytes: &[u8]| {
        let pair = |line: &str| {
            line.split_once('=')
                .map(|(key, value)| DumpEntry::Property { key: key.to_owned(), value: value.to_owned() })
        };
        Some(String::from_utf8_lossy(bytes).lines().filter_map(pair).collect::<Vec<_>>())
    };
    let shown = match read(io, path, lines)? {
        SmallFile::Valid(lines) => lines,
        SmallFile::Absent | SmallFile::Damaged => Vec::new(),
    };
    if let Err(stop) = shown.iter().try_for_each(visit) {
        return Ok(Err(stop));
    }
    let finding = |reason: String| Ok(Ok(Some(Finding::damage(Kind::MetaProperties, path, 0, reason))));
    match read_identity(io, path.parent().unwrap_or(Path::new("."))) {
        Ok(_) => Ok(Ok(None)),
        Err(Error::Corrupt { reason, .. } | Error::Directory { reason, .. }) => finding(reason),
        Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::InvalidData => {
            finding(source.to_string())
        }
        Err(error) => Err(error),
    }
}

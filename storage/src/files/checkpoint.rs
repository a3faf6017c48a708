//! Reads and writes offset checkpoints: text files in the data directory that store one offset for each partition. The
//! format is Kafka's: a line with the version, a line with the number of entries, then one entry per line. Each write
//! replaces the file atomically.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tidegate_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use crate::Error;
use crate::io::{Io, read_small, write_atomically};

/// The name of the checkpoint file that stores each partition's recovery point, the offset below which all records are
/// synced.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";

/// The name of the checkpoint file that stores each partition's high watermark.
pub const HIGH_WATERMARK: &str = "replication-offset-checkpoint";

/// The name of the checkpoint file that stores each partition's log start offset.
pub const LOG_START: &str = "log-start-offset-checkpoint";

/// The topic name under which an offset checkpoint file stores its own checksum. That entry comes last, and its offset
/// field holds the CRC-32C of the other entries' lines. Without the checksum, one damaged digit in an offset could make
/// the node delete records.
///
/// A file without this entry is accepted, because other programs may remove it. [`RECOVERY_POINT`] never has a
/// checksum, because its offsets are checked against the logs.
const CHECKSUM: &str = "__checksum";

/// The name of the checkpoint file that stores the offset up to which each partition has been compacted.
pub const FIRST_DIRTY: &str = "cleaner-offset-checkpoint";

/// A checkpoint file that stores one offset for each partition. Each method that changes an offset syncs the file
/// before it returns.
#[derive(Debug)]
pub(crate) struct OffsetCheckpoint {
    io: Arc<dyn Io>,
    path: PathBuf,
    offsets: Mutex<BTreeMap<TopicPartition, Offset>>,
    /// Whether the last write failed, in which case the file may hold either the old or the new entries.
    is_in_doubt: AtomicBool,
}

impl OffsetCheckpoint {
    /// Reads the file. A missing file has no entries.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the file is damaged; [`Error::Io`].
    pub(crate) fn open(io: Arc<dyn Io>, path: PathBuf) -> Result<Self, Error> {
        let offsets = read_offsets(io.as_ref(), &path)?;
        Ok(Self { io, path, offsets: Mutex::new(offsets), is_in_doubt: AtomicBool::new(false) })
    }

    /// Reads a checkpoint whose entries can safely be lost. A damaged file is treated as empty.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn open_or_begin(io: Arc<dyn Io>, path: PathBuf) -> Result<Self, Error> {
        match Self::open(Arc::clone(&io), path) {
            Err(Error::Corrupt { path, .. }) => {
                tracing::warn!(path = %path.display(), "the checkpoint is damaged; a new one replaces it");
                Ok(Self { io, path, offsets: Mutex::default(), is_in_doubt: AtomicBool::new(false) })
            }
            opened => opened,
        }
    }

    /// Reads a checkpoint file. If its checksum is wrong, keeps the listed partitions but resets their offsets to 0.
    /// Use this function for a checkpoint in which an offset that is too low is harmless, but the loss of a partition's
    /// entry is not.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::open`].
    pub(crate) fn open_or_reset(io: Arc<dyn Io>, path: PathBuf) -> Result<Self, Error> {
        let opened = Self::open(Arc::clone(&io), path.clone());
        let Err(Error::Corrupt { .. }) = opened else { return opened };
        let bytes = read_small(io.as_ref(), &path).map_err(Error::io("read", &path))?;
        let Some((mut offsets, _)) = bytes.and_then(|bytes| parse_unchecked(&bytes)) else { return opened };

        tracing::warn!(path = %path.display(), "the checkpoint is damaged; its offsets are reset to 0");
        offsets.values_mut().for_each(|offset| *offset = Offset::ZERO);
        Ok(Self { io, path, offsets: Mutex::new(offsets), is_in_doubt: AtomicBool::new(true) })
    }

    /// Returns the offset saved for a partition, or [`Offset::ZERO`] if there is none.
    pub(crate) fn get(&self, tp: &TopicPartition) -> Offset {
        self.find(tp).unwrap_or(Offset::ZERO)
    }

    /// Returns the offset saved for a partition, if there is one.
    pub(crate) fn find(&self, tp: &TopicPartition) -> Option<Offset> {
        self.offsets.lock().get(tp).copied()
    }

    /// Saves the offsets of the given partitions in the checkpoint file. Other partitions keep their offsets. The
    /// checkpoint is locked while `entries` is iterated.
    ///
    /// # Errors
    /// [`Error::Io`]. The file then holds the old or the new entries; in memory the old ones stay.
    pub(crate) fn set(&self, entries: impl IntoIterator<Item = (TopicPartition, Offset)>) -> Result<(), Error> {
        let mut offsets = self.offsets.lock();
        let mut changed = offsets.clone();
        changed.extend(entries);
        self.replace(&mut offsets, changed)
    }

    /// Creates or raises each partition's entry so that it is at least `least`. Writes nothing if no entry changes.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn raise(&self, partitions: &[TopicPartition], least: Offset) -> Result<(), Error> {
        let mut offsets = self.offsets.lock();
        let lower: Vec<_> =
            partitions.iter().filter(|tp| offsets.get(tp).is_none_or(|offset| *offset < least)).collect();
        if lower.is_empty() {
            return Ok(());
        }

        let mut changed = offsets.clone();
        changed.extend(lower.into_iter().map(|tp| (tp.clone(), least)));
        self.replace(&mut offsets, changed)
    }

    /// Lowers a partition's saved offset to `most`. An offset that is already at or below `most` is left unchanged.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    fn lower(&self, tp: &TopicPartition, most: Offset) -> Result<(), Error> {
        let mut offsets = self.offsets.lock();
        let is_larger = offsets.get(tp).is_some_and(|offset| *offset > most);
        if !is_larger && !self.is_in_doubt.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut changed = offsets.clone();
        changed.entry(tp.clone()).and_modify(|offset| *offset = most.min(*offset));
        self.replace(&mut offsets, changed)
    }

    /// Keeps only the entries of the partitions for which `is_kept` returns true. Writes nothing if no entry is
    /// removed.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn retain(&self, is_kept: impl Fn(&TopicPartition) -> bool) -> Result<(), Error> {
        let mut offsets = self.offsets.lock();
        let kept: BTreeMap<_, _> =
            offsets.iter().filter(|(tp, _)| is_kept(tp)).map(|(tp, offset)| (tp.clone(), *offset)).collect();
        // After a failed write the file may have entries that are not in memory.
        if kept.len() < offsets.len() || self.is_in_doubt.load(Ordering::Relaxed) {
            self.replace(&mut offsets, kept)?;
        }
        Ok(())
    }

    fn replace(
        &self,
        offsets: &mut BTreeMap<TopicPartition, Offset>,
        by: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), Error> {
        self.is_in_doubt.store(true, Ordering::Relaxed);
        write_offsets(self.io.as_ref(), &self.path, &by)?;
        self.is_in_doubt.store(false, Ordering::Relaxed);
        *offsets = by;
        Ok(())
    }
}

/// The entry of one partition in a checkpoint.
#[derive(Debug, Clone)]
pub(crate) struct CheckpointEntry {
    checkpoint: Arc<OffsetCheckpoint>,
    partition: TopicPartition,
}

impl CheckpointEntry {
    pub(crate) fn new(checkpoint: &Arc<OffsetCheckpoint>, partition: &TopicPartition) -> Self {
        Self { checkpoint: Arc::clone(checkpoint), partition: partition.clone() }
    }

    /// The entry's offset, if there is an entry.
    pub(crate) fn find(&self) -> Option<Offset> {
        self.checkpoint.find(&self.partition)
    }

    /// Like [`CheckpointEntry::find`], but returns `None` instead of waiting if the checkpoint is locked.
    pub(crate) fn try_find(&self) -> Option<Offset> {
        self.checkpoint.offsets.try_lock()?.get(&self.partition).copied()
    }

    /// The entry's offset; [`Offset::ZERO`] if there is no entry.
    pub(crate) fn get(&self) -> Offset {
        self.checkpoint.get(&self.partition)
    }

    /// Saves `offset` as this partition's entry in the checkpoint file.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn set(&self, offset: Offset) -> Result<(), Error> {
        self.checkpoint.set([(self.partition.clone(), offset)])
    }

    /// Adds this partition to the checkpoint file with offset 0. An existing entry is left unchanged.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn create(&self) -> Result<(), Error> {
        self.checkpoint.raise(std::slice::from_ref(&self.partition), Offset::ZERO)
    }

    /// Rewrites the file if the last write failed, so that it matches the entries in memory.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn repeat_failed_write(&self) -> Result<(), Error> {
        self.checkpoint.retain(|_| true)
    }
}

/// The entries of one log in the data directory's checkpoints.
#[derive(Debug, Clone)]
pub(crate) struct LogCheckpoints {
    pub(crate) recovery_point: CheckpointEntry,
    pub(crate) high_watermark: CheckpointEntry,
    pub(crate) log_start: CheckpointEntry,
    /// The log's first uncompacted offset. The entry exists only once the log has been compacted, so the presence of
    /// the entry also indicates that the log's sealed segments may have offset gaps.
    pub(crate) first_dirty: CheckpointEntry,
}

impl LogCheckpoints {
    /// Lowers every entry that is above `end`, the new log end offset.
    ///
    /// # Errors
    /// Same as [`OffsetCheckpoint::set`].
    pub(crate) fn lower(&self, end: Offset) -> Result<(), Error> {
        let entries = [&self.recovery_point, &self.high_watermark, &self.log_start, &self.first_dirty];
        entries.iter().try_for_each(|entry| entry.checkpoint.lower(&entry.partition, end))
    }
}

/// Writes one line for each partition: `<topic> <partition> <offset>`.
///
/// # Errors
/// [`Error::Io`]; the old file then still exists.
pub fn write_offsets(io: &dyn Io, path: &Path, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<(), Error> {
    let mut lines = lines_of(offsets);
    let mut count = offsets.len();
    if !path.ends_with(RECOVERY_POINT) && count > 0 {
        lines += &format!("{CHECKSUM} 0 {}\n", crc32c::crc32c(lines.as_bytes()));
        count += 1;
    }

    let text = format!("0\n{count}\n{lines}");
    write_atomically(io, path, text.as_bytes()).map_err(Error::io("write", path))
}

/// Reads a file that [`write_offsets`] wrote. A missing file has no entries.
///
/// # Errors
/// [`Error::Corrupt`] if the file has another format; [`Error::Io`].
pub fn read_offsets(io: &dyn Io, path: &Path) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
    let Some(bytes) = read_small(io, path).map_err(Error::io("read", path))? else {
        return Ok(BTreeMap::new());
    };
    parse(&bytes).ok_or_else(|| Error::Corrupt {
        path: path.to_owned(),
        position: 0,
        reason: "not a valid offset checkpoint".to_owned(),
    })
}

pub(crate) fn parse(bytes: &[u8]) -> Option<BTreeMap<TopicPartition, Offset>> {
    parse_unchecked(bytes).and_then(|(offsets, is_intact)| is_intact.then_some(offsets))
}

/// Parses a checkpoint file. Returns its entries, and whether they match the file's checksum.
fn parse_unchecked(bytes: &[u8]) -> Option<(BTreeMap<TopicPartition, Offset>, bool)> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    if lines.next()? != "0" {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let mut offsets =
        lines.map(parse_line).collect::<Option<BTreeMap<_, _>>>().filter(|offsets| offsets.len() == count)?;

    let checksums: Vec<_> =
        offsets.extract_if(.., |tp, _| tp.topic.as_str() == CHECKSUM).map(|(_, sum)| sum.get()).collect();
    let is_intact = checksums.iter().all(|sum| *sum == u64::from(crc32c::crc32c(lines_of(&offsets).as_bytes())));
    Some((offsets, is_intact))
}

fn lines_of(offsets: &BTreeMap<TopicPartition, Offset>) -> String {
    offsets.iter().map(|(tp, offset)| format!("{} {} {offset}\n", tp.topic, tp.partition)).collect()
}

fn parse_line(line: &str) -> Option<(TopicPartition, Offset)> {
    let mut words = line.split(' ');
    let topic = TopicName::new(words.next()?).ok()?;
    let partition = PartitionIndex::new(words.next()?.parse().ok()?);
    let offset = Offset::new(words.next()?.parse().ok()?)?;
    words.next().is_none().then_some((TopicPartition { topic, partition }, offset))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{Failure, FaultPlan, Faulty, Operation};

    /// Entries survive writing and reading, in Kafka's format. An incomplete or malformed file is rejected.
    #[test]
    fn entries_survive_writing_and_reading() {
        let disk = Faulty::new();
        let path = Path::new("/data/recovery-point-offset-checkpoint");
        disk.create_dir_all(Path::new("/data")).unwrap();
        assert_eq!(read_offsets(&disk, path).unwrap(), BTreeMap::new());
        let tp = |n| TopicPartition { topic: TopicName::new("a").unwrap(), partition: PartitionIndex::new(n) };
        let offsets = BTreeMap::from([(tp(0), Offset::ZERO), (tp(1), Offset::MAX)]);
        write_offsets(&disk, path, &offsets).unwrap();
        assert_eq!(read_small(&disk, path).unwrap().unwrap(), b"0\n2\na 0 0\na 1 9007199254740991\n");
        assert_eq!(read_offsets(&disk, path).unwrap(), offsets);
        for bad in ["", "1\n0\n", "0\n2\na 0 0\n", "0\n1\na 0 -1\n", "0\n1\na 0 1 2\n", "0\n1\n../a 0 1\n"] {
            assert_eq!(parse(bad.as_bytes()), None, "{bad:?}");
        }
    }

    /// A first dirty offset that is too high would let compaction drop a tombstone but keep the value that it deletes.
    #[test]
    fn a_wrong_digit_is_not_believed() {
        let disk: Arc<dyn Io> = Arc::new(Faulty::new());
        disk.create_dir_all(Path::new("/data")).unwrap();
        let tp = TopicPartition { topic: TopicName::new("a").unwrap(), partition: PartitionIndex::new(0) };
        let damaged = |name: &str| {
            let path = Path::new("/data").join(name);
            write_offsets(disk.as_ref(), &path, &BTreeMap::from([(tp.clone(), Offset::new(17).unwrap())])).unwrap();
            let text = String::from_utf8(read_small(disk.as_ref(), &path).unwrap().unwrap()).unwrap();
            write_atomically(disk.as_ref(), &path, text.replace("a 0 17", "a 0 37").as_bytes()).unwrap();
            path
        };

        assert_eq!(
            OffsetCheckpoint::open_or_reset(Arc::clone(&disk), damaged(FIRST_DIRTY)).unwrap().find(&tp),
            Some(Offset::ZERO)
        );
        assert_eq!(
            OffsetCheckpoint::open_or_begin(Arc::clone(&disk), damaged(HIGH_WATERMARK)).unwrap().find(&tp),
            None
        );
        assert!(OffsetCheckpoint::open(Arc::clone(&disk), damaged(LOG_START)).is_err());
    }

    /// If the write of a new entry fails partway, the entry is still removed with its partition.
    #[test]
    fn an_entry_of_a_failed_write_is_removed() {
        let disk = Faulty::new();
        let path = Path::new("/data/log-start-offset-checkpoint");
        disk.create_dir_all(Path::new("/data")).unwrap();
        let checkpoint = OffsetCheckpoint::open(Arc::new(disk.clone()), path.to_owned()).unwrap();
        let tp = TopicPartition { topic: TopicName::new("a").unwrap(), partition: PartitionIndex::new(0) };
        let failure =
            Failure { on: Some(Operation::SyncDirectory), skip: 0, times: 1, kind: std::io::ErrorKind::Other };
        disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
        checkpoint.set([(tp.clone(), Offset::MAX)]).unwrap_err();
        assert_eq!((checkpoint.find(&tp), read_offsets(&disk, path).unwrap().len()), (None, 1));
        checkpoint.retain(|_| false).unwrap();
        assert_eq!(read_offsets(&disk, path).unwrap(), BTreeMap::new());
        let steps = disk.steps();
        checkpoint.retain(|_| false).unwrap();
        assert_eq!(disk.steps(), steps, "the file is known to have no entry");
    }
}

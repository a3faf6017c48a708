//! The file `journal/checkpoint` records which part of the journal (write-ahead log) recovery must replay. The file is
//! replaced atomically. A frame is one write to the journal, and a group holds the batches of one log in a frame.
//!
//! ```text
//! 0                                                    the version
//! <id> <files> <file bytes> <first file> <first frame> with 0 files the journal is empty
//! <topic id> <partition> <frame>                       for some logs: their groups in earlier frames are void
//! <CRC-32C of the lines above>
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use tidegate_types::{PartitionIndex, TopicId};
use uuid::Uuid;

use super::frame::LogKey;
use super::ring::FILES;
use crate::Error;
use crate::io::{Io, read_small, write_atomically};

/// The file's name in the journal's directory.
pub(crate) const FILE: &str = "checkpoint";

/// The error for a journal (write-ahead log) whose checkpoint file is missing after an unclean shutdown.
pub(crate) fn lost(directory: &Path) -> Error {
    Error::Corrupt {
        path: directory.join(FILE),
        position: 0,
        reason: "the file is lost, and the node was not stopped cleanly".to_owned(),
    }
}

/// The contents of `journal/checkpoint`, which tells recovery which part of the journal (write-ahead log) to replay.
/// The default describes an empty journal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// A random id, generated whenever an empty journal gets its first file. Every frame (journal write) carries the
    /// id, so that frames left by an earlier journal can be ignored.
    pub(crate) id: Uuid,
    /// The number of journal files that may contain data.
    pub(crate) files: usize,
    /// The fixed size of each journal file, in bytes.
    pub(crate) file_bytes: u64,
    /// The index of the journal (write-ahead log) file at which recovery starts to replay.
    pub(crate) first_file: usize,
    /// The sequence number of the oldest frame (journal write) that recovery must replay.
    pub(crate) first_frame: u64,
    /// For each log that was truncated or removed, the sequence number of the first journal write that recovery may
    /// replay into it. Replaying earlier writes would bring back removed records.
    pub(crate) voided: BTreeMap<LogKey, u64>,
}

impl Checkpoint {
    /// Reads the checkpoint. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Io`].
    pub(crate) fn read(io: &dyn Io, directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let Some(bytes) = read_small(io, &path).map_err(Error::io("read", &path))? else { return Ok(None) };
        Self::parse(&bytes).map(Some).ok_or_else(|| Error::Corrupt {
            path,
            position: 0,
            reason: "not a valid journal checkpoint".to_owned(),
        })
    }

    /// Replaces the journal's checkpoint file atomically.
    ///
    /// # Errors
    /// [`Error::Io`]. The file then has the old or the new content.
    pub(crate) fn write(&self, io: &dyn Io, directory: &Path) -> Result<(), Error> {
        let path = directory.join(FILE);
        write_atomically(io, &path, self.to_text().as_bytes()).map_err(Error::io("write", &path))
    }

    /// Whether recovery should replay the batches of `log` in the frame (journal write) with this number. False if the
    /// log was truncated or removed after that frame.
    pub(crate) fn counts(&self, log: LogKey, number: u64) -> bool {
        self.voided.get(&log).is_none_or(|first| number >= *first)
    }

    fn to_text(&self) -> String {
        let mut text =
            format!("0\n{} {} {} {} {}\n", self.id, self.files, self.file_bytes, self.first_file, self.first_frame);
        for (log, frame) in &self.voided {
            let _ = writeln!(text, "{} {} {frame}", log.topic.get(), log.partition);
        }
        format!("{text}{:08x}\n", crc32c::crc32c(text.as_bytes()))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut words = text.strip_prefix("0\n")?.split_ascii_whitespace();
        let mut parsed = Self {
            id: words.next()?.parse().ok()?,
            files: words.next()?.parse().ok().filter(|files| *files <= FILES)?,
            file_bytes: words.next()?.parse().ok()?,
            first_file: words.next()?.parse().ok().filter(|file| *file < FILES)?,
            first_frame: words.next()?.parse().ok()?,
            voided: BTreeMap::new(),
        };
        while let (Some(topic), Some(partition), Some(frame)) = (words.next(), words.next(), words.next()) {
            let log = LogKey {
                topic: TopicId::new(topic.parse().ok()?),
                partition: PartitionIndex::new(partition.parse().ok()?),
            };
            parsed.voided.insert(log, frame.parse().ok()?);
        }
        // Comparing the encoded text also verifies the CRC.
        (parsed.to_text() == text).then_some(parsed)
    }
}

//! The in-memory state of the journal (write-ahead log): whether it accepts writes, and which logs have batches that
//! are durable only in the journal. This module does no I/O.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::frame::LogKey;
use super::ring::Ring;
use crate::Error;
use crate::io::File;

/// The lifecycle state of the journal (write-ahead log), which decides whether it accepts writes.
#[derive(Debug)]
pub(super) enum Phase {
    /// The journal has nothing to replay. It starts to accept writes once its first file has been created.
    Empty,
    Open(OpenJournal),
    /// The journal contains data but accepts no writes, because the data is from an earlier process or must be erased,
    /// or because a write has failed. The journal is emptied once all its batches are synced in their segments.
    Closed,
}

/// The state of the journal (write-ahead log) while it accepts writes.
#[derive(Debug)]
pub(super) struct OpenJournal {
    pub(super) id: Uuid,
    pub(super) ring: Ring,
    pub(super) files: Vec<Arc<dyn File>>,
    /// Whether the latest journal write was rejected for lack of space.
    pub(super) is_full: bool,
    /// The shortest compaction deadline of the records in `files`.
    pub(super) deadline: Option<Duration>,
}

/// A partition log that has batches in the journal (write-ahead log).
#[derive(Debug)]
pub(super) struct JournaledLog {
    /// The log's directory; `None` if it was not found.
    pub(super) directory: Option<PathBuf>,
    /// The sequence number of the oldest journal file with batches that are not yet synced in the log's segment.
    pub(super) unsettled: Option<u64>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) logs: HashMap<LogKey, JournaledLog>,
    /// The write error that closed the journal. The error is kept until journal maintenance reports it.
    pub(super) failure: Option<Error>,
}

impl State {
    pub(super) fn open(&mut self) -> Option<&mut OpenJournal> {
        match &mut self.phase {
            Phase::Open(open) => Some(open),
            Phase::Empty | Phase::Closed => None,
        }
    }

    pub(super) fn is_accepting(&self) -> bool {
        matches!(&self.phase, Phase::Open(open) if !open.is_full)
    }

    pub(super) fn needs_maintenance(&self) -> bool {
        match &self.phase {
            Phase::Empty => false,
            Phase::Open(open) => open.is_full || open.ring.needs_maintenance(),
            Phase::Closed => true,
        }
    }

    /// The sequence number of the oldest journal file with batches that are not yet synced in their segment.
    pub(super) fn needed_file_seq(&self) -> Option<u64> {
        self.logs.values().filter_map(|log| log.unsettled).min()
    }

    /// The logs that must sync their segments now to free journal space, in order.
    pub(super) fn due(&self) -> Vec<LogKey> {
        let before = if let Phase::Open(open) = &self.phase { open.ring.due_before() } else { u64::MAX };
        let mut due: Vec<_> = self
            .logs
            .iter()
            .filter_map(|(key, log)| Some((log.unsettled.filter(|file_seq| *file_seq < before)?, *key)))
            .collect();
        due.sort_unstable();
        due.into_iter().map(|(_, key)| key).collect()
    }

    /// The sequence number of the next frame (journal write), or `u64::MAX` if the journal is not open for writing.
    pub(super) fn next_frame(&self) -> u64 {
        if let Phase::Open(open) = &self.phase { open.ring.next_number() } else { u64::MAX }
    }
}

//! What the journal knows in memory: whether it takes frames, and which logs need which of them. It does no I/O.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use uuid::Uuid;

use super::frame::LogKey;
use super::ring::Ring;
use crate::Error;
use crate::io::File;

/// Whether the journal takes frames.
#[derive(Debug)]
pub(super) enum Phase {
    /// The checkpoint names no frame. The journal opens when it has its first file.
    Empty,
    Open(OpenJournal),
    /// The journal has frames and takes no more: they are those of an earlier process, or a write has failed. It is
    /// emptied when all logs are settled.
    Closed,
}

/// A journal that takes frames.
#[derive(Debug)]
pub(super) struct OpenJournal {
    pub(super) id: Uuid,
    pub(super) ring: Ring,
    pub(super) files: Vec<Arc<dyn File>>,
    /// The last frame has found no room.
    pub(super) is_full: bool,
}

/// A log that has groups in the journal.
#[derive(Debug)]
pub(super) struct JournaledLog {
    /// `None` if no directory was found for it.
    pub(super) directory: Option<PathBuf>,
    /// The turn of its oldest group that is not settled.
    pub(super) unsettled: Option<u64>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) logs: HashMap<LogKey, JournaledLog>,
    /// Why the journal was closed, until this is reported.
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

    /// The oldest turn with a group that is not settled.
    pub(super) fn needed_file_seq(&self) -> Option<u64> {
        self.logs.values().filter_map(|log| log.unsettled).min()
    }

    /// The logs that have to be settled now, in order.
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

    /// The first frame that can have a log's next group. A closed journal gets no more frames.
    pub(super) fn next_frame(&self) -> u64 {
        if let Phase::Open(open) = &self.phase { open.ring.next_number() } else { u64::MAX }
    }
}

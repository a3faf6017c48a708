//! The state of a queue in a backup.
//!
//! Unlike a checkpoint, a snapshot can be imported for some of its sources, into a queue that has others. It comes
//! from a client, so each entry is checked. It has no leases, because their receipts do not outlast a restore.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use tidegate_types::{LeaderEpoch, Offset};

use super::backlog::{Backlog, BacklogEntry};
use super::event::Event;
use super::queue::{Queue, shortened};
use super::scan::Refusal;
use super::state::State;
use super::terms::{Address, End, FifoId, InFlight, Mark, SourceIndex, Stage, Timer};

const VERSION: u8 = 0;
/// The records of one [`Entry::BacklogEntry`].
const ENTRY_RECORDS: usize = 1_024;
/// A part ends with the entry that takes it beyond this size.
const PART_BYTES: usize = 256 << 10;
/// The longest text of a part.
pub const PART_LENGTH_MAX: usize = 2 * PART_BYTES;
/// The ranges of offsets that a queue may have after an import.
const MARKS_MAX: usize = 1 << 18;

/// Backups store the positions of these variants and their fields.
#[derive(Debug, Serialize, Deserialize)]
enum Entry {
    Marked { source: SourceIndex, offsets: Range<Offset>, mark: Mark },
    InFlight { address: Address, in_flight: InFlight },
    Backlog { fifo: FifoId, records: Backlog },
    Delayed(Timer),
}

/// The source that gets the state of a source in a snapshot.
#[derive(Debug, Clone)]
pub struct ImportTarget {
    /// Its index in the queue that imports.
    pub source: SourceIndex,
    /// The offsets that its log has. Open records at other offsets are left out.
    pub offsets: Range<Offset>,
    /// The leader epoch of its log.
    pub epoch: LeaderEpoch,
}

/// The targets of an import, by the index of their source in the snapshot.
pub type ImportTargets = BTreeMap<SourceIndex, ImportTarget>;

impl State {
    /// The parts of a snapshot, as base64. There is at least one.
    pub fn snapshot(&self) -> Vec<String> {
        let mut parts = Vec::new();
        let mut part = vec![VERSION];
        for entry in self.entries() {
            if part.len() > PART_BYTES {
                parts.push(STANDARD.encode(std::mem::replace(&mut part, vec![VERSION])));
            }
            part = postcard::to_extend(&entry, part).expect("each list of an entry knows its length");
        }
        parts.push(STANDARD.encode(part));
        parts
    }

    fn entries(&self) -> impl Iterator<Item = Entry> {
        let marks = self.sources().zip(&self.sources).flat_map(|((source, _), known)| {
            known.marks.iter().map(move |(at, mark)| Entry::Marked { source, offsets: at.clone(), mark: *mark })
        });

        let mut in_flight = Vec::from_iter(&self.in_flight);
        in_flight.sort_unstable_by_key(|(_, in_flight)| in_flight.serial);
        let in_flight = in_flight
            .into_iter()
            .map(|(address, in_flight)| Entry::InFlight { address: *address, in_flight: in_flight.clone() });

        let waiting = self.fifos.backlogs().flat_map(|(fifo, backlog)| {
            let mut rest = backlog.iter();
            std::iter::repeat_with(move || Backlog::from_iter(rest.by_ref().take(ENTRY_RECORDS)))
                .take_while(|records| !records.is_empty())
                .map(move |records| Entry::Backlog { fifo, records })
        });

        // Those that are due join their keys between two parts of an import, so they have to come in their order.
        let mut timers = Vec::from_iter(self.timers.iter());
        timers.sort_unstable();
        marks.chain(in_flight).chain(waiting).chain(timers.into_iter().map(Entry::Delayed))
    }
}

/// A decoded part of a snapshot.
#[derive(Debug)]
pub struct SnapshotPart(Vec<Entry>);

impl SnapshotPart {
    /// # Errors
    /// [`Refusal::InvalidSnapshot`].
    pub fn decode(text: &str) -> Result<Self, Refusal> {
        let bytes = STANDARD.decode(text).map_err(|_| Refusal::InvalidSnapshot)?;
        let mut rest = bytes.strip_prefix(&[VERSION]).ok_or(Refusal::InvalidSnapshot)?;
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let (entry, after) = postcard::take_from_bytes(rest).map_err(|_| Refusal::InvalidSnapshot)?;
            entries.push(entry);
            rest = after;
        }
        Ok(Self(entries))
    }
}

impl Queue {
    /// Forgets the state of a source, before the first part of an import.
    pub fn clear_for_import(&mut self, &ImportTarget { source, ref offsets, epoch }: &ImportTarget) {
        let skipped = self.remove_undelivered(source, Offset::ZERO..Offset::MAX);
        self.count(End::Skipped, skipped);
        self.finish_in_flight(source, Offset::ZERO, End::Skipped);

        self.mark(source, Offset::ZERO..Offset::MAX, None);
        self.read_from(source, offsets.start, epoch);
    }

    /// Adds the entries of a part that belong to `targets`. The parts have to come in their order, each once.
    ///
    /// # Errors
    /// [`Refusal::InvalidSnapshot`] if the state is much larger than a queue can make it.
    pub fn import(&mut self, SnapshotPart(entries): SnapshotPart, targets: &ImportTargets) -> Result<(), Refusal> {
        let marks: usize = self.state.sources.iter().map(|source| source.marks.len()).sum();
        if marks > MARKS_MAX
            || self.state.waiting_bytes() / 2 > self.limits.waiting_bytes
            || self.state.in_flight.len() / 2 > self.limits.in_flight
        {
            return Err(Refusal::InvalidSnapshot);
        }
        entries.into_iter().for_each(|entry| _ = self.import_entry(entry, targets));
        Ok(())
    }

    /// Returns `None` if the entry is left out.
    fn import_entry(&mut self, entry: Entry, targets: &ImportTargets) -> Option<()> {
        let fifo_of = |fifo| match fifo {
            FifoId::Key(_) => Some(fifo),
            FifoId::Unordered { source, priority, is_due } => {
                Some(FifoId::Unordered { source: targets.get(&source)?.source, priority, is_due })
            }
        };

        match entry {
            Entry::Marked { source, offsets, mark } => {
                let target = targets.get(&source)?;
                let offsets = offsets.start.max(target.offsets.start)..offsets.end.min(target.offsets.end);
                // An open record must not become unread, because a scan would add it a second time.
                let marks = &self.state.sources[target.source.place()].marks;
                if !offsets.is_empty() && (mark == Mark::Read || !marks.overlaps(&offsets)) {
                    self.mark(target.source, offsets, Some(mark));
                }
            }
            Entry::InFlight { address, in_flight } => {
                let in_flight = InFlight {
                    serial: self.state.next_serial,
                    fifo: fifo_of(in_flight.fifo)?.for_retries(),
                    stage: if matches!(in_flight.stage, Stage::Leased { .. }) { Stage::Ready } else { in_flight.stage },
                    lease: None,
                    error: in_flight.error.as_deref().map(shortened),
                    ..in_flight
                };
                self.emit(Event::Added { address: self.imported(address, targets)?, in_flight });
            }
            Entry::Backlog { fifo, records } => {
                let import =
                    |it: BacklogEntry| Some(BacklogEntry { address: self.imported(it.address, targets)?, ..it });
                let records =
                    Some(Backlog::from_iter(records.iter().filter_map(import))).filter(|it| !it.is_empty())?;
                self.emit(Event::Queued { fifo: fifo_of(fifo)?, records });
            }
            Entry::Delayed(timer) => {
                let source = self.imported(timer.address(), targets)?.source;
                self.emit(Event::Delayed(Timer { source, ..timer }));
            }
        }
        Some(())
    }

    /// The address in this queue of an open record in a snapshot; `None` if it cannot be open here.
    fn imported(&self, Address { source, offset }: Address, targets: &ImportTargets) -> Option<Address> {
        let source = targets.get(&source).filter(|target| target.offsets.contains(&offset))?.source;
        let is_read = self.state.sources[source.place()].marks.get(&offset) == Some(&Mark::Read);
        Some(Address { source, offset }).filter(|address| is_read && !self.state.in_flight.contains_key(address))
    }
}

//! Exports and imports a queue's state for backups.
//!
//! Unlike a checkpoint, a snapshot can be imported for only some of its sources, into a queue that also has other
//! sources. It comes from a client, so every entry is validated. It contains no leases, because receipts are not valid
//! after a restore.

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

const VERSION: u8 = 1;
/// The maximum number of records in one [`Entry::Backlog`].
const ENTRY_RECORDS: usize = 1_024;
/// The target size of one part of an exported snapshot. A part ends with the entry that takes it beyond this size.
const PART_BYTES: usize = 256 << 10;
/// The maximum length of an encoded part.
pub const PART_LENGTH_MAX: usize = 2 * PART_BYTES;
/// The maximum number of read and unread offset ranges that a queue may track. The limit is checked during an import.
const MARKS_MAX: usize = 1 << 18;

/// One entry of a snapshot. Backups identify these variants and their fields by position, so do not reorder them.
#[derive(Debug, Serialize, Deserialize)]
enum Entry {
    Marked { source: SourceIndex, offsets: Range<Offset>, mark: Mark },
    InFlight { address: Address, in_flight: InFlight },
    Backlog { fifo: FifoId, records: Backlog },
    Delayed(Timer),
}

/// The partition into which a queue imports the state of one partition from a snapshot.
#[derive(Debug, Clone)]
pub struct ImportTarget {
    /// The source partition's index in the importing queue.
    pub source: SourceIndex,
    /// The offset range of the source partition's log. Records outside it are not imported.
    pub offsets: Range<Offset>,
    /// The leader epoch of the source partition's log.
    pub epoch: LeaderEpoch,
}

/// Maps each partition's index in a snapshot to the partition into which its state is imported.
pub type ImportTargets = BTreeMap<SourceIndex, ImportTarget>;

impl State {
    /// Exports the queue's state for a backup, as one or more base64 strings.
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

        // Export the timers in order, because due records can join their per-key FIFOs between two parts of an import.
        let mut timers = Vec::from_iter(self.timers.iter());
        timers.sort_unstable();
        marks.chain(in_flight).chain(waiting).chain(timers.into_iter().map(Entry::Delayed))
    }
}

/// A decoded part of a snapshot.
#[derive(Debug)]
pub struct SnapshotPart(Vec<Entry>);

impl SnapshotPart {
    /// Decodes one part of an exported snapshot.
    ///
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
    /// Forgets the state of a source partition, before the first part of an import.
    pub fn clear_for_import(&mut self, &ImportTarget { source, ref offsets, epoch }: &ImportTarget) {
        let skipped = self.remove_undelivered(source, Offset::ZERO..Offset::MAX);
        self.count(End::Skipped, skipped);
        self.finish_in_flight(source, Offset::ZERO, End::Skipped);

        self.mark(source, Offset::ZERO..Offset::MAX, None);
        self.read_again_from(source, offsets.start, epoch);
    }

    /// Imports the entries of a part that belong to `targets`. Each part must be imported once, in order.
    ///
    /// # Errors
    /// [`Refusal::InvalidSnapshot`] if the queue already has more than `MARKS_MAX` offset ranges, or more than twice
    /// its limit of undelivered bytes or in-flight records.
    pub fn import(&mut self, SnapshotPart(entries): SnapshotPart, targets: &ImportTargets) -> Result<(), Refusal> {
        let marks: usize = self.state.sources.iter().map(|source| source.marks.len()).sum();
        if marks > MARKS_MAX
            || self.state.waiting_bytes() / 2 > self.limits.waiting_bytes
            || self.state.in_flight.len() / 2 > self.limits.in_flight_beside(0)
        {
            return Err(Refusal::InvalidSnapshot);
        }
        entries.into_iter().for_each(|entry| _ = self.import_entry(entry, targets));
        Ok(())
    }

    /// Imports one snapshot entry. Returns `None` if the entry is skipped.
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

    /// Translates a record's location in the snapshot to its location in this queue. Returns `None` if the record must
    /// be skipped:
    ///
    /// - It is outside the partitions and offsets in `targets`.
    /// - The queue has not marked its offset as read.
    /// - The queue already tracks it as in flight.
    fn imported(&self, Address { source, offset }: Address, targets: &ImportTargets) -> Option<Address> {
        let source = targets.get(&source).filter(|target| target.offsets.contains(&offset))?.source;
        let is_read = self.state.sources[source.place()].marks.get(&offset) == Some(&Mark::Read);
        Some(Address { source, offset }).filter(|address| is_read && !self.state.in_flight.contains_key(address))
    }
}

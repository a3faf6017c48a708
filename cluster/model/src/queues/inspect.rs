//! Read-only queries that show a queue's unfinished records to operators.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::num::NonZeroU64;
use std::ops::Range;

use rangemap::RangeSet;
use serde::{Deserialize, Serialize};
use tidegate_types::{Offset, Timestamp};

use super::state::State;
use super::terms::{Address, FifoId, Mark, Position, SourceIndex, Stage};

/// The maximum number of unfinished records for which [`State::unfinished`] computes exact offset ranges, which
/// requires sorting. With more records, it reports one range per partition, starting at the lowest offset still needed.
pub const SORTED_RECORDS_MAX: usize = 4 << 20;

/// The state of an unfinished record. See [`Counts`](super::Counts) for the meaning of each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields of Counts have them")]
pub enum RecordState {
    Ready,
    Blocked,
    Delayed,
    Leased,
    DeadLettering,
}

/// The delivery state of an unfinished record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRecord {
    pub address: Address,
    pub state: RecordState,
    /// The number of failed deliveries.
    pub failures: u32,
    /// The last error that a worker reported.
    pub error: Option<Box<str>>,
    /// The worker that holds the lease.
    pub holder: Option<Box<str>>,
    /// When the record's delay or backoff ends.
    pub due: Option<Timestamp>,
}

impl OpenRecord {
    fn undelivered(address: Address, state: RecordState, due: Option<Timestamp>) -> Self {
        Self { address, state, failures: 0, error: None, holder: None, due }
    }
}

impl State {
    /// Up to `most` records in the given state. Ready and delayed records are listed in delivery order.
    pub fn records_in(&self, state: RecordState, most: usize) -> Vec<OpenRecord> {
        let in_flight = |address: &Address| self.open_record(*address, false);
        match state {
            RecordState::Ready => {
                let ready = |fifo| self.records_of(fifo).take_while(|record| record.state == state);
                self.fifos.by_rank().flat_map(ready).take(most).collect()
            }
            RecordState::Blocked => {
                let fifos = self.fifos.lengths().filter(|(fifo, _)| fifo.is_key());
                fifos.flat_map(|(fifo, _)| self.records_of(fifo)).filter(|it| it.state == state).take(most).collect()
            }
            RecordState::Delayed => {
                let delayed = smallest(self.timers.iter(), most).into_iter();
                let delayed = delayed.map(|timer| OpenRecord::undelivered(timer.address(), state, Some(timer.due)));
                let mut records = Vec::from_iter(delayed.chain(self.by_due_time.values().take(most).map(in_flight)));
                records.sort_by_key(|record| record.due);
                records.truncate(most);
                records
            }
            RecordState::Leased => self.by_lease.values().take(most).map(in_flight).collect(),
            RecordState::DeadLettering => self.dead_lettering.values().take(most).map(in_flight).collect(),
        }
    }

    /// The unfinished records whose record key has this hash, in delivery order. Records that are still delayed are
    /// left out.
    pub fn records_of_key(&self, key: NonZeroU64) -> impl Iterator<Item = OpenRecord> {
        self.records_of(FifoId::Key(key))
    }

    /// Finds the record keys with the most unfinished records, up to `most` keys. Returns each key's first unfinished
    /// record and its number of unfinished records.
    pub fn longest_keys(&self, most: usize) -> Vec<(OpenRecord, usize)> {
        let keys = self.fifos.lengths().filter(|(fifo, _)| fifo.is_key());
        let longest = smallest(keys.map(|(fifo, length)| (Reverse(length), fifo)), most).into_iter();
        longest.filter_map(|(Reverse(length), fifo)| Some((self.records_of(fifo).next()?, length))).collect()
    }

    /// The next ready record of each priority.
    pub fn next_ready(&self) -> Vec<Address> {
        let firsts = self.fifos.first_of_each_priority().filter_map(|fifo| self.records_of(fifo).next());
        firsts.map(|record| record.address).collect()
    }

    /// The offset ranges of a partition that the queue has read or has yet to read. The flag is true for unread ranges.
    pub fn marks(&self, source: SourceIndex) -> impl Iterator<Item = (Range<Offset>, bool)> {
        let marks = self.sources.get(source.place()).into_iter().flat_map(|source| source.marks.iter());
        marks.map(|(offsets, mark)| (offsets.clone(), *mark == Mark::Unread))
    }

    /// The offset ranges that the queue still needs in each partition, up to the furthest offset that it has reached
    /// ([`State::known_end`]). They cover unfinished records, unread records, and dead letters that have not been
    /// redelivered or discarded.
    ///
    /// If a partition has more than `most` ranges, the closest ones are merged.
    pub fn unfinished(&self, most: usize) -> BTreeMap<SourceIndex, Vec<Range<Offset>>> {
        let mut all = BTreeMap::<_, RangeSet<_>>::new();
        for ((source, _), known) in self.sources().zip(&self.sources) {
            let below = Offset::ZERO..self.known_end(source);
            let unread = self.marks(source).filter(|(offsets, is_unread)| *is_unread && offsets.end <= below.end);
            all.entry(source).or_default().extend(unread.map(|(offsets, _)| offsets).chain(known.marks.gaps(&below)));
        }

        if self.counts().open() > SORTED_RECORDS_MAX {
            let rest = self.lowest_needed().into_iter().map(|(source, from)| (source, from..self.known_end(source)));
            rest.filter(|(_, rest)| !rest.is_empty()).for_each(|(of, rest)| all.entry(of).or_default().insert(rest));
        } else {
            let waiting = self.fifos.backlogs().flat_map(|(_, backlog)| backlog.iter()).map(|record| record.address);
            let delayed = self.timers.iter().map(|timer| timer.address());
            let mut open = Vec::from_iter(waiting.chain(delayed).chain(self.in_flight.keys().copied()));
            open.sort_unstable();
            for run in open.chunk_by(|one, next| one.source == next.source && one.offset.next() == next.offset) {
                all.entry(run[0].source).or_default().insert(run[0].offset..run[run.len() - 1].offset.next());
            }
        }
        all.into_iter().map(|(source, ranges)| (source, coarsened(&Vec::from_iter(ranges), most))).collect()
    }

    /// Finds an unfinished record. The running time grows with the number of undelivered records.
    pub(super) fn find(&self, address: Address) -> Option<OpenRecord> {
        let is_behind =
            |fifo: FifoId| fifo.is_key() && self.records_of(fifo).next().is_some_and(|it| it.address != address);
        if let Some(in_flight) = self.in_flight.get(&address) {
            return Some(self.open_record(address, is_behind(in_flight.fifo)));
        }
        if let Some(timer) = self.timers.iter().find(|timer| timer.address() == address) {
            return Some(OpenRecord::undelivered(address, RecordState::Delayed, Some(timer.due)));
        }

        let (fifo, _) = self.fifos.backlogs().find(|(_, backlog)| backlog.contains(address))?;
        Some(self.open_record(address, is_behind(fifo)))
    }

    fn records_of(&self, fifo: FifoId) -> impl Iterator<Item = OpenRecord> {
        let held = self.fifos.held(fifo, Position::FRONT).map(|held| held.address);
        let all = held.chain(self.fifos.backlog(fifo).map(|record| record.address));
        all.enumerate().map(move |(place, address)| self.open_record(address, fifo.is_key() && place > 0))
    }

    fn open_record(&self, address: Address, is_behind: bool) -> OpenRecord {
        let idle = if is_behind { RecordState::Blocked } else { RecordState::Ready };
        let Some(in_flight) = self.in_flight.get(&address) else { return OpenRecord::undelivered(address, idle, None) };

        let (state, due) = match in_flight.stage {
            Stage::Ready => (idle, None),
            Stage::Leased { .. } => (RecordState::Leased, None),
            Stage::Delayed { due, .. } => (RecordState::Delayed, Some(due)),
            Stage::DeadLettering { .. } => (RecordState::DeadLettering, None),
        };
        let lease =
            in_flight.lease.filter(|_| state == RecordState::Leased).and_then(|number| self.leases.get(&number));
        let holder = lease.map(|lease| lease.holder.clone());
        OpenRecord { address, state, failures: in_flight.failures, error: in_flight.error.clone(), holder, due }
    }
}

/// The smallest items, ascending.
fn smallest<T: Ord>(items: impl Iterator<Item = T>, most: usize) -> Vec<T> {
    let mut kept = BinaryHeap::new();
    for item in items {
        if kept.len() < most {
            kept.push(item);
        } else if let Some(mut largest) = kept.peek_mut().filter(|largest| item < **largest) {
            *largest = item;
        }
    }
    kept.into_sorted_vec()
}

/// Reduces a sorted list of offset ranges to at most `most` ranges, by merging the neighbors that have the smallest
/// gaps between them.
fn coarsened(ranges: &[Range<Offset>], most: usize) -> Vec<Range<Offset>> {
    let gaps = ranges.windows(2).map(|pair| (Reverse(pair[1].start.since(pair[0].end)), pair[1].start));
    let mut starts = Vec::from_iter(smallest(gaps, most.saturating_sub(1)).into_iter().map(|(_, start)| start));
    starts.sort_unstable();

    let runs = ranges.chunk_by(|_, next| starts.binary_search(&next.start).is_err());
    runs.map(|run| run[0].start..run[run.len() - 1].end).collect()
}

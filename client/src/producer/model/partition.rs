//! A model of a partition that follows the protocol for idempotent producers.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use tidegate_types::ProducerStamp;
use tidegate_types::producer_id::{sequence_after, sequences_behind};

/// Remembered batches of a producer.
const REMEMBERED: usize = 5;
/// Held requests of a producer, and how long they are held.
const HELD_MAX: usize = 4;
pub(super) const HOLD_TIME: Duration = Duration::from_secs(1);
/// The most refused records in one response.
const REFUSED_MAX: usize = 3;
/// How long an inactive producer is remembered.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(360);

/// A request on the network.
#[derive(Debug, Clone)]
pub(super) struct Message {
    /// The number of the producer's request.
    pub(super) request: u64,
    pub(super) partition: usize,
    pub(super) stamp: ProducerStamp,
    pub(super) values: Vec<u64>,
    /// The delay of the response; `None` if it is lost.
    pub(super) response_delay: Option<Duration>,
    /// Whether the response arrives damaged.
    pub(super) is_garbled: bool,
}

/// A partition's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Response {
    Written(u64),
    /// A duplicate, with its offset if that is remembered.
    Duplicate(Option<u64>),
    /// The expected sequence.
    Gap(i32),
    Fenced,
    TooLarge,
    /// The indexes of the first refused records.
    Rejected(Vec<u32>),
    /// The cluster has not assigned the producer id.
    UnknownId,
    /// Another copy replaces this one.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct ProducerEntry {
    pub(super) epoch: i16,
    /// The first accepted sequence of the epoch.
    pub(super) begins: i32,
    pub(super) next: i32,
    pub(super) last: VecDeque<WrittenBatch>,
    pub(super) active: Duration,
}

impl ProducerEntry {
    fn begin(stamp: ProducerStamp) -> Self {
        Self { epoch: stamp.epoch, begins: stamp.sequence, next: stamp.sequence, ..Self::default() }
    }
}

#[derive(Debug, Clone)]
pub(super) struct WrittenBatch {
    stamp: ProducerStamp,
    records: usize,
    /// The offset of the first record.
    base: u64,
}

#[derive(Debug)]
pub(super) struct HeldRequest {
    /// The time at which it is answered.
    pub(super) until: Duration,
    pub(super) message: Message,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) log: Vec<u64>,
    pub(super) batches: Vec<WrittenBatch>,
    pub(super) producers: HashMap<i64, ProducerEntry>,
    /// In order of arrival.
    pub(super) held: Vec<HeldRequest>,
    pub(super) refused: HashSet<u64>,
    pub(super) records_max: usize,
    /// The first id assigned since the data was replaced.
    pub(super) ids_from: i64,
    /// Values and offsets of lost records.
    pub(super) lost: HashSet<(u64, u64)>,
}

impl Partition {
    /// Returns the response; `None` if the request has to be held.
    pub(super) fn receive(&mut self, now: Duration, message: &Message, is_last_chance: bool) -> Option<Response> {
        let Message { stamp, values, .. } = message;
        if stamp.id < self.ids_from {
            return Some(Response::UnknownId);
        }
        if values.len() > self.records_max {
            return Some(Response::TooLarge);
        }
        let refused = (0..).zip(values).filter(|(_, value)| self.refused.contains(value));
        let refused: Vec<u32> = refused.map(|(index, _)| index).take(REFUSED_MAX).collect();
        if !refused.is_empty() {
            return Some(Response::Rejected(refused));
        }
        self.forget(now);
        let too_early = |expected| is_last_chance.then_some(Response::Gap(expected));
        match self.producers.get(&stamp.id) {
            None if stamp.sequence != 0 && !is_last_chance => return None,
            Some(known) if stamp.epoch < known.epoch => return Some(Response::Fenced),
            Some(known) if stamp.epoch > known.epoch && stamp.sequence != 0 => return too_early(0),
            Some(known) if stamp.epoch == known.epoch && stamp.sequence != known.next => {
                let is_behind = |behind: u32| behind as usize >= values.len();
                // Ahead of the expected sequence, a partial duplicate, or before the first accepted sequence.
                if !sequences_behind(stamp.sequence, known.next).is_some_and(is_behind)
                    || sequences_behind(known.begins, stamp.sequence).is_none()
                {
                    return too_early(known.next);
                }
                let same = known
                    .last
                    .iter()
                    .find(|batch| batch.stamp.sequence == stamp.sequence && batch.records == values.len());
                return Some(Response::Duplicate(same.map(|batch| batch.base)));
            }
            _ => {}
        }
        let base = self.log.len() as u64;
        self.note(now, *stamp, values.len(), base);
        self.log.extend(values);
        Some(Response::Written(base))
    }

    fn note(&mut self, now: Duration, stamp: ProducerStamp, records: usize, base: u64) {
        let known = self.producers.entry(stamp.id).or_insert_with(|| ProducerEntry::begin(stamp));
        if known.epoch != stamp.epoch {
            *known = ProducerEntry::begin(stamp);
        }
        known.next = sequence_after(stamp.sequence, u32::try_from(records).unwrap());
        known.active = now;
        known.last.push_back(WrittenBatch { stamp, records, base });
        if known.last.len() > REMEMBERED {
            known.last.pop_front();
        }
        self.batches.push(WrittenBatch { stamp, records, base });
    }

    /// Loses its last batches, and rebuilds the producers from the others. Each producer keeps its first batch: without
    /// it, any batch in flight could start the producer again.
    pub(super) fn lose_end(&mut self, now: Duration, batches: usize) {
        let firsts = self.producers.keys().filter_map(|id| self.batches.iter().position(|batch| batch.stamp.id == *id));
        let kept = self.batches.len().saturating_sub(batches).max(firsts.max().map_or(0, |first| first + 1));
        let end = self.batches.get(kept).map_or(self.log.len(), |batch| usize::try_from(batch.base).unwrap());
        self.lost.extend(self.log.drain(end..).zip(end as u64..));
        self.held.clear();
        self.producers.clear();
        for WrittenBatch { stamp, records, base } in std::mem::take(&mut self.batches).into_iter().take(kept) {
            self.note(now, stamp, records, base);
        }
    }

    fn forget(&mut self, now: Duration) {
        self.producers.retain(|_, known| known.active + FORGOTTEN_AFTER > now);
    }

    /// Holds a request until the earlier ones arrive. Returns the request that is answered for it: an older copy, or
    /// the one with the highest sequence if the producer has too many.
    pub(super) fn hold(&mut self, now: Duration, message: Message) -> Option<(Message, Response)> {
        let stamp = message.stamp;
        let expected = self.producers.get(&stamp.id).map_or(0, |known| known.next);
        let copy = self.held.iter().position(|held| held.message.stamp == stamp);
        self.held.push(HeldRequest { until: now + HOLD_TIME, message });
        if let Some(copy) = copy {
            return Some((self.held.remove(copy).message, Response::Unknown));
        }
        let own = || (0..).zip(&self.held).filter(|(_, held)| held.message.stamp.id == stamp.id);
        let (last, _) = own().max_by_key(|(_, held)| (held.message.stamp.epoch, held.message.stamp.sequence))?;
        (own().count() > HELD_MAX).then(|| (self.held.remove(last).message, Response::Gap(expected)))
    }

    /// Returns a request that was held long enough. For an unknown producer it is the one with the lowest sequence.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<Message> {
        self.forget(now);
        let due = self.held.iter().position(|held| held.until <= now)?;
        let ProducerStamp { id, epoch, .. } = self.held[due].message.stamp;
        let same =
            (0..).zip(&self.held).filter(|(_, held)| (held.message.stamp.id, held.message.stamp.epoch) == (id, epoch));
        let first =
            same.min_by_key(|(_, held)| held.message.stamp.sequence).filter(|_| !self.producers.contains_key(&id));
        Some(self.held.remove(first.map_or(due, |(at, _)| at)).message)
    }
}

//! A model of a partition that follows the protocol for idempotent producers.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use tidegate_types::ProducerSequence;
use tidegate_types::producer_id::{sequence_after, sequences_behind};

/// How many batches a partition remembers per producer.
const REMEMBERED: usize = 5;
/// How many out-of-order requests a simulated partition buffers per producer.
const BUFFERED_MAX: usize = 4;
pub(super) const REORDER_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of rejected records that one response lists.
const REFUSED_MAX: usize = 3;
/// How long an inactive producer is remembered.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_secs(360);

/// A request on the network.
#[derive(Debug, Clone)]
pub(super) struct Message {
    /// The number that identifies this produce request in the simulation.
    pub(super) request: u64,
    pub(super) partition: usize,
    pub(super) producer: ProducerSequence,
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
    /// The batch was already written. Contains its offset, if the partition still remembers it.
    Duplicate(Option<u64>),
    /// The batch was rejected because of a sequence gap. Contains the sequence number that the partition expects.
    Gap(i32),
    Fenced,
    TooLarge,
    /// The batch was rejected because it has invalid records. Contains the indexes of the first few.
    Rejected(Vec<u32>),
    /// The cluster has not assigned the producer id.
    UnknownId,
    /// The request's outcome is unknown. It was waiting for earlier sequence numbers when a retry of the same batch
    /// arrived and took its place.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct ProducerEntry {
    pub(super) epoch: i16,
    /// The first sequence number that the simulated partition accepted in this producer epoch.
    pub(super) begins: i32,
    pub(super) next: i32,
    pub(super) last: VecDeque<WrittenBatch>,
    pub(super) active: Duration,
}

impl ProducerEntry {
    fn begin(producer: ProducerSequence) -> Self {
        Self { epoch: producer.epoch, begins: producer.sequence, next: producer.sequence, ..Self::default() }
    }
}

#[derive(Debug, Clone)]
pub(super) struct WrittenBatch {
    producer: ProducerSequence,
    records: usize,
    /// The offset of the first record.
    base: u64,
}

#[derive(Debug)]
pub(super) struct BufferedRequest {
    /// When this out-of-order produce request stops waiting for the earlier sequence numbers.
    pub(super) until: Duration,
    pub(super) message: Message,
}

#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) log: Vec<u64>,
    pub(super) batches: Vec<WrittenBatch>,
    pub(super) producers: HashMap<i64, ProducerEntry>,
    /// The out-of-order requests that wait for earlier sequence numbers, in order of arrival.
    pub(super) buffered: Vec<BufferedRequest>,
    pub(super) refused: HashSet<u64>,
    pub(super) records_max: usize,
    /// The lowest producer id that the node knows. Lower ids were assigned before its data directory was wiped.
    pub(super) ids_from: i64,
    /// The values and offsets of the records that were lost in simulated node failures.
    pub(super) lost: HashSet<(u64, u64)>,
}

impl Partition {
    /// Handles a produce request in the simulated partition, and returns the response. Returns `None` if the request
    /// arrived out of order and must wait for earlier sequence numbers.
    pub(super) fn receive(&mut self, now: Duration, message: &Message, is_last_chance: bool) -> Option<Response> {
        let Message { producer, values, .. } = message;
        if producer.id < self.ids_from {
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
        match self.producers.get(&producer.id) {
            None if producer.sequence != 0 && !is_last_chance => return None,
            Some(known) if producer.epoch < known.epoch => return Some(Response::Fenced),
            Some(known) if producer.epoch > known.epoch && producer.sequence != 0 => return too_early(0),
            Some(known) if producer.epoch == known.epoch && producer.sequence != known.next => {
                let is_behind = |behind: u32| behind as usize >= values.len();
                // Ahead of the expected sequence, a partial duplicate, or before the first accepted sequence.
                if !sequences_behind(producer.sequence, known.next).is_some_and(is_behind)
                    || sequences_behind(known.begins, producer.sequence).is_none()
                {
                    return too_early(known.next);
                }
                let same = known
                    .last
                    .iter()
                    .find(|batch| batch.producer.sequence == producer.sequence && batch.records == values.len());
                return Some(Response::Duplicate(same.map(|batch| batch.base)));
            }
            _ => {}
        }
        let base = self.log.len() as u64;
        self.note(now, *producer, values.len(), base);
        self.log.extend(values);
        Some(Response::Written(base))
    }

    fn note(&mut self, now: Duration, producer: ProducerSequence, records: usize, base: u64) {
        let known = self.producers.entry(producer.id).or_insert_with(|| ProducerEntry::begin(producer));
        if known.epoch != producer.epoch {
            *known = ProducerEntry::begin(producer);
        }
        known.next = sequence_after(producer.sequence, u32::try_from(records).unwrap());
        known.active = now;
        known.last.push_back(WrittenBatch { producer, records, base });
        if known.last.len() > REMEMBERED {
            known.last.pop_front();
        }
        self.batches.push(WrittenBatch { producer, records, base });
    }

    /// Simulates losing the end of the log: drops the last batches, and rebuilds the producer state from the rest. Each
    /// producer's first batch is kept, so that the partition still knows the producer and checks its sequence numbers.
    pub(super) fn lose_end(&mut self, now: Duration, batches: usize) {
        let firsts =
            self.producers.keys().filter_map(|id| self.batches.iter().position(|batch| batch.producer.id == *id));
        let kept = self.batches.len().saturating_sub(batches).max(firsts.max().map_or(0, |first| first + 1));
        let end = self.batches.get(kept).map_or(self.log.len(), |batch| usize::try_from(batch.base).unwrap());
        self.lost.extend(self.log.drain(end..).zip(end as u64..));
        self.buffered.clear();
        self.producers.clear();
        for WrittenBatch { producer, records, base } in std::mem::take(&mut self.batches).into_iter().take(kept) {
            self.note(now, producer, records, base);
        }
    }

    fn forget(&mut self, now: Duration) {
        self.producers.retain(|_, known| known.active + FORGOTTEN_AFTER > now);
    }

    /// Buffers an out-of-order produce request until the earlier sequence numbers arrive.
    ///
    /// This can evict a buffered request, which is returned with its response. A retry evicts the earlier copy of the
    /// same request. A full buffer evicts the request with the highest sequence number.
    pub(super) fn buffer(&mut self, now: Duration, message: Message) -> Option<(Message, Response)> {
        let producer = message.producer;
        let expected = self.producers.get(&producer.id).map_or(0, |known| known.next);
        let copy = self.buffered.iter().position(|buffered| buffered.message.producer == producer);
        self.buffered.push(BufferedRequest { until: now + REORDER_TIMEOUT, message });
        if let Some(copy) = copy {
            return Some((self.buffered.remove(copy).message, Response::Unknown));
        }
        let own = || (0..).zip(&self.buffered).filter(|(_, buffered)| buffered.message.producer.id == producer.id);
        let (last, _) =
            own().max_by_key(|(_, buffered)| (buffered.message.producer.epoch, buffered.message.producer.sequence))?;
        (own().count() > BUFFERED_MAX).then(|| (self.buffered.remove(last).message, Response::Gap(expected)))
    }

    /// Removes and returns the next buffered out-of-order request to process; `None` if no request's wait has timed
    /// out. Normally this is the request that timed out. If the partition has no state for that request's producer, it
    /// is instead the buffered request with the lowest sequence number for the same producer id and epoch.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<Message> {
        self.forget(now);
        let due = self.buffered.iter().position(|buffered| buffered.until <= now)?;
        let ProducerSequence { id, epoch, .. } = self.buffered[due].message.producer;
        let same = (0..)
            .zip(&self.buffered)
            .filter(|(_, buffered)| (buffered.message.producer.id, buffered.message.producer.epoch) == (id, epoch));
        let first = same
            .min_by_key(|(_, buffered)| buffered.message.producer.sequence)
            .filter(|_| !self.producers.contains_key(&id));
        Some(self.buffered.remove(first.map_or(due, |(at, _)| at)).message)
    }
}

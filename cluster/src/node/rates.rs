//! Keeps the last hour of throughput samples for the cluster, its topics, consumer groups and queues in memory.
//!
//! Each node measures its own traffic and adds the measurements of the other nodes, so all nodes report the same
//! statistics.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::metadata::queue::QueueId;
use tidegate_types::time::Moment;
use tidegate_types::{GroupId, NodeId, Offset, Timestamp, TopicId};

/// The time between two throughput samples.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_MAX: usize = 720;
/// The number of recent samples that are averaged to get the current rates.
const RECENT: usize = 6;
/// The maximum number of topics kept in a throughput sample once it is no longer among the `RECENT` newest samples. The
/// same limit applies to groups, to topic-group pairs and to queues. The entries with the largest values are kept. This
/// limits the history to about 100 MiB.
const ENTRIES_MAX: usize = 1_000;
/// Rates are capped at this value, so that adding other nodes' rates cannot overflow to infinity.
const RATE_MAX: f32 = 1e15;

/// Records and stored bytes per second, written and read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the type says it")]
pub struct Rates {
    pub records_in: f32,
    pub bytes_in: f32,
    pub records_out: f32,
    pub bytes_out: f32,
}

/// A consumer group's lag, and the rates at which its records are consumed and produced.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct GroupPace {
    /// The number of records that the consumer group has not read yet.
    pub lag: u64,
    /// How fast the group's committed offsets advance, in offsets per second.
    pub read: f32,
    /// How fast the group's partitions grow, in offsets per second.
    pub written: f32,
}

/// A queue's backlog, and the rates at which it finishes records.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct QueuePace {
    /// The number of records that are ready for delivery or have not been read yet.
    pub ready: u64,
    /// The number of records that are blocked by an earlier record with the same key.
    pub blocked: u64,
    /// Records acknowledged per second.
    pub acknowledged: f32,
    /// Records dead-lettered per second.
    pub dead_lettered: f32,
}

/// A queue's backlog, and its totals since it was created.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueReading {
    pub(crate) ready: u64,
    pub(crate) blocked: u64,
    pub(crate) acknowledged: u64,
    pub(crate) dead_lettered: u64,
}

/// The reading of each queue; `None` if its coordinator did not respond.
pub(crate) type QueueReadings = BTreeMap<QueueId, Option<QueueReading>>;

/// A group's offsets and lag, summed over its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GroupReading {
    pub(crate) partitions: usize,
    pub(crate) committed: u128,
    pub(crate) latest: u128,
    pub(crate) lag: u64,
}

impl GroupReading {
    /// Adds one partition's offsets and lag to the group's totals. `next` is the group's next offset to read.
    pub(crate) fn add(&mut self, next: Offset, records_end: Offset, unread: u64) {
        self.partitions += 1;
        self.committed += u128::from(next.get());
        self.latest += u128::from(records_end.get());
        self.lag = self.lag.saturating_add(unread);
    }
}

/// A summary of the consumer groups that have committed offsets in a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicReaders {
    /// The number of groups that have offsets in the topic.
    pub groups: usize,
    /// The largest lag of any group in the topic, in records.
    pub lag: u64,
}

/// For each topic, the total offsets and lag of each consumer group that has committed offsets in it.
pub(crate) type Readers = BTreeMap<TopicId, BTreeMap<GroupId, GroupReading>>;

/// Selects the statistics of one consumer group, limited to the topics that the caller is permitted to see.
#[derive(Debug)]
pub(crate) struct GroupView {
    pub(crate) group: GroupId,
    /// The visible topics. `None` means all topics, including those that the group no longer reads.
    pub(crate) topics: Option<Vec<TopicId>>,
}

/// One node's throughput between its last two measurements. Field names are part of the wire format and never change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeTraffic {
    /// The throughput of each topic. Idle topics are omitted.
    topics: Vec<(TopicId, Rates)>,
    /// The total size of the node's segments.
    size_bytes: u64,
}

/// A snapshot of this node's traffic counters. Throughput is computed from two consecutive snapshots.
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) at: Moment,
    /// Each topic's records and bytes written and read since the node started, in the field order of [`Rates`].
    pub(crate) topics: BTreeMap<TopicId, [u64; 4]>,
    pub(crate) size_bytes: u64,
}

impl Counters {
    pub(crate) fn since(&self, before: &Self) -> NodeTraffic {
        let seconds = self.at.monotonic.saturating_sub(before.at.monotonic).as_secs_f32().max(0.001);
        let topics = self.topics.iter().map(|(id, totals)| {
            let earlier = before.topics.get(id).copied().unwrap_or_default();
            let [records_in, bytes_in, records_out, bytes_out] =
                [0, 1, 2, 3].map(|index| totals[index].saturating_sub(earlier[index]) as f32 / seconds);
            (*id, Rates { records_in, bytes_in, records_out, bytes_out })
        });
        let topics = topics.filter(|(_, rates)| *rates != Rates::default()).collect();
        NodeTraffic { topics, size_bytes: self.size_bytes }
    }
}

/// One cluster-wide measurement: the nodes' throughput, the consumer groups' offsets and the queues' counts.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) at: Moment,
    /// The traffic of each node that responded.
    pub(crate) nodes: BTreeMap<NodeId, NodeTraffic>,
    pub(crate) groups: BTreeMap<GroupId, GroupReading>,
    /// Whether every group coordinator responded.
    pub(crate) has_all_groups: bool,
    pub(crate) readers: Arc<Readers>,
    pub(crate) queues: QueueReadings,
    /// The topics that do not count towards the cluster's throughput.
    pub(crate) internal_topics: BTreeSet<TopicId>,
}

/// A compact map, stored as a vector sorted by key, that omits zero values.
#[derive(Debug)]
struct Sparse<K, V> {
    entries: Vec<(K, V)>,
    /// If true, a missing key means zero. If false, its value is unknown.
    is_complete: bool,
}

impl<K: Ord, V: Copy + Default + PartialEq> Sparse<K, V> {
    fn new(sorted: impl Iterator<Item = (K, V)>, is_complete: bool) -> Self {
        Self { entries: sorted.filter(|(_, value)| *value != V::default()).collect(), is_complete }
    }

    fn get(&self, key: &K) -> Option<V> {
        let found = self.entries.binary_search_by(|(known, _)| known.cmp(key)).ok();
        found.map(|index| self.entries[index].1).or(self.is_complete.then(V::default))
    }

    fn keep_largest(&mut self, size: impl Fn(&V) -> f64) {
        if self.entries.len() > ENTRIES_MAX {
            self.entries.sort_by(|(_, a), (_, b)| size(b).total_cmp(&size(a)));
            self.entries.truncate(ENTRIES_MAX);
            self.entries.sort_by(|a, b| a.0.cmp(&b.0));
            self.is_complete = false;
        }
        self.entries.shrink_to_fit();
    }
}

#[derive(Debug)]
struct Sample {
    at: Timestamp,
    /// The sum over all topics except internal ones.
    total: Rates,
    topics: Sparse<TopicId, Rates>,
    groups: Sparse<GroupId, GroupPace>,
    /// The lag and rates of each group in each of its topics.
    readers: Sparse<(TopicId, GroupId), GroupPace>,
    queues: Sparse<QueueId, QueuePace>,
}

impl Sample {
    /// The group's lag and rates in this sample; `None` if they are unknown.
    fn pace(&self, view: &GroupView) -> Option<GroupPace> {
        let Some(topics) = &view.topics else { return self.groups.get(&view.group) };
        topics.iter().try_fold(GroupPace::default(), |sum, topic| {
            let part = self.readers.get(&(*topic, view.group.clone()))?;
            Some(GroupPace {
                lag: sum.lag.saturating_add(part.lag),
                read: sum.read + part.read,
                written: sum.written + part.written,
            })
        })
    }
}

/// The last hour of throughput and consumer lag samples, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RateHistory {
    samples: VecDeque<Sample>,
    last: Option<Reading>,
}

impl Rates {
    fn plus(self, other: Self, weight: f32) -> Self {
        let add = |own: f32, other: f32| own + other.clamp(0.0, RATE_MAX) * weight;
        Self {
            records_in: add(self.records_in, other.records_in),
            bytes_in: add(self.bytes_in, other.bytes_in),
            records_out: add(self.records_out, other.records_out),
            bytes_out: add(self.bytes_out, other.bytes_out),
        }
    }
}

impl RateHistory {
    /// Adds a sample with the rates between the previous measurement and `now`.
    pub(crate) fn add(&mut self, now: Reading) {
        if let Some(before) = self.last.as_ref().filter(|before| before.at.monotonic < now.at.monotonic) {
            self.samples.push_back(sample(before, &now));
        }
        self.last = Some(now);
        self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX));
        if let Some(aged) = self.samples.iter_mut().nth_back(RECENT) {
            aged.topics.keep_largest(|rates| f64::from(rates.bytes_in + rates.bytes_out));
            let size = |pace: &GroupPace| pace.lag as f64 + f64::from(pace.read);
            aged.groups.keep_largest(size);
            aged.readers.keep_largest(size);
            aged.queues.keep_largest(|pace| pace.ready as f64 + pace.blocked as f64 + f64::from(pace.acknowledged));
        }
    }

    /// The rates of a topic or, with `None`, of all topics. Samples in which they are unknown are left out.
    pub(crate) fn rates(&self, topic: Option<TopicId>) -> Vec<(Timestamp, Rates)> {
        self.samples
            .iter()
            .filter_map(|it| Some((it.at, topic.map_or(Some(it.total), |topic| it.topics.get(&topic))?)))
            .collect()
    }

    /// The mean rates of a topic or of all topics in the last 30 s.
    pub(crate) fn current_rates(&self, topic: Option<TopicId>) -> Rates {
        let recent = self.samples.iter().rev().take(RECENT);
        let weight = 1.0 / recent.len() as f32;
        let rates = recent.filter_map(|it| topic.map_or(Some(it.total), |topic| it.topics.get(&topic)));
        rates.fold(Rates::default(), |sum, rates| sum.plus(rates, weight))
    }

    /// The history of a group's lag and rates. Samples in which they are unknown are omitted.
    pub(crate) fn paces(&self, group: &GroupView) -> Vec<(Timestamp, GroupPace)> {
        self.samples.iter().filter_map(|it| Some((it.at, it.pace(group)?))).collect()
    }

    /// The history of a queue's backlog and rates. Samples in which they are unknown are omitted.
    pub(crate) fn queue_paces(&self, queue: QueueId) -> Vec<(Timestamp, QueuePace)> {
        self.samples.iter().filter_map(|it| Some((it.at, it.queues.get(&queue)?))).collect()
    }

    /// A group's mean rates over the last 30 s, with its current lag.
    pub(crate) fn current_pace(&self, group: &GroupView, lag: u64) -> GroupPace {
        let recent: Vec<_> = self.samples.iter().rev().take(RECENT).filter_map(|it| it.pace(group)).collect();
        let mean = |rate: fn(&GroupPace) -> f32| {
            recent.iter().map(rate).fold(0.0, |sum, rate| sum + rate) / recent.len().max(1) as f32
        };
        GroupPace { lag, read: mean(|pace| pace.read), written: mean(|pace| pace.written) }
    }

    /// How long a group has been lagging without committing, limited to the length of the history.
    pub(crate) fn stalled(&self, group: &GroupView) -> Duration {
        let is_stalled = |sample: &&Sample| sample.pace(group).is_some_and(|pace| pace.lag > 0 && pace.read <= 0.0);
        // The lag has begun somewhere in the oldest of these samples.
        SAMPLE_INTERVAL * u32::try_from(self.samples.iter().rev().take_while(is_stalled).skip(1).count()).unwrap_or(0)
    }

    /// The total size of a node's log segments at the last measurement, in bytes.
    pub(crate) fn size_bytes(&self, node: NodeId) -> Option<u64> {
        Some(self.last.as_ref()?.nodes.get(&node)?.size_bytes)
    }

    /// The consumer groups of each topic, with their offsets and lag at the last measurement.
    pub(crate) fn readers(&self) -> Arc<Readers> {
        self.last.as_ref().map(|last| Arc::clone(&last.readers)).unwrap_or_default()
    }
}

fn sample(before: &Reading, now: &Reading) -> Sample {
    let seconds = now.at.monotonic.saturating_sub(before.at.monotonic).as_secs_f32();
    let rate = |before: u128, now: u128| now.saturating_sub(before) as f32 / seconds;
    let mut topics = BTreeMap::<_, Rates>::new();
    for (id, rates) in now.nodes.values().flat_map(|node| &node.topics) {
        let sum = topics.entry(*id).or_default();
        *sum = sum.plus(*rates, 1.0);
    }
    let pace = |earlier: Option<&GroupReading>, sums: &GroupReading| {
        // Sums over different partitions cannot be compared.
        let earlier = earlier.filter(|earlier| earlier.partitions == sums.partitions).unwrap_or(sums);
        GroupPace {
            lag: sums.lag,
            read: rate(earlier.committed, sums.committed),
            written: rate(earlier.latest, sums.latest),
        }
    };
    let groups = now.groups.iter().map(|(id, sums)| (id.clone(), pace(before.groups.get(id), sums)));
    let readers = now.readers.iter().flat_map(|(topic, groups)| {
        let earlier = before.readers.get(topic);
        groups
            .iter()
            .map(move |(id, sums)| ((*topic, id.clone()), pace(earlier.and_then(|groups| groups.get(id)), sums)))
    });
    let queues = now.queues.iter().filter_map(|(id, counts)| {
        let counts = (*counts)?;
        let earlier = before.queues.get(id).copied().flatten().unwrap_or(counts);
        let acknowledged = rate(earlier.acknowledged.into(), counts.acknowledged.into());
        let dead_lettered = rate(earlier.dead_lettered.into(), counts.dead_lettered.into());
        Some((*id, QueuePace { ready: counts.ready, blocked: counts.blocked, acknowledged, dead_lettered }))
    });

    let topics = Sparse::new(topics.into_iter(), true);
    let counted = topics.entries.iter().filter(|(id, _)| !now.internal_topics.contains(id));
    let total = counted.fold(Rates::default(), |sum, (_, rates)| sum.plus(*rates, 1.0));
    Sample {
        at: now.at.wall,
        total,
        topics,
        groups: Sparse::new(groups, now.has_all_groups),
        readers: Sparse::new(readers, now.has_all_groups),
        queues: Sparse::new(queues, now.queues.values().all(Option::is_some)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(number: u64) -> TopicId {
        TopicId::new(uuid::Uuid::from_u128(number.into()))
    }

    /// Topic `n` gets `n` records and bytes per second.
    fn counters(round: u32, topics: u64) -> Counters {
        let at = Moment { wall: Timestamp::from_millis(round.into()), monotonic: SAMPLE_INTERVAL * round };
        let seconds = u64::from(round) * 5;
        let topics = (0..topics).map(|n| (topic(n), [n * seconds, n * seconds, 0, 0])).collect();
        Counters { at, topics, size_bytes: 0 }
    }

    fn reading(round: u32, topics: u64) -> Reading {
        let now = counters(round, topics);
        let nodes = [(NodeId::new(1), now.since(&counters(round.saturating_sub(1), topics)))].into();
        Reading {
            at: now.at,
            nodes,
            groups: BTreeMap::new(),
            has_all_groups: true,
            readers: Arc::default(),
            queues: BTreeMap::new(),
            internal_topics: BTreeSet::new(),
        }
    }

    /// An internal topic has its own rates, but does not count towards those of the cluster.
    #[test]
    fn the_total_omits_internal_topics() {
        let mut history = RateHistory::default();
        history.add(reading(0, 4));
        history.add(Reading { internal_topics: [topic(2)].into(), ..reading(1, 4) });

        let written = |rate| Rates { records_in: rate, bytes_in: rate, ..Rates::default() };
        assert_eq!(history.current_rates(None), written(4.0));
        assert_eq!(history.current_rates(Some(topic(2))), written(2.0));
    }

    /// A queue's rates come from its totals. A coordinator that does not respond leaves a gap, and no peak after it.
    #[test]
    fn a_queue_has_a_history() {
        let mut history = RateHistory::default();
        for (round, total) in (0..).zip([Some(100), Some(150), None, Some(900)]) {
            let counts = total.map(|it| QueueReading { ready: 7, blocked: 3, acknowledged: it, dead_lettered: it / 5 });
            history.add(Reading { queues: [(QueueId(1), counts)].into(), ..reading(round, 0) });
        }

        let pace = |acknowledged, dead_lettered| QueuePace { ready: 7, blocked: 3, acknowledged, dead_lettered };
        let expected = [(Timestamp::from_millis(1), pace(10.0, 2.0)), (Timestamp::from_millis(3), pace(0.0, 0.0))];
        assert_eq!(history.queue_paces(QueueId(1)), expected);
    }

    /// The rates of all nodes add up. An impossible rate of one node hides none of the others.
    #[test]
    fn nodes_add_up() {
        let mut history = RateHistory::default();
        history.add(reading(0, 4));
        let mut now = reading(1, 4);
        let other = Rates { records_in: 2.0, bytes_in: -9.0, records_out: f32::INFINITY, bytes_out: 1.0 };
        now.nodes.insert(NodeId::new(2), NodeTraffic { topics: vec![(topic(3), other)], size_bytes: 7 });
        history.add(now);

        let expected = Rates { records_in: 5.0, bytes_in: 3.0, records_out: RATE_MAX, bytes_out: 1.0 };
        assert_eq!(history.current_rates(Some(topic(3))), expected);
        assert_eq!([2, 3].map(|node| history.size_bytes(NodeId::new(node))), [Some(7), None]);
    }

    /// The history has one hour. Its older samples have the busiest topics, and do not claim that the others were idle.
    #[test]
    fn the_history_is_bounded() {
        let mut history = RateHistory::default();
        (0..800).for_each(|round| history.add(reading(round, 1_100)));
        assert_eq!(
            [None, Some(topic(1_099)), Some(topic(1))].map(|topic| history.rates(topic).len()),
            [720, 720, RECENT]
        );
        assert_eq!(
            history.rates(None)[0],
            (Timestamp::from_millis(80), Rates { records_in: 604_450.0, bytes_in: 604_450.0, ..Rates::default() })
        );
        assert!((history.current_rates(Some(topic(3))).records_in - 3.0).abs() < 1e-3);
    }

    /// A reset and a new partition do not count as reading. A coordinator that does not respond leaves a gap.
    #[test]
    fn only_commits_count_as_reading() {
        let mut history = RateHistory::default();
        let group = GroupId::new("g").unwrap();
        for (round, (partitions, committed, latest)) in
            (0..).zip([(1, 0, 100), (1, 50, 110), (1, 10, 110), (2, 900, 1_000)])
        {
            let sums = GroupReading { partitions, committed, latest, lag: u64::try_from(latest - committed).unwrap() };
            history.add(Reading { groups: [(group.clone(), sums)].into(), ..reading(round, 0) });
        }
        let group = GroupView { group, topics: None };
        assert_eq!(history.stalled(&group), SAMPLE_INTERVAL);
        history.add(Reading { has_all_groups: false, ..reading(4, 0) });
        let paces: Vec<_> =
            history.paces(&group).into_iter().map(|(_, pace)| (pace.lag, pace.read, pace.written)).collect();
        assert_eq!(paces, [(60, 10.0, 2.0), (100, 0.0, 0.0), (100, 0.0, 0.0)]);
    }
}

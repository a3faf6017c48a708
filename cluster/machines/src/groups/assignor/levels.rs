//! A quick division for a group whose members subscribe to different topics: it looks at one topic after the other.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::allotments::TopicAllotments;

/// How often each topic is divided. Two or three rounds are usual, and `flow` finds what is left.
const ROUNDS_MAX: usize = 16;

/// Divides all partitions. Afterwards, moving a single partition rarely makes the division more even. `loads` has the
/// number of partitions of each member.
pub(super) fn divide(topics: &mut [TopicAllotments], loads: &mut [usize]) {
    let mut order: Vec<usize> = (0..topics.len()).collect();
    order.sort_by_key(|topic| topics[*topic].allotments.len());
    for _ in 0..ROUNDS_MAX {
        let changed = order.iter().filter(|topic| Levels::new(&mut topics[**topic], loads).level()).count();
        if changed == 0 {
            return;
        }
    }
}

/// The subscribers of a topic, ordered by the number of partitions that they have of all topics.
struct Levels<'a> {
    topic: &'a mut TopicAllotments,
    loads: &'a mut [usize],
    /// The first one is the best to get a partition of the topic.
    receivers: BTreeSet<Receiver>,
    /// The last one is the best to lose a partition of the topic.
    givers: BTreeSet<Giver>,
}

/// The rank of a subscriber for getting a partition. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Receiver {
    load: usize,
    moves: isize,
    count: usize,
    subscriber: usize,
}

/// The rank of a subscriber for losing a partition. The fields are compared in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Giver {
    load: usize,
    moves: Reverse<isize>,
    count: usize,
    subscriber: Reverse<usize>,
}

impl<'a> Levels<'a> {
    fn new(topic: &'a mut TopicAllotments, loads: &'a mut [usize]) -> Self {
        let subscribers = topic.allotments.len();
        let mut levels = Self { topic, loads, receivers: BTreeSet::new(), givers: BTreeSet::new() };
        (0..subscribers).for_each(|subscriber| levels.enter(subscriber));
        levels
    }

    /// Gives the free partitions to the subscribers with the fewest partitions. Then moves partitions from subscribers
    /// with many partitions to those with at least two less. Returns whether anything changed.
    fn level(mut self) -> bool {
        let mut changed = false;
        while let Some(Receiver { load: lowest, subscriber: to, .. }) = self.receivers.first().copied() {
            if self.topic.free == 0 {
                let Some(highest) = self.givers.last().filter(|giver| giver.load >= lowest + 2) else { break };
                let Reverse(from) = highest.subscriber;
                self.leave(from);
                self.topic.take(from);
                self.loads[self.topic.allotments[from].member] -= 1;
                self.enter(from);
            }
            self.leave(to);
            self.topic.give(to);
            self.loads[self.topic.allotments[to].member] += 1;
            self.enter(to);
            changed = true;
        }
        changed
    }

    fn enter(&mut self, subscriber: usize) {
        let (receiver, giver) = self.ranks(subscriber);
        self.receivers.insert(receiver);
        if giver.count > 0 {
            self.givers.insert(giver);
        }
    }

    fn leave(&mut self, subscriber: usize) {
        let (receiver, giver) = self.ranks(subscriber);
        self.receivers.remove(&receiver);
        self.givers.remove(&giver);
    }

    fn ranks(&self, subscriber: usize) -> (Receiver, Giver) {
        let allotment = &self.topic.allotments[subscriber];
        let load = self.loads[allotment.member];
        let count = allotment.count;
        (
            Receiver { load, moves: allotment.moves_to_add(), count, subscriber },
            Giver { load, moves: Reverse(allotment.moves_to_remove()), count, subscriber: Reverse(subscriber) },
        )
    }
}

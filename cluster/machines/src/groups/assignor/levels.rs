//! A fast first approximation of the partition counts for a group whose members subscribe to different topics. It
//! balances one topic at a time.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::allotments::TopicAllotments;

/// The maximum number of balancing passes over all topics. Two or three usually suffice.
const ROUNDS_MAX: usize = 16;

/// Computes approximately balanced partition counts for all topics. `loads` has each member's total number of
/// partitions.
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

/// The subscribers of a topic, ordered by their total number of partitions across all topics.
struct Levels<'a> {
    topic: &'a mut TopicAllotments,
    loads: &'a mut [usize],
    /// The subscribers, sorted so that the best candidate to receive a partition of the topic comes first.
    receivers: BTreeSet<Receiver>,
    /// The subscribers that can lose a partition of the topic, sorted so that the best candidate comes last.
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

    /// Gives the free partitions to the subscribers with the fewest partitions. Then moves partitions from one
    /// subscriber to another as long as the giver has at least two more than the receiver. Returns whether anything
    /// changed.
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

//! Computes the sticky assignor's partition counts for a group whose members all subscribe to the same topics.
//!
//! The counts of any two members differ by at most one, and no assignment with this property moves fewer partitions.
//! Where these two rules leave a choice, each topic is spread across the members.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::allotments::TopicAllotments;

/// Decides how many partitions of each topic each member gets. All topics must have the same subscribers.
pub(super) fn divide(topics: &mut [TopicAllotments]) {
    let Some(subscribers) = topics.first().map(|topic| topic.allotments.len()) else { return };
    let sizes: Vec<usize> = topics.iter().map(TopicAllotments::partitions).collect();
    let quotas = quotas(topics, subscribers, sizes.iter().sum());
    let mut missing = Vec::new();
    for (subscriber, quota) in quotas.into_iter().enumerate() {
        let owned = owned(topics, subscriber);
        if owned > quota {
            release(topics, &sizes, subscriber, owned - quota);
        }
        missing.push(quota.saturating_sub(owned));
    }
    hand_out(topics, &sizes, &mut missing);
}

fn owned(topics: &[TopicAllotments], subscriber: usize) -> usize {
    topics.iter().map(|topic| topic.allotments[subscriber].count).sum()
}

/// How many partitions each subscriber gets. If the partitions do not divide evenly, the subscribers that already have
/// the most get one extra.
fn quotas(topics: &[TopicAllotments], subscribers: usize, partitions: usize) -> Vec<usize> {
    let per_member = partitions / subscribers;
    let mut order: Vec<usize> = (0..subscribers).collect();
    order.sort_by_key(|subscriber| owned(topics, *subscriber) <= per_member);
    let mut quotas = vec![per_member; subscribers];
    for subscriber in &order[..partitions % subscribers] {
        quotas[*subscriber] += 1;
    }
    quotas
}

/// Takes `count` partitions from a subscriber, one at a time. Each comes from the topic in which the subscriber exceeds
/// an even share by the most.
fn release(topics: &mut [TopicAllotments], sizes: &[usize], subscriber: usize, count: usize) {
    let surplus = |topic: usize, owned: usize, subscribers: usize| {
        (owned * subscribers).cast_signed() - sizes[topic].cast_signed()
    };
    let owned = topics
        .iter()
        .enumerate()
        .map(|(position, topic)| (position, topic.allotments[subscriber].count, topic.allotments.len()));
    let owned = owned.filter(|(_, count, _)| *count > 0);
    let mut heap: BinaryHeap<_> =
        owned.map(|(topic, count, all)| (surplus(topic, count, all), Reverse(topic))).collect();
    for _ in 0..count {
        let Some((_, Reverse(position))) = heap.pop() else { return };
        let topic = &mut topics[position];
        topic.take(subscriber);
        let left = topic.allotments[subscriber].count;
        if left > 0 {
            heap.push((surplus(position, left, topic.allotments.len()), Reverse(position)));
        }
    }
}

/// Gives each topic's unassigned partitions to the subscribers that have the fewest partitions of that topic. Large
/// topics are handled last, so that their partitions can even out the members' totals.
fn hand_out(topics: &mut [TopicAllotments], sizes: &[usize], missing: &mut [usize]) {
    let mut order: Vec<usize> = (0..topics.len()).filter(|topic| topics[*topic].free > 0).collect();
    order.sort_by_key(|topic| sizes[*topic]);
    for position in order {
        let topic = &mut topics[position];
        let entry = |count: usize, missing: usize, subscriber: usize| (Reverse(count), missing, Reverse(subscriber));
        let waiting = (0..missing.len()).filter(|subscriber| missing[*subscriber] > 0);
        let mut heap: BinaryHeap<_> = waiting.map(|s| entry(topic.allotments[s].count, missing[s], s)).collect();
        while topic.free > 0 {
            let Some((_, _, Reverse(subscriber))) = heap.pop() else { return };
            topic.give(subscriber);
            missing[subscriber] -= 1;
            if missing[subscriber] > 0 {
                heap.push(entry(topic.allotments[subscriber].count, missing[subscriber], subscriber));
            }
        }
    }
}

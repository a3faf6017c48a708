//! The sticky assignor's numbers for a group whose members all subscribe to the same topics.
//!
//! The numbers of partitions of two members differ by at most one, and no assignment with this property moves fewer
//! partitions. As far as these two rules leave a choice, each topic is spread over the members.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::allotments::TopicAllotments;

/// Divides all partitions. Every topic has the same subscribers.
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

/// How many partitions each subscriber gets. If they cannot be divided evenly, those who have more already keep one
/// more.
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

/// Frees partitions of a subscriber, each of the topic of which it has most above an even part.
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

/// Gives the free partitions of each topic to those who have the fewest of it. Large topics come last, because they can
/// fill any gap.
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

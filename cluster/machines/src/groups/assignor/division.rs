//! The `range` and `roundrobin` assignors, which ignore the previous assignment.

use super::group::{Group, Owners};

/// Cuts each topic into one range for each subscriber. The first subscribers get one partition more if the topic cannot
/// be divided evenly.
pub(super) fn range(group: &Group<'_>) -> Owners {
    let cut = |partitions: usize, subscribers: &[usize]| {
        let per_member = partitions / subscribers.len();
        let longer = partitions % subscribers.len();
        let sizes = (0..subscribers.len()).map(|position| per_member + usize::from(position < longer));
        subscribers.iter().zip(sizes).flat_map(|(member, size)| std::iter::repeat_n(*member, size)).collect()
    };
    group.topics.iter().map(|topic| cut(topic.input.partitions as usize, &topic.subscribers)).collect()
}

/// Deals the partitions of all topics to the members in turn, skipping members that do not subscribe to the topic.
pub(super) fn round_robin(group: &Group<'_>) -> Owners {
    let mut turn = 0;
    let mut deal = |partitions: u32, subscribers: &[usize]| {
        let mut next = subscribers.partition_point(|member| *member < turn);
        let mut owners = Vec::new();
        for _ in 0..partitions {
            let owner = subscribers[next % subscribers.len()];
            owners.push(owner);
            next = next % subscribers.len() + 1;
            turn = owner + 1;
        }
        owners
    };
    group.topics.iter().map(|topic| deal(topic.input.partitions, &topic.subscribers)).collect()
}

//! The `cooperative-sticky` assignor, which balances the members while moving as few partitions as possible.

use super::allotments::{Allotment, TopicAllotments};
use super::group::{Group, Member, Owners, Topic};
use super::place::place;
use super::{even, flow};

pub(super) fn assign(group: &Group<'_>) -> Owners {
    let previous = group.previous();
    let mut allotments: Vec<TopicAllotments> =
        group.topics.iter().zip(&previous).map(|(topic, previous)| kept(topic, previous)).collect();
    if group.topics.windows(2).all(|pair| pair[0].subscribers == pair[1].subscribers) {
        even::divide(&mut allotments);
    } else {
        flow::divide(&mut allotments, group.members.len());
    }
    let topics = group.topics.iter().zip(&previous).zip(&allotments);
    topics.map(|((topic, previous), allotments)| place(group, topic, previous, &allotments.allotments)).collect()
}

/// The partition counts from which balancing starts: every member keeps its previous partitions of the topic.
fn kept(topic: &Topic<'_>, previous: &[Option<Member>]) -> TopicAllotments {
    let mut allotments: Vec<Allotment> =
        topic.subscribers.iter().map(|member| Allotment { member: *member, before: 0, count: 0 }).collect();
    let mut free = 0;
    for owner in previous {
        match owner.and_then(|owner| topic.subscribers.binary_search(&owner).ok()) {
            Some(subscriber) => {
                allotments[subscriber].before += 1;
                allotments[subscriber].count += 1;
            }
            None => free += 1,
        }
    }
    TopicAllotments { free, allotments }
}

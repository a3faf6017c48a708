//! The assignor `cooperative-sticky`: balanced, and with as few moves as possible.

use super::group::{Group, Member, Owners, Topic};
use super::place::place;
use super::shares::{Share, TopicShares};
use super::{even, flow};

pub(super) fn assign(group: &Group<'_>) -> Owners {
    let previous = group.previous();
    let mut shares: Vec<TopicShares> =
        group.topics.iter().zip(&previous).map(|(topic, previous)| kept(topic, previous)).collect();
    if group.topics.windows(2).all(|pair| pair[0].subscribers == pair[1].subscribers) {
        even::divide(&mut shares);
    } else {
        flow::divide(&mut shares, group.members.len());
    }
    let topics = group.topics.iter().zip(&previous).zip(&shares);
    topics.map(|((topic, previous), shares)| place(group, topic, previous, &shares.shares)).collect()
}

/// The division in which each member keeps what it had.
fn kept(topic: &Topic<'_>, previous: &[Option<Member>]) -> TopicShares {
    let mut shares: Vec<Share> =
        topic.subscribers.iter().map(|member| Share { member: *member, before: 0, count: 0 }).collect();
    let mut free = 0;
    for owner in previous {
        match owner.and_then(|owner| topic.subscribers.binary_search(&owner).ok()) {
            Some(subscriber) => {
                shares[subscriber].before += 1;
                shares[subscriber].count += 1;
            }
            None => free += 1,
        }
    }
    TopicShares { free, shares }
}

//! The assignors, which decide which member of a group reads which partitions.
//!
//! They are pure functions. The result depends only on the input, not on the order in which members joined.

mod allotments;
mod division;
mod even;
mod flow;
mod group;
mod input;
mod levels;
mod place;
mod sticky;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use tidegate_types::{Assignor, TopicId};

use group::Group;

pub use input::{Assignment, MemberInput, TopicInput};

/// Assigns each partition of a topic to one member that subscribes to the topic. `members` is keyed by member id.
///
/// The result has an entry for each member. The entry is empty if the member gets no partitions. Partitions of a topic
/// without subscribers are not assigned.
pub fn assign<'a>(
    assignor: Assignor,
    members: &BTreeMap<&'a str, MemberInput<'a>>,
    topics: &BTreeMap<TopicId, TopicInput<'a>>,
) -> BTreeMap<&'a str, Assignment> {
    let group = Group::new(members, topics);
    let owners = match assignor {
        Assignor::Range => division::range(&group),
        Assignor::RoundRobin => division::round_robin(&group),
        Assignor::Sticky | Assignor::CooperativeSticky => sticky::assign(&group),
    };
    group.assignments(&owners)
}

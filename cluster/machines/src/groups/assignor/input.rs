//! The input and output types of the assignors.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_types::{PartitionIndex, TopicId};

/// A member's partitions, by topic. No topic maps to an empty set.
pub type Assignment = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// A member of the group.
#[derive(Debug, Clone, Copy)]
pub struct MemberInput<'a> {
    /// The rack, or availability zone, of the member.
    pub rack: Option<&'a str>,
    /// The name that a static member keeps when it restarts. Assignors sort static members by this name, ahead of the
    /// other members.
    pub instance_id: Option<&'a str>,
    /// The topics that the member subscribes to. Topics that do not exist are ignored.
    pub topics: &'a BTreeSet<TopicId>,
    /// The member's last target assignment. A partition is ignored if it no longer exists, or if the member no longer
    /// subscribes to its topic.
    pub current: &'a Assignment,
}

/// What an assignor needs to know about an existing topic.
#[derive(Debug, Clone, Copy)]
pub struct TopicInput<'a> {
    /// The name, which decides the order of topics.
    pub name: &'a str,
    /// The number of partitions.
    pub partitions: u32,
    /// For each partition, the racks of its replicas. May be shorter than the number of partitions, or empty.
    pub racks: &'a [Vec<&'a str>],
}

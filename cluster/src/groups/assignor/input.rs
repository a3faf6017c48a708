//! What an assignor reads and returns.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_types::{PartitionIndex, TopicId};

/// The partitions of a member, by topic. It has no topic without partitions.
pub type Assignment = BTreeMap<TopicId, BTreeSet<PartitionIndex>>;

/// How the partitions of the subscribed topics are divided among the members of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Assignor {
    /// Each topic is cut into ranges, one for each member: {0, 1} {2, 3} {4, 5}.
    Range,
    /// The members take turns: {0, 3} {1, 4} {2, 5}.
    RoundRobin,
    /// The same assignments as [`Self::CooperativeSticky`], under the name that older clients know.
    Sticky,
    /// Members have equally many partitions, and as few partitions as possible change their member.
    #[default]
    CooperativeSticky,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Self; 4] = [Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];

    /// The name in requests, and in Kafka's clients.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether both give the same assignments, so that their members can share a group.
    pub fn assigns_like(self, other: Self) -> bool {
        self == other || [self, other].iter().all(|assignor| matches!(assignor, Self::Sticky | Self::CooperativeSticky))
    }

    /// The assignor of this name. `uniform`, the name of Kafka's server-side assignor, means
    /// [`Self::CooperativeSticky`].
    pub fn from_name(name: &str) -> Option<Self> {
        if name == "uniform" {
            Some(Self::CooperativeSticky)
        } else {
            Self::ALL.into_iter().find(|assignor| assignor.name() == name)
        }
    }
}

/// A member of the group.
#[derive(Debug, Clone, Copy)]
pub struct MemberInput<'a> {
    /// The rack, or availability zone, of the member.
    pub rack: Option<&'a str>,
    /// The name that a static member keeps when it restarts. Static members come first, in the order of these names.
    pub instance_id: Option<&'a str>,
    /// The topics that the member subscribes to. Topics that do not exist are ignored.
    pub topics: &'a BTreeSet<TopicId>,
    /// The member's last target assignment. Partitions that it can no longer have are ignored.
    pub current: &'a Assignment,
}

/// A topic that exists.
#[derive(Debug, Clone, Copy)]
pub struct TopicInput<'a> {
    /// The name, which decides the order of topics.
    pub name: &'a str,
    /// The number of partitions.
    pub partitions: u32,
    /// For each partition, the racks of its replicas. May be shorter than the number of partitions, or empty.
    pub racks: &'a [Vec<&'a str>],
}

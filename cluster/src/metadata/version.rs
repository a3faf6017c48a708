//! Cluster versions. The version is part of the metadata, and decides which commands and formats the nodes write.
//!
//! A program supports a range of versions. A new program writes nothing that its predecessor cannot read until an
//! operator raises the version, so until then the predecessor can be started again.
//!
//! | version | adds |
//! |---|---|
//! | 1 | one node: topics, configs, producers |
//! | 2 | several nodes: fencing, elections, in-sync replicas, reassignments |
//! | 3 | the journal, which raises the format version of each data directory |
//! | 4 | accounts: users, tokens, ACLs, quotas |
//! | 5 | elections by evidence; a node serves only while the voters confirm it |
//! | 6 | owners of what callers store; restored topics and accounts |
//! | 7 | transactions, and conditions on appends |
//! | 8 | Kafka's protocol: its addresses, members and producers |
//! | 9 | queues; tokens with rules for records |
//!
//! The effect of a command is part of its version. A change of the rules needs a new version, because all nodes must
//! reach the same state.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The version of clusters with one node.
pub const FIRST: u8 = 1;
/// The first version that allows several nodes.
pub const NODES: u8 = 2;
/// The first version in which nodes use the journal.
pub const JOURNAL: u8 = 3;
/// The first version with accounts.
pub const ACCOUNTS: u8 = 4;
/// The first version that trusts no single node.
pub const EVIDENCE: u8 = 5;
/// The first version in which all that a caller stores has an owner, and a restore keeps ids and accounts.
pub const OWNERS: u8 = 6;
/// The first version with transactions.
pub const TRANSACTIONS: u8 = 7;
/// The first version that serves Kafka's clients.
pub const KAFKA: u8 = 8;
/// The first version with queues.
pub const QUEUES: u8 = 9;

/// A range of versions, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The lowest version.
    pub min: u8,
    /// The highest version.
    pub max: u8,
}

impl Versions {
    /// The cluster versions of this program. A new cluster gets the highest one.
    pub const SUPPORTED: Self = Self { min: FIRST, max: QUEUES };

    /// Whether the range has this version.
    pub fn contains(self, version: u8) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// The highest version that both ranges have.
    pub fn highest_common(self, other: Self) -> Option<u8> {
        Some(self.max.min(other.max)).filter(|highest| *highest >= self.min.max(other.min))
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

pub(super) const fn first() -> u8 {
    FIRST
}

pub(super) const fn is_first(version: &u8) -> bool {
    *version == FIRST
}

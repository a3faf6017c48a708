//! The validated names of consumer groups, members and transactional producers, and the partition assignors.

use std::fmt;
use std::sync::Arc;

use crate::limits::GROUP_NAME_CHARACTERS_MAX;

/// How the partitions of the subscribed topics are divided among the members of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Assignor {
    /// Each topic is cut into ranges, one for each member: {0, 1} {2, 3} {4, 5}.
    Range,
    /// Partitions are assigned to the members in turn. Three members get {0, 3}, {1, 4} and {2, 5}.
    RoundRobin,
    /// The same assignments as [`Self::CooperativeSticky`], under the name that older clients know.
    Sticky,
    /// Balances partitions across members, and moves as few partitions as possible.
    #[default]
    CooperativeSticky,
}

impl Assignor {
    /// All assignors.
    pub const ALL: [Self; 4] = [Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];

    /// The assignor's name, as used in requests and by Kafka's clients.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::Sticky => "sticky",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether two assignors produce the same assignments, so that their members can share a group.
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

/// Why a group name, member name or transactional id is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GroupNameError {
    #[error("the name is empty; use 1 to {GROUP_NAME_CHARACTERS_MAX} characters")]
    Empty,
    /// Longer than [`GROUP_NAME_CHARACTERS_MAX`].
    #[error("the name has {0} characters, more than {GROUP_NAME_CHARACTERS_MAX}; choose a shorter name")]
    TooLong(usize),
    /// The name contains a control character, such as a line feed.
    #[error("the name has a control character, such as a line feed, which is not allowed")]
    ControlCharacter,
}

fn check(name: &str) -> Result<(), GroupNameError> {
    let characters = name.chars().count();
    if name.is_empty() {
        Err(GroupNameError::Empty)
    } else if characters > GROUP_NAME_CHARACTERS_MAX {
        Err(GroupNameError::TooLong(characters))
    } else if name.chars().any(char::is_control) {
        Err(GroupNameError::ControlCharacter)
    } else {
        Ok(())
    }
}

macro_rules! group_name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(Arc<str>);

        impl $name {
            /// Checks a name: 1 to 255 characters, no control characters.
            ///
            /// # Errors
            /// The rule that the name breaks.
            pub fn new(name: &str) -> Result<Self, GroupNameError> {
                check(name).map(|()| Self(name.into()))
            }

            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.0)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Self::new(&<String as serde::Deserialize>::deserialize(deserializer)?).map_err(serde::de::Error::custom)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }
    };
}

group_name!(
    /// The name of a consumer group.
    GroupId
);
group_name!(
    /// The name of a group's member, which the client chooses.
    MemberId
);

group_name!(
    /// The name of a transactional producer. Each new producer that uses the name fences the earlier ones.
    TransactionalId
);

impl TransactionalId {
    /// The `__transaction_state` partition that stores this id, chosen by the same rule as for a group.
    pub fn partition(&self, partitions: u32) -> u32 {
        GroupId(Arc::clone(&self.0)).partition(partitions)
    }
}

impl GroupId {
    /// The partition of `__consumer_offsets` that stores the group, if that topic has `partitions` partitions.
    ///
    /// As in Kafka, this is the absolute value of Java's `String.hashCode` of the group's name, modulo the number of
    /// partitions.
    pub fn partition(&self, partitions: u32) -> u32 {
        let hash = self.0.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
        // Kafka uses 0 for `i32::MIN`, whose absolute value overflows.
        let hash = hash.checked_abs().unwrap_or(0).unsigned_abs();
        hash.checked_rem(partitions).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The partitions are those of Kafka 4.4.0.
    #[test]
    fn groups_have_kafkas_partition() {
        for (group, partition) in [("test-group", 12), ("my-group", 12), ("console-consumer-1", 24), ("订单组", 31)]
        {
            assert_eq!(GroupId::new(group).unwrap().partition(50), partition, "{group}");
        }
        // The hash of this name is the smallest integer.
        assert_eq!(GroupId::new("polygenelubricants").unwrap().partition(50), 0);
    }

    #[test]
    fn names_are_checked() {
        assert_eq!(GroupId::new(""), Err(GroupNameError::Empty));
        assert_eq!(MemberId::new("a\nb"), Err(GroupNameError::ControlCharacter));
        let longest = "é".repeat(GROUP_NAME_CHARACTERS_MAX);
        assert!(GroupId::new(&longest).is_ok());
        assert_eq!(GroupId::new(&format!("{longest}x")), Err(GroupNameError::TooLong(256)));
    }
}

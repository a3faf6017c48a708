//! Cluster versions. The version is part of the metadata, and decides which commands and formats the nodes write.
//!
//! A program supports a range of versions. Until an operator raises the version, a new program writes only what its
//! predecessor can read. Up to that point, the predecessor can therefore be started again.
//!
//! So far there is only version 1, which the first release has.
//!
//! The effect of a command is part of its version. A change of the rules needs a new version, because all nodes must
//! reach the same state.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The version of the first release.
pub const FIRST: u8 = 1;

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
    pub const SUPPORTED: Self = Self { min: FIRST, max: FIRST };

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_agree_on_their_highest_common_version() {
        let own = Versions { min: 2, max: 4 };
        for (min, max, expected) in [(1, 1, None), (1, 2, Some(2)), (3, 9, Some(4)), (5, 9, None)] {
            assert_eq!(own.highest_common(Versions { min, max }), expected, "{min}-{max}");
        }
    }
}

//! Validates topic names, and defines the names that are reserved for internal topics.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits;

/// Topic names that clients cannot use. Most belong to Tidegate's or Kafka's internal topics; `__checksum` names the
/// checksum entry in checkpoint files. Never add a name to this list, because an existing cluster may already have a
/// client's topic with that name.
const RESERVED: [&str; 8] = [
    "__audit",
    "__checksum",
    "__cluster_metadata",
    "__consumer_offsets",
    "__queue_state",
    "__remote_log_metadata",
    "__share_group_state",
    "__transaction_state",
];
/// The prefix that is reserved for the names of internal topics that are not listed in `RESERVED`.
const RESERVED_PREFIX: &str = "__tidegate";

/// Why a topic name is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("the name is empty")]
    Empty,
    /// Longer than [`limits::TOPIC_NAME_BYTES_MAX`].
    #[error("the name has {0} characters, more than {max}; shorten it", max = limits::TOPIC_NAME_BYTES_MAX)]
    TooLong(usize),
    /// `.` or `..`, which have a special meaning as directory names.
    #[error("'.' and '..' are not valid names for a topic")]
    Dots,
    /// A character that is not allowed.
    #[error("the character {0:?} is not allowed: use only ASCII letters, digits, '.', '_' and '-'")]
    Character(char),
}

/// A topic's name: 1–249 of the characters `a-z A-Z 0-9 . _ -`, case-sensitive, and neither `.` nor `..`. These are
/// Kafka's rules.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TopicName(Arc<str>);

impl TopicName {
    /// Checks a name.
    ///
    /// # Errors
    /// The rule that the name breaks.
    pub fn new(name: &str) -> Result<Self, NameError> {
        if name.is_empty() {
            return Err(NameError::Empty);
        }
        if let Some(c) = name.chars().find(|c| !(c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))) {
            return Err(NameError::Character(c));
        }
        if name.len() > limits::TOPIC_NAME_BYTES_MAX {
            return Err(NameError::TooLong(name.len()));
        }
        if name == "." || name == ".." {
            return Err(NameError::Dots);
        }
        Ok(Self(name.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether this is an internal topic.
    pub fn is_internal(&self) -> bool {
        Self::is_reserved(&self.0)
    }

    /// Whether only an internal topic can have this name.
    pub fn is_reserved(name: &str) -> bool {
        name.starts_with("__") && (RESERVED.contains(&name) || name.starts_with(RESERVED_PREFIX))
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for TopicName {
    type Error = NameError;

    fn try_from(name: String) -> Result<Self, NameError> {
        Self::new(&name)
    }
}

impl From<TopicName> for String {
    fn from(name: TopicName) -> Self {
        name.0.as_ref().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Exactly those names are accepted that are plain file names on every system.
    #[test]
    fn only_plain_file_names_are_topic_names() {
        let longest = "x".repeat(249);
        for good in ["a", "A.b_c-9", "...", "__internal", longest.as_str()] {
            assert_eq!(TopicName::new(good).map(String::from).as_deref(), Ok(good));
        }
        let too_long = "x".repeat(250);
        for (bad, why) in [
            ("", NameError::Empty),
            (".", NameError::Dots),
            ("..", NameError::Dots),
            ("a/b", NameError::Character('/')),
            ("a b", NameError::Character(' ')),
            ("a\0", NameError::Character('\0')),
            ("订单", NameError::Character('订')),
            (too_long.as_str(), NameError::TooLong(250)),
        ] {
            assert_eq!(TopicName::new(bad), Err(why), "{bad:?}");
        }
    }
}

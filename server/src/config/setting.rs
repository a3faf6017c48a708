//! A configured value and its source.

use std::fmt;

use tidegate_types::cluster_config;

use super::definition::Definition;

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The key's default.
    Default,
    /// A file: its path, and the line if the format has one.
    File(String),
    /// An environment variable.
    Environment(String),
    /// A flag.
    Flag(String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(path) => write!(f, "file {path}"),
            Self::Environment(variable) => write!(f, "environment {variable}"),
            Self::Flag(flag) => write!(f, "flag {flag}"),
        }
    }
}

/// A key of the node's configuration with its value.
#[derive(Clone)]
pub struct Setting {
    /// The key's name. It differs from that of the definition if that contains `<name>`.
    pub key: String,
    /// The key's definition.
    pub definition: &'static Definition,
    /// The value as written.
    pub value: String,
    /// Where the value comes from.
    pub source: Source,
}

impl Setting {
    /// The value for people and log lines, without secrets.
    pub fn shown(&self) -> &str {
        if self.definition.secret && !self.value.is_empty() { "(secret)" } else { &self.value }
    }
}

impl fmt::Debug for Setting {
    /// Hides secrets, because a configuration may be written to the log.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={} ({})", self.key, self.shown(), self.source)
    }
}

/// A config of the cluster in the node's configuration. It is stored when a new cluster starts for the first time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSetting {
    /// The config and its value in the stored unit.
    pub config: cluster_config::Resolved,
    /// Where the value comes from.
    pub source: Source,
}

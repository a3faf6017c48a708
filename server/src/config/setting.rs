//! A configured value and its source.

use std::fmt;

use tidegate_types::cluster_config;

use super::definition::Definition;

/// Where a config's value was set: in a file, the environment or a flag, or by default.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// The key's default.
    Default,
    /// The config file, given as its path and, if known, the line number.
    File(String),
    /// An environment variable.
    Environment(String),
    /// The command-line flag with this name.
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
    /// The config's full name, such as `auth.jwt.corp.issuer` for the definition `auth.jwt.<name>.issuer`.
    pub key: String,
    /// The key's definition.
    pub definition: &'static Definition,
    /// The value as written.
    pub value: String,
    /// Where the value comes from.
    pub source: Source,
}

impl Setting {
    /// The config's value for display and logging. A secret is replaced by a placeholder.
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

/// A cluster-wide config that is set in a node's configuration. It is used only to initialise a new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSetting {
    /// The cluster config and its value, converted to the unit in which it is stored (for example, hours to ms).
    pub config: cluster_config::Resolved,
    /// Where the value comes from.
    pub source: Source,
}

//! Principals: the names of users and user groups, as used in ACLs and quotas.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

const USER: &str = "User:";
const GROUP: &str = "Group:";
/// The longest name after `User:` or `Group:`, in bytes.
const NAME_BYTES_MAX: usize = 512;

/// A user or a group of users, in Kafka's form: `User:alice`, `Group:ops`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Principal(Cow<'static, str>);

impl Principal {
    /// The principal of all callers when the node requires no credentials.
    ///
    /// Kafka uses the same name. The name must not change, because it is an input to the hash from which producer ids
    /// in existing logs were derived.
    pub const ANONYMOUS: Self = Self(Cow::Borrowed("User:ANONYMOUS"));
    /// The node itself. Only the node writes to internal topics.
    pub const NODE: Self = Self(Cow::Borrowed("Node"));
    /// In ACLs and quotas: every user.
    pub const ANY_USER: Self = Self(Cow::Borrowed("User:*"));
    /// The user that the first start creates.
    pub const ADMIN: Self = Self(Cow::Borrowed("User:admin"));

    /// Parses `User:NAME` or `Group:NAME`. Returns `None` for any other prefix, for `Group:*`, and for a name that is
    /// empty, is too long or contains a control character.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.strip_prefix(USER).or_else(|| text.strip_prefix(GROUP).filter(|name| *name != "*"))?;
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control);
        is_valid.then(|| Self(Cow::Owned(text.to_owned())))
    }

    /// Returns `User:NAME`, or `None` if the name is empty, is too long, contains a control character, or is one of the
    /// reserved names `*` and `ANONYMOUS`.
    pub fn user(name: &str) -> Option<Self> {
        Self::parse(&format!("{USER}{name}")).filter(|user| *user != Self::ANY_USER && *user != Self::ANONYMOUS)
    }

    /// The principal of a local user, which is a user stored in the cluster's metadata.
    ///
    /// Returns `None` unless the name has 1 to 64 ASCII letters, digits, `.`, `_`, `@` or `-`, and is neither all dots
    /// nor `ANONYMOUS`. The names of users from external token issuers and from client certificates contain `/` or `=`,
    /// so they never collide with a local user's name.
    pub fn local_user(name: &str) -> Option<Self> {
        let is_plain =
            name.len() <= 64 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte));
        Self::user(name).filter(|_| is_plain && name.bytes().any(|byte| byte != b'.'))
    }

    /// Returns `Group:NAME`, or `None` if the name is empty, is too long, contains a control character, or is `*`.
    pub fn group(name: &str) -> Option<Self> {
        Self::parse(&format!("{GROUP}{name}"))
    }

    /// The full name, such as `User:alice`.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// The name without the `User:` or `Group:` prefix.
    pub fn short_name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }

    pub fn is_group(&self) -> bool {
        self.0.starts_with(GROUP)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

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
    /// The principal of callers on a node that requires no credentials, named as in Kafka. Producer ids in existing
    /// logs are hashed with it, so it must not change.
    pub const ANONYMOUS: Self = Self(Cow::Borrowed("User:ANONYMOUS"));
    /// The node itself. Only the node writes to internal topics.
    pub const NODE: Self = Self(Cow::Borrowed("Node"));
    /// In ACLs and quotas: every user.
    pub const ANY_USER: Self = Self(Cow::Borrowed("User:*"));
    /// The user that the first start creates.
    pub const ADMIN: Self = Self(Cow::Borrowed("User:admin"));

    /// Reads `User:NAME` or `Group:NAME`. `None` for another type, and for a name that is empty, too long or has a
    /// control character.
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.strip_prefix(USER).or_else(|| text.strip_prefix(GROUP).filter(|name| *name != "*"))?;
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control);
        is_valid.then(|| Self(Cow::Owned(text.to_owned())))
    }

    /// The principal of one user. `None` as in [`Principal::parse`], and for the names `*` and `ANONYMOUS`.
    pub fn user(name: &str) -> Option<Self> {
        Self::parse(&format!("{USER}{name}")).filter(|user| *user != Self::ANY_USER && *user != Self::ANONYMOUS)
    }

    /// The principal of a user in the metadata: 1 to 64 letters, digits, `.`, `_`, `@` or `-`, not only dots. Names
    /// from issuers and certificates have `/` or `=`, so they never collide with a local user's name.
    pub fn local_user(name: &str) -> Option<Self> {
        let is_plain =
            name.len() <= 64 && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte));
        Self::user(name).filter(|_| is_plain && name.bytes().any(|byte| byte != b'.'))
    }

    /// The principal of a group. `None` as in [`Principal::parse`].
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

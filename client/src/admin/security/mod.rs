//! Requests that manage users, tokens, ACLs and quotas. Times are milliseconds since 1970. A principal is `User:NAME`,
//! `Group:NAME` or `User:*`.
//!
//! Every request can fail with `unauthenticated` or `forbidden`. Reading users, ACLs and quotas requires `describe` on
//! the cluster. Changing them requires `alter` on the cluster and a credential that is not restricted by a scope.

mod acls;
mod quotas;
mod tokens;
mod usage;
mod users;

pub use acls::{
    Acl, AclChange, AclChanged, AclCheck, AclDecision, AclFilter, AclTemplate, Grant, NamePattern, Operation,
    PatternType, Permission, ResourceType,
};
pub use quotas::{Quota, Rate};
pub use tokens::{BrowserSession, Caller, CreatedToken, NewToken, Revocation, Scope, Ticket, TokenInfo, WriteRule};
pub use usage::{ProducerName, Usage};
pub use users::{FailedLogins, User, UserChange};

//! The routes of users, tokens, ACLs and quotas.

pub(crate) mod acls;
pub(crate) mod backup;
pub(crate) mod logins;
mod requests;
mod responses;
pub(crate) mod tokens;
pub(crate) mod usage;
pub(crate) mod users;

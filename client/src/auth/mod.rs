//! Credentials, and the sources that renew them.

pub mod oauth;
pub(crate) mod password;
pub mod secret;
pub mod token_source;

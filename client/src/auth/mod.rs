//! Client authentication: secrets, and the token sources that obtain and refresh bearer tokens.

pub mod oauth;
pub(crate) mod password;
pub mod secret;
pub mod token_source;

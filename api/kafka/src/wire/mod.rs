//! Kafka's wire format: validates request frames and builds response bodies.

mod apis;
mod body;
#[cfg(test)]
mod decoders;
mod layout;
mod request;
#[cfg(test)]
mod tests;

pub(crate) use self::apis::APIS;
pub use self::body::{Body, Part};
pub use self::request::{Request, WireError};

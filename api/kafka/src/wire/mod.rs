//! Kafka's wire format: validates request frames and builds response bodies.

mod apis;
mod body;
#[cfg(test)]
mod decoders;
mod layout;
mod produce;
mod request;
#[cfg(test)]
mod tests;

pub(crate) use self::apis::APIS;
pub use self::body::{Body, Part};
pub(crate) use self::produce::BATCH_VERSION;
pub use self::request::{Request, WireError};

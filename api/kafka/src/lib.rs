//! The front end for Kafka's protocol. It maps requests onto the [`Gateway`](tidegate_cluster::Gateway).
//!
//! This crate handles connections, Produce and Fetch. The other requests are handled in `tidegate-kafka-handlers`.
//!
//! The modules are layers. `docs/ARCHITECTURE.md` lists them in their order.

mod config;
mod connection;
pub mod context;
pub mod errors;
pub mod names;
pub mod records;
mod sasl;
pub mod share_session;
mod versions;
pub mod wire;

pub use self::config::{Dispatch, KafkaConfig};
pub use self::connection::serve;
pub use self::versions::RELEASE;

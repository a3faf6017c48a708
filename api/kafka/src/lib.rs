//! The front end for Kafka's protocol. It maps requests onto the [`Gateway`](tidegate_cluster::Gateway).
//!
//! The modules are layers. `docs/ARCHITECTURE.md` lists them in their order.

mod config;
mod connection;
mod context;
mod dispatch;
mod errors;
mod handlers;
mod sasl;
mod share_session;
mod wire;

pub use self::config::KafkaConfig;
pub use self::connection::serve;

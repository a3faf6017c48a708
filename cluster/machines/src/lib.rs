//! The state machines of a cluster: its metadata, and the coordinators of groups, transactions and queues.
//!
//! They have no clock and do no I/O. `tidegate-controller` runs the metadata, and `tidegate-cluster` the coordinators.
//! `make run` compiles this crate without optimisation (docs/decisions/build-profiles.md), so code that runs for each
//! record belongs in [`tidegate_model`].
//!
//! The modules are layers, and each uses only lower ones. `docs/ARCHITECTURE.md` lists them in their order.

pub mod coordinator;
pub mod groups;
pub mod metadata;
pub mod queues;
pub mod transactions;

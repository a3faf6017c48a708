//! The cluster's metadata: topics, nodes and configs. Raft replicates it.
//!
//! A broker uses the trait [`MetadataQuorum`](quorum::MetadataQuorum) and the images that it publishes.
//! Raft itself is in the crate `tidegate-controller`, and the effects of commands are in `tidegate-machines`.
//!
//! ```text
//!   broker ── propose(Command) ──> quorum ──> Raft log (synced) ──> state.apply ──> image ── watch ──> broker
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`quorum`] | the trait, and the state of a quorum |
//! | [`command`] | changes of the metadata: the entries of Raft's log |
//! | [`election`] | what is known about the logs of replicas that have restarted |
//! | [`image`], [`node`] | the metadata that brokers read |
//! | `partition`, `partition_list` | a topic's partitions, and an index of their replicas by node |
//! | `growth` | a topic's earlier partition counts |
//! | [`history`] | removed tombstones, and the logs from which a topic was restored |
//! | [`key_index`] | whether a topic's key index can be used |
//! | [`version`] | cluster versions |
//! | [`producers`] | assigned producer ids, and the names that are bound to them |
//! | [`queue`] | the definitions of queues |
//! | `secret` | the cluster's secret, and the ids that are derived with it |

pub mod command;
pub mod election;
mod growth;
pub mod history;
pub mod image;
pub mod key_index;
pub mod node;
mod partition;
mod partition_list;
pub mod producers;
pub mod queue;
pub mod quorum;
pub mod recent;
pub mod secret;
pub mod version;

pub use self::node::name_nodes;

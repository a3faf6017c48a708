//! The cluster's metadata: topics, nodes and configs. Raft replicates it.
//!
//! The rest of this crate uses the trait [`MetadataQuorum`](quorum::MetadataQuorum) and the images that it publishes.
//! Raft itself is in the crate `tidegate-controller`.
//!
//! ```text
//!   broker ── propose(Command) ──> quorum ──> Raft log (synced) ──> state.apply ──> image ── watch ──> broker
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`quorum`] | the trait, and the state of a quorum |
//! | [`command`] | changes of the metadata: the entries of Raft's log |
//! | [`state`] | applying a command: the controller's state machine |
//! | [`election`] | the in-sync replicas and the leader of a partition |
//! | [`evidence`] | what is known about the logs of replicas that have restarted |
//! | [`placement`] | the nodes for new replicas |
//! | `move_plan` | the moves that spread existing replicas |
//! | [`image`], [`node`] | the metadata that brokers read |
//! | `growth` | the earlier numbers of a topic's partitions |
//! | [`history`] | removed tombstones, and the logs from which a topic was restored |
//! | [`version`] | cluster versions |
//! | [`producers`] | assigned producer ids, and the names that are bound to them |
//! | [`queue`] | the definitions of queues |
//! | `secret` | the cluster's secret, and the ids that are derived with it |
//! | `records`, `codec` | the stored form of the state |

pub mod codec;
pub mod command;
pub mod election;
pub mod evidence;
mod growth;
pub mod history;
pub mod image;
pub(crate) mod move_plan;
pub mod node;
pub mod placement;
pub mod producers;
pub mod queue;
pub mod quorum;
pub(crate) mod recent;
mod records;
pub mod secret;
pub mod state;
pub mod version;

pub use codec::CodecError;

pub use self::node::name_nodes;

//! [`RaftQuorum`]: the metadata quorum, implemented with openraft.
//!
//! | file | subject |
//! |---|---|
//! | `raft_quorum`, `raft_config` | the implementation and its configuration |
//! | `raft` | openraft's types, and their stored form |
//! | `log_store`, `state_machine` | openraft's storage, with `storage::kv` |
//! | `network` | openraft's calls to other nodes, with [`tidegate_cluster::peer`] |
//! | `elections`, `pre_votes`, `keep_alive`, `contacts`, `unelected` | electing a leader, and stepping down |
//! | `generations` | recognising an older copy of a voter's store |
//! | [`sole_voter`] | recovery after the majority is lost |

mod contacts;
mod elections;
mod generations;
mod keep_alive;
mod log_store;
mod network;
mod pre_votes;
mod raft;
mod raft_config;
mod raft_quorum;
pub mod sole_voter;
mod state_machine;
mod unelected;

pub(crate) use self::generations::{GenerationPacing, StoreGeneration};
pub use self::raft_config::{Bootstrap, RaftConfig, RaftSnapshotPolicy, RaftTimeouts};
pub use self::raft_quorum::RaftQuorum;

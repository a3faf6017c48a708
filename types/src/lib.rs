//! Types that all other crates use: ids, offsets, names, records, record batches, compression, error codes, configs and
//! limits. This crate has no I/O, no async code and no HTTP.
//!
//! A value of these types is valid: a [`TopicName`] has only allowed characters, a [`RecordBatch`] was checked to its
//! last byte, and a [`SequencedBatch`] has its offsets. Code that gets such a value need not check it again.
//!
//! ```text
//!   RecordSet ──┐ (encoded records)
//!               ├─ BatchBuilder ──> RecordBatch ── sequence() ──> SequencedBatch ──> bytes on disk
//!   client's ───┘      validate()   (complete)                    (offsets, epoch)
//!   batch bytes
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`id`], [`name`], [`offset`], [`time`] | ids, topic names, offsets, timestamps and clocks |
//! | [`time::event`] | parsing event timestamps in common formats |
//! | [`group`] | names of consumer groups and members |
//! | [`record`], [`record::set`] | a record in a batch; the records of a request |
//! | [`record::key`] | the key of a record in an indexed topic |
//! | [`varint`] | variable-length integers |
//! | [`batch`] | the bytes of a record batch |
//! | [`compression`] | the codecs |
//! | [`partitioner`] | the partition of a key |
//! | [`producer_id`] | producer ids, epochs and sequences |
//! | [`transaction`] | ids and outcomes of transactions |
//! | [`topic_config`], [`cluster_config`] | configs of topics, and their defaults in the cluster |
//! | [`group_config`] | configs of consumer groups |
//! | [`amount`] | config values with readable units |
//! | [`acl`] | operations and the other terms of ACLs |
//! | [`error_code`] | the error codes |
//! | [`limits`] | all limits |
//! | [`metric`] | all metrics |
//! | [`json_pointer`] | escaping names in JSON pointers |
//! | [`suggest`] | "did you mean" |

pub mod acl;
pub mod amount;
pub mod batch;
pub mod cluster_config;
pub mod compression;
pub mod error_code;
pub mod group;
pub mod group_config;
pub mod id;
pub mod json_pointer;
pub mod limits;
pub mod metric;
pub mod name;
pub mod offset;
pub mod partitioner;
pub mod producer_id;
pub mod record;
pub mod suggest;
pub mod time;
pub mod topic_config;
pub mod transaction;
pub mod varint;

pub use batch::{BatchBuilder, BatchError, BatchHeader, RecordBatch, SequencedBatch, StoredBatch, StoredBatches};
pub use compression::Codec;
pub use error_code::{ErrorCode, SideEffects};
pub use group::{Assignor, GroupId, MemberId, TransactionalId};
pub use id::{ClusterId, NodeId, PartitionIndex, TopicId, TopicPartition};
pub use limits::Limits;
pub use name::TopicName;
pub use offset::{LeaderEpoch, Offset};
pub use producer_id::{ProducerId, ProducerSequence};
pub use record::key::{InvalidKey, Key};
pub use record::set::{RecordSet, RecordSetBuilder};
pub use record::stream::{StreamName, StreamOffset};
pub use record::{Encoding, OwnedRecord, Record};
pub use time::event::{EventTimeError, parse_event_time};
pub use time::{Clock, Moment, Timestamp};
pub use topic_config::TopicConfig;
pub use transaction::{Outcome, ProducerEpoch, TransactionId};

/// For randomised unit tests: returns `quick`, or `long` in `make test-long`, which sets the variable `TEST_LONG`.
#[doc(hidden)]
pub fn test_volume<T>(quick: T, long: T) -> T {
    if std::env::var_os("TEST_LONG").is_some() { long } else { quick }
}

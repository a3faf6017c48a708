//! Consumer groups: their members share the partitions of topics, and commit offsets.
//!
//! The state of a group is in one partition of `__consumer_offsets`, in Kafka's format. The leader of that partition is
//! the group's coordinator.
//!
//! | file | subject |
//! |---|---|
//! | [`state`] | the state of a group, changed only by records |
//! | [`membership`] | joining, leaving, and moving partitions between members |
//! | [`assignor`] | who gets which partitions |
//! | [`all_groups`] | all groups of a partition, and the timeouts of members |
//! | [`offsets`], [`awaited`] | committing offsets; the first offsets in new topics |
//! | [`transactions`] | offsets that are pending until their marker |
//! | [`kafka`], [`kafka_calls`] | group membership for Kafka clients, and their calls |
//! | [`barrier`] | classic groups, in which a member computes the assignment |
//! | [`kafka_offsets`] | the offsets of Kafka's clients |
//! | [`owners`] | the user that owns a group, and the per-user limit |
//! | [`admin`] | listing, describing and deleting groups, and setting their offsets |
//! | [`cursor`] | a member's positions, which the client keeps |
//! | [`log_record`] | the records in the log |
//! | [`calls`], [`member_state`], [`offsets_by_topic`] | the calls to a coordinator, from this node or another one |
//! | [`machine`] | the state machine trait of a [coordinator](crate::coordinator) |

mod admin;
mod all_groups;
pub mod assignor;
mod awaited;
mod barrier;
mod calls;
mod cursor;
mod kafka;
mod kafka_calls;
mod kafka_offsets;
mod log_record;
mod machine;
mod member_state;
mod membership;
mod offsets;
mod offsets_by_topic;
mod owners;
mod state;
mod transactions;

pub use self::admin::{GroupDescription, GroupState, GroupSummary, MemberDescription, OffsetCommit};
pub use self::all_groups::{GroupCoordinator, GroupMemory};
pub use self::barrier::consumer_protocol::ConsumerSubscription;
pub use self::calls::{GroupCall, GroupReply, Progress};
pub use self::cursor::CursorPosition;
pub use self::cursor::GroupCursor;
pub use self::kafka_calls::{
    AssignedTopic, ClassicJoin, ClassicJoined, ClassicMember, ClassicProtocol, ClassicSync, ClassicSynced,
    ConsumerDescription, ConsumerHeartbeat, ConsumerState, GenerationMember, JoinOutcome, KafkaGroup,
    KafkaGroupDescription, KafkaMember, MemberProtocol,
};
pub use self::kafka_calls::{CONSUMER, KafkaCall, KafkaReply};
pub use self::kafka_offsets::{FetchedOffset, KafkaOffset};
pub use self::kafka_offsets::{KafkaCommit, OffsetsCall};
pub use self::machine::OFFSETS_TOPIC;
pub use self::member_state::{MemberState, MemberTimeout, OwnedPartition, Position};
pub use self::membership::{MemberEpoch, compile};
pub use self::offsets_by_topic::OffsetsByTopic;
pub use self::state::{CommittedOffset, GroupSubscription};
pub use self::transactions::TransactionalOffsets;

#[cfg(test)]
mod tests;

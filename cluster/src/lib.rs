//! The broker core. It manages topics and partitions: which node leads them, how records are written and read, and what
//! an acknowledgement guarantees ([`Acks`]).
//!
//! Protocol handlers use this crate only through the [`Gateway`].
//!
//! The modules form layers, and each module uses only lower layers. `docs/ARCHITECTURE.md` lists them in order.

pub mod broker;
pub mod coordinator;
pub mod expression;
pub mod faults;
pub mod forward;
pub mod gateway;
pub mod idempotence;
pub mod limits;
pub mod membership;
pub mod node;
pub mod partition;
pub mod peer;
pub mod replica_manager;
pub mod stored;
pub mod subscription;

pub use tidegate_storage::Isolation;

pub use broker::{Broker, BrokerParts};
pub use faults::{Availability as PartitionAvailability, FAULTS_SHOWN, Fault, FaultKind, Health};
pub use gateway::{
    BegunTransaction, BoundName, ClusterDescription, CommittedTransaction, ElectionOutcome, EnsureOutcome,
    FetchRequest, Gateway, GroupLag, GroupMember, GroupOverview, GroupPoll, GroupProgress, GroupStart, GroupStats,
    KeyRecords, KeyRouting, MemberPosition, MoveGoal, NewMove, NewRecord, NewToken, NewTopic, NodeDescription,
    NodeOverview, NodeReadiness, OffsetChange, PartialWrite, PartitionDescription, PartitionElection, PartitionLag,
    PartitionName, PartitionResult, PartitionStats, PendingProduce, Produce, ProduceError, ProduceOptions,
    ProduceResponse, ProposedMove, QuorumDescription, ReassignmentDescription, RecordError, RecordErrors, RecordField,
    RecordPlacement, RecordRule, RequestIdentity, ResetTarget, RetryBy, ReusableTicket, StepError, StepPart,
    TopicChange, TopicDescription, TopicOverview, TopicStats, TransactionOptions, TransactionStep, Usage, Work,
};
pub use gateway::{
    ChangedQueue, DeadLetterPage, DeadLetterQuery, DeadLetters, FoundJob, Job, JobHandle, Peeked, PeekedDeadLetter,
    PeekedRecord, QueueChange, QueueDescription, QueueOverview, QueuePosition, QueueRecord, QueueStart, QueueStats,
    ReceiveRequest, Received, RecordAck, Revoked, SeekTarget, ShareHeartbeat, StallReport, Timing, Unsent,
};
pub use gateway::{DEFAULT_STREAM_TOPIC, StreamAddress, StreamPage, StreamReader, StreamStart};
pub use idempotence::ProducerIdentity;
pub use limits::{Incoming, Limit, LimitKind, LimitStatus, Permit, Permits};
pub use node::config::{
    BrokerConfig, CHECKPOINT_INTERVAL, COMPACTION_BACKOFF, COMPACTION_MEMORY, IDEMPOTENCY_MEMORY, KEY_INDEX_MEMORY,
    PRODUCER_EXPIRATION, REPAIR_BACKOFF, RETENTION_CHECK_INTERVAL,
};
pub use node::rates::{GroupPace, QueuePace, Rates, SAMPLE_INTERVAL, TopicReaders};
pub use node::steady_clock::SteadyClock;
pub use partition::RoleChange;
pub use replica_manager::RoleChanges;
pub use stored::FileRanges;
pub use stored::append::{Acks, AppendReceipt, DuplicateStatus};
pub use subscription::{
    FetchError, FetchLimits, Fetched, LatestOffsets, LogChanges, LogHandle, LogVersion, OffsetLookup, OffsetQuery,
    OffsetReset, ReadBound, StartPosition, Subscription,
};
pub use tidegate_machines::groups::{
    AssignedTopic, ClassicJoin, ClassicJoined, ClassicMember, ClassicProtocol, ClassicSync, ClassicSynced,
    CommittedOffset, ConsumerDescription, ConsumerHeartbeat, ConsumerState, FetchedOffset, GenerationMember,
    GroupCursor, GroupDescription, GroupState, GroupSubscription, GroupSummary, JoinOutcome, KafkaGroup,
    KafkaGroupDescription, KafkaMember, KafkaOffset, MemberDescription, MemberProtocol, OffsetCommit,
};
pub use tidegate_machines::queues::calls::{
    ExportedPart, PartId, PushAttempt, PushStatus, ShareMember, SharedTopic, Stall, StallCause,
};
pub use tidegate_machines::transactions::{
    ClientConnection, NameDescription, NamedProducer, TransactionDescription, TransactionPartition, TransactionState,
};
pub use tidegate_model::cursor::{Gap, GapReason, LogPosition, ResumedCursor, TopicCursor};
pub use tidegate_model::error::{
    AbortReason, CommitError, Error, InvalidCursor, KeyError, MemberError, QueueError, StreamError, TransactionError,
};
pub use tidegate_model::metadata::image::{
    Growth, KafkaAddress, MetadataImage, Node, NodeState, PartitionState, Roles, Topic, VersionedImage,
};
pub use tidegate_model::metadata::recent::RecentChange;
pub use tidegate_model::security::principal::Principal;
pub use tidegate_model::verification::{KafkaProducer, VerificationGuard};
pub use tidegate_storage::FileRange;
pub use tidegate_storage::ProducerDescription;
pub use tidegate_storage::keys::{KeyList, ListedKey};
pub use tidegate_types::Assignor;

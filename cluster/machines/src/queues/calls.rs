//! The calls that a queue coordinator accepts, and its replies. Nodes exchange them as JSON, so fields and variants
//! must never be renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::log_state::{LogState, PartitionRef};
use tidegate_model::marker::Marker;
use tidegate_model::metadata::queue::{QueueId, Start};
use tidegate_model::queues::Grant;
use tidegate_model::queues::{AckType, DeadLetter, Outcome, Receipt};
use tidegate_model::queues::{Address, Attempt, Counts, End, Loss, SourceIndex, Totals};
use tidegate_model::queues::{BackoffEnd, DeadLetterChoice, JobAction, JobState, Scan};
use tidegate_model::queues::{OpenRecord, RecordState};
use tidegate_model::security::Credential;
use tidegate_types::{LeaderEpoch, MemberId, Offset, PartitionIndex, ProducerEpoch, Timestamp, TopicId, TopicName};

/// The message that is reported while a queue cannot read more records because of a memory limit.
pub const NO_MEMORY: &str = "the node or the queue's owner has reached its memory limit for queues";

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    Queue {
        id: QueueId,
        call: Box<QueueCall>,
    },
    /// Requests the statistics of all the coordinator's queues. Returns [`Reply::Summaries`].
    Summaries,
    /// Commits or aborts the acknowledgements that a transaction has made. Returns [`Reply::TransactionEnded`].
    EndTransaction {
        marker: Marker,
    },
    /// Tells the coordinator that the start of its own log has been deleted. Checkpoints had made that part obsolete.
    Trimmed,
}

/// A request to the coordinator about one queue. Unless noted otherwise, it returns the `Reply` variant with the same
/// name.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueCall {
    /// Applies a worker's acknowledgements, and then leases more records to it.
    Work {
        settlements: Vec<Settlement>,
        acquire: Option<AcquireRequest>,
    },
    /// Acknowledges records in a transaction. They stay locked until the transaction ends. `number` identifies the
    /// request within the transaction. Returns [`Reply::Done`].
    Lock {
        producer: ProducerEpoch,
        number: u32,
        receipts: Vec<Receipt>,
    },
    Describe,
    Peek {
        state: Option<RecordState>,
        keys: Option<Vec<NonZeroU64>>,
        most: usize,
    },
    /// Requests the first offset that retention must keep in each partition that the queue reads.
    Needed,
    /// Returns the offsets of unfinished records, in at most `most` ranges per partition.
    Unfinished {
        most: usize,
    },
    /// Moves the queue to new positions in its partitions. Returns [`Reply::Done`].
    Seek {
        positions: Vec<Position>,
    },
    Export(PartId),
    /// Imports one part of a snapshot of the queue's state. Returns [`Reply::Done`].
    Import(ImportedPart),
    /// Delivers dead letters again (a redrive), or discards them. Returns [`Reply::Count`].
    Choose {
        log: SourceLog,
        offsets: Vec<Range<Offset>>,
        choice: DeadLetterChoice,
    },
    /// Looks up the record at an offset, and applies `action` to it.
    Job {
        log: SourceLog,
        offset: Offset,
        action: Option<JobAction>,
    },
    /// Ends the wait of all records that are waiting for a retry. Returns [`Reply::Count`].
    EndBackoffs(BackoffEnd),
    /// Reports offsets that have no committed record. Returns [`Reply::Done`].
    SkipGaps {
        log: SourceLog,
        gaps: Vec<Range<Offset>>,
    },
    Heartbeat(Heartbeat),
    /// Sent by the task that reads the queue's partitions. The task reports the records that it has read, and gets a
    /// plan of the offsets to read next.
    ///
    /// `generation` is the version of the plan that the task followed; results from an outdated plan are ignored. A
    /// request without results is a long poll, which waits until the plan changes or a `paused` partition is needed
    /// again.
    Scan {
        generation: Option<u64>,
        results: ScanResults,
        paused: Vec<SourceIndex>,
        wait: Duration,
    },
    /// Reports which records have been copied to the dead-letter topic, and fetches the next records to copy. The queue
    /// gives each record that it wants copied a sequence number, and `from` is the lowest sequence number to return. If
    /// there is nothing to copy, the request waits for up to `wait`.
    DeadLetter {
        ends: Vec<(u64, End)>,
        reported: Vec<(SourceIndex, Loss)>,
        from: u64,
        wait: Duration,
    },
    /// Sets or clears the error that keeps the queue from reading its topics, writing dead letters or calling its
    /// webhook. Returns [`Reply::Done`].
    Report {
        cause: StallCause,
        detail: Option<String>,
    },
    /// Updates the status of the queue's webhook deliveries. Returns [`Reply::Done`].
    ReportPush(PushStatus),
    /// Reports since when the push endpoint has accepted no record, or `None` if it is working. The reply has the
    /// earliest time that was reported since the endpoint last worked. `revision` identifies the queue's definition.
    PushesFailing {
        revision: u64,
        since: Option<Timestamp>,
    },
}

/// A partition that a queue reads, with the state in which the caller has seen its log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SourceLog {
    pub of: PartitionRef,
    pub has_dead_letters: bool,
    pub state: LogState,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Done,
    Work(WorkReply),
    Describe(Box<Description>),
    Summaries(Vec<Summary>),
    Peek {
        records: Vec<OpenRecord>,
        sources: SourceRefs,
    },
    Needed(Vec<(PartitionRef, Offset)>),
    Unfinished(Vec<Position>),
    Export(ExportedPart),
    /// The number of records that this call has changed.
    Count(u64),
    Job {
        /// The record's state before the change.
        state: JobState,
        is_changed: bool,
    },
    PushesFailing(Option<Timestamp>),
    Heartbeat(Membership),
    /// Which offsets to read next for the queue; `None` if the wait ended without a change.
    Scan(Option<ScanPlan>),
    DeadLetter(DeadLetterBatch),
    /// Whether the commit or abort marker ended an open transaction.
    TransactionEnded(bool),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settlement {
    pub receipt: Receipt,
    pub ack_type: AckType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Box<str>>,
}

/// A worker's request for records. See [`Receive`](tidegate_model::queues::Receive) for the meaning of the fields.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AcquireRequest {
    pub holder: Box<str>,
    /// The worker's credential. Revoking it ends the worker's lease on the records.
    pub credential: Option<Credential>,
    pub request: u128,
    pub max_records: usize,
    pub per_key: usize,
    pub lease_ms: u32,
    pub only: Option<Attempt>,
    /// If set, the worker receives records only from these partitions. Dead letters that an operator has sent back for
    /// redelivery are exempt from this restriction.
    pub partitions: Option<BTreeSet<(TopicId, PartitionIndex)>>,
    pub wait: Duration,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct WorkReply {
    /// The result of each acknowledgement in the request.
    pub outcomes: Vec<Outcome>,
    pub grant: Grant,
    pub sources: SourceRefs,
    /// Whether a retry without a wait has ended this request, which must then not wait again.
    pub is_ended: bool,
}

/// Identifies a partition that a queue reads, so that a node can fetch its records.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SourceRef {
    pub of: PartitionRef,
    /// The partition's leader epoch when the queue last read it, used to detect log truncation.
    pub epoch: LeaderEpoch,
    pub has_dead_letters: bool,
}

/// A reply refers to the queue's partitions by index. This map gives the partition for each index.
pub type SourceRefs = BTreeMap<SourceIndex, SourceRef>;

/// A queue's progress in one of the partitions that it reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Position {
    pub of: PartitionRef,
    /// The first offset that the queue has not read yet, with its leader epoch.
    pub next: Start,
    /// The ranges of unfinished records before `next`, in ascending order.
    pub open: Vec<Range<Offset>>,
}

/// Identifies one part of a snapshot that is being exported or imported.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PartId {
    /// The id of the export or import that this part belongs to.
    pub transfer: u64,
    pub index: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExportedPart {
    pub id: PartId,
    /// The number of parts.
    pub count: usize,
    /// The partitions that the snapshot covers. Only the first part lists them.
    pub sources: Vec<SnapshotSource>,
    pub data: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotSource {
    pub index: SourceIndex,
    pub of: PartitionRef,
    pub has_dead_letters: bool,
    /// The lowest offset that the queue still needs in this partition, because the record is unfinished or unread.
    pub first_needed: Option<Offset>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImportedPart {
    pub id: PartId,
    pub sources: Vec<ImportedSource>,
    pub data: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ImportedSource {
    /// The index by which the snapshot refers to this partition.
    pub index: SourceIndex,
    pub of: PartitionRef,
    pub has_dead_letters: bool,
    /// The offset range and leader epoch of the partition's log.
    pub offsets: Range<Offset>,
    pub epoch: LeaderEpoch,
}

/// What the scanner task found when it read a queue's partitions. The coordinator applies the fields in declaration
/// order.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ScanResults {
    /// The logs that were truncated, each with its first lost offset and its new leader epoch.
    pub truncated: Vec<(SourceIndex, Start)>,
    /// The log start offsets.
    pub starts: BTreeMap<SourceIndex, Offset>,
    pub scans: Vec<Scan>,
    /// The topics in which the queue has read all records from before partitions were added, each with the partition
    /// count that followed.
    pub partition_counts: BTreeMap<TopicId, u32>,
}

impl ScanResults {
    /// The partitions that these results refer to, by their index within the queue.
    pub fn sources(&self) -> impl Iterator<Item = SourceIndex> {
        let truncated = self.truncated.iter().map(|(index, _)| *index);
        truncated.chain(self.starts.keys().copied()).chain(self.scans.iter().map(|scan| scan.source))
    }

    pub fn is_empty(&self) -> bool {
        self.truncated.is_empty() && self.starts.is_empty() && self.scans.is_empty() && self.partition_counts.is_empty()
    }
}

/// Tells the scanner, the task that reads a queue's partitions, which offsets to read next.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ScanPlan {
    pub generation: u64,
    /// The queue's partitions that have a leader, ordered by index.
    pub sources: Vec<PlannedSource>,
    /// Whether this plan is an incremental update. `sources` then lists only the partitions that were just read or are
    /// paused, and the others are unchanged.
    pub is_partial: bool,
    /// The memory of the queue in bytes.
    pub memory: usize,
    /// See [`State::partition_counts`](tidegate_model::queues::State::partition_counts).
    pub partition_counts: BTreeMap<TopicId, u32>,
}

impl ScanPlan {
    /// The position of a source partition in `sources`.
    pub fn position(&self, index: SourceIndex) -> Option<usize> {
        self.sources.binary_search_by_key(&index, |planned| planned.index).ok()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlannedSource {
    pub index: SourceIndex,
    pub source: SourceRef,
    /// The offset after the last one that the queue has read or skipped; see
    /// [`State::known_end`](tidegate_model::queues::State::known_end).
    pub known_end: Offset,
    /// The first offset that the queue has yet to read.
    pub first_unread: Option<Offset>,
    /// The offsets to read next. `None` if nothing is unread, or if the queue cannot hold more records; see
    /// [`Queue::wanted`](tidegate_model::queues::Queue::wanted).
    pub wanted: Option<Range<Offset>>,
}

/// A batch of records that the coordinator wants copied to the queue's dead-letter topic.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DeadLetterBatch {
    pub letters: Vec<DeadLetter>,
    pub losses: Vec<LossReport>,
    pub sources: SourceRefs,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LossReport {
    pub source: SourceIndex,
    /// The topic from which records were deleted before the queue had finished processing them. `None` if the name is
    /// unknown, because the whole topic was deleted before this coordinator started.
    pub topic: Option<TopicName>,
    pub partition: PartitionIndex,
    pub loss: Loss,
}

/// A queue's statistics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Summary {
    pub id: QueueId,
    pub counts: Counts,
    pub totals: Totals,
    pub stalls: Vec<Stall>,
    pub waiting_workers: usize,
    pub members: usize,
    pub next_ready: Vec<Address>,
    pub sources: SourceRefs,
    /// Each partition's read and unread offset ranges; see [`State::marks`](tidegate_model::queues::State::marks).
    pub marks: BTreeMap<SourceIndex, Vec<(Range<Offset>, bool)>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Description {
    pub summary: Summary,
    pub longest_keys: Vec<(OpenRecord, usize)>,
    pub push: Option<PushStatus>,
    pub pushes_failing_since: Option<Timestamp>,
    pub members: Vec<ShareMember>,
}

/// Why a queue has stopped reading, delivering or dead-lettering records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    pub cause: StallCause,
    /// A human-readable explanation.
    pub detail: String,
}

/// The kind of problem that keeps a queue from reading, delivering or dead-lettering records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StallCause {
    /// The queue has reached its limit on memory, on leased records, or on records in flight.
    Limit,
    /// The stored state cannot be read.
    State,
    /// One of the partitions that the queue consumes cannot be read.
    Scan,
    /// Dead letters cannot be written.
    DeadLetters,
    /// Records cannot be pushed to the endpoint.
    Push,
}

impl StallCause {
    /// The cause's name in API responses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Limit => "limit",
            Self::State => "state",
            Self::Scan => "scan",
            Self::DeadLetters => "dead-letters",
            Self::Push => "push",
        }
    }
}

/// The status of a queue's push delivery. It is reset when the coordinator moves to another node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushStatus {
    /// Whether the circuit breaker is open, which limits retries to one per second.
    pub is_breaker_open: bool,
    /// The current limit on concurrent requests to the webhook.
    pub window: u32,
    /// The most recent requests to the webhook, newest first.
    pub attempts: Vec<PushAttempt>,
}

/// One HTTP request with which a queue pushed records to its webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushAttempt {
    /// When the request started.
    pub time: Timestamp,
    /// The request's `webhook-id` header.
    pub id: String,
    pub records: usize,
    pub duration_ms: u64,
    /// The HTTP status of the response.
    pub status: Option<u16>,
    /// Why there was no response.
    pub error: Option<String>,
}

/// A heartbeat from a Kafka share consumer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Heartbeat {
    pub member: MemberId,
    /// The member epoch: 0 to join, -1 to leave.
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    /// The subscribed topics; `None` if they are unchanged.
    pub topics: Option<BTreeSet<TopicName>>,
    pub session_timeout: Duration,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Membership {
    pub member: ShareMember,
    /// Whether the response must include the member's assignment. This is the case if the heartbeat contained a list of
    /// subscribed topics, or an epoch other than the current member epoch.
    pub has_news: bool,
}

/// One of Kafka's share consumers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    pub id: MemberId,
    /// The member epoch, incremented whenever the assignment changes.
    pub epoch: i32,
    pub client_id: String,
    /// The address of its client.
    pub client_host: String,
    /// The topics that the consumer subscribes to.
    pub topics: BTreeSet<TopicName>,
    /// The subscribed topics that the queue reads.
    pub assignment: Vec<SharedTopic>,
}

/// A topic assigned to a share consumer. A share consumer is always assigned all partitions of the topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedTopic {
    pub name: TopicName,
    /// The topic id that clients see.
    pub id: TopicId,
    pub partitions: u32,
}

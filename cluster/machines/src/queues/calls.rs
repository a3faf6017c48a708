//! The calls to the coordinator of a queue, and its replies. Nodes exchange them as JSON, so nothing is renamed.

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
use tidegate_model::queues::{Address, Counts, End, Loss, SourceIndex, Totals};
use tidegate_model::queues::{DeadLetterChoice, Scan};
use tidegate_model::queues::{OpenRecord, RecordState};
use tidegate_model::security::Credential;
use tidegate_types::{LeaderEpoch, MemberId, Offset, PartitionIndex, ProducerEpoch, Timestamp, TopicId, TopicName};

/// What the scanner reports while the state of its queue must not grow.
pub const NO_MEMORY: &str = "the queues of the node, or of its owner, take all their memory";

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    Queue {
        id: QueueId,
        call: Box<QueueCall>,
    },
    /// Returns [`Reply::Summaries`].
    Summaries,
    /// Returns [`Reply::TransactionEnded`].
    EndTransaction {
        marker: Marker,
    },
    /// The result of a trim.
    Trimmed,
}

/// A call to one queue, with the reply of the same name unless it says otherwise.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueCall {
    /// Takes the verdicts, and then leases records.
    Work {
        settlements: Vec<Settlement>,
        acquire: Option<AcquireRequest>,
    },
    /// Acknowledges records in the step of a transaction with this number. Returns [`Reply::Done`].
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
    /// The first offset of each source that retention has to keep.
    Needed,
    /// The offsets that are not finished, in up to so many ranges.
    Unfinished {
        most: usize,
    },
    /// Returns [`Reply::Done`].
    Seek {
        positions: Vec<Position>,
    },
    Export(PartId),
    /// Returns [`Reply::Done`].
    Import(ImportedPart),
    /// Redrives or discards dead letters. `log` is that of their partition.
    Choose {
        of: PartitionRef,
        log: LogState,
        offsets: Vec<Range<Offset>>,
        choice: DeadLetterChoice,
    },
    Heartbeat(Heartbeat),
    /// Takes what the scanner has found, if that has seen the current `generation` of the sources. Otherwise it is
    /// ignored. Without findings, the reply waits for another generation, or until a `paused` source is wanted.
    Scan {
        generation: Option<u64>,
        results: ScanResults,
        paused: Vec<SourceIndex>,
        wait: Duration,
    },
    /// Takes the ends of dying records. The reply has the next ones from the serial `from` on, and waits for some.
    DeadLetter {
        ends: Vec<(u64, End)>,
        reported: Vec<(SourceIndex, Loss)>,
        from: u64,
        wait: Duration,
    },
    /// Sets or clears the error of a task. Returns [`Reply::Done`].
    Report {
        cause: StallCause,
        detail: Option<String>,
    },
    /// Returns [`Reply::Done`].
    ReportPush(PushStatus),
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
    /// The number of the dead letters that have had no choice before.
    Choose(u64),
    Heartbeat(Membership),
    /// `None` if the wait has ended without a change.
    Scan(Option<ScanPlan>),
    DeadLetter(DeadLetterBatch),
    /// Whether the transaction was open.
    TransactionEnded(bool),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Settlement {
    pub receipt: Receipt,
    pub ack_type: AckType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Box<str>>,
}

/// A worker's request for records. [`Receive`](tidegate_model::queues::Receive) has the meanings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AcquireRequest {
    pub holder: Box<str>,
    /// Its revocation ends the lease.
    pub credential: Option<Credential>,
    pub request: u128,
    pub max_records: usize,
    pub per_key: usize,
    pub lease_ms: u32,
    pub isolates_failures: bool,
    /// Only records of these partitions, and redriven ones.
    pub partitions: Option<BTreeSet<(TopicId, PartitionIndex)>>,
    pub wait: Duration,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct WorkReply {
    /// One for each settlement.
    pub outcomes: Vec<Outcome>,
    pub grant: Grant,
    pub sources: SourceRefs,
}

/// What a node needs to read the records of a source.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SourceRef {
    pub of: PartitionRef,
    /// The leader epoch in which the queue has last seen the log.
    pub epoch: LeaderEpoch,
    pub has_dead_letters: bool,
}

/// The sources of the addresses in a reply.
pub type SourceRefs = BTreeMap<SourceIndex, SourceRef>;

/// Where a queue is in a partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Position {
    pub of: PartitionRef,
    /// All records from here on are unread.
    pub next: Start,
    /// The earlier offsets that are not finished, ascending.
    pub open: Vec<Range<Offset>>,
}

/// A part of a snapshot on its way to or from a client.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct PartId {
    /// The same for all parts of one export or import.
    pub transfer: u64,
    pub index: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExportedPart {
    pub id: PartId,
    /// The number of parts.
    pub count: usize,
    /// Only the first part has them.
    pub sources: Vec<SnapshotSource>,
    pub data: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotSource {
    pub index: SourceIndex,
    pub of: PartitionRef,
    pub has_dead_letters: bool,
    /// The lowest offset that is open or unread.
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
    /// Its index in the snapshot.
    pub index: SourceIndex,
    pub of: PartitionRef,
    pub has_dead_letters: bool,
    /// The offsets and the leader epoch of its log.
    pub offsets: Range<Offset>,
    pub epoch: LeaderEpoch,
}

/// What the scanner has found in the logs. It is applied in the order of the fields.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ScanResults {
    /// Logs that have lost their ends, with the first lost offset and their new epoch.
    pub truncated: Vec<(SourceIndex, Start)>,
    /// The first offsets of logs.
    pub starts: BTreeMap<SourceIndex, Offset>,
    pub scans: Vec<Scan>,
}

impl ScanResults {
    /// The sources that it is about.
    pub fn sources(&self) -> impl Iterator<Item = SourceIndex> {
        let truncated = self.truncated.iter().map(|(index, _)| *index);
        truncated.chain(self.starts.keys().copied()).chain(self.scans.iter().map(|scan| scan.source))
    }

    pub fn is_empty(&self) -> bool {
        self.truncated.is_empty() && self.starts.is_empty() && self.scans.is_empty()
    }
}

/// What the scanner has to do.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ScanPlan {
    pub generation: u64,
    /// Those that have a leader, in the order of their indexes.
    pub sources: Vec<PlannedSource>,
    /// Whether `sources` has only those of the last findings and the paused ones. The others have not changed.
    pub is_partial: bool,
    /// The memory of the queue in bytes.
    pub memory: usize,
}

impl ScanPlan {
    /// The position of a source in `sources`.
    pub fn position(&self, index: SourceIndex) -> Option<usize> {
        self.sources.binary_search_by_key(&index, |planned| planned.index).ok()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlannedSource {
    pub index: SourceIndex,
    pub source: SourceRef,
    /// As [`State::known_end`](tidegate_model::queues::State::known_end).
    pub known_end: Offset,
    /// As [`Queue::wanted`](tidegate_model::queues::Queue::wanted).
    pub wanted: Option<Range<Offset>>,
}

/// The dead letters that have to be written.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct DeadLetterBatch {
    pub letters: Vec<DeadLetter>,
    pub losses: Vec<LossReport>,
    pub sources: SourceRefs,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LossReport {
    pub source: SourceIndex,
    /// `None` if the topic was deleted before this coordinator began.
    pub topic: Option<TopicName>,
    pub partition: PartitionIndex,
    pub loss: Loss,
}

/// The figures of a queue.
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
    /// As [`State::marks`](tidegate_model::queues::State::marks).
    pub marks: BTreeMap<SourceIndex, Vec<(Range<Offset>, bool)>>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Description {
    pub summary: Summary,
    pub longest_keys: Vec<(OpenRecord, usize)>,
    pub push: Option<PushStatus>,
    pub members: Vec<ShareMember>,
}

/// Why a part of a queue's work has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// The part.
    pub cause: StallCause,
    /// A sentence.
    pub detail: String,
}

/// The part of a queue's work that has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StallCause {
    /// The state is at one of its limits.
    Limit,
    /// The stored state cannot be read.
    State,
    /// A partition is not read.
    Scan,
    /// Dead letters are not written.
    DeadLetters,
    /// The endpoint gets no records.
    Push,
}

impl StallCause {
    /// The name that clients see.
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

/// How the pushes of a queue fare. It begins anew when the coordinator moves.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushStatus {
    /// Whether only probes are sent.
    pub is_breaker_open: bool,
    /// The number of requests that may be under way.
    pub window: u32,
    /// The last requests, the newest first.
    pub attempts: Vec<PushAttempt>,
}

/// One request to an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushAttempt {
    /// When it has begun.
    pub time: Timestamp,
    /// Its `webhook-id`.
    pub id: String,
    /// The number of its records.
    pub records: usize,
    /// How long it has taken.
    pub duration_ms: u64,
    /// The status of the answer.
    pub status: Option<u16>,
    /// Why there was no answer.
    pub error: Option<String>,
}

/// A sign of life from one of Kafka's share consumers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Heartbeat {
    pub member: MemberId,
    /// 0 joins, and -1 leaves.
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    /// `None` if they have not changed.
    pub topics: Option<BTreeSet<TopicName>>,
    pub session_timeout: Duration,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Membership {
    pub member: ShareMember,
    /// Whether the client has to be told its assignment.
    pub has_news: bool,
}

/// One of Kafka's share consumers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    /// Its id.
    pub id: MemberId,
    /// It rises with each change of the assignment.
    pub epoch: i32,
    /// The id that its client states.
    pub client_id: String,
    /// The address of its client.
    pub client_host: String,
    /// The topics that it asks for.
    pub topics: BTreeSet<TopicName>,
    /// Those of them that the queue reads.
    pub assignment: Vec<SharedTopic>,
}

/// A topic of which a share consumer gets all partitions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedTopic {
    /// Its name.
    pub name: TopicName,
    /// Its public id.
    pub id: TopicId,
    /// The number of its partitions.
    pub partitions: u32,
}

//! The gateway is the single entry point through which the protocols (HTTP, WebSocket and Kafka) reach topics, records
//! and the cluster. Every operation runs on behalf of a caller.

mod cluster;
mod cpu;
mod description;
mod groups;
mod produce;
mod queues;
mod read;
mod security;
mod stats;
mod streams;
mod topics;
mod transactions;

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, Violation};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::{Topic, VersionedImage};
use tidegate_model::security::principal::Principal;
use tidegate_model::security::{AuditedRequest, Identity, Method, Operation, Resource};
use tidegate_types::Clock;
use tidegate_types::{NodeId, PartitionIndex, Timestamp, TopicName};

pub use self::cluster::move_plan::{MoveGoal, ProposedMove};
pub use self::cluster::nodes::{DataDirectory, QuorumDescription};
pub use self::cluster::replicas::{
    ElectionOutcome, NewMove, PartitionElection, PartitionName, ReassignmentDescription,
};
pub use self::cpu::Work;
pub use self::description::{
    ClusterDescription, EnsureOutcome, NewTopic, NodeDescription, NodeReadiness, PartitionDescription, TopicChange,
    TopicDescription,
};
pub use self::groups::admin::PartitionLag;
pub use self::groups::lag::{GroupLag, GroupStats};
pub use self::groups::member::{GroupMember, MemberPosition};
pub use self::groups::reset::{OffsetChange, ResetTarget};
pub use self::groups::transactional::GroupProgress;
pub use self::groups::{GroupPoll, GroupStart};
pub use self::produce::Produce;
pub use self::produce::error::{PartialWrite, ProduceError};
pub use self::produce::in_order::{QueuedBatch, SentBatch, WritableTopic};
pub use self::produce::options::{KeyRouting, ProduceOptions};
pub use self::produce::pending::{PendingProduce, RetryBy};
pub use self::produce::producers::BoundName;
pub use self::produce::request_identity::RequestIdentity;
pub use self::produce::response::{PartitionResult, ProduceResponse, RecordPlacement};
pub use self::produce::schedule::Timing;
pub use self::produce::topic_rules::{NewRecord, RecordError, RecordErrors, RecordField, RecordRule};
pub use self::queues::admin::ChangedQueue;
pub use self::queues::background::StallReport;
pub use self::queues::dead_letter_search::{DeadLetterPage, DeadLetterQuery, PeekedDeadLetter};
pub use self::queues::describe::{Peeked, PeekedRecord, QueueDescription, QueueOverview, QueueStats};
pub use self::queues::jobs::{FoundJob, JobHandle};
pub use self::queues::positions::{DeadLetters, QueuePosition, SeekTarget};
pub use self::queues::read::QueueRecord;
pub use self::queues::settings::{QueueChange, QueueStart};
pub use self::queues::share::ShareHeartbeat;
pub use self::queues::work::{Job, ReceiveRequest, Received, RecordAck, Unsent};
pub use self::read::fetch::FetchRequest;
pub use self::read::keys::KeyRecords;
pub use self::read::leader::{EpochOffset, LeaderError, LedPartition};
pub use self::read::partition_read::{PartitionRead, ReadContent, ReadEnds, ReadPosition};
pub use self::read::read_set::{ReadResponse, ReadSet, TopicKey, TopicRef};
pub use self::security::accounts::{NewToken, ReusableTicket};
pub use self::security::revocation::Revoked;
pub use self::security::usage::Usage;
pub use self::stats::overview::{GroupOverview, NodeOverview, TopicOverview};
pub use self::stats::{PartitionStats, TopicStats};
pub use self::streams::read::{StreamPage, StreamReader, StreamStart};
pub use self::streams::{DEFAULT_STREAM_TOPIC, StreamAddress};
pub use self::transactions::step::{StepError, StepPart, TransactionStep};
pub use self::transactions::{BegunTransaction, CommittedTransaction, TransactionOptions};
use crate::broker::Broker;
use crate::broker::caller::Caller;
use crate::limits::{Limit, LimitKind};
use crate::partition::Partition;

/// How long a request waits for this node to reach a metadata version that the client has already seen on another node.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

/// All operations of a node, on behalf of one caller. Cheap to clone.
///
/// Operations on topics, groups, the cluster and accounts check the caller's permissions, and can fail with
/// [`Error::Access`]. Lists omit anything that the caller may not describe. Functions that return no `Result` check
/// nothing.
#[derive(Debug, Clone)]
pub struct Gateway {
    broker: Broker,
    caller: Arc<Caller>,
    /// The request that this gateway serves, if the request is audited.
    request: Option<Arc<AuditedRequest>>,
}

impl Gateway {
    /// Creates a gateway that skips all permission checks (a trusted caller). Use [`Gateway::on_behalf_of`] for
    /// authenticated users.
    pub fn new(broker: &Broker, caller: Principal) -> Self {
        Self {
            broker: broker.clone(),
            caller: broker.caller(Identity::new(Method::None, caller, Vec::new(), None), None),
            request: None,
        }
    }

    pub fn caller(&self) -> &Principal {
        &self.caller.principal
    }

    /// Finds a topic.
    ///
    /// # Errors
    /// [`Error::Access`] unless the caller may describe it; only then [`Error::TopicNotFound`].
    pub fn topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.topic_for(Operation::Describe, name)
    }

    fn topic_for(&self, operation: Operation, name: &str) -> Result<Arc<Topic>, Error> {
        self.authorize(operation, Resource::topic(name))?;
        self.broker.topic(name)
    }

    /// The id of this node.
    pub fn node_id(&self) -> NodeId {
        self.broker.config().node_id
    }

    /// The wall clock's time.
    pub fn now(&self) -> Timestamp {
        self.broker.now()
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        self.broker.clock()
    }

    /// This node's current metadata, not filtered by the caller's permissions. Filter it with [`Gateway::sees_topic`].
    pub fn metadata(&self) -> VersionedImage {
        self.broker.metadata()
    }

    /// The version of the metadata on this node; `None` if the cluster has no other node.
    pub fn shared_version(&self) -> Option<u64> {
        (!self.broker.leaders().is_alone()).then(|| self.metadata().version)
    }

    /// Waits up to 2 s for this node's metadata to reach `version`. Returns true if it did, or if this is the only
    /// node.
    pub async fn catch_up(&self, version: u64) -> bool {
        if self.shared_version().is_none_or(|own| own >= version) {
            return true;
        }
        let mut metadata = self.broker.fetch_context().metadata.clone();
        tokio::time::timeout(CATCH_UP_WAIT, metadata.wait_for(|now| now.version >= version)).await.is_ok()
    }

    /// Checks that no other node leads the partition.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if the partition exists and another node leads it.
    pub fn check_leader(&self, topic: &str, partition: PartitionIndex) -> Result<(), Error> {
        let leader = self.topic(topic).ok().and_then(|topic| topic.partition(partition)?.leader);
        leader
            .filter(|leader| !self.broker.leaders().is_me(*leader))
            .map_or(Ok(()), |leader| Err(Error::NotLeader { leader }))
    }

    /// Returns a partition if this node leads it, or `None` if its requests must be forwarded.
    fn led_here(&self, topic: &Topic, partition: PartitionIndex) -> Result<Option<Arc<Partition>>, Error> {
        match self.broker.partitions().leading(topic, partition) {
            local if self.broker.leaders().is_alone() => local.map(Some),
            Err(Error::NotLeader { .. } | Error::LeaderUnavailable) => Ok(None),
            _ if self.broker.appends().has(PartitionRef::new(topic, partition)) => Ok(None),
            local => local.map(Some),
        }
    }

    /// The caller's per-user limit on memory for request bodies.
    pub fn request_memory(&self) -> &Limit {
        self.limit(LimitKind::Requests)
    }

    /// The caller's per-user limit on memory for responses, including the records that are read for them.
    pub fn response_memory(&self) -> &Limit {
        self.limit(LimitKind::Responses)
    }

    /// The caller's per-user limit for one of the node's resources. For a caller that is exempt from permission checks,
    /// this is the node-wide limit.
    pub fn limit(&self, kind: LimitKind) -> &Limit {
        self.caller.user_limits.of(kind)
    }

    /// Whether the node's lease, its permission to serve clients, is valid for a request that arrived at `now`. If not,
    /// call [`Gateway::check_lease`].
    pub fn has_lease_at(&self, now: std::time::Instant) -> bool {
        self.broker.node_lease().is_valid_at(now.into())
    }

    /// Checks that the node holds its lease, the time-limited permission to serve clients. Call this before examining a
    /// request or its credential. If the lease has only just run out, this waits about a second for a renewal.
    ///
    /// # Errors
    /// [`Error::NodeLeaseExpired`].
    pub async fn check_lease(&self) -> Result<(), Error> {
        self.broker.node_lease().check().await
    }

    /// Waits until this node's lease (its permission to serve clients) expires, at which point streams must be closed.
    pub async fn until_lease_expires(&self) {
        self.broker.node_lease().until_expired_is(true).await;
    }

    /// Whether the node is stopping. It then refuses new requests.
    pub fn is_draining(&self) -> bool {
        self.broker.is_draining()
    }

    /// Waits until the node begins to stop.
    pub async fn until_draining(&self) {
        self.broker.until_draining().await;
    }

    /// Updates the partition health and disk-full metrics to the values that `/v1/cluster` reports.
    pub fn show_health(&self) {
        self.broker.show_health();
        self.show_audit_outbox();
    }

    /// Rejects an attempt to create, change, delete, write to or trim an internal topic.
    ///
    /// # Errors
    /// [`Error::Invalid`] for internal topics, unless the caller is the node itself.
    fn check_not_internal(&self, topic: &TopicName) -> Result<(), Error> {
        if !topic.is_internal() || *self.caller() == Principal::NODE {
            return Ok(());
        }
        let detail = format!("the name '{topic}' is reserved for an internal topic");
        Err(Error::Invalid(vec![Violation { pointer: "/name".to_owned(), code: "reserved-name", detail }]))
    }
}

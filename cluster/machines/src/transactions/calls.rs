//! The calls to a coordinator of transactions, and its replies. Each call can be repeated.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_model::error::AbortReason;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::security::Credential;
use tidegate_model::security::principal::Principal;
use tidegate_types::producer_id::sequence_after;
use tidegate_types::topic_config::Durability;
use tidegate_types::{
    GroupId, LeaderEpoch, NodeId, Offset, Outcome, ProducerEpoch, Timestamp, TopicPartition, TransactionId,
    TransactionalId,
};
use tokio::time::Instant;

/// A call to the coordinator of one partition of `__transaction_state`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Returns `Begun`, or `Ended` if the key was committed.
    Begin(Begin),
    /// Returns `Ended` if the key was committed, else `Done`.
    FindKey { key: RequestKey },
    /// Returns `Granted`, or `Stepped` for a copy of the last step.
    BeginStep { id: TransactionId, access: Access, number: u32, write: Write },
    /// Without `written`, the step has appended nothing. The step of a single request commits, and returns `Ended`.
    EndStep { id: TransactionId, attempt: u64, written: Option<WrittenStep> },
    /// Aborts. `is_settled` says that no append of the step is still on its way.
    FailStep { id: TransactionId, is_settled: bool },
    /// Returns `Ended`.
    Commit { id: TransactionId, access: Access, steps: u32 },
    /// Returns `Ended`.
    Abort { id: TransactionId, access: Access },
    /// Gives a name a new holder, if `follows` is the epoch of its present one. Otherwise it returns `Holder`.
    Claim { name: TransactionalId, owner: Option<Principal>, follows: Option<i64> },
    /// A call for one of Kafka's clients.
    Kafka {
        name: TransactionalId,
        call: KafkaCall,
        /// Only for a request that the client has sent to its coordinator.
        #[serde(skip)]
        connection: Option<ClientConnection>,
    },
    /// Returns `Names` with this name, or with all.
    Names { only: Option<TransactionalId> },
    /// Returns those that will never commit.
    FindOrphans { open: Vec<OpenInPartition> },
    /// Returns `Described` with one transaction.
    Describe { id: TransactionId, access: Access },
    /// Returns `Described` with the transactions that have not ended.
    List { access: Access },
    /// Returns the memory of each owner.
    Usage,
    /// Reports that all markers are acknowledged. No other node can say that.
    #[serde(skip)]
    Marked { id: TransactionId, is_visible: bool },
}

impl Call {
    /// Returns whether the reply asks for the call again, and prepares the call for that.
    ///
    /// A call that fences names what it follows. Only a caller that still waits can correct that, so a late copy of
    /// the call changes nothing.
    pub fn prepare_repeat(&mut self, reply: &Reply) -> bool {
        match (self, reply) {
            (Self::Claim { follows, .. }, Reply::Holder { epoch }) => *follows = *epoch,
            (Self::Begin(begin), Reply::LastTransaction { id }) => begin.follows = *id,
            (_, Reply::Busy) => {}
            _ => return false,
        }
        true
    }
}

/// A call for a client that knows its producer id and epoch. It returns `Producer`, with those for the next call.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KafkaCall {
    /// Fences the earlier holders of the name. A holder that recovers from an error has `presented`.
    Init { owner: Option<Principal>, timeout: Duration, presented: Option<ProducerEpoch> },
    /// Comes before the first batch in these partitions, and begins a transaction if none is open.
    Add {
        producer: ProducerEpoch,
        partitions: Vec<PartitionRef>,
        group: Option<GroupId>,
        credential: Option<Credential>,
    },
    /// Checks that the open transaction has these partitions.
    Verify { producer: ProducerEpoch, partitions: Vec<PartitionRef> },
    /// A client that keeps its epoch gets `RevokeGuards`, unless `revoked` is the result of the latest one.
    End { producer: ProducerEpoch, outcome: Outcome, keeps_epoch: bool, revoked: Option<GuardsRevoked> },
}

/// The result of [`Reply::RevokeGuards`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GuardsRevoked {
    pub round: u64,
    /// Where the transaction has begun, in each partition that has a batch of it.
    pub first_offsets: Vec<(PartitionRef, Offset)>,
}

/// The connection of one of Kafka's clients to this node.
#[derive(Debug, Clone, Copy)]
pub struct ClientConnection {
    /// No other connection of the node has this number.
    pub number: u64,
    /// When the node has accepted it.
    pub accepted_at: Instant,
}

/// The reply to a [`Call`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Begun(TransactionId),
    /// The step may append, with the first sequence of each batch.
    Granted {
        sequences: Vec<i32>,
        time_left: Duration,
    },
    Stepped {
        results: String,
        durability: Durability,
    },
    Ended(Ended),
    Claimed {
        epoch: i64,
    },
    Producer(ProducerEpoch),
    /// The caller has to seal these partitions, and to repeat its call with the result.
    RevokeGuards {
        round: u64,
        partitions: Vec<PartitionRef>,
    },
    Names(Vec<NameDescription>),
    Orphans {
        orphans: Vec<OpenInPartition>,
        coordinator_epoch: LeaderEpoch,
    },
    Described(Vec<TransactionDescription>),
    Usage(Vec<OwnerUsage>),
    /// An earlier request was in the way. The call has waited for it, and has to be repeated.
    Busy,
    /// What a claim has to follow.
    Holder {
        epoch: Option<i64>,
    },
    /// What a begin has to follow.
    LastTransaction {
        id: Option<TransactionId>,
    },
    Done,
}

/// How a transaction begins.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Begin {
    pub access: Access,
    pub name: Option<NamedProducer>,
    pub timeout: Duration,
    pub key: Option<RequestKey>,
    /// The only step of a single request.
    pub write: Option<Write>,
    /// The last transaction of the name. A long transaction begins only if this is right.
    pub follows: Option<TransactionId>,
}

/// One holder of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedProducer {
    /// The name.
    pub id: TransactionalId,
    /// The result of `Gateway::claim_transactional_id`.
    pub epoch: i64,
}

/// The hashes of a caller's `Idempotency-Key` and of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    pub id: i64,
    pub content: i32,
}

/// A caller, and the transactions that it may use.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Access {
    /// `None` without an account.
    pub caller: Option<Principal>,
    /// A hash of the scope of its token. Ids can be guessed, so it reaches only what was begun with the same scope.
    pub scope: Option<i64>,
    pub credential: Option<Credential>,
    /// Whether it also reaches the transactions of others.
    pub reaches_all: bool,
}

impl Access {
    pub(super) fn is_owner(&self, owner: Option<&Principal>) -> bool {
        self.caller.as_ref() == owner
    }

    pub(super) fn allows(&self, owner: Option<&Principal>, scope: Option<i64>) -> bool {
        self.reaches_all || (self.is_owner(owner) && self.scope.is_none_or(|own| scope == Some(own)))
    }
}

/// What a step is about to append.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Write {
    /// Tells a repeated call from the call of a repeated request.
    pub attempt: u64,
    /// A hash of the request.
    pub content: i32,
    /// The node that appends, and the metadata entry that has put it online.
    pub node: NodeId,
    pub online_since: Option<u64>,
    pub batches: Vec<PlannedBatch>,
    pub offsets: Option<PlannedOffsets>,
    /// The partition of `__queue_state` in which it acknowledges records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipts: Option<PartitionRef>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlannedBatch {
    pub of: PartitionRef,
    pub records: u32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PlannedOffsets {
    /// The group's partition of `__consumer_offsets`.
    pub of: PartitionRef,
    pub group: GroupId,
}

impl Write {
    /// The first sequence of each batch, if the partitions go on at `next`.
    pub fn sequences(&self, next: impl Fn(&PartitionRef) -> i32) -> Vec<i32> {
        let mut reached = HashMap::new();
        let mut sequences = Vec::new();
        for PlannedBatch { of, records } in &self.batches {
            let sequence = reached.entry(of).or_insert_with(|| next(of));
            sequences.push(*sequence);
            *sequence = sequence_after(*sequence, *records);
        }
        sequences
    }

    /// The most that its results take: two numbers and a timestamp for each record, as text.
    pub(super) fn result_bytes(&self) -> usize {
        self.batches.iter().map(|batch| 32 * batch.records as usize).sum()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &PartitionRef> {
        let of_coordinators = self.offsets.iter().map(|offsets| &offsets.of).chain(&self.receipts);
        self.batches.iter().map(|batch| &batch.of).chain(of_coordinators)
    }
}

/// A step whose appends are all acknowledged.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WrittenStep {
    /// The offsets of each batch.
    pub offsets: Vec<Range<Offset>>,
    pub durability: Durability,
    /// What a repeated request gets. Only the gateway reads it.
    pub results: String,
}

/// A transaction that is decided.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ended {
    /// As [`Access::scope`].
    pub scope: Option<i64>,
    pub id: TransactionId,
    pub owner: Option<Principal>,
    pub name: Option<TransactionalId>,
    /// `None` if it is committed.
    pub reason: Option<AbortReason>,
    pub steps: u32,
    pub is_visible: bool,
    pub durability: Durability,
    pub key: Option<RequestKey>,
    /// `None` without a key, and if the coordinator had no memory for them.
    pub results: Option<String>,
}

/// A transaction that has batches and no marker in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenInPartition {
    pub of: PartitionRef,
    pub producer: ProducerEpoch,
    pub first_offset: Offset,
}

/// The bytes that an owner has, and may have, in one coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OwnerUsage {
    pub owner: Principal,
    pub used: usize,
    pub limit: usize,
}

/// The state of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TransactionState {
    /// It takes steps.
    Open,
    /// Its commit is decided, and a partition lacks the marker.
    Committing,
    /// Its abort is decided, and a partition lacks the marker.
    Aborting,
    /// All partitions have its commit marker.
    Committed,
    /// No reader gets its records.
    Aborted,
}

/// A transaction, for its caller and for administrators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    /// While it is open, the credential whose revocation aborts it.
    pub credential: Option<Credential>,
    /// Its id, which has the time of its begin.
    pub id: TransactionId,
    /// Its state.
    pub state: TransactionState,
    /// Why it is aborted.
    pub reason: Option<AbortReason>,
    /// The name under which it runs.
    pub transactional_id: Option<TransactionalId>,
    /// The user that has begun it; `None` without accounts.
    pub caller: Option<Principal>,
    /// Its deadline, while it is open.
    pub expires_at: Option<Timestamp>,
    /// The time since its begin.
    pub age: Duration,
    /// The number of the steps that are written.
    pub steps: u32,
    /// The partitions to which it writes records.
    pub partitions: Vec<TransactionPartition>,
    /// The groups whose offsets it commits.
    pub groups: Vec<GroupId>,
}

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameDescription {
    /// The name.
    pub name: TransactionalId,
    /// The id and epoch of its open transaction, or of the next one.
    pub producer: ProducerEpoch,
    /// The timeout of its transactions.
    pub timeout: Duration,
    /// The state of the transaction; `None` if the holder has begun none.
    pub state: Option<TransactionState>,
    /// The begin of the transaction.
    pub begun_at: Option<Timestamp>,
    /// The partitions of an unfinished transaction, in their order. Those of `__consumer_offsets` are among them.
    pub partitions: Vec<TopicPartition>,
}

/// A partition of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPartition {
    /// The partition.
    pub partition: TopicPartition,
    /// The offset of the transaction's first record, once that is acknowledged.
    pub first_offset: Option<Offset>,
}

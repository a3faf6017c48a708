//! The calls that a transaction coordinator accepts, and its replies. Every call is safe to retry.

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

/// A request to the transaction coordinator of one partition of `__transaction_state`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Starts a transaction. Returns `Begun`, or `Ended` if a request with the same idempotency key has been committed.
    Begin(Begin),
    /// Looks up an idempotency key. Returns `Ended` if a request with this key has been committed, otherwise `Done`.
    FindKey { key: RequestKey },
    /// Asks for permission to append one client request's records to a transaction. Returns `Granted`. If the request
    /// is a retry of the last completed one, returns `Stepped` with its earlier results.
    BeginStep { id: TransactionId, access: Access, number: u32, write: Write },
    /// Reports that a step (one request's records) has been written. `written` is `None` if nothing was appended. In a
    /// single-request transaction, this call also commits and returns `Ended`.
    EndStep { id: TransactionId, attempt: u64, written: Option<WrittenStep> },
    /// Aborts the transaction because one of its requests could not be written. `is_settled` means that none of that
    /// request's appends is still in flight.
    FailStep { id: TransactionId, is_settled: bool },
    /// Commits the transaction, in which the client has made `steps` write requests. Returns `Ended`.
    Commit { id: TransactionId, access: Access, steps: u32 },
    /// Aborts the transaction. Returns `Ended`.
    Abort { id: TransactionId, access: Access },
    /// Takes over a transactional id, fencing the client that holds it. `follows` must be that client's epoch;
    /// otherwise the reply is `Holder`, which contains the epoch to retry with.
    Claim { name: TransactionalId, owner: Option<Principal>, follows: Option<i64> },
    /// A transaction request from a Kafka client, such as `InitProducerId` or `EndTxn`.
    Kafka {
        name: TransactionalId,
        call: KafkaCall,
        /// The client's connection, if the client sent the request directly to its coordinator.
        #[serde(skip)]
        connection: Option<ClientConnection>,
    },
    /// Describes the transactional id `only`, or all transactional ids. Returns `Names`.
    Names { only: Option<TransactionalId> },
    /// Asks about the transactions that are still open in a partition. Returns those that will never commit, so that
    /// the partition can abort them.
    FindOrphans { open: Vec<OpenInPartition> },
    /// Describes one transaction. Returns `Described`.
    Describe { id: TransactionId, access: Access },
    /// Lists the transactions that have not ended. Returns `Described`.
    List { access: Access },
    /// Returns how much of this coordinator's transaction memory each user occupies.
    Usage,
    /// Reports that all of a transaction's markers are acknowledged. Only the coordinator's own node can send this
    /// call.
    #[serde(skip)]
    Marked { id: TransactionId, is_visible: bool },
}

impl Call {
    /// Returns true if the request must be sent again, after copying a value from `reply` into its `follows` field.
    ///
    /// Fencing an earlier producer or transaction takes two round trips. The first reply says which one is current, and
    /// the second request names it in `follows`. A delayed duplicate of the request therefore cannot fence a newer one.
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

/// A transaction request from a Kafka client. The reply is `Producer`, with the producer id and epoch to use next.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KafkaCall {
    /// Fences the earlier holders of the transactional id. A client that is recovering from an error sends its current
    /// id and epoch in `presented`.
    Init { owner: Option<Principal>, timeout: Duration, presented: Option<ProducerEpoch> },
    /// Adds partitions to the transaction before their first batch is written. Starts a transaction if none is open.
    Add {
        producer: ProducerEpoch,
        partitions: Vec<PartitionRef>,
        group: Option<GroupId>,
        credential: Option<Credential>,
    },
    /// Checks that the open transaction has these partitions.
    Verify { producer: ProducerEpoch, partitions: Vec<PartitionRef> },
    /// Commits or aborts (`EndTxn`).
    ///
    /// If the client keeps its epoch across transactions, the epoch cannot fence its late writes. The coordinator then
    /// first replies `RevokeGuards`. The caller blocks those writes in the transaction's partitions, and repeats the
    /// request with `revoked` set.
    End { producer: ProducerEpoch, outcome: Outcome, keeps_epoch: bool, revoked: Option<GuardsRevoked> },
}

/// Confirms that a transaction's partitions now reject its late writes, as [`Reply::RevokeGuards`] requested.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct GuardsRevoked {
    pub round: u64,
    /// The transaction's first offset in each partition that it has written to.
    pub first_offsets: Vec<(PartitionRef, Offset)>,
}

/// The connection of one of Kafka's clients to this node.
#[derive(Debug, Clone, Copy)]
pub struct ClientConnection {
    /// The connection's id, unique within this node.
    pub number: u64,
    pub accepted_at: Instant,
}

/// The reply to a [`Call`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Begun(TransactionId),
    /// The request may append its batches to the transaction. `sequences` contains the first sequence number of each
    /// batch.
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
    /// The transaction cannot end until these partitions reject its late writes. The caller must revoke the producer's
    /// verification guards (KIP-890) in them, and then repeat its `End` request.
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
    /// The request was not carried out, because an earlier request was still in progress. The caller must retry.
    Busy,
    /// The epoch of the client that currently holds the transactional id. To take over the id, the caller must retry
    /// with this value in `follows`.
    Holder {
        epoch: Option<i64>,
    },
    /// The transaction was not started, because `Begin` must name the transactional id's previous transaction. The
    /// caller must retry with this id in `follows`.
    LastTransaction {
        id: Option<TransactionId>,
    },
    Done,
}

/// The parameters for starting a transaction.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Begin {
    pub access: Access,
    pub name: Option<NamedProducer>,
    pub timeout: Duration,
    pub key: Option<RequestKey>,
    /// The data to write, if the whole transaction consists of this one request.
    pub write: Option<Write>,
    /// The id of the previous transaction that ran under this transactional id. A multi-request transaction starts only
    /// if the value is correct, so that a delayed duplicate request cannot abort a newer transaction. If the value is
    /// wrong, the reply contains the id to retry with.
    pub follows: Option<TransactionId>,
}

/// A producer, identified by its transactional id and the epoch in which it claimed that id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedProducer {
    pub id: TransactionalId,
    /// The epoch that `Gateway::claim_transactional_id` returned to this producer.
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
    /// The calling user; `None` if the caller has no account.
    pub caller: Option<Principal>,
    /// A hash of the scope of the caller's token. Transaction ids can be guessed, so a scoped token may access only
    /// transactions that were started with the same scope.
    pub scope: Option<i64>,
    pub credential: Option<Credential>,
    /// Whether the caller may also access other users' transactions.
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

/// The data that one request of a transaction (a step) is about to append.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Write {
    /// Identifies one attempt of the client's request. The value stays the same when a node resends this call to the
    /// coordinator, and changes when the client itself retries.
    pub attempt: u64,
    /// A hash of the request's content, used to check that a retry is unchanged.
    pub content: i32,
    /// The node that appends the records. `online_since` is the index of the metadata entry that brought it online.
    pub node: NodeId,
    pub online_since: Option<u64>,
    pub batches: Vec<PlannedBatch>,
    pub offsets: Option<PlannedOffsets>,
    /// The `__queue_state` partition to write to, if the request acknowledges queue records.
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
    /// The first sequence number of each batch. `next` returns a partition's next unused sequence number.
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

    /// An upper bound on the size of the request's produce results: two numbers and a timestamp per record, as text.
    pub(super) fn result_bytes(&self) -> usize {
        self.batches.iter().map(|batch| 32 * batch.records as usize).sum()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &PartitionRef> {
        let of_coordinators = self.offsets.iter().map(|offsets| &offsets.of).chain(&self.receipts);
        self.batches.iter().map(|batch| &batch.of).chain(of_coordinators)
    }
}

/// The result of one request of a transaction (a step), after all its appends are acknowledged.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WrittenStep {
    /// The offsets of each record batch that the request appended.
    pub offsets: Vec<Range<Offset>>,
    pub durability: Durability,
    /// The results to return if the request is retried. They are opaque to the coordinator; only the gateway reads
    /// them.
    pub results: String,
}

/// A transaction whose commit or abort has been decided.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ended {
    /// A hash of the token scope with which the transaction was started; see [`Access::scope`].
    pub scope: Option<i64>,
    pub id: TransactionId,
    pub owner: Option<Principal>,
    pub name: Option<TransactionalId>,
    /// Why the transaction was aborted; `None` if it was committed.
    pub reason: Option<AbortReason>,
    pub steps: u32,
    pub is_visible: bool,
    pub durability: Durability,
    pub key: Option<RequestKey>,
    /// The produce results to return for a retry. `None` if the request had no idempotency key, or if the coordinator
    /// lacked the memory to keep them.
    pub results: Option<String>,
}

/// A transaction that is still open in a partition: the partition has its batches, but no commit or abort marker.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OpenInPartition {
    pub of: PartitionRef,
    pub producer: ProducerEpoch,
    pub first_offset: Offset,
}

/// An owner's memory usage and limit on one coordinator, in bytes.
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
    /// The transaction accepts more writes.
    Open,
    /// The commit is decided, but not all partitions have the marker yet.
    Committing,
    /// The abort is decided, but not all partitions have the marker yet.
    Aborting,
    /// All partitions have the commit marker.
    Committed,
    /// The transaction's records are hidden from readers.
    Aborted,
}

/// A transaction as it is shown to its caller and to administrators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    /// The client credential under which an open transaction runs. Revoking the credential aborts the transaction.
    pub credential: Option<Credential>,
    /// The id, which includes the start time.
    pub id: TransactionId,
    pub state: TransactionState,
    /// Why the transaction was aborted.
    pub reason: Option<AbortReason>,
    pub transactional_id: Option<TransactionalId>,
    /// The user that started the transaction; `None` if the cluster has no accounts.
    pub caller: Option<Principal>,
    /// When the transaction times out, if it is open.
    pub expires_at: Option<Timestamp>,
    /// The time since the transaction started.
    pub age: Duration,
    /// The number of write requests (steps) that the transaction has completed.
    pub steps: u32,
    /// The partitions to which the transaction writes records.
    pub partitions: Vec<TransactionPartition>,
    /// The groups whose offsets the transaction commits.
    pub groups: Vec<GroupId>,
}

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameDescription {
    pub name: TransactionalId,
    /// The producer id and epoch of the open transaction, or of the next transaction.
    pub producer: ProducerEpoch,
    /// The transaction timeout.
    pub timeout: Duration,
    /// The state of the last transaction; `None` if the client that holds the transactional id has not started one.
    pub state: Option<TransactionState>,
    pub begun_at: Option<Timestamp>,
    /// The partitions of an unfinished transaction, sorted, including partitions of `__consumer_offsets`.
    pub partitions: Vec<TopicPartition>,
}

/// A partition of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPartition {
    pub partition: TopicPartition,
    /// The offset of the transaction's first record, once that is acknowledged.
    pub first_offset: Option<Offset>,
}

//! All error codes. Each says whether a retry can help, whether the failed call may have had an effect, and what the
//! client can do.

use std::fmt;

/// Whether a failed call may have changed anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SideEffects {
    /// The call had no effect.
    None,
    /// The call may have had all or a part of its effect.
    Possible,
}

impl SideEffects {
    /// The value in the answer.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Possible => "possible",
        }
    }
}

macro_rules! error_codes {
    ($($(#[doc = $doc:literal])+ $variant:ident = $code:literal, $title:literal,
        retryable: $retryable:literal, side_effects: $effects:ident, advice: $advice:literal;)*) => {
        /// The kind of an error, for clients. Codes are never renamed, and their meaning never changes.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum ErrorCode {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl ErrorCode {
            /// All codes, in the order of the documentation.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The stable name, in kebab-case.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $code,)* }
            }

            /// A short title, the same for every occurrence.
            pub const fn title(self) -> &'static str {
                match self { $(Self::$variant => $title,)* }
            }

            /// The meaning, for the documentation.
            pub const fn description(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc,)+).trim_ascii(),)* }
            }

            /// What the client can do, for the documentation.
            pub const fn advice(self) -> &'static str {
                match self { $(Self::$variant => $advice,)* }
            }

            /// Whether the same call may succeed later.
            pub const fn is_retryable(self) -> bool {
                match self { $(Self::$variant => $retryable,)* }
            }

            /// Whether the failed call may have had an effect.
            pub const fn side_effects(self) -> SideEffects {
                match self { $(Self::$variant => SideEffects::$effects,)* }
            }
        }
    };
}

error_codes! {
    /// The body does not match its content type: invalid JSON, a field of the wrong type, base64 or a content encoding
    /// that cannot be decoded, or an impossible length.
    MalformedBody = "malformed-body", "Malformed body", retryable: false, side_effects: None,
        advice: "Correct the body. `detail` describes the error and names the byte or field.";
    /// A request header has an invalid value.
    MalformedHeader = "malformed-header", "Malformed header", retryable: false, side_effects: None,
        advice: "Correct the header that `header` names, or leave it out.";
    /// A query parameter has an invalid value.
    MalformedParameter = "malformed-parameter", "Malformed query parameter", retryable: false, side_effects: None,
        advice: "Correct the parameter that `parameter` names.";
    /// The body has an unknown JSON field; `did_you_mean` names the most similar one. With `Prefer: handling=lenient`,
    /// unknown fields are ignored.
    UnknownField = "unknown-field", "Unknown field", retryable: false, side_effects: None,
        advice: "Correct the field's name, or send `Prefer: handling=lenient`.";
    /// The query has an unknown parameter; `did_you_mean` names the most similar one.
    UnknownParameter = "unknown-parameter", "Unknown query parameter", retryable: false, side_effects: None,
        advice: "Correct the parameter's name, or leave it out.";
    /// The request comes from a web page whose origin is neither the node's own nor configured. Such pages can only
    /// send GET, HEAD and OPTIONS, and cannot open a WebSocket.
    OriginNotAllowed = "origin-not-allowed", "Origin not allowed", retryable: false, side_effects: None,
        advice: "Add the page's origin to the node's `cors.origins`.";
    /// The request names a host that the node does not know as its own. Refusing it prevents DNS rebinding.
    HostNotAllowed = "host-not-allowed", "Host not allowed", retryable: false, side_effects: None,
        advice: "Call the node by its address, or add the name to the node's `allowed.hosts`.";
    /// The request has no valid credential. `reason` is `missing`, `invalid`, `expired` or `revoked`.
    Unauthenticated = "unauthenticated", "Not authenticated", retryable: false, side_effects: None,
        advice: "Send a valid token in `Authorization: Bearer`; `tidegate login` gets one.";
    /// The caller lacks the right that `operation`, `resource_type` and `resource` name. The resource need not exist.
    Forbidden = "forbidden", "Forbidden", retryable: false, side_effects: None,
        advice: "Ask an administrator for the right. `tidegate acl check` says why it is missing.";
    /// The caller has used up the quota that `quota` names.
    QuotaExceeded = "quota-exceeded", "Quota exceeded", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After`, and send less.";
    /// The node cannot get the keys of the token's issuer, so it cannot tell whether the token is valid.
    IssuerUnavailable = "issuer-unavailable", "Issuer unavailable", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After`. The node's log says why the issuer does not answer.";
    /// The user does not exist, or its name is invalid.
    UserNotFound = "user-not-found", "No such user", retryable: false, side_effects: None,
        advice: "Use a user that `/v1/security/users` lists.";
    /// The token does not exist, or the caller may not revoke it.
    TokenNotFound = "token-not-found", "No such token", retryable: false, side_effects: None,
        advice: "Use the id of a token that `/v1/security/tokens` lists.";
    /// The path does not exist.
    RouteNotFound = "route-not-found", "No such path", retryable: false, side_effects: None,
        advice: "Compare the path with those in `/docs`.";
    /// The topic does not exist, or its name is invalid.
    TopicNotFound = "topic-not-found", "No such topic", retryable: false, side_effects: None,
        advice: "Check the name, or create the topic first: writing to a topic does not create it.";
    /// The topic has no partition with this number.
    PartitionNotFound = "partition-not-found", "No such partition", retryable: false, side_effects: None,
        advice: "Use a partition below `partition_count`. Partitions are counted from 0.";
    /// There is no record at this offset, although there may be records around it.
    RecordNotFound = "record-not-found", "No such record", retryable: false, side_effects: None,
        advice: "Use another offset, or fetch a page of records that begins at this one.";
    /// The node does not exist.
    NodeNotFound = "node-not-found", "No such node", retryable: false, side_effects: None,
        advice: "Use a node that `/v1/nodes` lists.";
    /// The reassignment does not exist. The cluster remembers the last 100 that have ended.
    ReassignmentNotFound = "reassignment-not-found", "No such reassignment", retryable: false, side_effects: None,
        advice: "Use a reassignment that `/v1/reassignments` lists.";
    /// The path does not support this method; `Allow` lists the supported ones.
    MethodNotAllowed = "method-not-allowed", "Method not allowed", retryable: false, side_effects: None,
        advice: "Use a method that `Allow` lists.";
    /// The request arrived too slowly.
    RequestTimeout = "request-timeout", "Request timeout", retryable: true, side_effects: None,
        advice: "Send the request again on a faster connection, or in smaller parts. Continue a stream at `line`.";
    /// A topic with this name exists already.
    TopicAlreadyExists = "topic-already-exists", "Topic already exists", retryable: false, side_effects: None,
        advice: "Use the existing topic, or send `PUT` to make sure that it has the settings you need.";
    /// The topic exists, but with other settings than requested; `differences` lists them.
    TopicDiffers = "topic-differs", "Topic differs", retryable: false, side_effects: None,
        advice: "Request the existing settings, or change the topic with `PATCH`.";
    /// The body is larger than the node accepts, either as received or after decompression.
    BodyTooLarge = "body-too-large", "Body too large", retryable: false, side_effects: None,
        advice: "Send several smaller requests, or use the NDJSON stream.";
    /// A record or batch is larger than the topic's `max.message.bytes`.
    RecordTooLarge = "record-too-large", "Record too large", retryable: false, side_effects: None,
        advice: "Send fewer records in one request, make the record smaller, or raise the topic's `max.message.bytes`.";
    /// The URI is longer than the node accepts.
    UriTooLong = "uri-too-long", "URI too long", retryable: false, side_effects: None,
        advice: "Shorten the query.";
    /// The head of the request is larger than the node accepts.
    HeadersTooLarge = "headers-too-large", "Request head too large", retryable: false, side_effects: None,
        advice: "Send fewer or shorter headers.";
    /// The path does not accept the request's content type.
    UnsupportedMediaType = "unsupported-media-type", "Unsupported media type", retryable: false, side_effects: None,
        advice: "Send a content type that `supported` lists.";
    /// The content encoding is not supported. The supported ones are gzip, zstd, br and deflate, and snappy for bodies
    /// that are no streams.
    UnsupportedContentEncoding = "unsupported-content-encoding", "Unsupported content encoding", retryable: false, side_effects: None,
        advice: "Use a supported encoding, or send the body without one.";
    /// The offset is below the earliest offset (`reason: trimmed`) or above the latest (`reason: future`).
    OffsetOutOfRange = "offset-out-of-range", "Offset out of range", retryable: false, side_effects: None,
        advice: "Continue at `earliest_offset` (`trimmed`) or `latest_offset` (`future`), or set `offset_reset`.";
    /// Another node leads the partition.
    NotLeader = "not-leader", "Not the leader", retryable: true, side_effects: None,
        advice: "Send the request to the node that `leader` names.";
    /// An earlier request with another body used the same `Idempotency-Key`. Nothing was written.
    IdempotencyKeyReused = "idempotency-key-reused", "Idempotency key reused", retryable: false, side_effects: None,
        advice: "Use a new key for each new request, and the same key only to repeat a request with the same body.";
    /// The request's `Producer-Seq` does not follow the producer's last record in the partition. Nothing was written.
    SequenceGap = "sequence-gap", "Sequence gap", retryable: false, side_effects: None,
        advice: "Send the records from `expected_seq` on first. If they are lost, continue with a new epoch at sequence 0.";
    /// The request's epoch is below the producer's current one. Nothing was written.
    ProducerFenced = "producer-fenced", "Producer fenced", retryable: false, side_effects: None,
        advice: "Stop if another instance uses this producer name. Otherwise continue with an epoch above `current_epoch`, at sequence 0.";
    /// A stored batch has a producer id that this cluster has not assigned, or that belongs to a producer name. Nothing
    /// was written.
    UnknownProducerId = "unknown-producer-id", "Unknown producer id", retryable: false, side_effects: None,
        advice: "Get an id from `POST /v1/producers`, and begin at sequence 0. To copy batches from elsewhere, send them with `producers=drop`.";
    /// The partition's log ends at `log_end_offset`, not at the request's `expected_offset`. Nothing was written.
    OffsetMismatch = "offset-mismatch", "Offset mismatch", retryable: false, side_effects: None,
        advice: "If this request was sent before, check whether its batches were written. If they were not, another client writes to the partition.";
    /// `Producer-Id`, `Producer-Epoch` and `Producer-Seq` apply to one partition, but the path names none.
    ProducerHeadersNeedPartition = "producer-headers-need-partition", "Producer headers need a partition", retryable: false, side_effects: None,
        advice: "Send the records to `/v1/topics/{topic}/partitions/{partition}/records`, or use an `Idempotency-Key`.";
    /// The caller has no such transaction, or it has ended so long ago that its outcome is forgotten.
    TransactionNotFound = "transaction-not-found", "No such transaction", retryable: false, side_effects: None,
        advice: "Use the `transaction_id` of the begin, as the same user. If a commit was sent long ago, look for its records.";
    /// The transaction is aborted, and no reader gets its records. `reason` says why.
    TransactionAborted = "transaction-aborted", "Transaction aborted", retryable: false, side_effects: None,
        advice: "Begin another transaction, and send all steps again.";
    /// The transaction is committed, so it takes no step and cannot be aborted.
    TransactionCommitted = "transaction-committed", "Transaction committed", retryable: false, side_effects: None,
        advice: "Treat its records as written. Begin another transaction for further records.";
    /// The result depends on another transaction, which is still open. Nothing was changed.
    TransactionConflict = "transaction-conflict", "Transaction conflict", retryable: true, side_effects: None,
        advice: "Repeat the request after a short pause. `tidegate transaction list` shows the open transactions.";
    /// The group has no such member: it has left, or it was silent for longer than its session timeout.
    UnknownMember = "unknown-member", "Unknown member", retryable: false, side_effects: None,
        advice: "Join the group again with `PUT`, and continue with the cursor of the answer.";
    /// Another client has joined the group under this member's name, or the request is out of date.
    FencedMemberEpoch = "fenced-member-epoch", "Fenced member epoch", retryable: false, side_effects: None,
        advice: "Stop if another client uses the name. Otherwise join the group again with `PUT`, and continue with the cursor of the answer.";
    /// The members of the group use another assignor.
    InconsistentAssignor = "inconsistent-assignor", "Inconsistent assignor", retryable: false, side_effects: None,
        advice: "Join with the assignor that `assignor` names. Without that field, Kafka clients assign by their own rules: use another group.";
    /// An active member of the group has the same `instance_id`. `member_id` names it.
    InstanceIdInUse = "instance-id-in-use", "Instance id in use", retryable: false, side_effects: None,
        advice: "Wait until the other member has left or its session timeout is over, or replace it with `takeover`.";
    /// A member can commit offsets only of its own partitions. Nothing was changed.
    PartitionNotAssigned = "partition-not-assigned", "Partition not assigned", retryable: false, side_effects: None,
        advice: "Leave out the partition that `topic` and `partition` name: another member may read it now.";
    /// The consumer group does not exist.
    GroupNotFound = "group-not-found", "No such group", retryable: false, side_effects: None,
        advice: "Compare the name with those in `GET /v1/groups`. A group exists from its first member or committed offset on.";
    /// The group has members. Its offsets can only be changed by them, and it cannot be deleted.
    GroupNotEmpty = "group-not-empty", "Group not empty", retryable: false, side_effects: None,
        advice: "Stop the group's members first, or wait until their session timeout is over.";
    /// There is no queue with this name.
    QueueNotFound = "queue-not-found", "No such queue", retryable: false, side_effects: None,
        advice: "Compare the name with those in `GET /v1/queues`. `PUT /v1/queues/{queue}` creates a queue.";
    /// The queue exists with other settings than the request has. Nothing was changed.
    QueueDiffers = "queue-differs", "Queue differs", retryable: false, side_effects: None,
        advice: "Request the existing settings, or change the queue with `PATCH`.";
    /// Queues and consumer groups share their names, and one of the other kind has this name.
    NameInUse = "name-in-use", "Name in use", retryable: false, side_effects: None,
        advice: "Choose another name, or delete the queue or the group that has it.";
    /// The queue's coordinator has lost the export or import that the part belongs to, as after a failover.
    SnapshotInterrupted = "snapshot-interrupted", "Snapshot interrupted", retryable: false, side_effects: None,
        advice: "Start again with part 0.";
    /// The receipt was changed, or comes from another queue, or from an earlier queue with this name.
    InvalidReceipt = "invalid-receipt", "Invalid receipt", retryable: false, side_effects: None,
        advice: "Send the receipt unchanged to the queue that has given it.";
    /// The lease has ended, and no other worker has got the record yet. Nothing was changed.
    LeaseOver = "lease-over", "Lease over", retryable: false, side_effects: None,
        advice: "Stop the work: the record is delivered again. If the work is done, a plain acknowledgement still counts.";
    /// Another worker has got the record, or it becomes a dead letter. In a transaction: the record may also be
    /// finished. Nothing was changed.
    LeaseLost = "lease-lost", "Lease lost", retryable: false, side_effects: None,
        advice: "Stop the work on this record. Extend leases in time, or ask for longer ones.";
    /// An earlier record of the same key is still open. Nothing was changed.
    OutOfOrder = "out-of-order", "Out of order", retryable: false, side_effects: None,
        advice: "Settle the records of a key in the order in which they were delivered.";
    /// The group's committed offset is not the request's `expected_next_offset`. Nothing was changed.
    OffsetChanged = "offset-changed", "Offset changed", retryable: false, side_effects: None,
        advice: "Read the offsets again, and decide anew.";
    /// A partition of the request is being moved already. Nothing was changed.
    ReassignmentInProgress = "reassignment-in-progress", "Reassignment in progress", retryable: false, side_effects: None,
        advice: "Wait until the reassignment that `detail` names has ended, or cancel it.";
    /// The state of the cluster does not allow this change of its nodes, replicas or version. Nothing was changed.
    ClusterChangeRefused = "cluster-change-refused", "Cluster change refused", retryable: false, side_effects: None,
        advice: "Do what `detail` says first, then repeat the request.";
    /// The cursor was changed, is incomplete, or belongs to another member or topic. A topic that was created again is
    /// another one.
    InvalidCursor = "invalid-cursor", "Invalid cursor", retryable: false, side_effects: None,
        advice: "Send the last `cursor` as it is. Without one, join the group again, or begin at another position.";
    /// A WebSocket frame breaks the protocol: an unknown `op`, a wrong order, an `id` or `sub` that is in use, or too
    /// much credit.
    InvalidFrame = "invalid-frame", "Invalid frame", retryable: false, side_effects: None,
        advice: "Correct the client. `detail` names the rule.";
    /// A WebSocket has as many unanswered requests as `ready` allows.
    TooManyInFlight = "too-many-in-flight", "Too many requests in flight", retryable: true, side_effects: None,
        advice: "Wait for an answer, then send the frame again.";
    /// The filter of the request or of its token needs too many steps or bytes for one record; `partition` and `offset`
    /// name the record.
    FilterTooExpensive = "filter-too-expensive", "Filter too expensive", retryable: false, side_effects: None,
        advice: "Simplify the expression, or continue after `offset`.";
    /// A record breaks a rule of the topic; `errors` lists the broken rules. Nothing was written.
    RecordRejected = "record-rejected", "Record rejected", retryable: false, side_effects: None,
        advice: "Correct the records whose `index` is in `errors`, and send all records again.";
    /// The request is well-formed, but a value breaks a rule; `errors` lists the broken rules.
    ValidationFailed = "validation-failed", "Validation failed", retryable: false, side_effects: None,
        advice: "Correct each value whose `pointer` is in `errors`.";
    /// A stored batch is malformed, has a wrong CRC, or has inconsistent fields. Nothing was written.
    CorruptBatch = "corrupt-batch", "Corrupt batch", retryable: false, side_effects: None,
        advice: "Build the batch again. The error occurred in the program that built it, or during the transfer.";
    /// The config does not exist; `did_you_mean` names the most similar one.
    UnknownConfig = "unknown-config", "Unknown config", retryable: false, side_effects: None,
        advice: "Correct the name. The guide's page on configs lists all configs.";
    /// The node failed unexpectedly. Its log has details for the `request_id`.
    Internal = "internal", "Internal error", retryable: true, side_effects: Possible,
        advice: "Look up the `request_id` in the node's log. Before you write again, check whether the records were written.";
    /// The node has not finished starting.
    Starting = "starting", "Starting", retryable: true, side_effects: None,
        advice: "Wait until `/readyz` returns 200, then repeat the request.";
    /// The node is stopping.
    Draining = "draining", "Draining", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After` seconds, when the node has restarted.";
    /// The node is fenced, or cut off from the majority of the voters. It serves no requests, because its answers might
    /// be out of date.
    NodeLeaseExpired = "node-lease-expired", "Node lease expired", retryable: true, side_effects: None,
        advice: "Repeat the request on another node. If all nodes answer so, start a majority of the voters.";
    /// The topic is being restored from a backup. It can be neither read nor written until the restore has finished.
    TopicRestoring = "topic-restoring", "Topic is being restored", retryable: true, side_effects: None,
        advice: "Repeat the request later. If the restore was interrupted, run `tidegate backup restore` again.";
    /// The requests in progress exceed the node's memory limits.
    Overloaded = "overloaded", "Overloaded", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After` seconds. If the error persists, send fewer or smaller requests at a time.";
    /// The partition has no leader at present.
    LeaderUnavailable = "leader-unavailable", "Leader unavailable", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After` seconds.";
    /// The partition has fewer in-sync replicas than `min.insync.replicas`. Nothing was written.
    NotEnoughReplicas = "not-enough-replicas", "Not enough replicas", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After` seconds. If the error stays, start the nodes that are down.";
    /// The metadata quorum did not answer in time.
    MetadataUnavailable = "metadata-unavailable", "Metadata unavailable", retryable: true, side_effects: Possible,
        advice: "Check whether the change was made. If not, repeat the request. `PUT` on a topic can be repeated without a check.";
    /// The partition's files cannot be read or written: the disk failed, or the partition could not be opened. Nothing
    /// was written.
    StorageFailed = "storage-failed", "Storage failed", retryable: true, side_effects: None,
        advice: "Repeat the request after `Retry-After` seconds. If the error persists, `tidegate cluster health` names the file: repair or replace its disk.";
    /// A file of the partition is damaged. If the node found the damage when it started, the partition is offline;
    /// otherwise only reads of the damaged part fail.
    CorruptLog = "corrupt-log", "Corrupt log", retryable: false, side_effects: None,
        advice: "Stop the node, and run `tidegate log verify` on its data directory. It prints the file and the byte.";
    /// The disk is full.
    StorageFull = "storage-full", "Storage full", retryable: true, side_effects: None,
        advice: "Free space on the disk, then repeat the request.";
    /// The node has no file descriptors left for another partition. It reserves some for connections.
    TooManyOpenFiles = "too-many-open-files", "Too many open files", retryable: false, side_effects: None,
        advice: "Raise the node's limit on open files (`ulimit -n`) and restart it, or use fewer partitions.";
    /// Some partitions of the request were written, others were not; `results` has the outcome for each record.
    PartialWrite = "partial-write", "Partial write", retryable: true, side_effects: Possible,
        advice: "With an `Idempotency-Key`, send the same request again: only the missing records are written. Without a key, send the records that are `not_written` in `results`, and check whether the `unknown` ones were written.";
    /// The write was accepted, but its result is unknown: it did not finish in time, the leader changed, or the disk
    /// failed.
    WriteTimeout = "write-timeout", "Write timeout", retryable: true, side_effects: Possible,
        advice: "With an `Idempotency-Key` or a sequence, send the same request again: it is written only once. Otherwise, first check whether the records were written.";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Codes are distinct and in kebab-case.
    #[test]
    fn codes_are_distinct_and_kebab_case() {
        let names: BTreeSet<_> = ErrorCode::ALL.iter().map(|c| c.as_str()).collect();
        assert_eq!(names.len(), ErrorCode::ALL.len());
        for code in ErrorCode::ALL {
            assert!(code.as_str().chars().all(|c| c.is_ascii_lowercase() || c == '-'), "{code}");
            assert!(!code.description().is_empty() && !code.title().is_empty());
            assert!(code.advice().ends_with('.') && code.advice() != code.description(), "{code} says what to do");
        }
    }
}

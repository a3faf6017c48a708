//! Defines all error codes. Each says whether a retry can help, whether the failed request may have had an effect, and
//! what the client can do.

use std::fmt;

/// Whether a failed request may have changed anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SideEffects {
    /// The request had no effect.
    None,
    /// The request may have had all or a part of its effect.
    Possible,
}

impl SideEffects {
    /// The value as it appears in a response.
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

            /// What the error code means, for the documentation.
            pub const fn description(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc,)+).trim_ascii(),)* }
            }

            /// What the client can do, for the documentation.
            pub const fn advice(self) -> &'static str {
                match self { $(Self::$variant => $advice,)* }
            }

            /// Whether the same request may succeed later.
            pub const fn is_retryable(self) -> bool {
                match self { $(Self::$variant => $retryable,)* }
            }

            /// Whether the failed request may have had an effect.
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
        advice: "Correct the header named in `header`, or omit it.";
    /// A query parameter has an invalid value.
    MalformedParameter = "malformed-parameter", "Malformed query parameter", retryable: false, side_effects: None,
        advice: "Correct the parameter named in `parameter`.";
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
    /// The node does not recognise the request's host name as its own. Rejecting such requests prevents DNS rebinding.
    HostNotAllowed = "host-not-allowed", "Host not allowed", retryable: false, side_effects: None,
        advice: "Connect to the node by its address, or add the name to the node's `allowed.hosts`.";
    /// The request has no valid credential. `reason` is `missing`, `invalid`, `expired` or `revoked`.
    Unauthenticated = "unauthenticated", "Not authenticated", retryable: false, side_effects: None,
        advice: "Send a valid token in `Authorization: Bearer`; `tidegate login` gets one.";
    /// The caller lacks the permission described by `operation`, `resource_type` and `resource`. This error does not
    /// imply that the resource exists.
    Forbidden = "forbidden", "Forbidden", retryable: false, side_effects: None,
        advice: "Ask an administrator for the permission. `tidegate acl check` says why it is missing.";
    /// The caller has exceeded a quota. The error's `quota` field says which one.
    QuotaExceeded = "quota-exceeded", "Quota exceeded", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After`, and reduce your traffic.";
    /// The node cannot get the keys of the token's issuer, so it cannot tell whether the token is valid.
    IssuerUnavailable = "issuer-unavailable", "Issuer unavailable", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After`. The node's log says why the issuer is unavailable.";
    /// The user does not exist, or its name is invalid.
    UserNotFound = "user-not-found", "No such user", retryable: false, side_effects: None,
        advice: "Use a user that `/v1/security/users` lists.";
    /// The token does not exist, or the caller may not revoke it.
    TokenNotFound = "token-not-found", "No such token", retryable: false, side_effects: None,
        advice: "Use the id of a token that `/v1/security/tokens` lists.";
    /// The API has no endpoint at the request's path.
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
        advice: "Use another offset, or fetch a page of records starting at this offset.";
    /// The key has no record, or its last record is a tombstone.
    KeyNotFound = "key-not-found", "No such key", retryable: false, side_effects: None,
        advice: "Check the key. To create it only if it is still missing, write a record with `expected_key_end` 0.";
    /// The stream does not exist, was deleted, or has expired.
    StreamNotFound = "stream-not-found", "No such stream", retryable: false, side_effects: None,
        advice: "Check the name. Create the stream with `PUT` before you append to it.";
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
    /// The topic already exists with settings other than the requested ones; `differences` lists them.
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
    /// The request line and headers are larger than the node accepts.
    HeadersTooLarge = "headers-too-large", "Request head too large", retryable: false, side_effects: None,
        advice: "Send fewer or shorter headers.";
    /// The path does not accept the request's content type.
    UnsupportedMediaType = "unsupported-media-type", "Unsupported media type", retryable: false, side_effects: None,
        advice: "Send a content type that `supported` lists.";
    /// The content encoding is not supported. The node supports gzip, zstd, br and deflate, as well as snappy for
    /// bodies that are not streamed.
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
        advice: "Use a new key for each new request, and the same key only to retry a request with the same body.";
    /// The request's `Producer-Seq` does not follow the producer's last record in the partition. Nothing was written.
    SequenceGap = "sequence-gap", "Sequence gap", retryable: false, side_effects: None,
        advice: "First send the missing records, starting at `expected_seq`. If they are lost, continue with a new epoch at sequence 0.";
    /// The request's epoch is below the producer's current one. Nothing was written.
    ProducerFenced = "producer-fenced", "Producer fenced", retryable: false, side_effects: None,
        advice: "Stop if another instance uses this producer name. Otherwise continue with an epoch above `current_epoch`, at sequence 0.";
    /// A batch sent in Kafka's binary format has a producer id that this cluster did not assign, or that belongs to a
    /// named producer. Nothing was written.
    UnknownProducerId = "unknown-producer-id", "Unknown producer id", retryable: false, side_effects: None,
        advice: "Get an id from `POST /v1/producers`, and start at sequence 0. To copy batches from elsewhere, send them with `producers=drop`.";
    /// A conditional write failed, because the partition's log ends at `log_end_offset`, not at the request's
    /// `expected_offset`. Nothing was written.
    OffsetMismatch = "offset-mismatch", "Offset mismatch", retryable: false, side_effects: None,
        advice: "If this request was sent before, check whether its batches were written. If they were not, another client writes to the partition.";
    /// A record's `expected_key_end` differs from the key's end, because the key was written or deleted meanwhile.
    KeyChanged = "key-changed", "Key has changed", retryable: false, side_effects: None,
        advice: "Read the key again, and decide whether to write with the new `key_end`. If the request was sent before without an `Idempotency-Key`, the change may be its own.";
    /// The stream has another content type or expiry than the request, or already has a later `Stream-Seq`.
    StreamConflict = "stream-conflict", "Request conflicts with the stream", retryable: false, side_effects: None,
        advice: "`HEAD` shows the stream's content type and expiry. To change them, use a new stream.";
    /// The stream is closed, so nothing can be appended to it.
    StreamClosed = "stream-closed", "Stream is closed", retryable: false, side_effects: None,
        advice: "Use a new stream. `Stream-Next-Offset` is the end of this one.";
    /// A stream's producer has been replaced by one with the same id and a higher epoch.
    StaleProducerEpoch = "stale-producer-epoch", "Producer epoch is stale", retryable: false, side_effects: None,
        advice: "Stop writing. To take the stream over again, use a higher epoch than `Producer-Epoch`, and sequence 0.";
    /// The offset is not a position in this stream. The stream was deleted and created again, or has lost data.
    StreamOffsetGone = "stream-offset-gone", "Stream offset is gone", retryable: false, side_effects: None,
        advice: "Discard what you have read, and read the stream again from `offset=-1`.";
    /// The topic has no key index, or has older records that are not in the partition of their key.
    NoKeyIndex = "no-key-index", "No key index", retryable: false, side_effects: None,
        advice: "Set `key.index=lookup` on the topic. If the error names a record, delete the records up to it, or copy the topic to a new one that has the index.";
    /// The headers `Producer-Id`, `Producer-Epoch` and `Producer-Seq` apply to a single partition, but the request's
    /// path does not specify a partition.
    ProducerHeadersNeedPartition = "producer-headers-need-partition", "Producer headers need a partition", retryable: false, side_effects: None,
        advice: "Send the records to `/v1/topics/{topic}/partitions/{partition}/records`, or use an `Idempotency-Key`.";
    /// The caller has no such transaction, or the transaction ended so long ago that its outcome is no longer stored.
    TransactionNotFound = "transaction-not-found", "No such transaction", retryable: false, side_effects: None,
        advice: "Use the `transaction_id` that was returned when the transaction started, as the same user. If the commit was sent long ago, check whether its records are in the topic.";
    /// The transaction was aborted, either earlier or because this request failed. None of its records, offsets or
    /// queue acknowledgements are committed. `reason` says why.
    TransactionAborted = "transaction-aborted", "Transaction aborted", retryable: false, side_effects: None,
        advice: "Start a new transaction, and send all steps again.";
    /// The transaction is already committed, so it accepts no further requests to write and cannot be aborted.
    TransactionCommitted = "transaction-committed", "Transaction committed", retryable: false, side_effects: None,
        advice: "Treat its records as written. Start a new transaction for further records.";
    /// The result depends on another transaction, which is still open. Nothing was changed.
    TransactionConflict = "transaction-conflict", "Transaction conflict", retryable: true, side_effects: None,
        advice: "Retry the request after a short pause. `tidegate transaction list` shows the open transactions.";
    /// The group has no such member: the member has left, or its session has timed out.
    UnknownMember = "unknown-member", "Unknown member", retryable: false, side_effects: None,
        advice: "Join the group again with `PUT`, and continue with the cursor from the response.";
    /// The request's member epoch or generation is not the member's current one, because another client has joined the
    /// group under this member's name, or because the request is out of date. This error can also mean that the group
    /// is rebalancing and the member must join again.
    FencedMemberEpoch = "fenced-member-epoch", "Fenced member epoch", retryable: false, side_effects: None,
        advice: "Stop if another client uses the name. Otherwise join the group again with `PUT`, and continue with the cursor from the response.";
    /// The client cannot join the group, because the group's members use a different partition assignor.
    InconsistentAssignor = "inconsistent-assignor", "Inconsistent assignor", retryable: false, side_effects: None,
        advice: "Join with the assignor that `assignor` names. If that field is absent, the group's Kafka clients assign partitions themselves, so use another group.";
    /// An active member of the group has the same `instance_id`. `member_id` names it.
    InstanceIdInUse = "instance-id-in-use", "Instance id in use", retryable: false, side_effects: None,
        advice: "Wait until the other member has left or its session has timed out, or replace it with `takeover`.";
    /// A member can commit offsets only for the partitions that are assigned to it. Nothing was changed.
    PartitionNotAssigned = "partition-not-assigned", "Partition not assigned", retryable: false, side_effects: None,
        advice: "Leave out the partition that `topic` and `partition` name: another member may read it now.";
    /// The consumer group does not exist.
    GroupNotFound = "group-not-found", "No such group", retryable: false, side_effects: None,
        advice: "Compare the name with those in `GET /v1/groups`. A group is created when its first member joins or its first offset is committed.";
    /// The group has members, so it cannot be deleted, and only its members can change its offsets.
    GroupNotEmpty = "group-not-empty", "Group not empty", retryable: false, side_effects: None,
        advice: "Stop the group's members first, or wait until their sessions have timed out.";
    /// There is no queue with this name.
    QueueNotFound = "queue-not-found", "No such queue", retryable: false, side_effects: None,
        advice: "Compare the name with those in `GET /v1/queues`. `PUT /v1/queues/{queue}` creates a queue.";
    /// The queue exists, but its settings differ from the request. Nothing was changed.
    QueueDiffers = "queue-differs", "Queue differs", retryable: false, side_effects: None,
        advice: "Request the existing settings, or change the queue with `PATCH`.";
    /// Queues and consumer groups share one namespace, so a queue cannot have a group's name, nor a group a queue's.
    NameInUse = "name-in-use", "Name in use", retryable: false, side_effects: None,
        advice: "Choose another name, or delete the queue or the group that has it.";
    /// The request is for one part of a multi-part export or import of a queue's state, but the queue's coordinator no
    /// longer knows that export or import, for example after a failover.
    SnapshotInterrupted = "snapshot-interrupted", "Snapshot interrupted", retryable: false, side_effects: None,
        advice: "Start again with part 0.";
    /// The receipt, which identifies one delivery of a queue's record, was modified, or was issued by another queue or
    /// by an earlier queue with this name.
    InvalidReceipt = "invalid-receipt", "Invalid receipt", retryable: false, side_effects: None,
        advice: "Send the receipt unchanged to the queue that issued it.";
    /// The worker's lease (its temporary lock on a queue's record) has ended, but no other worker has received the
    /// record yet. Nothing was changed.
    LeaseOver = "lease-over", "Lease over", retryable: false, side_effects: None,
        advice: "Stop processing the record, because it will be delivered again. If you have already finished, a plain acknowledgement is still accepted.";
    /// The worker no longer holds the queue's record, because it was delivered to another worker, or is being
    /// dead-lettered. In a transaction, this error can also mean that the record is already finished. Nothing was
    /// changed.
    LeaseLost = "lease-lost", "Lease lost", retryable: false, side_effects: None,
        advice: "Stop processing this record. Extend leases before they expire, or request longer leases.";
    /// The queue rejected the acknowledgement, because an earlier record with the same key is still unfinished. Nothing
    /// was changed.
    OutOfOrder = "out-of-order", "Out of order", retryable: false, side_effects: None,
        advice: "Acknowledge the records of a key in the order in which they were delivered.";
    /// The group's committed offset is not the request's `expected_next_offset`. Nothing was changed.
    OffsetChanged = "offset-changed", "Offset changed", retryable: false, side_effects: None,
        advice: "Read the offsets again, and retry with the current values if the change is still needed.";
    /// A partition in the request is already being reassigned. Nothing was changed.
    ReassignmentInProgress = "reassignment-in-progress", "Reassignment in progress", retryable: false, side_effects: None,
        advice: "Wait until the reassignment that `detail` names has ended, or cancel it.";
    /// The state of the cluster does not allow this change of its nodes, replicas or version. Nothing was changed.
    ClusterChangeRefused = "cluster-change-refused", "Cluster change refused", retryable: false, side_effects: None,
        advice: "Do what `detail` says first, then retry the request.";
    /// The cursor, which encodes a reader's position, was modified, is incomplete, or belongs to another member or
    /// topic. A topic that was deleted and created again counts as a different topic.
    InvalidCursor = "invalid-cursor", "Invalid cursor", retryable: false, side_effects: None,
        advice: "Send the last `cursor` unchanged. If you no longer have it, join the group again, or start at another position.";
    /// A WebSocket frame violates the protocol: it has an unknown `op`, arrives in the wrong order, uses an `id` or
    /// `sub` that is already in use, or grants too much credit.
    InvalidFrame = "invalid-frame", "Invalid frame", retryable: false, side_effects: None,
        advice: "Correct the client. `detail` names the rule.";
    /// The WebSocket has reached the limit on in-flight requests that its `ready` frame announced.
    TooManyInFlight = "too-many-in-flight", "Too many requests in flight", retryable: true, side_effects: None,
        advice: "Wait for a response, then send the frame again.";
    /// Evaluating the request's filter or the token's filter takes too many steps or bytes for one record; `partition`
    /// and `offset` identify the record.
    FilterTooExpensive = "filter-too-expensive", "Filter too expensive", retryable: false, side_effects: None,
        advice: "Simplify the expression, or continue after `offset`.";
    /// A record breaks a rule of the topic; `errors` lists the broken rules. Nothing was written.
    RecordRejected = "record-rejected", "Record rejected", retryable: false, side_effects: None,
        advice: "Correct the records whose `index` is in `errors`, and send all records again.";
    /// The request is well-formed, but a value breaks a rule; `errors` lists the broken rules.
    ValidationFailed = "validation-failed", "Validation failed", retryable: false, side_effects: None,
        advice: "Correct each value whose `pointer` is in `errors`.";
    /// A batch sent in Kafka's binary format is malformed, has a wrong CRC, or has inconsistent fields. Nothing was
    /// written.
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
        advice: "Wait until `/readyz` returns 200, then retry the request.";
    /// The node is stopping.
    Draining = "draining", "Draining", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After` seconds, when the node has restarted.";
    /// The node is fenced, or cannot reach a majority of the metadata quorum's voters. It serves no requests, because
    /// its responses might be stale.
    NodeLeaseExpired = "node-lease-expired", "Node lease expired", retryable: true, side_effects: None,
        advice: "Retry the request on another node. If all nodes return this error, start a majority of the voters.";
    /// The topic is being restored from a backup. It can be neither read nor written until the restore has finished.
    TopicRestoring = "topic-restoring", "Topic is being restored", retryable: true, side_effects: None,
        advice: "Retry the request later. If the restore was interrupted, run `tidegate backup restore` again.";
    /// The key index is being built, or is catching up with the log.
    IndexBuilding = "index-building", "Key index is being built", retryable: true, side_effects: None,
        advice: "Retry the request later. The metric `tidegate_key_index_lag_offsets` shows how much is left to index.";
    /// The requests in progress exceed the node's memory limits.
    Overloaded = "overloaded", "Overloaded", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After` seconds. If the error persists, send fewer or smaller requests at a time.";
    /// The partition has no leader at present.
    LeaderUnavailable = "leader-unavailable", "Leader unavailable", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After` seconds.";
    /// The partition has fewer in-sync replicas than `min.insync.replicas`. Nothing was written.
    NotEnoughReplicas = "not-enough-replicas", "Not enough replicas", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After` seconds. If the error persists, start the nodes that are down.";
    /// A request to the metadata quorum did not complete. For example, it timed out, the quorum's leader was changing,
    /// or the node's metadata store has stopped.
    MetadataUnavailable = "metadata-unavailable", "Metadata unavailable", retryable: true, side_effects: Possible,
        advice: "Check whether the change was made. If not, retry the request. `PUT` on a topic is safe to retry without checking.";
    /// The partition's files cannot be read or written: the disk failed, or the partition could not be opened. Nothing
    /// was written.
    StorageFailed = "storage-failed", "Storage failed", retryable: true, side_effects: None,
        advice: "Retry the request after `Retry-After` seconds. If the error persists, `tidegate cluster health` names the file: repair or replace its disk.";
    /// A file of the partition is damaged. If the node found the damage when it started, the partition is offline;
    /// otherwise only reads of the damaged part fail.
    CorruptLog = "corrupt-log", "Corrupt log", retryable: false, side_effects: None,
        advice: "Stop the node, and run `tidegate log verify` on its data directory. It prints the file and the byte.";
    /// The disk is full.
    StorageFull = "storage-full", "Storage full", retryable: true, side_effects: None,
        advice: "Free space on the disk, then retry the request.";
    /// The new partitions would exceed a node's limit on the number of partitions.
    TooManyPartitions = "too-many-partitions", "Too many partitions", retryable: false, side_effects: None,
        advice: "Use fewer partitions, delete unused topics, add nodes, or raise `limit.partitions` and restart the node.";
    /// The node has no file descriptor left for a file that it needs.
    TooManyOpenFiles = "too-many-open-files", "Too many open files", retryable: false, side_effects: None,
        advice: "Raise the node's limit on open files (`ulimit -n`) and restart it.";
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

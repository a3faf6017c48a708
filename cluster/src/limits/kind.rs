//! What is limited, in the order in which work may wait for it.

macro_rules! kinds {
    ($($variant:ident $name:literal $what:literal,)*) => {
        /// What a [`Limit`](super::Limit) counts. Work that holds one kind may wait only for later kinds.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum LimitKind {
            $(#[doc = $what] $variant,)*
        }

        impl LimitKind {
            /// All kinds in their order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The name in JSON and in metrics.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// What errors call a limit of this kind, or a share of it.
            pub(crate) const fn describe(self, is_sub_limit: bool) -> &'static str {
                match self {
                    $(Self::$variant if is_sub_limit => concat!("this user's share of ", $name),)*
                    $(Self::$variant => $what,)*
                }
            }
        }
    };
}

kinds! {
    Connections "connections" "connections of clients",
    RefusedConnections "refused_connections" "connections that are being refused",
    KeyWaiters "key_waiters" "requests that wait for an identity provider's keys",
    QueuedSignatureChecks "queued_signature_checks" "tokens that wait for a check of their signature",
    SignatureChecks "signature_checks" "checks of signatures",
    PeerConnects "peer_connects" "new connections to another node",
    KafkaFrames "kafka_frame_bytes" "received frames of Kafka's clients",
    KafkaReserve "kafka_reserve_bytes" "memory that completes frames of Kafka's clients",
    KafkaRequests "kafka_request_bytes" "decoded requests of Kafka's clients",
    KafkaJoins "kafka_join_bytes" "requests of Kafka's clients that wait for a rebalance",
    Uploads "upload_bytes" "large bodies of requests that are being received or written",
    WaitingBodies "waiting_bodies" "bodies of this connection that wait for memory",
    UploadReserve "upload_reserve_bytes" "memory that completes large bodies of requests",
    Requests "request_bytes" "bytes of requests under way on the node",
    Forwarded "forwarded_requests" "requests waiting for other nodes",
    ForwardedBytes "forwarded_bytes" "bytes waiting for other nodes",
    PartitionRequests "partition_requests" "requests waiting for the partition",
    PartitionBytes "partition_bytes" "bytes waiting for the partition",
    Markers "markers" "markers waiting for the partition",
    Appends "appends" "appends without a result",
    Replication "replication_bytes" "replicated batches that are not written yet",
    Subscriptions "subscription_bytes" "the memory of live subscriptions",
    Filters "filter_bytes" "the filters of readers",
    Messages "message_bytes" "large messages to slow clients",
    KeyIndexes "key_index_bytes" "indexes of the latest records of keys",
    KeyLists "key_list_bytes" "lists of the latest records of keys",
    Queues "queue_bytes" "the state of the queues of the node",
    QueueReads "queue_read_bytes" "batches that are read for queues",
    Responses "response_bytes" "bytes of responses under way on the node",
    ResponseFiles "response_files" "open files of responses",
    KafkaResponses "kafka_response_bytes" "responses to Kafka's clients",
    Descriptions "descriptions" "requests that copy the state of a coordinator",
    PushConnections "push_connections" "connections to the endpoints of queues",
    Pushes "push_bytes" "records that are being pushed",
    Lookups "lookups" "lookups of host names",
    DelayedRemovals "delayed_removals" "removals of a partition's files that wait for their delay",
    FileRemovals "file_removals" "removals of files",
    Segments "segment_changes" "changes of the partition's segments",
    Trims "trims" "trims of the node",
    DiskReads "disk_reads" "reads that wait for the disk",
    Threads "threads" "large requests that are being parsed or encoded",
    Cores "cores" "filters and decompressions that are running",
}

impl LimitKind {
    /// Whether an owner has to leave a part to others. The remaining kinds are held only while the node itself works,
    /// so it is enough that their owners take turns.
    pub(super) const fn caps_owners(self) -> bool {
        !matches!(self, Self::Trims | Self::Threads | Self::Cores)
    }
}

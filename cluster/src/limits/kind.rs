//! Lists the limited resources, in the order in which work must acquire them to avoid deadlock.

macro_rules! kinds {
    ($($variant:ident $name:literal $what:literal,)*) => {
        /// The resource that a [`Limit`](super::Limit) counts. To avoid deadlock, work that holds a permit of one kind
        /// may wait only for kinds that are declared later.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum LimitKind {
            $(#[doc = $what] $variant,)*
        }

        impl LimitKind {
            /// All kinds of limit, in the order in which they must be acquired to avoid deadlock.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The limit's name in JSON and in metrics.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// The text that names this limit, or a user's sub-limit of it, in error messages.
            pub(crate) const fn describe(self, is_sub_limit: bool) -> &'static str {
                match self {
                    $(Self::$variant if is_sub_limit => concat!("this user's limit on ", $name),)*
                    $(Self::$variant => $what,)*
                }
            }
        }
    };
}

kinds! {
    Connections "connections" "client connections",
    RefusedConnections "refused_connections" "connections that are being refused",
    KeyWaiters "key_waiters" "requests that wait for an identity provider's keys",
    QueuedSignatureChecks "queued_signature_checks" "tokens waiting for a signature check",
    SignatureChecks "signature_checks" "signature checks",
    PeerConnects "peer_connects" "new connections to another node",
    KafkaFrames "kafka_frame_bytes" "frames received from Kafka clients",
    KafkaReserve "kafka_reserve_bytes" "reserve memory for partly received Kafka frames",
    KafkaRequests "kafka_request_bytes" "decoded Kafka requests",
    KafkaJoins "kafka_join_bytes" "Kafka requests waiting for a rebalance",
    Uploads "upload_bytes" "large request bodies that are being received or written",
    WaitingBodies "waiting_bodies" "request bodies waiting for memory on this connection",
    UploadReserve "upload_reserve_bytes" "reserve memory for partly received request bodies",
    Requests "request_bytes" "request bytes in flight on the node",
    Forwarded "forwarded_requests" "requests waiting for other nodes",
    ForwardedBytes "forwarded_bytes" "bytes waiting for other nodes",
    PartitionRequests "partition_requests" "requests waiting for the partition",
    PartitionBytes "partition_bytes" "bytes waiting for the partition",
    Markers "markers" "markers waiting for the partition",
    Appends "appends" "appends in flight",
    Replication "replication_bytes" "replicated batches that are not written yet",
    Subscriptions "subscription_bytes" "the memory of live subscriptions",
    Filters "filter_bytes" "memory for read filters",
    Messages "message_bytes" "large messages to slow clients",
    StateIndexes "state_index_bytes" "indexes of the latest records of keys",
    KeyLists "key_list_bytes" "lists of the latest records of keys",
    Queues "queue_bytes" "memory for queue state on the node",
    QueueReads "queue_read_bytes" "batches that are read for queues",
    Responses "response_bytes" "response bytes in flight on the node",
    ResponseFiles "response_files" "files held open by responses",
    KafkaResponses "kafka_response_bytes" "responses to Kafka's clients",
    Descriptions "descriptions" "requests that copy the state of a coordinator",
    PushConnections "push_connections" "connections to push endpoints",
    Pushes "push_bytes" "records that are being pushed",
    Lookups "lookups" "lookups of host names",
    DelayedRemovals "delayed_removals" "removals of a partition's files that wait for their delay",
    FileRemovals "file_removals" "removals of files",
    Segments "segment_changes" "changes of the partition's segments",
    Trims "trims" "log trims on the node",
    DiskReads "disk_reads" "reads that wait for the disk",
    Threads "threads" "large requests that are being parsed or encoded",
    Cores "cores" "filters and decompressions that are running",
}

impl LimitKind {
    /// Whether each owner, such as a user, may hold only a part of this resource. False for trims, threads and CPU
    /// cores, which are held only while the node is actively working on a request. For those, waiting owners simply
    /// take turns.
    pub(super) const fn caps_owners(self) -> bool {
        !matches!(self, Self::Trims | Self::Threads | Self::Cores)
    }
}

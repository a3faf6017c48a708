//! Configuration of a broker, and the default values.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_model::metadata::node::{KafkaAddress, Roles};
use tidegate_model::security::principal::Principal;
use tidegate_types::{Limits, NodeId};

/// What the broker needs to know of its node.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    /// Its own id.
    pub node_id: NodeId,
    /// Bounds.
    pub limits: Limits,
    /// The first configs of a new cluster, by [`cluster_config`](tidegate_types::cluster_config)'s names.
    pub cluster_config: BTreeMap<String, String>,
    /// Where clients reach it, `host:port`.
    pub client_address: String,
    /// Where other nodes reach it, `host:port`; `None` if it accepts no peers.
    pub peer_address: Option<String>,
    /// Where Kafka's clients reach it; `None` without that listener.
    pub kafka_address: Option<KafkaAddress>,
    /// What it is configured to do.
    pub roles: Roles,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// The users and groups to which no ACL applies.
    pub super_users: Vec<Principal>,
    /// Threads that write and sync.
    pub disk_threads: usize,
    /// The size of the journal in bytes; 0 means none (`journal.bytes`).
    pub journal_bytes: u64,
    /// Logs that are opened (read and checked) at a time (`num.recovery.threads.per.data.dir`).
    pub recovery_threads: usize,
    /// How often the recovery points are written down.
    pub checkpoint_interval: Duration,
    /// How often it is looked for segments that retention no longer keeps (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// How long compaction rests between two looks at all logs (`log.cleaner.backoff.ms`).
    pub compaction_backoff: Duration,
    /// Memory for the keys of the log that is being compacted, in bytes (`log.cleaner.dedupe.buffer.size`).
    pub compaction_memory: usize,
    /// How long a producer that is silent is remembered (`producer.id.expiration.ms`).
    pub producer_expiration: Duration,
    /// The pause between two attempts to open a closed partition, and about the pause between two attempts to mend a
    /// log.
    pub repair_backoff: Duration,
    /// Memory for what all partitions remember of producers and keys, in bytes (`idempotency.memory.bytes`).
    pub idempotency_memory: usize,
    /// Bytes that compaction may read and write in a second, together (`log.cleaner.io.max.bytes.per.second`).
    pub compaction_bytes_per_second: u64,
    /// Bytes that the scan for damage reads in a second; 0 means no scan (`log.scan.bytes.per.second`).
    pub scan_bytes_per_second: u64,
    /// The pause before each scan of all logs (`log.scan.backoff.ms`).
    pub scan_pause: Duration,
}

/// How often recovery points are written down where nothing else is said.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// How often retention looks where nothing else is said.
pub const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The default pause before the next attempt to recover a failed partition.
pub const REPAIR_BACKOFF: Duration = Duration::from_secs(30);

/// How long compaction rests where nothing else is said.
pub const COMPACTION_BACKOFF: Duration = Duration::from_secs(15);

/// How long a producer is remembered where nothing else is said.
pub const PRODUCER_EXPIRATION: Duration = Duration::from_secs(86_400);

/// What partitions have to remember producers and keys where nothing else is said, in bytes.
pub const IDEMPOTENCY_MEMORY: usize = 512 << 20;

/// What compaction has for keys where nothing else is said, in bytes.
pub const COMPACTION_MEMORY: usize = 128 << 20;

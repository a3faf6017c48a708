//! Configuration of a broker, and the default values.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_model::metadata::node::{KafkaAddress, Roles};
use tidegate_model::security::principal::Principal;
use tidegate_types::{Limits, NodeId};

/// The node settings that the broker uses.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub node_id: NodeId,
    pub limits: Limits,
    /// The initial configs of a new cluster, keyed by the names in [`cluster_config`](tidegate_types::cluster_config).
    pub cluster_config: BTreeMap<String, String>,
    /// The `host:port` at which clients reach this node.
    pub client_address: String,
    /// The `host:port` at which other nodes reach this node; `None` if it has no peer listener.
    pub peer_address: Option<String>,
    /// The address at which Kafka clients reach this node; `None` if it has no Kafka listener.
    pub kafka_address: Option<KafkaAddress>,
    /// Whether this node is a broker, a controller, or both (`process.roles`).
    pub roles: Roles,
    pub rack: Option<String>,
    /// The users and groups to which no ACL applies.
    pub super_users: Vec<Principal>,
    /// The default of `auto.create.topics.enable` on this node.
    pub auto_creates_topics: bool,
    /// The number of threads that write and sync logs.
    pub disk_threads: usize,
    /// The size of the node's write-ahead log in bytes; 0 disables it (`journal.bytes`).
    pub journal_bytes: u64,
    /// The number of logs that are recovered concurrently (`num.recovery.threads.per.data.dir`).
    pub recovery_threads: usize,
    /// How often the recovery points are saved.
    pub checkpoint_interval: Duration,
    /// How often retention checks for segments to delete (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// The pause between compaction rounds (`log.cleaner.backoff.ms`).
    pub compaction_backoff: Duration,
    /// Memory for the keys of the log that is being compacted, in bytes (`log.cleaner.dedupe.buffer.size`).
    pub compaction_memory: usize,
    /// How long the state of an idle producer is kept (`producer.id.expiration.ms`).
    pub producer_expiration: Duration,
    /// The pause between attempts to open a failed partition, and the base backoff for the automatic repair of a log.
    pub repair_backoff: Duration,
    /// The memory limit for producer state and idempotency keys in all partitions, in bytes
    /// (`idempotency.memory.bytes`).
    pub idempotency_memory: usize,
    /// The memory limit for all key indexes, in bytes (`key.index.memory.bytes`).
    pub key_index_memory: usize,
    /// The limit on compaction's combined reads and writes per second (`log.cleaner.io.max.bytes.per.second`).
    pub compaction_bytes_per_second: u64,
    /// The read rate of the background scan for damaged logs; 0 disables the scan (`log.scan.bytes.per.second`).
    pub scan_bytes_per_second: u64,
    /// The pause before each background scan of all logs for damage (`log.scan.backoff.ms`).
    pub scan_pause: Duration,
}

/// The default interval at which recovery points are saved.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// The default interval between retention checks.
pub const RETENTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The default pause before the next attempt to recover a failed partition.
pub const REPAIR_BACKOFF: Duration = Duration::from_secs(30);

/// The default pause between compaction rounds.
pub const COMPACTION_BACKOFF: Duration = Duration::from_secs(15);

/// The default time for which the state of an idle producer is kept.
pub const PRODUCER_EXPIRATION: Duration = Duration::from_secs(86_400);

/// The default memory limit for producer state and idempotency keys, in bytes.
pub const IDEMPOTENCY_MEMORY: usize = 512 << 20;

/// The default memory limit for all key indexes, in bytes.
pub const KEY_INDEX_MEMORY: usize = 96 << 20;

/// The default memory for the keys of the log that is being compacted, in bytes.
pub const COMPACTION_MEMORY: usize = 128 << 20;

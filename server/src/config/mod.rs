//! Loads and validates a node's configuration. Flags override environment variables, which override the file.
//!
//! An unknown key or an invalid value is an error; all errors are reported together. Keys that exist only in Kafka
//! cause a warning.
//!
//! | where | shape |
//! |---|---|
//! | file | TOML with dotted keys, or, if its name ends in `.properties`, lines as in Kafka's `server.properties` |
//! | environment | `TIDEGATE_` and the key in capitals, `.` → `_`: `TIDEGATE_LOG_DIRS` |
//! | flags | `--data-dir`, `--listen`, `--set KEY=VALUE`, … |
//!
//! Kafka broker configs that set topic defaults (`log.retention.hours`) are cluster configs here. A node's values for
//! them are used only to initialise a new cluster.
//!
//! Listeners have Kafka's key and format: `listeners=CLIENT://127.0.0.1:8080`. A bare `host:port` is the client
//! listener. `PEER://` is the listener for other nodes, and `KAFKA://` that for Kafka clients. `advertised.listeners`
//! has the addresses that the node gives to clients and other nodes.

mod address;
mod auth;
mod definition;
mod issuers;
mod kafka;
mod peers;
mod properties;
mod setting;
mod source;
mod tls;
mod tree;
mod values;

use std::path::PathBuf;
use std::time::Duration;

use tidegate_api::IssuerConfig;
use tidegate_cluster::Roles;
use tidegate_types::{ClusterId, Limits, NodeId};

pub use address::Address;
use address::Listeners;
pub use auth::AccessConfig;
pub use definition::{DEFINITIONS, Definition, Kind};
pub use issuers::ISSUER_DEFINITIONS;
pub use kafka::KafkaListener;
pub use peers::{PeerConfig, Secret};
pub use setting::{ClusterSetting, Setting, Source};
pub use source::{Flag, Inputs, load};
pub use tls::{TlsConfig, TlsFiles};
use values::Values;

/// How log lines are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Text, in colour on a terminal.
    Pretty,
    /// One JSON object on each line.
    Json,
}

/// A node's validated configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// The node's id, which is unique in its cluster.
    pub node_id: NodeId,
    /// The address for clients' connections. Port 0 means any free port.
    pub listener: Address,
    /// The address that clients are told to use; `None` means the listener's.
    pub advertised: Option<Address>,
    /// The listener for Kafka clients, if the node has one.
    pub kafka: Option<KafkaListener>,
    /// The authentication and authorization settings.
    pub access: AccessConfig,
    /// The settings for connections to other nodes; `None` for a standalone node.
    pub peers: Option<PeerConfig>,
    /// The TLS settings of all listeners.
    pub tls: TlsConfig,
    /// Whether the node is a broker, a controller, or both.
    pub roles: Roles,
    /// The cluster that the node must belong to, if one is configured.
    pub cluster_id: Option<ClusterId>,
    /// The timeout of elections in the metadata quorum.
    pub election_timeout: Duration,
    /// The file for the process id, if there is one.
    pub pid_file: Option<PathBuf>,
    pub data_dir: PathBuf,
    /// The initial configs of a new cluster. An existing cluster keeps its own.
    pub cluster: Vec<ClusterSetting>,
    /// Threads that write and sync logs.
    pub disk_threads: usize,
    /// Logs that are recovered in parallel when the node starts.
    pub recovery_threads: usize,
    /// How often retention checks for segments to delete.
    pub retention_check_interval: Duration,
    /// The pause between two rounds of log compaction.
    pub compaction_backoff: Duration,
    /// Memory for keys during a compaction, in bytes.
    pub compaction_memory: usize,
    /// The limit on compaction's disk reads and writes combined, in bytes per second.
    pub compaction_bytes_per_second: u64,
    /// The read rate of the background scan for damaged logs; 0 disables the scan (`log.scan.bytes.per.second`).
    pub scan_bytes_per_second: u64,
    /// The pause before each background scan of all logs for damage (`log.scan.backoff.ms`).
    pub scan_pause: Duration,
    /// How long partitions remember an inactive producer.
    pub producer_expiration: Duration,
    /// Memory for producers and idempotency keys, in bytes.
    pub idempotency_memory: usize,
    /// The memory limit for all key indexes, in bytes.
    pub key_index_memory: usize,
    /// The free disk space in bytes below which the node rejects writes.
    pub min_free_bytes: u64,
    /// The size of the node's write-ahead log in bytes; 0 disables it.
    pub journal_bytes: u64,
    /// The node's rack, if it has one.
    pub rack: Option<String>,
    /// Host names that HTTP clients may use for the node, in addition to its own addresses.
    pub allowed_hosts: Vec<String>,
    /// Origins of web pages that may call the node, besides its own.
    pub cors_origins: Vec<String>,
    /// The identity providers whose tokens are accepted.
    pub issuers: Vec<IssuerConfig>,
    /// The filter for log lines (`info`, `tidegate=debug,info`).
    pub log_level: String,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The limits on client connections and requests (the `limit.*` configs).
    pub limits: Limits,
    /// Every node config with its value and where that value was set, sorted by name.
    pub settings: Vec<Setting>,
}

/// A configuration and its warnings.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: Config,
    /// One sentence for each warning.
    pub warnings: Vec<String>,
}

/// The error for an invalid node configuration, which lists all its problems.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.join("\n"))]
pub struct ConfigError {
    /// One sentence for each problem.
    pub problems: Vec<String>,
}

impl Config {
    /// Converts the settings, and checks those that depend on each other.
    fn from_settings(settings: &[Setting]) -> Result<Self, ConfigError> {
        let values = Values { by_name: settings.iter().map(|s| (s.definition.name, s.value.as_str())).collect() };
        let listener = client_listener(&values);
        let advertised = advertised(&values);
        let data_dir = data_dir(&values);
        let limits = values.limits();
        let mut problems = Vec::from_iter(check_limits(&limits).err());
        let issuers = issuers::read(settings).map_err(|problem| problems.push(problem)).unwrap_or_default();
        let tls = TlsConfig::of(&values).map_err(|problem| problems.push(problem)).unwrap_or_default();
        let kafka = KafkaListener::of(&values, settings).map_err(|problem| problems.push(problem)).unwrap_or_default();
        let peers = PeerConfig::of(&values);
        let roles = peers::roles(&values);
        let cluster_id = peers::cluster_id(&values);
        let (Ok(listener), Ok(advertised), Ok(data_dir), Ok(peers), Ok(roles), Ok(cluster_id), true) =
            (&listener, &advertised, &data_dir, &peers, &roles, &cluster_id, problems.is_empty())
        else {
            problems.extend(
                [listener.err(), advertised.err(), data_dir.err(), peers.err(), roles.err(), cluster_id.err()]
                    .into_iter()
                    .flatten(),
            );
            return Err(ConfigError { problems });
        };
        let is_local = listener.is_loopback() && kafka.as_ref().is_none_or(|kafka| kafka.address.is_loopback());
        Ok(Self {
            node_id: NodeId::new(values.number("node.id")),
            listener: listener.clone(),
            access: AccessConfig::of(&values, is_local, peers.as_ref())
                .map_err(|problem| ConfigError { problems: vec![problem] })?,
            advertised: advertised.clone(),
            kafka,
            peers: peers.clone(),
            tls,
            roles: *roles,
            cluster_id: *cluster_id,
            election_timeout: Duration::from_millis(values.number("controller.quorum.election.timeout.ms")),
            pid_file: values.optional("pid.file").map(PathBuf::from),
            data_dir: data_dir.clone(),
            cluster: Vec::new(),
            disk_threads: values.number("disk.threads"),
            compaction_backoff: Duration::from_millis(values.number("log.cleaner.backoff.ms")),
            compaction_memory: values.number("log.cleaner.dedupe.buffer.size"),
            compaction_bytes_per_second: values.number("log.cleaner.io.max.bytes.per.second"),
            scan_bytes_per_second: values.number("log.scan.bytes.per.second"),
            scan_pause: Duration::from_millis(values.number("log.scan.backoff.ms")),
            producer_expiration: Duration::from_millis(values.number("producer.id.expiration.ms")),
            idempotency_memory: values.number("idempotency.memory.bytes"),
            key_index_memory: values.number("key.index.memory.bytes"),
            journal_bytes: values.number("journal.bytes"),
            min_free_bytes: values.number("log.min.free.bytes"),
            recovery_threads: values.number("num.recovery.threads.per.data.dir"),
            retention_check_interval: Duration::from_millis(values.number("log.retention.check.interval.ms")),
            rack: values.optional("broker.rack").map(str::to_owned),
            allowed_hosts: values.list("allowed.hosts"),
            cors_origins: values.list("cors.origins"),
            issuers,
            log_level: values.text("log.level").to_owned(),
            log_format: if values.text("log.format") == "json" { LogFormat::Json } else { LogFormat::Pretty },
            limits,
            settings: settings.to_vec(),
        })
    }
}

fn client_listener(values: &Values<'_>) -> Result<Address, String> {
    let listeners = Listeners::parse(values.text("listeners")).map_err(|reason| format!("listeners: {reason}"))?;
    let default = listeners.peer.or(listeners.kafka).map(|_| Address { host: "127.0.0.1".to_owned(), port: 8080 });
    listeners.client.or(default).ok_or_else(|| "listeners: no listener is given; add CLIENT://host:port".to_owned())
}

fn advertised(values: &Values<'_>) -> Result<Option<Address>, String> {
    let listeners = Listeners::parse(values.text("advertised.listeners"))
        .map_err(|reason| format!("advertised.listeners: {reason}"))?;
    listeners.client.map(Address::into_advertised).transpose()
}

fn data_dir(values: &Values<'_>) -> Result<PathBuf, String> {
    match definition::words(values.text("log.dirs")).collect::<Vec<_>>().as_slice() {
        [one] => Ok(PathBuf::from(one)),
        [] => Err("log.dirs: a node needs a data directory".to_owned()),
        [_, _, ..] => Err("log.dirs: a node has one data directory in this version; give one path".to_owned()),
    }
}

/// Rejects a `limit.body.bytes` that exceeds the node's or a partition's limit on in-flight bytes.
fn check_limits(limits: &Limits) -> Result<(), String> {
    if limits.body_bytes > limits.in_flight_bytes {
        return Err(
            "limit.body.bytes: must not exceed limit.in.flight.bytes, the limit for all requests together".to_owned()
        );
    }
    if limits.body_bytes > limits.partition_in_flight_bytes {
        return Err(
            "limit.body.bytes: must not exceed limit.partition.in.flight.bytes, the limit for one partition".to_owned()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests;

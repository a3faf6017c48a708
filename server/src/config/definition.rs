//! All keys of a node's configuration, with their types, defaults and descriptions, and Kafka's keys that have no
//! effect here.

use std::fmt;

use tidegate_types::suggest::nearest;
use tidegate_types::topic_config::ConfigEffect;
use tidegate_types::{cluster_config, limits};

/// The type of a node config's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An integer within a range.
    Integer { min: i64, max: i64 },
    /// `true` or `false`.
    Boolean,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Any text; empty means none.
    Text,
    /// Comma-separated strings; may be empty.
    List,
    /// A log level, or a `tracing` filter such as `tidegate=debug,info`.
    LogFilter,
    /// Web origins separated by commas: `https://host[:port]`.
    Origins,
    /// Host names separated by commas: `host`, `*.domain` or `*`.
    Hosts,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer { min, max } => write!(f, "a whole number from {min} to {max}"),
            Self::Boolean => f.write_str("true or false"),
            Self::OneOf(words) => write!(f, "one of {}", words.join(", ")),
            Self::Text => f.write_str("a string"),
            Self::List => f.write_str("a list separated by commas"),
            Self::LogFilter => {
                f.write_str("a level (error, warn, info, debug, trace) or a list such as 'tidegate=debug,info'")
            }
            Self::Origins => f.write_str("a list of origins such as https://example.org, or *"),
            Self::Hosts => {
                f.write_str("a list of host names without ports, such as log.example.com or *.example.com, or *")
            }
        }
    }
}

impl Kind {
    /// Whether `value` is valid.
    pub fn accepts(self, value: &str) -> bool {
        match self {
            Self::Integer { min, max } => value.parse().is_ok_and(|n: i64| (min..=max).contains(&n)),
            Self::Boolean => matches!(value, "true" | "false"),
            Self::OneOf(words) => words.contains(&value),
            Self::Text | Self::List => !value.contains(['\n', '\0']),
            Self::LogFilter => is_log_filter(value),
            Self::Origins => words(value).all(is_origin),
            Self::Hosts => words(value).all(is_host),
        }
    }
}

/// Whether `value` is a valid log filter. A word without `=` must be a level, because `tracing` would mistake a
/// misspelt level for a module name.
fn is_log_filter(value: &str) -> bool {
    const LEVELS: &[&str] = &["off", "error", "warn", "info", "debug", "trace"];
    let plausible = words(value).all(|part| part.contains('=') || LEVELS.contains(&part.to_ascii_lowercase().as_str()));
    plausible && words(value).next().is_some() && tracing_subscriber::EnvFilter::builder().parse(value).is_ok()
}

fn is_origin(text: &str) -> bool {
    if text == "*" {
        return true;
    }
    let host = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    host.is_some_and(|host| !host.is_empty() && !host.contains(['/', '?', '#', '@', '*', ' ']))
}

/// Whether `text` is a host name, a wildcard such as `*.example.com`, or `*`.
fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    text == "*" || text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label)
}

/// Splits a list at commas and removes spaces.
pub(super) fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// The name, type, default and description of one node config.
#[derive(Debug, Clone, Copy)]
pub struct Definition {
    /// The config's name, which is the same as in Kafka if Kafka has this config.
    pub name: &'static str,
    /// The type of the config's values.
    pub kind: Kind,
    /// The default as text.
    pub default: &'static str,
    /// A one-sentence description.
    pub description: &'static str,
    /// Whether the value is a secret, which is never shown.
    pub secret: bool,
}

pub(super) const fn define(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    description: &'static str,
) -> Definition {
    Definition { name, kind, default, description, secret: false }
}

pub(super) const fn int(min: i64, max: i64) -> Kind {
    Kind::Integer { min, max }
}

const GIB: i64 = 1 << 30;
/// A day in milliseconds.
pub(super) const DAY_MS: i64 = 86_400_000;

// The body and batch limits must be equal, because a request can hold one full batch and a batch can hold all records
// of a request.
const _: () = assert!(limits::BODY_BYTES_DEFAULT == limits::BATCH_BYTES_MAX && limits::BATCH_BYTES_MAX == 33_554_432);

/// The definitions of all node configs, sorted by name.
#[rustfmt::skip]
pub const DEFINITIONS: &[Definition] = &[
    define("advertised.listeners", Kind::List, "", "The addresses that clients (CLIENT://host:port), Kafka clients (KAFKA://host:port) and other nodes (PEER://host:port) use to reach the node. Defaults to the addresses in listeners."),
    define("allowed.hosts", Kind::Hosts, "", "Additional host names that clients and proxies may use for the node. Its addresses, its advertised host and private network names are always allowed. *.example.com allows all names below example.com; * allows every name, which exposes the node to DNS rebinding."),
    define("auth.admin.recover", Kind::Boolean, "false", "Generates a new API key for the user admin at startup and writes it to admin.token in the data directory. Use this if the key was lost."),
    define("auth.admin.token.file", Kind::Text, "", "A file with the first API key of the user admin: tg_ followed by 56 random hexadecimal digits. If set, the node neither generates a key nor writes admin.token."),
    define("auth.cookie.name", Kind::Text, "tidegate_session", "The name of the cookie that holds a browser's token."),
    define("auth.cookie.origins", Kind::Origins, "", "Other origins whose web pages can use the credentials that a browser sends automatically: the cookie, Basic authentication and client certificates. The origins must also be in cors.origins; * is not allowed."),
    define("auth.required", Kind::Boolean, "false", "Whether clients need credentials even on a loopback listener. Other listeners always require credentials unless insecure.listen is set."),
    define("broker.rack", Kind::Text, "", "The node's rack; replicas are spread over racks."),
    define("cluster.id", Kind::Text, "", "The id of the node's cluster, a UUID. The node joins no other cluster, and a new cluster gets this id. If empty, the node accepts any id, and a new cluster gets a random one."),
    Definition { secret: true, ..define("cluster.secret", Kind::Text, "", "The shared secret with which nodes authenticate each other, at least 16 characters long. Required if other machines can reach the peer listener.") },
    define("cluster.secret.file", Kind::Text, "", "A file that contains cluster.secret."),
    define("controller.quorum.auto.join.enable", Kind::Boolean, "true", "Whether a new node with the cluster's secret joins automatically. If false, it waits for `tidegate cluster add`."),
    define("controller.quorum.bootstrap.servers", Kind::List, "", "Peer addresses (host:port) through which a new node joins an existing cluster."),
    define("controller.quorum.election.timeout.ms", int(60, 60_000), "600", "How long the first voter waits without hearing from the controller before it starts an election, in ms. Use the same value on all nodes."),
    define("controller.quorum.voters", Kind::List, "", "The initial voters that bootstrap a new cluster together, as id@host:port with their peer addresses. Use the same list on all of them."),
    define("cors.origins", Kind::Origins, "", "Other origins whose web pages can send requests to the node; * allows all origins."),
    define("disk.threads", int(1, 256), "8", "Threads that write and sync logs."),
    define("idempotency.memory.bytes", int(1 << 20, 1024 * GIB), "536870912", "Memory for the Idempotency-Keys and producers of all partitions, in bytes. A key needs about 48 bytes, a producer about 300. When the limit is exceeded, the partitions with the most entries remove their oldest ones within a minute."),
    define("insecure.listen", Kind::Boolean, "false", "Allows unauthenticated clients on an HTTP or Kafka listener that other machines can reach."),
    define("journal.bytes", int(0, 16 * GIB), "268435456", "Size of the journal (a write-ahead log) in bytes, capped at 1/64 of the disk. One sync of the journal makes small appends to all partitions durable. With 0, or less than 16384, each partition syncs its own file."),
    define("key.index.memory.bytes", int(4096, 2 * GIB), "100663296", "Memory for the key indexes of all partitions, in bytes. Two thirds hold the latest entries until they are written to disk, and one third caches the indexes' files."),
    define("limit.body.bytes", int(1024, 33_554_432), "33554432", "Maximum size of a request body in bytes, both as received and after decompression."),
    define("limit.body.idle.timeout.ms", int(10, DAY_MS), "30000", "Maximum time without data in a request body, in ms."),
    define("limit.connections", int(1, 1_000_000), "20000", "Maximum number of open connections on the client listener and the Kafka listener together."),
    define("limit.head.bytes", int(8192, 1 << 20), "32768", "Maximum size of an HTTP request line and headers, in bytes."),
    define("limit.head.timeout.ms", int(10, DAY_MS), "10000", "Maximum time to receive an HTTP request line and headers, in ms."),
    define("limit.header.bytes.per.record", int(0, 1 << 20), "65536", "Maximum size of a record's headers in bytes, names and values together."),
    define("limit.headers.per.record", int(0, 10_000), "128", "Maximum number of headers of a record."),
    define("limit.in.flight.bytes", int(1 << 20, 1024 * GIB), "268435456", "Maximum total size of the HTTP requests in progress on the node, in bytes; responses have a separate limit of the same size. Beyond it, requests get 503 overloaded. Kafka traffic has four separate limits of half this size each, and waits instead of being rejected."),
    define("limit.json.depth", int(8, 1000), "128", "Maximum depth of a JSON value."),
    define("limit.key.bytes", int(1, 1 << 20), "65536", "Maximum size of a record's key in bytes."),
    define("limit.max.bytes", int(1024, GIB), "67108864", "Maximum size of a fetch response in bytes."),
    define("limit.max.wait.ms", int(0, DAY_MS), "55000", "Maximum duration of a long poll, in ms."),
    define("limit.partition.in.flight.bytes", int(1 << 20, 1024 * GIB), "67108864", "Maximum total size of the requests that wait for one partition, in bytes. Each protocol is counted separately."),
    define("limit.partition.in.flight.requests", int(1, 1_000_000), "1000", "Maximum number of requests that wait for one partition."),
    define("limit.partitions", int(1, 1_000_000), "100000", "Maximum number of partition replicas on the node. Each takes memory, even if it is idle."),
    define("limit.produce.timeout.ms", int(1, DAY_MS), "120000", "Maximum timeout_ms of a produce request, in ms."),
    define("limit.records.per.request", int(1, 1_000_000), "10000", "Maximum number of records in a request."),
    define("listeners", Kind::List, "CLIENT://127.0.0.1:8080,KAFKA://127.0.0.1:9092", "The addresses to listen on: CLIENT://host:port for HTTP, KAFKA://host:port for Kafka's clients, and PEER://host:port for other nodes; port 0 selects a free port. With the default, the node starts even if port 9092 is in use. A node with peers or a secret has PEER://127.0.0.1:8081 by default."),
    define("log.cleaner.backoff.ms", int(1, DAY_MS), "15000", "Time between two checks of all logs for compaction, in ms."),
    define("log.cleaner.dedupe.buffer.size", int(1 << 20, 1024 * GIB), "134217728", "Memory for the keys of the log that is being compacted, in bytes. A key needs 24 bytes, and a fifth of the memory stays free."),
    define("log.cleaner.io.max.bytes.per.second", int(1024, i64::MAX), "9223372036854775807", "Maximum number of bytes that compaction reads and writes per second; the default means no limit."),
    define("log.dirs", Kind::List, "./tidegate-data", "The data directory; it is created if it does not exist."),
    define("log.format", Kind::OneOf(&["pretty", "json"]), "pretty", "Format of log lines on standard error."),
    define("log.level", Kind::LogFilter, "info", "Minimum level of log lines."),
    define("log.min.free.bytes", int(0, 1024 * GIB), "67108864", "Minimum free disk space in bytes, capped at 1/16 of the disk. Below it, writes are rejected with 503 storage-full, so that trimming, retention and topic deletion have the space that they need."),
    define("log.retention.check.interval.ms", int(1, DAY_MS), "300000", "Time between two checks of all partitions for segments that retention has to delete, in ms."),
    define("log.scan.backoff.ms", int(1, 365 * DAY_MS), "3600000", "Pause before each background scan of all logs for damage, in ms."),
    define("log.scan.bytes.per.second", int(0, i64::MAX), "4194304", "Bytes that the scan for damage reads per second; 0 turns the scan off."),
    define("node.id", int(0, i32::MAX as i64), "1", "The node's id, unique in its cluster."),
    define("num.recovery.threads.per.data.dir", int(1, 256), "2", "Number of logs that are checked in parallel when the node starts."),
    define("peer.routes", Kind::List, "", "Addresses at which this node connects to other nodes instead of their advertised ones, as id@host:port. Use this for proxies and tunnels."),
    define("pid.file", Kind::Text, "", "A file to which the node writes its process id."),
    define("process.roles", Kind::List, "broker,controller", "What the node does: a broker stores partitions, a controller can vote in the metadata quorum."),
    define("producer.id.expiration.ms", int(1, i32::MAX as i64 * 1000), "86400000", "Time for which a partition stores the state of an inactive producer, in ms."),
    define("super.users", Kind::Text, "User:admin", "The users and groups to which no ACL applies, separated by semicolons. Use the same value on all nodes."),
    define("tls.certificate.file", Kind::Text, "", "A PEM file with the certificate of the client listener, followed by any intermediate certificates. Setting it and tls.key.file enables TLS for HTTP and Kafka clients."),
    define("tls.client.auth", Kind::OneOf(&["none", "requested", "required"]), "none", "Whether clients are asked for a certificate: with requested they can connect without one, with required they cannot."),
    define("tls.client.ca.file", Kind::Text, "", "A PEM file with the CA certificates used to verify client certificates."),
    define("tls.key.file", Kind::Text, "", "A PEM file with the private key of tls.certificate.file, without a password."),
    define("tls.peer.ca.file", Kind::Text, "", "A PEM file with the CA certificates used to verify other nodes. Setting it, tls.peer.certificate.file and tls.peer.key.file enables mutual TLS between nodes."),
    define("tls.peer.certificate.file", Kind::Text, "", "A PEM file with the certificate that the node presents to other nodes, as a server and as a client. It must be valid for the host of the node's peer address."),
    define("tls.peer.key.file", Kind::Text, "", "A PEM file with the private key of tls.peer.certificate.file, without a password."),
    define("tls.reload.interval.ms", int(10, DAY_MS), "5000", "Time between two checks of the TLS files for new contents, in ms."),
    define("trusted.proxies", Kind::List, "", "The addresses or networks (10.0.0.0/24) of proxies that append their client's address to X-Forwarded-For. The forwarded address is then used for logins, ACLs and the audit topic."),
];

/// Older Kafka config names that are still accepted, each with its current name.
const ALIASES: &[(&str, &str)] = &[("broker.id", "node.id"), ("log.dir", "log.dirs")];

/// Kafka configs that are ignored, because they configure parts of Kafka that Tidegate does not have. An entry that
/// ends with `.` matches all config names that start with it.
const WITHOUT_MEANING: &[&str] = &[
    "background.threads",
    "connections.max.idle.ms",
    "control.plane.listener.name",
    "controller.listener.names",
    "controller.quorum.append.linger.ms",
    "controller.quorum.election.backoff.max.ms",
    "controller.quorum.fetch.timeout.ms",
    "controller.quorum.request.timeout.ms",
    "controller.quorum.retry.backoff.ms",
    "group.initial.rebalance.delay.ms",
    "inter.broker.listener.name",
    "inter.broker.protocol.version",
    "listener.security.protocol.map",
    "log.message.format.version",
    "metadata.log.",
    "num.io.threads",
    "num.network.threads",
    "num.replica.",
    "queued.max.",
    "socket.",
    "zookeeper.",
];

/// What a configuration name refers to.
pub(super) enum ResolvedName {
    /// A config that applies to this node.
    Key(&'static Definition),
    /// A cluster-wide config. The value in a node's configuration is used only to initialise a new cluster.
    Cluster,
    /// A Kafka config that is accepted but has no effect in Tidegate.
    Nothing,
    /// An unknown name, with the error message.
    Unknown(String),
}

/// Determines whether `name` is a node config, a cluster config, an ignored Kafka config, or unknown.
pub(super) fn meaning(name: &str) -> ResolvedName {
    let own = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, own)| own);
    if let Some(definition) = DEFINITIONS.iter().find(|d| d.name == own) {
        return ResolvedName::Key(definition);
    }
    if cluster_config::definition(name).is_some_and(|definition| definition.effect() != ConfigEffect::None) {
        return ResolvedName::Cluster;
    }
    if WITHOUT_MEANING.iter().any(|key| *key == name || (key.ends_with('.') && name.starts_with(key))) {
        return ResolvedName::Nothing;
    }
    if let Some(default) = cluster_config::DEFINITIONS.iter().find(|definition| definition.topic_config == Some(name)) {
        return ResolvedName::Unknown(format!(
            "'{name}' is a topic's config; the default for all topics is '{}'",
            default.name
        ));
    }
    let known = DEFINITIONS.iter().map(|d| d.name).chain(cluster_config::DEFINITIONS.iter().map(|d| d.name));
    let hint = nearest(name, known).map(|near| format!("; did you mean '{near}'?"));
    ResolvedName::Unknown(format!("there is no key '{name}'{}", hint.unwrap_or_default()))
}

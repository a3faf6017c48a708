//! All keys of a node's configuration, with their types, defaults and descriptions, and Kafka's keys that have no
//! effect here.

use std::fmt;

use tidegate_types::suggest::nearest;
use tidegate_types::{cluster_config, limits};

/// The type of a key's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An integer within a range.
    Integer {
        /// The minimum.
        min: i64,
        /// The maximum.
        max: i64,
    },
    /// `true` or `false`.
    Boolean,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// Any text; empty means none.
    Text,
    /// Texts separated by commas; empty means none.
    List,
    /// A filter of `tracing`.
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
            Self::Text => f.write_str("a text"),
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

/// A word without `=` must be a level. `tracing` would take a misspelt level for a module.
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

/// Whether this is a name, `*.` and a name, or `*`.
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

/// The definition of a key.
#[derive(Debug, Clone, Copy)]
pub struct Definition {
    /// The name, which is Kafka's if Kafka has the key.
    pub name: &'static str,
    /// The type of values.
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

/// A gibibyte.
const GIB: i64 = 1 << 30;
/// A day in milliseconds.
pub(super) const DAY_MS: i64 = 86_400_000;

// A request can have one full batch, and a batch all records of a request. So both limits have to be equal.
const _: () = assert!(limits::BODY_BYTES_DEFAULT == limits::BATCH_BYTES_MAX && limits::BATCH_BYTES_MAX == 33_554_432);

/// All keys, by name.
#[rustfmt::skip]
pub const DEFINITIONS: &[Definition] = &[
    define("advertised.listeners", Kind::List, "", "The addresses that clients (CLIENT://host:port), Kafka's clients (KAFKA://host:port) and other nodes (PEER://host:port) use to reach the node; by default those in listeners."),
    define("allowed.hosts", Kind::Hosts, "", "Names by which clients and proxies can call the node, besides its addresses, its advertised host and names of private networks. *.example.com allows all names below example.com; * allows every name, and with it DNS rebinding."),
    define("auth.admin.recover", Kind::Boolean, "false", "Whether this start makes a new API key for the user admin and writes it to admin.token in the data directory; for a key that was lost."),
    define("auth.admin.token.file", Kind::Text, "", "A file with the first API key of the user admin: tg_ and 56 random hexadecimal digits. The node then makes no key, and writes no admin.token."),
    define("auth.cookie.name", Kind::Text, "tidegate_session", "The name of the cookie that holds a browser's token."),
    define("auth.cookie.origins", Kind::Origins, "", "Other origins whose web pages can use the credentials that a browser adds by itself: the cookie, Basic and certificates. They must be in cors.origins too; * is not allowed."),
    define("auth.required", Kind::Boolean, "false", "Whether clients need credentials on a loopback listener too. On other listeners they do unless insecure.listen is set."),
    define("broker.rack", Kind::Text, "", "The node's rack; replicas are spread over racks."),
    define("cluster.id", Kind::Text, "", "The id of the node's cluster, a UUID. The node joins no other cluster, and a new cluster gets this id; if empty, any."),
    Definition { secret: true, ..define("cluster.secret", Kind::Text, "", "The secret that all nodes of the cluster prove to each other, at least 16 characters. A peer listener that other machines can reach needs one.") },
    define("cluster.secret.file", Kind::Text, "", "A file that contains cluster.secret."),
    define("controller.quorum.auto.join.enable", Kind::Boolean, "true", "Whether a new node with the cluster's secret joins by itself; if not, it waits for `tidegate cluster add`."),
    define("controller.quorum.bootstrap.servers", Kind::List, "", "Peer addresses (host:port) of nodes of an existing cluster, which a new node joins."),
    define("controller.quorum.election.timeout.ms", int(60, 60_000), "600", "Time without a message of the controller after which the first voter calls an election, in ms; the same on all nodes."),
    define("controller.quorum.voters", Kind::List, "", "The nodes that found a new cluster together, as id@host:port with their peer addresses; the same on all of them."),
    define("cors.origins", Kind::Origins, "", "Other origins whose web pages can send requests to the node; * allows all origins."),
    define("disk.threads", int(1, 256), "8", "Threads that write and sync logs."),
    define("idempotency.memory.bytes", int(1 << 20, 1024 * GIB), "536870912", "Memory for the Idempotency-Keys and producers of all partitions, in bytes. A key needs about 48 bytes, a producer about 300. When the limit is exceeded, the partitions with the most entries remove their oldest ones within a minute."),
    define("insecure.listen", Kind::Boolean, "false", "Allows a client or Kafka listener that other machines can reach, without authentication."),
    define("journal.bytes", int(0, 16 * GIB), "268435456", "Size of the journal in bytes, at most a sixty-fourth of the disk. One sync of the journal makes small appends of all partitions durable. With 0, or less than 16384, each partition syncs its own file."),
    define("limit.body.bytes", int(1024, 33_554_432), "33554432", "Maximum size of a request body in bytes, both as received and after decompression."),
    define("limit.body.idle.timeout.ms", int(10, DAY_MS), "30000", "Maximum time without data in a request body, in ms."),
    define("limit.connections", int(1, 1_000_000), "20000", "Maximum number of open connections on the client listener and the Kafka listener together."),
    define("limit.head.bytes", int(8192, 1 << 20), "32768", "Maximum size of a request's head in bytes."),
    define("limit.head.timeout.ms", int(10, DAY_MS), "10000", "Maximum time until a request's head is complete, in ms."),
    define("limit.header.bytes.per.record", int(0, 1 << 20), "65536", "Maximum size of a record's headers in bytes, names and values together."),
    define("limit.headers.per.record", int(0, 10_000), "128", "Maximum number of headers of a record."),
    define("limit.in.flight.bytes", int(1 << 20, 1024 * GIB), "268435456", "Maximum size of all HTTP requests in progress on the node, and again of all responses, in bytes. Beyond it, requests get 503 overloaded. Kafka's clients have four limits of half this size, and wait for them."),
    define("limit.json.depth", int(8, 1000), "128", "Maximum depth of a JSON value."),
    define("limit.key.bytes", int(1, 1 << 20), "65536", "Maximum size of a record's key in bytes."),
    define("limit.max.bytes", int(1024, GIB), "67108864", "Maximum size of a fetch response in bytes."),
    define("limit.max.wait.ms", int(0, DAY_MS), "55000", "Maximum duration of a long poll, in ms."),
    define("limit.partition.in.flight.bytes", int(1 << 20, 1024 * GIB), "67108864", "Maximum size of the requests of each protocol that wait for one partition, in bytes."),
    define("limit.partition.in.flight.requests", int(1, 1_000_000), "1000", "Maximum number of requests that wait for one partition."),
    define("limit.partitions", int(1, 1_000_000), "1000000", "Maximum number of partitions. A low value leaves more of the open files to connections."),
    define("limit.produce.timeout.ms", int(1, DAY_MS), "120000", "Maximum timeout_ms of a produce request, in ms."),
    define("limit.records.per.request", int(1, 1_000_000), "10000", "Maximum number of records in a request."),
    define("listeners", Kind::List, "CLIENT://127.0.0.1:8080,KAFKA://127.0.0.1:9092", "The addresses to listen on: CLIENT://host:port for HTTP, KAFKA://host:port for Kafka's clients, and PEER://host:port for other nodes; port 0 selects a free port. With the default, the node also starts if port 9092 is in use. A node with peers or a secret has PEER://127.0.0.1:8081 by default."),
    define("log.cleaner.backoff.ms", int(1, DAY_MS), "15000", "Time between two checks of all logs for compaction, in ms."),
    define("log.cleaner.dedupe.buffer.size", int(1 << 20, 1024 * GIB), "134217728", "Memory for the keys of the log that is being compacted, in bytes. A key needs 24 bytes, and a fifth of the memory stays free."),
    define("log.cleaner.io.max.bytes.per.second", int(1024, i64::MAX), "9223372036854775807", "Maximum number of bytes that compaction reads and writes per second; the default means no limit."),
    define("log.dirs", Kind::List, "./tidegate-data", "The data directory; it is created if it does not exist."),
    define("log.format", Kind::OneOf(&["pretty", "json"]), "pretty", "Format of log lines on standard error."),
    define("log.level", Kind::LogFilter, "info", "Minimum level of log lines."),
    define("log.min.free.bytes", int(0, 1024 * GIB), "67108864", "Minimum free disk space in bytes, at most a sixteenth of the disk. Below it, records are refused with 503 storage-full, so that trimming, retention and topic deletion have the space that they need."),
    define("log.retention.check.interval.ms", int(1, DAY_MS), "300000", "Time between two checks of all partitions for segments that retention has to delete, in ms."),
    define("log.scan.backoff.ms", int(1, 365 * DAY_MS), "3600000", "Time before each scan of all logs for damage, in ms."),
    define("log.scan.bytes.per.second", int(0, i64::MAX), "4194304", "Bytes that the scan for damage reads per second; 0 turns the scan off."),
    define("node.id", int(0, i32::MAX as i64), "1", "The node's id, unique in its cluster."),
    define("num.recovery.threads.per.data.dir", int(1, 256), "2", "Number of logs that are checked in parallel when the node starts."),
    define("peer.routes", Kind::List, "", "Addresses at which this node calls other nodes instead of their own, as id@host:port; for proxies and tunnels."),
    define("pid.file", Kind::Text, "", "A file to which the node writes its process id."),
    define("process.roles", Kind::List, "broker,controller", "What the node does: a broker stores partitions, a controller can vote in the metadata quorum."),
    define("producer.id.expiration.ms", int(1, i32::MAX as i64 * 1000), "86400000", "Time for which a partition stores the state of an inactive producer, in ms."),
    define("super.users", Kind::Text, "User:admin", "The users and groups to which no ACL applies, separated by semicolons; the same on all nodes."),
    define("tls.certificate.file", Kind::Text, "", "A PEM file with the certificate of the client listener, followed by those of intermediate authorities. With it and tls.key.file, clients use https, and Kafka's clients TLS."),
    define("tls.client.auth", Kind::OneOf(&["none", "requested", "required"]), "none", "Whether clients are asked for a certificate: with requested they can connect without one, with required they cannot."),
    define("tls.client.ca.file", Kind::Text, "", "A PEM file with the authorities that sign the certificates of clients."),
    define("tls.key.file", Kind::Text, "", "A PEM file with the private key of tls.certificate.file, without a password."),
    define("tls.peer.ca.file", Kind::Text, "", "A PEM file with the authorities that sign the certificates of nodes. With it, tls.peer.certificate.file and tls.peer.key.file, nodes use mutual TLS."),
    define("tls.peer.certificate.file", Kind::Text, "", "A PEM file with the certificate that the node shows to other nodes, as a server and as a client. It must have the host of the node's peer address."),
    define("tls.peer.key.file", Kind::Text, "", "A PEM file with the private key of tls.peer.certificate.file, without a password."),
    define("tls.reload.interval.ms", int(10, DAY_MS), "5000", "Time between two checks of the TLS files for new contents, in ms."),
    define("trusted.proxies", Kind::List, "", "The addresses or networks (10.0.0.0/24) of proxies that append their client's address to X-Forwarded-For. That address then counts for logins, ACLs and the audit topic."),
];

/// Kafka's older names of keys.
const ALIASES: &[(&str, &str)] = &[("broker.id", "node.id"), ("log.dir", "log.dirs")];

/// Kafka's keys for parts that do not exist here. A name that ends with `.` is a prefix.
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

/// The meaning of a name.
pub(super) enum ResolvedName {
    /// A key of the node.
    Key(&'static Definition),
    /// A config of the cluster. The node's value is only used for a new cluster.
    Cluster,
    /// A key of Kafka without effect here.
    Nothing,
    /// An unknown name, with the error message.
    Unknown(String),
}

/// Looks up a name.
pub(super) fn meaning(name: &str) -> ResolvedName {
    let own = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, own)| own);
    if let Some(definition) = DEFINITIONS.iter().find(|d| d.name == own) {
        return ResolvedName::Key(definition);
    }
    if cluster_config::definition(name).is_some() {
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

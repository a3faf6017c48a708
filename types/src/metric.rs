//! All metrics of a node. The `HELP` lines of `/metrics` and the guide's table are generated from this table, and a
//! test compares it with the code.
//!
//! Dashboards and alerts depend on names and labels. Metrics can therefore be added, but not changed.

use std::fmt;

/// The type of a metric in Prometheus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that only increases, until the node is restarted.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// A distribution of observed values, exported as the series `_bucket`, `_sum` and `_count`.
    Histogram,
}

impl fmt::Display for MetricKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        })
    }
}

/// The unit of a metric's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A number of things.
    Count,
    /// A size in bytes. The metric's name contains `bytes`.
    Bytes,
    /// A duration in seconds. The metric's name contains `seconds`.
    Seconds,
    /// Seconds since 1970-01-01 UTC.
    UnixSeconds,
}

/// A label of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    pub name: &'static str,
    /// All possible values of the label; empty if they are not known in advance, as with topic names.
    pub values: &'static [&'static str],
}

/// The name, type, labels and help text of a Prometheus metric that the node exports.
#[derive(Debug, Clone, Copy)]
pub struct MetricDefinition {
    /// The metric's full name, including its prefix.
    pub name: &'static str,
    pub kind: MetricKind,
    pub labels: &'static [Label],
    /// The unit of the values.
    pub unit: Unit,
    /// The description in the metric's `HELP` line.
    pub help: &'static str,
}

const API: Label = open("api");
const TOPIC: Label = open("topic");
const GROUP: Label = open("group");
const QUEUE: Label = open("queue");
const LIMIT: Label = open("limit");
const DIRECTORY: Label = open("directory");
const OUTCOME: Label =
    Label { name: "outcome", values: &["committed", "requested", "timeout", "fenced", "step_failed", "administrator"] };
const LISTENER: Label = Label { name: "listener", values: &["client", "peer"] };

/// Defines a label whose values are not known in advance, such as a topic name.
const fn open(name: &'static str) -> Label {
    Label { name, values: &[] }
}

const fn counter(name: &'static str, labels: &'static [Label], unit: Unit, help: &'static str) -> MetricDefinition {
    MetricDefinition { name, kind: MetricKind::Counter, labels, unit, help }
}

const fn gauge(name: &'static str, labels: &'static [Label], unit: Unit, help: &'static str) -> MetricDefinition {
    MetricDefinition { name, kind: MetricKind::Gauge, labels, unit, help }
}

const fn histogram(name: &'static str, labels: &'static [Label], unit: Unit, help: &'static str) -> MetricDefinition {
    MetricDefinition { name, kind: MetricKind::Histogram, labels, unit, help }
}

/// All metrics, by subject.
#[rustfmt::skip] // One metric per line.
pub const DEFINITIONS: &[MetricDefinition] = &[
    // Requests and connections.
    counter("tidegate_requests_total", &[API, open("code")], Unit::Count, "Completed requests, by operation and HTTP status."),
    histogram("tidegate_request_seconds", &[API], Unit::Seconds, "Time from receiving the request headers to sending the response headers, by operation, excluding time spent waiting for new records or for the request body."),
    gauge("tidegate_waiting_requests", &[Label { name: "api", values: &["fetch"] }], Unit::Count, "Fetches that are waiting for new records."),
    gauge("tidegate_connections", &[], Unit::Count, "Open client connections."),
    counter("tidegate_connections_refused_total", &[], Unit::Count, "Connections refused because `limit.connections` was reached."),
    gauge("tidegate_kafka_connections", &[], Unit::Count, "Open Kafka client connections."),
    counter("tidegate_kafka_connections_closed_total", &[], Unit::Count, "Kafka client connections that the node closed because of an error; the log has the reason."),
    counter("tidegate_kafka_partition_errors_total", &[API, open("error")], Unit::Count, "Partitions with an error in responses to `Produce` and `Fetch`, by Kafka error name."),
    histogram("tidegate_kafka_request_seconds", &[API], Unit::Seconds, "Time from a Kafka request to its response, by request type, including all waiting."),
    gauge("tidegate_in_flight_bytes", &[], Unit::Bytes, "Size of the requests and responses in progress, over both HTTP and Kafka's protocol; `tidegate_limit_used` has the breakdown."),
    gauge("tidegate_limit_used", &[LIMIT], Unit::Count, "How much of the limit is in use, in the unit that its name gives; a per-partition limit reports the partition with the highest usage."),
    gauge("tidegate_limit_size", &[LIMIT], Unit::Count, "The size of the limit, in the same unit as `tidegate_limit_used`."),
    gauge("tidegate_limit_waiters", &[LIMIT], Unit::Count, "Requests and tasks that are waiting for capacity under the limit."),
    gauge("tidegate_limit_wait_seconds", &[LIMIT], Unit::Seconds, "How long the limit's oldest waiter has been waiting; 0 if nothing is waiting."),
    gauge("tidegate_live_subscriptions", &[], Unit::Count, "Open subscriptions over WebSocket, server-sent events and NDJSON."),
    counter("tidegate_live_encoded_records_total", &[], Unit::Count, "Records that were encoded for subscriptions. Subscriptions at the same position share them."),
    counter("tidegate_access_refusals_total", &[Label { name: "code", values: &["unauthenticated", "forbidden", "origin-not-allowed", "quota-exceeded"] }], Unit::Count, "Requests and frames that were rejected because of their credential, permissions, origin or quota, on a node that requires credentials."),
    counter("tidegate_audit_events_dropped_total", &[Label { name: "kind", values: &["change", "refusal", "token"] }], Unit::Count, "Events that were not written to the audit topic: refusals in excess of 100 per second, and events for which the topic was not available."),
    gauge("tidegate_audit_outbox_events", &[], Unit::Count, "Account changes that are kept in the metadata until they have been written to the audit topic."),
    // Identity providers.
    counter("tidegate_jwks_fetches_total", &[Label { name: "outcome", values: &["ok", "failed"] }], Unit::Count, "Fetches of the keys of identity providers, by outcome; the log has the issuer and the reason of a failure."),
    counter("tidegate_jwt_signature_checks_total", &[], Unit::Count, "JWTs whose signature was checked because they were not in the cache of verified tokens."),
    // Topics.
    counter("tidegate_topic_records_in_total", &[TOPIC], Unit::Count, "Records written to the topic since the node started."),
    counter("tidegate_topic_bytes_in_total", &[TOPIC], Unit::Bytes, "Bytes written to the topic since the node started, as stored."),
    counter("tidegate_topic_records_out_total", &[TOPIC], Unit::Count, "Records of the topic sent to clients since the node started; for stored batches, the number of offsets that they cover."),
    counter("tidegate_topic_bytes_out_total", &[TOPIC], Unit::Bytes, "Bytes of the topic sent to clients since the node started, as stored; estimated if only a part of a batch is sent."),
    gauge("tidegate_log_size_bytes", &[TOPIC], Unit::Bytes, "Size of the topic's segments on this node."),
    gauge("tidegate_log_start_offset", &[TOPIC, open("partition")], Unit::Count, "The partition's earliest offset."),
    gauge("tidegate_log_end_offset", &[TOPIC, open("partition")], Unit::Count, "The partition's log end offset, which the next record gets."),
    gauge("tidegate_unlisted_topics", &[], Unit::Count, "Topics without their own time series: only the 1,000 oldest topics have them."),
    gauge("tidegate_unlisted_partitions", &[], Unit::Count, "Partitions without their own time series: only 2,000 partitions have them, beginning with those of the oldest topics."),
    // Transactions.
    counter("tidegate_transactions_total", &[OUTCOME], Unit::Count, "Transactions completed by this node's coordinators, by outcome: committed, or the reason for the abort."),
    counter("tidegate_transactions_orphaned_total", &[], Unit::Count, "Abort markers for transactions that their coordinator did not know about, for example after the coordinator moved."),
    gauge("tidegate_transactions_open", &[], Unit::Count, "Transactions that are open in the partitions which this node leads."),
    gauge("tidegate_transaction_oldest_seconds", &[], Unit::Seconds, "How long the oldest open transaction has blocked readers on this node; 0 if none is open."),
    // Consumer groups.
    gauge("tidegate_group_lag_records", &[GROUP, TOPIC], Unit::Count, "Records of the topic that the group has not read yet."),
    gauge("tidegate_group_lag_seconds", &[GROUP, TOPIC], Unit::Seconds, "Age of the oldest record of the topic that the group has not read yet, by its timestamp; 0 if the group has no lag."),
    gauge("tidegate_unlisted_groups", &[], Unit::Count, "Pairs of group and topic without their own time series: only 1,000 have them."),
    // Queues.
    gauge("tidegate_queue_records", &[QUEUE, Label { name: "state", values: &["unread", "ready", "blocked", "delayed", "leased", "dead_lettering", "dead"] }], Unit::Count, "Records that the queue has not finished, and dead letters that are neither redriven nor discarded. Only the queue's coordinator reports these series."),
    counter("tidegate_queue_ended_records_total", &[QUEUE, Label { name: "end", values: &["acknowledged", "dead", "expired", "compacted", "lost", "skipped", "cancelled"] }], Unit::Count, "Records that the queue has finished since it was created, by outcome."),
    gauge("tidegate_queue_oldest_ready_seconds", &[QUEUE], Unit::Seconds, "Age of the record that a worker gets next, by its timestamp or its due time; 0 if no record is ready."),
    gauge("tidegate_queue_stalled", &[QUEUE], Unit::Count, "1 if a limit or an error stops a part of the queue's work; `tidegate queue describe` has the reason."),
    counter("tidegate_queue_pushes_total", &[Label { name: "outcome", values: &["delivered", "failed", "throttled", "unreachable"] }], Unit::Count, "Requests that the queues of this node have sent to their endpoints, by outcome."),
    gauge("tidegate_unlisted_queues", &[], Unit::Count, "Queues of this node without their own time series: only 1,000 have them."),
    // Health.
    gauge("tidegate_partitions", &[Label { name: "state", values: &["online", "read-only", "offline"] }], Unit::Count, "Partitions of this node, by state."),
    gauge("tidegate_disk_free_bytes", &[DIRECTORY], Unit::Bytes, "Free bytes on the disk of the data directory."),
    gauge("tidegate_disk_total_bytes", &[DIRECTORY], Unit::Bytes, "Size of the disk of the data directory."),
    gauge("tidegate_partition_files_open", &[], Unit::Count, "Partitions that keep their active segment open. At the limit (`partition_files` in /v1/limits), each write to another partition opens and syncs its file."),
    gauge("tidegate_journal_accepting", &[], Unit::Count, "1 if the journal (the write-ahead log through which small appends share syncs) accepts appends; 0 if it is off, full or closed."),
    gauge("tidegate_journal_used_bytes", &[], Unit::Bytes, "Bytes of the journal that would be replayed after a crash."),
    gauge("tidegate_disk_full", &[], Unit::Count, "1 if records are refused because the disk is full, otherwise 0."),
    // The metadata quorum and the controller.
    gauge("tidegate_raft_term", &[], Unit::Count, "The term of the metadata quorum, as this node knows it."),
    gauge("tidegate_raft_is_leader", &[], Unit::Count, "1 if this node considers itself the leader of the metadata quorum, otherwise 0."),
    gauge("tidegate_raft_applied_index", &[], Unit::Count, "The metadata version of this node."),
    gauge("tidegate_raft_apply_lag", &[], Unit::Count, "Entries of this node's metadata log that are not applied yet."),
    counter("tidegate_raft_elections_total", &[], Unit::Count, "Elections of the metadata quorum that this node has started."),
    counter("tidegate_raft_votes_granted_total", &[], Unit::Count, "Votes that this node has given to other nodes."),
    histogram("tidegate_raft_commit_seconds", &[], Unit::Seconds, "Time until a change of the metadata is committed and applied, on the leader."),
    gauge("tidegate_cluster_active_controller", &[], Unit::Count, "1 if this node is the controller and a majority of the voters responds to it, otherwise 0."),
    gauge("tidegate_cluster_nodes", &[Label { name: "state", values: &["online", "fenced", "stopping"] }], Unit::Count, "Registered nodes, by state."),
    gauge("tidegate_cluster_offline_partitions", &[], Unit::Count, "Partitions of the cluster without a leader."),
    gauge("tidegate_cluster_under_replicated_partitions", &[], Unit::Count, "Partitions of the cluster with fewer in-sync replicas than replicas."),
    gauge("tidegate_cluster_topics_below_default_replication", &[], Unit::Count, "Topics with fewer replicas than the default, such as topics with one replica in a cluster of several nodes."),
    counter("tidegate_nodes_fenced_total", &[], Unit::Count, "Nodes that were fenced while this node was the controller."),
    counter("tidegate_leader_elections_total", &[Label { name: "kind", values: &["offline", "reassignment", "preferred", "shutdown", "unclean"] }], Unit::Count, "Leaders of partitions that were elected while this node was the controller, by cause."),
    counter("tidegate_isr_shrinks_total", &[], Unit::Count, "Replicas that left the in-sync replicas while this node was the controller."),
    counter("tidegate_isr_expands_total", &[], Unit::Count, "Replicas that joined the in-sync replicas while this node was the controller."),
    gauge("tidegate_cluster_under_min_isr_partitions", &[], Unit::Count, "Partitions of the cluster with fewer in-sync replicas than `min.insync.replicas`; they refuse `acks=all`."),
    gauge("tidegate_cluster_at_min_isr_partitions", &[], Unit::Count, "Partitions of the cluster that have lost in-sync replicas, and refuse `acks=all` if they lose one more."),
    gauge("tidegate_replica_lag_max_records", &[], Unit::Count, "Maximum follower lag in records, over the partitions that this node leads."),
    gauge("tidegate_replica_lag_max_seconds", &[], Unit::Seconds, "Maximum time since a follower last caught up with the leader's log, over the partitions that this node leads."),
    gauge("tidegate_replicas_stalled", &[], Unit::Count, "Replicas of this node that are out of sync and have copied nothing for a minute, although their leader is online."),
    counter("tidegate_replication_sent_bytes_total", &[Label { name: "path", values: &["sendfile", "copy"] }], Unit::Bytes, "Bytes of stored batches sent to followers, by path: `sendfile` from the file to the socket in the kernel, `copy` through the node's memory (below 32 KiB, and with TLS)."),
    counter("tidegate_follower_read_bytes_total", &[], Unit::Bytes, "Bytes of stored batches that this node has read for clients from replicas that it does not lead."),
    counter("tidegate_replication_bytes_total", &[], Unit::Bytes, "Bytes of stored batches that this node has copied from leaders."),
    counter("tidegate_forwarded_requests_total", &[], Unit::Count, "Requests forwarded to partition leaders on other nodes on behalf of this node's clients."),
    counter("tidegate_peer_refusals_total", &[], Unit::Count, "Connections to the peer listener that were refused because of a caller that is not a node, a failed TLS handshake, a wrong secret, or no common message version."),
    // The clock and TLS.
    gauge("tidegate_clock_skew_seconds", &[], Unit::Seconds, "How far the system clock differs from the clocks of most cluster members, or from its own time before a recent jump."),
    gauge("tidegate_tls_certificate_expiry_seconds", &[LISTENER], Unit::UnixSeconds, "Expiry time of the certificate that the listener uses, in seconds since 1970-01-01 UTC; 0 without TLS."),
    counter("tidegate_tls_reload_failures_total", &[LISTENER], Unit::Count, "Changes of the listener's TLS files that could not be used; the previous files stay in use."),
    counter("tidegate_tls_handshake_failures_total", &[], Unit::Count, "Connections to the client listener whose TLS handshake failed, including those that sent plain HTTP."),
    // Writing and reading.
    histogram("tidegate_log_append_seconds", &[], Unit::Seconds, "Duration of a write to a log, excluding its sync."),
    histogram("tidegate_log_fsync_seconds", &[], Unit::Seconds, "Duration of a sync of a log or of the journal; check it first if produce requests are slow."),
    histogram("tidegate_batch_records", &[], Unit::Count, "Records in a written batch."),
    counter("tidegate_cold_reads_total", &[], Unit::Count, "Reads for fetches that had to wait for the disk; each reads a page of records, or up to 1 MiB of stored batches."),
    counter("tidegate_fetch_bytes_total", &[Label { name: "path", values: &["sendfile", "copy"] }], Unit::Bytes, "Bytes of stored batches sent by `…/batches` and to Kafka's clients, by path: `sendfile` from the file to the socket in the kernel, `copy` through the node's memory (HTTP/2, TLS, small batches between aborted ones)."),
    // Producers and keys.
    counter("tidegate_produce_duplicates_total", &[], Unit::Count, "Duplicate requests, which were not written again."),
    gauge("tidegate_producers", &[], Unit::Count, "Producers whose state is stored, counted once per partition."),
    gauge("tidegate_idempotency_keys", &[], Unit::Count, "Idempotency keys that are stored, counted once per partition."),
    gauge("tidegate_key_index_memory_bytes", &[], Unit::Bytes, "Memory of the key indexes; `key.index.memory.bytes` is the limit."),
    gauge("tidegate_key_index_disk_bytes", &[], Unit::Bytes, "Size of the key indexes' files."),
    gauge("tidegate_key_index_lag_offsets", &[], Unit::Count, "Offsets in this node's replicas that their key indexes have yet to read."),
    counter("tidegate_key_index_rebuilds_total", &[], Unit::Count, "Key indexes that were rebuilt because a read found them damaged."),
    counter("tidegate_key_reads_total", &[], Unit::Count, "Reads of a key's records from this node's replicas."),
    counter("tidegate_key_conflicts_total", &[], Unit::Count, "Appends that were rejected because an `expected_key_end` did not match."),
    counter("tidegate_keys_expired_total", &[], Unit::Count, "Keys that this node deleted as a leader because of `key.idle.ms` or a stream's expiry."),
    counter("tidegate_stream_events_total", &[Label { name: "event", values: &["create", "close", "renew", "delete"] }], Unit::Count, "Streams that this node created, closed, renewed or deleted as a leader."),
    gauge("tidegate_idempotency_memory_bytes", &[], Unit::Bytes, "Memory for producers and idempotency keys; `idempotency.memory.bytes` is the limit."),
    // Retention and compaction.
    counter("tidegate_retention_deleted_segments_total", &[], Unit::Count, "Segments deleted by retention since the node started."),
    counter("tidegate_retention_deleted_bytes_total", &[], Unit::Bytes, "Bytes deleted by retention since the node started."),
    counter("tidegate_compaction_rounds_total", &[], Unit::Count, "Completed compactions of a log."),
    counter("tidegate_compaction_read_bytes_total", &[], Unit::Bytes, "Bytes of the segments that compaction replaced."),
    counter("tidegate_compaction_written_bytes_total", &[], Unit::Bytes, "Bytes of the segments that compaction wrote as replacements."),
    histogram("tidegate_compaction_seconds", &[], Unit::Seconds, "Duration of the compaction of a log."),
    gauge("tidegate_compaction_uncleanable_partitions", &[], Unit::Count, "Partitions whose compaction failed; they are not compacted until the node restarts."),
    // The node's start.
    gauge("tidegate_recovery_partitions_remaining", &[], Unit::Count, "Partitions that the starting node has not opened yet."),
    counter("tidegate_recovery_read_bytes_total", &[], Unit::Bytes, "Bytes that the node read to check the logs when it started."),
    counter("tidegate_recovery_truncated_bytes_total", &[], Unit::Bytes, "Bytes of incomplete, unacknowledged writes that the node removed when it started."),
    counter("tidegate_recovery_lost_records_total", &[], Unit::Count, "Records that clients could read but that this node's logs have lost, detected when a log is opened or repaired. Causes are the loss of unsynced writes with `durability=replicated`, and truncated or missing log files with any durability."),
    // Damage and truncation.
    counter("tidegate_scan_bytes_total", &[], Unit::Bytes, "Bytes that the scan for damage has verified."),
    counter("tidegate_replicas_discarded_total", &[], Unit::Count, "Damaged replicas that the node has discarded in order to re-replicate them."),
    counter("tidegate_log_truncations_total", &[], Unit::Count, "Times that a follower has removed records which its leader does not have."),
    counter("tidegate_log_truncated_records_total", &[], Unit::Count, "Records that followers removed because their leader does not have them."),
    gauge("tidegate_node_lease_valid", &[], Unit::Count, "1 while a majority of the voters keeps renewing the node's lease, which allows the node to serve requests; otherwise 0."),
    // The process.
    gauge("tidegate_build_info", &[open("version")], Unit::Count, "Always 1; the label is the version of the node."),
    counter("process_cpu_seconds_total", &[], Unit::Seconds, "CPU time of the process, user and system."),
    gauge("process_resident_memory_bytes", &[], Unit::Bytes, "Resident memory of the process."),
    gauge("process_virtual_memory_bytes", &[], Unit::Bytes, "Virtual memory of the process."),
    gauge("process_open_fds", &[], Unit::Count, "Open file descriptors of the process."),
    gauge("process_max_fds", &[], Unit::Count, "Maximum number of open file descriptors of the process."),
    gauge("process_start_time_seconds", &[], Unit::UnixSeconds, "Start time of the process, in seconds since 1970-01-01 UTC."),
];

pub fn definition(name: &str) -> Option<&'static MetricDefinition> {
    DEFINITIONS.iter().find(|definition| definition.name == name)
}

impl MetricDefinition {
    /// The name with its labels: `tidegate_requests_total{api,code}`.
    pub fn signature(&self) -> String {
        let labels: Vec<&str> = self.labels.iter().map(|label| label.name).collect();
        if labels.is_empty() { self.name.to_owned() } else { format!("{}{{{}}}", self.name, labels.join(",")) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Names follow Prometheus' rules, so that tools can tell type and unit from them. No name is used twice.
    #[test]
    fn names_follow_the_conventions() {
        let mut names = BTreeSet::new();
        for metric in DEFINITIONS {
            let name = metric.name;
            assert!(names.insert(name), "{name} is there twice");
            assert!(name.starts_with("tidegate_") || name.starts_with("process_"), "{name}");
            assert!(name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'_')), "{name}");
            assert_eq!(name.ends_with("_total"), metric.kind == MetricKind::Counter, "{name}");
            let is_in = |words: &[&str]| words.iter().any(|word| name.split('_').any(|part| part == *word));
            assert_eq!(is_in(&["bytes"]), metric.unit == Unit::Bytes, "{name}");
            assert_eq!(is_in(&["seconds"]), matches!(metric.unit, Unit::Seconds | Unit::UnixSeconds), "{name}");
            assert!(metric.help.ends_with('.') && !metric.help.contains(['\n', '\\']), "{name}: {}", metric.help);
            let labels: BTreeSet<&str> = metric.labels.iter().map(|label| label.name).collect();
            assert_eq!(labels.len(), metric.labels.len(), "{name}");
            assert!(
                labels.is_disjoint(&BTreeSet::from(["job", "instance", "le", "quantile"])),
                "{name}: Prometheus sets these itself"
            );
        }
        assert_eq!(definition("tidegate_requests_total").unwrap().signature(), "tidegate_requests_total{api,code}");
        assert_eq!(definition("process_open_fds").unwrap().signature(), "process_open_fds");
    }
}

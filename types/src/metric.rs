//! All metrics of a node. The `HELP` lines of `/metrics` and the guide's table are generated from this table, and a
//! test compares it with the code.
//!
//! Dashboards and alerts depend on names and labels. Metrics can therefore be added, but not changed.

use std::fmt;

/// The type of a metric in Prometheus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// Only grows until the node is restarted.
    Counter,
    /// Can grow and shrink.
    Gauge,
    /// Counts values by size: `_bucket`, `_sum` and `_count`.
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
    /// Bytes. The metric's name contains the word.
    Bytes,
    /// Seconds. The metric's name contains the word.
    Seconds,
    /// Seconds since 1970-01-01 UTC.
    UnixSeconds,
}

/// A label of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    /// Its name.
    pub name: &'static str,
    /// All values of the label; empty if they depend on the node's contents.
    pub values: &'static [&'static str],
}

/// A metric.
#[derive(Debug, Clone, Copy)]
pub struct MetricDefinition {
    /// The full name.
    pub name: &'static str,
    /// The type.
    pub kind: MetricKind,
    /// The labels.
    pub labels: &'static [Label],
    /// The unit of the values.
    pub unit: Unit,
    /// The meaning, in one sentence.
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

/// A label whose values depend on the node's contents.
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
    counter("tidegate_requests_total", &[API, open("code")], Unit::Count, "Requests that were answered, by operation and HTTP status."),
    histogram("tidegate_request_seconds", &[API], Unit::Seconds, "Time from a request's head to the response's head, by operation, without the time in which the node waited for new records or for the client's body."),
    gauge("tidegate_waiting_requests", &[Label { name: "api", values: &["fetch"] }], Unit::Count, "Fetches that are waiting for new records."),
    gauge("tidegate_connections", &[], Unit::Count, "Open client connections."),
    counter("tidegate_connections_refused_total", &[], Unit::Count, "Connections refused because `limit.connections` were open."),
    gauge("tidegate_kafka_connections", &[], Unit::Count, "Open connections of Kafka's clients."),
    counter("tidegate_kafka_connections_closed_total", &[], Unit::Count, "Connections of Kafka's clients that the node has closed for an error; the log has the reason."),
    counter("tidegate_kafka_partition_errors_total", &[API, open("error")], Unit::Count, "Partitions with an error in responses to `Produce` and `Fetch`, by Kafka's name of the error."),
    histogram("tidegate_kafka_request_seconds", &[API], Unit::Seconds, "Time from a request of Kafka's protocol to its response, by request, with all waits."),
    gauge("tidegate_in_flight_bytes", &[], Unit::Bytes, "Size of the requests and responses in progress, of both protocols; `tidegate_limit_used` has the parts."),
    gauge("tidegate_limit_used", &[LIMIT], Unit::Count, "How much of the limit is in use, in the unit that its name gives; for a limit of each partition, in the fullest partition."),
    gauge("tidegate_limit_size", &[LIMIT], Unit::Count, "The size of the limit, in the same unit."),
    gauge("tidegate_limit_waiters", &[LIMIT], Unit::Count, "Requests and tasks that wait for the limit."),
    gauge("tidegate_limit_wait_seconds", &[LIMIT], Unit::Seconds, "How long the oldest of them has waited; 0 without one."),
    gauge("tidegate_live_subscriptions", &[], Unit::Count, "Open subscriptions over WebSocket, server-sent events and NDJSON."),
    counter("tidegate_live_encoded_records_total", &[], Unit::Count, "Records that were encoded for subscriptions. Subscriptions at the same position share them."),
    counter("tidegate_access_refusals_total", &[Label { name: "code", values: &["unauthenticated", "forbidden", "origin-not-allowed", "quota-exceeded"] }], Unit::Count, "Requests and frames that were refused for their credential, rights, origin or quota, on a node that needs credentials."),
    counter("tidegate_audit_events_dropped_total", &[Label { name: "kind", values: &["change", "refusal", "token"] }], Unit::Count, "Events that were not written to the audit topic: refusals beyond 100 in a second, and events for which the topic was not available."),
    gauge("tidegate_audit_outbox_events", &[], Unit::Count, "Changes of the accounts that wait in the metadata until the audit topic has them."),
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
    counter("tidegate_transactions_total", &[OUTCOME], Unit::Count, "Transactions that the coordinators of this node have ended: committed, or the reason of the abort."),
    counter("tidegate_transactions_orphaned_total", &[], Unit::Count, "Abort markers for transactions that their coordinator did not know, as after it has moved."),
    gauge("tidegate_transactions_open", &[], Unit::Count, "Transactions that are open in the partitions which this node leads."),
    gauge("tidegate_transaction_oldest_seconds", &[], Unit::Seconds, "How long the oldest of the open transactions has held up readers on this node; 0 without one."),
    // Consumer groups.
    gauge("tidegate_group_lag_records", &[GROUP, TOPIC], Unit::Count, "Records of the topic that the group has not read yet."),
    gauge("tidegate_group_lag_seconds", &[GROUP, TOPIC], Unit::Seconds, "Age of the oldest record of the topic that the group has not read yet, by its timestamp; 0 if the group has read all."),
    gauge("tidegate_unlisted_groups", &[], Unit::Count, "Pairs of group and topic without their own time series: only 1,000 have them."),
    // Queues.
    gauge("tidegate_queue_records", &[QUEUE, Label { name: "state", values: &["unread", "ready", "blocked", "delayed", "leased", "dead_lettering", "dead"] }], Unit::Count, "Records that the queue has not finished, and dead letters that are neither redriven nor discarded. Only the queue's coordinator has its series."),
    counter("tidegate_queue_ended_records_total", &[QUEUE, Label { name: "end", values: &["acknowledged", "dead", "expired", "compacted", "lost", "skipped"] }], Unit::Count, "Records that have ended since the queue was created, by their end."),
    gauge("tidegate_queue_oldest_ready_seconds", &[QUEUE], Unit::Seconds, "Age of the record that a worker gets next, by its timestamp or its due time; 0 if no record is ready."),
    gauge("tidegate_queue_stalled", &[QUEUE], Unit::Count, "1 if a limit or an error stops a part of the queue's work; `tidegate queue describe` has the reason."),
    counter("tidegate_queue_pushes_total", &[Label { name: "outcome", values: &["delivered", "failed", "throttled", "unreachable"] }], Unit::Count, "Requests that the queues of this node have sent to their endpoints, by outcome."),
    gauge("tidegate_unlisted_queues", &[], Unit::Count, "Queues of this node without their own time series: only 1,000 have them."),
    // Health.
    gauge("tidegate_partitions", &[Label { name: "state", values: &["online", "read-only", "offline"] }], Unit::Count, "Partitions of this node, by state."),
    gauge("tidegate_disk_free_bytes", &[DIRECTORY], Unit::Bytes, "Free bytes on the disk of the data directory."),
    gauge("tidegate_disk_total_bytes", &[DIRECTORY], Unit::Bytes, "Size of the disk of the data directory."),
    gauge("tidegate_journal_accepting", &[], Unit::Count, "1 if small appends share the syncs of the journal; 0 if it is off, full or closed."),
    gauge("tidegate_journal_used_bytes", &[], Unit::Bytes, "The part of the journal that a start after a crash would replay."),
    gauge("tidegate_disk_full", &[], Unit::Count, "1 if records are refused because the disk is full, otherwise 0."),
    // The metadata quorum and the controller.
    gauge("tidegate_raft_term", &[], Unit::Count, "The term of the metadata quorum, as this node knows it."),
    gauge("tidegate_raft_is_leader", &[], Unit::Count, "1 if this node considers itself the leader of the metadata quorum, otherwise 0."),
    gauge("tidegate_raft_applied_index", &[], Unit::Count, "The metadata version of this node."),
    gauge("tidegate_raft_apply_lag", &[], Unit::Count, "Entries of this node's metadata log that are not applied yet."),
    counter("tidegate_raft_elections_total", &[], Unit::Count, "Elections of the metadata quorum that this node has called."),
    counter("tidegate_raft_votes_granted_total", &[], Unit::Count, "Votes that this node has given to other nodes."),
    histogram("tidegate_raft_commit_seconds", &[], Unit::Seconds, "Time until a change of the metadata is committed and applied, on the leader."),
    gauge("tidegate_cluster_active_controller", &[], Unit::Count, "1 if this node is the controller and a majority of the voters answers it, otherwise 0."),
    gauge("tidegate_cluster_nodes", &[Label { name: "state", values: &["online", "fenced", "stopping"] }], Unit::Count, "Registered nodes, by state."),
    gauge("tidegate_cluster_offline_partitions", &[], Unit::Count, "Partitions of the cluster without a leader."),
    gauge("tidegate_cluster_under_replicated_partitions", &[], Unit::Count, "Partitions of the cluster with fewer in-sync replicas than replicas."),
    counter("tidegate_nodes_fenced_total", &[], Unit::Count, "Nodes that were fenced while this node was the controller."),
    counter("tidegate_leader_elections_total", &[Label { name: "kind", values: &["offline", "reassignment", "preferred", "shutdown", "unclean"] }], Unit::Count, "Leaders of partitions that were elected while this node was the controller, by cause."),
    counter("tidegate_isr_shrinks_total", &[], Unit::Count, "Replicas that left the in-sync replicas while this node was the controller."),
    counter("tidegate_isr_expands_total", &[], Unit::Count, "Replicas that joined the in-sync replicas while this node was the controller."),
    gauge("tidegate_cluster_under_min_isr_partitions", &[], Unit::Count, "Partitions of the cluster with fewer in-sync replicas than `min.insync.replicas`; they refuse `acks=all`."),
    gauge("tidegate_cluster_at_min_isr_partitions", &[], Unit::Count, "Partitions of the cluster that have lost in-sync replicas, and refuse `acks=all` if they lose one more."),
    gauge("tidegate_replica_lag_max_records", &[], Unit::Count, "The most records that a follower of a partition led by this node lacks."),
    gauge("tidegate_replica_lag_max_seconds", &[], Unit::Seconds, "The longest time for which a follower of a partition led by this node has not reached an earlier end of the log."),
    gauge("tidegate_replicas_stalled", &[], Unit::Count, "Replicas of this node that are out of sync and have copied nothing for a minute, although their leader is online."),
    counter("tidegate_replication_sent_bytes_total", &[Label { name: "path", values: &["sendfile", "copy"] }], Unit::Bytes, "Bytes of stored batches sent to followers, by path: `sendfile` from the file to the socket in the kernel, `copy` through the node's memory (below 32 KiB, and with TLS)."),
    counter("tidegate_follower_read_bytes_total", &[], Unit::Bytes, "Bytes of stored batches that this node has read for clients from replicas that it does not lead."),
    counter("tidegate_replication_bytes_total", &[], Unit::Bytes, "Bytes of stored batches that this node has copied from leaders."),
    counter("tidegate_forwarded_requests_total", &[], Unit::Count, "Calls to the leaders of partitions on other nodes, made for the clients of this node."),
    counter("tidegate_peer_refusals_total", &[], Unit::Count, "Connections to the peer listener that were refused: no node, a failed TLS handshake, a wrong secret, or no common message version."),
    // TLS.
    gauge("tidegate_clock_skew_seconds", &[], Unit::Seconds, "How far the system's clock is from that of most members, or from its own time before a recent jump."),
    gauge("tidegate_tls_certificate_expiry_seconds", &[LISTENER], Unit::UnixSeconds, "End of the certificate that the listener uses, in seconds since 1970-01-01 UTC; 0 without TLS."),
    counter("tidegate_tls_reload_failures_total", &[LISTENER], Unit::Count, "Changes of the listener's TLS files that could not be used; the previous files stay in use."),
    counter("tidegate_tls_handshake_failures_total", &[], Unit::Count, "Connections to the client listener whose TLS handshake failed, also those that sent plain HTTP."),
    // Writing and reading.
    histogram("tidegate_log_append_seconds", &[], Unit::Seconds, "Duration of a write to a log, without its sync."),
    histogram("tidegate_log_fsync_seconds", &[], Unit::Seconds, "Duration of a sync of a log or of the journal; check it first if produce requests are slow."),
    histogram("tidegate_batch_records", &[], Unit::Count, "Records in a written batch."),
    counter("tidegate_cold_reads_total", &[], Unit::Count, "Reads for fetches that had to wait for the disk; each reads a page of records, or up to 1 MiB of stored batches."),
    counter("tidegate_fetch_bytes_total", &[Label { name: "path", values: &["sendfile", "copy"] }], Unit::Bytes, "Bytes of stored batches sent by `…/batches` and to Kafka's clients, by path: `sendfile` from the file to the socket in the kernel, `copy` through the node's memory (HTTP/2, TLS, small batches between aborted ones)."),
    // Producers and keys.
    counter("tidegate_produce_duplicates_total", &[], Unit::Count, "Duplicate requests, which were not written again."),
    gauge("tidegate_producers", &[], Unit::Count, "Producers whose state is stored, counted once per partition."),
    gauge("tidegate_idempotency_keys", &[], Unit::Count, "Idempotency keys that are stored, counted once per partition."),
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
    counter("tidegate_recovery_lost_records_total", &[], Unit::Count, "Records that clients could read before the machine failed, and that are lost; only in topics whose writes are not synced."),
    // Damage and truncation.
    counter("tidegate_scan_bytes_total", &[], Unit::Bytes, "Bytes that the scan for damage has verified."),
    counter("tidegate_replicas_discarded_total", &[], Unit::Count, "Damaged replicas that the node has given up, to copy them anew."),
    counter("tidegate_log_truncations_total", &[], Unit::Count, "Times that a follower has removed records which its leader does not have."),
    counter("tidegate_log_truncated_records_total", &[], Unit::Count, "Records that were removed in this way."),
    gauge("tidegate_node_lease_valid", &[], Unit::Count, "1 while the voters confirm the node, so that it serves requests; otherwise 0."),
    // The process.
    gauge("tidegate_build_info", &[open("version")], Unit::Count, "Always 1; the label is the version of the node."),
    counter("process_cpu_seconds_total", &[], Unit::Seconds, "Processor time of the process, user and system."),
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

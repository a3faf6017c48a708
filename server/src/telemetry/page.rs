//! The text of `/metrics`: the recorder's counts, and values that are read from the node and the system at each
//! request.
//!
//! Per-topic series bypass the recorder, because it would keep them after their topic is deleted. Every family of
//! [`metric::DEFINITIONS`] exists from the start: a family without values has its `HELP` and `TYPE` lines.

use std::collections::HashSet;
use std::fmt::{Display, Write as _};

use metrics_exporter_prometheus::PrometheusHandle;
use tidegate_cluster::{Gateway, GroupLag, GroupStats, LimitKind, QueueOverview, QueueStats, TopicStats};
use tidegate_model::queues::End;
use tidegate_types::metric;

use super::process;

/// The maximum number of topics for which `/metrics` reports per-topic metrics. Each topic adds five time series, which
/// Prometheus keeps in memory.
const TOPICS_MAX: usize = 1_000;
/// The maximum number of partitions for which `/metrics` reports per-partition metrics. Each adds two time series.
const PARTITIONS_MAX: usize = 2_000;
/// The maximum number of queues for which `/metrics` reports per-queue metrics. Each adds 15 time series.
const QUEUES_MAX: usize = 1_000;

/// Renders the `/metrics` page. The broker's metrics are omitted while the node is starting.
pub(super) fn text(
    recorder: &PrometheusHandle,
    broker: Option<&Gateway>,
    groups: &GroupStats,
    queues: &[QueueOverview],
) -> String {
    if let Some(broker) = broker {
        broker.show_health();
    }
    let topics = broker.map(|broker| broker.topic_stats()).unwrap_or_default();
    let (listed, unlisted) = topics.split_at(topics.len().min(TOPICS_MAX));
    let partitions = |topics: &[TopicStats]| topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
    let count = |count: usize| count as f64;
    metrics::gauge!("tidegate_in_flight_bytes").set(count(broker.map_or(0, in_flight_bytes)));
    metrics::gauge!("tidegate_unlisted_topics").set(count(unlisted.len()));
    metrics::gauge!("tidegate_unlisted_groups").set(count(groups.unlisted));
    metrics::gauge!("tidegate_unlisted_queues").set(count(queues.len().saturating_sub(QUEUES_MAX)));
    metrics::gauge!("tidegate_unlisted_partitions")
        .set(count(partitions(&topics) - partitions(listed).min(PARTITIONS_MAX)));

    let mut page = Page(recorder.render());
    page.topics(listed);
    page.groups(&groups.listed);
    page.queues(queues);
    page.family("tidegate_build_info", [(format!("version=\"{}\"", env!("CARGO_PKG_VERSION")), 1)]);
    for (name, value) in process::read() {
        page.family(name, [(String::new(), value)]);
    }
    page.complete();
    page.0
}

/// The bytes of memory held by HTTP and Kafka requests and responses in progress.
fn in_flight_bytes(broker: &Gateway) -> usize {
    use LimitKind::*;
    let kinds = [Uploads, UploadReserve, Requests, Responses, KafkaFrames, KafkaReserve, KafkaRequests, KafkaResponses];
    kinds.into_iter().map(|kind| broker.limit(kind).whole().used()).sum()
}

/// Escapes a group or queue name for a Prometheus label, because such names can contain quotes and backslashes.
fn escaped(name: &str) -> String {
    name.replace('\\', "\\\\").replace('"', "\\\"")
}

/// A page in Prometheus' text format.
struct Page(String);

impl Page {
    /// Writes a metric family: its `HELP` and `TYPE` lines, and one sample for each label set.
    fn family<V: Display>(&mut self, name: &str, samples: impl IntoIterator<Item = (String, V)>) {
        self.head(name);
        for (labels, value) in samples {
            // Writing to a string cannot fail.
            let _ = if labels.is_empty() {
                writeln!(self.0, "{name} {value}")
            } else {
                writeln!(self.0, "{name}{{{labels}}} {value}")
            };
        }
        self.0.push('\n');
    }

    fn head(&mut self, name: &str) {
        if let Some(metric) = metric::definition(name) {
            let _ = writeln!(self.0, "# HELP {name} {}\n# TYPE {name} {}", metric.help, metric.kind);
        }
    }

    fn topics(&mut self, topics: &[TopicStats]) {
        // Topic names need no escapes.
        let mut by_topic = |name, value: fn(&TopicStats) -> u64| {
            self.family(name, topics.iter().map(|topic| (format!("topic=\"{}\"", topic.topic), value(topic))));
        };
        by_topic("tidegate_topic_records_in_total", |topic| topic.records_in);
        by_topic("tidegate_topic_bytes_in_total", |topic| topic.bytes_in);
        by_topic("tidegate_topic_records_out_total", |topic| topic.records_out);
        by_topic("tidegate_topic_bytes_out_total", |topic| topic.bytes_out);
        by_topic("tidegate_log_size_bytes", |topic| topic.size_bytes);
        let partitions = || {
            let all =
                topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.topic, partition)));
            all.take(PARTITIONS_MAX).map(|(topic, partition)| {
                (format!("topic=\"{topic}\",partition=\"{}\"", partition.partition), partition)
            })
        };
        self.family("tidegate_log_start_offset", partitions().map(|(labels, partition)| (labels, partition.log_start)));
        self.family("tidegate_log_end_offset", partitions().map(|(labels, partition)| (labels, partition.log_end)));
    }

    fn groups(&mut self, groups: &[GroupLag]) {
        let labels = |lag: &GroupLag| format!("group=\"{}\",topic=\"{}\"", escaped(lag.group.as_str()), lag.topic);
        self.family("tidegate_group_lag_records", groups.iter().map(|lag| (labels(lag), lag.records)));
        let ages = groups.iter().filter_map(|lag| Some((labels(lag), lag.age?.as_secs_f64())));
        self.family("tidegate_group_lag_seconds", ages);
    }

    fn queues(&mut self, queues: &[QueueOverview]) {
        let label = |overview: &QueueOverview| format!("queue=\"{}\"", escaped(overview.queue.name.as_str()));
        let listed =
            Vec::from_iter(queues.iter().take(QUEUES_MAX).filter_map(|it| Some((label(it), it.stats.as_ref()?))));

        let open = listed.iter().flat_map(|(queue, QueueStats { counts, unread, dead, .. })| {
            let states = [
                ("unread", *unread),
                ("ready", counts.ready as u64),
                ("blocked", counts.blocked as u64),
                ("delayed", counts.delayed as u64),
                ("leased", counts.leased as u64),
                ("dead_lettering", counts.dead_lettering as u64),
                ("dead", *dead),
            ];
            states.map(|(state, count)| (format!("{queue},state=\"{state}\""), count))
        });
        self.family("tidegate_queue_records", open);

        let ended = listed.iter().flat_map(|(queue, stats)| {
            End::ALL
                .map(|end| (format!("{queue},end=\"{}\"", end.as_str()), stats.totals.get(&end).copied().unwrap_or(0)))
        });
        self.family("tidegate_queue_ended_records_total", ended);

        let ages = listed.iter().map(|(queue, it)| (queue.clone(), it.oldest_ready.unwrap_or_default().as_secs_f64()));
        self.family("tidegate_queue_oldest_ready_seconds", ages);
        let stalled = listed.iter().map(|(queue, it)| (queue.clone(), u8::from(!it.stalls.is_empty())));
        self.family("tidegate_queue_stalled", stalled);
    }

    /// Adds `HELP` and `TYPE` lines for the families that have no samples.
    fn complete(&mut self) {
        let there: HashSet<&str> = self
            .0
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE "))
            .filter_map(|line| line.split(' ').next())
            .collect();
        let missing: Vec<_> = metric::DEFINITIONS.iter().filter(|metric| !there.contains(metric.name)).collect();
        for metric in missing {
            self.head(metric.name);
        }
    }
}

//! Implements `topic health`, which lists the partitions that have a problem.

use std::collections::BTreeSet;

use clap_complete::ArgValueCompleter;
use serde::Serialize;
use tidegate_client::{Client, PartitionDescription, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{CellColor, Field, Output, OutputStyle, styled_table};

use super::list::{count, describe_all, number};
use crate::syntax::topic_name;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  tidegate topic health\n  tidegate topic health orders payments && deploy")]
pub(crate) struct HealthArguments {
    /// The topics to check [default: all]
    #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
    topics: Vec<String>,
}

/// A problem of a partition, or of a whole node.
#[derive(Debug, Serialize)]
struct TopicProblem {
    /// The affected topic; `None` if the problem affects the whole node.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    #[serde(flatten)]
    partition: Option<PartitionDescription>,
    /// The kind of problem in kebab-case.
    problem: String,
    detail: String,
}

impl TopicProblem {
    fn name(&self) -> String {
        let partition = self.topic.as_ref().zip(self.partition.as_ref());
        partition.map_or_else(|| self.problem.clone(), |(topic, partition)| format!("{topic}-{}", partition.partition))
    }
}

/// Returns the problems of a topic's partitions, as listed in the topic's health report. For a partition that the
/// report does not mention, checks the state of its leader and replicas instead.
fn partition_problems(topic: &TopicDescription) -> Vec<TopicProblem> {
    let new = |partition: &PartitionDescription, problem: &str, detail: String| TopicProblem {
        topic: Some(topic.name.clone()),
        partition: Some(partition.clone()),
        problem: problem.to_owned(),
        detail,
    };
    let mut found = Vec::new();
    for partition in &topic.partitions {
        let faults = topic.health.faults.iter().filter(|fault| fault.partition == Some(partition.partition));
        let reported: Vec<_> =
            faults.map(|fault| new(partition, &fault.code, format!("{}; {}", fault.detail, fault.advice))).collect();
        if reported.is_empty() {
            found.extend(visible_problem(topic, partition).map(|(problem, detail)| new(partition, problem, detail)));
        }
        found.extend(reported);
    }
    found
}

/// Returns the problems in the topics' health reports that affect a whole node rather than one partition, without
/// duplicates.
fn node_problems(topics: &[TopicDescription]) -> Vec<TopicProblem> {
    let faults = topics.iter().flat_map(|topic| &topic.health.faults).filter(|fault| fault.partition.is_none());
    let mut found: Vec<TopicProblem> = Vec::new();
    for fault in faults {
        if found.iter().all(|known| known.problem != fault.code) {
            let detail = format!("{}; {}", fault.detail, fault.advice);
            found.push(TopicProblem { topic: None, partition: None, problem: fault.code.clone(), detail });
        }
    }
    found
}

/// Returns the most severe problem that a partition's description shows.
fn visible_problem(topic: &TopicDescription, partition: &PartitionDescription) -> Option<(&'static str, String)> {
    let in_sync = partition.in_sync_replicas.len();
    let wanted = topic.config.get("min.insync.replicas").and_then(|entry| entry.value.parse().ok()).unwrap_or(1);
    if partition.leader.is_none() {
        Some(("offline", "no leader: the partition cannot be read or written".to_owned()))
    } else if partition.state == "read-only" {
        Some(("partition-read-only", "a write or sync has failed: the partition accepts no records".to_owned()))
    } else if partition.earliest_offset.is_none() {
        Some(("not-open", "the leader could not open the partition: see the node's log".to_owned()))
    } else if in_sync < wanted {
        Some((
            "below-minimum",
            format!("{in_sync} of {wanted} required replicas are in sync: writes with acks=all are rejected"),
        ))
    } else if in_sync < partition.replicas.len() {
        Some(("under-replicated", format!("{in_sync} of {} replicas are in sync", partition.replicas.len())))
    } else {
        None
    }
}

pub(super) async fn health(client: &Client, arguments: &HealthArguments, output: &Output) -> Result<(), Failure> {
    let topics = if arguments.topics.is_empty() {
        describe_all(client, client.list_topics("").await?.into_iter().map(|topic| topic.name).collect()).await?
    } else {
        let mut topics = Vec::new();
        for name in &arguments.topics {
            topics.push(client.describe_topic(name).await?);
        }
        topics
    };
    let problems: Vec<TopicProblem> =
        node_problems(&topics).into_iter().chain(topics.iter().flat_map(partition_problems)).collect();
    let checked: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    output.list(&problems, TopicProblem::name, |style| health_text(style, &problems, checked, topics.len()))?;
    if problems.is_empty() { Ok(()) } else { Err(Failure::CheckFailed) }
}

fn health_text(style: OutputStyle, problems: &[TopicProblem], checked: usize, topics: usize) -> String {
    if problems.is_empty() {
        return format!("{} in {}: all healthy", count(checked, "partition"), count(topics, "topic"));
    }
    let row = |a: &TopicProblem| {
        let color = if a.problem == "under-replicated" { CellColor::Doubtful } else { CellColor::Bad };
        let topic = a.topic.as_deref().unwrap_or("(all)");
        vec![
            topic.into(),
            number(a.partition.as_ref().map(|p| p.partition)),
            Field::new(color, a.problem.as_str()),
            a.detail.as_str().into(),
        ]
    };
    let table = styled_table(style, &["TOPIC", "PARTITION", "PROBLEM", "MEANING"], problems.iter().map(row));
    let partitions: BTreeSet<_> = problems.iter().filter(|a| a.partition.is_some()).map(TopicProblem::name).collect();
    if partitions.is_empty() {
        return format!("{table}\n\nthis affects all topics");
    }
    format!("{table}\n\nunhealthy: {} of {}", partitions.len(), count(checked, "partition"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the most severe problem of a partition is shown.
    #[test]
    fn visible_problems() {
        let topic = |minimum: &str| {
            let text = format!(
                r#"{{"name":"t","topic_id":"","partitions":[],"replication_factor":3,"internal":false,
                   "config":{{"min.insync.replicas":{{"value":"{minimum}","source":"topic"}}}}}}"#
            );
            serde_json::from_str::<TopicDescription>(&text).unwrap()
        };
        let partition = |leader: Option<u64>, in_sync: &[u64], latest: Option<u64>| PartitionDescription {
            partition: 0,
            leader,
            leader_epoch: 0,
            replicas: vec![1, 2, 3],
            in_sync_replicas: in_sync.to_vec(),
            earliest_offset: latest,
            latest_offset: latest,
            last_stable_offset: latest,
            size_bytes: None,
            state: "online".to_owned(),
        };
        let found =
            |minimum: &str, p: PartitionDescription| visible_problem(&topic(minimum), &p).map(|(problem, _)| problem);
        assert_eq!(found("2", partition(Some(1), &[1, 2, 3], Some(0))), None);
        assert_eq!(found("2", partition(Some(1), &[1, 2], Some(0))), Some("under-replicated"));
        assert_eq!(found("2", partition(Some(1), &[1], Some(0))), Some("below-minimum"));
        assert_eq!(found("2", partition(Some(1), &[1, 2, 3], None)), Some("not-open"));
        assert_eq!(found("2", partition(None, &[], None)), Some("offline"));
    }
}

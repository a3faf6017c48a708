//! Implements the `topic plan` commands, which preview a change without making it.

use std::collections::BTreeMap;

use tidegate_client::{Client, Error, NewTopic, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::{limits, topic_config};

use super::change::{
    ConfigSetArguments, ConfigUnsetArguments, CreateArguments, DeleteArguments, PartitionsAddArguments, caution,
    defaults, show,
};
use super::plan;
use crate::syntax::config_keys;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic plan config set orders retention.ms=86400000\n  tidegate topic plan --exit-code create orders -p 12"
)]
pub(crate) struct PlanArguments {
    /// Exit with code 6 if anything would change
    #[arg(long, global = true)]
    exit_code: bool,
    #[command(subcommand)]
    command: PlannedCommand,
}

#[derive(Debug, clap::Subcommand)]
enum PlannedCommand {
    /// Show what `topic create` would do, or how an existing topic differs
    #[command(after_help = "Examples:\n  tidegate topic plan create orders -p 12")]
    Create(CreateArguments),
    /// Show what `topic config` would do
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate topic plan config set orders retention.ms=86400000")]
    Config(PlannedConfigCommand),
    /// Show what `topic partitions` would do
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate topic plan partitions add orders 4")]
    Partitions(PlannedPartitionsCommand),
    /// Show what `topic delete` would do
    #[command(after_help = "Examples:\n  tidegate topic plan delete orders")]
    Delete(DeleteArguments),
}

#[derive(Debug, clap::Subcommand)]
enum PlannedConfigCommand {
    /// Show what `topic config set` would do
    #[command(after_help = "Examples:\n  tidegate topic plan config set orders retention.ms=86400000")]
    Set(ConfigSetArguments),
    /// Show what `topic config unset` would do
    #[command(after_help = "Examples:\n  tidegate topic plan config unset orders retention.ms")]
    Unset(ConfigUnsetArguments),
}

#[derive(Debug, clap::Subcommand)]
enum PlannedPartitionsCommand {
    /// Show what `topic partitions add` would do
    #[command(after_help = "Examples:\n  tidegate topic plan partitions add orders --to 16")]
    Add(PartitionsAddArguments),
}

pub(super) async fn run(client: &Client, arguments: &PlanArguments, output: &Output) -> Result<(), Failure> {
    let plans = match &arguments.command {
        PlannedCommand::Create(create) => {
            let wanted = create.wanted();
            check_configs(
                None,
                &wanted.config.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect(),
            )?;
            let live = find(client, create.topic()).await?;
            let nodes = if live.is_none() { Some(client.list_nodes().await?.len()) } else { None };
            check_settings(&wanted, live.as_ref(), nodes)?;
            vec![plan::create(create.topic(), &wanted, live.as_ref())]
        }
        PlannedCommand::Config(PlannedConfigCommand::Set(set)) => {
            vec![config(client, set.topic(), &set.wanted()).await?]
        }
        PlannedCommand::Config(PlannedConfigCommand::Unset(unset)) => {
            vec![config(client, unset.topic(), &unset.wanted()).await?]
        }
        PlannedCommand::Partitions(PlannedPartitionsCommand::Add(add)) => {
            let live = client.describe_topic(add.topic()).await?;
            let total = add.total(&live)?;
            check_partitions(total)?;
            vec![plan::partitions(&live, total)]
        }
        PlannedCommand::Delete(delete) => {
            let mut plans = Vec::new();
            for name in &delete.topics {
                plans.push(plan::delete(&client.describe_topic(name).await?));
            }
            plans
        }
    };
    show(&plans, output)?;
    caution(plans.iter().flat_map(plan::Plan::set_keys), output);
    if arguments.exit_code && plans.iter().any(|plan| !plan.is_empty()) { Err(Failure::CheckFailed) } else { Ok(()) }
}

async fn find(client: &Client, topic: &str) -> Result<Option<TopicDescription>, Failure> {
    match client.describe_topic(topic).await {
        Ok(topic) => Ok(Some(topic)),
        Err(Error::Problem(problem)) if problem.code == "topic-not-found" => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn config(
    client: &Client,
    topic: &str,
    wanted: &BTreeMap<String, Option<String>>,
) -> Result<plan::Plan, Failure> {
    let live = client.describe_topic(topic).await?;
    check_configs(Some(&live), wanted)?;
    Ok(plan::config(&live, &defaults(client, wanted).await?, wanted))
}

/// Rejects topic settings that the server would reject. `nodes` is the cluster's node count, which limits a new topic's
/// replication factor.
fn check_settings(wanted: &NewTopic, live: Option<&TopicDescription>, nodes: Option<usize>) -> Result<(), Failure> {
    if let Some(partitions) = wanted.partitions {
        check_partitions(partitions)?;
    }
    if let (Some(live), Some(partitions)) = (live, wanted.partitions) {
        let now = live.partitions.len();
        if usize::try_from(partitions).is_ok_and(|wanted| wanted < now) {
            return Err(Failure::Local(format!(
                "topic {} has {now} partitions; their number can only be increased",
                live.name
            )));
        }
    }
    match (wanted.replication_factor, live, nodes) {
        (Some(0), _, _) => Err(Failure::Local("the replication factor must be at least 1".to_owned())),
        (Some(replicas), Some(live), _) if replicas != live.replication_factor => {
            let now = live.replication_factor;
            Err(Failure::Local(format!(
                "topic {} has replication factor {now}, which this command cannot change",
                live.name
            )))
        }
        (Some(replicas), None, Some(nodes)) if usize::from(replicas) > nodes => Err(Failure::Local(format!(
            "cannot create the topic: {replicas} replicas need as many nodes, and there {}",
            are(nodes)
        ))),
        _ => Ok(()),
    }
}

fn are(nodes: usize) -> String {
    if nodes == 1 { "is 1".to_owned() } else { format!("are {nodes}") }
}

fn check_partitions(count: u32) -> Result<(), Failure> {
    let most = limits::PARTITIONS_PER_TOPIC_MAX;
    if (1..=most).contains(&count) {
        return Ok(());
    }
    Err(Failure::Local(format!("a topic must have 1 to {most} partitions, not {count}")))
}

/// Validates the `wanted` topic configs without contacting the server. Each key must be one that the existing topic
/// (`live`) lists, or one that this program knows. Values of keys that this program knows must be valid.
fn check_configs(live: Option<&TopicDescription>, wanted: &BTreeMap<String, Option<String>>) -> Result<(), Failure> {
    for (key, value) in wanted {
        let known: Vec<&str> = match live {
            Some(live) => live.config.keys().map(String::as_str).collect(),
            None => topic_config::DEFINITIONS.iter().map(|d| d.name).collect(),
        };
        if !known.contains(&key.as_str()) && topic_config::definition(key).is_none() {
            return Err(config_keys::unknown_key(key, known.into_iter()));
        }
        if let (Some(value), Some(_)) = (value, topic_config::definition(key)) {
            let hint = config_keys::nearest_value(key, value)
                .map(|near| format!("; did you mean '{near}'?"))
                .unwrap_or_default();
            topic_config::check(key, value).map_err(|error| Failure::Local(format!("{error}{hint}")))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn live(partitions: u32) -> TopicDescription {
        let partitions: Vec<_> = (0..partitions)
            .map(|partition| serde_json::json!({"partition": partition, "leader_epoch": 0, "replicas": [1], "in_sync_replicas": [1]}))
            .collect();
        serde_json::from_value(serde_json::json!({
            "name": "t", "topic_id": "", "partitions": partitions, "replication_factor": 1, "config": {}, "internal": false,
        }))
        .unwrap()
    }

    fn wanted(partitions: Option<u32>, replication_factor: Option<u16>) -> NewTopic {
        NewTopic { partitions, replication_factor, ..NewTopic::default() }
    }

    /// A topic lists a config without an effect only if it is set.
    #[test]
    fn unlisted_configs_can_be_planned() {
        for (key, value, is_valid) in
            [("preallocate", "false", true), ("preallocate", "true", false), ("typo", "1", false)]
        {
            let wanted = BTreeMap::from([(key.to_owned(), Some(value.to_owned()))]);
            for topic in [None, Some(live(1))] {
                assert_eq!(check_configs(topic.as_ref(), &wanted).is_ok(), is_valid, "{key}={value}");
            }
        }
    }

    /// Planning fails for settings that the server would reject.
    #[test]
    fn impossible_settings() {
        for (wanted, live, is_possible) in [
            (wanted(None, None), None, true),
            (wanted(Some(1), Some(1)), None, true),
            (wanted(Some(limits::PARTITIONS_PER_TOPIC_MAX), None), None, true),
            (wanted(Some(0), None), None, false),
            (wanted(Some(limits::PARTITIONS_PER_TOPIC_MAX + 1), None), None, false),
            (wanted(None, Some(0)), None, false),
            (wanted(None, Some(2)), None, false),
            (wanted(Some(3), Some(1)), Some(live(3)), true),
            (wanted(Some(4), None), Some(live(3)), true),
            (wanted(Some(1), None), Some(live(3)), false),
            (wanted(None, Some(2)), Some(live(3)), false),
        ] {
            assert_eq!(
                check_settings(&wanted, live.as_ref(), Some(1)).is_ok(),
                is_possible,
                "{wanted:?} {}",
                live.is_some()
            );
        }
        assert!(check_partitions(u32::MAX).is_err());
    }
}

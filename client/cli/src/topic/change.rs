//! Implements the commands that change topics. If a change can delete records and `--yes` is missing, the command only
//! shows its plan.

use std::collections::{BTreeMap, BTreeSet};

use clap_complete::ArgValueCompleter;
use tidegate_client::{Client, Error, NewTopic, TopicChange, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::{cluster_config, topic_config};

use super::plan::{self, Plan};
use crate::syntax::config_keys::{self, key_value};
use crate::syntax::topic_name::{self, TopicName};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic create orders -p 12\n  tidegate topic create orders -p 12 -c retention.ms=86400000 --if-not-exists"
)]
pub(crate) struct CreateArguments {
    /// The topic's name: letters, digits, '.', '_' and '-'
    #[arg(value_name = "TOPIC", value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
    topic: String,
    /// Number of partitions [default: the cluster's num.partitions]
    #[arg(short, long, value_name = "N")]
    partitions: Option<u32>,
    /// Number of replicas of each partition
    #[arg(short, long, value_name = "N")]
    replication_factor: Option<u16>,
    /// Set a topic config; can be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value, add = ArgValueCompleter::new(config_keys::complete_topic_setting))]
    config: Vec<(String, String)>,
    /// Succeed if the topic already exists with these settings
    #[arg(long)]
    if_not_exists: bool,
}

impl CreateArguments {
    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    pub(super) fn wanted(&self) -> NewTopic {
        NewTopic {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            config: self.config.iter().cloned().collect(),
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic delete orders          # shows what would be deleted\n  tidegate topic delete orders --yes"
)]
pub(crate) struct DeleteArguments {
    /// The topics' names
    #[arg(value_name = "TOPIC", required = true, value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
    pub(super) topics: Vec<String>,
    /// Delete the topics instead of only showing what would be deleted
    #[arg(long)]
    yes: bool,
}

/// The text added to the error of `topic delete` if one of several named topics does not exist.
const NOTHING_DELETED: &str = "nothing was deleted";

/// The arguments of `topic config set`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic config set orders retention.ms=86400000 --yes\n  tidegate topic config set orders compression.type=zstd segment.ms=3600000"
)]
pub(crate) struct ConfigSetArguments {
    #[command(flatten)]
    name: TopicName,
    /// The new values (see `tidegate config options`)
    #[arg(value_name = "KEY=VALUE", required = true, value_parser = key_value, add = ArgValueCompleter::new(config_keys::complete_topic_setting))]
    configs: Vec<(String, String)>,
    /// Apply the change even if it can delete records
    #[arg(long)]
    yes: bool,
}

/// The arguments of `topic config unset`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic config unset orders compression.type\n  tidegate topic config unset orders retention.ms --yes"
)]
pub(crate) struct ConfigUnsetArguments {
    #[command(flatten)]
    name: TopicName,
    /// The configs to reset
    #[arg(value_name = "KEY", required = true, add = ArgValueCompleter::new(config_keys::complete_topic_key))]
    keys: Vec<String>,
    /// Apply the change even if it can delete records
    #[arg(long)]
    yes: bool,
}

impl ConfigSetArguments {
    pub(super) fn topic(&self) -> &str {
        &self.name.topic
    }

    pub(super) fn wanted(&self) -> BTreeMap<String, Option<String>> {
        self.configs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()
    }
}

impl ConfigUnsetArguments {
    pub(super) fn topic(&self) -> &str {
        &self.name.topic
    }

    pub(super) fn wanted(&self) -> BTreeMap<String, Option<String>> {
        self.keys.iter().map(|key| (key.clone(), None)).collect()
    }
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic partitions add orders 4\n  tidegate topic partitions add orders --to 16     # safe to repeat"
)]
pub(crate) struct PartitionsAddArguments {
    #[command(flatten)]
    name: TopicName,
    /// Number of partitions to add
    #[arg(value_name = "COUNT", required_unless_present = "to", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// New total number of partitions
    #[arg(long, value_name = "TOTAL", conflicts_with = "count", value_parser = clap::value_parser!(u32).range(1..))]
    to: Option<u32>,
}

impl PartitionsAddArguments {
    pub(super) fn topic(&self) -> &str {
        &self.name.topic
    }

    /// Returns the new number of partitions.
    pub(super) fn total(&self, live: &TopicDescription) -> Result<u32, Failure> {
        let now = u32::try_from(live.partitions.len()).unwrap_or(u32::MAX);
        let total = self.to.unwrap_or_else(|| now.saturating_add(self.count.unwrap_or_default()));
        if total < now {
            return Err(Failure::Usage(format!(
                "topic {} has {now} partitions; their number can only be increased",
                live.name
            )));
        }
        if total > now && live.key_index() != "none" {
            return Err(Failure::Usage(format!(
                "topic {} has a key index, so partitions cannot be added: its keys would move to other partitions",
                live.name
            )));
        }
        Ok(total)
    }
}

pub(super) async fn create(client: &Client, arguments: &CreateArguments, output: &Output) -> Result<(), Failure> {
    let name = &arguments.topic;
    let new = arguments.wanted();
    let created = if arguments.if_not_exists {
        client.ensure_topic(name, &new).await
    } else {
        client.create_topic(name, &new).await.map(|t| (t, true))
    };
    let (topic, is_new) = created.map_err(|error| with_nearest(error, &new.config))?;
    output.named(name, &topic, |_| {
        let partitions = topic.partitions.len();
        let word = if is_new { "created" } else { "exists already" };
        format!("topic {name} {word}: {partitions} partition{}", if partitions == 1 { "" } else { "s" })
    })?;
    caution(new.config.keys().map(String::as_str), output);
    Ok(())
}

/// Suggests the most similar valid value for a rejected config value.
fn with_nearest(error: Error, set: &BTreeMap<String, String>) -> Failure {
    let near = set.iter().find_map(|(key, value)| config_keys::nearest_value(key, value));
    match near.filter(|_| error.problem().is_some_and(|problem| problem.code == "validation-failed")) {
        Some(near) => Failure::Advised(error, format!("did you mean '{near}'?")),
        None => error.into(),
    }
}

/// Prints a note for each config that this Tidegate release ignores or implements only partly.
pub(super) fn caution<'k>(keys: impl Iterator<Item = &'k str>, output: &Output) {
    let cautions: BTreeSet<String> = keys.filter_map(topic_config::caution).collect();
    for caution in cautions {
        output.note(&format!("note: {caution}"));
    }
}

pub(super) fn show(plans: &[Plan], output: &Output) -> Result<(), Failure> {
    match plans {
        [plan] => output.named(&plan.topic, plan, |style| plan.text(style)),
        _ => output.list(
            plans,
            |p| p.topic.clone(),
            |style| plans.iter().map(|p| p.text(style)).collect::<Vec<_>>().join("\n\n"),
        ),
    }
}

pub(super) async fn delete(client: &Client, arguments: &DeleteArguments, output: &Output) -> Result<(), Failure> {
    // All topics are looked up first, so a misspelt name is found before anything is deleted.
    let mut plans = Vec::new();
    for name in &arguments.topics {
        let several = arguments.topics.len() > 1;
        let topic = client.describe_topic(name).await;
        plans.push(plan::delete(&topic.map_err(|error| {
            if several { Failure::Advised(error, NOTHING_DELETED.to_owned()) } else { error.into() }
        })?));
    }
    if !arguments.yes {
        show(&plans, output)?;
        return Err(Failure::Unconfirmed("nothing was deleted; confirm with --yes".to_owned()));
    }
    let mut done = Vec::new();
    for plan in plans {
        if let Err(error) = client.delete_topic(&plan.topic).await {
            if !done.is_empty() {
                show(&done, output)?;
            }
            return Err(error.into());
        }
        done.push(plan.done());
    }
    show(&done, output)
}

/// Applies a change to a topic, and prints what changed. If the change can delete records and `yes` is false, only
/// prints the planned change and returns an error.
async fn apply(client: &Client, plan: Plan, change: &TopicChange, yes: bool, output: &Output) -> Result<(), Failure> {
    if plan.destroys() && !yes {
        show(&[plan], output)?;
        return Err(Failure::Unconfirmed(
            "nothing was changed, because records can be lost; confirm with --yes".to_owned(),
        ));
    }
    // Send the request even if nothing changes, because the server validates keys and values.
    let set = change.config.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    client.alter_topic(&plan.topic, change).await.map_err(|error| with_nearest(error, &set))?;
    let plan = if plan.is_empty() { plan } else { plan.done() };
    show(&[plan], output)
}

/// Returns the default topic configs that are set on the cluster, keyed by topic config name. The defaults are needed
/// only to reset a config, so the result is empty unless `wanted` resets one (has a `None` value).
pub(super) async fn defaults(
    client: &Client,
    wanted: &BTreeMap<String, Option<String>>,
) -> Result<BTreeMap<String, String>, Error> {
    if wanted.values().all(Option::is_some) {
        return Ok(BTreeMap::new());
    }
    let configs = client.cluster_config().await?;
    let set = configs
        .into_iter()
        .filter(|(_, entry)| entry.source == "cluster")
        .map(|(name, entry)| (name, entry.value))
        .collect();
    Ok(cluster_config::topic_defaults(&set))
}

async fn configure(
    client: &Client,
    topic: &str,
    config: BTreeMap<String, Option<String>>,
    yes: bool,
    output: &Output,
) -> Result<(), Failure> {
    let plan = plan::config(&client.describe_topic(topic).await?, &defaults(client, &config).await?, &config);
    let set: Vec<String> = config.iter().filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()).collect();
    apply(client, plan, &TopicChange { partitions: None, config }, yes, output).await?;
    caution(set.iter().map(String::as_str), output);
    Ok(())
}

pub(super) async fn config_set(
    client: &Client,
    arguments: &ConfigSetArguments,
    output: &Output,
) -> Result<(), Failure> {
    configure(client, arguments.topic(), arguments.wanted(), arguments.yes, output).await
}

pub(super) async fn config_unset(
    client: &Client,
    arguments: &ConfigUnsetArguments,
    output: &Output,
) -> Result<(), Failure> {
    configure(client, arguments.topic(), arguments.wanted(), arguments.yes, output).await
}

pub(super) async fn partitions_add(
    client: &Client,
    arguments: &PartitionsAddArguments,
    output: &Output,
) -> Result<(), Failure> {
    let live = client.describe_topic(arguments.topic()).await?;
    let total = arguments.total(&live)?;
    let plan = plan::partitions(&live, total);
    let grows = !plan.is_empty();
    apply(client, plan, &TopicChange { partitions: Some(total), config: BTreeMap::new() }, true, output).await?;
    if grows && (plan::records(&live) > 0 || plan::has_unknown_end(&live)) {
        output.note("note: new records of a key may now go to another partition than its older records");
    }
    Ok(())
}

//! Implements the `cluster config` commands, which show and change the defaults for all topics. A change that can
//! delete records requires `--yes`.

use std::collections::BTreeMap;

use clap_complete::ArgValueCompleter;
use tidegate_client::Client;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Format, Output};
use tidegate_types::{cluster_config, topic_config};

use crate::invocation::Invocation;
use crate::syntax::config_keys::{self, key_value};
use crate::topic::{cluster_plan, configs_text};

/// The subcommands of `cluster config`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show configs and the source of each value
    #[command(
        after_help = "Examples:\n  tidegate cluster config get\n  tidegate cluster config get log.retention.hours"
    )]
    Get(GetArguments),
    /// Set configs for all topics that do not override them; requires --yes if the change can delete records
    #[command(
        after_help = "Examples:\n  tidegate cluster config set num.partitions=4\n  tidegate cluster config set log.retention.hours=24 --yes"
    )]
    Set(SetArguments),
    /// Reset configs to their defaults; requires --yes if the change can delete records
    #[command(after_help = "Examples:\n  tidegate cluster config unset num.partitions")]
    Unset(UnsetArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct GetArguments {
    /// Show only these configs
    #[arg(value_name = "KEY", add = ArgValueCompleter::new(config_keys::complete_cluster_key))]
    keys: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetArguments {
    /// The new values (see `tidegate config options --of cluster`)
    #[arg(value_name = "KEY=VALUE", required = true, value_parser = key_value, add = ArgValueCompleter::new(config_keys::complete_cluster_setting))]
    configs: Vec<(String, String)>,
    /// Apply the change even if it can delete records
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct UnsetArguments {
    /// The configs to reset
    #[arg(value_name = "KEY", required = true, add = ArgValueCompleter::new(config_keys::complete_cluster_key))]
    keys: Vec<String>,
    /// Apply the change even if it can delete records
    #[arg(long)]
    yes: bool,
}

pub(super) fn run(command: &ConfigCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        match command {
            ConfigCommand::Get(arguments) => get(&invocation.read_client()?, &arguments.keys, output).await,
            ConfigCommand::Set(SetArguments { configs, yes }) => {
                let wanted = configs.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
                alter(&invocation.client()?, &wanted, *yes, output).await
            }
            ConfigCommand::Unset(UnsetArguments { keys, yes }) => {
                let wanted = keys.iter().map(|key| (key.clone(), None)).collect();
                alter(&invocation.client()?, &wanted, *yes, output).await
            }
        }
    }))
}

async fn get(client: &Client, keys: &[String], output: &Output) -> Result<(), Failure> {
    let mut configs = client.cluster_config().await?;
    let mut wanted = Vec::new();
    for key in keys {
        // `log.retention.hours` is stored as `log.retention.ms`.
        let name = cluster_config::definition(key).map_or(key.as_str(), |definition| definition.name);
        if !configs.contains_key(name) {
            return Err(config_keys::unknown_key(key, configs.keys().map(String::as_str)));
        }
        wanted.push(name);
    }
    if !wanted.is_empty() {
        configs.retain(|name, _| wanted.contains(&name.as_str()));
    }
    if output.format() == Format::Name {
        return output.text(&configs.keys().cloned().collect::<Vec<_>>().join("\n"));
    }
    output.result(&configs, |style| configs_text(style, configs.iter().map(|(key, entry)| (key.as_str(), entry))))
}

async fn alter(
    client: &Client,
    wanted: &BTreeMap<String, Option<String>>,
    yes: bool,
    output: &Output,
) -> Result<(), Failure> {
    let plan = cluster_plan(&client.cluster_config().await?, wanted);
    if plan.destroys() && !yes {
        output.result(&plan, |style| plan.text(style))?;
        let reason =
            "nothing was changed, because topics that inherit these configs can lose records; confirm with --yes";
        return Err(Failure::Unconfirmed(reason.to_owned()));
    }
    // Send the request even if nothing changes, because the server validates keys and values.
    client.alter_cluster_config(wanted).await?;
    let plan = if plan.is_empty() { plan } else { plan.done() };
    output.result(&plan, |style| plan.text(style))?;
    let of_topics = |name: &String| cluster_config::definition(name)?.topic_config;
    for caution in wanted
        .iter()
        .filter(|(_, value)| value.is_some())
        .filter_map(|(name, _)| topic_config::caution(of_topics(name)?))
    {
        output.note(&format!("note: {caution}"));
    }
    Ok(())
}

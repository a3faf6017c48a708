//! Defines the `topic` commands, which create, describe, change and delete topics.
//!
//! A change that can delete records requires `--yes`; without it, the command only shows its plan. `topic plan`
//! previews any change.

mod change;
mod health;
mod list;
mod plan;
mod plan_command;
mod trim;

pub(crate) use list::configs_text;
pub(crate) use plan::cluster as cluster_plan;

use tidegate_transfer::failure::Failure;

use crate::invocation::Invocation;

/// The subcommands of `topic`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TopicCommand {
    /// List topics
    List(list::ListArguments),
    /// Create a topic
    Create(change::CreateArguments),
    /// Show the partitions and configs of topics
    Describe(list::DescribeArguments),
    /// Delete topics and their records; without --yes only show what would be deleted
    Delete(change::DeleteArguments),
    /// Show unhealthy partitions; exit code 6 if there are any
    Health(health::HealthArguments),
    /// Show and change a topic's configs
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate topic config get orders\n  tidegate topic config set orders compression.type=zstd"
    )]
    Config(ConfigCommand),
    /// Change a topic's number of partitions
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate topic partitions add orders 4")]
    Partitions(PartitionsCommand),
    /// Show the offsets of a topic's partitions
    Offsets(list::OffsetsArguments),
    /// Delete records before an offset or a time; without --yes only show what would be deleted
    Trim(trim::TrimArguments),
    /// Show what a change would do, without making it
    Plan(plan_command::PlanArguments),
}

/// The subcommands of `topic config`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show configs and the source of each value
    Get(list::ConfigGetArguments),
    /// Set configs; requires --yes if the change can delete records
    Set(change::ConfigSetArguments),
    /// Reset configs to their defaults; requires --yes if the change can delete records
    Unset(change::ConfigUnsetArguments),
}

/// The subcommands of `topic partitions`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PartitionsCommand {
    /// Add partitions to a topic. Partitions cannot be removed later
    Add(change::PartitionsAddArguments),
}

pub(crate) fn run(command: &TopicCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        let client = &if is_read_only(command) { invocation.read_client()? } else { invocation.client()? };
        match command {
            TopicCommand::List(arguments) => list::list(client, arguments, output).await,
            TopicCommand::Create(arguments) => change::create(client, arguments, output).await,
            TopicCommand::Describe(arguments) => list::describe(client, arguments, output).await,
            TopicCommand::Delete(arguments) => change::delete(client, arguments, output).await,
            TopicCommand::Health(arguments) => health::health(client, arguments, output).await,
            TopicCommand::Config(ConfigCommand::Get(arguments)) => list::config_get(client, arguments, output).await,
            TopicCommand::Config(ConfigCommand::Set(arguments)) => change::config_set(client, arguments, output).await,
            TopicCommand::Config(ConfigCommand::Unset(arguments)) => {
                change::config_unset(client, arguments, output).await
            }
            TopicCommand::Partitions(PartitionsCommand::Add(arguments)) => {
                change::partitions_add(client, arguments, output).await
            }
            TopicCommand::Offsets(arguments) => list::offsets(client, arguments, output).await,
            TopicCommand::Trim(arguments) => trim::trim(client, arguments, output).await,
            TopicCommand::Plan(arguments) => plan_command::run(client, arguments, output).await,
        }
    }))
}

/// Whether the command only reads metadata, in which case its default request timeout is 10 s instead of 130 s.
const fn is_read_only(command: &TopicCommand) -> bool {
    match command {
        TopicCommand::List(_)
        | TopicCommand::Describe(_)
        | TopicCommand::Health(_)
        | TopicCommand::Offsets(_)
        | TopicCommand::Plan(_)
        | TopicCommand::Config(ConfigCommand::Get(_)) => true,
        TopicCommand::Create(_)
        | TopicCommand::Delete(_)
        | TopicCommand::Trim(_)
        | TopicCommand::Partitions(_)
        | TopicCommand::Config(_) => false,
    }
}

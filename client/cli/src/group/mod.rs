//! Implements the `group` commands, which inspect and delete consumer groups and reset their offsets.

mod lag;
mod offsets_file;

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use futures_util::StreamExt as _;
use serde::Serialize;
use tidegate_client::{
    Client, GroupDescription, GroupMember, GroupOffset, GroupPartition, GroupReset, GroupSummary, OffsetQuery,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::terminal::numbers::{records, things};
use tidegate_transfer::terminal::output::{CellColor, Field, Output, OutputStyle, styled_table};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

use crate::invocation::Invocation;

/// The maximum number of concurrent lag requests in `group list`.
const LAGS_AT_ONCE: usize = 16;

/// The subcommands of `group`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum GroupCommand {
    /// List consumer groups
    #[command(after_help = "Examples:\n  tidegate group list")]
    List,
    /// Show a group's members, and its offset and lag in each partition
    #[command(after_help = "Examples:\n  tidegate group describe billing")]
    Describe {
        /// The group's name
        group: String,
    },
    /// Show how many records a group has not read yet
    Lag(lag::LagArguments),
    /// Reset the offsets of a group that has no members. Without --yes, only show the planned offsets
    #[command(
        after_help = "Examples:\n  tidegate group seek billing --to start\n  tidegate group seek billing --to @2026-11-21T07:00 --yes\n  \
                      tidegate group seek billing --file offsets.csv"
    )]
    Seek(SeekArguments),
    /// Print a group's offsets as CSV lines of topic,partition,offset
    #[command(after_help = "Examples:\n  tidegate group export billing > offsets.csv")]
    Export {
        /// The group's name
        group: String,
    },
    /// Delete a group that has no members, or delete a group's offsets in one topic
    #[command(
        after_help = "Examples:\n  tidegate group delete billing\n  tidegate group delete billing --topic refunds"
    )]
    Delete {
        /// The group's name
        group: String,
        /// Delete only the group's offsets in this topic. The group can have members that read other topics
        #[arg(short, long, value_name = "NAME")]
        topic: Option<String>,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct SeekArguments {
    /// The group's name
    group: String,
    /// Reset offsets only in this topic; can be repeated. Required for a topic that the group has not read yet
    #[arg(short, long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// The new position: start, end, an offset, or a time (@2026-11-21T07:00, or 1h for an hour ago)
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, required_unless_present_any = ["file", "by"])]
    to: Option<PositionArgument>,
    /// Shift each partition's offset by this amount; a negative number moves it back
    #[arg(long, value_name = "N", allow_negative_numbers = true, conflicts_with = "to")]
    by: Option<i64>,
    /// Read the new offsets from this file (`-` for standard input), in the topic,partition,offset format of `group
    /// export`
    #[arg(long, value_name = "PATH", conflicts_with_all = ["to", "by", "topics"])]
    file: Option<PathBuf>,
    /// Reset the offsets instead of only showing the plan
    #[arg(long)]
    yes: bool,
}

/// Describes a consumer group with the offsets at which it will resume reading. These are normally the committed
/// offsets, but are lower if a partition has lost the end of its log.
async fn exported(client: &Client, name: &str) -> Result<GroupDescription, Failure> {
    let mut group = client.describe_group(name).await?;
    let offsets = client.export_offsets(name).await?;

    let offsets: HashMap<_, _> = offsets.iter().map(|at| ((at.topic.clone(), at.partition), at.next_offset)).collect();
    for at in &mut group.partitions {
        at.next_offset = offsets.get(&(at.topic.clone(), at.partition)).copied().or(at.next_offset);
    }
    Ok(group)
}

pub(crate) fn run(command: &GroupCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(async {
        let client = invocation.read_client()?;
        match command {
            GroupCommand::List => list(&invocation.watched(with_lags(&client)).await?, output),
            GroupCommand::Describe { group } => {
                let group = invocation.watched(client.describe_group(group)).await?;
                output.named(&group.group_id, &group, |style| text(style, &group))
            }
            GroupCommand::Lag(arguments) => lag::run(arguments, invocation).await,
            GroupCommand::Seek(arguments) => invocation.watched(seek(&client, arguments, output)).await,
            GroupCommand::Export { group } => {
                let group = invocation.watched(exported(&client, group)).await?;
                let name = |at: &GroupPartition| format!("{}-{}", at.topic, at.partition);
                output.list(&group.partitions, name, |_| offsets_file::write(&group.partitions))
            }
            GroupCommand::Delete { group, topic: Some(topic) } => {
                invocation.watched(client.delete_offsets(group, topic)).await?;
                output.note(&format!("group {group} has no offsets in {topic} now"));
                Ok(())
            }
            GroupCommand::Delete { group, topic: None } => {
                invocation.watched(client.delete_group(group)).await?;
                output.note(&format!("group {group} is deleted"));
                Ok(())
            }
        }
    })
}

/// One row in the output of `group list`.
#[derive(Debug, serde::Serialize)]
struct Listed {
    #[serde(flatten)]
    group: GroupSummary,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag_records: Option<u64>,
}

/// Lists the consumer groups with their lag. A group whose lag cannot be fetched is listed without a lag.
async fn with_lags(client: &Client) -> Result<Vec<Listed>, Failure> {
    let with_lag = |group: GroupSummary| async move {
        Listed { lag_records: client.group_lag(&group.group_id).await.ok().flatten(), group }
    };
    Ok(futures_util::stream::iter(client.list_groups().await?).map(with_lag).buffered(LAGS_AT_ONCE).collect().await)
}

fn list(groups: &[Listed], output: &Output) -> Result<(), Failure> {
    output.list(
        groups,
        |listed| listed.group.group_id.clone(),
        |style| {
            let row = |Listed { group, lag_records }: &Listed| {
                vec![
                    group.group_id.as_str().into(),
                    group.state.as_str().into(),
                    Field::count(group.member_count as u64),
                    lag_records.map_or_else(|| "?".into(), Field::count),
                ]
            };
            styled_table(style, &["GROUP", "STATE", "MEMBERS", "LAG"], groups.iter().map(row))
        },
    )
}

fn text(style: OutputStyle, group: &GroupDescription) -> String {
    let row = |at: &GroupPartition| {
        vec![
            at.topic.as_str().into(),
            Field::number(at.partition),
            at.next_offset.map_or_else(|| "-".into(), Field::number),
            at.latest_offset.map_or_else(|| "?".into(), Field::number),
            at.lag_records.map_or_else(|| "?".into(), Field::count).coloured(if at.lag_records != Some(0) {
                CellColor::Bad
            } else {
                CellColor::Good
            }),
            at.member_id.as_deref().unwrap_or("-").into(),
        ]
    };
    let table =
        styled_table(style, &["TOPIC", "PARTITION", "NEXT", "END", "LAG", "MEMBER"], group.partitions.iter().map(row));
    let unknown = lag::unavailable_note(lag::unavailable(group));
    let count = things(group.members.len() as u64, "member");
    let members =
        if group.members.is_empty() { String::new() } else { format!("{}\n\n", members(style, &group.members)) };
    format!(
        "group {}: {}, {count}, {} behind{unknown}\n\n{members}{table}",
        group.group_id,
        group.state,
        records(group.lag_records)
    )
}

/// Formats a table of a consumer group's members, including those that have no partitions.
fn members(style: OutputStyle, members: &[GroupMember]) -> String {
    let row = |member: &GroupMember| {
        let instance = member.instance_id.as_deref().unwrap_or("-");
        let client = Some(member.client_id.as_str()).filter(|client| !client.is_empty()).unwrap_or("-");
        vec![
            member.member_id.as_str().into(),
            client.into(),
            instance.into(),
            member.kafka_protocol.as_deref().unwrap_or("http").into(),
            Field::count(member.assignment.len() as u64),
        ]
    };
    let titles = ["MEMBER", "CLIENT", "INSTANCE", "PROTOCOL", "PARTITIONS"];
    styled_table(style, &titles, members.iter().map(row)).trim_end().to_owned()
}

/// The change to a group's committed offset in one partition.
#[derive(Debug, Serialize)]
struct Change {
    topic: String,
    partition: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_offset: Option<u64>,
    new_offset: u64,
    applied: bool,
}

async fn seek(client: &Client, arguments: &SeekArguments, output: &Output) -> Result<(), Failure> {
    let plan = match &arguments.file {
        Some(path) => plan_file(client, &arguments.group, path).await?,
        None => client.plan_reset(&arguments.group, &arguments.topics, arguments.target()).await?,
    };
    if arguments.yes && !plan.is_empty() {
        client.commit_offsets(&arguments.group, &plan).await?;
    }
    let change = |GroupOffset { topic, partition, next_offset, expected_next_offset }| Change {
        topic,
        partition,
        next_offset: expected_next_offset,
        new_offset: next_offset,
        applied: arguments.yes,
    };
    show(&plan.into_iter().map(change).collect::<Vec<_>>(), output)?;
    if arguments.yes { Ok(()) } else { Err(Failure::Unconfirmed("nothing was changed; confirm with --yes".to_owned())) }
}

impl SeekArguments {
    fn target(&self) -> GroupReset {
        match self.to {
            None => GroupReset::Shift(self.by.unwrap_or(0)),
            Some(PositionArgument::Start) => GroupReset::Earliest,
            Some(PositionArgument::Offset(offset)) => GroupReset::Offset(offset),
            Some(PositionArgument::BeforeEnd(records)) => GroupReset::Tail(records),
            Some(place) => {
                place.time(SystemClock::new().wall().millis()).map_or(GroupReset::Latest, GroupReset::Timestamp)
            }
        }
    }
}

/// Reads offsets from a file, and clamps each offset to its partition's range.
async fn plan_file(client: &Client, group: &str, path: &Path) -> Result<Vec<GroupOffset>, Failure> {
    let known = match client.describe_group(group).await {
        // Offsets can be set before the first member joins.
        Err(error) if error.problem().is_some_and(|problem| problem.code == "group-not-found") => Vec::new(),
        described => described?.partitions,
    };
    let mut plan = Vec::new();
    for offsets_file::FileOffset { topic, partition, offset } in offsets_file::read(path)? {
        let ends = client.offsets(&topic, partition, Some(OffsetQuery::Latest)).await?;
        let next_offset = offset.min(ends.last_stable_offset).max(ends.earliest_offset);
        let expected_next_offset =
            known.iter().find(|at| at.topic == topic && at.partition == partition).and_then(|at| at.next_offset);
        plan.push(GroupOffset { topic, partition, next_offset, expected_next_offset });
    }
    Ok(plan)
}

fn show(plan: &[Change], output: &Output) -> Result<(), Failure> {
    output.list(
        plan,
        |change| format!("{}-{}", change.topic, change.partition),
        |style| {
            let row = |change: &Change| {
                vec![
                    change.topic.as_str().into(),
                    Field::number(change.partition),
                    change.next_offset.map_or_else(|| "-".into(), Field::number),
                    "→".into(),
                    Field::number(change.new_offset),
                ]
            };
            styled_table(style, &["TOPIC", "PARTITION", "NEXT", "", "THEN"], plan.iter().map(row))
        },
    )
}

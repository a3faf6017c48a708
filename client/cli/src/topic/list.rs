//! Implements the read-only `topic` commands: `list`, `describe`, `offsets` and `config get`.

use clap_complete::ArgValueCompleter;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use indicatif::{HumanBytes, HumanCount};
use tidegate_client::{
    Client, ConfigEntry, Error, OffsetQuery, Offsets, PartitionDescription, TopicDescription, TopicSummary,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::syntax::time;
use tidegate_transfer::terminal::output::{CellColor, Field, Format, Output, OutputStyle, styled_table};
use tidegate_types::time::SystemClock;
use tidegate_types::{Clock, amount};

use super::plan;
use crate::syntax::config_keys;
use crate::syntax::topic_name::{self, TopicName};

/// The maximum number of concurrent requests, for commands that send a request per topic or partition.
const CONCURRENT_CALLS: usize = 16;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  tidegate topic list\n  tidegate topic list 'orders-*' -o wide")]
pub(crate) struct ListArguments {
    /// List only topics that match this pattern; `*` matches any text and `?` matches one character. Use `__*` to list
    /// internal topics
    #[arg(add = ArgValueCompleter::new(topic_name::complete))]
    pattern: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic describe orders\n  tidegate topic describe orders --config -o json"
)]
pub(crate) struct DescribeArguments {
    /// The topics' names
    #[arg(value_name = "TOPIC", required = true, value_parser = topic_name::parse, add = ArgValueCompleter::new(topic_name::complete))]
    topics: Vec<String>,
    /// Show only partitions
    #[arg(long)]
    partitions: bool,
    /// Show only configs, including defaults
    #[arg(long)]
    config: bool,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic offsets orders\n  tidegate topic offsets orders --at 1h\n  tidegate topic offsets orders --at @2026-11-21T07:00 -p 3"
)]
pub(crate) struct OffsetsArguments {
    #[command(flatten)]
    name: TopicName,
    /// Limit the command to this partition; can be repeated
    #[arg(short, long, value_name = "N")]
    partition: Vec<u32>,
    /// Also show the offset at this position: earliest, latest, max_timestamp, or a time (@2026-11-21T07:00,
    /// @MILLISECONDS, 1h)
    #[arg(long, value_name = "POSITION", value_parser = at)]
    at: Option<OffsetQuery>,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic config get orders\n  tidegate topic config get orders retention.ms -o json"
)]
pub(crate) struct ConfigGetArguments {
    #[command(flatten)]
    name: TopicName,
    /// The configs to show [default: all]
    #[arg(value_name = "KEY", add = ArgValueCompleter::new(config_keys::complete_topic_key))]
    keys: Vec<String>,
}

fn at(text: &str) -> Result<OffsetQuery, String> {
    match text {
        "earliest" | "start" => Ok(OffsetQuery::Earliest),
        "latest" | "end" => Ok(OffsetQuery::Latest),
        "max_timestamp" | "max-timestamp" => Ok(OffsetQuery::MaxTimestamp),
        text => {
            let wanted =
                || "earliest, latest, max_timestamp, a time (@2026-11-21T07:00) or an age (1h) is expected".to_owned();
            match text.parse::<PositionArgument>() {
                Ok(position) => {
                    position.time(SystemClock::new().wall().millis()).map(OffsetQuery::Timestamp).ok_or_else(wanted)
                }
                Err(reason) => {
                    Err(if text.starts_with(|c: char| c == '@' || c.is_ascii_digit()) { reason } else { wanted() })
                }
            }
        }
    }
}

/// Returns the topics that match the glob `pattern`, sorted by name. Internal topics match only patterns that begin
/// with `__`.
async fn matching(client: &Client, pattern: Option<&str>) -> Result<Vec<TopicSummary>, Failure> {
    let text = pattern.unwrap_or("*");
    let pattern = glob::Pattern::new(text)
        .map_err(|error| Failure::Usage(format!("'{text}' is not a valid pattern: {error}")))?;
    let beginning = text.split(['*', '?', '[']).next().unwrap_or_default();
    let mut topics = client.list_topics(beginning).await?;
    topics.retain(|topic| pattern.matches(&topic.name) && (!topic.internal || text.starts_with("__")));
    Ok(topics)
}

pub(super) async fn list(client: &Client, arguments: &ListArguments, output: &Output) -> Result<(), Failure> {
    let topics = matching(client, arguments.pattern.as_deref()).await?;
    if topics.is_empty() {
        let which = arguments
            .pattern
            .as_ref()
            .map_or_else(|| "there are no topics".to_owned(), |p| format!("no topic matches '{p}'"));
        output.note(&which);
    }
    let descriptions = if output.style().wide {
        describe_all(client, topics.iter().map(|t| t.name.clone()).collect()).await?
    } else {
        Vec::new()
    };
    output.list(&topics, |topic| topic.name.clone(), |style| list_text(style, &topics, &descriptions))
}

/// Describes topics in the given order. Topics that were deleted meanwhile are left out.
pub(super) async fn describe_all(client: &Client, names: Vec<String>) -> Result<Vec<TopicDescription>, Failure> {
    let calls = iter(names).map(|name| async move {
        match client.describe_topic(&name).await {
            Ok(topic) => Ok(Some(topic)),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) => Err(Failure::from(error)),
        }
    });
    calls.buffered(CONCURRENT_CALLS).try_filter_map(async |topic| Ok(topic)).try_collect().await
}

fn list_text(style: OutputStyle, topics: &[TopicSummary], descriptions: &[TopicDescription]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    let head = ["NAME", "PARTITIONS", "REPLICAS", "RECORDS", "SIZE", "INTERNAL", "ID"];
    let row = |topic: &TopicSummary| {
        let mut row: Vec<Field> = vec![
            topic.name.as_str().into(),
            Field::count(topic.partition_count.into()),
            Field::count(topic.replication_factor.into()),
        ];
        if style.wide {
            let description = descriptions.iter().find(|d| d.name == topic.name);
            let or_dash = |text: Option<String>| Field::from(text.unwrap_or_else(|| "-".to_owned()));
            row.push(description.map_or_else(|| Field::number("-"), |d| Field::count(plan::records(d))));
            let bytes = description.map(|d| size(d.partitions.iter().filter_map(|p| p.size_bytes).sum()));
            row.push(Field::number(bytes.unwrap_or_else(|| "-".to_owned())));
            row.push(topic.internal.to_string().into());
            row.push(or_dash(description.map(|d| d.topic_id.clone())));
        }
        row
    };
    styled_table(style, if style.wide { &head } else { &head[..3] }, topics.iter().map(row))
}

/// Formats a count with a singular or plural noun, such as `1 topic` or `2 topics`.
pub(super) fn count(n: usize, word: &str) -> String {
    format!("{n} {word}{}", if n == 1 { "" } else { "s" })
}

fn size(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

pub(super) async fn describe(client: &Client, arguments: &DescribeArguments, output: &Output) -> Result<(), Failure> {
    let mut topics = Vec::new();
    let mut missing: Option<Error> = None;
    for name in &arguments.topics {
        match client.describe_topic(name).await {
            Ok(topic) => topics.push(topic),
            // The other topics are still shown.
            Err(error) if is_missing(&error) => {
                if let Some(earlier) = missing.replace(error) {
                    output.failure(&earlier.into());
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    let text = |style: OutputStyle| {
        topics.iter().map(|topic| describe_text(style, topic, arguments)).collect::<Vec<_>>().join("\n\n")
    };
    match topics.as_slice() {
        [] => {}
        [topic] if arguments.topics.len() == 1 => output.named(&topic.name, topic, text)?,
        _ => output.list(&topics, |topic| topic.name.clone(), text)?,
    }
    missing.map_or(Ok(()), |error| Err(error.into()))
}

fn is_missing(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.code == "topic-not-found")
}

fn describe_text(style: OutputStyle, topic: &TopicDescription, arguments: &DescribeArguments) -> String {
    let everything = !arguments.partitions && !arguments.config;
    let mut parts = vec![format!(
        "topic {}, {}, {} each\nid {}",
        topic.name,
        count(topic.partitions.len(), "partition"),
        count(topic.replication_factor.into(), "replica"),
        topic.topic_id
    )];
    if topic.restoring {
        parts.push("closed until `tidegate backup restore` has finished".to_owned());
    }
    if !topic.health.faults.is_empty() {
        let of =
            |partition: Option<u32>| partition.map_or_else(String::new, |partition| format!(" partition {partition}"));
        let lines = topic
            .health
            .faults
            .iter()
            .map(|fault| format!("\n  {}{}: {}", fault.code, of(fault.partition), fault.detail));
        parts.push(format!("not healthy:{}", lines.collect::<String>()));
    }
    if everything || arguments.partitions {
        parts.push(partitions_text(style, &topic.partitions));
    }
    let shown: Vec<_> =
        topic.config.iter().filter(|(_, entry)| arguments.config || entry.source != "default").collect();
    if (everything || arguments.config) && !shown.is_empty() {
        parts.push(configs_text(style, shown.iter().map(|(key, entry)| (key.as_str(), *entry))));
    }
    let hidden = topic.config.len() - shown.len();
    if everything && hidden > 0 {
        parts.push(format!(
            "{} default values: --config shows them",
            if hidden == 1 { "1 config has".into() } else { format!("{hidden} configs have") }
        ));
    }
    parts.join("\n\n")
}

/// A table of configs of a topic or of the cluster.
pub(crate) fn configs_text<'a>(
    style: OutputStyle,
    configs: impl Iterator<Item = (&'a str, &'a ConfigEntry)>,
) -> String {
    let row = |(key, entry): (&str, &ConfigEntry)| {
        let description = config_keys::description(key);
        let means = amount::readable(key, &entry.value).map_or_else(String::new, |means| format!(" ({means})"));
        let mut row = vec![Field::from(key), format!("{}{means}", entry.value).into(), entry.source.as_str().into()];
        if style.wide {
            row.push(description.into());
        }
        row
    };
    styled_table(
        style,
        if style.wide { &["CONFIG", "VALUE", "SOURCE", "MEANING"] } else { &["CONFIG", "VALUE", "SOURCE"] },
        configs.map(row),
    )
}

pub(super) fn number<N: ToString>(n: Option<N>) -> Field {
    n.map_or_else(|| Field::number("-"), Field::number)
}

fn ids(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

fn partitions_text(style: OutputStyle, partitions: &[PartitionDescription]) -> String {
    let head = ["PARTITION", "LEADER", "REPLICAS", "IN SYNC", "EARLIEST", "LATEST", "SIZE", "RECORDS", "EPOCH"];
    let row = |p: &PartitionDescription| {
        let leader = number(p.leader).coloured(if p.leader.is_none() { CellColor::Bad } else { CellColor::Plain });
        let lacks = p.in_sync_replicas.len() < p.replicas.len();
        let in_sync = Field::new(if lacks { CellColor::Doubtful } else { CellColor::Plain }, ids(&p.in_sync_replicas));
        let mut row = vec![Field::number(p.partition), leader, ids(&p.replicas).into(), in_sync];
        row.extend([number(p.earliest_offset), number(p.latest_offset), number(p.size_bytes.map(size))]);
        if style.wide {
            row.push(number(
                p.latest_offset
                    .zip(p.earliest_offset)
                    .map(|(latest, earliest)| HumanCount(latest.saturating_sub(earliest))),
            ));
            row.push(Field::number(p.leader_epoch));
        }
        row
    };
    styled_table(style, if style.wide { &head } else { &head[..7] }, partitions.iter().map(row))
}

pub(super) async fn offsets(client: &Client, arguments: &OffsetsArguments, output: &Output) -> Result<(), Failure> {
    let topic = &arguments.name.topic;
    let partitions = if arguments.partition.is_empty() {
        client.describe_topic(topic).await?.partitions.iter().map(|p| p.partition).collect()
    } else {
        arguments.partition.clone()
    };
    let calls = iter(partitions).map(|partition| client.offsets(topic, partition, arguments.at));
    let offsets: Vec<Offsets> = calls.buffered(CONCURRENT_CALLS).try_collect().await?;
    output.list(
        &offsets,
        |o| o.partition.to_string(),
        |style| {
            let head = ["PARTITION", "EARLIEST", "LATEST", "RECORDS", "LAST STABLE", "OFFSET", "TIMESTAMP"];
            let row = |o: &Offsets| {
                let mut row = vec![
                    Field::number(o.partition),
                    Field::number(o.earliest_offset),
                    Field::number(o.latest_offset),
                    Field::count(o.latest_offset.saturating_sub(o.earliest_offset)),
                    Field::number(o.last_stable_offset),
                ];
                if arguments.at.is_some() {
                    row.push(Field::number(o.offset.map_or_else(|| "none".to_owned(), |offset| offset.to_string())));
                    row.push(o.timestamp.map_or_else(|| "-".to_owned(), time::shown).into());
                }
                row
            };
            styled_table(style, if arguments.at.is_some() { &head } else { &head[..5] }, offsets.iter().map(row))
        },
    )
}

pub(super) async fn config_get(
    client: &Client,
    arguments: &ConfigGetArguments,
    output: &Output,
) -> Result<(), Failure> {
    let mut topic = client.describe_topic(&arguments.name.topic).await?;
    for key in &arguments.keys {
        if !topic.config.contains_key(key) {
            return Err(config_keys::unknown_key(key, topic.config.keys().map(String::as_str)));
        }
    }
    if !arguments.keys.is_empty() {
        topic.config.retain(|key, _| arguments.keys.contains(key));
    }
    if output.format() == Format::Name {
        return output.text(&topic.config.keys().cloned().collect::<Vec<_>>().join("\n"));
    }
    output.result(&topic.config, |style| {
        configs_text(style, topic.config.iter().map(|(key, entry)| (key.as_str(), entry)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A position is a word or a time.
    #[test]
    fn offset_queries() {
        assert_eq!(at("earliest"), Ok(OffsetQuery::Earliest));
        assert_eq!(at("max_timestamp"), Ok(OffsetQuery::MaxTimestamp));
        assert_eq!(at("@1700000000000"), Ok(OffsetQuery::Timestamp(1_700_000_000_000)));
        assert!(at("newest").unwrap_err().contains("max_timestamp"));
    }
}

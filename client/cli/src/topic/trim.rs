//! Implements `topic trim`, which deletes records before an offset or a time. Without `--yes` it only shows a plan.

use std::str::FromStr;

use serde::Serialize;
use tidegate_client::{Client, OffsetQuery, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::terminal::output::{CellColor, Field, Output, styled_table};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

use crate::syntax::topic_name::TopicName;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate topic trim orders --before @2026-11-01\n  tidegate topic trim orders --partition 3 --before 84194 --yes"
)]
pub(crate) struct TrimArguments {
    #[command(flatten)]
    name: TopicName,
    /// The first record to keep, as an offset or a time (@2026-11-21T07:00, @MILLISECONDS, @1h for an hour ago)
    #[arg(long, value_name = "OFFSET|@TIME")]
    before: Before,
    /// Limit the command to this partition; can be repeated
    #[arg(short, long, value_name = "N")]
    partition: Vec<u32>,
    /// Delete the records instead of only showing what would be deleted
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Offset(u64),
    Time(i64),
}

impl FromStr for Before {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wanted = || "expected an offset such as 84194, or a time such as @2026-11-21T07:00".to_owned();
        match text.parse::<PositionArgument>() {
            Ok(PositionArgument::Offset(offset)) => Ok(Self::Offset(offset)),
            Ok(position) => position.time(SystemClock::new().wall().millis()).map(Self::Time).ok_or_else(wanted),
            Err(reason) => {
                Err(if text.starts_with(|c: char| c == '@' || c.is_ascii_digit()) { reason } else { wanted() })
            }
        }
    }
}

/// The records that `topic trim` deletes, or would delete, from one partition.
#[derive(Debug, Serialize)]
struct Trimmed {
    partition: u32,
    /// The partition's log start offset before the records are deleted.
    earliest_offset: u64,
    /// The partition's new log start offset. The records before it are deleted.
    before_offset: u64,
    /// An upper bound on the number of deleted records.
    records: u64,
    applied: bool,
}

pub(super) async fn trim(client: &Client, arguments: &TrimArguments, output: &Output) -> Result<(), Failure> {
    let topic = client.describe_topic(&arguments.name.topic).await?;
    let mut plan = plan(client, &topic, arguments).await?;
    let has_effect = plan.iter().any(|one| one.records > 0);
    if !arguments.yes || !has_effect {
        show(&topic.name, &plan, output)?;
        return if has_effect {
            Err(Failure::Unconfirmed("nothing was deleted; confirm with --yes".to_owned()))
        } else {
            Ok(())
        };
    }
    for index in 0..plan.len() {
        if plan[index].records == 0 {
            continue;
        }
        match client.trim(&topic.name, plan[index].partition, plan[index].before_offset).await {
            Ok(earliest) => (plan[index].before_offset, plan[index].applied) = (earliest, true),
            Err(error) => {
                // Completed partitions are reported even after an error.
                if plan.iter().any(|one| one.applied) {
                    show(&topic.name, &plan, output)?;
                }
                return Err(error.into());
            }
        }
    }
    show(&topic.name, &plan, output)
}

async fn plan(client: &Client, topic: &TopicDescription, arguments: &TrimArguments) -> Result<Vec<Trimmed>, Failure> {
    let partitions: Vec<u32> = match arguments.partition.as_slice() {
        [] => topic.partitions.iter().map(|p| p.partition).collect(),
        some => some.to_vec(),
    };
    if matches!(arguments.before, Before::Offset(_)) && partitions.len() > 1 {
        return Err(Failure::Usage(format!(
            "topic {} has {} partitions, each with its own offsets: choose one with --partition, or use a time",
            topic.name,
            topic.partitions.len()
        )));
    }
    let mut plan = Vec::new();
    for partition in partitions {
        let query = match arguments.before {
            Before::Offset(_) => None,
            Before::Time(millis) => Some(OffsetQuery::Timestamp(millis)),
        };
        let offsets = client.offsets(&topic.name, partition, query).await?;
        let before = match arguments.before {
            Before::Offset(offset) if offset > offsets.latest_offset => {
                let latest = offsets.latest_offset;
                return Err(Failure::Local(format!(
                    "cannot trim: partition {partition} ends at offset {latest}, so --before {offset} is beyond its end"
                )));
            }
            Before::Offset(offset) => offset,
            // If no offset was found, all records are older than the given time.
            Before::Time(_) => offsets.offset.unwrap_or(offsets.last_stable_offset),
        };
        let before_offset = before.max(offsets.earliest_offset);
        plan.push(Trimmed {
            partition,
            earliest_offset: offsets.earliest_offset,
            before_offset,
            records: before_offset - offsets.earliest_offset,
            applied: false,
        });
    }
    Ok(plan)
}

fn show(topic: &str, plan: &[Trimmed], output: &Output) -> Result<(), Failure> {
    output.list(
        plan,
        |one| one.partition.to_string(),
        |style| {
            if plan.iter().all(|one| one.records == 0) {
                return format!("topic {topic}: there are no records before that");
            }
            let row = |one: &Trimmed| {
                let color = if one.records > 0 && !one.applied { CellColor::Bad } else { CellColor::Plain };
                let what = match (one.records, one.applied) {
                    (0, _) => "nothing",
                    (_, true) => "deleted",
                    (_, false) => "would be deleted",
                };
                vec![
                    Field::number(one.partition),
                    Field::number(one.earliest_offset),
                    "→".into(),
                    Field::number(one.before_offset),
                    Field::count(one.records).coloured(color),
                    what.into(),
                ]
            };
            let table =
                styled_table(style, &["PARTITION", "EARLIEST", "", "THEN", "RECORDS", ""], plan.iter().map(row));
            format!("topic {topic}:\n{table}")
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number is an offset, and a time begins with `@`.
    #[test]
    fn offsets_and_times() {
        assert_eq!("17".parse(), Ok(Before::Offset(17)));
        assert_eq!("@17".parse(), Ok(Before::Time(17)));
        assert!(matches!("@1h".parse(), Ok(Before::Time(_))));
        assert!(matches!("1h".parse(), Ok(Before::Time(_))));
        assert_eq!("@2026-11-21T08:00[Europe/Berlin]".parse(), "@2026-11-21T07:00".parse::<Before>());
        for wrong in [
            "",
            "-1",
            "2026-11-21",
            "9007199254740993",
            "@",
            "end",
            "start",
            "@1700000000",
            "@2026-11-21[Nowhere/Land]",
        ] {
            assert!(wrong.parse::<Before>().is_err(), "{wrong}");
        }
    }
}

//! Implements `group lag`, which shows how many records a group has not read yet.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ArgAction;
use serde::Serialize;
use tidegate_client::GroupDescription;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::{self, parse_positive_duration};
use tidegate_transfer::terminal::numbers::{records, things};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;
use tokio::time::{MissedTickBehavior, interval};

use crate::invocation::Invocation;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  tidegate group lag billing\n  tidegate group lag billing -w --interval 10s")]
pub(crate) struct LagArguments {
    /// The group's name
    group: String,
    /// Check repeatedly. On a terminal the display updates in place; otherwise each check prints a line
    #[arg(short, long)]
    watch: bool,
    /// Time between checks
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, default_value = "1s", action = ArgAction::Set)]
    interval: Duration,
}

#[derive(Debug, Serialize)]
struct Lag {
    group_id: String,
    state: String,
    member_count: usize,
    lag_records: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    unavailable_partitions: Option<u64>,
    topics: BTreeMap<String, u64>,
}

/// Returns the number of the group's partitions whose lag is unknown; `None` if that number is zero.
pub(super) fn unavailable(group: &GroupDescription) -> Option<u64> {
    Some(group.partitions.iter().filter(|at| at.lag_records.is_none()).count() as u64).filter(|count| *count > 0)
}

pub(super) fn unavailable_note(partitions: Option<u64>) -> String {
    partitions.map(|count| format!(", not counting {}", things(count, "unavailable partition"))).unwrap_or_default()
}

impl Lag {
    fn of(group: GroupDescription) -> Self {
        let unavailable_partitions = unavailable(&group);
        let mut topics = BTreeMap::new();
        for at in group.partitions {
            *topics.entry(at.topic).or_default() += at.lag_records.unwrap_or(0);
        }
        let member_count = group.members.len();
        let lag_records = group.lag_records;
        Self { group_id: group.group_id, state: group.state, member_count, lag_records, unavailable_partitions, topics }
    }

    fn text(&self) -> String {
        let topics = self.topics.iter().map(|(topic, lag)| format!("{topic} {lag}")).collect::<Vec<_>>().join(", ");
        let unknown = unavailable_note(self.unavailable_partitions);
        format!(
            "{} behind ({topics}){unknown}, {}, {}",
            records(self.lag_records),
            self.state,
            things(self.member_count as u64, "member")
        )
    }
}

/// Shows a group's lag once or, when watching, repeatedly until Ctrl-C. Watching continues after transient errors.
pub(super) async fn run(arguments: &LagArguments, invocation: &Invocation) -> Result<(), Failure> {
    let client = invocation.read_client()?;
    let output = &invocation.output;
    if !arguments.watch {
        let lag = Lag::of(invocation.watched(client.describe_group(&arguments.group)).await?);
        return output.named(&lag.group_id, &lag, |_| lag.text());
    }
    let mut ticks = interval(arguments.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut rows = 0;
    loop {
        ticks.tick().await;
        let lag = match client.describe_group(&arguments.group).await {
            Ok(group) => Lag::of(group),
            Err(error) if error.is_transient() => {
                output.note(&error.to_string());
                rows = 0;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let line = || format!("{}  {}", time::shown(SystemClock::new().wall().millis()), lag.text());
        if output.is_screen() {
            rows = output.redraw(rows, &line())?;
        } else {
            output.item(&lag, line)?;
        }
    }
}

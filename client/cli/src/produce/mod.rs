//! Implements `produce`, which sends lines, JSON, CSV or a whole file as records. It reports exactly which records were
//! written, even after a failure.
//!
//! ```text
//!   input ──(a thread, at most four chunks ahead)──> transfer ──> the client's producer ──> each partition's leader
//!                                                       └── deliveries, in line order ──> report, positions
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`arguments`] | the flags and their combinations |
//! | [`report`] | the final message and the exit code |

mod arguments;
mod report;

use std::io::IsTerminal;
use std::time::Instant;

use tidegate_client::{Client, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::produce::input::Input;
use tidegate_transfer::produce::sender::{SendOptions, Sender};
use tidegate_transfer::produce::transfer::{PositionFormat, Transfer};
use tidegate_transfer::record::feed;
use tidegate_transfer::record::input::SizeLimit;
use tidegate_transfer::record::progress::Progress;
use tidegate_transfer::record::read::require_partitions;
use tidegate_transfer::signals::Signals;
use tidegate_transfer::terminal::output::Format;
use tidegate_types::limits::{BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX};

use crate::invocation::Invocation;
pub(crate) use arguments::Arguments;
use arguments::Plan;
use report::Report;

pub(crate) fn run(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let plan = arguments.plan()?;
    invocation.block_on_to_end(async {
        let mut signals = Signals::listen()?;
        let client = invocation.client()?;
        let topic = tokio::select! {
            topic = invocation.watched(client.describe_topic(&arguments.topic)) => topic?,
            stop = signals.next() => return Err(stop.failure()),
        };
        require_partitions(&topic, plan.additions.partition.as_slice())?;
        Box::pin(produce(arguments, plan, invocation, &client, &topic, &mut signals)).await
    })
}

async fn produce(
    arguments: &Arguments,
    plan: Plan,
    invocation: &Invocation,
    client: &Client,
    topic: &TopicDescription,
    signals: &mut Signals,
) -> Result<(), Failure> {
    let options = SendOptions {
        acks: arguments.acks(),
        codec: arguments.codec(),
        batch_bytes: arguments.batch_bytes,
        linger: arguments.linger,
        retry_for: arguments.retry_for,
    };
    let sender = Sender::start(&options, client, topic, invocation.timeout())?;
    let is_typed = plan.only.is_none() && plan.is_stdin() && std::io::stdin().is_terminal();
    // Input typed at a terminal cannot be resumed with `--from-line`.
    let can_resume = plan.only.is_none() && plan.form.is_by_lines() && !is_typed;
    if is_typed {
        invocation.output.note("type one record on each line; Ctrl-D ends the input");
    }
    let (input, length) = open_input(plan, arguments.from_line, topic)?;
    let positions = match invocation.output.format() {
        Format::Ndjson => PositionFormat::Json,
        Format::Table | Format::Wide | Format::Name if is_typed => PositionFormat::Text,
        Format::Table | Format::Wide | Format::Name | Format::Json | Format::Yaml => PositionFormat::None,
    };
    let progress = Progress::new(length, !invocation.output.is_quiet() && !is_typed);
    let started = Instant::now();
    let mut transfer = Transfer::new(&invocation.output, sender, progress, positions);
    let end = transfer.run(input, signals).await;
    let (deliveries, failed) = transfer.into_result();
    Report {
        invocation,
        topic: &topic.name,
        from_line: arguments.from_line,
        can_resume,
        deliveries,
        failed,
        elapsed: started.elapsed(),
    }
    .finish(end)
}

/// Opens the input of `produce` at line `from_line`. Returns its records, and its length in bytes if that is known.
fn open_input(mut plan: Plan, from_line: u64, topic: &TopicDescription) -> Result<(Input, Option<u64>), Failure> {
    if let Some(record) = plan.only.take() {
        return Ok((Input::Only(Some(Box::new(record))), Some(0)));
    }

    let source = plan.source()?;
    let length = source.length();
    let chunks = feed::start(source, plan.form, plan.additions, record_bound(topic), from_line)?;
    Ok((Input::Chunks(chunks), length))
}

/// The largest record that the topic accepts.
fn record_bound(topic: &TopicDescription) -> SizeLimit {
    let bytes = topic.config.get("max.message.bytes").and_then(|entry| entry.value.parse().ok());
    SizeLimit::of_batches(bytes.unwrap_or(BATCH_BYTES_DEFAULT).min(BATCH_BYTES_MAX))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_record_is_larger_than_a_node_stores() {
        for (value, batch_bytes) in [("5000", 5_000), ("104857600", BATCH_BYTES_MAX)] {
            let topic = json!({
                "name": "t", "topic_id": "", "partitions": [], "replication_factor": 1, "internal": false,
                "config": {"max.message.bytes": {"value": value, "source": "topic"}},
            });
            let topic: TopicDescription = serde_json::from_value(topic).unwrap();
            assert_eq!(record_bound(&topic), SizeLimit::of_batches(batch_bytes));
        }
    }
}

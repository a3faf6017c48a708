//! Implements `tail`, which prints a topic's last records in timestamp order and can then follow new records.

use std::collections::VecDeque;

use clap_complete::ArgValueCompleter;
use tidegate_client::{Client, Record};
use tidegate_transfer::consume::{copy, follow};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::record::read::{Event, ReadOptions, Reader, known, spans};
use tidegate_transfer::record::show::{RecordOutput, record_format};
use tidegate_transfer::record::span::{Range, Span};
use tidegate_transfer::record::template::Template;
use tidegate_transfer::record::{parse_partition, parse_records};
use tidegate_transfer::terminal::numbers::count;

use crate::consume::finish;
use crate::invocation::Invocation;
use crate::syntax::topic_name;

/// The maximum value of `tail --lines`. To read more records, use `consume --from -N`.
const RECORDS_MAX: u64 = 100_000;

const EXAMPLES: &str = "\
Examples:
  tidegate tail flights               the last 10
  tidegate tail flights -n 100 -f     the last 100, then new ones until Ctrl-C
  tidegate tail flights -n 0 -f -F '%T{rfc3339} %k\\n'

Without -F and -o, the output is a table on a terminal, and one value per line otherwise.
See `tidegate consume --help` for the format syntax.";

/// The arguments of `tail`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// The topic's name
    #[arg(add = ArgValueCompleter::new(topic_name::complete))]
    topic: String,
    /// Limit the command to this partition; can be repeated
    #[arg(short, long = "partition", value_name = "N", value_parser = parse_partition)]
    partitions: Vec<u32>,
    /// Number of records to show
    #[arg(short = 'n', long, value_name = "RECORDS", default_value_t = 10, value_parser = parse_lines)]
    lines: u64,
    /// Keep reading new records
    #[arg(short, long)]
    follow: bool,
    /// Show only records that match this CEL expression, such as 'value.total > 100'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Output format of each record
    #[arg(short = 'F', long, value_name = "FORMAT", allow_hyphen_values = true)]
    format: Option<Template>,
}

fn parse_lines(text: &str) -> Result<u64, String> {
    let lines = parse_records(text)?;
    let too_many = || format!("the maximum is {}: for more, use consume --from -{text}", count(RECORDS_MAX));
    Some(lines).filter(|lines| *lines <= RECORDS_MAX).ok_or_else(too_many)
}

pub(crate) fn run(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let mut show = RecordOutput::new(record_format(&invocation.output, arguments.format.as_ref())?, &arguments.topic);
    invocation.block_on_to_end(async {
        let result = tokio::select! {
            result = tail(arguments, invocation, &mut show) => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
        };
        finish(result, &mut show)
    })
}

async fn tail(arguments: &Arguments, invocation: &Invocation, show: &mut RecordOutput<'_>) -> Result<(), Failure> {
    let client = invocation.client()?;
    let topic = invocation.watched(client.describe_topic(&arguments.topic)).await?;
    let filter = arguments.filter.clone();
    let options =
        ReadOptions { limit: Some(arguments.lines), filter, timeout: invocation.timeout(), ..ReadOptions::of(&topic) };
    let from = match arguments.lines {
        0 => PositionArgument::End,
        _ if options.filter.is_some() => PositionArgument::Start,
        lines => PositionArgument::BeforeEnd(lines),
    };
    let range = Range { from, until: None, follow: false };
    let known = known(&topic, &arguments.partitions, &range)?;
    // The range is not time-based, so the current time does not matter.
    let tails = spans(&client, &topic.name, &known, &range, 0).await?;
    for record in &last(arguments.lines, &client, &topic.name, &tails, options.clone()).await? {
        show.record(record)?;
    }
    if arguments.follow {
        show.flush()?;
        let after = |tail: &Span| Span { next: tail.end.unwrap_or(tail.next), end: None, ..*tail };
        let spans: Vec<_> = tails.iter().map(after).collect();
        let offsets = spans.iter().map(|span| (span.partition, span.next));
        match client.follow_matching(&topic.name, offsets, options.filter.as_deref()).await {
            Ok(follower) => return follow(follower, &invocation.output, show).await,
            // Many proxies do not forward WebSockets.
            Err(error) => invocation.output.note(&format!("no WebSocket ({error}); polling instead")),
        }
        let options = ReadOptions { follow: true, limit: None, ..options };
        copy(&mut Reader::open(&client, &topic.name, &spans, options).await?, &invocation.output, show, None).await?;
    }
    Ok(())
}

/// Returns the last `lines` records across the partitions. Each partition's records are merged into the result before
/// the next partition is read, which limits memory use.
async fn last(
    lines: u64,
    client: &Client,
    topic: &str,
    spans: &[Span],
    options: ReadOptions,
) -> Result<VecDeque<Record>, Failure> {
    let count = usize::try_from(lines).unwrap_or(usize::MAX);
    let mut last = VecDeque::new();
    if let Some(filter) = &options.filter {
        for span in spans {
            let offsets = span.next..span.end.unwrap_or(span.next);
            let records = client.last_matching(topic, (span.partition, offsets), filter, count).await?;
            last = merge(last, records.into(), count);
        }
        return Ok(last);
    }

    let mut reader = Reader::open(client, topic, spans, options).await?;
    let mut records = VecDeque::new();
    let mut partition = None;
    while let Some(event) = reader.next_event().await? {
        let Event::Page(page) = event else { continue };
        if partition.replace(page.partition).is_some_and(|before| before != page.partition) {
            last = merge(last, std::mem::take(&mut records), count);
        }
        records.extend(page.records);
    }
    Ok(merge(last, records, count))
}

/// Merges two lists of records by timestamp, working backwards from their ends, and returns the last `count` records of
/// the result. Records from the same list keep their relative order, even if their timestamps are out of order.
fn merge(mut left: VecDeque<Record>, mut right: VecDeque<Record>, count: usize) -> VecDeque<Record> {
    let mut merged = VecDeque::new();
    while merged.len() < count {
        let takes_right = match (left.back(), right.back()) {
            (Some(left), Some(right)) => right.timestamp >= left.timestamp,
            (None, Some(_)) => true,
            (Some(_), None) => false,
            (None, None) => break,
        };
        let newest = if takes_right { right.pop_back() } else { left.pop_back() };
        newest.into_iter().for_each(|record| merged.push_front(record));
    }
    merged
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use tidegate_client::Value;

    use super::*;

    fn partition(partition: u32, timestamps: &[i64]) -> VecDeque<Record> {
        let record = |(offset, timestamp): (u64, &i64)| Record {
            partition,
            offset,
            timestamp: *timestamp,
            key: None,
            value: Value::Tombstone,
            headers: Vec::new(),
        };
        (0..).zip(timestamps).map(record).collect()
    }

    fn positions(records: &VecDeque<Record>) -> Vec<(u32, u64)> {
        records.iter().map(|r| (r.partition, r.offset)).collect()
    }

    /// The last records of all partitions are ordered by timestamp.
    #[test]
    fn by_time() {
        let merged = merge(partition(0, &[1, 4, 5]), partition(1, &[2, 3, 6]), 4);
        assert_eq!(positions(&merged), [(1, 1), (0, 1), (0, 2), (1, 2)]);
        assert_eq!(positions(&merge(VecDeque::new(), partition(1, &[2, 3]), 1)), [(1, 1)]);
        assert!(merge(partition(0, &[1]), partition(1, &[2]), 0).is_empty());
    }

    proptest! {
        /// The records of a partition stay in order without a gap.
        #[test]
        fn offsets_stay_in_order(left in vec(0_i64..9, 0..9), right in vec(0_i64..9, 0..9), count in 0_usize..20) {
            let merged = merge(partition(0, &left), partition(1, &right), count);
            prop_assert_eq!(merged.len(), count.min(left.len() + right.len()));
            for (partition, timestamps) in [(0, &left), (1, &right)] {
                let of_partition = merged.iter().filter(|record| record.partition == partition);
                let offsets: Vec<usize> = of_partition.map(|record| usize::try_from(record.offset).unwrap()).collect();
                prop_assert_eq!(&offsets, &(timestamps.len() - offsets.len()..timestamps.len()).collect::<Vec<_>>());
            }
        }
    }
}

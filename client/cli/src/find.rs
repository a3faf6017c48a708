//! Implements `find`, which searches for the records with a given key. By default it reads only the partition that the
//! key hashes to.

use std::collections::BTreeMap;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use clap_complete::ArgValueCompleter;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::parse_some_records;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::record::read::{Event, ReadOptions, Reader, known, spans};
use tidegate_transfer::record::show::{RecordOutput, record_format};
use tidegate_transfer::record::span::Range;
use tidegate_transfer::record::template::Template;
use tidegate_transfer::syntax::time::took;
use tidegate_transfer::terminal::numbers::{count, records};
use tidegate_types::partitioner::partition_for_key;
use tidegate_types::time::{Clock, SystemClock};

use crate::consume::finish;
use crate::invocation::Invocation;
use crate::syntax::topic_name;

const EXAMPLES: &str = "\
Examples:
  tidegate find flights --key N14228              all records with this key
  tidegate find flights --key N14228 --latest     the newest record
  tidegate find flights --key N14228 --all-partitions --from 1d

Without -f and -o, the output is a table on a terminal, and one value per line otherwise.
The exit code is 3 if no record matches. See `tidegate consume --help` for positions and formats.";

/// The arguments of `find`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group(clap::ArgGroup::new("which").required(true).args(["key", "key_base64"])))]
pub(crate) struct Arguments {
    /// The topic's name
    #[arg(add = ArgValueCompleter::new(topic_name::complete))]
    topic: String,
    /// The key, as text
    #[arg(short, long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// The key, in base64
    #[arg(long, value_name = "BASE64")]
    key_base64: Option<String>,
    /// Search all partitions, not just the partition that the key hashes to
    #[arg(long)]
    all_partitions: bool,
    /// Show only the newest matching record
    #[arg(long, conflicts_with = "limit")]
    latest: bool,
    /// Show at most this many records, starting with the oldest
    #[arg(short = 'n', long, value_name = "RECORDS", value_parser = parse_some_records)]
    limit: Option<u64>,
    /// Position to start reading at
    #[arg(long, value_name = "POSITION", default_value = "start", allow_hyphen_values = true)]
    from: PositionArgument,
    /// Position to stop reading at [default: the current end]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    until: Option<PositionArgument>,
    /// Show only records that match this CEL expression, such as 'value.total > 100'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Output format of each record
    #[arg(short, visible_short_alias = 'F', long, value_name = "FORMAT", allow_hyphen_values = true)]
    format: Option<Template>,
}

pub(crate) fn run(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let key = match (&arguments.key, &arguments.key_base64) {
        (_, Some(base64)) => BASE64.decode(base64).map_err(|_| Failure::Usage(no_base64(base64)))?,
        (text, None) => text.clone().unwrap_or_default().into_bytes(),
    };
    let mut show = RecordOutput::new(record_format(&invocation.output, arguments.format.as_ref())?, &arguments.topic);
    invocation.block_on_to_end(async {
        let result = tokio::select! {
            result = find(arguments, key.into(), invocation, &mut show) => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
        };
        finish(result, &mut show)
    })
}

fn no_base64(text: &str) -> String {
    format!("--key-base64 '{text}' is not base64: use A-Z, a-z, 0-9, + and /, padded with = to a multiple of 4")
}

async fn find(
    arguments: &Arguments,
    key: Bytes,
    invocation: &Invocation,
    show: &mut RecordOutput<'_>,
) -> Result<(), Failure> {
    let started = Instant::now();
    let client = invocation.client()?;
    let topic = invocation.watched(client.describe_topic(&arguments.topic)).await?;
    let partition_count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX).max(1);
    let key_partition = partition_for_key(&key, partition_count).get();
    let selected = if arguments.all_partitions { Vec::new() } else { vec![key_partition] };
    let range = Range { from: arguments.from, until: arguments.until, follow: false };
    let now = SystemClock::new().wall().millis();
    let known = known(&topic, &selected, &range)?;
    let spans = spans(&client, &topic.name, &known, &range, now).await?;

    let filter = arguments.filter.clone();
    let options = ReadOptions { key: Some(key), filter, timeout: invocation.timeout(), ..ReadOptions::of(&topic) };
    let mut reader = Reader::open(&client, &topic.name, &spans, options).await?;
    let mut scanned = 0_u64;
    let mut latest = BTreeMap::new();
    let mut elsewhere = 0_u64;
    let limit = arguments.limit.unwrap_or(u64::MAX);
    'scan: while let Some(event) = reader.next_event().await? {
        let Event::Page(page) = event else { continue };
        scanned += page.scanned;
        for record in page.records {
            elsewhere += u64::from(record.partition != key_partition);
            if arguments.latest {
                latest.insert(record.partition, record);
            } else {
                show.record(&record)?;
            }
            if show.written() >= limit {
                break 'scan;
            }
        }
    }
    // Offsets of different partitions cannot be compared, so the newest record is chosen by its timestamp.
    if let Some(record) = latest.values().max_by_key(|record| record.timestamp) {
        show.record(record)?;
    }
    show.flush()?;
    let scope = if arguments.all_partitions {
        format!("all {} partitions", count(partition_count.into()))
    } else {
        format!("partition {key_partition}")
    };
    let summary = format!("{} of {scope} read in {}", records(scanned), took(started.elapsed()));
    if show.written() == 0 {
        let advice = if arguments.all_partitions || partition_count == 1 {
            String::new()
        } else {
            "; it may have been produced by another partitioner, or when the topic had fewer partitions: --all-partitions searches them all"
                .to_owned()
        };
        let matching = if arguments.filter.is_some() { " and matches the filter" } else { "" };
        return Err(Failure::NotFound(format!("no record has this key{matching}: {summary}{advice}")));
    }
    let other = if elsewhere > 0 {
        format!("; {} outside partition {key_partition}, which its hash selects", records(elsewhere))
    } else {
        String::new()
    };
    invocation.output.note(&format!("{} found: {summary}{other}", records(show.written())));
    Ok(())
}

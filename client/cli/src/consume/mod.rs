//! Implements `consume`, which prints a range of a topic's records in the chosen format.

mod group;

use std::io::IsTerminal;

use bytes::Bytes;
use clap_complete::ArgValueCompleter;
use tidegate_transfer::consume::{GroupSource, copy};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::record::read::{ReadOptions, Reader, known, spans_matching};
use tidegate_transfer::record::show::{RecordOutput, record_format};
use tidegate_transfer::record::span::Range;
use tidegate_transfer::record::template::Template;
use tidegate_transfer::record::{parse_partition, parse_records};
use tidegate_types::time::{Clock, SystemClock};

use crate::invocation::Invocation;
use crate::syntax::topic_name;

const EXAMPLES: &str = "\
Examples:
  tidegate consume flights                              all current records
  tidegate consume flights --from -10 --follow          the last 10 of each partition, then new ones
  tidegate consume flights --from @2026-11-21T07:00 --until 1h -o ndjson
  tidegate consume flights -p 0 --from 1000 -n 5 -f '%o %k %v\\n'
  tidegate consume flights --filter 'value.dep_delay > 60'
  tidegate consume flights --group billing --follow     share the topic with other members of the group

Without -f and -o, the output is a table on a terminal, and one value per line otherwise.

Positions for --from and --until:
  start, end          the first stored record, or the current end
  12345               an offset
  -100                100 records before the end of each partition
  1h                  one hour ago
  @2026-11-21T07:00   a time in UTC; append +01:00 or [Europe/Berlin] for another time zone
  @1700000000000      a time in milliseconds since 1970

Format for -f:
  fields      %t topic  %p partition  %o offset  %k key  %v value  %h headers  %T timestamp
              %K key length  %V value length
  encodings   %k{hex} %v{base64} %v{json} %h{json} %T{rfc3339}
  escapes     \\n \\t \\0 \\xNN %%";

/// The arguments of `consume`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Arguments {
    /// The topic's name
    #[arg(add = ArgValueCompleter::new(topic_name::complete))]
    topic: String,
    /// Limit the command to this partition; can be repeated
    #[arg(short, long = "partition", value_name = "N", value_parser = parse_partition)]
    partitions: Vec<u32>,
    /// Read as a member of this consumer group, and commit offsets to it
    #[arg(short, long, value_name = "NAME", conflicts_with_all = ["partitions", "until", "key"])]
    group: Option<String>,
    /// Position to start reading at; see below
    #[arg(long, value_name = "POSITION", default_value = "start", allow_hyphen_values = true)]
    from: PositionArgument,
    /// Position to stop reading at [default: the current end]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    until: Option<PositionArgument>,
    /// Keep reading new records
    #[arg(long)]
    follow: bool,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "RECORDS", value_parser = parse_records)]
    limit: Option<u64>,
    /// Show only records with this key
    #[arg(short, long, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Show only records that match this CEL expression, such as 'value.total > 100'
    #[arg(long, value_name = "EXPRESSION")]
    filter: Option<String>,
    /// Output format of each record; see below
    #[arg(short, visible_short_alias = 'F', long, value_name = "FORMAT", allow_hyphen_values = true)]
    format: Option<Template>,
}

pub(crate) fn run(arguments: &Arguments, invocation: &Invocation) -> Result<(), Failure> {
    let mut show = RecordOutput::new(record_format(&invocation.output, arguments.format.as_ref())?, &arguments.topic);
    if let Some(group) = &arguments.group {
        let Arguments { topic, from, follow, limit, .. } = arguments;
        let filter = arguments.filter.as_deref();
        let reading = GroupSource { group, topic, filter, from: *from, follow: *follow, limit: *limit };
        // A slow reader of the output can block this thread, so heartbeats need a second thread.
        return invocation.block_on_with_worker(async {
            let result = group::consume(&reading, invocation, &mut show).await;
            finish(result, &mut show)
        });
    }

    invocation.block_on_to_end(async {
        let result = tokio::select! {
            result = consume(arguments, invocation, &mut show) => result,
            _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
        };
        finish(result, &mut show)
    })
}

/// Ends the output, for example with a JSON array's closing bracket, so that it can be parsed even after an error.
/// Returns the error in `result` if there is one, and otherwise any error from ending the output.
pub(crate) fn finish(result: Result<(), Failure>, show: &mut RecordOutput<'_>) -> Result<(), Failure> {
    match result {
        // Without records there is no output to complete.
        Err(failure) if show.written() == 0 && !matches!(failure, Failure::Interrupted | Failure::Signalled(_)) => {
            Err(failure)
        }
        result => {
            let ended = show.end();
            result.and(ended)
        }
    }
}

async fn consume(arguments: &Arguments, invocation: &Invocation, show: &mut RecordOutput<'_>) -> Result<(), Failure> {
    let client = invocation.client()?;
    let topic = invocation.watched(client.describe_topic(&arguments.topic)).await?;
    let range = Range { from: arguments.from, until: arguments.until, follow: arguments.follow };
    let now = SystemClock::new().wall().millis();
    let known = known(&topic, &arguments.partitions, &range)?;
    let filter = arguments.filter.clone();
    let spans =
        spans_matching(&client, &topic.name, &known, &range, now, arguments.key.as_deref(), filter.as_deref()).await?;
    let key = arguments.key.as_ref().map(|key| Bytes::copy_from_slice(key.as_bytes()));
    // With a key, the number of records to read is not known.
    let limit = arguments.limit.filter(|_| key.is_none());
    let options = ReadOptions {
        follow: arguments.follow,
        key,
        filter,
        limit,
        timeout: invocation.timeout(),
        ..ReadOptions::of(&topic)
    };
    let mut reader = Reader::open(&client, &topic.name, &spans, options).await?;
    copy(&mut reader, &invocation.output, show, arguments.limit).await?;
    // Show the note only on a terminal, because scripts do not need it.
    if show.written() == 0 && arguments.limit != Some(0) && std::io::stderr().is_terminal() {
        let is_empty = known.iter().all(|partition| partition.earliest == partition.latest);
        invocation.output.note(if is_empty { "no records: the topic is empty" } else { "no records in this range" });
    }
    Ok(())
}

/// Returns a hint for a usage error caused by `-f`, which means the record format in `consume` (as in kcat) but
/// `--follow` in `tail`.
pub(crate) fn tip(words: &[&str], kind: clap::error::ErrorKind) -> Option<&'static str> {
    use clap::error::ErrorKind::{InvalidValue, MissingRequiredArgument, UnknownArgument};
    let has = |word: &str| words.contains(&word);
    match kind {
        InvalidValue | MissingRequiredArgument | UnknownArgument
            if has("-f") && has("consume") && !words.iter().any(|word| word.contains('%')) =>
        {
            Some("-f is the format of each record (-f '%k %v\\n'); to keep reading new records, use --follow")
        }
        UnknownArgument if has("-f") && has("tail") && words.iter().any(|word| word.contains('%')) => {
            Some("-f means --follow here, as in other tail commands; the format of each record is -F")
        }
        _ => None,
    }
}

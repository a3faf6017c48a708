//! Implements the `key` commands, which read, write, delete and list the keys of a topic that has a key index.

use std::io::Read as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::json;
use tidegate_client::{Fetch, ListedKey, NewRecord, ProduceOptions, Produced, StartPosition, Value};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::record::show::{RecordOutput, record_format};
use tidegate_transfer::record::template::Template;
use tidegate_transfer::record::{parse_some_records, plain_value};
use tidegate_transfer::terminal::numbers::things;
use tidegate_transfer::terminal::output::{Field, Output, styled_table};
use tidegate_transfer::terminal::screen::visible;
use tidegate_types::Key;
use tidegate_types::limits::BATCH_DECOMPRESSED_BYTES_MAX;
use tidegate_types::time::{Clock, SystemClock};

use crate::consume::finish;
use crate::invocation::Invocation;
use crate::syntax::topic_name::TopicName;

/// How long one request of `key history --follow` waits for new records.
const FOLLOW_WAIT: Duration = Duration::from_secs(25);

/// The subcommands of `key`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum KeyCommand {
    /// Show a key's latest record; exit code 3 if the key has none or is deleted
    #[command(after_help = "\
Examples:
  tidegate key get carts cart-7
  tidegate key get carts cart-7 -o ndjson

The key's key_end, for --expected-key-end, is written to standard error. It is the record's offset plus 1.
See `tidegate consume --help` for the format syntax.")]
    Get(ReadArguments),
    /// Show a key's records, oldest first, and follow it with --follow
    #[command(after_help = "\
Examples:
  tidegate key history carts cart-7
  tidegate key history carts cart-7 --from -10 --follow     the last 10, then new ones until Ctrl-C

Without -F and -o, the output is a table on a terminal, and one value per line otherwise.
See `tidegate consume --help` for positions and formats.")]
    History(HistoryArguments),
    /// Append a record to a key
    #[command(after_help = "\
Examples:
  tidegate key put carts cart-7 '{\"add\":\"tea\"}'
  tidegate key put carts cart-8 opened --expected-key-end 0     only if the key does not exist
  tidegate key put avatars anna < anna.png")]
    Put(PutArguments),
    /// Delete a key by writing a tombstone. With key.index=history, this erases all of its records
    #[command(after_help = "\
Examples:
  tidegate key delete carts cart-7
  tidegate key delete carts cart-7 --expected-key-end 42")]
    Delete(WriteArguments),
    /// List a topic's keys, sorted by their bytes
    #[command(after_help = "\
Examples:
  tidegate key list carts
  tidegate key list chats --prefix anna/ -o name")]
    List(ListArguments),
}

/// A topic and one of its keys.
#[derive(Debug, clap::Args)]
struct KeyName {
    #[command(flatten)]
    name: TopicName,
    /// The key
    #[arg(value_name = "KEY")]
    key: String,
    /// KEY is given in base64
    #[arg(long)]
    base64: bool,
}

impl KeyName {
    fn topic(&self) -> &str {
        &self.name.topic
    }

    fn key(&self) -> Result<Key, Failure> {
        Key::new(&decode(&self.key, self.base64)?).map_err(|error| Failure::Usage(error.to_string()))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReadArguments {
    #[command(flatten)]
    target: KeyName,
    /// Output format of each record
    #[arg(short = 'F', long, value_name = "FORMAT", allow_hyphen_values = true)]
    format: Option<Template>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArguments {
    #[command(flatten)]
    read: ReadArguments,
    /// Position to start reading at; -N counts only the key's records
    #[arg(long, value_name = "POSITION", default_value = "start", allow_hyphen_values = true)]
    from: PositionArgument,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "RECORDS", value_parser = parse_some_records)]
    limit: Option<u64>,
    /// Keep reading new records
    #[arg(short, long)]
    follow: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct WriteArguments {
    #[command(flatten)]
    target: KeyName,
    /// Write only if this is the offset after the key's last record; 0 means that the key must not exist
    #[arg(long, value_name = "OFFSET")]
    expected_key_end: Option<u64>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PutArguments {
    #[command(flatten)]
    write: WriteArguments,
    /// The value; an object or an array is stored as JSON [default: all of standard input]
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    value: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArguments {
    #[command(flatten)]
    name: TopicName,
    /// List only the keys that start with this prefix
    #[arg(long, value_name = "PREFIX", allow_hyphen_values = true)]
    prefix: Option<String>,
    /// PREFIX is given in base64
    #[arg(long, requires = "prefix")]
    base64: bool,
    /// List at most this many keys
    #[arg(short = 'n', long, value_name = "KEYS", default_value_t = 1000)]
    limit: usize,
}

fn decode(text: &str, is_base64: bool) -> Result<Vec<u8>, Failure> {
    if !is_base64 {
        return Ok(text.as_bytes().to_vec());
    }
    BASE64.decode(text).map_err(|_| {
        Failure::Usage(format!("'{text}' is not base64: use A-Z, a-z, 0-9, + and /, padded with = to a multiple of 4"))
    })
}

pub(crate) fn run(command: &KeyCommand, invocation: &Invocation) -> Result<(), Failure> {
    match command {
        KeyCommand::Get(arguments) => invocation.block_on(invocation.watched(get(arguments, invocation))),
        KeyCommand::History(arguments) => {
            let mut show = record_output(&arguments.read, &invocation.output)?;
            invocation.block_on_to_end(async {
                let result = tokio::select! {
                    result = history(arguments, invocation, &mut show) => result,
                    _ = tokio::signal::ctrl_c() => Err(Failure::Interrupted),
                };
                finish(result, &mut show)
            })
        }
        KeyCommand::Put(arguments) => {
            // Standard input is read first, because a blocking read within the runtime would ignore Ctrl-C.
            let value = match &arguments.value {
                Some(value) => plain_value(value.as_bytes()),
                None => plain_value(&read_input()?),
            };
            invocation.block_on(invocation.watched(put(&arguments.write, value, invocation)))
        }
        KeyCommand::Delete(arguments) => invocation.block_on(invocation.watched(delete(arguments, invocation))),
        KeyCommand::List(arguments) => invocation.block_on(invocation.watched(list(arguments, invocation))),
    }
}

fn record_output<'a>(arguments: &'a ReadArguments, output: &Output) -> Result<RecordOutput<'a>, Failure> {
    Ok(RecordOutput::new(record_format(output, arguments.format.as_ref())?, arguments.target.topic()))
}

async fn get(arguments: &ReadArguments, invocation: &Invocation) -> Result<(), Failure> {
    let mut show = record_output(arguments, &invocation.output)?;
    let topic = arguments.target.topic();
    let key = arguments.target.key()?;
    let fetch = Fetch { from: StartPosition::Tail(1), max_records: Some(1), ..Fetch::default() };
    let found = invocation.read_client()?.key_records(topic, key.as_bytes(), &fetch).await?;

    let Some(record) = found.page.records.first().filter(|record| record.value != Value::Tombstone) else {
        return Err(Failure::NotFound(format!("topic {topic} has no key '{}'", visible(key.as_bytes()))));
    };
    show.record(record)?;
    show.end()?;
    // The page's `key_end` could already include a newer record, which the user has not seen.
    invocation.output.note(&format!("key_end is {}", record.offset + 1));
    Ok(())
}

fn start(from: PositionArgument) -> StartPosition {
    match from {
        PositionArgument::Start => StartPosition::Earliest,
        PositionArgument::End => StartPosition::Latest,
        PositionArgument::Offset(offset) => StartPosition::Offset(offset),
        PositionArgument::BeforeEnd(records) => StartPosition::Tail(records),
        PositionArgument::Time(_) | PositionArgument::Ago(_) => {
            StartPosition::Timestamp(from.time(SystemClock::new().wall().millis()).unwrap_or_default())
        }
    }
}

async fn history(
    arguments: &HistoryArguments,
    invocation: &Invocation,
    show: &mut RecordOutput<'_>,
) -> Result<(), Failure> {
    let topic = arguments.read.target.topic();
    let key = arguments.read.target.key()?;
    let client = invocation.client()?;
    let limit = arguments.limit.unwrap_or(u64::MAX);

    let first = Fetch { from: start(arguments.from), ..Fetch::default() };
    let mut page = invocation.watched(client.key_records(topic, key.as_bytes(), &first)).await?.page;
    loop {
        for record in &page.records {
            show.record(record)?;
            if show.written() >= limit {
                return Ok(());
            }
        }
        if page.caught_up && !arguments.follow {
            return Ok(());
        }
        show.flush()?;
        if page.poll_after_ms > 0 {
            tokio::time::sleep(Duration::from_millis(page.poll_after_ms)).await;
        }
        let next = Fetch { max_wait: arguments.follow.then_some(FOLLOW_WAIT), ..Fetch::from_offset(page.next_offset) };
        page = client.key_records(topic, key.as_bytes(), &next).await?.page;
    }
}

fn read_input() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = std::io::stdin().lock().take(BATCH_DECOMPRESSED_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Failure::Local(format!("cannot read standard input: {error}")))?;
    if bytes.len() > BATCH_DECOMPRESSED_BYTES_MAX {
        return Err(Failure::Local("standard input is too large for one record; nothing was written".to_owned()));
    }
    Ok(bytes)
}

async fn put(arguments: &WriteArguments, value: Value, invocation: &Invocation) -> Result<(), Failure> {
    let topic = arguments.target.topic();
    let key = arguments.target.key()?;
    let records = [NewRecord::new(value)];
    let options = ProduceOptions::default();
    let client = invocation.client()?;
    let produced = client.append_to_key(topic, key.as_bytes(), arguments.expected_key_end, &records, &options).await?;
    report(topic, &produced, false, &invocation.output)
}

async fn delete(arguments: &WriteArguments, invocation: &Invocation) -> Result<(), Failure> {
    let topic = arguments.target.topic();
    let key = arguments.target.key()?;
    let client = invocation.client()?;
    let deleted = client.delete_key(topic, key.as_bytes(), arguments.expected_key_end).await;

    // A topic with streams accepts no other write than those of its protocol, which has no conditions.
    if deleted.is_err()
        && let (Ok(name), None) = (std::str::from_utf8(key.as_bytes()), arguments.expected_key_end)
        && client.describe_topic(topic).await.is_ok_and(|topic| topic.key_index() == "streams")
    {
        client.delete_stream(topic, name).await?;
        return invocation.output.change(&json!({"topic": topic, "key_end": 0}), "the stream is deleted");
    }
    report(topic, &deleted?, true, &invocation.output)
}

/// Prints where the record was written, and the key's new `key_end`.
fn report(topic: &str, produced: &Produced, is_tombstone: bool, output: &Output) -> Result<(), Failure> {
    // The client has checked that the response has one position for the one record.
    let at = produced.results[0];
    let key_end = if is_tombstone { 0 } else { at.offset + 1 };
    let what = if is_tombstone { "tombstone" } else { "record" };
    output.change(
        &json!({"topic": topic, "partition": at.partition, "offset": at.offset, "key_end": key_end}),
        &format!("{what} written to partition {} at offset {}; key_end is {key_end}", at.partition, at.offset),
    )
}

async fn list(arguments: &ListArguments, invocation: &Invocation) -> Result<(), Failure> {
    let prefix = decode(arguments.prefix.as_deref().unwrap_or_default(), arguments.base64)?;
    let client = invocation.read_client()?;
    let mut keys: Vec<ListedKey> = Vec::new();
    let mut token: Option<String> = None;
    loop {
        let page = client.list_keys(&arguments.name.topic, &prefix, token.as_deref()).await?;
        keys.extend(page.items);
        token = page.next_page_token;
        if token.is_none() || keys.len() > arguments.limit {
            break;
        }
    }
    let has_more = keys.len() > arguments.limit;
    keys.truncate(arguments.limit);

    let row = |listed: &ListedKey| {
        vec![Field::from(visible(&listed.key)), Field::number(listed.partition), Field::number(listed.key_end)]
    };
    invocation.output.list(
        &keys,
        |listed| visible(&listed.key),
        |style| styled_table(style, &["KEY", "PARTITION", "KEY END"], keys.iter().map(row)),
    )?;
    if has_more {
        let shown = things(keys.len() as u64, "key");
        invocation.output.warning(&format!("stopped after {shown}: raise --limit, or narrow the list with --prefix"));
    }
    Ok(())
}

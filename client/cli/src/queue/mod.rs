//! Implements the `queue` commands, which manage queues and run workers.

mod jobs;
pub(crate) mod settings;
mod show;
mod work;

use serde_json::json;
use tidegate_client::Client;
use tidegate_client::queue::{DeadLetters, Peek, Queue, QueueSeek, QueueSettings};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::numbers::things;
use tidegate_transfer::terminal::output::Output;

use self::jobs::{JobArguments, RetryArguments};
use self::settings::{Settings, parse_start};
use crate::invocation::Invocation;
use crate::security::words::safe;

/// The subcommands of `queue`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum QueueCommand {
    /// Create a queue and its dead-letter topic. Also succeeds if the queue already exists with the same settings
    #[command(after_help = "Examples:\n  tidegate queue create mail -t orders\n  \
        tidegate queue create billing -t orders --order key --filter 'value.total > 0'\n  \
        tidegate queue create hooks -t orders --push https://example.com/hooks")]
    #[command(mut_arg("topics", |topics| topics.required(true)))]
    Create {
        /// The queue's name
        queue: String,
        /// Delivery order: `key` delivers each key's records one at a time, in order; `priority` delivers the highest
        /// priority first [default: none]
        #[arg(long, value_name = "ORDER", value_parser = ["none", "key", "priority"], hide_possible_values = true)]
        order: Option<String>,
        /// Create the queue paused, so that it delivers nothing until `queue resume`
        #[arg(long)]
        paused: bool,
        #[command(flatten)]
        settings: Box<Settings>,
    },
    /// List queues with their statistics
    #[command(after_help = "Examples:\n  tidegate queue list")]
    List,
    /// Show a queue's settings, its statistics, and the keys with the most records
    #[command(after_help = "Examples:\n  tidegate queue describe mail")]
    Describe(Name),
    /// Change the settings of a queue
    #[command(after_help = "Examples:\n  tidegate queue alter mail --lease 2m --max-deliveries 5\n  \
        tidegate queue alter hooks --push https://example.com/hooks --push-header Authorization:@token.txt")]
    Alter {
        /// The queue's name
        queue: String,
        /// Stop pushing, and remove the push endpoint and its signing secret
        #[arg(long, conflicts_with_all = ["push", "signing_secret_file"])]
        no_push: bool,
        #[command(flatten)]
        settings: Box<Settings>,
    },
    /// Delete a queue. Its source topics and its dead-letter topic are kept
    #[command(after_help = "Examples:\n  tidegate queue delete mail --yes")]
    Delete {
        /// The queue's name
        queue: String,
        /// Confirm the deletion
        #[arg(long)]
        yes: bool,
    },
    /// Pause a queue's deliveries. Workers can still acknowledge records that they have already leased
    #[command(after_help = "Examples:\n  tidegate queue pause mail")]
    Pause(Name),
    /// Resume a paused queue's deliveries
    #[command(after_help = "Examples:\n  tidegate queue resume mail")]
    Resume(Name),
    /// Set the position from which a queue reads its topics, discarding the delivery state of its unfinished records
    #[command(
        after_help = "Examples:\n  tidegate queue seek mail --to end --yes\n  tidegate queue seek mail --to 2h --yes"
    )]
    Seek {
        /// The queue's name
        queue: String,
        /// The new position: start, end, or a time (@2026-11-21T07:00, or 1h for an hour ago)
        #[arg(long, value_name = "POSITION", value_parser = parse_start)]
        to: QueueSeek,
        /// Change the position only in this topic
        #[arg(short, long, value_name = "NAME")]
        topic: Option<String>,
        /// Confirm the change
        #[arg(long)]
        yes: bool,
    },
    /// Show unfinished records without leasing them
    #[command(after_help = "Examples:\n  tidegate queue peek mail\n  tidegate queue peek mail --state delayed\n  \
        tidegate queue peek billing --key u17")]
    Peek {
        /// The queue's name
        queue: String,
        /// Show only records in this state [default without --key: ready]
        #[arg(long, value_name = "STATE", value_parser = ["ready", "blocked", "delayed", "leased", "dead_lettering"])]
        state: Option<String>,
        /// Show only records with this key; requires a queue created with --order key
        #[arg(short, long, value_name = "KEY", allow_hyphen_values = true)]
        key: Option<String>,
        /// Show at most this number of records
        #[arg(short = 'n', long, value_name = "N", default_value_t = 20)]
        limit: usize,
    },
    /// Show the delivery state of one job
    #[command(after_help = "Examples:\n  tidegate queue job mail orders-0@17")]
    Job(JobArguments),
    /// Cancel a job, so that it is not delivered again and no longer blocks its key. A dead letter is discarded
    #[command(after_help = "Examples:\n  tidegate queue cancel mail orders-0@17")]
    Cancel(JobArguments),
    /// End the delay or backoff of a job, or the backoff of all failed jobs. A dead letter is returned to the queue
    #[command(after_help = "Examples:\n  tidegate queue retry mail orders-0@17\n  tidegate queue retry mail --failed")]
    Retry(RetryArguments),
    /// Deliver a finished job again, with the same id. A dead letter is returned to the queue
    #[command(after_help = "Examples:\n  tidegate queue resend hooks orders-0@17")]
    Resend(JobArguments),
    /// Send all jobs that are waiting for a retry to the dead-letter topic, which unblocks their keys
    #[command(after_help = "Examples:\n  tidegate queue dead-letter mail --failed")]
    DeadLetter {
        /// The queue's name
        queue: String,
        /// Select all jobs that are waiting for a retry
        #[arg(long, required = true)]
        failed: bool,
        /// Confirm that the jobs are dropped if the queue has no dead-letter topic
        #[arg(long)]
        yes: bool,
    },
    /// Show the dead letters that have not been returned to the queue or discarded
    #[command(after_help = "Examples:\n  tidegate queue dead mail\n  tidegate queue dead mail --from 20 -o ndjson\n  \
        tidegate queue dead mail --newest --search timeout")]
    Dead(DeadArguments),
    /// Return dead letters to the queue, so that they are delivered again
    #[command(after_help = "Examples:\n  tidegate queue redrive mail --all\n  tidegate queue redrive mail 17 18")]
    Redrive(DeadLetterArguments),
    /// Mark dead letters as discarded. The records stay in the dead-letter topic
    #[command(after_help = "Examples:\n  tidegate queue discard mail 17\n  tidegate queue discard mail --before 100")]
    Discard(DeadLetterArguments),
    /// Create a new signing secret for a queue's pushes. A replaced secret also signs them for another 24 hours
    #[command(after_help = "Examples:\n  tidegate queue rotate-secret hooks")]
    RotateSecret(Name),
    /// Send a signed test request with no records to a queue's push endpoint; exit code 6 if it fails
    #[command(after_help = "Examples:\n  tidegate queue test-push hooks")]
    TestPush(Name),
    /// Start a worker that runs a command for each record in a queue
    Work(work::Arguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Name {
    /// The queue's name
    queue: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeadArguments {
    /// The queue's name
    queue: String,
    /// Start at this offset in the dead-letter topic
    #[arg(long, value_name = "OFFSET")]
    from: Option<u64>,
    /// List the dead letters from the newest to the oldest
    #[arg(long)]
    newest: bool,
    /// Show only dead letters whose key, value or a header value, such as the error, contains this text
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    search: Option<String>,
    /// Show at most this number of dead letters
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20)]
    limit: usize,
}

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("letters").required(true)))]
pub(crate) struct DeadLetterArguments {
    /// The queue's name
    queue: String,
    /// Offsets in the dead-letter topic, as `queue dead` shows them
    #[arg(value_name = "OFFSET", group = "letters")]
    offsets: Vec<u64>,
    /// Select all dead letters before this offset
    #[arg(long, value_name = "OFFSET", group = "letters")]
    before: Option<u64>,
    /// Select all dead letters
    #[arg(long, group = "letters")]
    all: bool,
}

impl DeadLetterArguments {
    fn chosen(&self) -> DeadLetters {
        match self.before {
            Some(offset) => DeadLetters::Before(offset),
            None if self.all => DeadLetters::All,
            None => DeadLetters::At(self.offsets.clone()),
        }
    }
}

pub(crate) fn run(command: &QueueCommand, invocation: &Invocation) -> Result<(), Failure> {
    if let QueueCommand::Work(arguments) = command {
        return work::run(arguments, invocation);
    }
    invocation.block_on(
        invocation.watched(async { Box::pin(call(command, &invocation.client()?, &invocation.output)).await }),
    )
}

async fn call(command: &QueueCommand, client: &Client, output: &Output) -> Result<(), Failure> {
    match command {
        QueueCommand::Create { queue, order, paused, settings } => {
            let mut settings = settings.to_change().await?;
            settings.order.clone_from(order);
            settings.paused = paused.then_some(true);
            let (queue, is_new) = client.ensure_queue(queue, &settings).await?;
            changed(&queue, if is_new { "is created" } else { "exists with these settings" }, output)
        }
        QueueCommand::List => show::list(&client.list_queues().await?, output),
        QueueCommand::Describe(Name { queue }) => show::describe(&client.describe_queue(queue).await?, output),
        QueueCommand::Alter { queue, no_push, settings } => alter(client, queue, settings, *no_push, output).await,
        QueueCommand::Delete { queue, yes } => {
            confirm(client, queue, *yes, "deleted").await?;
            client.delete_queue(queue).await?;
            output.change(&json!({"name": queue, "deleted": true}), &format!("queue {queue} is deleted"))
        }
        QueueCommand::Pause(Name { queue }) | QueueCommand::Resume(Name { queue }) => {
            let is_paused = matches!(command, QueueCommand::Pause(_));
            let change = QueueSettings { paused: Some(is_paused), ..QueueSettings::default() };
            changed(
                &client.alter_queue(queue, &change).await?,
                if is_paused { "is paused" } else { "is resumed" },
                output,
            )
        }
        QueueCommand::Seek { queue, to, topic, yes } => {
            confirm(client, queue, *yes, "moved").await?;
            client.seek_queue(queue, to, topic.as_deref()).await?;
            output.change(&json!({"name": queue, "moved": true}), &format!("queue {queue} is moved"))
        }
        QueueCommand::Peek { queue, state, key, limit } => {
            let peek = Peek { state: state.clone(), key: key.clone(), max_records: Some(*limit), ..Peek::default() };
            show::open_records(&client.peek_queue(queue, &peek).await?.records, output)
        }
        QueueCommand::Job(it) => jobs::show(&client.describe_job(&it.queue, &it.job).await?, output),
        QueueCommand::Cancel(it) => {
            jobs::changed(&client.cancel_job(&it.queue, &it.job).await?, "is cancelled", output)
        }
        QueueCommand::Retry(it) => jobs::retry(client, it, output).await,
        QueueCommand::Resend(it) => jobs::changed(&client.resend_job(&it.queue, &it.job).await?, "is resent", output),
        QueueCommand::DeadLetter { queue, yes, .. } => jobs::dead_letter(client, queue, *yes, output).await,
        QueueCommand::Dead(it) => list_dead_letters(client, it, output).await,
        QueueCommand::Redrive(it) => counted(client.redrive(&it.queue, &it.chosen()).await?, "redriven", output),
        QueueCommand::Discard(it) => counted(client.discard(&it.queue, &it.chosen()).await?, "discarded", output),
        QueueCommand::RotateSecret(Name { queue }) => {
            let secret = client.rotate_push_secret(queue).await?;
            output.result(&json!({"signing_secret": secret}), |_| safe(&secret))
        }
        QueueCommand::TestPush(Name { queue }) => {
            let attempt = client.test_push(queue).await?;
            output.result(&attempt, |_| show::answer(&attempt))?;
            if matches!(attempt.status, Some(200..300)) { Ok(()) } else { Err(Failure::CheckFailed) }
        }
        // `run` has already handled this command.
        QueueCommand::Work(_) => Ok(()),
    }
}

async fn alter(client: &Client, queue: &str, flags: &Settings, no_push: bool, output: &Output) -> Result<(), Failure> {
    let change = flags.to_change().await?;
    if change == QueueSettings::default() && !no_push {
        return Err(Failure::Usage("specify a setting to change; --help lists them".to_owned()));
    }
    let altered = if no_push {
        alter_and_delete_push(client, queue, change, output).await?
    } else {
        client.alter_queue(queue, &change).await?
    };
    changed(&altered, "is changed", output)
}

/// Deletes the endpoint only after the node has accepted `change`, because its secrets cannot be recovered. The queue
/// is paused in between, so that the endpoint receives no records of a new topic or a wider filter.
async fn alter_and_delete_push(
    client: &Client,
    queue: &str,
    mut change: QueueSettings,
    output: &Output,
) -> Result<Queue, Failure> {
    let mut must_resume = false;
    if change != QueueSettings::default() {
        let present = client.describe_queue(queue).await?.settings;
        must_resume = present.push.is_some() && present.paused != Some(true);
        change.paused = must_resume.then_some(true);
        client.alter_queue(queue, &change).await?;
    }

    let resume = QueueSettings { paused: must_resume.then_some(false), ..QueueSettings::default() };
    let result = match client.delete_push(queue).await {
        Ok(()) => client.alter_queue(queue, &resume).await,
        Err(error) => Err(error),
    };
    if must_resume && result.is_err() {
        output.warning(&format!(
            "queue {queue} may still be paused; repeat the command, and then run `tidegate queue resume {queue}`"
        ));
    }
    Ok(result?)
}

/// Reads pages of dead letters until it has as many as were asked for, or there are no more.
async fn list_dead_letters(client: &Client, arguments: &DeadArguments, output: &Output) -> Result<(), Failure> {
    let DeadArguments { queue, from, newest, search, limit } = arguments;
    let state = Some("dead".to_owned());
    let mut peek = Peek { state, offset: *from, newest_first: *newest, search: search.clone(), ..Peek::default() };

    let mut letters = Vec::new();
    loop {
        peek.max_records = Some((limit - letters.len()).min(Peek::RECORDS_MAX));
        let mut page = client.peek_queue(queue, &peek).await?;
        letters.append(&mut page.records);
        peek.offset = page.next_offset;
        if peek.offset.is_none() || letters.len() >= *limit {
            break;
        }
    }

    show::dead_letters(&letters, output)?;
    if let Some(offset) = peek.offset.filter(|_| !output.format().is_for_programs()) {
        output.note(&format!("the queue has more dead letters; continue with --from {offset}"));
    }
    Ok(())
}

/// Reports a change to a queue. A new signing secret goes to standard output, so that a script can capture it.
fn changed(queue: &Queue, what: &str, output: &Output) -> Result<(), Failure> {
    output.change(queue, &format!("queue {} {what}", safe(&queue.name)))?;
    match &queue.signing_secret {
        Some(secret) if !output.format().is_for_programs() => {
            output.note("the queue signs its pushes with this secret, which is shown only once:");
            output.text(&safe(secret))
        }
        _ => Ok(()),
    }
}

fn counted(count: u64, what: &str, output: &Output) -> Result<(), Failure> {
    output.change(&json!({"count": count}), &format!("{} {what}", things(count, "dead letter")))
}

/// Unless `--yes` was given, fails with a message that says how many unfinished records the queue has.
async fn confirm(client: &Client, name: &str, is_confirmed: bool, what: &str) -> Result<(), Failure> {
    if is_confirmed {
        return Ok(());
    }
    let status = client.describe_queue(name).await?.status.unwrap_or_default();
    let open = status.unread + status.ready + status.blocked + status.delayed + status.leased + status.dead_lettering;
    let open = things(open, "unfinished record");
    Err(Failure::Unconfirmed(format!("queue {name} has {open}, and was not {what}; confirm with --yes")))
}

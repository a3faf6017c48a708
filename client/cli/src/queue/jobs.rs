//! Implements the commands that show and change one job, and that end the backoff of all failed jobs.

use serde_json::json;
use tidegate_client::Client;
use tidegate_client::queue::{JobChange, JobStatus};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::shown;
use tidegate_transfer::terminal::numbers::things;
use tidegate_transfer::terminal::output::Output;

use crate::security::words::safe;

#[derive(Debug, clap::Args)]
pub(crate) struct JobArguments {
    /// The queue's name
    pub(super) queue: String,
    /// The job's id, or its position as TOPIC-PARTITION@OFFSET
    pub(super) job: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RetryArguments {
    /// The queue's name
    queue: String,
    /// The job's id, or its position as TOPIC-PARTITION@OFFSET
    #[arg(required_unless_present = "failed")]
    job: Option<String>,
    /// Select all jobs that are waiting for a retry
    #[arg(long, conflicts_with = "job")]
    failed: bool,
}

pub(super) async fn retry(client: &Client, arguments: &RetryArguments, output: &Output) -> Result<(), Failure> {
    let queue = &arguments.queue;
    match &arguments.job {
        Some(job) => changed(&client.retry_job(queue, job).await?, "is due now", output),
        None => counted(client.retry_failed_jobs(queue).await?, "retried", output),
    }
}

/// Dead-letters all failed jobs. Without a dead-letter topic they cannot be redriven, so that requires `--yes`.
pub(super) async fn dead_letter(client: &Client, queue: &str, yes: bool, output: &Output) -> Result<(), Failure> {
    if !yes && client.describe_queue(queue).await?.settings.dead_letter_topic.unwrap_or_default().is_empty() {
        return Err(Failure::Unconfirmed(format!(
            "queue {queue} has no dead-letter topic, so its failed jobs would be dropped; confirm with --yes"
        )));
    }
    counted(client.dead_letter_failed_jobs(queue).await?, "dead-lettered", output)
}

pub(super) fn show(job: &JobStatus, output: &Output) -> Result<(), Failure> {
    let facts = [
        ("id", job.id.clone()),
        ("failures", job.failures.map(|failures| failures.to_string())),
        ("error", job.error.clone()),
        ("worker", job.worker.clone()),
        ("due", job.due_at.map(shown)),
        ("dead letter", job.dead_letter_offset.map(|offset| format!("at offset {offset}"))),
    ];

    let mut lines = vec![format!("job {}: {}", position(job), safe(&job.state))];
    lines.extend(facts.into_iter().filter_map(|(name, value)| Some(format!("  {name:<14}{}", safe(&value?)))));
    output.named(&position(job), job, |_| lines.join("\n"))
}

pub(super) fn changed(change: &JobChange, what: &str, output: &Output) -> Result<(), Failure> {
    let job = position(&change.before);
    let state = safe(&change.before.state);
    let message = if change.changed {
        format!("job {job} {what}; it was {state}")
    } else {
        format!("job {job} is not changed, because it is {state}")
    };
    output.change(change, &message)
}

fn counted(count: u64, what: &str, output: &Output) -> Result<(), Failure> {
    output.change(&json!({"count": count}), &format!("{} {what}", things(count, "failed job")))
}

fn position(JobStatus { topic, partition, offset, .. }: &JobStatus) -> String {
    safe(&format!("{topic}-{partition}@{offset}"))
}

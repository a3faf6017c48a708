//! `consume --group`: reads a topic as a member of a consumer group.

use std::time::Duration;

use tidegate_client::{Client, GroupConsumer, GroupGap};
use tokio::time::{Instant, timeout};

use crate::failure::Failure;
use crate::invocation::Invocation;
use crate::record::position::PositionArgument;
use crate::record::show::Show;
use crate::signals::Signals;
use crate::terminal::numbers::gap;

/// How long one poll waits for records.
const WAIT: Duration = Duration::from_secs(25);
/// How long a member without partitions waits for some, if it does not follow the topic.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);
/// The pause before a poll is repeated.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long a failed poll is repeated without `--follow`.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the member waits for the answer when it leaves.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// What a member reads.
pub(super) struct Reading<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a str,
    pub(super) filter: Option<&'a str>,
    /// The start or the end, if the group has not read the topic before.
    pub(super) from: PositionArgument,
    /// Whether to wait for new records.
    pub(super) follow: bool,
    /// The most records.
    pub(super) limit: Option<u64>,
}

/// Writes records until the end of the topic, or until a signal. A record counts as read when it is written to the
/// output.
pub(super) async fn consume(
    reading: &Reading<'_>,
    invocation: &Invocation,
    show: &mut Show<'_>,
) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    let client = invocation.client()?;
    // Errors are reported before they are retried.
    let consumer = client.group_consumer(reading.group).topic(reading.topic).client_id("tidegate consume");
    let consumer = consumer.filter(reading.filter).retry_timeout(Some(Duration::ZERO)).fetch_ahead();
    let mut consumer = match reading.from {
        PositionArgument::Start => consumer.from_earliest().build(),
        PositionArgument::End => consumer.build(),
        _ => {
            return Err(Failure::Usage(
                "with --group, --from is start or end; `tidegate group seek` sets other places".to_owned(),
            ));
        }
    };
    let result = tokio::select! {
        biased;
        signal = signals.next() => Err(signal.failure()),
        result = copy(&client, &mut consumer, reading, invocation, show) => result,
    };
    let left = tokio::select! {
        left = leave(consumer, &result) => left,
        _ = signals.next() => Err("it was interrupted".to_owned()),
    };
    match left {
        Err(reason) if show.written() > 0 => {
            let text =
                format!("the member could not leave the group ({reason}): the last records may be delivered again");
            if result.is_ok() {
                return Err(Failure::TooLate(text));
            }
            invocation.output.note(&text);
            result
        }
        _ => result,
    }
}

/// Leaves the group. Commits the last records only if all of them are written.
async fn leave(consumer: GroupConsumer, result: &Result<(), Failure>) -> Result<(), String> {
    let leave = async {
        match result {
            Err(Failure::OutputClosed | Failure::Local(_)) => consumer.leave_without_commit().await,
            // Nothing waits between a poll and the end of its output, so a signal comes before or after both.
            _ => consumer.leave().await,
        }
    };
    match timeout(LEAVE_TIMEOUT, leave).await {
        Ok(left) => left.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no answer within {} s", LEAVE_TIMEOUT.as_secs())),
    }
}

async fn copy(
    client: &Client,
    consumer: &mut GroupConsumer,
    reading: &Reading<'_>,
    invocation: &Invocation,
    show: &mut Show<'_>,
) -> Result<(), Failure> {
    // A group can wait for a topic that does not exist yet, but here the name is probably wrong.
    invocation.watched(client.describe_topic(reading.topic)).await?;
    let mut has_joined = false;
    let mut failing_since = None;
    loop {
        show.flush()?;
        let left = reading.limit.map(|limit| limit.saturating_sub(show.written()));
        if left == Some(0) {
            return Ok(());
        }

        // A poll that was fetched ahead may return without waiting, so a signal needs this chance.
        tokio::task::yield_now().await;
        consumer.limit_records(left);
        let before = consumer.positions().to_vec();
        let wait = match (reading.follow, before.is_empty()) {
            (true, _) => WAIT,
            (false, true) if has_joined => ASSIGNMENT_WAIT,
            (false, _) => Duration::ZERO,
        };
        let started = Instant::now();
        let polled = match consumer.poll(wait).await {
            Ok(polled) => polled,
            Err(error) if has_joined && error.may_pass() => {
                let since = failing_since.unwrap_or(started);
                if !reading.follow && since.elapsed() >= RETRY_TIMEOUT {
                    return Err(error.into());
                }
                if failing_since.is_none() {
                    invocation.output.note(&format!("{error}; trying again"));
                }
                failing_since = Some(since);
                tokio::time::sleep(RETRY_AFTER.max(error.retry_after())).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        failing_since = None;
        for GroupGap { partition: at, from_offset, to_offset } in &polled.skipped {
            invocation.output.note(&format!("{}-{}: {}", at.topic, at.partition, gap(*from_offset, *to_offset)));
        }
        for record in &polled.records {
            show.record(&record.record)?;
        }
        if polled.records.is_empty() && !reading.follow && has_joined && consumer.positions() == before {
            if before.is_empty()
                && client.describe_group(reading.group).await.is_ok_and(|group| group.members.len() > 1)
            {
                invocation.output.note("other members of the group have all partitions");
            }
            return Ok(());
        }
        has_joined = true;
    }
}

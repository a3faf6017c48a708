//! Implements the loops of `consume` and `tail`, which copy records from a reader, a consumer group or a WebSocket to
//! the output.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidegate_client::{Client, FollowEvent, Follower, GroupConsumer, GroupGap};
use tokio::time::Instant;

use crate::failure::Failure;
use crate::record::position::PositionArgument;
use crate::record::read::{Event, Reader};
use crate::record::show::RecordOutput;
use crate::terminal::numbers::gap;
use crate::terminal::output::Output;

/// How long one poll waits for records.
const WAIT: Duration = Duration::from_secs(25);
/// How long `consume` waits to be assigned partitions when it has joined a consumer group but has none yet. Applies
/// only without `--follow`.
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(5);
/// The delay before a failed poll is retried.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long a failed poll is retried without `--follow`.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Prints at most `limit` records from the reader. Flushes the output before waiting for more records.
pub fn copy<'a>(
    reader: &'a mut Reader,
    output: &'a Output,
    show: &'a mut RecordOutput<'_>,
    limit: Option<u64>,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let is_complete = |show: &RecordOutput<'_>| limit.is_some_and(|limit| show.written() >= limit);
        let mut is_retrying = false;
        while !is_complete(show) {
            let event = match reader.next_event().now_or_never() {
                Some(event) => event?,
                None => {
                    show.flush()?;
                    reader.next_event().await?
                }
            };
            match event {
                None => break,
                Some(Event::Page(page)) => {
                    is_retrying = false;
                    for record in &page.records {
                        if is_complete(show) {
                            break;
                        }
                        show.record(record)?;
                    }
                }
                Some(Event::Retry(reason)) => {
                    if !is_retrying {
                        output.note(&format!("{reason}; trying again"));
                    }
                    is_retrying = true;
                }
            }
        }
        Ok(())
    })
}

/// The settings for reading as a group member.
#[derive(Debug)]
pub struct GroupSource<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub filter: Option<&'a str>,
    /// Where to start if the group has not read the topic before: the start or the end.
    pub from: PositionArgument,
    /// Whether to wait for new records.
    pub follow: bool,
    /// The maximum number of records to read.
    pub limit: Option<u64>,
}

pub fn copy_from_group<'a>(
    client: &'a Client,
    consumer: &'a mut GroupConsumer,
    reading: &'a GroupSource<'_>,
    output: &'a Output,
    show: &'a mut RecordOutput<'_>,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let mut has_joined = false;
        let mut failing_since = None;
        loop {
            show.flush()?;
            let left = reading.limit.map(|limit| limit.saturating_sub(show.written()));
            if left == Some(0) {
                return Ok(());
            }

            // A prefetched poll can return without waiting, so yield to let a signal be handled.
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
                Err(error) if has_joined && error.is_transient() => {
                    let since = failing_since.unwrap_or(started);
                    if !reading.follow && since.elapsed() >= RETRY_TIMEOUT {
                        return Err(error.into());
                    }
                    if failing_since.is_none() {
                        output.note(&format!("{error}; trying again"));
                    }
                    failing_since = Some(since);
                    tokio::time::sleep(RETRY_AFTER.max(error.retry_after())).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            failing_since = None;
            for GroupGap { partition: at, from_offset, to_offset } in &polled.skipped {
                output.note(&format!("{}-{}: {}", at.topic, at.partition, gap(*from_offset, *to_offset)));
            }
            for record in &polled.records {
                show.record(&record.record)?;
            }
            if polled.records.is_empty() && !reading.follow && has_joined && consumer.positions() == before {
                if before.is_empty()
                    && client.describe_group(reading.group).await.is_ok_and(|group| group.members.len() > 1)
                {
                    output.note("all partitions are assigned to other members of the group");
                }
                return Ok(());
            }
            has_joined = true;
        }
    })
}

/// Prints new records as they arrive, until a permanent error occurs.
pub fn follow<'a>(
    mut follower: Follower,
    output: &'a Output,
    show: &'a mut RecordOutput<'_>,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let mut is_retrying = false;
        loop {
            show.flush()?;
            let followed = follower.next().await;
            let was_retrying = std::mem::replace(&mut is_retrying, followed.is_err());
            match followed {
                Ok(FollowEvent::Records(records)) => records.iter().try_for_each(|record| show.record(record))?,
                Ok(FollowEvent::Gap { partition, from, to }) => {
                    output.note(&format!("partition {partition}: {}", gap(from, to)))
                }
                Err(error) if error.is_transient() => {
                    if !was_retrying {
                        output.note(&format!("{error}; trying again"));
                    }
                    tokio::time::sleep(RETRY_AFTER.max(error.retry_after())).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    })
}

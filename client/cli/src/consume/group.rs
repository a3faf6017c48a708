//! Implements `consume --group`, which reads a topic as a member of a consumer group.

use std::time::Duration;

use tidegate_client::GroupConsumer;
use tidegate_transfer::consume::{GroupSource, copy_from_group};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::position::PositionArgument;
use tidegate_transfer::record::show::RecordOutput;
use tidegate_transfer::signals::Signals;
use tokio::time::timeout;

use crate::invocation::Invocation;

/// How long the member waits for the response to its leave request.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Prints records as a group member until the end of the topic (unless `--follow` is set), the record limit, or a stop
/// signal. A record counts as consumed once it has been written to the output.
pub(super) async fn consume(
    reading: &GroupSource<'_>,
    invocation: &Invocation,
    show: &mut RecordOutput<'_>,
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
                "with --group, --from must be start or end; use `tidegate group seek` for other positions".to_owned(),
            ));
        }
    };
    let copy = async {
        // A group can wait for a topic that does not exist yet, but here the name is probably wrong.
        invocation.watched(client.describe_topic(reading.topic)).await?;
        copy_from_group(&client, &mut consumer, reading, &invocation.output, show).await
    };
    let result = tokio::select! {
        biased;
        signal = signals.next() => Err(signal.failure()),
        result = copy => result,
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

/// Leaves the group. Commits the last poll's records only if all of them were written to the output.
async fn leave(consumer: GroupConsumer, result: &Result<(), Failure>) -> Result<(), String> {
    let leave = async {
        match result {
            Err(Failure::OutputClosed | Failure::Local(_)) => consumer.leave_without_commit().await,
            // There is no `await` between receiving records and printing them, so a signal cannot separate the two.
            _ => consumer.leave().await,
        }
    };
    match timeout(LEAVE_TIMEOUT, leave).await {
        Ok(left) => left.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {} s", LEAVE_TIMEOUT.as_secs())),
    }
}

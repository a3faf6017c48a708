//! `produce`: sends lines, JSON, CSV or a whole file as records, and reports exactly which records were written, even
//! after a failure.
//!
//! ```text
//!   input ──(a thread, at most four chunks ahead)──> transfer ──> the client's producer ──> each partition's leader
//!                                                       └── deliveries, in line order ──> report, positions
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`arguments`] | the flags and their combinations |
//! | [`input`] | the records to send |
//! | [`sender`] | the client's producer, configured to write no duplicates |
//! | [`transfer`] | sending records and processing deliveries |
//! | [`outage_notice`] | when to report that the node does not answer |
//! | [`report`] | the final message and the exit code |

mod arguments;
mod input;
mod outage_notice;
mod report;
mod sender;
mod transfer;

use std::io::IsTerminal;
use std::time::Instant;

use tidegate_client::{Client, TopicDescription};

use crate::failure::Failure;
use crate::invocation::Invocation;
use crate::record::progress::Progress;
use crate::record::read::require_partitions;
use crate::signals::Signals;
use crate::terminal::output::Format;
pub(crate) use arguments::Arguments;
use arguments::Plan;
use input::Input;
use report::Report;
use sender::Sender;
use transfer::{PositionFormat, Transfer};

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
    let sender = Sender::start(arguments, client, topic, invocation.timeout())?;
    let is_typed = plan.only.is_none() && plan.is_stdin() && std::io::stdin().is_terminal();
    // Typed input cannot be read again from a later line.
    let can_resume = plan.only.is_none() && plan.form.is_by_lines() && !is_typed;
    if is_typed {
        invocation.output.note("type one record on each line; Ctrl-D ends the input");
    }
    let (input, length) = Input::open(plan, arguments.from_line, topic)?;
    let positions = match invocation.output.format() {
        Format::Ndjson => PositionFormat::Json,
        Format::Table | Format::Wide | Format::Name if is_typed => PositionFormat::Text,
        Format::Table | Format::Wide | Format::Name | Format::Json | Format::Yaml => PositionFormat::None,
    };
    let progress = Progress::new(length, !invocation.output.is_quiet() && !is_typed);
    let started = Instant::now();
    let mut transfer = Transfer::new(invocation, sender, progress, positions);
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

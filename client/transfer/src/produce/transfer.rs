//! Sends the input's records and processes their delivery results in line order, until the input ends, a record fails
//! or a stop signal arrives.
//!
//! The records already in the producer's buffer are then still sent, and their results counted. After a signal, the
//! wait for them is limited to [`STOP_TIMEOUT`].

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidegate_client::{Delivery, ProducerError, RecordPosition};
use tidegate_types::SideEffects;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::input::Input;
use super::outage_notice::{Notice, OutageNotice};
use super::sender::Sender;
use crate::failure::Failure;
use crate::record::delivery_report::{DeliveryReport, Position};
use crate::record::feed::Chunk;
use crate::record::input::Numbered;
use crate::record::progress::Progress;
use crate::record::split::InputError;
use crate::signals::{Signals, StopSignal};
use crate::syntax::time::took;
use crate::terminal::output::Output;

/// The maximum number of sent records whose results have not been processed. Reading the input pauses at this limit.
/// Results are processed in input order, so one slow record also holds up the records after it.
const PENDING_MAX: usize = 200_000;
/// How long to wait for acknowledgements after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between a signal and the notice that `produce` is still waiting for acknowledgements.
const STOP_NOTE_AFTER: Duration = Duration::from_secs(1);
/// How long to wait for pending deliveries to resolve after the producer is aborted.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often to check whether the node is responding.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The result of sending one record, and the input line at which the record begins.
struct DeliveryResult {
    line: u64,
    result: Result<RecordPosition, ProducerError>,
}

/// A record that is waiting for its acknowledgement, and the input line at which it begins.
#[derive(Debug)]
struct PendingDelivery {
    line: u64,
    delivery: Delivery,
}

/// How the partition and offset of each acknowledged record are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PositionFormat {
    /// The partitions and offsets of acknowledged records are not printed.
    None,
    Text,
    Json,
}

#[derive(Debug)]
pub struct Transfer<'s> {
    output: &'s Output,
    sender: Sender,
    progress: Progress,
    format: PositionFormat,
    deliveries: DeliveryReport,
    /// The sent records whose results have not been processed yet, in input order.
    pending: VecDeque<PendingDelivery>,
    /// The number of line feeds read from the input so far.
    line_feeds: u64,
    /// The first input line that may contain a record that was not sent; `None` if all records were sent.
    unsent_line: Option<u64>,
    /// Buffered output: the partitions and offsets of acknowledged records that have not been printed yet.
    positions: String,
    /// The error that stopped the printing of the acknowledged records' partitions and offsets.
    output_error: Option<String>,
    /// The error of the first failed record, in input order.
    failed: Option<ProducerError>,
    outage: OutageNotice,
    check: Interval,
    started: Instant,
}

impl<'s> Transfer<'s> {
    pub fn new(output: &'s Output, sender: Sender, progress: Progress, format: PositionFormat) -> Self {
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            output,
            sender,
            progress,
            format,
            deliveries: DeliveryReport::default(),
            pending: VecDeque::new(),
            line_feeds: 0,
            unsent_line: None,
            positions: String::new(),
            output_error: None,
            failed: None,
            outage: OutageNotice::default(),
            check,
            started: Instant::now(),
        }
    }

    /// Sends the input's records, and waits until each is acknowledged or has failed.
    pub fn run<'a>(&'a mut self, input: Input, signals: &'a mut Signals) -> LocalBoxFuture<'a, End> {
        Box::pin(async move {
            let end = self.send_all(input, signals).await;
            let end = self.finish(end, signals).await;
            self.progress.end();
            end
        })
    }

    /// Returns the counts of written and failed records, and the error of the first failed record in the input.
    pub fn into_result(self) -> (DeliveryReport, Option<ProducerError>) {
        (self.deliveries, self.failed)
    }

    async fn send_all(&mut self, mut input: Input, signals: &mut Signals) -> End {
        loop {
            if self.failed.is_some() {
                return End::Failed;
            }
            if let Some(reason) = &self.output_error {
                return End::OutputFailed(reason.clone());
            }
            let has_capacity = self.pending.len() < PENDING_MAX;
            tokio::select! {
                biased;
                stop = signals.next() => return End::Stopped(stop),
                delivered = first(&mut self.pending), if !self.pending.is_empty() => self.record(delivered),
                chunk = input.next(), if has_capacity => match chunk {
                    None => {
                        self.unsent_line = None;
                        return End::Complete;
                    }
                    Some(Err(error)) => return End::BadInput(error),
                    Some(Ok(Chunk { records, bytes, line_feeds })) => {
                        self.line_feeds += line_feeds;
                        self.progress.read(bytes, self.deliveries.records());
                        if let Err(end) = self.send(records, signals).await {
                            return end;
                        }
                    }
                },
                _ = self.check.tick() => self.check(),
            }
        }
    }

    async fn send(&mut self, records: Vec<Numbered>, signals: &mut Signals) -> Result<(), End> {
        let producer = self.sender.producer.clone();
        let topic = self.sender.topic.clone();
        let partition_count = self.sender.partition_count;
        for Numbered { line, record } in records {
            self.unsent_line = Some(line);
            if let Some(partition) = record.partition.filter(|partition| *partition >= partition_count) {
                let last = partition_count - 1;
                let reason = format!(
                    "the record names partition {partition}, but the topic has only partitions 0 to {last}; \
                     --repartition ignores the record's partition"
                );
                return Err(End::BadInput(InputError::new(line, reason)));
            }
            let mut sending = pin!(producer.send(&topic, record));
            let sent = loop {
                tokio::select! {
                    biased;
                    sent = &mut sending => break sent,
                    stop = signals.next() => return Err(End::Stopped(stop)),
                    _ = self.check.tick() => self.check(),
                }
            };
            match sent {
                Ok(delivery) => self.pending.push_back(PendingDelivery { line, delivery }),
                Err(error) => return Err(End::NotTaken(line, error)),
            }
        }
        self.unsent_line = Some(self.line_feeds + 1);
        Ok(())
    }

    /// Flushes the producer and waits for all pending deliveries.
    async fn finish(&mut self, mut end: End, signals: &mut Signals) -> End {
        let producer = self.sender.producer.clone();
        // Each delivery has its own error, so the flush's is not needed.
        let mut flush = pin!(producer.flush().map(drop).fuse());
        let mut deadline = end.is_stopped().then(|| Instant::now() + STOP_TIMEOUT);
        let mut note_at = deadline.map(|_| Instant::now() + STOP_NOTE_AFTER);
        while !self.pending.is_empty() {
            tokio::select! {
                biased;
                stop = signals.next() => {
                    // The second signal ends the wait.
                    if deadline.is_some() {
                        break;
                    }
                    deadline = Some(Instant::now() + STOP_TIMEOUT);
                    note_at = Some(Instant::now() + STOP_NOTE_AFTER);
                    if matches!(end, End::Complete) {
                        end = End::Stopped(stop);
                    }
                }
                () = &mut flush => {}
                delivered = first(&mut self.pending) => self.record(delivered),
                () = until(deadline) => break,
                () = until(note_at) => {
                    note_at = None;
                    self.note("waiting up to 10 s for acknowledgements; repeat the signal to stop now");
                }
                _ = self.check.tick() => self.check(),
            }
        }
        if !self.pending.is_empty() {
            self.abort().await;
        }
        if let Some(line) = self.unsent_line {
            self.deliveries.breaks(line);
        }
        match end {
            End::NotTaken(line, error) => {
                self.record(DeliveryResult { line, result: Err(error) });
                End::Failed
            }
            End::Complete if self.failed.is_some() => End::Failed,
            // Report the failed record instead, because it comes earlier in the input than the unreadable line.
            End::BadInput(_)
                if self.failed.as_ref().is_some_and(|error| !matches!(error, ProducerError::Closed { .. })) =>
            {
                End::Failed
            }
            End::Complete => self.output_error.take().map_or(End::Complete, End::OutputFailed),
            End::Failed | End::BadInput(_) | End::Stopped(_) | End::OutputFailed(_) => end,
        }
    }

    /// Aborts the producer. Unsent records are counted as failed, and records in flight as possibly written.
    async fn abort(&mut self) {
        self.sender.abort();
        let remaining = async {
            while !self.pending.is_empty() {
                let delivered = first(&mut self.pending).await;
                self.record(delivered);
            }
        };
        let is_complete = tokio::time::timeout(ABORT_TIMEOUT, remaining).await.is_ok();
        if !is_complete {
            self.pending.drain(..).for_each(|pending| self.deliveries.failed(pending.line, SideEffects::Possible));
        }
    }

    /// Adds one record's result to the report of `produce`. Then adds the results of the following records, up to the
    /// first that is still pending.
    fn record(&mut self, delivered: DeliveryResult) {
        let mut next = Some(delivered);
        while let Some(DeliveryResult { line, result }) = next {
            match result {
                Ok(RecordPosition { partition, offset, timestamp }) => {
                    let offset = (offset != RecordPosition::NO_OFFSET).then_some(offset);
                    let position = Position { partition, offset, timestamp };
                    self.deliveries.acknowledged(line, &position);
                    self.push_position(&position);
                }
                Err(error) => {
                    self.deliveries.failed(line, error.side_effects());
                    self.failed.get_or_insert(error);
                }
            }
            next = first(&mut self.pending).now_or_never();
        }
        self.write_positions();
    }

    fn push_position(&mut self, position: &Position) {
        let text = match (self.format, position.offset) {
            (PositionFormat::None, _) => return,
            (PositionFormat::Json, _) => serde_json::to_string(position).unwrap_or_default() + "\n",
            (PositionFormat::Text, Some(offset)) => format!("partition {}, offset {offset}\n", position.partition),
            (PositionFormat::Text, None) => format!("partition {}, not acknowledged\n", position.partition),
        };
        self.positions.push_str(&text);
    }

    /// Prints the buffered partitions and offsets of acknowledged records. If standard output has been closed,
    /// `produce` still continues to send records.
    fn write_positions(&mut self) {
        if self.positions.is_empty() {
            return;
        }
        let written = self.output.text(&self.positions);
        self.positions.clear();
        match written {
            Ok(()) => {}
            Err(Failure::OutputClosed) => {
                self.format = PositionFormat::None;
                self.note("the output was closed; records are still written");
            }
            Err(failure) => {
                self.format = PositionFormat::None;
                self.output_error = Some(failure.sentence("").unwrap_or_default().trim().to_owned());
            }
        }
    }

    /// Updates the progress, and reports the start and the end of an outage.
    fn check(&mut self) {
        self.progress.read(0, self.deliveries.records());
        match self.outage.check(self.started.elapsed(), &self.sender.producer.metrics()) {
            Some(Notice::Started) => {
                let retry_for = took(self.sender.retry_for);
                self.note(&format!("the node does not respond; unacknowledged records are retried for {retry_for}"));
            }
            Some(Notice::Ended) => self.note("the node responds again"),
            None => {}
        }
    }

    fn note(&self, text: &str) {
        self.progress.aside(|| self.output.note(text));
    }
}

/// Waits until `at`, or forever if `at` is `None`.
async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Waits for the result of the oldest pending record, and removes it from `pending`. Never returns if `pending` is
/// empty.
async fn first(pending: &mut VecDeque<PendingDelivery>) -> DeliveryResult {
    let Some(PendingDelivery { line, delivery }) = pending.front_mut() else { return std::future::pending().await };
    let result = DeliveryResult { line: *line, result: delivery.await };
    pending.pop_front();
    result
}

/// Why `produce` ended.
#[derive(Debug)]
pub enum End {
    /// The whole input was sent.
    Complete,
    /// The input could not be read or parsed. The error contains the line number.
    BadInput(InputError),
    /// The producer refused the record that begins at this line.
    NotTaken(u64, ProducerError),
    /// A record was not written.
    Failed,
    /// A signal arrived.
    Stopped(StopSignal),
    /// The partitions and offsets of acknowledged records could not be printed, for the given reason.
    OutputFailed(String),
}

impl End {
    pub(super) const fn is_stopped(&self) -> bool {
        matches!(self, Self::Stopped(_))
    }
}

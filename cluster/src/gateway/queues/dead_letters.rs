//! When a queue gives up on a record, this module copies the record to the queue's dead-letter topic.
//!
//! ```text
//!   stored as being dead-lettered ─> the copy is acknowledged ─> stored as finished, which unblocks its key
//! ```
//!
//! After a crash before the last step, the next coordinator copies the record again. The topic discards the duplicate
//! by its idempotency key.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_machines::queues::calls::{DeadLetterBatch, LossReport, QueueCall, Reply};
use tidegate_model::error::Error;
use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::queue::{QueueDefinition, QueueId};
use tidegate_model::queues::{Address, DeadLetter, DeadReason, End, Loss, SourceIndex};
use tidegate_model::security::quota::QuotaWait;
use tidegate_model::security::{Direction, Operation, Resource};
use tidegate_types::record::Header;
use tidegate_types::record::schedule::{self, Schedule};
use tidegate_types::{Encoding, Limits, PartitionIndex, Record, TopicName};
use tokio::time::{Instant, sleep};

use super::background::{ERROR_PAUSE, StallReport, WORK_WAIT};
use super::read::{QueueRecord, Reader, header};
use crate::StallCause;
use crate::gateway::{Gateway, NewRecord, PendingProduce, ProduceError, ProduceOptions, RequestIdentity};

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of bytes copied to the dead-letter topic at a time, chosen to fit into a partition's append
/// queue.
const ROUND_BYTES: usize = 8 << 20;

/// The results of copying one batch of records to the dead-letter topic.
#[derive(Debug, Default)]
struct Round {
    ends: Vec<(u64, End)>,
    reported: Vec<(SourceIndex, Loss)>,
    /// The serial number of the next record to copy to the dead-letter topic.
    next: u64,
    error: Option<String>,
}

impl Gateway {
    /// Copies a record to the dead-letter topic whenever the queue gives up on it. Runs until the future is dropped.
    pub(super) async fn write_dead_letters(&self, queue: &QueueDefinition) {
        let mut report = StallReport::new(StallCause::DeadLetters);
        let mut round = Round::default();
        let mut quota = QuotaWait::default();
        loop {
            let Round { ends, reported, next, error } = round;
            let is_stuck = error.is_some() && ends.is_empty() && reported.is_empty();
            report.set(self, queue, error).await;
            if is_stuck {
                sleep(ERROR_PAUSE).await;
            }

            let wait = if is_stuck { Duration::ZERO } else { WORK_WAIT };
            round = match self.call_own_queue(queue, QueueCall::DeadLetter { ends, reported, from: next, wait }).await {
                Ok(Reply::DeadLetter(batch)) => Box::pin(self.write_dead_letter_batch(queue, batch, &mut quota)).await,
                _ => Round::default(),
            };
        }
    }

    async fn write_dead_letter_batch(
        &self,
        queue: &QueueDefinition,
        DeadLetterBatch { letters, losses, sources }: DeadLetterBatch,
        quota: &mut QuotaWait,
    ) -> Round {
        let Some(name) = queue.settings.dead_letter_topic.as_ref().filter(|_| letters.len() + losses.len() > 0) else {
            let ends = letters.iter().map(|letter| (letter.serial, End::Dead)).collect();
            let reported = losses.into_iter().map(|report| (report.source, report.loss)).collect();
            return Round { ends, reported, ..Round::default() };
        };

        let mut round = Round::default();
        let mut reader = Reader::new(self, queue, &sources);
        let topic = match self.dead_letter_topic(queue, name) {
            Ok(topic) => topic,
            Err(error) => {
                return Round { error: Some(format!("dead letters cannot be written: {error}")), ..round };
            }
        };

        let runner = self.acting_for(queue);
        if !quota.allows(runner.charge(Direction::In, 0), Instant::now()) {
            return Round { error: Some("the queue's user is over the quota bytes_in_per_second".to_owned()), ..round };
        }

        let mut copies = Vec::new();
        let mut bytes = 0;
        let mut unreadable = BTreeSet::new();
        for letter in letters {
            round.next = letter.serial + 1;
            if unreadable.contains(&letter.address.source) {
                continue;
            }
            match reader.get(letter.address).await {
                Ok(Ok(record)) => {
                    let size = record.record.get().content_bytes();
                    bytes += size;
                    copies.push((letter.serial, size, self.copy(queue, &topic, &letter, &record)));
                }
                Ok(Err(end)) => round.ends.push((letter.serial, end)),
                // Count a damaged record as lost, or it would block its key forever. The loss report names its offset.
                Err(error) if error.is_damage() => round.ends.push((letter.serial, End::Lost)),
                Err(error) => {
                    unreadable.insert(letter.address.source);
                    round.error = Some(format!("a record cannot be read for dead-lettering: {error}"));
                }
            }
            if bytes >= ROUND_BYTES {
                break;
            }
        }
        let reports = Vec::from_iter(losses.iter().map(|report| self.report_loss(queue, &topic, report)));

        let mut written = async |pending: Result<PendingProduce, ProduceError>| {
            let result = async { pending?.wait(WRITE_TIMEOUT).await }.await;
            result
                .map_err(|error| round.error = Some(format!("a dead letter cannot be written to '{name}': {error}")))
                .is_ok()
        };
        for (serial, size, pending) in copies {
            if written(pending).await {
                runner.charge(Direction::In, size as u64);
                round.ends.push((serial, End::Dead));
            }
        }
        for (report, pending) in losses.into_iter().zip(reports) {
            if written(pending).await {
                round.reported.push((report.source, report.loss));
            }
        }
        round
    }

    /// Returns a queue's dead-letter topic, after checking that the user that the queue runs as may read the queue's
    /// topics and write to the dead-letter topic. The node then writes the dead letters under its own identity, so that
    /// retried writes are still deduplicated if the queue is switched to a different user.
    fn dead_letter_topic(&self, queue: &QueueDefinition, name: &TopicName) -> Result<Arc<Topic>, Error> {
        let runner = self.acting_for(queue);
        runner.authorize_reading(queue.settings.topics.iter().map(TopicName::as_str))?;
        runner.authorize(Operation::Write, Resource::topic(name.as_str()))?;
        self.broker.topic(name.as_str())
    }

    fn copy(
        &self,
        queue: &QueueDefinition,
        topic: &Topic,
        letter: &DeadLetter,
        QueueRecord { id, partition, record, .. }: &QueueRecord,
    ) -> Result<PendingProduce, ProduceError> {
        let record = record.get();
        let message = match (letter.reason, &letter.error) {
            (DeadReason::InvalidHeader, _) => Schedule::of(record.headers).map_or_else(
                |invalid| invalid.to_string(),
                |_| "the record's delay is longer than queue.hold.ms".to_owned(),
            ),
            (DeadReason::Expired, _) => "the record has expired".to_owned(),
            (DeadReason::FilterTooExpensive, _) => {
                "the queue's filter is too expensive to evaluate for this record".to_owned()
            }
            (_, Some(error)) => error.to_string(),
            (DeadReason::Rejected, None) => "a worker rejected the record".to_owned(),
            (DeadReason::Operator, None) => "an operator ended the record's retries".to_owned(),
            (DeadReason::Failures, None) => {
                format!("no worker acknowledged the record in {} deliveries", letter.failures)
            }
        };
        let added = [
            (header::TOPIC, partition.topic.to_string()),
            (header::PARTITION, partition.partition.to_string()),
            (header::OFFSET, record.offset.to_string()),
            (header::QUEUE, queue.name.to_string()),
            (header::DELIVERIES, letter.failures.to_string()),
            (header::MESSAGE, message),
            (header::REASON, letter.reason.as_str().to_owned()),
            (header::ID, id.clone()),
            (header::TIMESTAMP, record.timestamp.millis().to_string()),
        ];
        let own = record.headers.iter().filter(|header| !header::ALL.contains(&header.name));
        let headers = Vec::from_iter(own.map(without_effect).chain(as_headers(&added)));

        let Address { source: SourceIndex(source), offset } = letter.address;
        let Record { key, value, encoding, .. } = record;
        let copy = NewRecord { partition: None, key, encoding, value, headers: &headers, timestamp: None };
        self.write_dead_letter(queue, topic, &format!("{} {source} {offset}", letter.serial), &copy)
    }

    fn report_loss(
        &self,
        queue: &QueueDefinition,
        topic: &Topic,
        LossReport { source: SourceIndex(source), topic: lost_in, partition, loss }: &LossReport,
    ) -> Result<PendingProduce, ProduceError> {
        let Loss { offsets, numbers } = loss;
        let count = numbers.end - numbers.start;
        let message = format!(
            "{count} unfinished records were deleted, from offset {} up to but not including {}",
            offsets.start, offsets.end
        );
        let added = [
            (header::TOPIC, lost_in.as_ref().map(TopicName::to_string).unwrap_or_default()),
            (header::PARTITION, partition.to_string()),
            (header::OFFSET, offsets.start.to_string()),
            (header::QUEUE, queue.name.to_string()),
            (header::MESSAGE, message.clone()),
            (header::REASON, header::LOST.to_owned()),
        ];
        let headers = Vec::from_iter(as_headers(&added));

        let value = Some(message.as_bytes());
        let report = NewRecord {
            partition: None,
            key: None,
            encoding: Encoding::Text,
            value,
            headers: &headers,
            timestamp: None,
        };
        self.write_dead_letter(queue, topic, &format!("lost {source} {} {}", numbers.start, numbers.end), &report)
    }

    /// Writes a dead letter with relaxed limits, so that a record at the node's limits still fits with the added
    /// headers.
    fn write_dead_letter(
        &self,
        queue: &QueueDefinition,
        topic: &Topic,
        name: &str,
        letter: &NewRecord<'_>,
    ) -> Result<PendingProduce, ProduceError> {
        let QueueId(id) = queue.id;
        let identity = RequestIdentity::Key(format!("dead letter {id} {name}"));
        let options = ProduceOptions { identity, partition: Some(PartitionIndex::new(0)), ..ProduceOptions::default() };
        let limits = Limits {
            key_bytes: usize::MAX,
            headers_per_record: usize::MAX,
            header_bytes_per_record: usize::MAX,
            ..self.broker.config().limits.clone()
        };

        let mut produce = self.produce_within(topic, options, &limits)?;
        produce.push(letter)?;
        produce.submit()
    }
}

/// Renames a record's delay or expiry header for its dead-letter copy, so that a queue that reads the dead-letter topic
/// neither delays nor expires the copy.
fn without_effect(header: Header<'_>) -> Header<'_> {
    let is_priority = || schedule::decimal(header.value).is_some_and(|level: u8| level <= schedule::PRIORITY_MAX);
    let name = match header.name {
        schedule::DELIVER_AT => "tg-original-deliver-at",
        schedule::EXPIRES_AT => "tg-original-expires-at",
        schedule::PRIORITY if !is_priority() => "tg-original-priority",
        name => name,
    };
    Header { name, ..header }
}

fn as_headers<'h>(texts: &'h [(&'static str, String)]) -> impl Iterator<Item = Header<'h>> {
    texts.iter().map(|(name, value)| Header { name, value: Some(value.as_bytes()) })
}

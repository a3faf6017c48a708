//! Reads records of several partitions with the client's consumer, and filters them.
//!
//! Without `--follow`, partitions are read one after the other, so the output is always the same. With `--follow`,
//! records are returned as they arrive, and the reader keeps waiting if a server does not respond.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use tidegate_client::{
    Client, ConsumedBatch, Consumer, Error, OffsetQuery, Record, StartPosition, TopicDescription, Until,
};
use tidegate_types::Encoding;
use tidegate_types::topic_config::VALUE_ENCODING;

use super::position::PositionArgument;
use super::span::{InitialOffsets, Range, Span};
use crate::failure::Failure;

/// The maximum number of bytes that the consumer prefetches.
const PREFETCH_BYTES: usize = 16 << 20;
/// The lower prefetch limit, in bytes, that applies when at most [`FEW`] records are needed.
const PREFETCH_BYTES_FEW: usize = 1 << 20;
const FEW: u64 = 1_000;
/// How long a fetch waits in the server for records.
const MAX_WAIT: Duration = Duration::from_secs(25);
/// The request timeout if `--timeout` is not given.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a failed fetch is retried without `--follow`.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to check whether the consumer is retrying.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of concurrent offset look-up requests.
const CONCURRENT_REQUESTS: usize = 32;

/// A group of records fetched from one partition.
#[derive(Debug)]
pub struct Page {
    pub partition: u32,
    /// The records that passed any filter, in offset order; may be empty.
    pub records: Vec<Record>,
    /// The number of records that were examined, including those that were filtered out.
    pub scanned: u64,
}

#[derive(Debug)]
pub enum Event {
    /// Records were fetched from a partition.
    Page(Page),
    /// A fetch failed with this error message, and is being retried.
    Retry(String),
}

#[derive(Debug, Clone, Default)]
pub struct ReadOptions {
    /// Whether to keep waiting for new records after reaching the end of the topic.
    pub follow: bool,
    /// If set, only records with this key are returned.
    pub key: Option<Bytes>,
    /// If set, only records that match this CEL expression are returned.
    pub filter: Option<String>,
    /// The maximum number of records that the command will use, if it has a limit.
    pub limit: Option<u64>,
    /// The value of `--timeout`.
    pub timeout: Option<Duration>,
    /// How to interpret a record's value (as JSON, text or bytes) if the record does not specify an encoding.
    pub encoding: Encoding,
}

impl ReadOptions {
    /// Returns the default options for reading `topic`.
    pub fn of(topic: &TopicDescription) -> Self {
        let encoding = topic.config.get(VALUE_ENCODING).map(|entry| Encoding::from_config(&entry.value));
        Self { encoding: encoding.unwrap_or_default(), ..Self::default() }
    }
}

#[derive(Debug)]
pub struct Reader {
    /// The consumer that fetches the records; `None` if there is nothing to read, or if the node filters the records.
    consumer: Option<Consumer>,
    matching: Option<Matching>,
    follows: bool,
    topic: String,
    encoding: Encoding,
    key: Option<Bytes>,
    /// The timestamp at which reading a partition ends, in milliseconds since 1970.
    end_times: HashMap<u32, i64>,
    retries: u64,
}

impl Reader {
    /// Starts reading the offset range of each partition in `spans`.
    ///
    /// # Errors
    /// If one of the initial requests fails.
    pub fn open<'a>(
        client: &'a Client,
        topic: &'a str,
        spans: &'a [Span],
        options: ReadOptions,
    ) -> LocalBoxFuture<'a, Result<Self, Error>> {
        Box::pin(Self::start(client, topic, spans, options))
    }

    async fn start(client: &Client, topic: &str, spans: &[Span], options: ReadOptions) -> Result<Self, Error> {
        let is_few = options.limit.is_some_and(|limit| limit <= FEW);
        let mut builder = client
            .consumer()
            .snapshot(!options.follow)
            .prefetch_bytes(if is_few { PREFETCH_BYTES_FEW } else { PREFETCH_BYTES })
            .max_wait(MAX_WAIT)
            .request_timeout(options.timeout.unwrap_or(CALL_TIMEOUT))
            .retry_timeout(if options.follow { None } else { Some(RETRY_TIMEOUT) });
        let mut remaining = spans.iter().filter(|span| !span.is_done()).peekable();
        let is_empty = remaining.peek().is_none();
        for span in remaining {
            let until = span.end.map_or(Until::Never, Until::Offset);
            builder = builder.partition_between(topic, span.partition, StartPosition::Offset(span.next), until);
        }
        let matching = options.filter.map(|filter| Matching::new(client, topic, spans, filter, options.follow));
        let consumer = if is_empty || matching.is_some() { None } else { Some(builder.build().await?) };
        let end_times = spans.iter().filter_map(|span| Some((span.partition, span.end_time?))).collect();
        Ok(Self {
            consumer,
            matching,
            follows: options.follow,
            topic: topic.to_owned(),
            encoding: options.encoding,
            key: options.key,
            end_times,
            retries: 0,
        })
    }

    /// Waits for the next fetched records or other event; `None` when all records have been read. Safe to cancel.
    ///
    /// # Errors
    /// If a fetch fails.
    pub fn next_event(&mut self) -> LocalBoxFuture<'_, Result<Option<Event>, Error>> {
        Box::pin(self.read())
    }

    async fn read(&mut self) -> Result<Option<Event>, Error> {
        let Some(consumer) = &mut self.consumer else { return self.next_matching().await };
        loop {
            tokio::select! {
                biased;
                batch = consumer.next() => {
                    let Some(batch) = batch.map_err(|stopped| stopped.error)? else { return Ok(None) };
                    let end_time = self.end_times.get(&batch.partition).copied();
                    let (page, is_end) = to_page(&batch, self.encoding, end_time, self.key.as_deref());
                    if is_end {
                        consumer.finish(&self.topic, page.partition)?;
                    }
                    if page.scanned > 0 {
                        return Ok(Some(Event::Page(page)));
                    }
                }
                () = tokio::time::sleep(CHECK_INTERVAL) => {
                    let retries = consumer.metrics().retries;
                    if let Some(reason) = consumer.last_retry().filter(|_| retries > self.retries) {
                        self.retries = retries;
                        return Ok(Some(Event::Retry(reason)));
                    }
                }
            }
        }
    }

    async fn next_matching(&mut self) -> Result<Option<Event>, Error> {
        let Some(matching) = &mut self.matching else { return Ok(None) };
        match matching.next().await {
            Ok(found) => Ok(found.map(|mut page| {
                page.records.retain(|record| self.key.is_none() || record.key == self.key);
                Event::Page(page)
            })),
            Err(error) if self.follows && error.is_transient() => {
                tokio::time::sleep(CHECK_INTERVAL.max(error.retry_after())).await;
                Ok(Some(Event::Retry(error.to_string())))
            }
            Err(error) => Err(error),
        }
    }
}

/// Reads the records that match a filter. The node evaluates the filter and sends only matching records.
#[derive(Debug)]
struct Matching {
    client: Client,
    topic: String,
    filter: String,
    follows: bool,
    /// The offset ranges still to be read, by partition.
    spans: BTreeMap<u32, Span>,
    pages: VecDeque<Page>,
}

impl Matching {
    fn new(client: &Client, topic: &str, spans: &[Span], filter: String, follows: bool) -> Self {
        let spans = spans.iter().filter(|span| !span.is_done()).map(|span| (span.partition, *span)).collect();
        Self { client: client.clone(), topic: topic.to_owned(), filter, follows, spans, pages: VecDeque::new() }
    }

    /// Returns the next page, or `None` at the end. It is safe to cancel, and to retry after an error.
    async fn next(&mut self) -> Result<Option<Page>, Error> {
        while self.pages.is_empty() && !self.spans.is_empty() {
            let (most, max_wait) = if self.follows { (usize::MAX, MAX_WAIT) } else { (1, Duration::ZERO) };
            let offsets = self.spans.values().take(most).map(|span| (span.partition, span.next)).collect();
            let mut page = self.client.fetch_matching(&self.topic, &offsets, &self.filter, max_wait).await?;

            for (partition, next) in page.next_offsets {
                let Some(span) = self.spans.get_mut(&partition) else { continue };
                let mut records = Vec::from_iter(page.records.extract_if(.., |record| record.partition == partition));
                let is_past = |record: &Record| {
                    span.end.is_some_and(|end| record.offset >= end)
                        || span.end_time.is_some_and(|time| record.timestamp >= time)
                };
                let past = records.iter().position(is_past);
                records.truncate(past.unwrap_or(usize::MAX));

                let scanned = next.min(span.end.unwrap_or(next)).saturating_sub(span.next);
                span.next = next;
                if past.is_some() || span.is_done() || (page.is_caught_up && !self.follows) {
                    self.spans.remove(&partition);
                }
                self.pages.extend((scanned > 0).then_some(Page { partition, records, scanned }));
            }
        }
        Ok(self.pages.pop_front())
    }
}

/// Returns the batch's records, or only those whose key equals `key` if it is set. Stops before the first record whose
/// timestamp is at or after `end_time`; the returned flag is true if there was such a record.
fn to_page(batch: &ConsumedBatch, encoding: Encoding, end_time: Option<i64>, key: Option<&[u8]>) -> (Page, bool) {
    let mut page = Page { partition: batch.partition, records: Vec::new(), scanned: 0 };
    for mut record in batch.iter() {
        if end_time.is_some_and(|time| record.timestamp.millis() >= time) {
            return (page, true);
        }
        page.scanned += 1;
        if key.is_none_or(|key| record.key == Some(key)) {
            record.encoding = record.encoding.or(encoding);
            page.records.push(Record::from_stored(batch.partition, &record));
        }
    }
    (page, false)
}

/// Checks that the topic has these partitions.
///
/// # Errors
/// [`Failure::NotFound`] with the first missing partition.
pub fn require_partitions(topic: &TopicDescription, partitions: &[u32]) -> Result<(), Failure> {
    match partitions.iter().find(|p| !topic.partitions.iter().any(|known| known.partition == **p)) {
        None => Ok(()),
        Some(missing) => {
            let last = topic.partitions.len().saturating_sub(1);
            Err(Failure::NotFound(format!(
                "topic '{}' has no partition {missing}: its partitions are 0 to {last}",
                topic.name
            )))
        }
    }
}

/// Returns the start and end offsets of `partitions`, or of all partitions if the list is empty.
///
/// # Errors
/// [`Failure::NotFound`] for a missing partition. [`Failure::TooLate`] if a partition has no leader, or if `range`
/// needs an end offset that the leader does not know.
pub fn known(topic: &TopicDescription, partitions: &[u32], range: &Range) -> Result<Vec<InitialOffsets>, Failure> {
    require_partitions(topic, partitions)?;

    let mut known = Vec::new();
    for described in topic.partitions.iter().filter(|p| partitions.is_empty() || partitions.contains(&p.partition)) {
        let partition = described.partition;
        let offline =
            || Failure::TooLate(format!("partition {partition} has no leader now, so its offsets are not known"));
        let earliest = described.earliest_offset.ok_or_else(offline)?;
        let latest = described.readable_end().or((!range.needs_end()).then_some(u64::MAX)).ok_or_else(|| {
            Failure::TooLate(format!(
                "partition {partition} has too few replicas to know its end: try again later, or use \
                 `tidegate consume --from start --follow`"
            ))
        })?;
        known.push(InitialOffsets { partition, earliest, latest });
    }
    Ok(known)
}

/// Resolves `--from` and `--until` to an offset range for each partition. Asks the node for the offsets of timestamps
/// and of relative positions such as `-100`.
///
/// # Errors
/// [`Failure::Usage`] if the range ends before it begins, [`Failure::Local`] if no partition has records in it, or the
/// error of a failed request.
pub async fn spans(
    client: &Client,
    topic: &str,
    known: &[InitialOffsets],
    range: &Range,
    now: i64,
) -> Result<Vec<Span>, Failure> {
    spans_matching(client, topic, known, range, now, None, None).await
}

/// Like [`spans`], but a position such as `-100` counts only the records that have `key` and match `filter`.
///
/// # Errors
/// As [`spans`].
pub async fn spans_matching(
    client: &Client,
    topic: &str,
    known: &[InitialOffsets],
    range: &Range,
    now: i64,
    key: Option<&str>,
    filter: Option<&str>,
) -> Result<Vec<Span>, Failure> {
    range.check(now).map_err(Failure::Usage)?;
    let one = |mut known: InitialOffsets| async move {
        let mut found = HashMap::new();
        for time in range.times(now) {
            let offsets = client.offsets(topic, known.partition, Some(OffsetQuery::Timestamp(time))).await?;
            // Without a matching record, the response has the end offset and no timestamp.
            found.insert(time, offsets.offset.filter(|_| offsets.timestamp.is_some()));
        }

        let mut tails = HashMap::new();
        for point in [Some(range.from), range.until] {
            let Some(PositionArgument::BeforeEnd(records)) = point else { continue };
            let tail = client.tail_offsets_matching(topic, known.partition, records, key, filter).await?;
            // The records were counted back from this end offset, which may be newer than the topic description.
            known.latest = tail.end;
            tails.insert(records, tail.start);
        }
        range
            .span(known, now, |time| found.get(&time).copied().flatten(), |records| tails[&records])
            .map_err(Failure::Local)
    };
    let spans: Vec<Span> = iter(known.iter().copied()).map(one).buffered(CONCURRENT_REQUESTS).try_collect().await?;
    let may_be_beyond = !range.follow && matches!(range.from, PositionArgument::Offset(_));
    if may_be_beyond && !spans.is_empty() && spans.iter().zip(known).all(|(span, known)| span.next > known.latest) {
        let ends: Vec<_> =
            known.iter().take(8).map(|k| format!("partition {} ends at {}", k.partition, k.latest)).collect();
        return Err(Failure::Local(format!("--from {} is beyond the end of the log: {}", range.from, ends.join(", "))));
    }
    if let Some((span, end)) = spans
        .iter()
        .find_map(|span| Some((span, span.end.filter(|end| *end < span.next)?)))
        .filter(|_| range.is_backwards(&spans))
    {
        let until = range.until.unwrap_or(range.from);
        let from = range.from;
        return Err(Failure::Usage(format!(
            "--until {until} is before --from {from}: in partition {} that is offset {end} before offset {}",
            span.partition, span.next
        )));
    }
    Ok(spans)
}

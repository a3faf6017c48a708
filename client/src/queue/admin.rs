//! Administration of queues: creating and configuring them, peeking at records, handling dead letters, and seeking.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::description::{PushAttempt, Queue, QueueSettings};
use super::work::{read_records, records_limit};
use crate::client::Client;
use crate::error::Error;
use crate::record::Record;
use crate::transport::call::{Call, PAGE_ITEMS};

/// The limit on the total size of the keys, values and headers that one peek returns.
const PEEK_BYTES: usize = 4 << 20;

/// Selects the records that a peek returns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peek {
    /// Returns only records in this delivery state: `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or
    /// `dead`. If `key` is not set, the default is `ready`.
    pub state: Option<String>,
    /// Returns only the backlog of this record key. The queue must deliver in key order.
    pub key: Option<String>,
    /// When peeking at dead letters, the offset in the dead-letter topic at which to start.
    pub offset: Option<u64>,
    /// When peeking at dead letters, lists them from the newest to the oldest.
    pub newest_first: bool,
    /// When peeking at dead letters, returns only those whose key, value or a header value contains this text.
    pub search: Option<String>,
    /// The maximum number of records; 100 by default, and at most [`Peek::RECORDS_MAX`].
    pub max_records: Option<usize>,
}

impl Peek {
    /// The largest `max_records` that the server accepts.
    pub const RECORDS_MAX: usize = 1_000;
}

/// The records that one peek returns.
#[derive(Debug, Clone)]
pub struct PeekPage {
    pub records: Vec<PeekedRecord>,
    /// For dead letters, the `offset` of the next page; `None` on the last page. A page of a search can be empty
    /// although there is a next page.
    pub next_offset: Option<u64>,
}

/// A record that is still in a queue, or a dead letter, as returned by `Client::peek_queue`.
#[derive(Debug, Clone)]
pub struct PeekedRecord {
    pub topic: String,
    /// The record itself. For a dead letter, the partition and offset are the original record's.
    pub record: Record,
    /// An id that stays the same across redeliveries.
    pub id: String,
    /// The record's delivery state: `ready`, `blocked` (by an earlier record with the same key), `delayed` (until its
    /// delivery time or retry), `leased` (to a worker), `dead_lettering` (being copied to the dead-letter topic) or
    /// `dead` (a dead letter).
    pub state: String,
    /// The number of failed deliveries of an unfinished record.
    pub failures: Option<u32>,
    /// The last error that a worker reported for an unfinished record.
    pub error: Option<String>,
    /// The name of the worker that has leased the record.
    pub worker: Option<String>,
    /// When the record's delay or backoff ends, in ms since 1970.
    pub due_at: Option<i64>,
    /// A dead letter's offset in the dead-letter topic.
    pub dead_letter_offset: Option<u64>,
    /// When a dead letter was written to the dead-letter topic, in ms since 1970.
    pub dead_at: Option<i64>,
    /// The record and its delivery state, as the raw JSON that the server returned.
    pub json: Box<RawValue>,
}

/// Selects dead letters by their offsets in the dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeadLetters {
    /// All current dead letters.
    All,
    /// The dead letters before this offset.
    Before(u64),
    /// The dead letters at these offsets.
    At(Vec<u64>),
}

/// A queue's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePosition {
    pub topic: String,
    pub partition: u32,
    /// The first offset that the queue has not read yet.
    pub next_offset: u64,
    /// The offset ranges below `next_offset` that the queue has read but not finished processing, in ascending order.
    pub open: Vec<OffsetRange>,
}

/// Consecutive offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRange {
    /// The first offset.
    pub start: u64,
    /// The offset after the last offset in the range.
    pub end: u64,
}

/// Where a queue resumes reading after a seek.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueSeek {
    /// Resumes at each partition's earliest record.
    Earliest,
    /// Resumes at the end of each partition.
    Latest,
    /// Resumes at the first record with at least this timestamp, in ms since 1970.
    Timestamp(i64),
    /// Resumes at positions that were saved earlier with [`Client::queue_positions`].
    Positions(Vec<QueuePosition>),
}

impl Client {
    /// Creates a queue and its dead-letter topic. If the queue already exists with these settings, succeeds without a
    /// change. Returns the queue and whether it was created.
    ///
    /// # Errors
    /// Fails with `queue-differs`, `name-in-use`, `topic-not-found`, `validation-failed`. The common request errors
    /// also apply.
    pub async fn ensure_queue(&self, name: &str, settings: &QueueSettings) -> Result<(Queue, bool), Error> {
        let response = self.send(&Call::new(Method::PUT, ["queues", name]).json(&settings.to_request())?).await?;
        Ok((response.json()?, response.status == 201))
    }

    /// Changes the given settings of a queue.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `validation-failed`. The common request errors also apply.
    pub async fn alter_queue(&self, name: &str, change: &QueueSettings) -> Result<Queue, Error> {
        self.send(&Call::new(Method::PATCH, ["queues", name]).json(&change.to_request())?).await?.json()
    }

    /// Lists the queues with their statistics.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_queues(&self) -> Result<Vec<Queue>, Error> {
        self.pages(|| Call::new(Method::GET, ["queues"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Describes a queue.
    ///
    /// # Errors
    /// Fails with `queue-not-found`. The common request errors also apply.
    pub async fn describe_queue(&self, name: &str) -> Result<Queue, Error> {
        self.send(&Call::new(Method::GET, ["queues", name])).await?.json()
    }

    /// Deletes a queue. Its source topics and its dead-letter topic are kept.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`].
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["queues", name])).await.map(drop)
    }

    /// Removes a queue's push endpoint and signing secret.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`].
    pub async fn delete_push(&self, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["queues", name, "push"])).await.map(drop)
    }

    /// Generates and returns a new signing secret for a queue's pushes. Each replaced secret also signs the pushes for
    /// another 24 hours.
    ///
    /// # Errors
    /// Same as [`Client::alter_queue`].
    pub async fn rotate_push_secret(&self, name: &str) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Rotated {
            signing_secret: String,
        }

        let rotated: Rotated = self.send(&Call::new(Method::POST, ["queues", name, "push", "secret"])).await?.json()?;
        Ok(rotated.signing_secret)
    }

    /// Makes the server send a signed test request, without records, to a queue's push endpoint.
    ///
    /// # Errors
    /// Same as [`Client::alter_queue`]. A failure of the endpoint is reported in the result, not as an error.
    pub async fn test_push(&self, name: &str) -> Result<PushAttempt, Error> {
        self.send(&Call::new(Method::POST, ["queues", name, "push", "test"])).await?.json()
    }

    /// Returns unfinished records or dead letters without leasing them.
    ///
    /// # Errors
    /// Same as [`Client::alter_queue`].
    pub async fn peek_queue(&self, name: &str, peek: &Peek) -> Result<PeekPage, Error> {
        #[derive(Deserialize)]
        struct Fields {
            id: String,
            state: String,
            failures: Option<u32>,
            error: Option<String>,
            worker: Option<String>,
            due_at: Option<i64>,
            dead_letter_offset: Option<u64>,
            dead_at: Option<i64>,
        }

        #[derive(Deserialize)]
        struct Next {
            next_offset: Option<u64>,
        }

        let call = Call::new(Method::GET, ["queues", name, "records"])
            .query_if("state", peek.state.as_ref())
            .query_if("key", peek.key.as_ref())
            .query_if("offset", peek.offset)
            .query_if("newest_first", peek.newest_first.then_some(true))
            .query_if("search", peek.search.as_ref())
            .query_if("max_records", peek.max_records)
            .bounded(records_limit(Peek::RECORDS_MAX, PEEK_BYTES));
        let response = self.send(&call).await?;

        let records = read_records(&response, |topic, record, fields, json| {
            let Fields { id, state, failures, error, worker, due_at, dead_letter_offset, dead_at } = fields;
            let json = json.to_owned();
            PeekedRecord {
                topic,
                record,
                id,
                state,
                failures,
                error,
                worker,
                due_at,
                dead_letter_offset,
                dead_at,
                json,
            }
        })?;
        let Next { next_offset } = response.json()?;
        Ok(PeekPage { records, next_offset })
    }

    /// Redrives dead letters, that is, sends them back to the queue for delivery. Returns how many were redriven, not
    /// counting any that had already been redriven or discarded.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `offset-out-of-range`. The common request errors also apply.
    pub async fn redrive(&self, name: &str, letters: &DeadLetters) -> Result<u64, Error> {
        self.choose(name, "redrive", letters).await
    }

    /// Marks dead letters as discarded. The records remain in the dead-letter topic.
    ///
    /// # Errors
    /// Same as [`Client::redrive`].
    pub async fn discard(&self, name: &str, letters: &DeadLetters) -> Result<u64, Error> {
        self.choose(name, "discard", letters).await
    }

    async fn choose(&self, name: &str, choice: &str, letters: &DeadLetters) -> Result<u64, Error> {
        #[derive(Deserialize)]
        struct Chosen {
            count: u64,
        }

        let body = match letters {
            DeadLetters::All => json!({}),
            DeadLetters::Before(offset) => json!({"before_offset": offset}),
            DeadLetters::At(offsets) => json!({"offsets": offsets}),
        };
        let chosen: Chosen =
            self.send(&Call::new(Method::POST, ["queues", name, choice]).json(&body)?).await?.json()?;
        Ok(chosen.count)
    }

    /// Returns a queue's unfinished offsets in its source topics and its dead-letter topic.
    ///
    /// # Errors
    /// Same as [`Client::describe_queue`].
    pub async fn queue_positions(&self, name: &str) -> Result<Vec<QueuePosition>, Error> {
        #[derive(Deserialize)]
        struct Found {
            positions: Vec<QueuePosition>,
        }

        let found: Found = self.send(&Call::new(Method::GET, ["queues", name, "positions"])).await?.json()?;
        Ok(found.positions)
    }

    /// Moves a queue to a new position, and drops the delivery state of its unfinished records. If `topic` is set, only
    /// that topic is affected.
    ///
    /// # Errors
    /// Same as [`Client::redrive`].
    pub async fn seek_queue(&self, name: &str, to: &QueueSeek, topic: Option<&str>) -> Result<(), Error> {
        let mut body = match to {
            QueueSeek::Earliest => json!({"to": "earliest"}),
            QueueSeek::Latest => json!({"to": "latest"}),
            QueueSeek::Timestamp(millis) => json!({"timestamp": millis}),
            QueueSeek::Positions(positions) => json!({"positions": positions}),
        };
        if let Some(topic) = topic {
            body["topic"] = Value::from(topic);
        }
        self.send(&Call::new(Method::POST, ["queues", name, "seek"]).json(&body)?).await.map(drop)
    }
}

//! Queues from outside: their settings, their records, their dead letters and their positions.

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

/// The keys, values and headers of one look, in bytes.
const PEEK_BYTES: usize = 4 << 20;
const PEEK_RECORDS_MAX: usize = 1_000;

/// Which records of a queue to look at.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peek {
    /// `ready`, `blocked`, `delayed`, `leased`, `dead_lettering` or `dead`. Without a key, the default is `ready`.
    pub state: Option<String>,
    /// With the order `key`: only the open records of this key.
    pub key: Option<String>,
    /// For dead letters: the first offset in their topic.
    pub offset: Option<u64>,
    /// The most records; 100 by default.
    pub max_records: Option<usize>,
}

/// An open record or a dead letter.
#[derive(Debug, Clone)]
pub struct PeekedRecord {
    /// Its topic.
    pub topic: String,
    /// The record. A dead letter has the position of its original.
    pub record: Record,
    /// The same in each delivery.
    pub id: String,
    /// As [`Peek::state`].
    pub state: String,
    /// How often an open record has failed.
    pub failures: Option<u32>,
    /// What a worker has said last of an open record.
    pub error: Option<String>,
    /// The name of the worker that has it.
    pub worker: Option<String>,
    /// The end of its delay or backoff, in ms since 1970.
    pub due_at: Option<i64>,
    /// Its offset in the dead-letter topic.
    pub dead_letter_offset: Option<u64>,
    /// All this as the server has written it.
    pub json: Box<RawValue>,
}

/// Some dead letters, by their offsets in the dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeadLetters {
    /// All that are there.
    All,
    /// All before this offset.
    Before(u64),
    /// These.
    At(Vec<u64>),
}

/// Where a queue is in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePosition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// All records from this offset on are unread.
    pub next_offset: u64,
    /// The earlier offsets that are not finished, ascending.
    pub open: Vec<OffsetRange>,
}

/// Consecutive offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetRange {
    /// The first one.
    pub start: u64,
    /// The one after the last.
    pub end: u64,
}

/// Where a queue goes on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueSeek {
    /// At the earliest record.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record with at least this timestamp, in ms since 1970.
    Timestamp(i64),
    /// At positions that [`Client::queue_positions`] has returned.
    Positions(Vec<QueuePosition>),
}

impl Client {
    /// Creates a queue and its dead-letter topic, unless it exists with the given settings. Returns whether it is new.
    ///
    /// # Errors
    /// Problems `queue-differs`, `name-in-use`, `topic-not-found`, `validation-failed`; errors of any call.
    pub async fn ensure_queue(&self, name: &str, settings: &QueueSettings) -> Result<(Queue, bool), Error> {
        let answer = self.send(&Call::new(Method::PUT, ["queues", name]).json(settings)?).await?;
        Ok((answer.json()?, answer.status == 201))
    }

    /// Changes the given settings of a queue.
    ///
    /// # Errors
    /// Problems `queue-not-found`, `validation-failed`; errors of any call.
    pub async fn alter_queue(&self, name: &str, change: &QueueSettings) -> Result<Queue, Error> {
        self.send(&Call::new(Method::PATCH, ["queues", name]).json(change)?).await?.json()
    }

    /// Lists the queues with their figures.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_queues(&self) -> Result<Vec<Queue>, Error> {
        self.pages(|| Call::new(Method::GET, ["queues"]).query("limit", &PAGE_ITEMS)).await
    }

    /// Describes a queue.
    ///
    /// # Errors
    /// A problem `queue-not-found`; errors of any call.
    pub async fn describe_queue(&self, name: &str) -> Result<Queue, Error> {
        self.send(&Call::new(Method::GET, ["queues", name])).await?.json()
    }

    /// Deletes a queue. Its topics stay, also that of its dead letters.
    ///
    /// # Errors
    /// As [`Client::describe_queue`].
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["queues", name])).await.map(drop)
    }

    /// Removes the endpoint and the secret of a queue.
    ///
    /// # Errors
    /// As [`Client::describe_queue`].
    pub async fn delete_push(&self, name: &str) -> Result<(), Error> {
        self.send(&Call::new(Method::DELETE, ["queues", name, "push"])).await.map(drop)
    }

    /// Returns a new secret for the pushes of a queue. The last one signs too for 24 hours.
    ///
    /// # Errors
    /// As [`Client::alter_queue`].
    pub async fn rotate_push_secret(&self, name: &str) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Rotated {
            signing_secret: String,
        }

        let rotated: Rotated = self.send(&Call::new(Method::POST, ["queues", name, "push", "secret"])).await?.json()?;
        Ok(rotated.signing_secret)
    }

    /// Lets the server send a signed request without records to the endpoint of a queue.
    ///
    /// # Errors
    /// As [`Client::alter_queue`]. A failure of the endpoint is in the result.
    pub async fn test_push(&self, name: &str) -> Result<PushAttempt, Error> {
        self.send(&Call::new(Method::POST, ["queues", name, "push", "test"])).await?.json()
    }

    /// Returns open records or dead letters without leasing them.
    ///
    /// # Errors
    /// As [`Client::alter_queue`].
    pub async fn peek_queue(&self, name: &str, peek: &Peek) -> Result<Vec<PeekedRecord>, Error> {
        #[derive(Deserialize)]
        struct Fields {
            id: String,
            state: String,
            failures: Option<u32>,
            error: Option<String>,
            worker: Option<String>,
            due_at: Option<i64>,
            dead_letter_offset: Option<u64>,
        }

        let call = Call::new(Method::GET, ["queues", name, "records"])
            .query_if("state", peek.state.as_ref())
            .query_if("key", peek.key.as_ref())
            .query_if("offset", peek.offset)
            .query_if("max_records", peek.max_records)
            .bounded(records_limit(PEEK_RECORDS_MAX, PEEK_BYTES));
        read_records(&self.send(&call).await?, |topic, record, fields, json| {
            let Fields { id, state, failures, error, worker, due_at, dead_letter_offset } = fields;
            let json = json.to_owned();
            PeekedRecord { topic, record, id, state, failures, error, worker, due_at, dead_letter_offset, json }
        })
    }

    /// Delivers dead letters again. Returns the number of those that were neither redriven nor discarded before.
    ///
    /// # Errors
    /// Problems `queue-not-found`, `offset-out-of-range`; errors of any call.
    pub async fn redrive(&self, name: &str, letters: &DeadLetters) -> Result<u64, Error> {
        self.choose(name, "redrive", letters).await
    }

    /// Gives dead letters up. They stay in their topic.
    ///
    /// # Errors
    /// As [`Client::redrive`].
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

    /// Returns the offsets that a queue has not finished, also in its dead-letter topic.
    ///
    /// # Errors
    /// As [`Client::describe_queue`].
    pub async fn queue_positions(&self, name: &str) -> Result<Vec<QueuePosition>, Error> {
        #[derive(Deserialize)]
        struct Found {
            positions: Vec<QueuePosition>,
        }

        let found: Found = self.send(&Call::new(Method::GET, ["queues", name, "positions"])).await?.json()?;
        Ok(found.positions)
    }

    /// Makes a queue forget its open records, and read from elsewhere on. With a `topic`, only in that.
    ///
    /// # Errors
    /// As [`Client::redrive`].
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

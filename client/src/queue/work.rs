//! Receiving records, and saying what has become of them.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt::Display;
use std::time::Duration;

use reqwest::Method;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::client::Client;
use crate::error::Error;
use crate::fetch::JSON_RECORD_BYTES;
use crate::record::{Record, WireRecord};
use crate::retry;
use crate::transport::call::{Call, HttpResponse, ResponseLimit};

/// The server's default for the keys, values and headers of one receive.
const RECEIVE_BYTES: usize = 1 << 20;
/// The fields of one record or result besides its content, in bytes.
const FIELD_BYTES: usize = 4 << 10;

/// A worker's request for records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receive {
    /// The most records.
    pub max_records: usize,
    /// The time to wait for a record; at most 55 s.
    pub max_wait: Duration,
    /// The length of the lease, in place of the queue's.
    pub lease: Option<Duration>,
    /// With the order `key`: the most records of one key. They have to be settled in their order.
    pub per_key: usize,
    /// The worker's name, which operators see with its records.
    pub worker: String,
    /// Receipts to acknowledge first. This saves a request.
    pub ack: Vec<String>,
}

impl Default for Receive {
    /// One record, within 25 s.
    fn default() -> Self {
        let max_wait = Duration::from_secs(25);
        Self { max_records: 1, max_wait, lease: None, per_key: 1, worker: String::new(), ack: Vec::new() }
    }
}

/// A record under a lease.
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// Its topic.
    pub topic: String,
    /// The record.
    pub record: Record,
    /// The same in each delivery of the record by this queue.
    pub id: String,
    /// What the worker answers with.
    pub receipt: String,
    /// One more than the record's failures.
    pub delivery: u32,
}

/// Records under one lease.
#[derive(Debug, Clone, PartialEq)]
pub struct Received {
    /// The records; none if none was ready in time.
    pub jobs: Vec<Job>,
    /// The length of their lease.
    pub lease: Duration,
    /// One for each receipt of [`Receive::ack`].
    pub outcomes: Vec<Outcome>,
}

/// What a worker says of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AckType {
    /// It is done.
    Ack,
    /// It has failed. It returns, or becomes a dead letter after the queue's `max_deliveries`.
    Nack {
        /// The reason.
        error: String,
        /// The time until its next delivery, in place of the queue's backoff.
        delay: Option<Duration>,
    },
    /// It can never succeed, and becomes a dead letter.
    Reject {
        /// The reason.
        error: String,
    },
    /// It needs more time. Its lease runs from now on.
    Extend,
    /// It was not touched. It returns at once, without a failure.
    Release,
}

impl AckType {
    /// [`AckType::Ack`] for a success, and [`AckType::Nack`] for an error.
    pub fn of<T>(result: Result<T, impl Display>) -> Self {
        result.map_or_else(|error| Self::Nack { error: error.to_string(), delay: None }, |_| Self::Ack)
    }

    /// The list of a request that takes it, and its element.
    fn to_json(&self, receipt: &str) -> (&'static str, Value) {
        match self {
            Self::Ack => ("ack", json!(receipt)),
            Self::Nack { error, delay: None } => ("nack", json!({"receipt": receipt, "error": error})),
            Self::Nack { error, delay: Some(delay) } => {
                ("nack", json!({"receipt": receipt, "error": error, "delay_ms": millis(*delay)}))
            }
            Self::Reject { error } => ("reject", json!({"receipt": receipt, "error": error})),
            Self::Extend => ("extend", json!({"receipt": receipt})),
            Self::Release => ("release", json!(receipt)),
        }
    }
}

/// What a verdict has done. Only [`Outcome::Ok`] has changed something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It has taken effect.
    Ok,
    /// The record has ended, as after a repeated acknowledgement.
    Finished,
    /// The lease has ended, and the record is delivered again.
    LeaseOver,
    /// Another worker has got the record, or it becomes a dead letter.
    LeaseLost,
    /// An earlier record of its key is open.
    OutOfOrder,
    /// An open transaction acknowledges the record.
    InTransaction,
    /// The text is no receipt of this queue.
    InvalidReceipt,
    /// An outcome of a newer server.
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct AckResult {
    receipt: String,
    outcome: Outcome,
}

impl Client {
    /// Leases the next ready records, and waits if there are none. After a temporary error the call is repeated with
    /// the same key, so a lost answer costs no delivery.
    ///
    /// # Errors
    /// Problems `queue-not-found`, `validation-failed`; errors of any call.
    pub async fn receive(&self, queue: &str, request: &Receive) -> Result<Received, Error> {
        read_received(&retry::send(self, &receive_call(queue, request, retry::new_key())?).await?, request)
    }

    /// Gives verdicts on receipts, and returns their outcomes in the same order. The server takes acknowledgements
    /// first. After a temporary error the call is repeated.
    ///
    /// # Errors
    /// As [`Client::receive`].
    pub async fn settle(&self, queue: &str, acks: &[(&str, AckType)]) -> Result<Vec<Outcome>, Error> {
        read_outcomes(&retry::send(self, &settle_call(queue, acks)?).await?, acks)
    }
}

pub(super) fn receive_call(queue: &str, request: &Receive, key: String) -> Result<Call, Error> {
    let Receive { max_records, max_wait, lease, per_key, worker, ack } = request;
    let mut body = json!({
        "max_records": max_records, "max_wait_ms": millis(*max_wait), "per_key": per_key, "worker": worker, "ack": ack,
    });
    if let Some(lease) = lease {
        body["lease_ms"] = millis(*lease).into();
    }

    let limit = records_limit(max_records.saturating_add(ack.len()), RECEIVE_BYTES);
    let mut call = Call::new(Method::POST, ["queues", queue, "receive"]).json(&body)?.bounded(limit);
    call.headers.push(("idempotency-key", key));
    Ok(call)
}

pub(super) fn read_received(answer: &HttpResponse, request: &Receive) -> Result<Received, Error> {
    #[derive(Deserialize)]
    struct Fields {
        id: String,
        receipt: String,
        delivery: u32,
    }
    #[derive(Deserialize)]
    struct Rest {
        lease_ms: u64,
        results: Vec<AckResult>,
    }

    let Rest { lease_ms, results } = answer.json()?;
    if results.len() != request.ack.len() {
        return Err(answer.unexpected("it does not have the outcome of each receipt"));
    }
    let job = |topic, record, Fields { id, receipt, delivery }, _: &_| Job { topic, record, id, receipt, delivery };
    Ok(Received {
        jobs: read_records(answer, job)?,
        lease: Duration::from_millis(lease_ms),
        outcomes: results.into_iter().map(|result| result.outcome).collect(),
    })
}

pub(super) fn settle_call(queue: &str, acks: &[(&str, AckType)]) -> Result<Call, Error> {
    let mut lists = BTreeMap::<_, Vec<_>>::new();
    for (receipt, ack_type) in acks {
        let (list, element) = ack_type.to_json(receipt);
        lists.entry(list).or_default().push(element);
    }
    Call::new(Method::POST, ["queues", queue, "settle"]).json(&lists)
}

pub(super) fn read_outcomes(answer: &HttpResponse, acks: &[(&str, AckType)]) -> Result<Vec<Outcome>, Error> {
    #[derive(Deserialize)]
    struct Settled {
        results: Vec<AckResult>,
    }

    let mut outcomes = HashMap::<_, VecDeque<_>>::new();
    let Settled { results } = answer.json()?;
    if results.len() != acks.len() {
        return Err(answer.unexpected("it does not have the outcome of each receipt"));
    }
    for AckResult { receipt, outcome } in results {
        outcomes.entry(receipt).or_default().push_back(outcome);
    }

    // The server repeats only the start of a long text, which is no receipt.
    let mut outcome = |receipt: &str| outcomes.get_mut(receipt)?.pop_front();
    Ok(acks.iter().map(|(receipt, _)| outcome(receipt).unwrap_or(Outcome::InvalidReceipt)).collect())
}

/// The limit for a response with so many records, whose keys, values and headers have so many bytes.
pub(super) fn records_limit(records: usize, bytes: usize) -> ResponseLimit {
    ResponseLimit::Bytes(records.saturating_mul(FIELD_BYTES).saturating_add(6 * bytes + JSON_RECORD_BYTES))
}

/// Reads the list `records` of an answer. `item` gets each record with its topic, its further fields and its text.
pub(super) fn read_records<F: DeserializeOwned, T>(
    answer: &HttpResponse,
    item: impl Fn(String, Record, F, &RawValue) -> T,
) -> Result<Vec<T>, Error> {
    #[derive(Deserialize)]
    struct Page<'a> {
        #[serde(borrow)]
        records: Vec<&'a RawValue>,
    }

    // A value keeps its bytes only if serde reads it directly, so the further fields take a second pass.
    let one = |json: &RawValue| {
        let mut wire: WireRecord = serde_json::from_str(json.get())?;
        let topic = wire.topic.take().ok_or_else(|| serde_json::Error::missing_field("topic"))?;
        Ok(item(topic, Record::from_wire::<serde_json::Error>(wire)?, serde_json::from_str(json.get())?, json))
    };
    let all = serde_json::from_slice(&answer.body).and_then(|Page { records }| records.into_iter().map(one).collect());
    all.map_err(|error| answer.unexpected(&error.to_string()))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

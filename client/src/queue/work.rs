//! Requests with which a worker receives records from a queue and acknowledges them.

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

/// The server's default limit on the total size of the keys, values and headers in one receive response.
const RECEIVE_BYTES: usize = 1 << 20;
/// The bytes allowed in a response for the JSON metadata of each record or acknowledgement result.
const FIELD_BYTES: usize = 4 << 10;

/// A worker's request for records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receive {
    /// The maximum number of records to return.
    pub max_records: usize,
    /// The time to wait for a record; at most 55 s.
    pub max_wait: Duration,
    /// How long the received records are reserved for this worker. Overrides the queue's `lease_ms`.
    pub lease: Option<Duration>,
    /// The maximum number of records to return per key, if the queue delivers in key order. The worker must acknowledge
    /// a key's records in order.
    pub per_key: usize,
    /// The worker's name, which operators see next to the records that it has leased.
    pub worker: String,
    /// The receipts of records received earlier. This request acknowledges them, so no separate request is needed.
    pub ack: Vec<String>,
}

impl Default for Receive {
    /// Requests one record, and waits up to 25 s for it.
    fn default() -> Self {
        let max_wait = Duration::from_secs(25);
        Self { max_records: 1, max_wait, lease: None, per_key: 1, worker: String::new(), ack: Vec::new() }
    }
}

/// A record that is leased to a worker.
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    pub topic: String,
    pub record: Record,
    /// An id that stays the same each time this queue delivers the record.
    pub id: String,
    /// Identifies this delivery. The worker sends it back to acknowledge the record.
    pub receipt: String,
    /// The delivery attempt: the number of earlier failures plus one.
    pub delivery: u32,
}

/// The records that a worker received from a queue in one request. They are all reserved (leased) for the same period.
#[derive(Debug, Clone, PartialEq)]
pub struct Received {
    /// The leased records; empty if no record became ready within the request's `max_wait`.
    pub jobs: Vec<Job>,
    /// How long the records are reserved for this worker, unless it extends the lease.
    pub lease: Duration,
    /// The result of each acknowledgement that was sent in [`Receive::ack`].
    pub outcomes: Vec<Outcome>,
}

/// The acknowledgement type with which a worker reports on a leased record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AckType {
    /// The record was processed successfully.
    Ack,
    /// Processing failed. The record is redelivered, or becomes a dead letter after the queue's `max_deliveries`.
    Nack {
        /// Why processing failed.
        error: String,
        /// The delay before the next delivery. Overrides the queue's backoff.
        delay: Option<Duration>,
    },
    /// The record can never be processed, and becomes a dead letter.
    Reject {
        /// Why processing failed.
        error: String,
    },
    /// The worker needs more time. Its lease on the record restarts now.
    Extend,
    /// The worker did not process the record. It is available again immediately, and no failure is counted.
    Release,
}

impl AckType {
    /// [`AckType::Ack`] for a success, and [`AckType::Nack`] for an error.
    pub fn of<T>(result: Result<T, impl Display>) -> Self {
        result.map_or_else(|error| Self::Nack { error: error.to_string(), delay: None }, |_| Self::Ack)
    }

    /// Returns the name of the request field that lists this type of acknowledgement, and the entry to add to it.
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

/// The result of an acknowledgement. Any outcome other than [`Outcome::Ok`] means that nothing changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The acknowledgement took effect.
    Ok,
    /// The record was already finished, for example by an earlier acknowledgement.
    Finished,
    /// The worker's lease on the record has ended, and the record will be redelivered.
    LeaseOver,
    /// The record has been delivered to another worker, or is being dead-lettered.
    LeaseLost,
    /// The acknowledgement was rejected because an earlier record with the same key must be finished first.
    OutOfOrder,
    /// The record is already being acknowledged by a transaction that is still open.
    InTransaction,
    /// The receipt is not valid for this queue.
    InvalidReceipt,
    /// An outcome from a newer server that this client does not know.
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct AckResult {
    receipt: String,
    outcome: Outcome,
}

impl Client {
    /// Leases the next ready records, waiting if there are none. Transient errors are retried with the same idempotency
    /// key, so a lost response does not use up a delivery attempt.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `validation-failed`. The common request errors also apply.
    pub async fn receive(&self, queue: &str, request: &Receive) -> Result<Received, Error> {
        read_received(&retry::send(self, &receive_call(queue, request, retry::new_key())?).await?, request)
    }

    /// Sends an acknowledgement for each receipt, and returns the outcomes in the same order. The server applies `Ack`
    /// before the other types. Transient errors are retried.
    ///
    /// # Errors
    /// Same as [`Client::receive`].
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

pub(super) fn read_received(response: &HttpResponse, request: &Receive) -> Result<Received, Error> {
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

    let Rest { lease_ms, results } = response.json()?;
    if results.len() != request.ack.len() {
        return Err(response.unexpected("it does not have the outcome of each acknowledgement that was sent"));
    }
    let job = |topic, record, Fields { id, receipt, delivery }, _: &_| Job { topic, record, id, receipt, delivery };
    Ok(Received {
        jobs: read_records(response, job)?,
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

pub(super) fn read_outcomes(response: &HttpResponse, acks: &[(&str, AckType)]) -> Result<Vec<Outcome>, Error> {
    #[derive(Deserialize)]
    struct Settled {
        results: Vec<AckResult>,
    }

    let mut outcomes = HashMap::<_, VecDeque<_>>::new();
    let Settled { results } = response.json()?;
    if results.len() != acks.len() {
        return Err(response.unexpected("it does not have the outcome of each acknowledgement that was sent"));
    }
    for AckResult { receipt, outcome } in results {
        outcomes.entry(receipt).or_default().push_back(outcome);
    }

    // The server truncates an overlong receipt in its response, so the lookup fails. Such a receipt is invalid anyway.
    let mut outcome = |receipt: &str| outcomes.get_mut(receipt)?.pop_front();
    Ok(acks.iter().map(|(receipt, _)| outcome(receipt).unwrap_or(Outcome::InvalidReceipt)).collect())
}

/// The size limit for a response with up to `records` records, whose keys, values and headers total `bytes`.
pub(super) fn records_limit(records: usize, bytes: usize) -> ResponseLimit {
    ResponseLimit::Bytes(records.saturating_mul(FIELD_BYTES).saturating_add(6 * bytes + JSON_RECORD_BYTES))
}

/// Parses the `records` list of a response. Calls `item` with each record and its topic, extra fields and raw JSON.
pub(super) fn read_records<F: DeserializeOwned, T>(
    answer: &HttpResponse,
    item: impl Fn(String, Record, F, &RawValue) -> T,
) -> Result<Vec<T>, Error> {
    #[derive(Deserialize)]
    struct Page<'a> {
        #[serde(borrow)]
        records: Vec<&'a RawValue>,
    }

    // Parse the extra fields separately, because a value keeps its exact bytes only if serde reads it directly.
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

//! Sends the workloads' requests to nodes. A request is a closure that runs on the node's runtime with its gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_cluster::{
    Error, FetchError, FetchLimits, FetchRequest, Fetched, Gateway, Isolation, NewRecord, NewTopic, OffsetReset,
    ProduceError, StartPosition, StepError,
};
use tidegate_types::{
    BatchBuilder, Encoding, ErrorCode, Limits, NodeId, PartitionIndex, ProducerSequence, RecordSetBuilder, SideEffects,
    StoredBatches, Timestamp, TopicName,
};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::random;
use crate::world::world;

/// How long a client waits for a response. The request may still take effect afterwards.
pub const TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug)]
pub enum Failure {
    /// The node was not running, so the request had no effect.
    Unsent,
    /// No response arrived. The request may have had an effect, or may still have one.
    NoResponse,
    Error(Error),
}

impl Failure {
    pub fn code(&self) -> Option<ErrorCode> {
        if let Self::Error(error) = self { Some(error.code()) } else { None }
    }

    /// Whether the failure leaves open that the request changed something.
    pub fn may_have_effect(&self) -> bool {
        !matches!(self, Self::Unsent) && self.code().is_none_or(|code| code.side_effects() != SideEffects::None)
    }

    /// Whether faults can explain the failure, so that the client should send the same request again.
    pub fn is_transient(&self) -> bool {
        self.code()
            .is_none_or(|code| code.is_retryable() || matches!(code, ErrorCode::CorruptLog | ErrorCode::StorageFailed))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Error(error) => write!(f, "{}: {error}", error.code()),
            other => write!(f, "{other:?}"),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl From<ProduceError> for Failure {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Refused(error) => Self::Error(error),
            other => Self::Error(Error::OnLeader { code: other.code(), detail: other.to_string() }),
        }
    }
}

impl From<FetchError> for Failure {
    fn from(error: FetchError) -> Self {
        Self::Error(error.error)
    }
}

impl From<StepError> for Failure {
    fn from(error: StepError) -> Self {
        Self::Error(error.error)
    }
}

/// Sends a request to a random node. `name` identifies the kind of request in the log.
pub async fn request<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    name: &'static str,
    handler: impl FnOnce(&'static Gateway) -> F,
) -> Result<T, Failure> {
    request_to(world().random_node(), name, handler).await
}

/// Sends a request to one node. After a failure, this pauses briefly, so that callers can retry in a plain loop.
pub async fn request_to<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    node: NodeId,
    name: &'static str,
    handler: impl FnOnce(&'static Gateway) -> F,
) -> Result<T, Failure> {
    let mut result = Err(Failure::Unsent);
    if let Some(gateway) = world().machine(node).gateway() {
        let handle: BoxFuture<'static, _> = Box::pin(handler(gateway));
        let (reply, mut response) = oneshot::channel();
        let task = async move {
            // Both front ends check the node lease before they run a handler.
            let result = match gateway.check_lease().await {
                Ok(()) => handle.await,
                Err(error) => Err(error.into()),
            };
            let _ = reply.send(result);
        };
        let has_response = deliver(node, Box::pin(task)).await;
        result = response.try_recv().ok().filter(|_| has_response).unwrap_or(Err(Failure::NoResponse));
    }

    note_result(node, name, result.as_ref().err().map(Failure::to_string)).await;
    result
}

/// Runs a handler on a node, and returns whether its response reaches the client.
async fn deliver(node: NodeId, handler: BoxFuture<'static, ()>) -> bool {
    let process = world().machine(node).process().expect("the node has a gateway");
    let has_fault = || world().plan.has_client_faults && !world().healed.is_cancelled() && random::one_in(40);
    let delay = has_fault().then(|| random::millis(..1_500));
    let gives_up = delay.is_some() || has_fault();
    let patience = if gives_up { random::millis(..30) } else { TIMEOUT };

    let task = async move {
        if let Some(delay) = delay {
            sleep(delay).await;
        }
        handler.await;
    };
    let mut task = process.requests.spawn_on(task, process.runtime());
    let is_done = matches!(timeout(patience, process.ended.run_until_cancelled(&mut task)).await, Ok(Some(_)));

    // A node drops a handler if it notices that the client has disconnected.
    if !is_done && delay.is_none() && random::one_in(2) {
        task.abort();
    }
    is_done && !gives_up
}

async fn note_result(node: NodeId, name: &'static str, error: Option<String>) {
    let Some(error) = error else {
        world().last_errors.lock().remove(name);
        return;
    };

    debug!("{name} on node {node} failed: {error}");
    world().last_errors.lock().insert(name, format!("node {node}: {error}"));
    sleep(random::millis(20..300)).await;
}

/// Repeats a request on random nodes until it succeeds or fails with an error that is not transient.
pub async fn retry<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    name: &'static str,
    handler: impl Fn(&'static Gateway) -> F,
) -> Result<T, Failure> {
    loop {
        match request(name, &handler).await {
            Err(failure) if failure.is_transient() => {}
            result => return result,
        }
    }
}

/// Creates a topic with the default replication factor, and waits until every node knows it.
pub async fn create_topic(name: &'static str, partitions: u32, config: &[(&str, &str)]) {
    let config = BTreeMap::from_iter(config.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    let create = |gateway: &'static Gateway| {
        let name = TopicName::new(name).unwrap();
        let new = NewTopic { name, partitions: Some(partitions), replication_factor: None, config: config.clone() };
        async move { Ok(gateway.ensure_topic(new).await?) }
    };
    retry("create topic", create).await.unwrap();

    while world().gateways().any(|gateway| gateway.topic(name).is_err()) {
        sleep(Duration::from_millis(10)).await;
    }
}

pub fn new_record<'r>(key: Option<&'r [u8]>, value: Option<&'r [u8]>) -> NewRecord<'r> {
    NewRecord { partition: None, key, encoding: Encoding::Bytes, value, headers: &[], timestamp: None }
}

/// Gets an id for a Kafka producer, and returns the producer's first sequence.
pub async fn init_producer() -> ProducerSequence {
    let identity = retry("init producer", |gateway| async move { Ok(gateway.init_producer().await?) }).await.unwrap();
    ProducerSequence { id: identity.producer_id, epoch: identity.epoch as i16, sequence: 0 }
}

/// Encodes a batch as a Kafka producer would, with one record for each value.
pub fn kafka_batch(producer: ProducerSequence, values: Range<u64>) -> Bytes {
    let limits = Limits::default();
    let now = Timestamp::from_millis(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
    let mut records = RecordSetBuilder::with_capacity(&limits, 0, 0);
    for value in values {
        records.push(now, Encoding::Unknown, None, Some(&value.to_be_bytes()), [].into_iter()).unwrap();
    }

    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&records.finish());
    batch.finish_for(producer).into_bytes()
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: u64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

/// Decodes stored batches, leaving out markers and the records before the offset `start`.
pub fn decode(batches: &Bytes, start: u64) -> Vec<Record> {
    let mut records = Vec::new();
    for batch in StoredBatches::new(batches.clone()).map(Result::unwrap).filter(|batch| !batch.header.is_control()) {
        batch.verify().expect("a client gets no damaged batch");
        for record in batch.records().unwrap().iter().map(Result::unwrap).filter(|it| it.offset.get() >= start) {
            let key = record.key.map(Bytes::copy_from_slice);
            let value = record.value.map(Bytes::copy_from_slice);
            records.push(Record { offset: record.offset.get(), key, value });
        }
    }
    records
}

/// The offset of each key's latest value, unless the key is deleted.
pub fn live_offsets<'r>(records: impl IntoIterator<Item = &'r Record>) -> BTreeSet<u64> {
    let mut latest = BTreeMap::new();
    latest.extend(records.into_iter().map(|record| (&record.key, record)));
    latest.values().filter(|record| record.value.is_some()).map(|record| record.offset).collect()
}

pub fn fetch_limits(max_wait: Duration) -> FetchLimits {
    FetchLimits { max_bytes: random::pick(&[1_000, 20_000, 100_000]), min_bytes: 1, max_wait, max_offsets: None }
}

/// Fetches committed records through a random node.
pub async fn fetch(
    topic: &'static str,
    partition: u32,
    position: StartPosition,
    max_wait: Duration,
) -> Result<Fetched, Failure> {
    let limits = fetch_limits(max_wait);
    let fetch = FetchRequest { position, reset: OffsetReset::Error, limits, isolation: Isolation::Committed };
    request("fetch", |gateway| async move {
        let topic = gateway.topic(topic)?;
        Ok(gateway.fetch(&topic, PartitionIndex::new(partition), fetch).await?)
    })
    .await
}

/// Reads all of a partition's committed records, and waits until the partition has no open transaction.
pub async fn read_all(topic: &'static str, partition: u32) -> Vec<Record> {
    let mut records = Vec::new();
    let mut position = StartPosition::Earliest;
    loop {
        match fetch(topic, partition, position, Duration::from_millis(100)).await {
            Ok(fetched) => {
                records.extend(decode(&fetched.batches, fetched.start.get()));
                position = StartPosition::Offset(fetched.next_offset.get());
                if fetched.is_caught_up(fetched.next_offset) && fetched.last_stable == fetched.high_watermark {
                    return records;
                }
            }
            Err(failure) if failure.code() == Some(ErrorCode::OffsetOutOfRange) => {
                records.clear();
                position = StartPosition::Earliest;
            }
            Err(failure) => assert!(failure.is_transient(), "reading {topic}-{partition}: {failure}"),
        }
    }
}

//! The operations of a queue's workers: receiving records, and settling them with acknowledgements.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_machines::queues::calls::{AcquireRequest, Call, QueueCall, Reply, Settlement, WorkReply};
use tidegate_model::error::{Error, QueueError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::queue::QueueDefinition;
use tidegate_model::queues::{AckType, Attempt, Delivery, End, Outcome, Receipt, shortened};
use tidegate_types::{GroupId, PartitionIndex, ProducerEpoch, TopicId};
use tokio::time::Instant;
use uuid::Uuid;

use super::read::{QueueRecord, Reader};
use super::receipt::Receipts;
use super::settings::{BACKOFF_MS_MAX, LEASE_MS, within};
use super::{HASH_KIND, unexpected};
use crate::coordinator::Recipient;
use crate::expression::Expression;
use crate::forward::Retry;
use crate::gateway::{Gateway, Work};
use crate::limits::{Limit, Permit};
use crate::subscription::fetch_wait::FetchWait;

/// The maximum number of records in one receive, and of acknowledgements in one request.
const RECORDS_MAX: usize = 10_000;
const PER_KEY_MAX: usize = 100;
/// How many times a worker's receive request is retried when all the records chosen for it turn out to be deleted from
/// the log. These retries may run past the request's deadline.
const EMPTY_GRANTS_MAX: usize = 8;
/// The maximum time that one request to the queue's coordinator waits for records. A longer receive sends several
/// requests.
const CALL_WAIT: Duration = Duration::from_secs(20);
/// The maximum long-poll time at the queue's coordinator for a receive request that also acknowledges records. The
/// request is not cancelled at shutdown, so a longer wait would delay the shutdown.
const SETTLING_WAIT: Duration = Duration::from_secs(1);

/// A worker's request for records.
#[derive(Debug, Clone)]
pub struct ReceiveRequest {
    /// The worker's name, for operators.
    pub worker: String,
    /// An idempotency key. A retry with the same key gets the same records while their lease lasts.
    pub key: Option<String>,
    pub max_records: usize,
    /// The maximum number of bytes of keys, values and headers. The first record may exceed it.
    pub max_bytes: usize,
    /// The maximum number of records with the same key in one response.
    pub per_key: usize,
    /// The lease duration; `None` uses the queue's setting.
    pub lease_ms: Option<u32>,
    /// The time to wait for a record.
    pub max_wait: Duration,
    /// If set, only first attempts or only retries are delivered.
    pub only: Option<Attempt>,
    /// If set, only records from these partitions are delivered, plus redelivered dead letters. The topic ids are
    /// values of [`Topic::id`](crate::Topic::id).
    pub partitions: Option<BTreeSet<(TopicId, PartitionIndex)>>,
    /// The memory limit that the records count against; `None` uses the caller's limit for responses.
    pub memory: Option<Limit>,
}

impl ReceiveRequest {
    /// A request for one record, without a wait.
    pub fn new(worker: impl Into<String>) -> Self {
        Self {
            worker: worker.into(),
            key: None,
            max_records: 1,
            max_bytes: 1 << 20,
            per_key: 1,
            lease_ms: None,
            max_wait: Duration::ZERO,
            only: None,
            partitions: None,
            memory: None,
        }
    }

    /// How to give back records that were leased for this request but never sent to the worker. Normally they are
    /// released for redelivery (`Release`). If the request has an idempotency key, they are only reported as `Unsent`,
    /// because a retry of the request may have delivered them.
    const fn release_type(&self) -> AckType {
        if self.key.is_some() { AckType::Unsent } else { AckType::Release }
    }

    /// Validates the request's fields.
    ///
    /// # Errors
    /// [`Error::Invalid`], with a JSON pointer to the invalid field.
    fn check(&self) -> Result<(), Error> {
        within("/max_records", self.max_records, 1..=RECORDS_MAX)?;
        within("/per_key", self.per_key, 1..=PER_KEY_MAX)?;
        self.lease_ms.map_or(Ok(()), |lease_ms| within("/lease_ms", lease_ms, LEASE_MS))
    }
}

/// A worker's acknowledgement of one received record.
#[derive(Debug, Clone)]
pub struct RecordAck<R = String> {
    /// The token that the worker received with the record, which identifies the delivery.
    pub receipt: R,
    /// What to do with the record, such as finish it, retry it or reject it.
    pub ack_type: AckType,
    /// The worker's error message, if processing the record failed.
    pub error: Option<String>,
}

/// A record delivered to a worker. The worker holds the record exclusively until it acknowledges the record or the
/// lease expires.
#[derive(Debug, Clone)]
pub struct Job {
    pub record: QueueRecord,
    /// The token with which the worker acknowledges this delivery.
    pub receipt: String,
    /// The delivery count and the decoded receipt, with which the node itself can acknowledge the record
    /// ([`Gateway::settle_held`]).
    pub delivery: Delivery,
}

/// The result of a receive request.
#[derive(Debug)]
pub struct Received {
    pub queue: Arc<QueueDefinition>,
    /// The leased records. Records with the same key are in order.
    pub jobs: Vec<Job>,
    /// How long the worker has to acknowledge the records before they can be redelivered.
    pub lease_ms: u32,
    /// The outcome of each acknowledgement in the request.
    pub outcomes: Vec<Outcome>,
    /// Counts the records against the caller's memory limit.
    pub memory: Permit,
}

/// The validated receipts of the queue records that a transaction acknowledges.
#[derive(Debug)]
pub(crate) struct PreparedReceipts {
    queue: Arc<QueueDefinition>,
    pub(crate) coordinator: PartitionRef,
    receipts: Vec<Receipt>,
}

impl Gateway {
    /// Applies a worker's acknowledgements of queue records, in order. Each is safe to retry, and their effects are
    /// durable when this returns.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`QueueError::NotFound`], [`Error::LeaderUnavailable`], and write errors.
    pub async fn settle(&self, name: &GroupId, acks: Vec<RecordAck>) -> Result<Vec<Outcome>, Error> {
        let queue = self.queue_to_work(name)?;
        let (settlements, are_valid) = self.read_acks(&queue, acks)?;
        Ok(with_invalid(self.send_acks(&queue, settlements).await?, &are_valid))
    }

    /// Acknowledges queue records like [`Gateway::settle`], but takes the receipts (delivery ids) as structs instead of
    /// strings. Used for webhooks and Kafka share consumers, whose receipts never leave the node.
    ///
    /// # Errors
    /// As [`Gateway::settle`].
    pub async fn settle_held(
        &self,
        queue: &QueueDefinition,
        acks: impl IntoIterator<Item = RecordAck<Receipt>>,
    ) -> Result<Vec<Outcome>, Error> {
        self.queue_to_work(&queue.name)?;
        let settlements = Vec::from_iter(acks.into_iter().map(settlement));
        let mut outcomes = Vec::new();
        for part in settlements.chunks(RECORDS_MAX) {
            outcomes.extend(self.send_acks(queue, part.to_vec()).await?);
        }
        Ok(outcomes)
    }

    /// Returns records to the queue that were leased but never sent to a worker. Needs no permission, and does not wait
    /// for the coordinator's response.
    pub fn give_back(&self, queue: &QueueDefinition, receipts: impl IntoIterator<Item = Receipt>) {
        self.notify_acks(queue, receipts, AckType::Release);
    }

    fn notify_acks(&self, queue: &QueueDefinition, receipts: impl IntoIterator<Item = Receipt>, ack_type: AckType) {
        let settlements = Vec::from_iter(receipts.into_iter().map(|receipt| ack_of(receipt, ack_type)));
        if let Some(at) = self.coordinator_of_queue(queue).ok().filter(|_| !settlements.is_empty()) {
            let call = Call::Queue { id: queue.id, call: Box::new(QueueCall::Work { settlements, acquire: None }) };
            self.broker.queues().notify(&at, call, Recipient::AnyLeader);
        }
    }

    /// Returns a guard that gives the leased records back to the queue if the response that contains them is never sent
    /// to the worker.
    pub fn unsent(&self, received: &Received, request: &ReceiveRequest) -> Unsent<'_> {
        let receipts = received.jobs.iter().map(|job| job.delivery.receipt).collect();
        Unsent { gateway: self, queue: Arc::clone(&received.queue), receipts, ack_type: request.release_type() }
    }

    /// Applies acknowledgements, then waits for records and leases them. If no wait is needed, both happen in one
    /// write. The lease is durable when this returns.
    ///
    /// # Errors
    /// As [`Gateway::settle`], or the error from reading the first record. The acknowledgements may have been applied.
    pub async fn receive(
        &self,
        name: &GroupId,
        request: &ReceiveRequest,
        acks: Vec<RecordAck>,
    ) -> Result<Received, Error> {
        let queue = self.queue_to_work(name)?;
        let (settlements, are_valid) = self.read_acks(&queue, acks)?;
        let received = self.settle_and_receive(queue, request, settlements).await?;
        Ok(Received { outcomes: with_invalid(received.outcomes, &are_valid), ..received })
    }

    /// Acknowledges and leases queue records like [`Gateway::receive`], but takes the receipts (delivery ids) as
    /// structs instead of strings. Used for clients such as Kafka share consumers, whose receipts never leave the node.
    ///
    /// # Errors
    /// As [`Gateway::receive`].
    pub async fn receive_held(
        &self,
        queue: &QueueDefinition,
        request: &ReceiveRequest,
        mut acks: Vec<RecordAck<Receipt>>,
    ) -> Result<Received, Error> {
        let current = Some(self.queue_to_work(&queue.name)?).filter(|current| current.id == queue.id);
        let current = current.ok_or_else(|| QueueError::NotFound(queue.name.clone()))?;

        let last = acks.split_off(acks.len().saturating_sub(RECORDS_MAX));
        let earlier = self.settle_held(queue, acks).await?;
        let received = self.settle_and_receive(current, request, last.into_iter().map(settlement).collect()).await?;
        Ok(Received { outcomes: [earlier, received.outcomes].concat(), ..received })
    }

    async fn settle_and_receive(
        &self,
        queue: Arc<QueueDefinition>,
        request: &ReceiveRequest,
        mut settlements: Vec<Settlement>,
    ) -> Result<Received, Error> {
        request.check()?;
        let mut acquire = self.acquire_request(&queue, request)?;
        let deadline = Instant::now() + request.max_wait;

        let memory = request.memory.as_ref().unwrap_or(self.response_memory()).empty_permit();
        let mut received =
            Received { queue, jobs: Vec::new(), lease_ms: acquire.lease_ms, outcomes: Vec::new(), memory };
        let mut retry = Retry::new();
        let mut empty_grants = 0;
        loop {
            let most = if settlements.is_empty() { CALL_WAIT } else { SETTLING_WAIT };
            acquire.wait = deadline.saturating_duration_since(Instant::now()).min(most);
            let work_reply = self.wait_for_grant(&received.queue, std::mem::take(&mut settlements), &acquire).await?;
            received.outcomes.extend(&work_reply.outcomes);

            let is_granted = !work_reply.grant.is_empty();
            if is_granted && request.key.is_none() {
                // A release can arrive late, so the next attempt must not get this lease.
                acquire.request = Uuid::new_v4().as_u128();
            }
            match Box::pin(self.deliver(&mut received, &work_reply, request)).await {
                Err(Error::LeaderUnavailable) if retry.again(self.broker.leaders()).await => continue,
                delivered => delivered?,
            }
            // If records were granted but none is delivered, all of them have been deleted.
            empty_grants += usize::from(is_granted);
            let is_over = (!is_granted || empty_grants >= EMPTY_GRANTS_MAX) && Instant::now() >= deadline;
            if !received.jobs.is_empty() || self.is_draining() || is_over || work_reply.is_ended {
                return Ok(received);
            }
        }
    }

    /// Builds the request to the coordinator. The request always has an id, so that this node can retry it after a
    /// failover.
    fn acquire_request(&self, queue: &QueueDefinition, request: &ReceiveRequest) -> Result<AcquireRequest, Error> {
        let secret = self.secret()?;
        let caller = self.caller().to_string();
        let own_key = request.key.as_deref().map(|key| self.own_key(key));
        let half = |key: &str, part: &[u8]| {
            secret.derive_id(HASH_KIND, &[part, caller.as_bytes(), request.worker.as_bytes(), key.as_bytes()])
        };
        let hash =
            |key: &str| Uuid::from_u64_pair(half(key, b"high").cast_unsigned(), half(key, b"low").cast_unsigned());
        Ok(AcquireRequest {
            credential: self.credential(),
            holder: shortened(&request.worker),
            request: own_key.as_deref().map_or_else(Uuid::new_v4, hash).as_u128(),
            max_records: request.max_records,
            per_key: request.per_key,
            lease_ms: request.lease_ms.unwrap_or(queue.settings.lease_ms),
            only: request.only,
            partitions: request.partitions.clone(),
            wait: Duration::ZERO,
        })
    }

    async fn wait_for_grant(
        &self,
        queue: &QueueDefinition,
        settlements: Vec<Settlement>,
        acquire: &AcquireRequest,
    ) -> Result<WorkReply, Error> {
        let may_give_up = settlements.is_empty();
        let _waiting = (!acquire.wait.is_zero()).then(FetchWait::begin);
        let reply = tokio::select! {
            biased;
            reply = self.call_queue(queue, QueueCall::Work { settlements, acquire: Some(acquire.clone()) }) => reply?,
            () = self.until_draining(), if may_give_up => return Ok(WorkReply::default()),
            () = self.until_lease_expires(), if may_give_up => return Err(Error::NodeLeaseExpired),
        };
        if let Reply::Work(work_reply) = reply { Ok(work_reply) } else { Err(unexpected()) }
    }

    /// Reads the records that the coordinator has leased to a worker, and adds them to the response. Records that were
    /// deleted from the log are marked as finished.
    ///
    /// Stops at the first record that cannot be read or does not fit. That record and all later ones go back to the
    /// queue, so that records with the same key stay in order.
    ///
    /// # Errors
    /// Fails only if no record can be delivered.
    async fn deliver(
        &self,
        received: &mut Received,
        work_reply: &WorkReply,
        request: &ReceiveRequest,
    ) -> Result<(), Error> {
        let queue = Arc::clone(&received.queue);
        let mut unsent = self.unsent(received, request);
        unsent.receipts.extend(work_reply.grant.iter().map(|delivery| delivery.receipt));
        // The caller may have lost its permissions during the wait.
        self.queue_to_work(&queue.name)?;
        self.authorize_sources(&queue, &work_reply.sources)?;

        let receipts = Receipts { secret: self.secret()?, queue: queue.id };
        let mut reader = Reader::new(self, &queue, &work_reply.sources);
        let mut filter = None;
        let mut settlements = Vec::new();
        let mut rest = work_reply.grant.as_slice();
        let mut failure = None;
        while let Some((&delivery, later)) = rest.split_first().filter(|_| failure.is_none()) {
            let Delivery { receipt, .. } = delivery;
            match reader.get(receipt.address).await {
                Ok(Ok(record)) => {
                    if let Some(reason) = self.why_foreign(&record, &mut filter).await? {
                        let error = Some(shortened(reason));
                        settlements.push(Settlement { error, ..ack_of(receipt, AckType::Reject) });
                        rest = later;
                        continue;
                    }

                    let bytes = record.record.get().content_bytes();
                    if !received.jobs.is_empty() && received.memory.amount() + bytes > request.max_bytes {
                        break;
                    }
                    failure = received.memory.grow(bytes).err();
                    received.jobs.extend(failure.is_none().then(|| Job {
                        record,
                        receipt: receipts.encode(receipt),
                        delivery,
                    }));
                }
                Ok(Err(End::Compacted)) => settlements.push(ack_of(receipt, AckType::Compacted)),
                Ok(Err(_)) => settlements.push(ack_of(receipt, AckType::Lost)),
                Err(error) => failure = Some(error),
            }
            rest = if failure.is_none() { later } else { rest };
        }

        // No attempt can have delivered the records beyond `max_bytes`, so they are simply released.
        let release_type = if failure.is_some() { request.release_type() } else { AckType::Release };
        // A damaged record counts as a failed delivery, so that it does not block the others forever.
        let failure = failure.filter(|_| received.jobs.is_empty());
        if let Some((error, first)) = failure.as_ref().filter(|error| error.is_damage()).zip(rest.first()) {
            let failed = ack_of(first.receipt, AckType::Nack { delay_ms: None });
            settlements.push(Settlement { error: Some(shortened(&error.to_string())), ..failed });
        }
        settlements.extend(rest.iter().map(|delivery| ack_of(delivery.receipt, release_type)));
        let settled = self.send_acks(&queue, settlements).await;

        unsent.keep();
        // If releasing the records failed, they return when their lease expires.
        failure.or(settled.err().filter(|_| received.jobs.is_empty())).map_or(Ok(()), Err)
    }

    /// Checks a record against the read filter in the caller's token, and returns the reason if the caller may not read
    /// the record. The queue's own filter is not enough, because redriven dead letters bypass it, and because the queue
    /// may have read the record before its filter was changed. `compiled` keeps the filter for the next record.
    async fn why_foreign(
        &self,
        record: &QueueRecord,
        compiled: &mut Option<Arc<Expression>>,
    ) -> Result<Option<&'static str>, Error> {
        let Some(source) = self.read_filter() else { return Ok(None) };

        let QueueRecord { partition: at, record, .. } = record.clone();
        let known = compiled.take();
        let evaluate = move || {
            let filter = known.or_else(|| Expression::compile(&source).ok().map(Arc::new));
            (filter.as_ref().map(|filter| filter.evaluate(at.partition, &record.get())), filter)
        };
        let (result, filter) = Box::pin(self.compute(Work::Heavy, evaluate)).await?;
        *compiled = filter;

        Ok(match result {
            Some(Ok(Some(true))) => None,
            Some(Err(_)) => Some("the filter of the worker's token is too expensive to evaluate for this record"),
            _ => Some("the filter of the worker's token does not match this record"),
        })
    }

    async fn send_acks(&self, queue: &QueueDefinition, settlements: Vec<Settlement>) -> Result<Vec<Outcome>, Error> {
        if settlements.is_empty() {
            return Ok(Vec::new());
        }
        match Box::pin(self.call_queue(queue, QueueCall::Work { settlements, acquire: None })).await? {
            Reply::Work(work_reply) => Ok(work_reply.outcomes),
            _ => Err(unexpected()),
        }
    }

    /// Returns the acknowledgements with valid receipts, and a validity flag for each of the given acknowledgements.
    fn read_acks(&self, queue: &QueueDefinition, acks: Vec<RecordAck>) -> Result<(Vec<Settlement>, Vec<bool>), Error> {
        within("", acks.len(), 0..=RECORDS_MAX)?;
        let receipts = Receipts { secret: self.secret()?, queue: queue.id };
        let mut settlements = Vec::with_capacity(acks.len());
        let mut are_valid = Vec::with_capacity(acks.len());
        for RecordAck { receipt, ack_type, error } in acks {
            match ack_type {
                AckType::Nack { delay_ms: Some(ms) } => within("/delay_ms", ms, 0..=BACKOFF_MS_MAX.into())?,
                AckType::Extend { lease_ms: Some(ms) } => within("/lease_ms", ms, LEASE_MS)?,
                _ => {}
            }
            let receipt = receipts.decode(&receipt);
            are_valid.push(receipt.is_some());
            settlements.extend(receipt.map(|receipt| settlement(RecordAck { receipt, ack_type, error })));
        }
        Ok((settlements, are_valid))
    }

    /// Checks permissions and decodes the receipts of the queue records that a transaction acknowledges.
    pub(crate) fn prepare_receipts(&self, name: &GroupId, texts: &[String]) -> Result<PreparedReceipts, Error> {
        let queue = self.queue_to_work(name)?;
        within("/queue/ack", texts.len(), 1..=RECORDS_MAX)?;
        let codec = Receipts { secret: self.secret()?, queue: queue.id };
        let receipts = Option::from_iter(texts.iter().map(|text| codec.decode(text)));
        let receipts = receipts.ok_or(QueueError::InvalidReceipt)?;
        Ok(PreparedReceipts { coordinator: self.coordinator_of_queue(&queue)?, queue, receipts })
    }

    /// Locks the queue records that a transaction acknowledges, and returns when the lock is durable. This has no
    /// timeout of its own, so the caller must apply one.
    pub(crate) async fn write_receipts(
        &self,
        PreparedReceipts { queue, receipts, .. }: PreparedReceipts,
        producer: ProducerEpoch,
        number: u32,
    ) -> Result<(), Error> {
        self.call_queue(&queue, QueueCall::Lock { producer, number, receipts }).await.map(drop)
    }
}

/// A guard that releases leased records when dropped, for example if the response fails or the client disconnects.
#[derive(Debug)]
#[must_use]
pub struct Unsent<'g> {
    gateway: &'g Gateway,
    queue: Arc<QueueDefinition>,
    receipts: Vec<Receipt>,
    ack_type: AckType,
}

impl Unsent<'_> {
    /// Disarms the guard, so that the records stay leased.
    pub fn keep(mut self) {
        self.receipts.clear();
    }
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        self.gateway.notify_acks(&self.queue, self.receipts.drain(..), self.ack_type);
    }
}

fn ack_of(receipt: Receipt, ack_type: AckType) -> Settlement {
    Settlement { receipt, ack_type, error: None }
}

fn settlement(RecordAck { receipt, ack_type, error }: RecordAck<Receipt>) -> Settlement {
    Settlement { receipt, ack_type, error: error.as_deref().map(shortened) }
}

/// Returns one outcome per acknowledgement in the request, by inserting an outcome for each invalid receipt.
fn with_invalid(outcomes: Vec<Outcome>, are_valid: &[bool]) -> Vec<Outcome> {
    let mut outcomes = outcomes.into_iter();
    let outcome = |is_valid: &bool| is_valid.then(|| outcomes.next()).flatten().unwrap_or(Outcome::InvalidReceipt);
    are_valid.iter().map(outcome).collect()
}

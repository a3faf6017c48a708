//! Producers, workers and an operator of one queue. Checks that a job has one worker at a time, is delivered neither
//! early nor after it has finished or was cancelled, keeps its place in its key's order, and has exactly one outcome.

mod ledger;
mod operator;

use std::cell::{Cell, RefCell};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::future::join_all;
use tidegate_cluster::{
    Gateway, NewRecord, ProduceOptions, QueueChange, ReceiveRequest, RecordAck, RequestIdentity, TransactionOptions,
};
use tidegate_model::queues::{AckType, End, OnExpiry, Order, Totals};
use tidegate_types::record::{Header, schedule};
use tidegate_types::{Encoding, ErrorCode, GroupId, PartitionIndex, TopicName};
use tokio::time::sleep;
use tracing::debug;

use self::ledger::{Delivered, Job, Ledger};
use crate::client::{self, Failure, new_record, retry};
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

const TOPIC: &str = "jobs";
const DEAD_LETTERS: &str = "jobs-dead";
const RESULTS: &str = "jobs-results";
const WRITE_TIMEOUT: Duration = Duration::from_secs(4);

/// A job's record. Its value is the job's id, which is negated if the queue's filter excludes the job.
#[derive(Clone)]
struct NewJob {
    key: Option<String>,
    value: String,
    headers: Vec<(&'static str, String)>,
}

struct Clients {
    has_filter: bool,
    has_transactions: bool,
    keys_per_partition: u64,
    is_drained: Cell<bool>,
    ledger: RefCell<Ledger>,
}

fn queue_name() -> GroupId {
    GroupId::new("workers").unwrap()
}

fn id_of(value: Option<&[u8]>) -> Option<usize> {
    str::from_utf8(value?).ok()?.trim_start_matches('-').parse().ok()
}

fn draw_settings() -> QueueChange {
    QueueChange {
        topics: Some([TopicName::new(TOPIC).unwrap()].into()),
        filter: one_in(3).then(|| "value >= 0".to_owned()),
        order: Some(pick(&[Order::None, Order::Key, Order::Key, Order::Priority])),
        lease_ms: Some(pick(&[500, 2_000, 5_000, 8_000])),
        max_deliveries: Some(pick(&[None, None, Some(1), Some(3)])),
        backoff_first_ms: Some(pick(&[0, 200])),
        backoff_max_ms: Some(1_000),
        on_expiry: Some(pick(&[OnExpiry::Count, OnExpiry::DeadLetter])),
        dead_letter_topic: Some((!one_in(4)).then(|| TopicName::new(DEAD_LETTERS).unwrap())),
        ..QueueChange::default()
    }
}

pub async fn run() {
    let partitions = pick(&[1, 2, 3]);
    let config = pick(&[&[][..], &[("retention.ms", "2000"), ("segment.ms", "1500")]]);
    tokio::join!(client::create_topic(TOPIC, partitions, config), client::create_topic(RESULTS, 1, &[]));

    let change = draw_settings();
    let create = |gateway: &'static Gateway| {
        let change = change.clone();
        async move { Ok(gateway.ensure_queue(&queue_name(), &change).await?.queue) }
    };
    let settings = &retry("create queue", create).await.unwrap().settings;
    tracing::info!("{TOPIC} has {partitions} partitions, {config:?} and a queue with {settings:?}");
    while world().gateways().any(|gateway| gateway.queue(&queue_name()).is_err()) {
        sleep(Duration::from_millis(10)).await;
    }

    let clients = Clients {
        has_filter: settings.filter.is_some(),
        has_transactions: one_in(2),
        keys_per_partition: pick(&[3, 10]),
        is_drained: Cell::new(false),
        ledger: RefCell::new(Ledger::new(settings.clone())),
    };
    let produce_and_drain = async {
        let producers = join_all((0..partitions).map(|index| clients.produce(index, partitions)));
        tokio::join!(producers, pause_and_resume(), operator::run(&clients.ledger));
        let totals = until_drained().await;
        clients.is_drained.set(true);
        totals
    };
    let (totals, _) = tokio::join!(produce_and_drain, join_all((0..5).map(|worker| clients.work(worker))));
    debug!("queue: the totals are {totals:?}");

    let dead_letters = if settings.dead_letter_topic.is_some() { Some(read_ids(DEAD_LETTERS).await) } else { None };
    let results = read_ids(RESULTS).await;
    clients.ledger.borrow().verify(&totals, dead_letters.as_deref(), &results);
}

impl Clients {
    async fn produce(&self, partition: u32, partitions: u32) {
        let mut is_last = false;
        while !is_last {
            sleep(random::millis(..700 * u64::from(partitions))).await;
            is_last = !world().is_running();

            let first_id = self.ledger.borrow().jobs.len();
            let jobs = Vec::from_iter((0..random::number(1..4)).map(|_| self.draw_job(partition)));
            let key = random::number(..);
            let offset = retry("produce jobs", |gateway| append(gateway, partition, key, jobs.clone())).await.unwrap();
            debug!("queue: {} jobs from {} on are at {TOPIC}-{partition}@{offset}", jobs.len(), jobs[0].value);
            for (job, offset) in self.ledger.borrow_mut().jobs[first_id..][..jobs.len()].iter_mut().zip(offset..) {
                job.position = Some((partition, offset));
            }
        }
    }

    fn draw_job(&self, partition: u32) -> NewJob {
        let jobs = &mut self.ledger.borrow_mut().jobs;
        let id = jobs.len();
        let key = (!one_in(5)).then(|| format!("{partition}-{}", random::number(..self.keys_per_partition)));
        let is_filtered_out = self.has_filter && id > 0 && one_in(4);
        let due = one_in(6).then(|| os::now() + random::millis(..4_000));
        let expires = one_in(6).then(|| due.unwrap_or(os::now()) + random::millis(1..3_000));
        jobs.push(Job { key: key.clone(), is_filtered_out, due, expires, ..Job::default() });

        let timestamp = |time: Duration| (UNIX_EPOCH.elapsed().unwrap() + time - os::now()).as_millis().to_string();
        let mut headers = vec![(schedule::PRIORITY, random::number(..10).to_string())];
        headers.extend(due.map(|time| (schedule::DELIVER_AT, timestamp(time))));
        headers.extend(expires.map(|time| (schedule::EXPIRES_AT, timestamp(time))));
        NewJob { key, value: if is_filtered_out { format!("-{id}") } else { id.to_string() }, headers }
    }

    async fn work(&self, worker: u32) {
        while !self.is_drained.get() {
            let request = ReceiveRequest {
                key: (!one_in(4)).then(|| random::number(..).to_string()),
                max_records: pick(&[1, 3, 20]),
                max_bytes: pick(&[50, 10_000, 10_000]),
                per_key: pick(&[1, 4]),
                max_wait: Duration::from_millis(pick(&[0, 1_000, 2_000])),
                ..ReceiveRequest::new(format!("worker-{worker}"))
            };
            let first_sent = os::now();
            let (batch, sent) = retry_timed("receive", |gateway| receive(gateway, request.clone())).await;
            if !batch.is_empty() {
                self.ledger.borrow_mut().received(&batch, first_sent, sent);
                self.process(&batch).await;
            }
            idle(random::millis(..300)).await;
        }
    }

    async fn process(&self, batch: &[Delivered]) {
        // Holding a lease for seconds lets it span a failover, and sometimes lets it expire.
        let lease_duration = self.ledger.borrow().lease_duration();
        while world().is_running() && one_in(5) {
            idle(lease_duration * random::number(20..130) as u32 / 100).await;
            if one_in(2) {
                self.settle(batch, AckType::Extend { lease_ms: None }).await;
            }
        }

        // The operator's request to make a job due would redrive its dead letter, and the ledger allows one outcome.
        let may_reject = batch.iter().all(|it| !self.ledger.borrow().jobs[it.id].may_be_made_due);
        let ack_type = match random::number(..20) {
            0..4 if self.has_transactions => return self.commit(batch).await,
            _ if !world().is_running() => AckType::Ack,
            4 => return debug!("queue: the worker with lease {} goes silent", batch[0].lease),
            5 => AckType::Release,
            6 | 7 if may_reject => AckType::Reject,
            8..11 => AckType::Nack { delay_ms: pick(&[None, Some(0), Some(1_500)]) },
            _ => AckType::Ack,
        };
        self.ledger.borrow_mut().give_up(batch[0].lease, ack_type);
        self.settle(batch, ack_type).await;
    }

    async fn settle(&self, batch: &[Delivered], ack_type: AckType) {
        let settle = |gateway: &'static Gateway| {
            let acks =
                batch.iter().map(|it| RecordAck { receipt: it.receipt.clone(), ack_type, error: None }).collect();
            async move { Ok(gateway.settle(&queue_name(), acks).await?) }
        };
        let (outcomes, sent) = retry_timed("settle", settle).await;
        self.ledger.borrow_mut().settled(batch[0].lease, ack_type, &outcomes, sent);
    }

    /// Acknowledges the jobs and writes their results in one transaction.
    async fn commit(&self, batch: &[Delivered]) {
        let lease = batch[0].lease;
        self.ledger.borrow_mut().give_up(lease, AckType::Ack);
        loop {
            let Err(failure) = retry("commit jobs", |gateway| execute(gateway, batch.to_vec())).await else { break };
            match failure.code() {
                Some(ErrorCode::TransactionConflict | ErrorCode::TransactionAborted) => {
                    debug!("queue: retrying the transaction of lease {lease} after {failure}");
                }
                Some(ErrorCode::LeaseOver | ErrorCode::LeaseLost) if !self.ledger.borrow().is_unexpired(lease) => {
                    return debug!("queue: lease {lease} ended before its transaction");
                }
                Some(ErrorCode::LeaseLost) if self.ledger.borrow().may_have_cancelled(lease) => {
                    return debug!("queue: a job of lease {lease} was cancelled before its transaction");
                }
                _ => panic!("the transaction of lease {lease} failed with {failure}"),
            }
        }

        debug!("queue: the transaction of lease {lease} is committed");
        let mut ledger = self.ledger.borrow_mut();
        for delivered in batch {
            ledger.confirm(delivered.id, lease, End::Acknowledged);
            ledger.jobs[delivered.id].is_committed = true;
        }
    }
}

/// Sleeps until the duration has passed or the workload has to finish.
async fn idle(duration: Duration) {
    world().finishing.run_until_cancelled(sleep(duration)).await;
}

/// Retries a request that must succeed. Returns the response, and when the successful attempt was sent.
async fn retry_timed<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
    name: &'static str,
    handler: impl Fn(&'static Gateway) -> F,
) -> (T, Duration) {
    loop {
        let sent = os::now();
        match client::request(name, &handler).await {
            Ok(response) => return (response, sent),
            Err(failure) => assert!(failure.is_transient(), "{name} failed with {failure}"),
        }
    }
}

async fn pause_and_resume() {
    let pauses = one_in(2);
    while pauses && world().is_running() {
        idle(random::millis(..20_000)).await;
        set_paused(true).await;
        idle(random::millis(..5_000)).await;
        set_paused(false).await;
    }
}

async fn set_paused(is_paused: bool) {
    let alter = |gateway: &'static Gateway| async move {
        let change = QueueChange { is_paused: Some(is_paused), ..QueueChange::default() };
        Ok(gateway.alter_queue(&queue_name(), &change).await?)
    };
    retry("pause or resume queue", alter).await.unwrap();
    debug!("queue: is_paused is now {is_paused}");
}

/// Waits until the queue has finished all records, and returns its totals.
async fn until_drained() -> Totals {
    loop {
        let describe =
            |gateway: &'static Gateway| async move { Ok(gateway.describe_queue(&queue_name()).await?.stats) };
        let stats = retry("describe queue", describe).await.unwrap();
        if stats.counts.open() == 0 && stats.unread == 0 {
            world().last_errors.lock().remove("drain queue");
            return stats.totals;
        }
        world().last_errors.lock().insert("drain queue", format!("{stats:?}"));
        sleep(Duration::from_millis(400)).await;
    }
}

/// Reads the job ids in a topic, skipping the queue's reports of lost records.
async fn read_ids(topic: &'static str) -> Vec<usize> {
    client::read_all(topic, 0).await.iter().filter_map(|record| id_of(record.value.as_deref())).collect()
}

async fn append(gateway: &Gateway, partition: u32, key: u64, jobs: Vec<NewJob>) -> Result<u64, Failure> {
    let identity = RequestIdentity::Key(key.to_string());
    let partition = Some(PartitionIndex::new(partition));
    let options = ProduceOptions { identity, partition, timeout: Some(WRITE_TIMEOUT), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(TOPIC)?, options)?;
    for NewJob { key, value, headers } in &jobs {
        let headers =
            Vec::from_iter(headers.iter().map(|(name, value)| Header { name, value: Some(value.as_bytes()) }));
        let record = new_record(key.as_deref().map(str::as_bytes), Some(value.as_bytes()));
        produce.push(&NewRecord { encoding: Encoding::Json, headers: &headers, ..record })?;
    }

    let mut response = produce.submit()?.wait(WRITE_TIMEOUT).await?;
    Ok(response.partitions.remove(0).receipt.expect("a write with acks=all has offsets").base_offset.get())
}

async fn receive(gateway: &Gateway, request: ReceiveRequest) -> Result<Vec<Delivered>, Failure> {
    let received = gateway.receive(&queue_name(), &request, Vec::new()).await?;
    let batch = received.jobs.into_iter().map(|job| Delivered {
        id: id_of(job.record.record.get().value).expect("a job's value is its id"),
        lease: job.delivery.receipt.lease,
        number: job.delivery.number,
        receipt: job.receipt,
    });
    Ok(batch.collect())
}

async fn execute(gateway: &Gateway, batch: Vec<Delivered>) -> Result<(), Failure> {
    let options = ProduceOptions { partition: Some(PartitionIndex::new(0)), ..ProduceOptions::default() };
    let mut produce = gateway.produce(&*gateway.topic(RESULTS)?, options)?;
    for delivered in &batch {
        produce.push(&new_record(None, Some(delivered.id.to_string().as_bytes())))?;
    }

    let mut step = gateway.transaction_step()?;
    step.add_part(produce)?;
    step.set_receipts(queue_name(), batch.iter().map(|it| it.receipt.clone()).collect());
    let options = TransactionOptions { timeout: Some(WRITE_TIMEOUT), name: None };
    gateway.execute(options, Some(&batch[0].receipt), step).await?;
    Ok(())
}

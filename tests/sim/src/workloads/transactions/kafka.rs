//! Transactional Kafka producers, with and without KIP-890. A transaction may also commit its own number as a group's
//! offset, so that the committed offset shows which transaction was the last to commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tidegate_cluster::gateway::SentBatch;
use tidegate_cluster::{
    Acks, AppendReceipt, ClientConnection, DuplicateStatus, Error, Gateway, KafkaMember, KafkaOffset, KafkaProducer,
    TransactionError,
};
use tidegate_model::security::Resource;
use tidegate_types::{
    BatchBuilder, Encoding, ErrorCode, GroupId, Limits, NodeId, Outcome, PartitionIndex, ProducerEpoch,
    ProducerSequence, RecordSetBuilder, Timestamp, TopicName, TopicPartition, TransactionalId,
};
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::ledger::{Batch, Ledger};
use crate::client::{Failure, request_to, retry};
use crate::faults::FaultKind;
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

const TOPIC: &str = "kafka-transactions";
const NO_MEMBER: KafkaMember = KafkaMember { member_id: String::new(), instance_id: None, generation: -1 };

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    TransactionCoordinator,
    GroupCoordinator,
    Leader(u32),
}

#[derive(Clone, Copy)]
struct Connection {
    node: NodeId,
    /// Identifies the node's process, because a connection does not survive a restart.
    gateway: &'static Gateway,
    accepted: ClientConnection,
}

struct Producer<'l> {
    ledger: &'l Ledger,
    /// The transactional id, which is also the name of the group.
    name: &'static str,
    client: KafkaProducer,
    timeout: Duration,
    connections: BTreeMap<Target, Connection>,
    sequences: BTreeMap<u32, i32>,
    /// When a request to each target last failed in such a way that it may still take effect.
    unsettled: BTreeMap<Target, Duration>,
    epoch_since: Duration,
    /// The transactions that have sent an offset.
    with_offsets: Vec<usize>,
}

pub async fn run() {
    let ledger = Ledger::create(TOPIC).await;
    let new = |name| Producer {
        ledger: &ledger,
        name,
        client: KafkaProducer {
            producer: ProducerEpoch { id: -1, epoch: -1 },
            name: TransactionalId::new(name).unwrap(),
            keeps_epoch: one_in(2),
        },
        timeout: Duration::from_secs(pick(&[2, 6, 20])),
        connections: BTreeMap::new(),
        sequences: BTreeMap::new(),
        unsettled: BTreeMap::new(),
        epoch_since: Duration::ZERO,
        with_offsets: Vec::new(),
    };

    let producers = ["producer-a", "producer-b", "producer-c"].map(|name| new(name).run());
    tokio::join!(join_all(producers), ledger.read_while(|| world().is_running()));
    ledger.verify().await;
}

fn partition(index: u32) -> TopicPartition {
    TopicPartition { topic: TopicName::new(TOPIC).unwrap(), partition: PartitionIndex::new(index) }
}

/// Whether the failure says that the producer's epoch or transaction has ended.
fn is_fenced(failure: &Failure) -> bool {
    use ErrorCode::{ProducerFenced, TransactionAborted, TransactionNotFound};
    matches!(failure.code(), Some(ProducerFenced | TransactionAborted | TransactionNotFound))
}

impl Producer<'_> {
    async fn run(mut self) {
        self.init(None).await;
        loop {
            let is_last = !world().is_running();
            let start = os::now();
            let transaction = self.ledger.begin();
            debug!("transaction {transaction} begins as {:?}", self.client);

            if let Err(failure) = self.transact(transaction).await {
                // A late InitProducerId fences its own client, and a late AddPartitionsToTxn starts the timeout early.
                let is_explained = os::now() - start > self.timeout.mul_f64(0.9)
                    || self.unsettled.contains_key(&Target::TransactionCoordinator)
                    || world().plan.has(FaultKind::ClockJump);
                assert!(is_fenced(&failure) && is_explained, "{}: transaction {transaction} got {failure}", self.name);
                debug!("{}: transaction {transaction} has timed out or was fenced", self.name);
                self.init(Some(self.client.producer)).await;
            }

            if is_last || one_in(2) {
                self.check_offset().await;
            }
            if is_last && self.ledger.is_committed(transaction) {
                return;
            }
            sleep(random::millis(..pick(&[1, 800]))).await;
        }
    }

    async fn transact(&mut self, transaction: usize) -> Result<(), Failure> {
        for _ in 0..pick(&[1, 2, 3]) {
            self.produce(transaction).await?;
            sleep(random::millis(..pick(&[1, 50, 600]))).await;
        }
        if one_in(2) {
            self.send_offset(transaction).await?;
        }

        if one_in(15) {
            self.restart(transaction).await;
            return Ok(());
        }
        if one_in(40) {
            debug!("{} stalls, so that transaction {transaction} may time out", self.name);
            world().finishing.run_until_cancelled(sleep(random::millis(1_500..3_000))).await;
        }

        let outcome = if one_in(4) { Outcome::Abort } else { Outcome::Commit };
        if outcome == Outcome::Commit {
            self.ledger.allow_commit(transaction);
        }
        self.end(transaction, outcome).await?;

        // Within one epoch, a late offset or a late batch of an aborted transaction could join the next transaction.
        let may_leak = |target| match target {
            Target::TransactionCoordinator => false,
            Target::GroupCoordinator => true,
            Target::Leader(_) => outcome == Outcome::Abort,
        };
        if self.unsettled.iter().any(|(target, at)| *at > self.epoch_since && may_leak(*target)) {
            debug!("{} bumps its epoch after a write with an unknown outcome", self.name);
            self.init(Some(self.client.producer)).await;
        }
        Ok(())
    }

    /// Starts a new instance of the producer, and checks that the old instance cannot commit its open transaction.
    async fn restart(&mut self, transaction: usize) {
        debug!("{}: a new instance fences transaction {transaction}", self.name);
        let old = self.client.producer;
        let sequences = self.sequences.clone();
        self.init(None).await;

        let new = std::mem::replace(&mut self.client.producer, old);
        self.sequences = sequences;
        let results = [self.produce(transaction).await, self.end(transaction, Outcome::Commit).await];
        for failure in results.into_iter().filter_map(Result::err) {
            assert!(is_fenced(&failure), "{}: a fenced instance got {failure}", self.name);
        }
        self.continue_as(new);
    }

    fn continue_as(&mut self, producer: ProducerEpoch) {
        if std::mem::replace(&mut self.client.producer, producer) != producer {
            self.sequences.clear();
            self.epoch_since = os::now();
        }
    }

    async fn init(&mut self, mut presented: Option<ProducerEpoch>) {
        let timeout = self.timeout;
        let old = self.client.producer;
        loop {
            let init = self.send(Target::TransactionCoordinator, "InitProducerId", |to, client| async move {
                Ok(to.gateway.init_transactions(&client.name, timeout, presented).await?)
            });
            match init.await {
                Ok(new) => {
                    assert!(new.id != old.id || new.epoch > old.epoch, "{}: {new:?} follows {old:?}", self.name);
                    return self.continue_as(new);
                }
                Err(failure) => assert!(is_fenced(&failure) && presented.take().is_some(), "{}: {failure}", self.name),
            }
        }
    }

    /// Adds a partition or a group to the transaction. With KIP-890, the first write does so instead.
    async fn add(&mut self, index: Option<u32>, group: Option<&'static str>) -> Result<(), Failure> {
        if !self.client.keeps_epoch {
            return Ok(());
        }
        self.send(Target::TransactionCoordinator, "AddPartitionsToTxn", |to, client| async move {
            let group = group.map(|name| GroupId::new(name).unwrap());
            Ok(to.gateway.add_to_transaction(&client, index.map(partition).as_slice(), group, to.accepted).await?)
        })
        .await
    }

    async fn produce(&mut self, transaction: usize) -> Result<(), Failure> {
        let batch = self.ledger.draw_batch(transaction);
        let index = batch.partition;
        self.add(Some(index), None).await?;

        let sequence = self.sequences.entry(index).or_default();
        let bytes = encode(&batch, self.client.producer.with_sequence(*sequence));
        *sequence += batch.ids.len() as i32;

        let produce = |to: Connection, client| append(to.gateway, client, index, bytes.clone());
        let receipt = self.send(Target::Leader(index), "Produce", produce).await?;
        assert_ne!(receipt.origin, DuplicateStatus::Forgotten, "{TOPIC}-{index} forgot a producer's latest batch");
        self.ledger.acknowledge(&batch, receipt.base_offset.get());
        Ok(())
    }

    async fn send_offset(&mut self, transaction: usize) -> Result<(), Failure> {
        let name = self.name;
        self.add(None, Some(name)).await?;

        self.with_offsets.push(transaction);
        self.send(Target::GroupCoordinator, "TxnOffsetCommit", |to, client| async move {
            let group = GroupId::new(name).unwrap();
            let offset = KafkaOffset { offset: transaction as i64, leader_epoch: None, metadata: String::new() };
            let offsets = [(partition(0), offset)].into();
            let rejected = to.gateway.commit_kafka_offsets(&group, NO_MEMBER, Some(&client), offsets).await?;
            rejected.into_values().next().map_or(Ok(()), |error| Err(error.into()))
        })
        .await
    }

    async fn end(&mut self, transaction: usize, outcome: Outcome) -> Result<(), Failure> {
        let end = self.send(Target::TransactionCoordinator, "EndTxn", |to, client| async move {
            Ok(to.gateway.end_transaction(&client, outcome, to.accepted).await?)
        });
        let next = end.await?;
        self.ledger.settle(transaction, outcome);

        // Before KIP-890, the response has no epoch.
        if !self.client.keeps_epoch {
            assert_ne!(next, self.client.producer, "{}: EndTxn has not bumped the epoch", self.name);
            self.continue_as(next);
        }
        Ok(())
    }

    /// Fetches the stable offset. Its transaction is committed, and all later ones that sent an offset are aborted.
    async fn check_offset(&mut self) {
        let name = self.name;
        let fetch = self.send(Target::GroupCoordinator, "OffsetFetch", |to, _| async move {
            let group = GroupId::new(name).unwrap();
            let mut all = to.gateway.fetch_kafka_offsets(&group, NO_MEMBER, Some(vec![partition(0)])).await?;
            let fetched = all.remove(&partition(0)).expect("the response has the requested partition")?;
            if fetched.is_pending { Err(Error::from(TransactionError::Conflict).into()) } else { Ok(fetched.committed) }
        });
        let last = fetch.await.unwrap().map(|committed| committed.offset as usize);
        debug!("{name}: the committed offset is {last:?}");

        if let Some(last) = last {
            self.ledger.settle(last, Outcome::Commit);
        }
        for later in self.with_offsets.iter().filter(|transaction| Some(**transaction) > last) {
            self.ledger.settle(*later, Outcome::Abort);
        }
    }

    /// Repeats a request until it succeeds or fails with an error that is not transient.
    async fn send<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        &mut self,
        target: Target,
        name: &'static str,
        handler: impl Fn(Connection, KafkaProducer) -> F,
    ) -> Result<T, Failure> {
        let mut is_retry = false;
        loop {
            let connection = self.connect(target, is_retry).await;
            let failure = match request_to(connection.node, name, |_| handler(connection, self.client.clone())).await {
                Err(failure) if failure.is_transient() => failure,
                result => return result,
            };

            is_retry = true;
            if failure.may_have_effect() {
                self.unsettled.insert(target, os::now());
            }
            match failure {
                Failure::Error(Error::Transaction(TransactionError::OldConnection)) => {
                    debug!("{}: the node closes a connection that is older than the transaction", self.name);
                    self.connections.remove(&target);
                }
                Failure::Unsent | Failure::NoResponse => _ = self.connections.remove(&target),
                Failure::Error(_) => {}
            }
        }
    }

    /// Returns an open connection. The client keeps using a node until a request fails, even if the target has moved.
    async fn connect(&mut self, target: Target, is_retry: bool) -> Connection {
        if is_retry {
            let node = self.locate(target).await;
            self.connections.retain(|to, connection| *to != target || connection.node == node);
        }

        loop {
            if let Some(known) = self.connections.get(&target)
                && world().machine(known.node).gateway().is_some_and(|gateway| std::ptr::eq(gateway, known.gateway))
            {
                return *known;
            }

            let node = self.locate(target).await;
            let accept = |gateway| async move {
                let accepted = ClientConnection { number: random::number(..), accepted_at: Instant::now() };
                Ok(Connection { node, gateway, accepted })
            };
            if let Ok(connection) = request_to(node, "ApiVersions", accept).await {
                self.connections.insert(target, connection);
            }
        }
    }

    async fn locate(&self, target: Target) -> NodeId {
        let name = self.name;
        let find = |gateway: &'static Gateway| async move {
            let node = match target {
                Target::TransactionCoordinator => gateway.find_coordinator(Resource::transactional_id(name)).await?,
                Target::GroupCoordinator => gateway.find_coordinator(Resource::group(name)).await?,
                Target::Leader(index) => gateway.topic(TOPIC)?.partition(PartitionIndex::new(index)).unwrap().leader,
            };
            Ok(node.ok_or(Error::LeaderUnavailable)?)
        };
        retry("find a leader", find).await.unwrap()
    }
}

fn encode(batch: &Batch, producer: ProducerSequence) -> Bytes {
    let now = Timestamp::from_millis(std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64);
    let limits = Limits::default();
    let mut records = RecordSetBuilder::with_capacity(&limits, batch.ids.len(), 0);
    for key in batch.ids.clone().map(usize::to_be_bytes) {
        records.push(now, Encoding::Unknown, Some(&key), Some(&key), std::iter::empty()).unwrap();
    }

    let mut builder = BatchBuilder::with_capacity(0);
    builder.push(&records.finish());
    builder.finish_transactional(producer).into_bytes()
}

async fn append(gateway: &Gateway, client: KafkaProducer, index: u32, bytes: Bytes) -> Result<AppendReceipt, Failure> {
    let guard = Some(gateway.verification_guards(&client, &[partition(index)]).await?.remove(0)?);
    let sent = SentBatch { topic: gateway.writable_topic(TOPIC)?, partition: PartitionIndex::new(index), bytes, guard };
    let mut queued = gateway.produce_in_order(vec![sent], &Arc::default(), Acks::All, Duration::from_secs(4)).await;
    Ok(queued.remove(0)?.wait().await?)
}

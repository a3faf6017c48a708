//! Tests in-process brokers on simulated disks with injected faults.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use tidegate_model::metadata::image::ClusterSecret;
use tidegate_storage::io::{Crash, Failure, FaultPlan, Faulty, Io, Operation};
use tidegate_types::batch::StoredBatches;
use tidegate_types::time::SystemClock;
use tidegate_types::{ClusterId, ErrorCode, Limits, NodeId, Offset, PartitionIndex, TopicName, TopicPartition};
use uuid::Uuid;

use super::*;
use crate::limits::{Limit, LimitKind};
use crate::node::config::*;
use crate::peer::NoPeers;
use crate::subscription::{FetchLimits, Fetched, OffsetQuery, OffsetReset, StartPosition};
use crate::{
    Acks, AppendReceipt, BrokerConfig, EnsureOutcome, FetchRequest, Gateway, NewTopic, Principal, ProduceError,
    TopicChange,
};
use produce::{Sent, text};
use quorum::{Member, SharedMetadata};

mod compact;
mod coordinator;
mod durability;
mod health;
mod journal;
mod keys;
mod losses;
mod markers;
mod peer;
mod produce;
mod queues;
mod quorum;
mod ranges;
mod retention;
mod subscription;
mod topics;
mod trim;

const LONG: Duration = Duration::from_secs(60);

/// Waits for something that has to happen.
async fn until<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, future).await.unwrap_or_else(|_| panic!("waited in vain until {what}"))
}

/// The clocks of the machine. A test can set them forward.
#[derive(Debug, Default)]
struct TestClock {
    system: SystemClock,
    /// Added to both clocks.
    passed_ms: AtomicU64,
    /// Added to the wall clock.
    jumped_ms: AtomicU64,
}

impl TestClock {
    fn pass(&self, ms: u64) {
        self.passed_ms.fetch_add(ms, Ordering::SeqCst);
    }

    fn jump(&self, ms: u64) {
        self.jumped_ms.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn wall(&self) -> Timestamp {
        let ahead = self.passed_ms.load(Ordering::SeqCst) + self.jumped_ms.load(Ordering::SeqCst);
        Timestamp::from_millis(self.system.wall().millis() + ahead.cast_signed())
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_millis(self.passed_ms.load(Ordering::SeqCst))
    }
}

fn config() -> BrokerConfig {
    BrokerConfig {
        super_users: Vec::new(),
        auto_creates_topics: false,
        node_id: NodeId::new(1),
        limits: Limits::default(),
        cluster_config: std::collections::BTreeMap::new(),
        client_address: "127.0.0.1:1".to_owned(),
        kafka_address: None,
        peer_address: None,
        roles: crate::Roles::BOTH,
        rack: None,
        disk_threads: 2,
        // Never fires during a test, because some tests count disk operations.
        checkpoint_interval: Duration::from_secs(3_600),
        recovery_threads: 2,
        // Never fires during a test, because tests run retention and compaction themselves.
        retention_check_interval: Duration::from_secs(3_600),
        compaction_backoff: Duration::from_secs(3_600),
        compaction_memory: 1 << 20,
        compaction_bytes_per_second: u64::MAX,
        scan_bytes_per_second: 0,
        scan_pause: Duration::ZERO,
        producer_expiration: PRODUCER_EXPIRATION,
        // Never fires during a test, because fault tests inspect the failed partitions.
        repair_backoff: Duration::from_secs(36_000),
        journal_bytes: 0,
        idempotency_memory: IDEMPOTENCY_MEMORY,
        key_index_memory: crate::KEY_INDEX_MEMORY,
    }
}

impl Broker {
    fn request_memory(&self) -> &Limit {
        self.limits().of(LimitKind::Requests)
    }
}

/// A broker with its metadata in memory and its logs on a disk with planned faults.
struct Node {
    clock: Arc<TestClock>,
    broker: Broker,
    gateway: Gateway,
    disk: Faulty,
    metadata: Arc<SharedMetadata>,
}

impl Node {
    async fn start(disk: Faulty) -> Self {
        Self::start_on(disk, SharedMetadata::new(), Limits::default()).await
    }

    async fn start_on(disk: Faulty, metadata: Arc<SharedMetadata>, limits: Limits) -> Self {
        Self::start_as(disk, metadata, |config| config.limits = limits).await
    }

    /// Starts with a changed configuration.
    async fn start_as(disk: Faulty, metadata: Arc<SharedMetadata>, change: impl FnOnce(&mut BrokerConfig)) -> Self {
        Self::start_by(Arc::default(), disk, metadata, change).await
    }

    /// Starts with the clocks of an earlier node.
    async fn start_by(
        clock: Arc<TestClock>,
        disk: Faulty,
        metadata: Arc<SharedMetadata>,
        change: impl FnOnce(&mut BrokerConfig),
    ) -> Self {
        let mut parts = Self::parts(&clock, &disk, &metadata);
        change(&mut parts.config);
        let broker = Broker::start(parts).await.unwrap();
        let gateway = Gateway::new(&broker, Principal::ANONYMOUS);
        Self { clock, broker, gateway, disk, metadata }
    }

    fn parts(clock: &Arc<TestClock>, disk: &Faulty, metadata: &Arc<SharedMetadata>) -> BrokerParts {
        let io: Arc<dyn Io> = Arc::new(disk.clone());
        let node_id = NodeId::new(1);
        let store = Store::open(io, Path::new("/data"), node_id, Uuid::from_u128(1)).unwrap();
        BrokerParts {
            config: config(),
            store: Arc::new(store),
            quorum: Member::start(metadata),
            controller: None,
            peers: Arc::new(NoPeers),
            clock: Arc::clone(clock) as Arc<dyn Clock>,
        }
    }

    /// Cuts the power of the logs' disk and starts again.
    async fn crash(self, crash: Crash) -> Self {
        let disk = self.disk.after_crash(crash);
        self.disk.set_plan(FaultPlan { cut_at: Some(0), ..FaultPlan::default() });
        self.broker.stop().await;
        Self::start_by(self.clock, disk, self.metadata, |_| {}).await
    }

    async fn topic(&self, name: &str, config: &[(&str, &str)]) -> Arc<Topic> {
        let config: BTreeMap<_, _> = config.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let new = NewTopic { name: TopicName::new(name).unwrap(), partitions: None, replication_factor: None, config };
        self.gateway.create_topic(new).await.unwrap()
    }

    /// Starts a produce of records with these values.
    fn send(&self, topic: &Topic, values: &[&str], acks: Acks) -> Result<Sent, ProduceError> {
        let records: Vec<_> = values.iter().map(|value| text(value)).collect();
        self.append(topic, PartitionIndex::new(0), &records, acks)
    }

    async fn produce(&self, topic: &Topic, values: &[&str]) -> Result<AppendReceipt, ProduceError> {
        self.send(topic, values, Acks::All)?.wait(LONG).await
    }

    async fn fetch(
        &self,
        topic: &Arc<Topic>,
        position: StartPosition,
        max_wait: Duration,
    ) -> Result<(Vec<String>, Fetched), Error> {
        let limits = FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait, max_offsets: None };
        let request =
            FetchRequest { isolation: crate::Isolation::Committed, position, reset: OffsetReset::Error, limits };
        let fetched = self.gateway.fetch(topic, PartitionIndex::new(0), request).await?;
        Ok((values(&fetched), fetched))
    }

    async fn read_all(&self, topic: &Arc<Topic>) -> Vec<String> {
        let mut all = Vec::new();
        let mut position = StartPosition::Earliest;
        loop {
            let (values, fetched) = self.fetch(topic, position, Duration::ZERO).await.unwrap();
            if fetched.batches.is_empty() {
                return all;
            }
            all.extend(values);
            position = StartPosition::Offset(fetched.next_offset.get());
        }
    }

    async fn stop(self) {
        self.broker.stop().await;
    }
}

fn values(fetched: &Fetched) -> Vec<String> {
    let mut values = Vec::new();
    for batch in StoredBatches::new(fetched.batches.clone()).map(Result::unwrap).filter(|it| !it.header.is_control()) {
        for record in &batch.records().unwrap() {
            let record = record.unwrap();
            if record.offset >= fetched.start {
                values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            }
        }
    }
    values
}

/// Acknowledged records survive a power cut at their offsets, and so do the topic and the cluster's id.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_survive_a_power_cut() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let mut expected = Vec::new();
    for n in 0..20 {
        let value = n.to_string();
        let appended = node.produce(&topic, &[&value, "x"]).await.unwrap();
        assert_eq!((appended.base_offset.get(), appended.last_offset.get()), (2 * n, 2 * n + 1));
        expected.extend([value, "x".to_owned()]);
    }
    let before = node.broker.metadata().image;
    let node = node.crash(Crash::LoseAll).await;
    assert_eq!(node.read_all(&topic).await, expected);
    let after = node.broker.metadata().image;
    assert_eq!((after.cluster_id, after.topic("t").map(|t| t.id)), (before.cluster_id, Some(topic.id)));
    assert_eq!(node.produce(&topic, &["next"]).await.unwrap().base_offset.get(), 40);
    node.stop().await;
}

/// Appends that arrive during a sync share the next batch and the next sync.
#[tokio::test(flavor = "multi_thread")]
async fn appends_that_wait_share_a_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(2), ..FaultPlan::default() });
    let before = node.disk.syncs();
    let node = Arc::new(node);
    let clients: Vec<_> = (0..64)
        .map(|_| {
            let node = Arc::clone(&node);
            let topic = Arc::clone(&topic);
            tokio::spawn(async move {
                for _ in 0..20 {
                    node.produce(&topic, &["v"]).await.unwrap();
                }
            })
        })
        .collect();
    for client in clients {
        client.await.unwrap();
    }
    let syncs = node.disk.syncs() - before;
    assert!(syncs * 4 <= 64 * 20, "{syncs} syncs for {} appends", 64 * 20);
    let (_, fetched) = node.fetch(&topic, StartPosition::Earliest, Duration::ZERO).await.unwrap();
    let sizes: Vec<_> = StoredBatches::new(fetched.batches).map(|batch| batch.unwrap().header.record_count).collect();
    assert!(sizes.len() * 8 <= 64 * 20, "records a batch: {sizes:?}");
}

/// If the disk is too slow, appends above the limit are refused at once and not written. All others are written.
/// The runtime has one thread, so that no append is acknowledged before the last one is sent.
#[tokio::test]
async fn a_slow_disk_refuses_the_excess_and_keeps_the_rest() {
    let limits = Limits { partition_in_flight_requests: 100, ..Limits::default() };
    let node = Node::start_on(Faulty::new(), SharedMetadata::new(), limits).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(100), ..FaultPlan::default() });
    let tickets: Vec<_> = (0..1_000).map(|n| node.send(&topic, &[&n.to_string()], Acks::All)).collect();
    let refused = tickets
        .iter()
        .filter(|ticket| ticket.as_ref().is_err_and(|error| error.code() == ErrorCode::Overloaded))
        .count();
    assert_eq!(refused, 900);
    let mut kept = Vec::new();
    for (n, ticket) in tickets.into_iter().enumerate() {
        if let Ok(ticket) = ticket {
            kept.push((ticket.wait(LONG).await.unwrap().base_offset.get(), n.to_string()));
        }
    }
    let node = node.crash(Crash::LoseAll).await;
    let read = node
        .read_all(&topic)
        .await
        .into_iter()
        .enumerate()
        .map(|(offset, value)| (offset as u64, value))
        .collect::<Vec<_>>();
    assert_eq!(read, kept);
    node.produce(&topic, &["and on"]).await.unwrap();
    node.stop().await;
}

/// A fetch that waits for records returns when a record is readable, not before.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_is_answered_by_the_append() {
    let node = Arc::new(Node::start(Faulty::new()).await);
    let topic = node.topic("t", &[]).await;
    let waiting = {
        let node = Arc::clone(&node);
        let topic = Arc::clone(&topic);
        tokio::spawn(async move { node.fetch(&topic, StartPosition::Offset(0), LONG).await })
    };
    node.produce(&topic, &["a"]).await.unwrap();
    let (values, fetched) = waiting.await.unwrap().unwrap();
    assert_eq!(
        (values, fetched.next_offset, fetched.high_watermark),
        (vec!["a".to_owned()], Offset::new(1).unwrap(), Offset::new(1).unwrap())
    );
    let (values, _) = node.fetch(&topic, StartPosition::Offset(1), Duration::from_millis(1)).await.unwrap();
    assert!(values.is_empty(), "at the high watermark an empty answer, no error");
    let beyond = node.fetch(&topic, StartPosition::Offset(2), LONG).await.unwrap_err();
    assert_eq!(beyond.code(), ErrorCode::OffsetOutOfRange);
}

/// Each kind of start position finds its record.
#[tokio::test(flavor = "multi_thread")]
async fn positions_find_their_records() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    for value in ["a", "b", "c"] {
        node.produce(&topic, &[value]).await.unwrap();
    }
    for (position, expected) in [
        (StartPosition::Earliest, "abc"),
        (StartPosition::Offset(1), "bc"),
        (StartPosition::Tail(1), "c"),
        (StartPosition::Tail(99), "abc"),
        (StartPosition::Timestamp(0), "abc"),
        (StartPosition::Timestamp(i64::MAX), ""),
        (StartPosition::Latest, ""),
    ] {
        let (values, _) = node.fetch(&topic, position, Duration::ZERO).await.unwrap();
        assert_eq!(values.concat(), expected, "{position:?}");
    }
    let offsets = node.gateway.offsets(&topic, PartitionIndex::new(0), Some(OffsetQuery::MaxTimestamp)).await.unwrap();
    assert_eq!((offsets.earliest.get(), offsets.latest.get()), (0, 3));
    assert!(offsets.answer.unwrap().1.is_some());
    let missing = node.gateway.offsets(&topic, PartitionIndex::new(1), None).await.unwrap_err();
    assert_eq!(missing.code(), ErrorCode::PartitionNotFound);
    node.stop().await;
}

/// A node that stops ends waiting fetches at once, finishes the admitted appends, and refuses later ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_answers_all_calls() {
    let node = Arc::new(Node::start(Faulty::new()).await);
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { sync_delay: Duration::from_millis(50), ..FaultPlan::default() });
    let fetching = {
        let node = Arc::clone(&node);
        let topic = Arc::clone(&topic);
        tokio::spawn(async move { node.fetch(&topic, StartPosition::Latest, LONG).await })
    };
    let tickets: Vec<_> = (0..10).map(|_| node.send(&topic, &["v"], Acks::All).unwrap()).collect();
    node.broker.stop().await;
    for ticket in tickets {
        ticket.wait(Duration::ZERO).await.unwrap();
    }
    fetching.await.unwrap().unwrap();
    assert_eq!(node.send(&topic, &["late"], Acks::All).unwrap_err().code(), ErrorCode::Draining);
}

/// After a failed sync only records that were acknowledged before are readable. The append that the sync concerned gets
/// an unknown outcome, not a refusal.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_stops_the_partition_and_not_its_readers() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.produce(&topic, &["kept"]).await.unwrap();
    node.disk.set_plan(FaultPlan {
        fail_at: Some((node.disk.steps() + 1, std::io::ErrorKind::Other)),
        ..FaultPlan::default()
    });
    for (value, code) in [("lost", ErrorCode::WriteTimeout), ("later", ErrorCode::StorageFailed)] {
        assert_eq!(node.produce(&topic, &[value]).await.unwrap_err().code(), code);
    }
    assert_eq!(node.read_all(&topic).await, ["kept"]);
    node.stop().await;
}

/// If the disk is full, appends are refused until it has space again.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_refused_until_there_is_room() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.disk.set_plan(FaultPlan { capacity: Some(0), ..FaultPlan::default() });
    assert_eq!(node.produce(&topic, &["no"]).await.unwrap_err().code(), ErrorCode::StorageFull);
    node.disk.set_plan(FaultPlan::default());
    assert_eq!(node.produce(&topic, &["yes"]).await.unwrap().base_offset, Offset::ZERO);
    assert_eq!(node.read_all(&topic).await, ["yes"]);
    node.stop().await;
}

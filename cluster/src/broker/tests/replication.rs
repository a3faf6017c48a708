//! Two brokers with shared metadata and a transport in memory. Leadership moves between them while clients write.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_types::producer_id::NAMED_IDS;
use tidegate_types::{Encoding, LeaderEpoch, ProducerStamp, RecordSetBuilder};

use super::*;
use crate::append::{Payload, PendingAppend};
use crate::metadata::image::MetadataImage;
use crate::metadata::quorum::{QuorumError, QuorumMembership, QuorumMetrics, QuorumRole};
use crate::metadata::state::MetadataState;
use crate::partition::{Partition, RoleChange};
use crate::peer::{CallFailure, PeerAddress, Transport, Unreachable};

const NODES: [NodeId; 2] = [NodeId::new(1), NodeId::new(2)];
const PARTITIONS: u32 = 2;
const WRITERS: usize = 4;
/// The fewest changes of the leader in one run, and the fewest records that each writer appends meanwhile.
const MOVES: u32 = 30;
const RECORDS: u64 = 10;

/// Random numbers that a seed determines.
#[derive(Debug)]
struct Random(Mutex<u64>);

impl Random {
    fn below(&self, end: u64) -> u64 {
        let mut state = self.0.lock().unwrap();
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) % end
    }

    /// Waits for up to `ms` milliseconds, often not at all.
    async fn pause(&self, ms: u64) {
        let micros = self.below(ms * 1_000);
        if !micros.is_multiple_of(3) {
            tokio::time::sleep(Duration::from_micros(micros)).await;
        }
    }
}

/// The metadata of the cluster. Each broker sees a change when the test publishes it there.
#[derive(Debug)]
struct SharedMetadata {
    state: Mutex<(u64, MetadataState)>,
    published: [watch::Sender<VersionedImage>; 2],
}

impl SharedMetadata {
    fn new() -> Arc<Self> {
        let shared = Self {
            state: Mutex::default(),
            published: [watch::channel(VersionedImage::default()).0, watch::channel(VersionedImage::default()).0],
        };
        let _ = shared.apply(Command::InitCluster {
            cluster_id: ClusterId::new(Uuid::from_u128(3)),
            secret: ClusterSecret::new([1; 32]),
            version: 2,
        });
        Arc::new(shared)
    }

    fn apply(&self, mut command: Command) -> CommandResult {
        if let Command::RegisterNode { peer_address, .. } = &mut command {
            *peer_address = Some("in memory".to_owned());
        }
        let mut state = self.state.lock().unwrap();
        state.0 += 1;
        let index = state.0;
        let result = state.1.apply(index, &command).outcome;
        drop(state);
        (0..2).for_each(|node| self.publish(node));
        result
    }

    fn publish(&self, node: usize) {
        let state = self.state.lock().unwrap();
        self.published[node].send_replace(VersionedImage { version: state.0, image: Arc::clone(state.1.image()) });
    }

    /// Makes a node the leader of a partition, in a new epoch. No broker sees that yet.
    fn move_leadership(&self, partition: PartitionIndex, to: NodeId) {
        let mut state = self.state.lock().unwrap();
        let mut image = MetadataImage::clone(state.1.image());
        let topic = Arc::make_mut(image.topics.values_mut().next().unwrap());
        let partition = &mut topic.partitions[partition.get() as usize];
        partition.leader = Some(to);
        partition.leader_epoch = LeaderEpoch::new(partition.leader_epoch.get() + 1);
        state.0 += 1;
        state.1 = MetadataState::from_snapshot(&MetadataState::snapshot_of(&image)).unwrap();
    }
}

#[derive(Debug)]
struct Member {
    node: usize,
    shared: Arc<SharedMetadata>,
}

impl MetadataQuorum for Member {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<CommandResult, QuorumError>> {
        Box::pin(std::future::ready(Ok(self.shared.apply(command))))
    }

    fn barrier(&self) -> BoxFuture<'_, Result<u64, QuorumError>> {
        Box::pin(std::future::ready(Ok(self.shared.state.lock().unwrap().0)))
    }

    fn watch(&self) -> watch::Receiver<VersionedImage> {
        self.shared.published[self.node].subscribe()
    }

    fn image_at_start(&self) -> Arc<MetadataImage> {
        Arc::default()
    }

    fn membership(&self) -> QuorumMembership {
        QuorumMembership { voters: NODES.to_vec(), ..QuorumMembership::default() }
    }

    fn metrics(&self) -> QuorumMetrics {
        QuorumMetrics {
            role: QuorumRole::Leader,
            leader: Some(NODES[0]),
            term: 1,
            last_log_index: None,
            applied_index: None,
            snapshot_index: None,
            purged_index: None,
            failure: None,
        }
    }
}

/// Delivers requests late, and loses some of them and some of the responses.
#[derive(Debug)]
struct Network {
    brokers: Mutex<BTreeMap<NodeId, Broker>>,
    random: Random,
}

impl Transport for Network {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: Bytes) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        Box::pin(async move {
            let lost = || Unreachable { node_id: to.node_id, failure: CallFailure::Broken, reason: "the message was lost".to_owned() };
            self.random.pause(2).await;
            let broker = self.brokers.lock().unwrap().get(&to.node_id).cloned().ok_or_else(lost)?;
            if self.random.below(40) == 0 {
                return Err(lost());
            }
            let response = broker.answer_peer(&PeerRequest::decode(&request).unwrap()).await.encode();
            self.random.pause(2).await;
            if self.random.below(40) == 0 { Err(lost()) } else { Ok(response) }
        })
    }
}

struct Cluster {
    shared: Arc<SharedMetadata>,
    network: Arc<Network>,
    brokers: Vec<Broker>,
    disks: Vec<Faulty>,
    topic: Arc<Topic>,
}

impl Cluster {
    async fn start(seed: u64) -> Self {
        let shared = SharedMetadata::new();
        let network = Arc::new(Network { brokers: Mutex::default(), random: Random(Mutex::new(seed)) });
        let (mut brokers, mut disks) = (Vec::new(), Vec::new());
        for (node, node_id) in NODES.into_iter().enumerate() {
            let disk = Faulty::new();
            disk.set_plan(FaultPlan { sync_delay: Duration::from_micros(300), ..FaultPlan::default() });
            disks.push(disk.clone());
            let store = Store::open(Arc::new(disk), Path::new("/data"), node_id, Uuid::from_u128(node_id.get().into())).unwrap();
            let parts = BrokerParts {
                config: BrokerConfig { node_id, ..config() },
                store: Arc::new(store),
                quorum: Arc::new(Member { node, shared: Arc::clone(&shared) }),
                controller: None,
                peers: Arc::clone(&network) as _,
                clock: Arc::new(SystemClock::new()),
            };
            let broker = Broker::start(parts).await.unwrap();
            network.brokers.lock().unwrap().insert(node_id, broker.clone());
            brokers.push(broker);
        }
        let new = NewTopic {
            name: TopicName::new("t").unwrap(),
            partitions: Some(PARTITIONS),
            replication_factor: Some(2),
            config: BTreeMap::from([("segment.bytes".to_owned(), "1048576".to_owned())]),
        };
        let topic = Gateway::new(&brokers[0], Principal::ANONYMOUS).create_topic(new).await.unwrap();
        brokers[1].inner.partitions.wait_for_version(brokers[0].metadata().version).await;
        Self { shared, network, brokers, disks, topic }
    }

    fn partition(&self, node: usize, index: PartitionIndex) -> Arc<Partition> {
        let open = self.brokers[node].inner.partitions.all_open();
        open.into_iter().map(|(_, partition)| partition).find(|partition| partition.id().partition == index).unwrap()
    }

    /// Moves the leadership of a partition. The brokers learn of it at different times, so both or none of them may believe that they
    /// lead.
    async fn move_leadership(&self, index: PartitionIndex, to: usize) {
        self.shared.move_leadership(index, NODES[to]);
        let first = usize::try_from(self.network.random.below(2)).unwrap();
        self.shared.publish(first);
        self.network.random.pause(20).await;
        self.shared.publish(1 - first);
    }

    /// Starts an append to one broker, if it believes that it leads the partition.
    fn send(&self, node: usize, index: PartitionIndex, value: &str, producer: Option<ProducerStamp>) -> Result<PendingAppend, Error> {
        self.send_to(&*self.brokers[node].inner.partitions.get(self.topic.id, index)?, node, value, producer)
    }

    fn send_to(&self, partition: &Partition, node: usize, value: &str, producer: Option<ProducerStamp>) -> Result<PendingAppend, Error> {
        let broker = &self.brokers[node];
        let slot = partition.reserve(100, broker.in_flight())?;
        let mut set = RecordSetBuilder::with_capacity(&broker.config().limits, 1, 0);
        set.push(broker.now(), Encoding::Text, None, Some(value.as_bytes()), [].into_iter()).unwrap();
        Ok(slot.send(Payload::Records { set: set.finish(), producer }, 100, Acks::All))
    }

    /// Appends record `n` of a writer.
    async fn append(&self, node: usize, writer: usize, n: usize) -> Result<(), Error> {
        let producer = ProducerStamp { id: NAMED_IDS | writer as i64, epoch: 0, sequence: i32::try_from(n).unwrap() };
        self.send(node, partition_of(writer), &format!("{writer} {n}"), Some(producer))?.wait(LONG).await.map(|_| ())
    }

    /// The batches of a log: leader epoch, first offset and values.
    fn read(&self, node: usize, index: PartitionIndex) -> Vec<(i32, u64, Vec<String>)> {
        let (reader, end) = (self.partition(node, index).reader().clone(), self.partition(node, index).marks().log_end);
        let (mut batches, mut next) = (Vec::new(), Offset::ZERO);
        while next < end {
            let read = reader.read(next, end, 1 << 20, tidegate_storage::ReadMode::Blocking).unwrap();
            let tidegate_storage::ReadResult::Batches { bytes, next_offset } = read else { panic!("{read:?}") };
            assert!(next_offset > next, "nothing was read from {next} to {end}");
            next = next_offset;
            for batch in StoredBatches::new(bytes).map(Result::unwrap) {
                let records = batch.records().unwrap();
                let values = records.iter().map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
                batches.push((batch.header.leader_epoch, batch.header.first_offset().get(), values.collect()));
            }
        }
        batches
    }

    async fn stop(self) {
        self.network.brokers.lock().unwrap().clear();
        for broker in self.brokers {
            broker.stop().await;
        }
    }
}

fn partition_of(writer: usize) -> PartitionIndex {
    PartitionIndex::new(u32::try_from(writer).unwrap() % PARTITIONS)
}

/// While leadership moves back and forth, clients write to both brokers and repeat what was not acknowledged. In the end both brokers
/// have the same log, in which each acknowledged record is exactly once and in order, and no leader has written after its epoch ended.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_under_load() {
    for seed in 0..4 {
        let cluster = Arc::new(Cluster::start(seed).await);
        let stop = Arc::new(AtomicBool::new(false));
        let progress: Arc<[AtomicU64; WRITERS]> = Arc::default();
        let writers = (0..WRITERS).map(|writer| {
            let (cluster, stop, progress) = (Arc::clone(&cluster), Arc::clone(&stop), Arc::clone(&progress));
            tokio::spawn(async move {
                let mut acknowledged = 0;
                while !stop.load(Ordering::Relaxed) {
                    let node = usize::try_from(cluster.network.random.below(2)).unwrap();
                    match cluster.append(node, writer, acknowledged).await {
                        Ok(()) => {
                            acknowledged += 1;
                            progress[writer].fetch_add(1, Ordering::Relaxed);
                        }
                        Err(_) => cluster.network.random.pause(2).await,
                    }
                }
                acknowledged
            })
        });
        let writers: Vec<_> = writers.collect();
        let (mut turn, start) = (0, std::time::Instant::now());
        while turn < MOVES || progress.iter().any(|records| records.load(Ordering::Relaxed) < RECORDS) {
            assert!(start.elapsed() < LONG, "a writer is never acknowledged: {progress:?}");
            let index = PartitionIndex::new(turn % PARTITIONS);
            cluster.move_leadership(index, usize::try_from(turn / PARTITIONS + 1).unwrap() % 2).await;
            cluster.network.random.pause(100).await;
            turn += 1;
        }
        stop.store(true, Ordering::Relaxed);
        let mut acknowledged = Vec::new();
        for writer in writers {
            acknowledged.push(tokio::time::timeout(LONG, writer).await.expect("the writer is answered").unwrap());
        }
        for index in (0..PARTITIONS).map(PartitionIndex::new) {
            let partitions = [0, 1].map(|node| cluster.partition(node, index));
            let epoch = cluster.brokers[0].metadata().image.topic("t").unwrap().partition(index).unwrap().leader_epoch;
            for partition in &partitions {
                let has_role = partition.watch().wait_for(|now| now.role.epoch() == Some(epoch)).await.is_ok();
                assert!(has_role, "the partition is open");
            }
            let leader = partitions.iter().position(|partition| matches!(partition.marks().role, RoleChange::Leading { .. })).unwrap();
            // All records are then on both brokers, and the follower has no others.
            let (mut led, mut copied) = (partitions[leader].watch(), partitions[1 - leader].watch());
            let is_copied = async {
                let end = led.wait_for(|now| now.high_watermark == now.log_end).await.unwrap().log_end;
                copied.wait_for(|now| now.log_end == end).await.is_ok()
            };
            assert!(tokio::time::timeout(LONG, is_copied).await.expect("the follower copies the log"));
            let log = cluster.read(leader, index);
            assert_eq!(cluster.read(1 - leader, index), log, "seed {seed}");
            assert!(log.is_sorted_by_key(|(epoch, ..)| *epoch), "a leader has written after its epoch ended: {log:?}");
            let values: Vec<_> = log.iter().flat_map(|(.., values)| values).collect();
            for writer in (0..WRITERS).filter(|writer| partition_of(*writer) == index) {
                let written: Vec<_> = values.iter().filter(|value| value.starts_with(&format!("{writer} "))).collect();
                // The last record may have been written without an acknowledgement.
                assert!((acknowledged[writer]..=acknowledged[writer] + 1).contains(&written.len()), "seed {seed}: {written:?}");
                assert!(written.iter().enumerate().all(|(n, value)| ***value == format!("{writer} {n}")), "seed {seed}: {written:?}");
            }
        }
        Arc::into_inner(cluster).unwrap().stop().await;
    }
}

/// A partition that has lost its leadership refuses appends that are not written yet, says of the others that they may have been written,
/// and reports its new role. An older epoch changes nothing.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_leader_refuses_appends() {
    let cluster = Cluster::start(9).await;
    let index = PartitionIndex::new(0);
    let mut roles = cluster.brokers[0].role_changes(&cluster.topic.name);
    let role = async |roles: &mut crate::RoleChanges| loop {
        if let (of, role) = tokio::time::timeout(LONG, roles.next()).await.expect("the role changes")
            && of == index
        {
            return role;
        }
    };
    assert_eq!(role(&mut roles).await, RoleChange::Leading { epoch: LeaderEpoch::ZERO });
    cluster.append(0, 0, 0).await.unwrap();
    // Without its follower the leader acknowledges nothing.
    cluster.network.brokers.lock().unwrap().clear();
    let partition = cluster.partition(0, index);
    let written = cluster.send(0, index, "unknown", None).unwrap();
    partition.watch().wait_for(|now| now.log_end.get() == 2).await.unwrap();
    cluster.shared.move_leadership(index, NODES[1]);
    (0..2).for_each(|node| cluster.shared.publish(node));
    assert_eq!(written.wait(LONG).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    let following = RoleChange::Following { leader: Some(NODES[1]), epoch: LeaderEpoch::new(1) };
    assert_eq!(role(&mut roles).await, following);
    let late = || cluster.send_to(&partition, 0, "late", None).unwrap().wait(LONG);
    assert!(matches!(late().await, Err(Error::NotLeader { leader }) if leader == NODES[1]));
    partition.set_role(crate::partition::Assignment::sole_leader(LeaderEpoch::ZERO)).await;
    assert!(matches!(late().await, Err(Error::NotLeader { .. })));
    assert_eq!(partition.marks().role, following);
    cluster.stop().await;
}

/// A leader whose sync fails gives the partition to the other replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_failed_log_resigns() {
    let cluster = Cluster::start(5).await;
    let index = PartitionIndex::new(0);
    cluster.append(0, 0, 0).await.unwrap();
    assert_eq!(cluster.brokers[0].partitions().resignations(), []);
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    cluster.disks[0].set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    assert_eq!(cluster.append(0, 0, 1).await.unwrap_err().code(), ErrorCode::WriteTimeout);
    let resigning = tokio::spawn(cluster.brokers[0].clone().resign());
    let mut offsets = cluster.partition(1, index).watch();
    let leads = offsets.wait_for(|now| now.role == RoleChange::Leading { epoch: LeaderEpoch::new(1) });
    assert!(tokio::time::timeout(LONG, leads).await.expect("the other replica leads").is_ok());
    resigning.abort();
    cluster.stop().await;
}

//! A test cluster with one topic on simulated disks, and the actions from which test scenarios are built. Each action
//! returns once it has taken effect.

use tidegate_model::metadata::image::PartitionState;
use tidegate_types::{Encoding, LeaderEpoch, ProducerSequence, RecordSetBuilder};

use super::super::quorum::{Member, SharedMetadata};
use super::super::*;
use super::world::{A, Network, Way, id};
use crate::partition::{Partition, PartitionOffsets, RoleChange};
use crate::stored::append::{Payload, PendingAppend};
use crate::{ProduceOptions, RequestIdentity};

pub(super) const FIRST: PartitionIndex = PartitionIndex::new(0);

/// Waits for something that has to happen.
pub(crate) async fn until<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, future).await.unwrap_or_else(|_| panic!("waited in vain until {what}"))
}

pub(super) struct Cluster {
    pub(super) shared: Arc<SharedMetadata>,
    pub(super) network: Arc<Network>,
    pub(super) brokers: Vec<Broker>,
    pub(super) disks: Vec<Faulty>,
    pub(super) topic: Arc<Topic>,
    /// Whether the brokers propose changes of the in-sync replicas, and go online again when they are fenced.
    are_active: bool,
}

impl Cluster {
    /// One partition on all nodes, which A leads. No follower leaves the in-sync replicas by its lag.
    pub(super) async fn start(nodes: usize, config: &[(&str, &str)]) -> Self {
        let cluster = Self::start_with(nodes, 1, config, None).await;
        cluster.set_lag_max("3600000").await;
        assert_eq!((cluster.state().leader, cluster.state().replicas), (Some(id(A)), (0..nodes).map(id).collect()));
        cluster.until(A, "A leads", PartitionOffsets::is_serving).await;
        cluster
    }

    /// With a seed, the network is lossy and the in-sync replicas stay the same. A is in one rack, the others are in
    /// another one.
    pub(super) async fn start_with(nodes: usize, partitions: u32, config: &[(&str, &str)], seed: Option<u64>) -> Self {
        let shared = SharedMetadata::new();
        let network = Network::new(seed);
        let disks = Vec::from_iter((0..nodes).map(|_| Faulty::new()));
        let mut brokers = Vec::new();
        for (node, disk) in disks.iter().enumerate() {
            brokers.push(start_broker(&shared, &network, node, disk, seed.is_none()).await);
        }
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let new = NewTopic {
            name: TopicName::new("t").unwrap(),
            partitions: Some(partitions),
            replication_factor: None,
            config,
        };
        let topic = Gateway::new(&brokers[A], Principal::ANONYMOUS).create_topic(new).await.unwrap();
        let cluster = Self { shared, network, brokers, disks, topic, are_active: seed.is_none() };
        for broker in &cluster.brokers {
            broker.partitions().wait_for_version(broker.metadata().version).await;
        }
        cluster
    }

    pub(super) async fn set_lag_max(&self, ms: &str) {
        let change = BTreeMap::from([("replica.lag.time.max.ms".to_owned(), Some(ms.to_owned()))]);
        self.gateway(A).alter_cluster_config(&change).await.unwrap();
    }

    pub(super) fn gateway(&self, node: usize) -> Gateway {
        Gateway::new(&self.brokers[node], Principal::ANONYMOUS)
    }

    pub(super) fn partition(&self, node: usize, index: PartitionIndex) -> Arc<Partition> {
        self.brokers[node].partitions().replica(self.topic.id, index).unwrap()
    }

    /// The first partition, as the controller has it.
    pub(super) fn state(&self) -> PartitionState {
        self.shared.image().topic("t").unwrap().partitions[0].clone()
    }

    /// Waits for the offsets of a node's first partition.
    pub(super) async fn until(
        &self,
        node: usize,
        what: &str,
        is_meant: impl Fn(&PartitionOffsets) -> bool,
    ) -> PartitionOffsets {
        *until(what, self.partition(node, FIRST).watch().wait_for(is_meant)).await.unwrap()
    }

    /// Waits until a node's metadata has these in-sync replicas, and its partition knows of them.
    pub(super) async fn until_in_sync(&self, node: usize, in_sync: &[usize]) {
        let mut metadata = self.brokers[node].quorum().watch();
        let in_sync = Vec::from_iter(in_sync.iter().copied().map(id));
        let is_meant = |now: &VersionedImage| now.image.topic("t").unwrap().partitions[0].in_sync == in_sync;
        let version = until(&format!("{in_sync:?} are in sync"), metadata.wait_for(is_meant)).await.unwrap().version;
        until("the role has begun", self.brokers[node].partitions().wait_for_roles(version)).await;
        // A change of the in-sync replicas takes effect before the next job.
        self.partition(node, FIRST).with_log(|_| ()).await.unwrap();
    }

    pub(super) fn way(&self, from: usize, to: usize) -> &watch::Sender<Way> {
        &self.network.ways[from][to]
    }

    /// Waits until a node has begun `calls` more calls to another one.
    pub(super) async fn until_called(&self, from: usize, to: usize, calls: u64) {
        let before = self.way(from, to).borrow().begun;
        let mut way = self.way(from, to).subscribe();
        until("the node calls", way.wait_for(|way| way.begun >= before + calls)).await.unwrap();
    }

    /// Blocks requests from the first node of each pair to the second, and unblocks all other links.
    pub(super) fn cut(&self, cut: &[(usize, usize)]) {
        for (from, to) in (0..3).flat_map(|from| (0..3).map(move |to| (from, to))) {
            self.way(from, to).send_modify(|way| way.is_cut = cut.contains(&(from, to)));
        }
    }

    /// Moves the leadership, and waits until the new leader knows that.
    pub(super) async fn elect(&self, node: usize) -> LeaderEpoch {
        self.shared.move_leadership(FIRST, node);
        let epoch = self.state().leader_epoch;
        self.until(node, "the node leads", |now| now.role == RoleChange::Leading { epoch }).await;
        epoch
    }

    pub(super) fn fence(&self, node: usize) {
        self.shared.decide(Command::FenceNode { node_id: id(node), since: self.shared.image().nodes[&id(node)].since });
    }

    /// Cuts the power of a node, which loses what it has not synced, and fences it.
    pub(super) async fn crash(&mut self, node: usize) {
        self.network.brokers.lock().remove(&id(node));
        let disk = self.disks[node].after_crash(Crash::LoseAll);
        std::mem::replace(&mut self.disks[node], disk).set_plan(FaultPlan { cut_at: Some(0), ..FaultPlan::default() });
        self.brokers[node].stop().await;
        self.fence(node);
    }

    pub(super) async fn restart(&mut self, node: usize) {
        self.brokers[node] = start_broker(&self.shared, &self.network, node, &self.disks[node], self.are_active).await;
    }

    /// Starts a produce of one record through a node.
    pub(super) fn submit(&self, node: usize, value: &str, options: ProduceOptions) -> Sent {
        let options = ProduceOptions { partition: Some(FIRST), timeout: options.timeout.or(Some(LONG)), ..options };
        let record = crate::NewRecord { key: Some(b"k"), ..text(value) };
        Sent(produce::submit(&self.gateway(node), &self.topic, options, &[record]).unwrap())
    }

    /// Starts a produce of the record with this sequence.
    pub(super) fn submit_numbered(&self, node: usize, sequence: i32) -> Sent {
        let identity = RequestIdentity::Sequence { producer: "p".to_owned(), epoch: 0, sequence };
        self.submit(node, &sequence.to_string(), ProduceOptions { identity, ..ProduceOptions::default() })
    }

    /// Produces through a node, and waits for all in-sync replicas.
    pub(super) async fn write(&self, node: usize, value: &str) -> Result<u64, ErrorCode> {
        offset_of(self.submit(node, value, ProduceOptions::default())).await
    }

    /// Writes to the log of a leader, which need not be ready, and does not wait for its followers.
    pub(super) async fn write_to_leader(&self, node: usize, value: &str, acks: Acks) -> PendingAppend {
        let partition = self.partition(node, FIRST);
        let end = self.partition(node, FIRST).offsets().log_end;
        let pending = send_to(&self.brokers[node], &partition, value, None, acks).unwrap();
        let syncs = self.topic.config.durability == tidegate_types::topic_config::Durability::Fsync;
        self.until(node, "the leader has written", |now| (if syncs { now.synced_end } else { now.log_end }) > end)
            .await;
        pending
    }

    /// What a client reads through a node from an offset on.
    pub(super) async fn fetch(&self, node: usize, offset: u64) -> Result<Vec<String>, ErrorCode> {
        let limits = FetchLimits { max_bytes: 1 << 20, min_bytes: 0, max_wait: Duration::ZERO, max_offsets: None };
        let request = FetchRequest {
            isolation: crate::Isolation::Committed,
            position: StartPosition::Offset(offset),
            reset: OffsetReset::Error,
            limits,
        };
        let gateway = self.gateway(node);
        let fetched = gateway.fetch(&gateway.topic("t").unwrap(), FIRST, request).await;
        fetched.map(|fetched| values(&fetched)).map_err(|error| error.code())
    }

    /// The batches of a log that have records: leader epoch, first offset and values.
    pub(super) fn read(&self, node: usize, index: PartitionIndex) -> Vec<(i32, u64, Vec<String>)> {
        let reader = self.partition(node, index).reader().clone();
        let end = self.partition(node, index).offsets().log_end;
        let mut batches = Vec::new();
        let mut next = reader.log_start();
        while next < end {
            let read = reader.read(next, end, 1 << 20, tidegate_storage::ReadMode::Blocking).unwrap();
            let tidegate_storage::ReadResult::Batches { bytes, next_offset } = read else { panic!("{read:?}") };
            assert!(next_offset > next, "nothing was read from {next} to {end}");
            next = next_offset;
            for batch in StoredBatches::new(bytes).map(Result::unwrap) {
                let records = batch.records().unwrap();
                let values =
                    records.iter().map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
                batches.push((batch.header.leader_epoch, batch.header.first_offset().get(), values.collect()));
            }
        }
        batches.retain(|(.., values): &(_, _, Vec<_>)| !values.is_empty());
        batches
    }

    /// Ends all faults of the network, and waits until all replicas are in sync and know the end of the log. Returns
    /// the values, which are the same on all nodes.
    pub(super) async fn converged(&self) -> Vec<String> {
        self.cut(&[]);
        self.shared.isolate(&[]);
        let nodes = Vec::from_iter(0..self.brokers.len());
        self.until_in_sync(A, &nodes).await;
        let state = self.state();
        let is_complete = |now: &PartitionOffsets| now.is_serving() && now.high_watermark == now.log_end;
        let leader = nodes.iter().copied().find(|node| state.leader == Some(id(*node))).unwrap();
        let end = self.until(leader, "the leader is ready", is_complete).await.log_end;
        for node in nodes {
            self.until(node, "the replica has the leader's log", |now| now.has_records(state.leader_epoch, end)).await;
            assert_eq!(self.read(node, FIRST), self.read(leader, FIRST), "the log of node {} has diverged", id(node));
        }
        self.read(leader, FIRST).into_iter().flat_map(|(.., values)| values).collect()
    }

    pub(super) async fn stop(self) {
        self.network.brokers.lock().clear();
        for broker in self.brokers {
            broker.stop().await;
        }
    }
}

pub(super) async fn offset_of(sent: Sent) -> Result<u64, ErrorCode> {
    sent.wait(LONG).await.map(|receipt| receipt.base_offset.get()).map_err(|error| error.code())
}

async fn start_broker(
    shared: &Arc<SharedMetadata>,
    network: &Arc<Network>,
    node: usize,
    disk: &Faulty,
    is_active: bool,
) -> Broker {
    let store = Store::open(Arc::new(disk.clone()), Path::new("/data"), id(node), Uuid::new_v4()).unwrap();
    let peer_address = is_active.then(|| "in memory".to_owned());
    let rack = Some(node.min(1).to_string());
    let parts = BrokerParts {
        config: BrokerConfig { node_id: id(node), peer_address, rack, journal_bytes: 1 << 20, ..config() },
        store: Arc::new(store),
        quorum: Member::start(node, shared),
        controller: None,
        peers: Arc::clone(network) as _,
        clock: Arc::new(SystemClock::new()),
    };
    let broker = until("the broker has started", Broker::start(parts)).await.unwrap();
    network.brokers.lock().insert(id(node), broker.clone());
    broker
}

/// Starts an append to a partition, whatever its role is.
pub(super) fn send_to(
    broker: &Broker,
    partition: &Partition,
    value: &str,
    producer: Option<ProducerSequence>,
    acks: Acks,
) -> Result<PendingAppend, Error> {
    let slot = partition.reserve(100, broker.request_memory())?;
    let mut set = RecordSetBuilder::with_capacity(&broker.config().limits, 1, 0);
    set.push(broker.now(), Encoding::Text, None, Some(value.as_bytes()), [].into_iter()).unwrap();
    Ok(slot.send(Payload::Records { set: set.finish(), producer }, 100, acks))
}

//! Tests a partition without a broker. Its log is on an in-memory disk with a single disk thread, which a test can
//! block.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use futures_util::FutureExt as _;
use tidegate_model::metadata::image::VersionedImage;
use tidegate_storage::io::{Failure, FaultPlan, Faulty, Operation};
use tidegate_storage::keys::{KeyIndexConfig, KeyIndexResources};
use tidegate_storage::{DiskPool, Store};
use tidegate_types::producer_id::IDEMPOTENCY_KEY_IDS;
use tidegate_types::time::ManualClock;
use tidegate_types::topic_config::Durability;
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{
    Clock, Encoding, Limits, NodeId, PartitionIndex, ProducerSequence, RecordSetBuilder, Timestamp, TopicId, TopicName,
};
use uuid::Uuid;

use super::role::{FollowerReport, ReplicaProgress};
use super::*;
use crate::idempotence::MemoryLimit;
use crate::limits::LimitKind;
use crate::peer::body::BodyPart;
use crate::peer::replication::LogEnds;

struct Fixture {
    partition: Arc<Partition>,
    pool: Arc<DiskPool>,
    disk: Faulty,
    clock: Arc<ManualClock>,
    memory: Arc<MemoryLimit>,
    key_indexing: Arc<KeyIndexing>,
}

impl Fixture {
    fn start() -> Self {
        Self::start_as(&Assignment::sole_leader(LeaderEpoch::ZERO), &TopicConfig::default(), &Limits::default())
    }

    fn start_as(assignment: &Assignment, config: &TopicConfig, limits: &Limits) -> Self {
        let disk = Faulty::new();
        let pool = Arc::new(DiskPool::new(1, ()).unwrap());
        let clock = Arc::new(ManualClock::at(Timestamp::from_millis(1_763_709_600_000)));
        let memory = MemoryLimit::new(usize::MAX, Duration::from_millis(1));
        let id = TopicPartition { topic: TopicName::new("t").unwrap(), partition: PartitionIndex::new(0) };
        let store = Store::open(Arc::new(disk.clone()), Path::new("/data"), NodeId::new(1), Uuid::nil()).unwrap();
        let (log, _) = store.open_log(&id, TopicId::new(Uuid::nil()), config, clock.moment()).unwrap();
        let key_indexing = KeyIndexing::new(crate::KEY_INDEX_MEMORY, limits);
        let context = PartitionContext {
            key_indexing: Arc::clone(&key_indexing),
            disk: Arc::clone(&pool),
            clock: Arc::clone(&clock) as _,
            producer_expiration: Duration::from_secs(86_400),
            repair_backoff: Duration::from_secs(36_000),
            memory: Arc::clone(&memory),
            metadata: watch::channel(VersionedImage::default()).1,
            counts: Counts::new(),
            appends: Limit::new(LimitKind::Requests, usize::MAX),
            links: super::replication::link::Links::none(),
            proposals: Arc::default(),
            limits: Arc::new(crate::limits::NodeLimits::new(limits, 1)),
            queue_size: limits.into(),
            urgent_trims: Limit::new(LimitKind::Trims, 1),
            role_changes: watch::Sender::new(0),
        };
        let reporter =
            crate::faults::Faults::new(Arc::clone(&clock) as _).reporter(TopicId::new(Uuid::nil()), id.clone());
        let context = context.for_topic(&id.topic, config);
        let partition = Partition::start(id, assignment, log, context, reporter);
        Self { partition, pool, disk, clock, memory, key_indexing }
    }

    /// Keeps the disk thread busy until the returned sender is dropped.
    fn hold_disk(&self) -> SyncSender<()> {
        let (release, held) = sync_channel(0);
        self.pool.submit(move || _ = held.recv());
        release
    }

    /// Queues two records under the idempotency key `key`.
    fn append(&self, key: i64) -> PendingAppend {
        self.append_values(key, b"v")
    }

    fn append_values(&self, key: i64, value: &[u8]) -> PendingAppend {
        let limits = Limits::default();
        let mut set = RecordSetBuilder::with_capacity(&limits, 2, 0);
        for _ in 0..2 {
            set.push(self.clock.wall(), Encoding::Text, None, Some(value), [].into_iter()).unwrap();
        }
        let payload = Payload::Records { set: set.finish(), producer: Some(producer_at(key)) };
        self.partition.reserve(100, &Limit::new(LimitKind::Requests, 100)).unwrap().send(payload, 100, Acks::All)
    }

    async fn find(&self, key: i64) -> Result<Option<u64>, Error> {
        let found = self.partition.find_duplicate(vec![(producer_at(key), 2)]).await?;
        Ok(found.map(|receipt| receipt.base_offset.get()))
    }
}

fn producer_at(key: i64) -> ProducerSequence {
    ProducerSequence { id: IDEMPOTENCY_KEY_IDS | key, epoch: 0, sequence: 7 }
}

/// A lookup finds a copy that is being written and a copy that waits behind it. It returns their offsets only when they
/// are on the disk, and reports the error if they never get there.
#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_finds_copies_on_their_way_to_the_disk() {
    let fixture = Fixture::start();
    let held = fixture.hold_disk();
    let appends = [fixture.append(1), fixture.append(2)];
    let mut lookups = std::pin::pin!(async { tokio::join!(fixture.find(1), fixture.find(2), fixture.find(3)) });
    assert!(
        tokio::time::timeout(Duration::from_millis(20), &mut lookups).await.is_err(),
        "nothing is acknowledged yet"
    );
    drop(held);
    let (first, second, unknown) = lookups.await;
    assert_eq!([first.unwrap(), second.unwrap(), unknown.unwrap()], [Some(0), Some(2), None]);
    for append in appends {
        append.wait(Duration::from_secs(60)).await.unwrap();
    }

    let held = fixture.hold_disk();
    let failing = fixture.append(4);
    let failure = Failure { on: Some(Operation::Sync), skip: 0, times: u64::MAX, kind: std::io::ErrorKind::Other };
    fixture.disk.set_plan(FaultPlan { failures: vec![failure], ..FaultPlan::default() });
    let lookup = async { tokio::join!(fixture.find(4), async { drop(held) }).0 };
    assert!(matches!(lookup.await, Err(Error::WriteOutcomeUnknown)));
    assert!(matches!(failing.wait(Duration::from_secs(60)).await, Err(Error::WriteOutcomeUnknown)));
}

/// An idle partition drops expired keys, and returns their memory to the node.
#[tokio::test]
async fn idle_partitions_drop_expired_keys() {
    let fixture = Fixture::start();
    fixture.append(1).wait(Duration::from_secs(60)).await.unwrap();
    assert!(fixture.memory.bytes_used() > 0 && fixture.partition.keys().find(producer_at(1).id).is_some());
    fixture.clock.advance(Duration::from_millis(TopicConfig::default().key_window_ms.unsigned_abs()));
    let dropped = async {
        while fixture.memory.bytes_used() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), dropped).await.expect("the key is never dropped");
    assert!(fixture.partition.keys().find(producer_at(1).id).is_none());
    fixture.partition.close().await.unwrap();
}

/// The runtime has one thread, so the log task has finished its turn when the test gets the result of a job.
#[tokio::test]
async fn an_idle_partition_has_no_task_and_is_closed_with_its_last_handle() {
    let Fixture { partition, .. } = Fixture::start();
    for _ in 0..2 {
        partition.with_log(|_| ()).await.unwrap();
        assert!(partition.mailbox.is_parked());
    }

    let mut offsets = partition.watch();
    drop(partition);
    let closed = tokio::time::timeout(Duration::from_secs(60), offsets.wait_for(|_| false)).await;
    assert!(closed.expect("the log is never closed").is_err());
}

/// The flush of a full key index ends while the log is being synced. The runtime has one thread, so a busy loop in the
/// log task would keep the test from running until the sync is released.
#[tokio::test]
async fn a_delayed_leader_waits_for_its_disk_without_a_busy_loop() {
    let config =
        TopicConfig { durability: Durability::Replicated, flush_interval: Some(Duration::ZERO), ..Default::default() };
    let fixture = Fixture::start_as(&Assignment::sole_leader(LeaderEpoch::ZERO), &config, &Limits::default());
    fixture.append(1).wait(Duration::from_secs(60)).await.unwrap();
    let index = KeyIndexConfig {
        generation: 1,
        partition: PartitionIndex::new(0),
        partition_count: 1,
        mode: KeyIndexMode::Lookup,
    };
    let no_memory = KeyIndexResources::new(0, 1, || ());
    fixture.partition.with_log(move |log| log.open_key_index(index, &no_memory).map(drop)).await.unwrap().unwrap();

    // The flush starts during the write, and so before the sync that `flush.ms` asks for.
    let held = fixture.hold_disk();
    let append = fixture.append(2);
    tokio::task::yield_now().await;
    fixture.key_indexing.is_flushing.send_replace(true);
    fixture.disk.set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    drop(held);
    append.wait(Duration::from_secs(60)).await.unwrap();

    let (running, stopped) = sync_channel::<()>(0);
    let disk = fixture.disk.clone();
    let watchdog = std::thread::spawn(move || {
        let waited = stopped.recv_timeout(Duration::from_secs(30));
        disk.set_plan(FaultPlan::default());
        waited
    });
    fixture.key_indexing.is_flushing.send_replace(false);
    tokio::task::yield_now().await;
    drop(running);
    assert_eq!(watchdog.join().unwrap(), Err(RecvTimeoutError::Disconnected));
}

/// A request must fail as a whole if one of its partitions is closing.
#[tokio::test]
async fn a_closing_partition_reserves_no_capacity() {
    let fixture = Fixture::start();
    let held = fixture.hold_disk();
    assert!(fixture.partition.close().now_or_never().is_none());
    while !fixture.partition.mailbox.is_closed() {
        tokio::task::yield_now().await;
    }

    let slot = fixture.partition.reserve(1, &Limit::new(LimitKind::Requests, 1));
    assert!(matches!(slot, Err(Error::LeaderUnavailable)), "{slot:?}");
    drop(held);
}

#[tokio::test]
async fn abandoned_lookups_do_not_pile_up_behind_a_stalled_disk() {
    let fixture = Fixture::start();
    let held = fixture.hold_disk();
    let look_up = || tokio::task::unconstrained(fixture.partition.find_key(&[1], 2)).now_or_never();
    for _ in 0..Limits::default().partition_in_flight_requests {
        assert!(look_up().is_none());
    }

    assert!(matches!(look_up(), Some(Err(Error::Overloaded { .. }))));
    drop(held);
}

/// The log task reads no messages once it is closing, so it must finish with the config that it has.
#[tokio::test]
async fn a_config_change_does_not_keep_a_partition_from_closing() {
    let fixture = Fixture::start();
    let held = fixture.hold_disk();
    let running = fixture.append(1);
    tokio::task::yield_now().await;

    let queued = fixture.append(2);
    let mut closed = std::pin::pin!(fixture.partition.close());
    assert!(closed.as_mut().now_or_never().is_none());
    tokio::task::yield_now().await;

    fixture.partition.configure(Arc::new(TopicConfig { durability: Durability::Replicated, ..TopicConfig::default() }));
    drop(held);
    let synced_end = tokio::time::timeout(Duration::from_secs(60), closed).await.expect("the log is never closed");
    assert_eq!(synced_end.unwrap().get(), 4);
    for append in [running, queued] {
        append.wait(Duration::from_secs(60)).await.unwrap();
    }
}

/// The follower has copied the records without a sync, so they are acknowledged as soon as the config changes.
#[tokio::test]
async fn an_append_does_not_report_a_sync_that_it_has_not_waited_for() {
    let epoch = LeaderEpoch::ZERO;
    let follower = OnlineNode { node: NodeId::new(2), online_since: 1 };
    let leader = Assignment::all_in_sync(RoleChange::Leading { epoch }, &[NodeId::new(2)]);
    let fixture = Fixture::start_as(&leader, &TopicConfig::default(), &Limits::default());
    let append = fixture.append(1);
    let log_end = fixture.partition.watch().wait_for(|now| now.log_end > Offset::ZERO).await.unwrap().log_end;

    let ends = LogEnds { log_end, synced_end: Offset::ZERO };
    let report = FollowerReport { ends, log_start: 0, is_full: false, added_by: None };
    fixture.partition.mailbox.send(Message::Replica(ReplicaProgress::Follower { epoch, follower, report }.into()));
    fixture.partition.configure(Arc::new(TopicConfig { durability: Durability::Replicated, ..TopicConfig::default() }));

    assert_eq!(append.wait(Duration::from_secs(60)).await.unwrap().durability, Durability::Replicated);
}

/// A queued append may refer to the node. In a parked task, it would outlive the node's runtime.
#[tokio::test]
async fn a_partition_with_a_queued_append_keeps_its_task() {
    let leader = Assignment::all_in_sync(RoleChange::Leading { epoch: LeaderEpoch::ZERO }, &[]);
    let unconfirmed = Assignment { is_unconfirmed: true, followers: vec![NodeId::new(2)], ..leader };
    let fixture = Fixture::start_as(&unconfirmed, &TopicConfig::default(), &Limits::default());
    let _queued = fixture.append(1);
    tokio::task::yield_now().await;

    assert_eq!(fixture.partition.with_log(|log| log.log_end()).await.unwrap(), Offset::ZERO);
    assert!(!fixture.partition.mailbox.is_parked());
}

#[tokio::test]
async fn followers_get_copies_when_their_responses_hold_too_many_files() {
    let limits = Limits { response_files: 8, ..Limits::default() };
    let fixture = Fixture::start_as(&Assignment::sole_leader(LeaderEpoch::ZERO), &TopicConfig::default(), &limits);
    fixture.append_values(1, &vec![b'v'; 32 << 10]).wait(Duration::from_secs(60)).await.unwrap();
    fixture.partition.with_log(PartitionLog::seal_active).await.unwrap().unwrap();
    let read = async || fixture.partition.read_for_follower(LeaderEpoch::ZERO, Offset::ZERO, None).await.unwrap().1;

    let mut responses = Vec::new();
    for _ in 0..=limits.response_files {
        responses.extend(read().await);
    }
    assert!(matches!(responses[..], [BodyPart::Files(_), .., BodyPart::Bytes(_)]));
    assert!(responses.iter().all(|response| response.bytes() == responses[0].bytes()));

    drop(responses);
    assert!(matches!(read().await, Some(BodyPart::Files(_))));
}

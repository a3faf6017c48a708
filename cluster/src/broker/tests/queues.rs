//! Tests queues across power failures and together with retention.

use tidegate_machines::coordinator::{CallBatch, CallResponse, StateMachine as _};
use tidegate_machines::queues::QueueCoordinator;
use tidegate_machines::queues::calls::{AcquireRequest, Call, QueueCall, Reply, ScanResults};
use tidegate_model::queues::{AckType, DeadLetterChoice, End, Outcome, Priority, Scan, ScannedRecord, SourceIndex};
use tidegate_types::GroupId;
use tidegate_types::record::Header;
use tidegate_types::record::schedule;

use super::*;
use crate::{DeadLetters, Job, NewRecord, QueueChange, QueueStats, ReceiveRequest, RecordAck};

const FIRST: PartitionIndex = PartitionIndex::new(0);
const HOUR_MS: u64 = 3_600_000;

fn name() -> GroupId {
    GroupId::new("q").unwrap()
}

impl Node {
    /// Creates a queue whose leases do not end during a test, and starts its tasks.
    async fn queue(&self, topic: &Topic) {
        let topics = Some([topic.name.clone()].into());
        let change = QueueChange { topics, lease_ms: Some(3_600_000), ..QueueChange::default() };
        self.gateway.ensure_queue(&name(), &change).await.unwrap();
        tokio::spawn(self.gateway.clone().run_queues());
    }

    async fn receive(&self) -> Job {
        let request = ReceiveRequest { max_wait: LONG, ..ReceiveRequest::new("w") };
        self.gateway.receive(&name(), &request, Vec::new()).await.unwrap().jobs.pop().unwrap()
    }

    async fn acknowledge(&self, job: &Job) -> Outcome {
        self.settle(job, AckType::Ack).await
    }

    async fn settle(&self, job: &Job, ack_type: AckType) -> Outcome {
        let ack = RecordAck { receipt: job.receipt.clone(), ack_type, error: None };
        self.gateway.settle(&name(), vec![ack]).await.unwrap()[0]
    }

    async fn stats_when(&self, is_meant: impl Fn(&QueueStats) -> bool) -> QueueStats {
        let poll = async {
            loop {
                let stats = self.gateway.describe_queue(&name()).await.unwrap().stats;
                if is_meant(&stats) {
                    return stats;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LONG, poll).await.unwrap()
    }
}

/// The power is cut right after each response.
#[tokio::test(flavor = "multi_thread")]
async fn leases_and_acknowledgements_survive_a_power_cut() {
    let mut node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.queue(&topic).await;
    node.produce(&topic, &["0", "1", "2"]).await.unwrap();

    for offset in 0..3 {
        let job = node.receive().await;
        assert_eq!((job.record.record.get().offset.get(), job.delivery.number), (offset, 1));
        node = node.crash(Crash::LoseAll).await;
        assert_eq!(node.stats_when(|_| true).await.counts.leased, 1);

        assert_eq!(node.acknowledge(&job).await, Outcome::Ok);
        node = node.crash(Crash::LoseAll).await;
        assert_eq!(node.acknowledge(&job).await, Outcome::Finished);
    }
    node.stop().await;
}

/// A worker receives a lease only after the lease is on disk.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_waits_for_its_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.queue(&topic).await;
    node.produce(&topic, &["0"]).await.unwrap();
    node.stats_when(|stats| stats.counts.ready == 1).await;

    // The power fails at the next write. No later one reaches the disk.
    node.disk.set_plan(FaultPlan { cut_at: Some(0), ..FaultPlan::default() });
    let request = ReceiveRequest::new("w");
    let received =
        tokio::time::timeout(Duration::from_secs(1), node.gateway.receive(&name(), &request, Vec::new())).await;
    assert!(!received.is_ok_and(|received| received.is_ok_and(|it| !it.jobs.is_empty())));
    node.stop().await;
}

/// Retention keeps a delayed record and all after it, but only for `queue.hold.ms`. The loss then has a count and a
/// dead letter.
#[tokio::test(flavor = "multi_thread")]
async fn retention_waits_for_open_records() {
    let node = Node::start(Faulty::new()).await;
    let config = [("segment.bytes", "1048576"), ("retention.ms", "3600000"), ("queue.hold.ms", "36000000")];
    let topic = node.topic("t", &config).await;
    node.queue(&topic).await;

    // Three records fill a segment. The fifth one is delayed.
    let value = "v".repeat(300 << 10);
    let due = (node.clock.wall().millis() + 36_000_000).to_string();
    let delay = [Header { name: schedule::DELIVER_AT, value: Some(due.as_bytes()) }];
    for offset in 0..10 {
        let record = NewRecord { headers: if offset == 4 { &delay } else { &[] }, ..text(&value) };
        node.append(&topic, FIRST, &[record], Acks::All).unwrap().wait(LONG).await.unwrap();
    }
    for _ in 0..9 {
        assert_eq!(node.acknowledge(&node.receive().await).await, Outcome::Ok);
    }

    let earliest_after = async |hours: u64| {
        node.clock.pass(hours * HOUR_MS);
        node.broker.inner.partitions.apply_retention().await;
        node.gateway.offsets(&topic, FIRST, None).await.unwrap().earliest.get()
    };
    assert_eq!(earliest_after(2).await, 3);
    assert_eq!(earliest_after(10).await, 10);

    // The totals are read before the dead-letter topic, so they can be older.
    let stats = node.stats_when(|stats| stats.dead == 1 && stats.totals.contains_key(&End::Lost)).await;
    assert_eq!((stats.totals[&End::Acknowledged], stats.totals[&End::Lost]), (9, 1));
    node.stop().await;
}

/// Retention also waits for redriven records in a queue's previous dead-letter topic.
#[tokio::test(flavor = "multi_thread")]
async fn retention_waits_for_an_earlier_dead_letter_topic() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let letters = node.topic("q.dlq", &[("retention.ms", "3600000")]).await;
    node.queue(&topic).await;
    node.produce(&topic, &["0"]).await.unwrap();
    node.settle(&node.receive().await, AckType::Reject).await;
    node.stats_when(|stats| stats.dead == 1 && stats.counts.dead_lettering == 0).await;

    node.gateway.choose_dead_letters(&name(), &DeadLetters::Before(None), DeadLetterChoice::Redrive).await.unwrap();
    node.gateway
        .alter_queue(&name(), &QueueChange { dead_letter_topic: Some(None), ..Default::default() })
        .await
        .unwrap();
    node.clock.pass(2 * HOUR_MS);
    node.broker.inner.partitions.apply_retention().await;
    assert_eq!(node.gateway.offsets(&letters, FIRST, None).await.unwrap().earliest.get(), 0);
    node.stop().await;
}

/// A record that cannot be copied to the dead-letter topic is reported as lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_does_not_block_dead_lettering() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[("segment.bytes", "1048576")]).await;
    node.queue(&topic).await;
    let value = "v".repeat(600 << 10);
    for _ in 0..2 {
        node.produce(&topic, &[&value]).await.unwrap();
    }
    let job = node.receive().await;
    node.stats_when(|stats| stats.unread == 0).await;

    // The next start has no copy in memory.
    let node = node.crash(Crash::LoseAll).await;
    node.disk.flip_bit(Path::new("/data/t-0/00000000000000000000.log"), 500_000, 3).unwrap();
    tokio::spawn(node.gateway.clone().run_queues());
    node.settle(&job, AckType::Reject).await;
    node.stats_when(|stats| stats.totals.get(&End::Lost) == Some(&1) && stats.dead == 1).await;
    node.stop().await;
}

/// Records removed by compaction are counted. A receive stops working through them when its time is up.
#[tokio::test(flavor = "multi_thread")]
async fn a_receive_ends_among_compacted_records() {
    let node = Node::start(Faulty::new()).await;
    let topic = compact::compacted(&node, "t").await;
    node.queue(&topic).await;
    compact::fill(&node, &topic, 0..120).await;
    node.stats_when(|stats| stats.unread == 0).await;
    node.broker.compact_all().await;

    let node = node.crash(Crash::LoseAll).await;
    let received = node.gateway.receive(&name(), &ReceiveRequest::new("w"), Vec::new()).await.unwrap();
    assert_eq!(received.jobs.len(), 0);
    let first = node.receive().await.record.record.get().offset.get();
    assert_eq!(node.stats_when(|_| true).await.totals[&End::Compacted], first);
    node.stop().await;
}

/// A coordinator's state machine, which the test drives one call batch at a time.
struct Machine {
    machine: QueueCoordinator,
    batch: CallBatch<<QueueCoordinator as tidegate_machines::coordinator::StateMachine>::Record>,
    id: tidegate_model::metadata::queue::QueueId,
}

impl Machine {
    /// Creates a state machine with one queue of `records` records.
    async fn with(records: u64) -> Self {
        let node = Node::start(Faulty::new()).await;
        node.queue(&*node.topic("t", &[]).await).await;
        let image = node.broker.metadata().image;
        let batch = CallBatch::new(tokio::time::Instant::now(), node.clock.wall());
        node.stop().await;

        let machine = QueueCoordinator::leading(PartitionIndex::new(name().partition(16)), Default::default());
        let mut own = Self { machine, batch, id: image.queues[&name()].id };
        own.machine.begin(image, &mut own.batch);

        let offset = |number| Offset::new(number).unwrap();
        let record = |at| ScannedRecord {
            offset: offset(at),
            key: None,
            priority: Priority::DEFAULT,
            due: (at > 0).then_some(tidegate_types::Timestamp::from_millis(1 << 50)),
            expires: None,
            dead_reason: None,
        };
        let scan = |generation, scans| {
            let results = ScanResults { scans, ..ScanResults::default() };
            QueueCall::Scan { generation, results, paused: Vec::new(), wait: Duration::ZERO }
        };
        let Ok(CallResponse::Now(Reply::Scan(Some(plan)))) = own.call(scan(None, Vec::new())) else {
            panic!("no plan")
        };
        let offsets = offset(0)..offset(records);
        let all = Scan {
            source: SourceIndex(0),
            offsets,
            epoch: Default::default(),
            records: (0..records).map(record).collect(),
        };
        own.call(scan(Some(plan.generation), vec![all])).map(drop).unwrap();
        own
    }

    /// Runs a batch of one call, as if other calls were still waiting.
    fn call(&mut self, call: QueueCall) -> Result<CallResponse<Reply>, Error> {
        let answer = self.machine.answer(Call::Queue { id: self.id, call: Box::new(call) }, &mut self.batch);
        self.machine.finish(&mut self.batch);
        self.machine.take_effects();
        answer
    }

    /// Asks for a record with a lease of 100 ms.
    fn acquire(&mut self, request: u128) -> CallResponse<Reply> {
        let acquire = AcquireRequest {
            credential: None,
            holder: "w".into(),
            request,
            max_records: 1,
            per_key: 1,
            lease_ms: 100,
            only: None,
            partitions: None,
            wait: LONG,
        };
        self.call(QueueCall::Work { settlements: Vec::new(), acquire: Some(acquire) }).unwrap()
    }

    fn leased(&mut self) -> usize {
        let Ok(CallResponse::Now(Reply::Describe(description))) = self.call(QueueCall::Describe) else {
            panic!("no figures")
        };
        description.summary.counts.leased
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_end_while_calls_keep_coming() {
    let mut machine = Machine::with(1).await;
    let _leased = machine.acquire(1);
    assert_eq!(machine.leased(), 1);

    machine.batch.now += Duration::from_secs(2);
    machine.leased();
    assert_eq!(machine.leased(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_of_a_large_queue_leave_time_for_workers() {
    let mut machine = Machine::with(40_000).await;
    let answered = (0..1_000).take_while(|_| machine.call(QueueCall::Unfinished { most: 1 }).is_ok()).count();
    assert!((2..200).contains(&answered), "{answered}");
    assert_eq!(machine.leased(), 0);

    machine.batch.now += Duration::from_secs(1);
    assert!(machine.call(QueueCall::Unfinished { most: 1 }).is_ok());
}

/// No call comes while the lease and the backoff end. The task sleeps until `next_check`.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_worker_is_woken() {
    let mut own = Machine::with(1).await;
    let _leased = own.acquire(1);
    let CallResponse::Later { mut reply, .. } = own.acquire(2) else { panic!("the worker does not wait") };

    let start = own.batch.now;
    let wall = own.batch.wall;
    let work_reply = (0..10).find_map(|_| {
        own.batch.now = own.machine.next_check()?;
        own.batch.wall = wall.after(own.batch.now - start);
        own.batch.earliest = own.batch.wall;
        own.machine.expire(&mut own.batch);
        own.machine.finish(&mut own.batch);
        own.machine.take_effects();
        reply.try_recv().ok()
    });
    assert!(matches!(work_reply, Some(Reply::Work(work_reply)) if work_reply.grant.len() == 1));
    assert!(own.batch.now - start < Duration::from_secs(2));
}

/// The queue has a topic and a dead-letter topic.
#[tokio::test(flavor = "multi_thread")]
async fn the_reply_to_a_scan_leaves_out_the_other_sources() {
    let mut machine = Machine::with(1).await;
    let mut plan_after = |generation, results| {
        let call = QueueCall::Scan { generation, results, paused: Vec::new(), wait: Duration::ZERO };
        let Ok(CallResponse::Now(Reply::Scan(Some(plan)))) = machine.call(call) else { panic!("no plan") };
        plan
    };

    let whole = plan_after(None, ScanResults::default());
    let results = ScanResults { starts: [(SourceIndex(0), Offset::ZERO)].into(), ..ScanResults::default() };
    let partial = plan_after(Some(whole.generation), results);
    assert_eq!([whole, partial].map(|plan| (plan.sources.len(), plan.is_partial)), [(2, false), (1, true)]);
}

//! Queues on a disk that loses power, and beside retention.

use tidegate_types::GroupId;
use tidegate_types::record::Header;
use tidegate_types::record::schedule;

use super::*;
use crate::queues::{End, Outcome, Verdict};
use crate::{Job, NewRecord, QueueChange, QueueFigures, ReceiveRequest, Settle};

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
        let verdict = Settle { receipt: job.receipt.clone(), verdict: Verdict::Ack, error: None };
        self.gateway.settle(&name(), vec![verdict]).await.unwrap()[0]
    }

    async fn figures_when(&self, is_meant: impl Fn(&QueueFigures) -> bool) -> QueueFigures {
        let look = async {
            loop {
                let figures = self.gateway.describe_queue(&name()).await.unwrap().figures;
                if is_meant(&figures) {
                    return figures;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LONG, look).await.unwrap()
    }
}

/// The power is cut right after each answer.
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
        assert_eq!(node.figures_when(|_| true).await.counts.leased, 1);

        assert_eq!(node.acknowledge(&job).await, Outcome::Ok);
        node = node.crash(Crash::LoseAll).await;
        assert_eq!(node.acknowledge(&job).await, Outcome::Finished);
    }
    node.stop().await;
}

/// A worker gets no lease that the disk does not have.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_waits_for_its_sync() {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    node.queue(&topic).await;
    node.produce(&topic, &["0"]).await.unwrap();
    node.figures_when(|figures| figures.counts.ready == 1).await;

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

    let figures = node.figures_when(|figures| figures.dead == 1).await;
    assert_eq!((figures.totals[&End::Acknowledged], figures.totals[&End::Lost]), (9, 1));
    node.stop().await;
}

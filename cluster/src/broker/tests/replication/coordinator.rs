//! Tests the coordinator runtime, using a counter as its state machine.

use tidegate_machines::coordinator::wire::{Reader, WireError};
use tidegate_machines::coordinator::{CallBatch, CallResponse, InternalTopic, StateMachine};
use tidegate_model::log_state::PartitionRef;
use tidegate_types::{BatchHeader, Record};

use super::super::*;
use super::cluster::{Cluster, FIRST, until};
use super::world::{A, B};

/// A call adds a number, and returns the sum. A call without a number returns when the counter is dropped.
#[derive(Default)]
struct Counter {
    sum: i64,
    alive: watch::Sender<()>,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Add(Option<i64>);

#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Sum(i64);

tidegate_machines::json_messages!(Add, Sum);

impl StateMachine for Counter {
    const TOPIC: InternalTopic = InternalTopic { name: "t", partitions: 1, config: &[] };
    const QUEUE: &'static str = "additions";

    type Call = Add;
    type Reply = Sum;
    type Record = i64;
    /// Publishes the sum.
    type Effect = i64;

    fn encode(added: &i64) -> (Vec<u8>, Option<Vec<u8>>) {
        (Vec::new(), Some(added.to_be_bytes().to_vec()))
    }

    fn replay(&mut self, _: &BatchHeader, record: &Record<'_>) -> Result<(), WireError> {
        self.sum += Reader::new(record.value.unwrap()).i64()?;
        Ok(())
    }

    fn answer(&mut self, Add(call): Add, batch: &mut CallBatch<i64>) -> Result<CallResponse<Sum>, Error> {
        let Some(added) = call else {
            return Ok(CallResponse::After {
                change: self.alive.subscribe(),
                at_most: 10 * LONG,
                reply: Sum(self.sum),
            });
        };
        self.sum += added;
        batch.records.push(added);
        Ok(CallResponse::Now(Sum(self.sum)))
    }

    fn take_effects(&mut self) -> Vec<i64> {
        vec![self.sum]
    }

    fn is_repeatable(Add(call): &Add) -> bool {
        call.is_none()
    }
}

/// Two nodes with their coordinators. A leads, and has the sum 1.
async fn start() -> (Cluster, [Arc<Coordinators<Counter>>; 2], PartitionRef) {
    start_publishing(watch::Sender::default()).await
}

async fn start_publishing(sums: watch::Sender<i64>) -> (Cluster, [Arc<Coordinators<Counter>>; 2], PartitionRef) {
    let publish = move |sum| {
        sums.send_replace(sum);
        std::future::pending().boxed()
    };
    let cluster = Cluster::start(2, &[("min.insync.replicas", "2")]).await;
    let counters = [A, B].map(|node| {
        let broker = &cluster.brokers[node];
        Coordinators::<Counter>::start(
            Kind::Group,
            broker.partitions(),
            broker.fetch_context(),
            &Limits::default(),
            publish.clone(),
        )
        .unwrap()
    });

    let at = PartitionRef::new(&cluster.topic, FIRST);
    assert_eq!(counters[A].call(&at, Add(Some(1))).await.unwrap(), Sum(1));
    (cluster, counters, at)
}

/// The machine forgets a change that the log has refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_append_replays_the_log() {
    let (cluster, counters, at) = start().await;
    let bytes = cluster.brokers[A].config().limits.partition_in_flight_bytes;
    let partition = cluster.partition(A, FIRST);
    // The first append has released its permits by the time this job runs.
    partition.with_log(|_| ()).await.unwrap();
    let all = partition.reserve(bytes, cluster.brokers[A].request_memory()).unwrap();
    assert_eq!(counters[A].call(&at, Add(Some(10))).await.unwrap_err().code(), ErrorCode::Overloaded);

    drop(all);
    assert_eq!(counters[A].call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_memory_for_requests_keeps_its_machines() {
    let (cluster, counters, at) = start().await;
    let memory = cluster.brokers[A].request_memory();
    let _all = memory.admit(memory.free()).unwrap();
    assert_eq!(counters[A].call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    cluster.stop().await;
}

/// The leader has synced the record, and its follower has not.
#[tokio::test(flavor = "multi_thread")]
async fn answers_and_effects_wait_for_the_high_watermark() {
    let (sums, mut published) = watch::channel(0);
    let (cluster, counters, at) = start_publishing(sums).await;
    cluster.disks[B].set_plan(FaultPlan { sync_delay: Duration::MAX, ..FaultPlan::default() });
    let mut call = Box::pin(counters[A].call(&at, Add(Some(2))));
    assert!((&mut call).now_or_never().is_none());

    cluster.until(A, "A has synced", |now| now.synced_end.get() == 2).await;
    let early = tokio::time::timeout(Duration::from_millis(100), &mut call).await;
    let early_sum = *published.borrow();
    cluster.disks[B].set_plan(FaultPlan::default());
    assert!(early.is_err() && early_sum == 1);
    until("the effect has begun", published.wait_for(|sum| *sum == 3)).await.unwrap();
    assert_eq!(call.await.unwrap(), Sum(3));
    cluster.stop().await;
}

/// The long poll ends when the state machine is dropped. The next leader recovers the state.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_leadership_ends_the_task() {
    let (cluster, counters, at) = start().await;
    let mut poll = Box::pin(counters[A].call_once(&at, Add(None)));
    assert!((&mut poll).now_or_never().is_none());
    assert_eq!(counters[A].call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    assert!((&mut poll).now_or_never().is_none());

    cluster.elect(B).await;
    assert_eq!(until("the machine of A is dropped", poll).await.unwrap(), Sum(1));
    assert_eq!(counters[B].call(&at, Add(Some(4))).await.unwrap(), Sum(7));
    cluster.stop().await;
}

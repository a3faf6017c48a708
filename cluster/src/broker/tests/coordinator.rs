//! Tests the coordinator runtime, using a counter as its state machine.

use tidegate_machines::coordinator::wire::{Reader, WireError};
use tidegate_machines::coordinator::{CallBatch, CallResponse, InternalTopic, StateMachine};
use tidegate_model::log_state::PartitionRef;
use tidegate_types::{BatchHeader, Record};

use super::*;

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
    type Effect = ();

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

    fn is_repeatable(Add(call): &Add) -> bool {
        call.is_none()
    }
}

/// A node whose counter has the sum 1.
async fn start() -> (Node, Arc<Coordinators<Counter>>, PartitionRef) {
    let node = Node::start(Faulty::new()).await;
    let topic = node.topic("t", &[]).await;
    let counter = Coordinators::<Counter>::start(
        Kind::Group,
        node.broker.partitions(),
        node.broker.fetch_context(),
        &Limits::default(),
        |()| std::future::pending().boxed(),
    )
    .unwrap();

    let at = PartitionRef::new(&topic, PartitionIndex::new(0));
    assert_eq!(counter.call(&at, Add(Some(1))).await.unwrap(), Sum(1));
    (node, counter, at)
}

/// The machine forgets a change that the log has refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_append_replays_the_log() {
    let (node, counter, at) = start().await;
    let bytes = node.broker.config().limits.partition_in_flight_bytes;
    let partition = node.broker.partitions().replica(at.id, at.partition).unwrap();
    // The first append has released its permits by the time this job runs.
    partition.with_log(|_| ()).await.unwrap();
    let all = partition.reserve(bytes, node.broker.request_memory()).unwrap();
    assert_eq!(counter.call(&at, Add(Some(10))).await.unwrap_err().code(), ErrorCode::Overloaded);

    drop(all);
    assert_eq!(counter.call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_memory_for_requests_keeps_its_machines() {
    let (node, counter, at) = start().await;
    let memory = node.broker.request_memory();
    let _all = memory.admit(memory.free()).unwrap();
    assert_eq!(counter.call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    node.stop().await;
}

/// The long poll ends when the state machine is dropped.
#[tokio::test(flavor = "multi_thread")]
async fn a_lost_leadership_ends_the_task() {
    let (node, counter, at) = start().await;
    let mut poll = Box::pin(counter.call_once(&at, Add(None)));
    assert!((&mut poll).now_or_never().is_none());
    assert_eq!(counter.call(&at, Add(Some(2))).await.unwrap(), Sum(3));
    assert!((&mut poll).now_or_never().is_none());

    node.metadata.fence(node.broker.config().node_id);
    assert_eq!(until("the machine is dropped", poll).await.unwrap(), Sum(1));
    node.stop().await;
}

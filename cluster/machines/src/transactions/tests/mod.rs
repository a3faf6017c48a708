//! The pure rules of a coordinator, with a log in memory.

mod all_orders;
mod scenarios;

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_types::topic_config::Durability;
use tidegate_types::{
    LeaderEpoch, NodeId, Offset, Outcome, PartitionIndex, ProducerEpoch, Timestamp, TopicId, TopicName, TransactionalId,
};
use tokio::time::Instant;

use super::calls::{Access, Begin, Call, KafkaCall, PlannedBatch, Reply, RequestKey, Sealed, Write, Written};
use super::decisions::{Decision, Step, Transactions};
use super::log_record::LogRecord;

const TIMEOUT: Duration = Duration::from_secs(30);
const INIT: KafkaCall = KafkaCall::Init { owner: None, timeout: TIMEOUT, presented: None };
const CALLER: Access = Access { caller: None, scope: None, credential: None, reaches_all: false };

/// A coordinator whose writes all succeed.
#[derive(Debug, Clone)]
struct Coordinator {
    machine: Transactions,
    log: Vec<LogRecord>,
    epoch: u8,
    now: Instant,
    wall: Timestamp,
}

impl Coordinator {
    fn new() -> Self {
        let machine = Transactions::new(PartitionIndex::new(3), LeaderEpoch::ZERO, 0);
        Self { machine, log: Vec::new(), epoch: 0, now: Instant::now(), wall: Timestamp::from_millis(1 << 40) }
    }

    fn step<T>(&mut self, run: impl FnOnce(&mut Transactions, &mut Step) -> T) -> T {
        let mut step = Step::new(self.now, self.wall);
        let result = run(&mut self.machine, &mut step);
        self.log.append(&mut step.records);
        self.machine.woken.clear();
        result
    }

    fn call(&mut self, call: Call) -> Result<Decision, Error> {
        self.step(|machine, step| machine.answer(call, step))
    }

    /// Ends the transaction of a client that keeps its epoch.
    fn seal_and_end(
        &mut self,
        producer: ProducerEpoch,
        outcome: Outcome,
        first_offsets: Vec<(PartitionRef, Offset)>,
    ) -> Result<Decision, Error> {
        let end = |sealed| kafka(KafkaCall::End { producer, outcome, keeps_epoch: true, sealed });
        let first = self.call(end(None))?;
        let Reply::Seal { round, .. } = first.reply else { return Ok(first) };
        self.call(end(Some(Sealed { round, first_offsets })))
    }

    /// Replaces the machine by one that knows only the log.
    fn fail_over(&mut self) {
        self.epoch += 1;
        let seed = u64::from(self.epoch) << 32;
        self.machine = Transactions::new(PartitionIndex::new(3), LeaderEpoch::new(self.epoch.into()), seed);
        for record in &self.log {
            self.machine.replay(&record.key, record.value.as_deref()).unwrap();
        }
        self.step(Transactions::begin);
    }
}

fn partition(index: usize) -> PartitionRef {
    let partition = PartitionIndex::new(index.try_into().unwrap());
    PartitionRef { topic: TopicName::new("t").unwrap(), id: TopicId::new(uuid::Uuid::nil()), partition }
}

fn name() -> TransactionalId {
    TransactionalId::new("n").unwrap()
}

fn kafka(call: KafkaCall) -> Call {
    Call::Kafka { name: name(), call, connection: None }
}

/// One record for each of two partitions.
fn write(attempt: u64) -> Write {
    let batches = Vec::from([0, 1].map(|index| PlannedBatch { of: partition(index), records: 1 }));
    Write { attempt, content: 0, node: NodeId::new(1), online_since: Some(1), batches, offsets: None, receipts: None }
}

fn written(results: &str) -> Written {
    let offsets = vec![Offset::ZERO..Offset::ZERO.next(); 2];
    Written { offsets, durability: Durability::Fsync, results: results.to_owned() }
}

fn long() -> Begin {
    Begin { access: CALLER, name: None, timeout: TIMEOUT, key: None, write: None, follows: None }
}

fn keyed(key: i64, attempt: u64) -> Begin {
    Begin { key: Some(RequestKey { id: key, content: 0 }), write: Some(write(attempt)), ..long() }
}

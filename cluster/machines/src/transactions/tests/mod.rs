//! Tests the transaction coordinator's logic with an in-memory log.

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

use super::calls::{
    Access, Begin, Call, GuardsRevoked, KafkaCall, PlannedBatch, Reply, RequestKey, Write, WrittenStep,
};
use super::decisions::{CallBatch, Decision, Transactions};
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

    fn in_batch<T>(&mut self, run: impl FnOnce(&mut Transactions, &mut CallBatch) -> T) -> T {
        let mut batch = CallBatch::new(self.now, self.wall);
        let result = run(&mut self.machine, &mut batch);
        self.log.append(&mut batch.records);
        self.machine.woken.clear();
        result
    }

    fn call(&mut self, call: Call) -> Result<Decision, Error> {
        self.in_batch(|machine, batch| machine.answer(call, batch))
    }

    /// Ends the transaction of a client that keeps its epoch.
    fn revoke_and_end(
        &mut self,
        producer: ProducerEpoch,
        outcome: Outcome,
        first_offsets: Vec<(PartitionRef, Offset)>,
    ) -> Result<Decision, Error> {
        let end = |revoked| kafka(KafkaCall::End { producer, outcome, keeps_epoch: true, revoked });
        let first = self.call(end(None))?;
        let Reply::RevokeGuards { round, .. } = first.reply else { return Ok(first) };
        self.call(end(Some(GuardsRevoked { round, first_offsets })))
    }

    /// Replaces the machine by one that knows only the log.
    fn fail_over(&mut self) {
        self.epoch += 1;
        let seed = u64::from(self.epoch) << 32;
        self.machine = Transactions::new(PartitionIndex::new(3), LeaderEpoch::new(self.epoch.into()), seed);
        for record in &self.log {
            self.machine.replay(&record.key, record.value.as_deref()).unwrap();
        }
        self.in_batch(Transactions::begin);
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

fn written(results: &str) -> WrittenStep {
    let offsets = vec![Offset::ZERO..Offset::ZERO.next(); 2];
    WrittenStep { offsets, durability: Durability::Fsync, results: results.to_owned() }
}

fn long() -> Begin {
    Begin { access: CALLER, name: None, timeout: TIMEOUT, key: None, write: None, follows: None }
}

fn keyed(key: i64, attempt: u64) -> Begin {
    Begin { key: Some(RequestKey { id: key, content: 0 }), write: Some(write(attempt)), ..long() }
}

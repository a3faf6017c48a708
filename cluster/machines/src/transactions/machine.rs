//! Implements the coordinator state machine trait for transactions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::image::MetadataImage;
use tidegate_types::{BatchHeader, LeaderEpoch, PartitionIndex, Record, TransactionalId};
use tokio::sync::oneshot;
use tokio::time::Instant;
use uuid::Uuid;

use super::calls::{Call, Reply};
use super::decisions::{CallBatch, Decision, PendingMarkers, Transactions};
use super::log_record::LogRecord;
use crate::coordinator::wire::WireError;
use crate::coordinator::{CallResponse, InternalTopic, StateMachine};
use crate::json_messages;

/// The topic with the state of all transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The longest that the coordinator delays a reply while it waits for transaction markers to be written, or for an
/// earlier request to finish. After this time it replies anyway.
const REPLY_WAIT: Duration = Duration::from_secs(1);

/// The coordinator of one partition of `__transaction_state`. It holds that partition's transactions, and the requests
/// that are waiting for them.
#[derive(Debug)]
pub struct TransactionCoordinator {
    transactions: Transactions,
    waiting: HashMap<TransactionalId, Vec<Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    sender: oneshot::Sender<Reply>,
    reply: Reply,
}

impl Default for TransactionCoordinator {
    fn default() -> Self {
        Self::leading(PartitionIndex::new(0), LeaderEpoch::ZERO)
    }
}

json_messages!(Call, Reply);

impl StateMachine for TransactionCoordinator {
    /// The internal topic `__transaction_state`. Losing a commit decision could leave a transaction partly committed.
    /// The configs are therefore set explicitly, so that less safe cluster-wide topic defaults do not apply.
    const TOPIC: InternalTopic = InternalTopic {
        name: TRANSACTIONS_TOPIC,
        partitions: 50,
        config: &[
            ("cleanup.policy", "compact"),
            ("durability", "fsync"),
            ("max.compaction.lag.ms", "9223372036854775807"),
            ("min.compaction.lag.ms", "900000"),
            ("segment.bytes", "16777216"),
            ("unclean.leader.election.enable", "false"),
        ],
    };
    const QUEUE: &'static str = "requests waiting for the coordinator of the transaction";

    type Call = Call;
    type Reply = Reply;
    type Record = LogRecord;
    type Effect = PendingMarkers;

    fn leading(partition: PartitionIndex, epoch: LeaderEpoch) -> Self {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        Self { transactions: Transactions::new(partition, epoch, high ^ low), waiting: HashMap::new() }
    }

    fn encode(record: &LogRecord) -> (Vec<u8>, Option<Vec<u8>>) {
        (record.key.clone(), record.value.clone())
    }

    fn large_bytes(record: &LogRecord) -> usize {
        record.value.as_ref().map_or(0, Vec::len)
    }

    fn replay(&mut self, _: &BatchHeader, record: &Record<'_>) -> Result<(), WireError> {
        self.transactions.replay(record.key.unwrap_or_default(), record.value)
    }

    fn begin(&mut self, _: Arc<MetadataImage>, batch: &mut CallBatch) {
        self.transactions.begin(batch);
    }

    fn refresh(&mut self, image: Arc<MetadataImage>, batch: &mut CallBatch) {
        self.transactions.refresh(&image, batch);
    }

    fn answer(&mut self, call: Call, batch: &mut CallBatch) -> Result<CallResponse<Reply>, Error> {
        let decision = self.transactions.answer(call, batch);
        for woken in self.transactions.woken.drain(..) {
            for Waiter { sender, reply } in self.waiting.remove(&woken.name).unwrap_or_default() {
                let _ = sender.send(reply.when(&woken));
            }
        }

        let Decision { reply, waits_for } = decision?;
        let Some(name) = waits_for else { return Ok(CallResponse::Now(reply)) };
        let (sender, later) = oneshot::channel();
        let waiters = self.waiting.entry(name).or_default();
        waiters.retain(|waiter| !waiter.sender.is_closed());
        waiters.push(Waiter { sender, reply: reply.clone() });
        Ok(CallResponse::Later { reply: later, at_most: REPLY_WAIT, otherwise: reply })
    }

    fn take_effects(&mut self) -> Vec<PendingMarkers> {
        std::mem::take(&mut self.transactions.endings)
    }

    fn is_repeatable(_: &Call) -> bool {
        true
    }

    fn expire(&mut self, batch: &mut CallBatch) {
        self.transactions.expire(batch);
    }

    fn next_check(&self) -> Option<Instant> {
        self.transactions.next_check()
    }
}

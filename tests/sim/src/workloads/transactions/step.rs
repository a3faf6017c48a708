//! Builds the requests of HTTP transactions, and enters their results in the ledger.

use std::time::Duration;

use tidegate_cluster::{
    CommittedTransaction, Gateway, GroupProgress, NamedProducer, ProduceOptions, ProduceResponse, TransactionOptions,
    TransactionStep,
};
use tidegate_types::{Outcome, PartitionIndex, TransactionId};
use tracing::debug;

use super::ledger::{Batch, Ledger};
use crate::client::{Failure, new_record, request, retry};
use crate::random::{one_in, pick};

/// The writes of one request.
pub struct Step<'l> {
    ledger: &'l Ledger,
    transaction: usize,
    batches: Vec<Batch>,
    group: Option<GroupProgress>,
}

pub fn draw_options(name: Option<NamedProducer>) -> TransactionOptions {
    TransactionOptions { timeout: Some(Duration::from_millis(pick(&[300, 2_000, 5_000]))), name }
}

pub fn note_commit(ledger: &Ledger, transaction: usize, committed: &CommittedTransaction) {
    ledger.settle(transaction, Outcome::Commit);
    if committed.is_visible {
        ledger.expect_visible(transaction);
    } else {
        debug!("{}: transaction {transaction} is committed, but not yet visible", ledger.topic);
    }
}

impl<'l> Step<'l> {
    pub fn draw(ledger: &'l Ledger, transaction: usize, group: Option<GroupProgress>) -> Self {
        let batches = (0..pick(&[1, 2, 3])).map(|_| ledger.draw_batch(transaction)).collect();
        Self { ledger, transaction, batches, group }
    }

    /// Returns a function that builds the step on the node that receives the request.
    fn builder(&self) -> impl FnOnce(&Gateway) -> Result<TransactionStep, Failure> + use<> {
        let topic = self.ledger.topic;
        let batches = self.batches.clone();
        let group = self.group.clone();
        move |gateway| {
            let mut step = gateway.transaction_step()?;
            for batch in batches {
                let partition = Some(PartitionIndex::new(batch.partition));
                let options = ProduceOptions { partition, ..ProduceOptions::default() };
                let mut produce = gateway.produce(&*gateway.topic(topic)?, options)?;
                for key in batch.ids.map(usize::to_be_bytes) {
                    step.add_content(&key);
                    produce.push(&new_record(Some(&key), Some(&key)))?;
                }
                step.add_part(produce)?;
            }

            if let Some(group) = group {
                step.set_group(group);
            }
            Ok(step)
        }
    }

    fn acknowledge(&self, produced: &[ProduceResponse]) {
        assert_eq!(produced.len(), self.batches.len(), "transaction {} lacks results", self.transaction);
        for (batch, response) in self.batches.iter().zip(produced) {
            let receipt = response.partitions[0].receipt.expect("a transactional write has offsets");
            self.ledger.acknowledge(batch, receipt.base_offset.get());
        }
    }

    /// Writes the step as part of an open transaction.
    pub async fn write(&self, id: TransactionId, number: u32) -> Result<(), Failure> {
        let send = |gateway: &'static Gateway| {
            let build = self.builder();
            async move { Ok(gateway.write_step(id, number, build(gateway)?).await?) }
        };
        retry("write step", send).await.map(|produced| self.acknowledge(&produced))
    }

    /// Runs the step as a whole transaction. Retries only if a key or the group's offsets prevent duplicates.
    pub async fn execute(&self, name: Option<NamedProducer>, has_key: bool) -> Result<(), Failure> {
        let Self { ledger, transaction, .. } = *self;
        let send = |gateway: &'static Gateway| {
            let build = self.builder();
            let options = draw_options(name.clone());
            let key = has_key.then(|| format!("{}-{transaction}", ledger.topic));
            async move { Ok(gateway.execute(options, key.as_deref(), build(gateway)?).await?) }
        };

        let mut may_have_effect = false;
        let committed = loop {
            let failure = match request("execute", send).await {
                Ok(committed) => break committed,
                Err(failure) => failure,
            };
            may_have_effect |= failure.may_have_effect();
            if !failure.is_transient() || !(has_key || self.group.is_some()) {
                if !may_have_effect {
                    ledger.settle(transaction, Outcome::Abort);
                }
                return Err(failure);
            }
        };

        if committed.is_replay {
            debug!("{}: a retry finds transaction {transaction} committed", ledger.topic);
            assert!(may_have_effect, "{}: a rejected request has committed transaction {transaction}", ledger.topic);
        }
        self.acknowledge(&committed.produced);
        note_commit(ledger, transaction, &committed);

        if has_key && one_in(8) {
            let again = retry("execute", send).await.expect("a retry gets the original response");
            assert_eq!(again.id, committed.id, "{}: transaction {transaction} is committed twice", ledger.topic);
            self.acknowledge(&again.produced);
        }
        Ok(())
    }
}

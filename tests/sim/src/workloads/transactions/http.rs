//! HTTP clients that run transactions in one request or in several, and that fence each other with a transactional id.

use std::cell::Cell;

use futures_util::future::join_all;
use tidegate_cluster::{AbortReason, Error, Gateway, NamedProducer, TransactionError};
use tidegate_types::{Outcome, TransactionId, TransactionalId};
use tokio::time::sleep;
use tracing::debug;

use super::ledger::Ledger;
use super::pipeline::Pipeline;
use super::step::{Step, draw_options, note_commit};
use crate::client::{Failure, retry};
use crate::faults::FaultKind;
use crate::random::{self, one_in, pick};
use crate::world::world;

struct Writers {
    ledger: Ledger,
    /// The highest epoch that a claim of the transactional id has returned.
    epoch: Cell<i64>,
}

pub async fn run() {
    let (ledger, output) = tokio::join!(Ledger::create("transactions"), Ledger::create("transaction-results"));
    let writers = Writers { ledger, epoch: Cell::new(0) };
    let pipeline = Pipeline::new(&writers.ledger, output);

    let write = async {
        join_all([false, false, true, true].map(|is_named| writers.write(is_named))).await;
        writers.execute(None, true).await.expect("a transaction commits after the faults");
    };
    let input = async {
        tokio::join!(write, writers.ledger.read_while(|| world().is_running()));
        pipeline.finish_with(writers.ledger.verify().await);
    };
    tokio::join!(input, pipeline.run());
}

impl Writers {
    async fn write(&self, is_named: bool) {
        let mut name = None;
        let mut last = None;
        while world().is_running() {
            if is_named && name.is_none() {
                name = Some(self.claim().await);
            }

            let result = if one_in(2) {
                self.execute(name.clone(), !one_in(4)).await
            } else {
                self.run_steps(name.clone()).await.map(|ended| last = ended.or(last))
            };
            match result {
                Ok(()) => {}
                Err(Failure::Error(Error::ProducerFenced { current })) => {
                    let own = name.take().expect("only a named producer can be fenced").epoch;
                    debug!("epoch {own} is fenced by epoch {current}");
                    assert!(current > own, "epoch {own} is fenced by the older epoch {current}");
                    world().finishing.run_until_cancelled(sleep(random::millis(..4_000))).await;
                }
                Err(Failure::Error(Error::Transaction(TransactionError::Aborted(reason)))) => note_abort(reason),
                Err(failure) => {
                    assert!(failure.is_transient() || is_forgotten(&failure), "a transaction got {failure}")
                }
            }

            // A late abort must report the original outcome, even after a change of coordinator.
            if let Some(ended) = last.take_if(|_| one_in(5)) {
                self.abort(ended).await;
            }
            sleep(random::millis(..800)).await;
        }
    }

    async fn claim(&self) -> NamedProducer {
        let id = || TransactionalId::new("importer").unwrap();
        let before = self.epoch.get();
        let claim = |gateway: &'static Gateway| async move { Ok(gateway.claim_transactional_id(&id()).await?) };
        let epoch = retry("claim", claim).await.unwrap();

        assert!(epoch > before, "a claim returned epoch {epoch} after epoch {before}");
        self.epoch.set(self.epoch.get().max(epoch));
        NamedProducer { id: id(), epoch }
    }

    fn allow_commit_unless_fenced(&self, transaction: usize, name: Option<&NamedProducer>) {
        if name.is_none_or(|name| name.epoch == self.epoch.get()) {
            self.ledger.allow_commit(transaction);
        }
    }

    async fn execute(&self, name: Option<NamedProducer>, has_key: bool) -> Result<(), Failure> {
        let transaction = self.ledger.begin();
        self.allow_commit_unless_fenced(transaction, name.as_ref());
        Step::draw(&self.ledger, transaction, None).execute(name, has_key).await
    }

    /// Runs a transaction of several requests, and returns it unless the client abandons it.
    async fn run_steps(&self, name: Option<NamedProducer>) -> Result<Option<Begun>, Failure> {
        let begin = |gateway: &'static Gateway| {
            let options = draw_options(name.clone());
            async move { Ok(gateway.begin_transaction(options).await?) }
        };
        let id = retry("begin", begin).await?.id;
        let transaction = self.ledger.begin();
        let begun = Begun { id, transaction };
        debug!("transaction {transaction} has the id {id}");

        let steps = pick(&[1, 2, 3]);
        for number in 0..steps {
            Step::draw(&self.ledger, transaction, None).write(id, number).await?;
            sleep(random::millis(..pick(&[1, 50, 600]))).await;
        }

        if one_in(20) {
            debug!("transaction {transaction} is abandoned");
            return Ok(None);
        }

        let commit = async {
            self.allow_commit_unless_fenced(transaction, name.as_ref());
            self.commit(begun, steps).await;
        };
        match random::number(..6) {
            0 => self.abort(begun).await,
            1 => _ = tokio::join!(commit, self.abort(begun)),
            _ => commit.await,
        }
        Ok(Some(begun))
    }

    async fn commit(&self, Begun { id, transaction }: Begun, steps: u32) {
        match retry("commit", |gateway| async move { Ok(gateway.commit_transaction(id, steps).await?) }).await {
            Ok(committed) => note_commit(&self.ledger, transaction, &committed),
            Err(Failure::Error(Error::Transaction(TransactionError::Aborted(reason)))) => {
                note_abort(reason);
                self.ledger.settle(transaction, Outcome::Abort);
            }
            Err(failure) => assert!(is_forgotten(&failure), "the commit of transaction {transaction} got {failure}"),
        }
    }

    async fn abort(&self, Begun { id, transaction }: Begun) {
        match retry("abort", |gateway| async move { Ok(gateway.abort_transaction(id).await?) }).await {
            Ok(_) => self.ledger.settle(transaction, Outcome::Abort),
            Err(Failure::Error(Error::Transaction(TransactionError::Committed))) => {
                self.ledger.settle(transaction, Outcome::Commit);
            }
            Err(failure) => assert!(is_forgotten(&failure), "the abort of transaction {transaction} got {failure}"),
        }
    }
}

/// A transaction's id in the cluster, and its number in the ledger.
#[derive(Clone, Copy)]
struct Begun {
    id: TransactionId,
    transaction: usize,
}

/// After a clock jump, a transaction can seem too old for the coordinator to know its outcome.
fn is_forgotten(failure: &Failure) -> bool {
    matches!(failure, Failure::Error(Error::Transaction(TransactionError::NotFound)))
        && world().plan.has(FaultKind::ClockJump)
}

fn note_abort(reason: AbortReason) {
    match reason {
        AbortReason::Requested => debug!("an abort arrived before a concurrent commit"),
        AbortReason::Timeout => debug!("a transaction has timed out"),
        AbortReason::Fenced => debug!("an open transaction was fenced"),
        AbortReason::StepFailed => debug!("a failed step has aborted its transaction"),
        AbortReason::CoordinatorChanged => debug!("a change of coordinator has aborted a transaction"),
        AbortReason::Administrator | AbortReason::Revoked => panic!("a transaction was aborted with {reason:?}"),
    }
}

//! Transactions. The node that gets a request writes its records, and the coordinator decides.
//!
//! | answer | synced on all in-sync replicas by then | a crash before it leaves |
//! |---|---|---|
//! | begin | nothing | nothing |
//! | step | its batches, pending offsets and locked receipts | batches that no reader gets |
//! | commit | the decision; with `is_visible` also all markers | an abort, or a decision that is carried out later |

mod admin;
mod kafka;
mod results;
pub(super) mod step;

use std::time::Duration;

use tidegate_machines::coordinator::StateMachine as _;
use tidegate_machines::transactions::{
    Access, Begin, Call, Ended, NamedProducer, Reply, RequestKey, TRANSACTIONS_TOPIC, TransactionCoordinator, WINDOW,
};
use tidegate_model::error::{AbortReason, Error, TransactionError};
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::{AccessError, Operation, Resource};
use tidegate_model::tasks;
use tidegate_types::topic_config::Durability;
use tidegate_types::{ErrorCode, PartitionIndex, SideEffects, Timestamp, TransactionId, TransactionalId};
use tokio::time::Instant;

use self::step::{PreparedStep, StepError, TransactionStep, WriteFailure};
use super::Gateway;
use super::produce::response::ProduceResponse;
use super::topics::violation;
use crate::peer::message::json;

/// The longest timeout of a transaction without a name.
const UNNAMED_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// How long a request waits for an earlier one with its key, its name or its transaction.
const BUSY_WAIT: Duration = Duration::from_secs(15);

/// How a transaction begins.
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// The time from its begin to its deadline. `None` is 10 s for a single request, and 30 s otherwise.
    pub timeout: Option<Duration>,
    /// The name under which it runs.
    pub name: Option<NamedProducer>,
}

/// A long transaction that is open.
#[derive(Debug, Clone, Copy)]
pub struct BegunTransaction {
    /// Its id.
    pub id: TransactionId,
    /// Its deadline, by the clock of its coordinator.
    pub expires_at: Timestamp,
}

/// A transaction whose commit is decided.
#[derive(Debug, Clone)]
pub struct CommittedTransaction {
    /// Its id.
    pub id: TransactionId,
    /// Whether every later read has its records and offsets.
    pub is_visible: bool,
    /// The weakest durability of its topics.
    pub durability: Durability,
    /// The result of each part of a single request. A replay has none if its coordinator had no memory for them.
    pub produced: Vec<ProduceResponse>,
    /// Whether an earlier request with the same key has committed it.
    pub is_replay: bool,
    /// How long its key is remembered, in ms; `None` without a key.
    pub key_window_ms: Option<i64>,
}

impl CommittedTransaction {
    fn of(ended: &Ended) -> Self {
        Self {
            id: ended.id,
            is_visible: ended.is_visible,
            durability: ended.durability,
            produced: Vec::new(),
            is_replay: false,
            key_window_ms: ended.key.and(i64::try_from(WINDOW.as_millis()).ok()),
        }
    }

    fn replayed(ended: &Ended) -> Result<Self, Error> {
        let produced = ended.results.as_ref().map(|text| results::decode(text, ended.durability)).transpose()?;
        Ok(Self { produced: produced.unwrap_or_default(), is_replay: true, ..Self::of(ended) })
    }
}

impl Gateway {
    /// Writes a step and commits it. A repeated request with the same `key` gets the first result. Once polled, the
    /// transaction runs to its end.
    ///
    /// # Errors
    /// After [`Error::WriteTimeout`], the transaction may be committed. After any other error, this request commits
    /// nothing.
    pub async fn execute(
        &self,
        options: TransactionOptions,
        key: Option<&str>,
        step: TransactionStep,
    ) -> Result<CommittedTransaction, StepError> {
        let key = key.map(|key| self.request_key(key, &step)).transpose()?;
        let gateway = self.clone();
        to_its_end(async move { gateway.run_single(options, key, step).await }).await
    }

    /// The result of an earlier request with this key and the content of `step`. A protocol asks before it refuses a
    /// part, because a topic may have changed since the first attempt.
    ///
    /// # Errors
    /// [`Error::IdempotencyKeyReused`], or why the coordinator does not answer.
    pub async fn committed_before(
        &self,
        options: &TransactionOptions,
        key: &str,
        step: &TransactionStep,
    ) -> Result<Option<CommittedTransaction>, Error> {
        self.find_committed(options, self.request_key(key, step)?).await
    }

    async fn find_committed(
        &self,
        options: &TransactionOptions,
        key: RequestKey,
    ) -> Result<Option<CommittedTransaction>, Error> {
        let Ok(topic) = self.broker.topic(TRANSACTIONS_TOPIC) else { return Ok(None) };
        match self.ask(&self.choose_coordinator(&topic, options, Some(key), 0), Call::FindKey { key }).await? {
            Reply::Ended(ended) => CommittedTransaction::replayed(&ended).map(Some),
            _ => Ok(None),
        }
    }

    async fn run_single(
        &self,
        options: TransactionOptions,
        key: Option<RequestKey>,
        step: TransactionStep,
    ) -> Result<CommittedTransaction, StepError> {
        let timeout = self.check_options(&options, Duration::from_secs(10))?;
        let step = match (self.prepare_step(step).await, key) {
            (Err(refusal), Some(key)) => return self.find_committed(&options, key).await?.ok_or(refusal),
            (prepared, _) => prepared?,
        };
        if key.is_none() && step.has_unguarded_results() {
            let detail = "it has the offsets of from_cursor, so a repeated request would write its records again; \
                          send an idempotency key";
            return Err(violation("/group/cursor", "needs-idempotency-key", detail).into());
        }

        // The requests of one second share a coordinator, so that their decisions share its appends.
        let second = self.now().millis().unsigned_abs() / 1_000;
        let at = self.choose_coordinator(&*self.transactions_topic().await?, &options, key, second);
        let write = Some(step.write.clone());
        let begin = Begin { access: self.own(), name: options.name, timeout, key, write, follows: None };
        let id = match self.ask(&at, Call::Begin(begin)).await {
            Ok(Reply::Begun(id)) => id,
            Ok(Reply::Ended(ended)) => return Ok(CommittedTransaction::replayed(&ended)?),
            Ok(_) => return Err(unexpected().into()),
            Err(error) => return Err(if key.is_some() { error } else { without_effects(error) }.into()),
        };

        let attempt = step.write.attempt;
        let sequences = step.write.sequences(|_| 0);
        let (produced, mut written) = match self.append_step(step, id, 0, sequences, timeout).await {
            Ok(appended) => appended,
            Err(failure) => {
                let is_recorded = self.fail(&at, id, &failure).await;
                // A replaced coordinator may not know the key, so the first attempt may have spoiled a condition.
                let error = if is_recorded || key.is_none() { failure.cause.error } else { Error::LeaderUnavailable };
                return Err(StepError { part: failure.cause.part, error: without_effects(error) });
            }
        };

        if key.is_some() {
            written.results = results::encode(&produced);
        }
        let error = match self.ask(&at, Call::EndStep { id, attempt, written: Some(written) }).await {
            Ok(Reply::Ended(ended)) => {
                return Ok(CommittedTransaction { produced, ..CommittedTransaction::of(&ended) });
            }
            Err(Error::Transaction(TransactionError::Aborted(reason))) => match reason {
                AbortReason::Timeout | AbortReason::StepFailed => not_in_time(),
                _ => TransactionError::Aborted(reason).into(),
            },
            _ => Error::WriteTimeout,
        };
        Err(error.into())
    }

    /// Begins a long transaction. An open one of the same name is aborted.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ProducerFenced`], [`Error::Overloaded`], [`Error::LeaderUnavailable`].
    pub async fn begin_transaction(&self, options: TransactionOptions) -> Result<BegunTransaction, Error> {
        self.authorize_producer()?;
        if options.name.is_none() && self.has_scope() {
            let detail = "an open transaction delays all readers of its partitions, so a token with a scope needs a \
                          transactional_id from scope.transactional_ids";
            return Err(AccessError::forbidden(detail).into());
        }
        let timeout = self.check_options(&options, Duration::from_secs(30))?;
        let at = self.choose_coordinator(&*self.transactions_topic().await?, &options, None, step::random());

        let begin = Begin { access: self.own(), name: options.name, timeout, key: None, write: None, follows: None };
        let Reply::Begun(id) = self.ask(&at, Call::Begin(begin)).await.map_err(without_effects)? else {
            return Err(unexpected());
        };
        Ok(BegunTransaction { id, expires_at: id.begun_at.after(timeout) })
    }

    /// Writes the step with this number, from 0. A copy of the last step gets its result again. Once polled, the step
    /// runs to its end.
    ///
    /// # Errors
    /// [`Error::Transaction`], and the errors of the parts. An error after the first append aborts the transaction.
    pub async fn write_step(
        &self,
        id: TransactionId,
        number: u32,
        step: TransactionStep,
    ) -> Result<Vec<ProduceResponse>, StepError> {
        let at = self.coordinator_of(id)?;
        let step = self.prepare_step(step).await?;
        let gateway = self.clone();
        to_its_end(async move { gateway.run_step(&at, id, number, step).await }).await
    }

    async fn run_step(
        &self,
        at: &PartitionRef,
        id: TransactionId,
        number: u32,
        step: PreparedStep,
    ) -> Result<Vec<ProduceResponse>, StepError> {
        let attempt = step.write.attempt;
        let begin = Call::BeginStep { id, access: self.own(), number, write: step.write.clone() };
        let appended = match self.ask(at, begin).await? {
            Reply::Granted { sequences, time_left } => self.append_step(step, id, number, sequences, time_left).await,
            Reply::Stepped { results, durability } => return Ok(results::decode(&results, durability)?),
            _ => return Err(unexpected().into()),
        };

        match appended {
            Ok((produced, mut written)) => {
                written.results = results::encode(&produced);
                self.ask(at, Call::EndStep { id, attempt, written: Some(written) }).await.map_err(with_effects)?;
                Ok(produced)
            }
            Err(failure) if !failure.has_appended => {
                self.ask(at, Call::EndStep { id, attempt, written: None }).await?;
                Err(failure.cause)
            }
            Err(mut failure) => {
                self.fail(at, id, &failure).await;
                // A retry of the step cannot succeed any more.
                if failure.cause.error.code().is_retryable() {
                    failure.cause.error = TransactionError::Aborted(AbortReason::StepFailed).into();
                }
                Err(failure.cause)
            }
        }
    }

    /// Commits a long transaction that has this number of steps. A repeated commit gets the same result.
    ///
    /// # Errors
    /// [`Error::Transaction`]; [`Error::WriteTimeout`] if the outcome is not known.
    pub async fn commit_transaction(&self, id: TransactionId, steps: u32) -> Result<CommittedTransaction, Error> {
        self.check_credential()?;
        let commit = Call::Commit { id, access: self.own(), steps };
        match self.ask(&self.coordinator_of(id)?, commit).await.map_err(with_effects)? {
            Reply::Ended(ended) => Ok(CommittedTransaction::of(&ended)),
            _ => Err(unexpected()),
        }
    }

    /// Aborts a transaction of the caller; with `alter` on the cluster, any. Returns why it is aborted, which may be
    /// an earlier reason. It also works after the caller's credential has ended.
    ///
    /// # Errors
    /// [`TransactionError::Committed`], [`TransactionError::NotFound`], [`Error::WriteTimeout`].
    pub async fn abort_transaction(&self, id: TransactionId) -> Result<AbortReason, Error> {
        let abort = Call::Abort { id, access: self.access(Operation::Alter) };
        match self.ask(&self.coordinator_of(id)?, abort).await {
            Ok(Reply::Ended(Ended { reason: Some(reason), .. }))
            | Err(Error::Transaction(TransactionError::Aborted(reason))) => Ok(reason),
            Ok(_) => Err(unexpected()),
            Err(error) => Err(with_effects(error)),
        }
    }

    /// Makes the caller the holder of a name, and returns its epoch. The open transaction of the name is aborted, and
    /// earlier epochs begin no more.
    ///
    /// # Errors
    /// As [`Gateway::begin_transaction`], and [`Error::WriteTimeout`].
    pub async fn claim_transactional_id(&self, name: &TransactionalId) -> Result<i64, Error> {
        self.authorize_name(name)?;
        let at = self.coordinator_of_name(name).await?;

        match self.ask(&at, Call::Claim { name: name.clone(), owner: self.owner(), follows: None }).await? {
            Reply::Claimed { epoch } => Ok(epoch),
            _ => Err(unexpected()),
        }
    }

    /// Aborts a transaction whose step has failed. Returns whether its coordinator has recorded that. Otherwise the
    /// step never ends, so the transaction cannot commit either.
    async fn fail(&self, at: &PartitionRef, id: TransactionId, failure: &WriteFailure) -> bool {
        self.ask(at, Call::FailStep { id, is_settled: failure.is_settled }).await.is_ok()
    }

    /// Calls a coordinator. The call is repeated while its reply asks for that.
    async fn ask(&self, at: &PartitionRef, mut call: Call) -> Result<Reply, Error> {
        let deadline = Instant::now() + BUSY_WAIT;
        loop {
            let reply = self.broker.transactions().call(at, call.clone()).await?;
            if !call.prepare_repeat(&reply) {
                return Ok(reply);
            }
            if Instant::now() >= deadline {
                return Err(Error::WriteTimeout);
            }
        }
    }

    /// Checks the name, and returns the timeout.
    fn check_options(&self, options: &TransactionOptions, default: Duration) -> Result<Duration, Error> {
        if let Some(name) = &options.name {
            self.authorize_name(&name.id)?;
        }

        let most = self.metadata().image.transaction_timeout_max();
        let timeout = options.timeout.unwrap_or(default.min(most));
        if timeout.is_zero() || timeout > most {
            let detail = format!("the timeout is 1 to {} ms (transaction.max.timeout.ms)", most.as_millis());
            return Err(violation("/timeout_ms", "out-of-range", detail));
        }
        if timeout > UNNAMED_TIMEOUT_MAX && options.name.is_none() {
            let detail = format!("a timeout above {} ms needs a transactional_id", UNNAMED_TIMEOUT_MAX.as_millis());
            return Err(violation("/timeout_ms", "needs-transactional-id", detail));
        }
        Ok(timeout)
    }

    /// Checks the right to use a transactional id.
    ///
    /// # Errors
    /// [`Error::Access`]; [`Error::Invalid`] for a reserved name.
    pub fn authorize_name(&self, name: &TransactionalId) -> Result<(), Error> {
        self.authorize(Operation::Write, Resource::transactional_id(name.as_str()))?;
        if name.as_str().starts_with("__") {
            let detail = "names that begin with '__' belong to the product itself";
            return Err(violation("/transactional_id", "reserved-name", detail));
        }
        Ok(())
    }

    /// The caller's own transactions, or all if it has this right on the cluster.
    fn access(&self, operation: Operation) -> Access {
        Access { reaches_all: self.may(operation, Resource::CLUSTER), ..self.own() }
    }

    fn own(&self) -> Access {
        let identity = self.identity();
        let hash = |scope| Some(self.metadata().image.secret?.derive_id(1 << 62, &[b"scope", &json(scope)]));
        let scope = identity.scope.as_ref().map(|scope| hash(scope).unwrap_or_default());
        Access { caller: self.owner(), scope, credential: self.credential(), reaches_all: false }
    }

    fn request_key(&self, key: &str, step: &TransactionStep) -> Result<RequestKey, Error> {
        let secret = self.metadata().image.secret.ok_or(Error::LeaderUnavailable)?;
        let key = self.own_key(key);
        let id = secret.derive_id(1 << 62, &[b"transaction", self.caller().name().as_bytes(), key.as_bytes()]);
        Ok(RequestKey { id, content: step.content() })
    }

    /// The topic of the coordinators. It is created at the first use.
    async fn transactions_topic(&self) -> Result<std::sync::Arc<Topic>, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        self.internal_topic(TransactionCoordinator::TOPIC).await
    }

    /// The coordinator of the name, else of the key. Without both it is the next one from `start` on that this node
    /// leads, or else that has a leader.
    fn choose_coordinator(
        &self,
        topic: &Topic,
        options: &TransactionOptions,
        key: Option<RequestKey>,
        start: u64,
    ) -> PartitionRef {
        let count = topic.partition_count();
        let index = |number: u64| PartitionIndex::new(u32::try_from(number % u64::from(count)).unwrap_or(0));
        let chosen = match (&options.name, key) {
            (Some(name), _) => PartitionIndex::new(name.id.partition(count)),
            (None, Some(key)) => index(key.id.unsigned_abs()),
            (None, None) => {
                let leader = |index: &PartitionIndex| topic.partition(*index)?.leader;
                let mut all = (0..u64::from(count)).map(|step| index(start.wrapping_add(step)));
                let local = all.clone().find(|index| leader(index) == Some(self.broker.config().node_id));
                local.or_else(|| all.find(|index| leader(index).is_some())).unwrap_or(index(start))
            }
        };
        PartitionRef::new(topic, chosen)
    }

    async fn coordinator_of_name(&self, name: &TransactionalId) -> Result<PartitionRef, Error> {
        let topic = self.transactions_topic().await?;
        Ok(PartitionRef::new(&topic, PartitionIndex::new(name.partition(topic.partition_count()))))
    }

    fn coordinator_of(&self, id: TransactionId) -> Result<PartitionRef, Error> {
        let topic = self.broker.topic(TRANSACTIONS_TOPIC).map_err(|_| TransactionError::NotFound)?;
        let index = id.producer.coordinator().filter(|index| topic.partition(*index).is_some());
        Ok(PartitionRef::new(&topic, index.ok_or(TransactionError::NotFound)?))
    }
}

/// Runs `work` in a task of its own. Otherwise a client that disconnects would hold up readers until its deadline.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, StepError>> + Send + 'static,
) -> Result<T, StepError> {
    tasks::run(work).await.unwrap_or_else(|_| Err(Error::WriteTimeout.into()))
}

/// The error of a request whose transaction cannot commit. It does not matter what has been written.
fn without_effects(error: Error) -> Error {
    let is_unclear = error.code().side_effects() == SideEffects::Possible || matches!(error, Error::NotLeader { .. });
    if is_unclear { not_in_time() } else { error }
}

fn not_in_time() -> Error {
    let detail = "a leader has not answered within the transaction's timeout; nothing is committed".to_owned();
    Error::OnLeader { code: ErrorCode::LeaderUnavailable, detail }
}

/// The error of a call that may have had its effect in an earlier attempt. Only the coordinator's own answer is sure.
fn with_effects(error: Error) -> Error {
    if matches!(error, Error::Transaction(_)) { error } else { Error::WriteTimeout }
}

fn unexpected() -> Error {
    Error::Internal("a coordinator of transactions has given the reply of another call".to_owned())
}

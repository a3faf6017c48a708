//! Runs transactions. The node that receives a request writes its records, and the coordinator decides whether the
//! transaction commits. A step is one request's worth of writes.
//!
//! | response to | synced on all in-sync replicas by then | a crash before the response leaves |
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

/// The maximum timeout of a transaction without a transactional id.
const UNNAMED_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// How long a request waits for an earlier request with the same idempotency key, transactional id or transaction.
const BUSY_WAIT: Duration = Duration::from_secs(15);

/// The options for starting a transaction.
#[derive(Debug, Clone)]
pub struct TransactionOptions {
    /// How long the transaction may stay open. `None` means 10 s for a single-request transaction, and 30 s otherwise.
    pub timeout: Option<Duration>,
    /// The transactional id under which the transaction runs.
    pub name: Option<NamedProducer>,
}

/// An open transaction that spans several requests.
#[derive(Debug, Clone, Copy)]
pub struct BegunTransaction {
    pub id: TransactionId,
    /// When the transaction times out, by its coordinator's clock.
    pub expires_at: Timestamp,
}

/// A transaction whose commit is decided.
#[derive(Debug, Clone)]
pub struct CommittedTransaction {
    pub id: TransactionId,
    /// Whether the transaction's records and offsets are already visible to all later reads.
    pub is_visible: bool,
    /// The weakest durability guarantee among the topics that the transaction wrote to.
    pub durability: Durability,
    /// The result of each produce entry in a single-request transaction. In the response to a retry, the list is empty
    /// if the coordinator lacked the memory to keep the original results.
    pub produced: Vec<ProduceResponse>,
    /// Whether an earlier request with the same idempotency key committed the transaction.
    pub is_replay: bool,
    /// How long the idempotency key is remembered, in ms; `None` without a key.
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
    /// Runs a whole transaction in one request: performs the writes in `step` and commits them. A retry with the same
    /// idempotency `key` gets the original result. Once polled, the transaction runs to completion even if the future
    /// is dropped.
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

    /// Returns the result of an earlier transaction with this idempotency key and the same content as `step`. Call this
    /// before rejecting a request as invalid, because the request may be a retry of one that was valid before a topic
    /// changed.
    ///
    /// # Errors
    /// [`Error::IdempotencyKeyReused`], or why the coordinator does not respond.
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
            let detail = "the transaction does not advance the group's offsets (cursor equals from_cursor), so a \
                          retry could not be detected and would write the records again; send an idempotency key";
            return Err(violation("/group/cursor", "needs-idempotency-key", detail).into());
        }

        // Requests within the same second use the same coordinator, so that it can batch their decisions.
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
                // A deposed coordinator may not know the key, so a condition may have failed only because the first
                // attempt succeeded.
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

    /// Begins a transaction that spans several requests. An open transaction with the same transactional id is aborted.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::ProducerFenced`], [`Error::Overloaded`], [`Error::LeaderUnavailable`].
    pub async fn begin_transaction(&self, options: TransactionOptions) -> Result<BegunTransaction, Error> {
        self.authorize_producer()?;
        if options.name.is_none() && self.has_scope() {
            let detail = "a token with a scope can open a transaction only with a transactional_id that its \
                          scope.transactional_ids allows";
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

    /// Writes one step (one request's writes) of a multi-request transaction. Steps are numbered from 0, and a retry of
    /// the last step gets the original result. Once polled, the step runs to completion even if the future is dropped.
    ///
    /// # Errors
    /// [`Error::Transaction`], and the errors of the step's writes. An error after the first append aborts the
    /// transaction.
    pub async fn write_step(
        &self,
        id: TransactionId,
        number: u32,
        step: TransactionStep,
    ) -> Result<Vec<ProduceResponse>, StepError> {
        let at = self.coordinator_of(id).await?;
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

    /// Commits a multi-request transaction, which must consist of exactly `steps` write requests. A retry gets the same
    /// result.
    ///
    /// # Errors
    /// [`Error::Transaction`]; [`Error::WriteTimeout`] if the outcome is not known.
    pub async fn commit_transaction(&self, id: TransactionId, steps: u32) -> Result<CommittedTransaction, Error> {
        self.check_credential()?;
        let commit = Call::Commit { id, access: self.own(), steps };
        match self.ask(&self.coordinator_of(id).await?, commit).await.map_err(with_effects)? {
            Reply::Ended(ended) => Ok(CommittedTransaction::of(&ended)),
            _ => Err(unexpected()),
        }
    }

    /// Aborts one of the caller's transactions, or any transaction with `alter` on the cluster. Returns the abort
    /// reason, which may be from an earlier abort. Works even if the caller's credential is no longer valid.
    ///
    /// # Errors
    /// [`TransactionError::Committed`], [`TransactionError::NotFound`], [`Error::WriteTimeout`].
    pub async fn abort_transaction(&self, id: TransactionId) -> Result<AbortReason, Error> {
        let abort = Call::Abort { id, access: self.access(Operation::Alter) };
        match self.ask(&self.coordinator_of(id).await?, abort).await {
            Ok(Reply::Ended(Ended { reason: Some(reason), .. }))
            | Err(Error::Transaction(TransactionError::Aborted(reason))) => Ok(reason),
            Ok(_) => Err(unexpected()),
            Err(error) => Err(with_effects(error)),
        }
    }

    /// Claims a transactional id for the caller, and returns the new epoch. The id's open transaction is aborted, and
    /// earlier epochs are fenced.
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

    /// Aborts a transaction after one of its write requests failed, and returns whether the coordinator recorded the
    /// abort. Even if the abort was not recorded, the transaction cannot commit, because the coordinator still regards
    /// the failed write request as unfinished.
    async fn fail(&self, at: &PartitionRef, id: TransactionId, failure: &WriteFailure) -> bool {
        self.ask(at, Call::FailStep { id, is_settled: failure.is_settled }).await.is_ok()
    }

    /// Sends a request to a transaction coordinator, and retries for up to 15 s while the coordinator is busy. The
    /// coordinator may also ask for a retry that quotes the current producer epoch or the last transaction; this
    /// function sends that retry too.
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

    /// Checks that the caller may use the transactional id in `options`, if there is one. Then validates and returns
    /// the transaction's timeout.
    fn check_options(&self, options: &TransactionOptions, default: Duration) -> Result<Duration, Error> {
        if let Some(name) = &options.name {
            self.authorize_name(&name.id)?;
        }

        let most = self.metadata().image.transaction_timeout_max();
        let timeout = options.timeout.unwrap_or(default.min(most));
        if timeout.is_zero() || timeout > most {
            let detail =
                format!("the transaction timeout must be 1 to {} ms (transaction.max.timeout.ms)", most.as_millis());
            return Err(violation("/timeout_ms", "out-of-range", detail));
        }
        if timeout > UNNAMED_TIMEOUT_MAX && options.name.is_none() {
            let detail =
                format!("a transaction timeout above {} ms needs a transactional_id", UNNAMED_TIMEOUT_MAX.as_millis());
            return Err(violation("/timeout_ms", "needs-transactional-id", detail));
        }
        Ok(timeout)
    }

    /// Checks the permission to use a transactional id.
    ///
    /// # Errors
    /// [`Error::Access`]; [`Error::Invalid`] for a reserved name.
    pub fn authorize_name(&self, name: &TransactionalId) -> Result<(), Error> {
        self.authorize(Operation::Write, Resource::transactional_id(name.as_str()))?;
        if name.as_str().starts_with("__") {
            let detail = "invalid transactional id: names that begin with '__' are reserved for internal use";
            return Err(violation("/transactional_id", "reserved-name", detail));
        }
        Ok(())
    }

    /// Which transactions the caller may access: all if it has this permission on the cluster, otherwise its own.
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

    /// Returns the internal transaction state topic, creating it on first use.
    async fn transactions_topic(&self) -> Result<std::sync::Arc<Topic>, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        self.internal_topic(TransactionCoordinator::TOPIC).await
    }

    /// Chooses the partition of the transaction state topic that coordinates a new transaction. The choice depends on
    /// the transactional id or, if there is none, on the idempotency key.
    ///
    /// With neither, the search begins at partition `start`. It prefers a partition that this node leads, and then any
    /// that has a leader.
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

    async fn coordinator_of(&self, id: TransactionId) -> Result<PartitionRef, Error> {
        // The cluster's first transaction creates the topic, and this node may not have learned of it yet.
        if self.broker.topic(TRANSACTIONS_TOPIC).is_err() && !Box::pin(self.broker.logs().confirm_metadata()).await {
            return Err(Error::LeaderUnavailable);
        }

        let topic = self.broker.topic(TRANSACTIONS_TOPIC).map_err(|_| TransactionError::NotFound)?;
        let index = id.producer.coordinator().filter(|index| topic.partition(*index).is_some());
        Ok(PartitionRef::new(&topic, index.ok_or(TransactionError::NotFound)?))
    }
}

/// Runs `work` in its own task, so that it finishes even if the client disconnects. If `work` were cancelled, its
/// transaction would stay open and block readers until the transaction timeout.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, StepError>> + Send + 'static,
) -> Result<T, StepError> {
    tasks::run(work).await.unwrap_or_else(|_| Err(Error::WriteTimeout.into()))
}

/// Turns an error that means "may have been written" into one that means "nothing was written". Used when the
/// transaction can no longer commit, because none of its writes will become visible.
fn without_effects(error: Error) -> Error {
    let is_unclear = match error {
        // A group's or a queue's coordinator returns `StepFailed` if the abort marker has overtaken the write.
        Error::NotLeader { .. } | Error::Transaction(TransactionError::Aborted(AbortReason::StepFailed)) => true,
        _ => error.code().side_effects() == SideEffects::Possible,
    };
    if is_unclear { not_in_time() } else { error }
}

fn not_in_time() -> Error {
    let detail = "a write failed or was not confirmed, or the transaction timed out; nothing is committed".to_owned();
    Error::OnLeader { code: ErrorCode::LeaderUnavailable, detail }
}

/// Converts an error into one that means "outcome unknown", because an earlier attempt of the request may have
/// succeeded. The transaction coordinator's own errors are definite, and stay unchanged.
fn with_effects(error: Error) -> Error {
    if matches!(error, Error::Transaction(_)) { error } else { Error::WriteTimeout }
}

fn unexpected() -> Error {
    Error::Internal("the transaction coordinator returned a reply of the wrong type".to_owned())
}

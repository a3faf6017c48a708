//! Transactions, which atomically commit records to several topics together with a group's offsets.
//!
//! These requests are retried after transient errors until the client's timeout has passed, but for at most five
//! minutes.

mod step;

use std::time::Duration;

use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tidegate_types::SideEffects;

pub use self::step::{ProducedPart, Step};
use crate::client::Client;
use crate::error::Error;
use crate::retry;
use crate::transport::call::Call;

/// Options for starting a transaction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionOptions {
    /// How long the transaction may stay open before the server aborts it; `None` means the server's default. A timeout
    /// above one minute requires `name`.
    pub timeout: Option<Duration>,
    /// The transactional id to use. Each id can have one open transaction at a time.
    pub name: Option<ClaimedName>,
}

/// A transactional id and the producer epoch with which this client may use it. Returned by
/// [`Client::claim_transactional_id`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClaimedName {
    pub transactional_id: String,
    pub epoch: i64,
}

/// A committed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    pub transaction_id: String,
    /// Whether the records are already visible to every read. If `false`, they become visible later.
    pub visible: bool,
    /// The weakest durability among the transaction's topics: `replicated` (in the page cache of all in-sync replicas)
    /// or `fsync` (synced to disk).
    pub durability: String,
    /// The partitions and offsets of the records written by [`Client::execute`], with one entry for each
    /// `Step::produce` or `Step::produce_at`. The list can be empty if the request was retried and the server lacked
    /// the memory to keep the original results.
    #[serde(default)]
    pub produced: Vec<ProducedPart>,
}

/// A transaction that spans several requests. If this value is dropped while the transaction is open, readers of its
/// partitions are blocked until the transaction times out.
#[derive(Debug)]
#[must_use = "commit or abort the transaction"]
pub struct Transaction {
    client: Client,
    id: String,
    /// The number of steps (write requests) of this transaction that the server has acknowledged.
    steps: u32,
    /// Whether the outcome of the transaction's last write request is unknown. If so, the server may have applied
    /// either `steps` or `steps + 1` write requests.
    has_unclear_step: bool,
}

/// The body of a request that begins a transaction. `Client::execute` uses the same body with the writes included, to
/// begin, write and commit in one request.
#[derive(Serialize)]
struct Begin<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u128>,
    #[serde(flatten)]
    name: Option<&'a ClaimedName>,
    #[serde(flatten)]
    step: Option<&'a Step>,
}

impl TransactionOptions {
    fn body<'a>(&'a self, step: Option<&'a Step>) -> Begin<'a> {
        Begin { timeout_ms: self.timeout.map(|timeout| timeout.as_millis()), name: self.name.as_ref(), step }
    }
}

impl Client {
    /// Runs a whole transaction in one request: writes the records and offsets in `step`, and commits. All attempts use
    /// the same generated idempotency key, so the transaction is committed at most once.
    ///
    /// # Errors
    /// Fails with `offset-mismatch`, `offset-changed`, `producer-fenced`, or an error of [`Client::produce`]. If
    /// [`Error::side_effects`] is `Possible`, the whole step may have been committed. Otherwise nothing was committed.
    pub async fn execute(&self, step: &Step, options: &TransactionOptions) -> Result<Committed, Error> {
        self.execute_with_key(&retry::new_key(), step, options).await
    }

    /// Like [`Client::execute`], but with an `Idempotency-Key` chosen by the caller. For ten minutes, the same request
    /// from the same user returns the original result, even if another process sends it.
    ///
    /// # Errors
    /// Same as [`Client::execute`]; `idempotency-key-reused` if the step or the options differ; [`Error::Input`] if the
    /// key cannot be the value of a header.
    pub async fn execute_with_key(
        &self,
        key: &str,
        step: &Step,
        options: &TransactionOptions,
    ) -> Result<Committed, Error> {
        if key.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(Error::Input("an idempotency key must not contain control characters".to_owned()));
        }

        let mut call = Call::new(Method::POST, ["transactions", "execute"]).json(&options.body(Some(step)))?;
        call.headers.push(("idempotency-key", key.to_owned()));
        let response = retry::send(self, &call).await?;

        let committed: Committed = response.json()?;
        let are_results_dropped =
            committed.produced.is_empty() && response.headers.contains_key("idempotency-replayed");
        if !are_results_dropped {
            step.check(&committed.produced, &response)?;
        }
        Ok(committed)
    }

    /// Begins a transaction that spans several requests. If a response is lost, an unused, empty transaction can remain
    /// on the server until it times out.
    ///
    /// # Errors
    /// Fails with `producer-fenced`. The common request errors also apply.
    pub async fn begin_transaction(&self, options: &TransactionOptions) -> Result<Transaction, Error> {
        #[derive(Deserialize)]
        struct Begun {
            transaction_id: String,
        }

        let call = Call::new(Method::POST, ["transactions"]).json(&options.body(None))?;
        let begun: Begun = retry::send(self, &call).await?.json()?;
        Ok(Transaction { client: self.clone(), id: begun.transaction_id, steps: 0, has_unclear_step: false })
    }

    /// Claims a transactional id. This aborts the id's open transaction, and the id's previous holders get
    /// `producer-fenced`.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn claim_transactional_id(&self, name: &str) -> Result<ClaimedName, Error> {
        #[derive(Deserialize)]
        struct Claimed {
            epoch: i64,
        }

        let claimed: Claimed =
            retry::send(self, &Call::new(Method::POST, ["transactional-ids", name])).await?.json()?;
        Ok(ClaimedName { transactional_id: name.to_owned(), epoch: claimed.epoch })
    }
}

impl Transaction {
    /// The id under which the transaction is listed and described.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Adds the records and offsets in `step` to the transaction. No reader gets the records before the commit.
    ///
    /// # Errors
    /// Fails with `transaction-aborted`. See also [`Client::execute`]. If the error reports possible side effects, or
    /// if the call is cancelled, the server may or may not have received the step. In that case, write the same step
    /// again or abort the transaction. If you commit instead, the commit fails unless the server did receive the step.
    pub async fn write(&mut self, step: &Step) -> Result<Vec<ProducedPart>, Error> {
        #[derive(Deserialize)]
        struct Stepped {
            produced: Vec<ProducedPart>,
        }

        let call = Call::new(Method::PUT, ["transactions", &self.id, "steps", &self.steps.to_string()]).json(step)?;
        let was_unclear = std::mem::replace(&mut self.has_unclear_step, true);
        let response = retry::send(&self.client, &call).await.inspect_err(|error| {
            self.has_unclear_step = was_unclear || error.side_effects() == SideEffects::Possible;
        })?;

        let stepped: Stepped = response.json()?;
        step.check(&stepped.produced, &response)?;
        self.steps += 1;
        self.has_unclear_step = false;
        Ok(stepped.produced)
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// Fails with `transaction-aborted`, whose `reason` field says why, or with `sequence-gap` if the server has not
    /// received one of the [`Transaction::write`] requests. The common request errors also apply. If the error reports
    /// possible side effects, the commit may have succeeded; commit again to learn the outcome.
    pub async fn commit(&self) -> Result<Committed, Error> {
        let steps = self.steps + u32::from(self.has_unclear_step);
        let call = Call::new(Method::POST, ["transactions", &self.id, "commit"]).json(&json!({"steps": steps}))?;
        retry::send(&self.client, &call).await?.json()
    }

    /// Aborts the transaction. Also succeeds if it was already aborted.
    ///
    /// # Errors
    /// Fails with `transaction-committed`. The common request errors also apply.
    pub async fn abort(&self) -> Result<(), Error> {
        retry::send(&self.client, &Call::new(Method::POST, ["transactions", &self.id, "abort"])).await.map(drop)
    }
}

//! Transactions: records for several topics and the offsets of a group, committed together or not at all.
//!
//! These calls are repeated after temporary errors, for the client's time limit and at most five minutes.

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

/// How a transaction begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionOptions {
    /// The time until the server aborts it; `None` means the server's default. More than a minute needs a name.
    pub timeout: Option<Duration>,
    /// The name under which it runs. A name has one transaction at a time.
    pub name: Option<ClaimedName>,
}

/// A transactional id with the epoch of its holder. Returned by [`Client::claim_transactional_id`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClaimedName {
    /// The name.
    pub transactional_id: String,
    /// The epoch.
    pub epoch: i64,
}

/// A committed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// Its id.
    pub transaction_id: String,
    /// Whether every later read has its records. Otherwise they appear later.
    pub visible: bool,
    /// The weakest durability of its topics: `replicated` or `fsync`.
    pub durability: String,
    /// The result of each part of [`Client::execute`]. After a repeated request it is empty if the server had no
    /// memory for it.
    #[serde(default)]
    pub produced: Vec<ProducedPart>,
}

/// A long transaction. If it is dropped while it is open, it holds up the readers of its partitions until its timeout.
#[derive(Debug)]
#[must_use = "commit or abort the transaction"]
pub struct Transaction {
    client: Client,
    id: String,
    /// The number of acknowledged steps.
    steps: u32,
    /// Whether the server may have one more step.
    has_unclear_step: bool,
}

/// The body of a begin; with a step, of an `execute`.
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
    /// Writes and commits a step in one request. All attempts have the same new key, so it is committed at most once.
    ///
    /// # Errors
    /// Problems `offset-mismatch`, `offset-changed`, `producer-fenced`, and those of [`Client::produce`]. If
    /// [`Error::side_effects`] are possible, the whole step may be committed; otherwise nothing is.
    pub async fn execute(&self, step: &Step, options: &TransactionOptions) -> Result<Committed, Error> {
        self.execute_with_key(&retry::new_key(), step, options).await
    }

    /// As [`Client::execute`], with the caller's `Idempotency-Key`. For ten minutes, the same call of any process of
    /// this user gets the first result.
    ///
    /// # Errors
    /// As [`Client::execute`]; a problem `idempotency-key-reused` if the step or the options differ; [`Error::Input`]
    /// if the key cannot be the value of a header.
    pub async fn execute_with_key(
        &self,
        key: &str,
        step: &Step,
        options: &TransactionOptions,
    ) -> Result<Committed, Error> {
        if key.bytes().any(|byte| byte.is_ascii_control()) {
            return Err(Error::Input("an idempotency key has no control characters".to_owned()));
        }

        let mut call = Call::new(Method::POST, ["transactions", "execute"]).json(&options.body(Some(step)))?;
        call.headers.push(("idempotency-key", key.to_owned()));
        let answer = retry::send(self, &call).await?;

        let committed: Committed = answer.json()?;
        let are_results_dropped = committed.produced.is_empty() && answer.headers.contains_key("idempotency-replayed");
        if !are_results_dropped {
            step.check(&committed.produced, &answer)?;
        }
        Ok(committed)
    }

    /// Begins a long transaction. If an answer is lost, its empty transaction ends by its timeout.
    ///
    /// # Errors
    /// A problem `producer-fenced`; errors of any call.
    pub async fn begin_transaction(&self, options: &TransactionOptions) -> Result<Transaction, Error> {
        #[derive(Deserialize)]
        struct Begun {
            transaction_id: String,
        }

        let call = Call::new(Method::POST, ["transactions"]).json(&options.body(None))?;
        let begun: Begun = retry::send(self, &call).await?.json()?;
        Ok(Transaction { client: self.clone(), id: begun.transaction_id, steps: 0, has_unclear_step: false })
    }

    /// Becomes the holder of a name. Its open transaction is aborted, and earlier holders get `producer-fenced`.
    ///
    /// # Errors
    /// Errors of any call.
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
    /// The id that lists and descriptions show.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Writes the next step. No reader gets its records before the commit.
    ///
    /// # Errors
    /// A problem `transaction-aborted`; else as [`Client::execute`]. If side effects are possible, or if the call is
    /// cancelled, write the same step again or abort. A commit fails unless the server has the step.
    pub async fn write(&mut self, step: &Step) -> Result<Vec<ProducedPart>, Error> {
        #[derive(Deserialize)]
        struct Stepped {
            produced: Vec<ProducedPart>,
        }

        let call = Call::new(Method::PUT, ["transactions", &self.id, "steps", &self.steps.to_string()]).json(step)?;
        let was_unclear = std::mem::replace(&mut self.has_unclear_step, true);
        let answer = retry::send(&self.client, &call).await.inspect_err(|error| {
            self.has_unclear_step = was_unclear || error.side_effects() == SideEffects::Possible;
        })?;

        let stepped: Stepped = answer.json()?;
        step.check(&stepped.produced, &answer)?;
        self.steps += 1;
        self.has_unclear_step = false;
        Ok(stepped.produced)
    }

    /// Commits all steps.
    ///
    /// # Errors
    /// A problem `transaction-aborted` with its `reason`, or `sequence-gap` if a step is missing; errors of any call.
    /// If side effects are possible, commit again to learn the outcome.
    pub async fn commit(&self) -> Result<Committed, Error> {
        let steps = self.steps + u32::from(self.has_unclear_step);
        let call = Call::new(Method::POST, ["transactions", &self.id, "commit"]).json(&json!({"steps": steps}))?;
        retry::send(&self.client, &call).await?.json()
    }

    /// Aborts the transaction. It may be aborted already.
    ///
    /// # Errors
    /// A problem `transaction-committed`; errors of any call.
    pub async fn abort(&self) -> Result<(), Error> {
        retry::send(&self.client, &Call::new(Method::POST, ["transactions", &self.id, "abort"])).await.map(drop)
    }
}

//! Administration of transactions: listing, describing and aborting them.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// The state of a transaction. `partitions` and `groups` are empty once it has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    pub transaction_id: String,
    /// The transaction's state: `open`, `committed` or `aborted`. It is `committing` or `aborting` until all partitions
    /// know the outcome.
    pub state: String,
    /// Why the transaction was aborted: `requested` (by its client), `timeout`, `fenced`, `step_failed` (one of its
    /// write requests failed), `administrator`, `revoked` (its credential was revoked) or `coordinator_changed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    /// The principal that started the transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// When the transaction started, in ms since 1970.
    pub begun_at: i64,
    /// When the transaction times out, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    /// The time since the transaction started.
    pub age_ms: u64,
    /// The number of steps (write requests) in the transaction so far.
    pub steps: u32,
    /// The partitions that the transaction writes to. Partitions that the caller may not see are omitted.
    pub partitions: Vec<TransactionPartition>,
    /// The groups whose offsets the transaction commits. Groups that the caller may not see are omitted.
    pub groups: Vec<String>,
}

/// A partition that a transaction writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPartition {
    pub topic: String,
    pub partition: u32,
    /// The offset of the transaction's first record in this partition. Consumers cannot read past it until the
    /// transaction ends. `None` while that record is being appended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_offset: Option<u64>,
}

/// The result of an abort.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aborted {
    pub transaction_id: String,
    /// Why the transaction was aborted, such as `requested` or `administrator`. If it was already aborted before this
    /// request, this is the original reason, such as `timeout`. `TransactionDescription::reason` lists all values.
    pub reason: String,
}

impl Client {
    /// Lists the unfinished transactions, oldest first. With `topic`, lists only transactions that write to that topic.
    /// Seeing other callers' transactions requires `describe` on the cluster.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_transactions(&self, topic: Option<&str>) -> Result<Vec<TransactionDescription>, Error> {
        self.pages(|| Call::new(Method::GET, ["transactions"]).query("limit", &PAGE_ITEMS).query_if("topic", topic))
            .await
    }

    /// Describes a transaction. The description remains available for some minutes after the transaction ends.
    ///
    /// # Errors
    /// Fails with `transaction-not-found`. The common request errors also apply.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        self.send(&Call::new(Method::GET, ["transactions", id])).await?.json()
    }

    /// Aborts a transaction. Aborting another caller's transaction requires `alter` on the cluster.
    ///
    /// # Errors
    /// Fails with `transaction-not-found` or `transaction-committed`. The common request errors also apply.
    pub async fn abort_transaction(&self, id: &str) -> Result<Aborted, Error> {
        self.send(&Call::new(Method::POST, ["transactions", id, "abort"])).await?.json()
    }
}

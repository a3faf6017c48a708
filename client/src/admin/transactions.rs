//! Transactions from outside: which are open, and aborting one.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// A transaction. One that has ended has no partitions and no groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    /// Its id.
    pub transaction_id: String,
    /// `open`, `committing`, `aborting`, `committed` or `aborted`.
    pub state: String,
    /// Why it is aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The name under which it runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transactional_id: Option<String>,
    /// The principal that has begun it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// When it has begun, in ms since 1970.
    pub begun_at: i64,
    /// Its deadline, in ms since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<i64>,
    /// The time since its begin.
    pub age_ms: u64,
    /// The number of written steps.
    pub steps: u32,
    /// The partitions that it writes, as far as the caller may see them.
    pub partitions: Vec<TransactionPartition>,
    /// The groups whose offsets it commits, as far as the caller may see them.
    pub groups: Vec<String>,
}

/// A partition that a transaction writes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The offset at which readers wait; `None` while the first append is under way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_offset: Option<u64>,
}

/// The result of an abort.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aborted {
    /// The id of the transaction.
    pub transaction_id: String,
    /// Why it is aborted. It may have been aborted before the call.
    pub reason: String,
}

impl Client {
    /// Lists the transactions that have not ended, the oldest first; with a `topic`, those that write it. Those of
    /// other callers need `describe` on the cluster.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_transactions(&self, topic: Option<&str>) -> Result<Vec<TransactionDescription>, Error> {
        self.pages(|| Call::new(Method::GET, ["transactions"]).query("limit", &PAGE_ITEMS).query_if("topic", topic))
            .await
    }

    /// Describes a transaction, also for some minutes after its end.
    ///
    /// # Errors
    /// A problem `transaction-not-found`; errors of any call.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        self.send(&Call::new(Method::GET, ["transactions", id])).await?.json()
    }

    /// Aborts a transaction. One of another caller needs `alter` on the cluster.
    ///
    /// # Errors
    /// A problem `transaction-not-found` or `transaction-committed`; errors of any call.
    pub async fn abort_transaction(&self, id: &str) -> Result<Aborted, Error> {
        self.send(&Call::new(Method::POST, ["transactions", id, "abort"])).await?.json()
    }
}

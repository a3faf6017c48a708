//! What users hold of the pools that they share, and their producer names.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// What one user holds of one pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The user.
    pub principal: String,
    /// The pool, such as `producer_names` or `filter_bytes`. Its name ends with its unit.
    pub resource: String,
    /// What the user holds.
    pub used: u64,
    /// What it may hold now. The limit falls when others take from the pool.
    pub limit: u64,
}

/// A name that [`Client::bind_producer`] has bound.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerName {
    /// Its user; `User:ANONYMOUS` if it was bound without accounts.
    pub principal: String,
    /// The name.
    pub name: String,
    /// Its current epoch.
    pub epoch: i64,
}

impl Client {
    /// Returns what all users hold, or one: the 1,000 items that are nearest to their limit. Memory is that of the node
    /// that answers.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_usage(&self, principal: Option<&str>) -> Result<Vec<Usage>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "usage"]).query("limit", &PAGE_ITEMS).query_if("principal", principal)
        })
        .await
    }

    /// Returns the bound producer names of all users, or of one.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_producer_names(&self, principal: Option<&str>) -> Result<Vec<ProducerName>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "producers"])
                .query("limit", &PAGE_ITEMS)
                .query_if("principal", principal)
        })
        .await
    }

    /// Unbinds one producer name of a user or, with `None`, all of them. A name that is not bound is no error.
    ///
    /// # Errors
    /// As any call.
    pub async fn unbind_producer_names(&self, principal: &str, name: Option<&str>) -> Result<(), Error> {
        let call =
            Call::new(Method::DELETE, ["security", "producers"]).query("principal", principal).query_if("name", name);
        self.send(&call).await.map(drop)
    }
}

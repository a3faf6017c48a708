//! Requests that report each user's usage of limited resources, and that list and unbind producer names.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::{Call, PAGE_ITEMS};

/// One user's usage of one limited resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub principal: String,
    /// The limited resource, such as `producer_names` (counted in names) or `filter_bytes` (counted in bytes).
    pub resource: String,
    /// The amount that the user is using.
    pub used: u64,
    /// The user's current limit. It decreases as other users use more of the resource.
    pub limit: u64,
}

/// A producer name to which [`Client::bind_producer`] has assigned a producer id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerName {
    /// The user who owns the producer name; `User:ANONYMOUS` if the name was registered while authentication was
    /// disabled.
    pub principal: String,
    pub name: String,
    /// The producer's current epoch.
    pub epoch: i64,
}

impl Client {
    /// Returns the resource usage of all users, or only of `principal`. The result is limited to the 1,000 entries that
    /// are closest to their limits. Memory usage covers only the node that responds.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_usage(&self, principal: Option<&str>) -> Result<Vec<Usage>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "usage"]).query("limit", &PAGE_ITEMS).query_if("principal", principal)
        })
        .await
    }

    /// Lists the producer names that have an assigned producer id, for all users or only for `principal`.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_producer_names(&self, principal: Option<&str>) -> Result<Vec<ProducerName>, Error> {
        self.pages(|| {
            Call::new(Method::GET, ["security", "producers"])
                .query("limit", &PAGE_ITEMS)
                .query_if("principal", principal)
        })
        .await
    }

    /// Unregisters the producer name `name` of the user `principal`, or all of that user's producer names if `name` is
    /// `None`. A name that is not registered is ignored.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn unbind_producer_names(&self, principal: &str, name: Option<&str>) -> Result<(), Error> {
        let call =
            Call::new(Method::DELETE, ["security", "producers"]).query("principal", principal).query_if("name", name);
        self.send(&call).await.map(drop)
    }
}

//! Requests that list and set quotas, which limit a principal's request rate, throughput and concurrency.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// Rate limits, which each node enforces separately. A limit must be at least 1; `None` means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u64>,
    /// Bytes of requests per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_in_per_second: Option<u64>,
    /// Bytes of responses per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_out_per_second: Option<u64>,
    /// The maximum number of concurrent requests, sockets and streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
}

/// The rate limits of a principal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The principal; `User:*` for all users without a quota of their own.
    pub principal: String,
    pub rate: Rate,
}

impl Client {
    /// Returns all quotas.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn list_quotas(&self) -> Result<Vec<Quota>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "quotas"])).await
    }

    /// Replaces a principal's quota, or removes the quota if all its limits are `None`.
    ///
    /// # Errors
    /// Fails with `validation-failed`. The common request errors also apply.
    pub async fn set_quota(&self, quota: &Quota) -> Result<Quota, Error> {
        self.send(&Call::new(Method::PUT, ["security", "quotas"]).json(quota)?).await?.json()
    }
}

//! Quotas: limits for the requests of a principal.

use reqwest::Method;
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// Limits on each node. Each is at least 1; `None` means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// Requests per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<u64>,
    /// Bytes of requests per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_in_per_second: Option<u64>,
    /// Bytes of responses per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_out_per_second: Option<u64>,
    /// Concurrent requests, sockets and streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
}

/// The limits of a principal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// The principal; `User:*` for all users without a quota of their own.
    pub principal: String,
    /// The limits.
    pub rate: Rate,
}

impl Client {
    /// Returns all quotas.
    ///
    /// # Errors
    /// Errors of any call.
    pub async fn list_quotas(&self) -> Result<Vec<Quota>, Error> {
        self.pages(|| Call::new(Method::GET, ["security", "quotas"])).await
    }

    /// Replaces a principal's quota. A rate without limits removes it.
    ///
    /// # Errors
    /// A problem `validation-failed`; else as any call.
    pub async fn set_quota(&self, quota: &Quota) -> Result<Quota, Error> {
        self.send(&Call::new(Method::PUT, ["security", "quotas"]).json(quota)?).await?.json()
    }
}

//! Requests that check a node's liveness, readiness and version.

use reqwest::Method;
use serde::Deserialize;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The response of a node that is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Liveness {
    /// The `Date` header: the node's current time, in whole seconds.
    pub date: Option<String>,
}

impl Client {
    /// Checks that the node's process responds.
    ///
    /// # Errors
    /// [`Error::BadResponse`] if the response does not come from a node. The common request errors also apply.
    pub async fn liveness(&self) -> Result<Liveness, Error> {
        #[derive(Deserialize)]
        struct Report {
            #[serde(rename = "status")]
            _status: String,
        }
        let response = self.send(&Call::unversioned(Method::GET, "livez")).await?;
        let _: Report = response.json()?;
        Ok(Liveness { date: response.header("date").ok() })
    }

    /// Checks that the node is ready to serve requests.
    ///
    /// # Errors
    /// Fails with `starting`, `draining` or `leader-unavailable`, whose field `checks` names the failed checks. The
    /// common request errors also apply.
    pub async fn readiness(&self) -> Result<(), Error> {
        self.send(&Call::unversioned(Method::GET, "readyz")).await.map(|_| ())
    }

    /// Returns the node's version.
    ///
    /// # Errors
    /// Only the common request errors.
    pub async fn server_version(&self) -> Result<String, Error> {
        #[derive(Deserialize)]
        struct Document {
            info: Info,
        }
        #[derive(Deserialize)]
        struct Info {
            version: String,
        }
        let document: Document = self.send(&Call::unversioned(Method::GET, "openapi.json")).await?.json()?;
        Ok(document.info.version)
    }
}

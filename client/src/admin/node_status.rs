//! Calls about a node: liveness, readiness, version.

use reqwest::Method;
use serde::Deserialize;

use crate::client::Client;
use crate::error::Error;
use crate::transport::call::Call;

/// The response of a node that is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Liveness {
    /// The header `Date`, which has the node's time in whole seconds.
    pub date: Option<String>,
}

impl Client {
    /// Checks that the node's process answers.
    ///
    /// # Errors
    /// [`Error::BadResponse`] if the response does not come from a node; errors of any call.
    pub async fn liveness(&self) -> Result<Liveness, Error> {
        #[derive(Deserialize)]
        struct Report {
            #[serde(rename = "status")]
            _status: String,
        }
        let answer = self.send(&Call::unversioned(Method::GET, "livez")).await?;
        let _: Report = answer.json()?;
        Ok(Liveness { date: answer.header("date").ok() })
    }

    /// Checks that the node accepts calls.
    ///
    /// # Errors
    /// A problem `starting`, `draining` or `leader-unavailable`, whose field `checks` names the failed checks; errors
    /// of any call.
    pub async fn readiness(&self) -> Result<(), Error> {
        self.send(&Call::unversioned(Method::GET, "readyz")).await.map(|_| ())
    }

    /// Returns the node's version.
    ///
    /// # Errors
    /// Errors of any call.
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

//! Requests that obtain producer ids, which partitions use to detect duplicate batches.

use reqwest::Method;
use serde::{Deserialize, Serialize};
use tidegate_types::producer_id::ProducerId;

use crate::client::Client;
use crate::error::{Error, Problem};
use crate::transport::call::{Call, HttpResponse};

/// The longest name of a producer, in bytes.
const NAME_BYTES: usize = 128;

/// A producer id and its first epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdentity {
    /// A unique id, 0 … 2⁶¹−1.
    pub producer_id: i64,
    /// The producer epoch, 0 … 32767.
    pub epoch: i16,
}

/// A producer's name with its id and current epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundProducer {
    pub name: String,
    /// The id that is bound to the name.
    pub producer_id: i64,
    /// The named producer's new epoch, which is at least 32768, because lower epochs are reserved for clients that
    /// choose their own. Requests that use this producer name with any other epoch are rejected.
    pub epoch: i64,
}

impl Client {
    /// Returns a new producer id for [`tidegate_types::ProducerSequence`]. A [`crate::Producer`] requests its own id.
    ///
    /// # Errors
    /// Fails with status 404 or 405 if the server does not support idempotent producers. The common request errors also
    /// apply. The request is safe to retry.
    pub async fn init_producer(&self) -> Result<ProducerIdentity, Error> {
        self.init_producer_by(Call::new(Method::POST, ["producers"])).await
    }

    pub(crate) async fn init_producer_within(&self, timeout: std::time::Duration) -> Result<ProducerIdentity, Error> {
        self.init_producer_by(Call::new(Method::POST, ["producers"]).within(timeout)).await
    }

    async fn init_producer_by(&self, call: Call) -> Result<ProducerIdentity, Error> {
        let response = self
            .send(&call)
            .await
            .map_err(|error| explain_unsupported(error, "; set `idempotent(false)` to use this server"))?;
        let identity: ProducerIdentity = response.json()?;
        check(&response, identity.producer_id, identity.epoch.into())?;
        Ok(identity)
    }

    /// Registers a producer name (1–128 visible ASCII characters), and returns its producer id with a new epoch.
    /// Producers that use an earlier epoch of the name are fenced. A produce request gives the name in its
    /// `Producer-Id` header, together with `Producer-Epoch` and `Producer-Seq`.
    ///
    /// # Errors
    /// [`Error::Input`] for an invalid name; a problem with status 404 or 405 if the server does not support names. The
    /// common request errors also apply. Each retry starts another epoch.
    pub async fn bind_producer(&self, name: &str) -> Result<BoundProducer, Error> {
        if name.is_empty() || name.len() > NAME_BYTES || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::Input(format!("a producer name must be 1 to {NAME_BYTES} visible ASCII characters")));
        }
        let call = Call::new(Method::PUT, ["producers", name]);
        let response = self.send(&call).await.map_err(|error| explain_unsupported(error, ""))?;
        let bound: BoundProducer = response.json()?;
        check(&response, bound.producer_id, bound.epoch)?;
        if bound.name != name {
            return Err(response.unexpected("it contains a different producer name"));
        }
        Ok(bound)
    }
}

fn check(response: &HttpResponse, producer_id: i64, epoch: i64) -> Result<(), Error> {
    let is_possible = matches!(ProducerId::from_i64(producer_id), Some(ProducerId::Assigned(_))) && epoch >= 0;
    if is_possible {
        Ok(())
    } else {
        Err(response.unexpected(&format!("producer id {producer_id} with epoch {epoch} is invalid")))
    }
}

/// Replaces the message of a 404 or 405 error with one that says that the server does not support idempotent producers.
/// `instead` is appended to the message, and tells the user what to do. Other errors are returned unchanged.
fn explain_unsupported(error: Error, instead: &str) -> Error {
    match error {
        Error::Problem(problem) if matches!(problem.status, Some(404 | 405)) => Error::Problem(Box::new(Problem {
            detail: format!(
                "the server issues no producer ids (status {}): it is too old for idempotent producers{instead}",
                problem.status.unwrap_or_default()
            ),
            retryable: false,
            side_effects: tidegate_types::SideEffects::None.as_str().to_owned(),
            ..*problem
        })),
        other => other,
    }
}

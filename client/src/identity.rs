//! Producer ids, by which partitions recognise duplicates.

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
    /// The epoch, 0 … 32767.
    pub epoch: i16,
}

/// A producer's name with its id and current epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundProducer {
    /// The name.
    pub name: String,
    /// The id that is bound to the name.
    pub producer_id: i64,
    /// The new epoch, 32768 or more. Requests with another epoch are refused.
    pub epoch: i64,
}

impl Client {
    /// Returns a new producer id for [`tidegate_types::ProducerSequence`]. A [`crate::Producer`] requests its own id.
    ///
    /// # Errors
    /// A problem with status 404 or 405 if the server does not support idempotent producers; errors of any call. The
    /// call can be repeated.
    pub async fn init_producer(&self) -> Result<ProducerIdentity, Error> {
        self.init_producer_by(Call::new(Method::POST, ["producers"])).await
    }

    pub(crate) async fn init_producer_within(&self, timeout: std::time::Duration) -> Result<ProducerIdentity, Error> {
        self.init_producer_by(Call::new(Method::POST, ["producers"]).within(timeout)).await
    }

    async fn init_producer_by(&self, call: Call) -> Result<ProducerIdentity, Error> {
        let answer = self
            .send(&call)
            .await
            .map_err(|error| explain_unsupported(error, "; `idempotent(false)` produces without"))?;
        let identity: ProducerIdentity = answer.json()?;
        check(&answer, identity.producer_id, identity.epoch.into())?;
        Ok(identity)
    }

    /// Binds a name (1–128 visible ASCII characters) to a producer id and starts a new epoch. Requests with an earlier
    /// epoch are refused from then on. The headers `Producer-Id`, `Producer-Epoch` and `Producer-Seq` use such names.
    ///
    /// # Errors
    /// [`Error::Input`] for an invalid name; a problem with status 404 or 405 if the server does not support names;
    /// errors of any call. A repeated call starts another epoch.
    pub async fn bind_producer(&self, name: &str) -> Result<BoundProducer, Error> {
        if name.is_empty() || name.len() > NAME_BYTES || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::Input(format!("a producer's name has 1 to {NAME_BYTES} visible ASCII characters")));
        }
        let call = Call::new(Method::PUT, ["producers", name]);
        let answer = self.send(&call).await.map_err(|error| explain_unsupported(error, ""))?;
        let bound: BoundProducer = answer.json()?;
        check(&answer, bound.producer_id, bound.epoch)?;
        if bound.name != name {
            return Err(answer.unexpected("it has another name"));
        }
        Ok(bound)
    }
}

fn check(answer: &HttpResponse, producer_id: i64, epoch: i64) -> Result<(), Error> {
    let is_possible = matches!(ProducerId::from_i64(producer_id), Some(ProducerId::Assigned(_))) && epoch >= 0;
    if is_possible {
        Ok(())
    } else {
        Err(answer.unexpected(&format!("no producer has id {producer_id} and epoch {epoch}")))
    }
}

/// Explains the error of a server that does not support idempotent producers.
fn explain_unsupported(error: Error, instead: &str) -> Error {
    match error {
        Error::Problem(problem) if matches!(problem.status, Some(404 | 405)) => Error::Problem(Box::new(Problem {
            detail: format!(
                "the server knows no producer ids (status {}): it is older than idempotent producers{instead}",
                problem.status.unwrap_or_default()
            ),
            retryable: false,
            side_effects: tidegate_types::SideEffects::None.as_str().to_owned(),
            ..*problem
        })),
        other => other,
    }
}

//! Validates the names in Kafka's group requests, and represents the errors of these requests.

use std::fmt::Display;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tidegate_cluster::Error;
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{coordinator_code, message};
use tidegate_types::GroupId;

pub(super) struct Refusal {
    pub(super) code: i16,
    pub(super) message: Option<StrBytes>,
}

impl Refusal {
    pub(super) fn new(error: ResponseError, detail: &impl Display) -> Self {
        Self { code: error.code(), message: message(detail) }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        match &error {
            Error::Invalid(violations) if violations.iter().any(|violation| violation.code == "invalid-pattern") => {
                Self::new(ResponseError::InvalidRegularExpression, &error)
            }
            _ => Self { code: coordinator_code(&error), message: message(&error) },
        }
    }
}

/// Validates a group id. `otherwise` is the error to return if the id is invalid. The caller chooses it, because
/// Kafka's error code for an invalid group id depends on the request type.
pub(super) fn group_id(name: &str, otherwise: ResponseError) -> Result<GroupId, Refusal> {
    GroupId::new(name).map_err(|error| Refusal::new(otherwise, &format!("the group id is invalid: {error}")))
}

/// The client's address, as Kafka shows it.
pub(super) fn client_host(context: &Context) -> String {
    format!("/{}", context.connection.client.address)
}

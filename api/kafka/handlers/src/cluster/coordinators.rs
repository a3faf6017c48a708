//! Handles `FindCoordinator`, which tells a client which node coordinates a group or a transactional id.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use tidegate_cluster::Error;
use tidegate_kafka::context::Context;
use tidegate_kafka::errors::{code, message, text};
use tidegate_model::security::Resource;

use super::brokers::{NO_BROKER, broker_id, live_address};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// The first `FindCoordinator` version that can look up several coordinators in one request.
const BATCHED_VERSION: i16 = 4;

pub(crate) async fn find_coordinator(context: &Context, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let mut finder = CoordinatorFinder { context, key_type: request.key_type, has_failed: false };
    if context.version < BATCHED_VERSION {
        let found = finder.find(&request.key).await;
        return FindCoordinatorResponse::default()
            .with_error_code(found.error_code)
            .with_error_message(found.error_message)
            .with_node_id(found.node_id)
            .with_host(found.host)
            .with_port(found.port);
    }

    let mut seen = HashSet::new();
    let mut response = FindCoordinatorResponse::default();
    for key in request.coordinator_keys {
        if seen.insert(key.clone()) {
            response.coordinators.push(finder.find(&key).await.with_key(key));
        }
    }
    response
}

struct CoordinatorFinder<'c> {
    context: &'c Context,
    key_type: i8,
    /// Whether creating the coordinators' internal topic failed. If so, this request does not try again.
    has_failed: bool,
}

impl CoordinatorFinder<'_> {
    async fn find(&mut self, key: &str) -> Coordinator {
        let unavailable = refusal(ResponseError::CoordinatorNotAvailable.code());
        let resource = match self.key_type {
            _ if self.has_failed => return unavailable,
            GROUP => Resource::group(key),
            TRANSACTION => Resource::transactional_id(key),
            _ => return refusal(ResponseError::InvalidRequest.code()),
        };

        let node = match self.context.gateway.find_coordinator(resource).await {
            Ok(Some(node)) => node,
            Ok(None) => return unavailable,
            Err(error @ Error::Access(_)) => return refusal(code(&error)),
            Err(error) => {
                self.has_failed = true;
                return unavailable.with_error_message(message(&error));
            }
        };

        let image = self.context.gateway.metadata().image;
        let Some(address) = live_address(&image, node) else { return unavailable };
        Coordinator::default()
            .with_node_id(broker_id(node).into())
            .with_host(text(&address.host))
            .with_port(address.port.into())
    }
}

fn refusal(code: i16) -> Coordinator {
    Coordinator::default().with_error_code(code).with_error_message(None).with_node_id(NO_BROKER.into()).with_port(-1)
}

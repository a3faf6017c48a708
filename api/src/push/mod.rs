//! Push queues, which deliver their records to an HTTP endpoint. The node that coordinates such a queue runs an
//! ordinary queue worker that sends the records, so ordering, delays and dead letters work as in any other queue.
//!
//! | file | subject |
//! |---|---|
//! | [`pusher`] | the worker |
//! | [`endpoint`], [`connections`] | its connections, and their limit |
//! | [`status`], [`attempts`] | its reports to the coordinator; the topic with its requests |
//! | [`message`] | the body and the signature of a request |
//! | [`flow`], [`address`] | rules without I/O: the effect of each response, and the allowed addresses |

mod address;
mod attempts;
mod connections;
mod endpoint;
mod flow;
mod message;
mod pusher;
mod status;

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tidegate_cluster::{Gateway, LimitKind, PushAttempt};
use tidegate_model::queues::QueueDefinition;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::address::Denied;
pub use self::endpoint::origin_of;
use self::endpoint::{AddressGuard, Endpoint};
use self::message::Message;
pub use self::message::{custom_headers, read_secret, secret_text};
use self::pusher::Pusher;
use crate::error::ApiError;
use crate::state::ApiState;

/// How long requests in flight can delay the node's shutdown.
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How long a request that sets a push URL waits for the host's DNS lookup.
const LOOKUP_WAIT: Duration = Duration::from_secs(3);

/// Pushes records to the HTTP endpoints of the queues that this node coordinates. After `stop`, it finishes the
/// requests in flight. `node` acts as the node itself, without permission checks.
pub fn run_pushes(state: ApiState, node: Gateway, stop: CancellationToken) -> BoxFuture<'static, ()> {
    let pushers = node.clone().for_each_own_queue(stop.clone(), move |queue, changed| {
        let push = queue.settings.push.clone().filter(|_| !queue.settings.rules.is_paused)?;
        let pushing = Pusher::new(state.clone(), node.clone(), queue, push).run(changed);
        let too_long = stop.clone().cancelled_owned().then(|()| sleep(STOP_WAIT));
        Some(Box::pin(async {
            tokio::select! {
                () = pushing => {}
                () = too_long => {}
            }
        }))
    });
    pushers.boxed()
}

/// Validates a queue's push URL when it is configured. A host that does not resolve yet is accepted, because it may
/// resolve later and every connection is checked again.
///
/// # Errors
/// 422 `validation-failed`.
pub async fn check_url(state: &ApiState, url: &str) -> Result<(), ApiError> {
    let guard = AddressGuard::new(state, state.gateway()?, url).map_err(|detail| refused("invalid-url", &detail))?;
    match timeout(LOOKUP_WAIT, guard.addresses()).await {
        Ok(Err(error)) if error.is::<Denied>() => Err(refused("address-denied", &error.to_string())),
        _ => Ok(()),
    }
}

/// Sends a test request without records to a queue's endpoint.
///
/// # Errors
/// 422 `validation-failed` if the queue has no endpoint or may not push to it. 503 `overloaded` if no connection is
/// available.
pub async fn send_test(state: &ApiState, queue: &QueueDefinition) -> Result<PushAttempt, ApiError> {
    let push =
        queue.settings.push.as_ref().ok_or_else(|| ApiError::invalid("", "no-push", "the queue has no push URL"))?;
    let caller = state.gateway()?;
    let _connection = caller.limit(LimitKind::PushConnections).admit(1)?;

    let node = state.node()?;
    let endpoint = async { Endpoint::new(AddressGuard::new(state, caller, &push.url)?, push).await }.await;
    let endpoint = endpoint.map_err(|detail| refused("address-denied", &detail))?;

    let (_, attempt) = endpoint.send(&mut None, node, Message::test(queue, node.now()), &queue.signing_keys).await;
    Ok(attempt)
}

fn refused(rule: &'static str, detail: &str) -> ApiError {
    ApiError::invalid("/push/url", rule, format!("the URL is refused: {detail}"))
}

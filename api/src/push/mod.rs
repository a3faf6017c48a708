//! Queues that send their records to an endpoint. The node of a queue's coordinator runs an ordinary worker for it, so
//! order, delays and dead letters are those of any queue.
//!
//! | file | subject |
//! |---|---|
//! | [`pusher`] | the worker |
//! | [`endpoint`], [`connections`] | its connections, and their limit |
//! | [`message`] | the body and the signature of a request |
//! | [`flow`], [`address`] | the pure rules: what an answer does, and which addresses are allowed |

mod address;
mod connections;
mod endpoint;
mod flow;
mod message;
mod pusher;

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
pub use self::message::secret_text;
use self::pusher::Pusher;
use crate::error::ApiError;
use crate::state::ApiState;

/// How long the requests that are under way can delay the node's stop.
const STOP_WAIT: Duration = Duration::from_secs(5);
/// How long a request that sets a URL waits for the addresses of its host.
const LOOKUP_WAIT: Duration = Duration::from_secs(3);

/// Pushes the records of the queues that this node coordinates. After `stop`, it ends the requests that are under way.
/// `node` is the gateway of the node itself.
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

/// Refuses a URL early. A host that has no address now may get one, and each connection is checked again.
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

/// Sends a request without records to the endpoint of a queue.
///
/// # Errors
/// 422 `validation-failed` if the queue has none, or may not push to it. 503 `overloaded` without a connection.
pub async fn send_test(state: &ApiState, queue: &QueueDefinition) -> Result<PushAttempt, ApiError> {
    let push =
        queue.settings.push.as_ref().ok_or_else(|| ApiError::invalid("", "no-push", "the queue does not push"))?;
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

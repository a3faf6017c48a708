//! The handshake of the WebSocket (RFC 6455, section 4.2).

use std::sync::Arc;

use axum::Extension;
use axum::extract::Request;
use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use tidegate_listener::client::Client;
use tidegate_model::tasks::spawn;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::error::ApiError;
use crate::headers::REQUEST_ID;
use crate::live::cache::LiveCache;
use crate::request::{NoParameters, Query};
use crate::socket::task::serve;
use crate::socket::wire::Wire;
use crate::state::ApiState;

const JSON: &str = "tidegate.v1.json";
const BINARY: &str = "tidegate.v1.bin";

pub(super) fn router() -> OpenApiRouter<ApiState> {
    let router = OpenApiRouter::new().routes(routes!(open_socket));
    #[cfg(feature = "echo")]
    let router = router.route(
        "/v1/ws-echo",
        axum::routing::get(async |state: ApiState, request| upgrade(&state, request, Wire::echo)),
    );
    router
}

/// Open a WebSocket
///
/// One socket can carry subscriptions, consumer group members, produce requests and transactions.
///
/// The subprotocol is `tidegate.v1.json` (the default) or `tidegate.v1.bin`. With the first, each message is text and
/// contains one JSON frame. With the second, each message is binary and contains the length of the JSON frame (4 bytes,
/// big-endian), then the frame, then any record batches. The first frame is `hello`. `/asyncapi.json` describes the
/// frames.
///
/// If the node requires credentials, a browser can send its token in two ways: by offering the subprotocol
/// `bearer.TOKEN` in addition to the JSON or binary subprotocol, or in the field `token` of the `hello` frame.
#[utoipa::path(
    get, path = "/v1/ws", operation_id = "openSocket", tag = "live",
    responses((status = 101, description = "The connection is a WebSocket from now on"))
)]
async fn open_socket(
    state: ApiState,
    Extension(cache): Extension<Arc<LiveCache>>,
    Extension(client): Extension<Arc<Client>>,
    _: Query<NoParameters>,
    request: Request,
) -> Result<Response, ApiError> {
    let headers = request.headers();
    let protocol = tokens(headers, &SEC_WEBSOCKET_PROTOCOL)
        .find_map(|offered| [JSON, BINARY].into_iter().find(|known| *known == offered));
    if protocol.is_none() && tokens(headers, &SEC_WEBSOCKET_PROTOCOL).next().is_some() {
        return Err(ApiError::malformed_header(
            SEC_WEBSOCKET_PROTOCOL.as_str(),
            format_args!("must offer {JSON} or {BINARY}"),
        ));
    }
    let id = headers.get(REQUEST_ID).and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned();
    let own = state.node().map(|_| state.clone())?;
    let mut response =
        upgrade(&state, request, move |wire| serve(wire, own, cache, client, id, protocol == Some(BINARY)))?;
    response.headers_mut().extend(protocol.map(|name| (SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(name))));
    Ok(response)
}

fn tokens<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h str> + use<'h> {
    let lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim).filter(|token| !token.is_empty())
}

/// Validates the handshake, and runs `serve` in a task once the response is sent. The upgraded connection still counts
/// against the node's limits.
fn upgrade<F: Future<Output = ()> + Send>(
    state: &ApiState,
    mut request: Request,
    serve: impl FnOnce(Wire) -> F + Send + 'static,
) -> Result<Response, ApiError> {
    let is_upgradable = request.method() == Method::GET && request.version() == Version::HTTP_11;
    for (name, expected) in [(UPGRADE, "websocket"), (CONNECTION, "upgrade"), (SEC_WEBSOCKET_VERSION, "13")] {
        if !is_upgradable || !tokens(request.headers(), &name).any(|token| token.eq_ignore_ascii_case(expected)) {
            let problem = ApiError::malformed_header(
                name.as_str(),
                format_args!("a WebSocket needs '{expected}', in a GET of HTTP/1.1"),
            );
            return Err(problem.header(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13")));
        }
    }
    let key = request.headers().get(SEC_WEBSOCKET_KEY).filter(|key| key.len() == 24);
    let key =
        key.ok_or_else(|| ApiError::malformed_header(SEC_WEBSOCKET_KEY.as_str(), "must be 16 bytes in base64"))?;
    let accept = derive_accept_key(key.as_bytes());
    let upgrade = hyper::upgrade::on(&mut request);
    let gateway = state.node()?.clone();
    let limits = state.limits().clone();
    spawn(async move {
        // An error means that the client has disconnected.
        if let Ok(connection) = upgrade.await {
            serve(Wire::new(connection, gateway, &limits).await).await;
        }
    });
    Ok((
        StatusCode::SWITCHING_PROTOCOLS,
        [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &accept)],
    )
        .into_response())
}

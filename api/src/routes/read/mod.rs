//! The routes that read records.

mod export;
pub(super) mod fetch;
mod search;
mod stream;
mod websocket;

use std::sync::Arc;

use axum::Extension;
use utoipa_axum::router::OpenApiRouter;

use crate::live::cache::LiveCache;
use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    // Streams and sockets share their encoded records.
    let live = stream::router().merge(websocket::router()).layer(Extension(Arc::<LiveCache>::default()));

    OpenApiRouter::new().merge(fetch::router()).merge(search::router()).merge(export::router()).merge(live)
}

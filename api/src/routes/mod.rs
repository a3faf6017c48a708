//! Handlers, each with its entry in the OpenAPI document. A handler reads the request, calls the gateway, and writes
//! the response. Each folder has one `router()`, which merges the routers of its files.
//!
//! | module | subject |
//! |---|---|
//! | [`produce`] | writing records |
//! | [`read`] | fetching, following, searching and exporting records; the handshake of the WebSocket |
//! | [`topics`] | topics, trimming, restores |
//! | [`groups`] | consumer groups: members, offsets, administration |
//! | [`queues`] | queues: settings, workers, dead letters |
//! | [`transactions`] | writing, ending and listing transactions |
//! | [`cluster`] | nodes, configs, the quorum, elections, reassignments |
//! | [`security`] | users, tokens, ACLs, quotas |
//! | [`node`] | health, limits, rates, documentation, the console |
//! | [`shortcut`] | produces that reach their handlers without the router |

mod cluster;
mod groups;
pub(crate) mod node;
mod produce;
mod queues;
mod read;
mod security;
pub(crate) mod shortcut;
mod topics;
mod transactions;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

/// All documented routes. `render_document` returns their OpenAPI document as JSON.
pub(crate) fn router(render_document: fn() -> String) -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(node::router(render_document))
        .merge(produce::router())
        .merge(read::router())
        .merge(groups::router())
        .merge(queues::router())
        .merge(transactions::router())
        .merge(topics::router())
        .merge(cluster::router())
        .merge(security::router())
}

//! The handlers of the administration routes, each with its entry in the OpenAPI document. Each folder has one
//! `router()`, which merges the routers of its files.
//!
//! | module | subject |
//! |---|---|
//! | [`topics`] | topics, their offsets, trimming, restores |
//! | [`groups`] | listing, describing and deleting consumer groups; their committed offsets |
//! | [`queues`] | the settings, records and dead letters of queues |
//! | [`transactions`], [`producers`] | listing transactions; named producers |
//! | [`cluster`] | nodes, configs, the quorum, elections, reassignments |
//! | [`security`] | users, tokens, ACLs, quotas |
//! | [`node`] | limits, rates, metrics, documentation, the console |

mod cluster;
mod groups;
pub(crate) mod node;
mod producers;
mod queues;
mod security;
mod topics;
mod transactions;

use tidegate_api::state::ApiState;
use utoipa_axum::router::OpenApiRouter;

/// Returns this crate's routes that appear in the OpenAPI document.
pub(crate) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(node::router())
        .merge(producers::router())
        .merge(groups::router())
        .merge(queues::router())
        .merge(transactions::router())
        .merge(topics::router())
        .merge(cluster::router())
        .merge(security::router())
}

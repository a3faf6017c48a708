//! The handlers of the data path, each with its entry in the OpenAPI document. A handler reads the request, calls the
//! gateway, and writes the response. The crate `tidegate-admin` has the other routes.
//!
//! | module | subject |
//! |---|---|
//! | `produce` | writing records |
//! | `read` | fetching, following, searching and exporting records; the handshake of the WebSocket |
//! | `keys` | reading, listing and deleting the keys of an indexed topic |
//! | `streams` | the Durable Streams protocol |
//! | `groups` | the members of consumer groups |
//! | [`work`] | the workers of queues |
//! | `transactions` | writing and ending transactions |
//! | `health` | health checks |
//! | `shortcut` | produces and fetches that reach their handlers without the router |

mod groups;
pub(crate) mod health;
mod keys;
mod produce;
mod read;
pub(crate) mod shortcut;
mod streams;
mod transactions;
pub mod work;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

/// The documented routes of this crate.
pub fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(health::router())
        .merge(produce::router())
        .merge(read::router())
        .merge(keys::router())
        .merge(streams::router())
        .merge(groups::router())
        .merge(work::router())
        .merge(transactions::router())
}

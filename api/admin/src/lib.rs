//! The routes of the HTTP API that administer a cluster, the documentation pages and the console.
//!
//! The server, the middleware and the routes that carry records are in [`tidegate_api`]. `make run` compiles this crate
//! without optimisation (docs/decisions/build-profiles.md), so a route that clients call for each record does not
//! belong here.

#[cfg(test)]
mod openapi;
pub mod routes;

use tidegate_api::AdminRoutes;

/// The routes of this crate, for [`tidegate_api::serve`].
pub fn routes() -> AdminRoutes {
    AdminRoutes {
        documented: routes::router(),
        pages: routes::node::docs::pages().merge(routes::node::console::pages()),
    }
}

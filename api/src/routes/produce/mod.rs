//! The routes that write records.

mod batches;
mod kafka_rest;
mod line_form;
mod lines;
mod progress;
pub(super) mod raw;
pub(super) mod records;
mod values;
mod write_lines;
mod write_values;

use utoipa_axum::router::OpenApiRouter;

use crate::state::ApiState;

pub(super) fn router() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .merge(records::router())
        .merge(raw::router())
        .merge(batches::router())
        .merge(lines::router())
        .merge(values::router())
        .merge(kafka_rest::router())
}

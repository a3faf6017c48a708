//! Writes responses: JSON, bodies that count against the memory limit until they are sent, and stored batches.

pub mod counted_body;
pub(crate) mod event_stream;
pub mod json;
pub(crate) mod page;
pub(crate) mod polled_batches;
pub(crate) mod stored_batches;

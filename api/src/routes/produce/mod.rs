//! The routes that write records.

pub(crate) mod batches;
pub(crate) mod kafka_rest;
mod line_form;
pub(crate) mod lines;
pub(crate) mod producers;
mod progress;
pub(crate) mod raw;
pub(crate) mod records;
pub(crate) mod values;
mod write_lines;
mod write_values;

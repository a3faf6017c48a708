//! Parses the records in requests and writes the records in responses. Because records are so numerous, this code
//! avoids `serde` and borrows from the body.

pub(crate) mod cloud_events;
pub(crate) mod decompress;
pub(crate) mod event_fields;
pub(crate) mod event_headers;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod json_scanner;
pub(crate) mod json_text;
pub(crate) mod kept_headers;
pub(crate) mod read_error;
pub(crate) mod read_json;
pub(crate) mod read_kafka_rest;
pub(crate) mod read_raw;
pub(crate) mod read_values;
pub(crate) mod schemas;
pub mod write_jobs;
pub mod write_json;
pub(crate) mod write_page;
pub(crate) mod write_value;

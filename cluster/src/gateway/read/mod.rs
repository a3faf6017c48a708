//! The read path: single fetches, Kafka fetch sessions, and long-lived readers.

pub(super) mod fetch;
pub(super) mod keys;
pub(super) mod leader;
mod live;
pub(super) mod partition_read;
pub(super) mod read_set;

//! Reading records: once, or for a long time.

pub(super) mod fetch;
pub(super) mod leader;
mod live;
pub(super) mod partition_read;
pub(super) mod read_set;

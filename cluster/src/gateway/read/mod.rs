//! Reading records: once, or for a long time.

pub(super) mod fetch;
mod live;

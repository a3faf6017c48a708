//! Fetching and searching records.

mod partitions;
mod search;
mod slow_readers;
mod zero_copy;

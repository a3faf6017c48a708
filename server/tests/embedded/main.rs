//! Tests that link the node: they run it in this process, or read its definitions. All others are in `tests/suite`.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "all of it is tests: a failure here is a failed test")]

mod client;
mod coalescing;
mod node;
mod slow_disk;
mod stopping;
mod tables;
mod transcripts;
mod votes;

//! Tests of the whole system. They start the binary; those that link the node are in `server/tests/embedded`.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "all of it is tests: a failure here is a failed test")]

mod backup;
mod cli;
mod client;
mod cluster;
mod contract;
mod deploy;
mod disk;
mod examples;
mod groups;
mod guide;
mod kafka;
mod keys;
mod live;
mod node;
mod produce;
mod queues;
mod read;
mod sdk;
mod security;
mod streams;
mod tidy;
mod tls;
mod topic;
mod transactions;

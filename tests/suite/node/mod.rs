//! Operating a single node: startup, shutdown, configs, limits and statistics.

mod clocks;
mod config;
mod console;
mod graceful;
mod metrics;
mod open_files;
mod serve;
mod slow_clients;
mod stats;

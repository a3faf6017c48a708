//! One node as its operator sees it: start, stop, configs, limits and figures.

mod clocks;
mod config;
mod console;
mod graceful;
mod metrics;
mod open_files;
mod serve;
mod slow_clients;
mod stats;

//! The binary `tidegate`: reads a node's configuration, starts and stops the node, and adds the commands that need its
//! code or files.
//!
//! ```text
//!   tidegate serve     config ─> telemetry ─> node: bind ─> return 503 ─> recover ─> serve requests
//!   tidegate topic …   tidegate_cli ─> tidegate_client ─> HTTP
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`commands`] | `serve`, `dev`, `config`, `doctor` and `log` |
//! | [`config`] | a node's configuration: file, environment, flags |
//! | [`node`], `start` | starting and stopping a node |
//! | `membership` | starting and stopping a node's metadata quorum and its peer listener |
//! | `kafka` | the port for Kafka's clients |
//! | `certificates` | loading the TLS files, and again when they change |
//! | [`first_key`] | the first API key of a cluster |
//! | `open_files` | the limit of open files, shared between partitions and connections |
//! | [`telemetry`] | log lines and metrics |
//! | [`notify`] | messages to systemd |
//! | [`banner`] | the text that `serve` prints when the node is ready |
//! | [`panic_hook`] | aborting the process after a panic |

pub mod banner;
mod certificates;
pub mod commands;
pub mod config;
pub mod first_key;
mod kafka;
mod membership;
pub mod node;
pub mod notify;
mod open_files;
pub mod panic_hook;
mod start;
pub mod telemetry;

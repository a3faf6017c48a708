//! Scenarios for the branches that random seeds reach rarely or never, according to `COVERAGE=1`.
//!
//! Each waits for the branch's log message, so that it fails if it no longer reaches the branch, and then checks what
//! the node does next. Most use a topic whose only replica is on C, so that no other replica can hide a loss.

pub mod damaged_files;
pub mod expiry;
mod log;
pub mod log_errors;
pub mod node_errors;
pub mod quorum;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use tidegate_cluster::BrokerConfig;
use tidegate_storage::io::Crash;
use tidegate_types::NodeId;

use super::steps::{C, stop, until};
use crate::checks::until_healthy;
use crate::disk::{Access, Disk, FileErrors};
use crate::world::world;
use crate::{os, trace};

/// The disk of C. A crash replaces its `files`.
fn disk() -> Disk {
    world().machine(C).disk()
}

/// Fails an operation on C. A file is not created because the disk is full, which leaves a log writable.
fn fail(access: Access, suffix: &str) -> FileErrors {
    disk().fail(access, suffix, if access == Access::Create { ErrorKind::StorageFull } else { ErrorKind::Other })
}

/// The paths in a directory of C that end in `suffix`.
fn find(directory: &str, suffix: &str) -> Vec<PathBuf> {
    Vec::from_iter(disk().paths(directory).into_iter().filter(|path| path.to_str().unwrap().ends_with(suffix)))
}

/// Waits until nodes have logged all of the messages since the last call, or since the last new topic.
async fn until_logged(messages: &[&str]) {
    for message in messages {
        until(&format!("a node logs '{message}'"), || trace::has_logged(message)).await;
    }
    trace::forget_messages();
}

/// Kills a node, which then stays down.
fn kill(node: NodeId) {
    world().machine(node).crash(Crash::Kill, Duration::MAX);
}

async fn start(node: NodeId) {
    world().machine(node).state.lock().down_until = os::now();
    until("the node serves clients", || world().machine(node).gateway().is_some()).await;
}

async fn kill_and_start(node: NodeId) {
    kill(node);
    start(node).await;
}

/// Restarts C with a different configuration.
async fn configure(change: fn(&mut BrokerConfig)) {
    world().machine(C).state.lock().configure = change;
    kill_and_start(C).await;
    until_healthy().await;
}

//! Scripted tests that run in the simulator.
//!
//! A seed reproduces a failure only until the code changes, so each scenario scripts the steps that mattered. It runs
//! on three healthy nodes without random faults, and the seed varies only the configuration and the timing.

macro_rules! scenarios {
    ($($name:ident,)*) => { &[$(Workload { name: stringify!($name), run: || Box::pin($name()) },)*] };
}

mod added_partitions;
mod damage;
mod durable_streams;
mod failover;
mod health;
mod keys;
mod leader_epochs;
mod membership;
mod moves;
mod queues;
mod rare_branches;
mod regressions;
mod replication;
mod stale_voters;
mod steps;
mod tombstones;

use crate::settings;
use crate::workloads::Workload;

const ALL: &[&[Workload]] = &[
    added_partitions::ALL,
    failover::ALL,
    health::ALL,
    damage::ALL,
    stale_voters::ALL,
    membership::ALL,
    moves::ALL,
    queues::ALL,
    tombstones::ALL,
    keys::ALL,
    durable_streams::ALL,
    leader_epochs::ALL,
    rare_branches::damaged_files::ALL,
    rare_branches::expiry::ALL,
    rare_branches::log_errors::ALL,
    rare_branches::node_errors::ALL,
    rare_branches::quorum::ALL,
    regressions::ALL,
    replication::failures::ALL,
    replication::forwarding::ALL,
    replication::moves::ALL,
    replication::progress::ALL,
    replication::transactions::ALL,
    replication::truncation::ALL,
];

pub fn count() -> u64 {
    ALL.concat().len() as u64
}

/// The scenarios that `SCENARIO` names.
pub fn selected() -> Option<Vec<Workload>> {
    settings::choices("SCENARIO", &ALL.concat())
}

/// Consecutive seeds play the selected scenarios in turn.
pub fn chosen(seed: u64) -> Option<Workload> {
    let selected = selected()?;
    selected.get((seed as usize).checked_rem(selected.len())?).copied()
}

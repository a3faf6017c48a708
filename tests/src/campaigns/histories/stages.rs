//! The interface between the campaign and a workload, and the helpers that the workloads share.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::ensure;
use tokio::runtime::{Builder, Runtime};

use super::events::{Event, Scene};
use crate::nodes::Nodes;
use crate::proxy::{Faults, Proxy};

/// Creates a workload's topics and starts its clients, once the nodes run.
pub(super) type Starter = Box<dyn FnOnce(&mut Scene) -> anyhow::Result<Box<dyn Stages>>>;

/// The fault that is about to begin.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    pub(super) event: Event,
    pub(super) victim: u8,
    pub(super) controller: u8,
}

/// A running workload. The campaign calls the first three methods for each fault, and the others once at its end.
pub(super) trait Stages: Send {
    fn before_fault(&mut self, scene: &Scene, fault: Fault) -> anyhow::Result<()>;

    /// Called when the fault has begun.
    fn during_fault(&mut self) {}

    /// Waits until all clients work again, because a later fault could hide a client that hangs.
    fn recover(&mut self, scene: &Scene) -> anyhow::Result<()>;

    /// Ends the input, waits until all of it is processed, and stops the clients. It stops them even if it fails.
    fn drain(&mut self, scene: &Scene) -> anyhow::Result<()>;

    /// Compares the history with the final logs. No workload has clients any more, so it may restart the nodes.
    fn check(&mut self, scene: &mut Scene) -> anyhow::Result<()>;

    fn report(&self) -> String;

    /// Writes the history to an empty folder.
    fn save(&self, folder: &Path) -> anyhow::Result<()>;
}

/// A faulty proxy in front of each node, and the runtime on which the proxies run.
#[derive(Debug)]
pub(super) struct BadNetwork {
    pub(super) proxies: Vec<Proxy>,
    pub(super) runtime: Runtime,
}

impl BadNetwork {
    /// `late` is the longest delay of late requests and responses.
    pub(super) fn start(nodes: &Nodes, late: Duration, seed: u64) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let faults = Faults { late_answers: 2, ..Faults::every(10, late) };
        let proxies = runtime.block_on(nodes.proxies(faults, seed))?;
        Ok(Self { proxies, runtime })
    }

    pub(super) fn heal(&self) {
        self.proxies.iter().for_each(|proxy| proxy.set_faults(Faults::default()));
    }
}

/// Waits until these clients have ended.
pub(super) fn join(nodes: &Nodes, threads: &mut Vec<JoinHandle<()>>) -> anyhow::Result<()> {
    nodes.until("each request has a final answer", || threads.iter().all(JoinHandle::is_finished).then_some(()))?;
    ensure!(threads.drain(..).all(|thread| thread.join().is_ok()), "a client has had a panic");
    Ok(())
}

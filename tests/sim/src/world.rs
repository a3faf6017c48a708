//! The state of a run that the faults, the workloads and the checks share.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidegate_cluster::{Gateway, MetadataImage};
use tidegate_types::NodeId;
use tokio_util::sync::CancellationToken;

use crate::network::Rule;
use crate::node::Machine;
use crate::plan::Plan;
use crate::random;

static WORLD: OnceLock<World> = OnceLock::new();

pub struct World {
    pub plan: Plan,
    /// The machine of node `n` is at index `n - 1`. The last machine is a spare that the operator may add.
    pub machines: Vec<Machine>,
    pub network: Mutex<Vec<Rule>>,
    /// The metadata of each version that a node has published.
    pub history: Mutex<BTreeMap<u64, Arc<MetadataImage>>>,
    /// Cancelled when the last fault has ended.
    pub healed: CancellationToken,
    /// Cancelled when the workloads should finish their work and verify the results.
    pub finishing: CancellationToken,
    /// The latest error of each kind of request that has not succeeded since. It explains a failed liveness check.
    pub last_errors: Mutex<BTreeMap<&'static str, String>>,
    /// How long a scenario has waited on purpose. That time does not count towards its time limit.
    pub idle_time: Mutex<Duration>,
}

pub fn world() -> &'static World {
    WORLD.get().expect("the run has started")
}

impl World {
    pub fn create(plan: Plan) {
        let machine =
            |id| Machine::new(NodeId::new(id), if id > plan.nodes { Duration::MAX } else { random::millis(..500) });
        let machines = (1..=plan.nodes + 1).map(machine).collect();
        WORLD.get_or_init(|| Self {
            plan,
            machines,
            network: Mutex::default(),
            history: Mutex::default(),
            healed: CancellationToken::new(),
            finishing: CancellationToken::new(),
            last_errors: Mutex::default(),
            idle_time: Mutex::default(),
        });
    }

    pub fn machine(&self, node: NodeId) -> &Machine {
        &self.machines[node.get() as usize - 1]
    }

    pub fn in_service(&self) -> impl Iterator<Item = &Machine> {
        self.machines.iter().filter(|machine| machine.is_in_service())
    }

    pub fn random_node(&self) -> NodeId {
        random::pick(&Vec::from_iter(self.in_service().map(|machine| machine.id)))
    }

    /// The gateways of the running nodes. Use them only to inspect state; requests go through `client`.
    pub fn gateways(&self) -> impl Iterator<Item = &'static Gateway> {
        self.machines.iter().filter_map(Machine::gateway)
    }

    /// The newest metadata that any running node has.
    pub fn metadata(&self) -> Arc<MetadataImage> {
        self.gateways().map(Gateway::metadata).max_by_key(|published| published.version).unwrap_or_default().image
    }

    /// Whether the workloads should start more work.
    pub fn is_running(&self) -> bool {
        !self.finishing.is_cancelled()
    }
}

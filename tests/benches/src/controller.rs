//! `make bench WHAT=controller`: measures metadata operations for clusters that are too large to run on one machine.
//! Only the controller's state machine runs. Timings include encoding the changed records and updating the metadata
//! hash, but not Raft or disk I/O. Sizes include the keys of the records.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tidegate_machines::metadata::state::{MetadataState, RecordSum};
use tidegate_model::metadata::command::{Command, CommandResult, InSyncChange};
use tidegate_model::metadata::node::{NodeProcess, Roles};
use tidegate_model::metadata::secret::ClusterSecret;
use tidegate_model::metadata::version::Versions;
use tidegate_tests::usage::resident_mib;
use tidegate_types::{ClusterId, NodeId, PartitionIndex, Timestamp, TopicId, TopicName};
use uuid::Uuid;

const NODES: u64 = 100;
const TOPIC_PARTITIONS: u64 = 100;
/// The changes in one proposal of a leader.
const PROPOSAL_CHANGES: usize = 2_000;

/// What commands have cost each node.
#[derive(Default)]
struct Cost {
    time: Duration,
    stored_bytes: usize,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} ms; {:.2} MB", self.time.as_secs_f64() * 1e3, self.stored_bytes as f64 / 1e6)
    }
}

#[derive(Default)]
struct Controller {
    state: MetadataState,
    sum: RecordSum,
    index: u64,
}

impl Controller {
    fn apply(&mut self, commands: &[Command]) -> anyhow::Result<Cost> {
        let begun = Instant::now();
        let mut stored_bytes = 0;
        for command in commands {
            // A node's readers hold the last image, so each change copies it.
            let _published = self.state.image().clone();
            self.index += 1;
            let applied = self.state.apply(self.index, command);
            ensure!(matches!(applied.outcome, CommandResult::Done { .. }), "{:?}", applied.outcome);
            let batch = self.sum.update(&self.state, applied.changed);
            stored_bytes += batch.puts.iter().map(|(key, record)| key.encode().len() + record.len()).sum::<usize>();
            stored_bytes += batch.deletes.iter().map(|key| key.encode().len()).sum::<usize>();
        }
        Ok(Cost { time: begun.elapsed(), stored_bytes })
    }

    fn since(&self, node_id: NodeId) -> u64 {
        self.state.image().nodes[&node_id].since
    }

    fn unfence(&mut self, node_id: NodeId) -> anyhow::Result<Cost> {
        self.apply(&[Command::UnfenceNode { node_id, since: self.since(node_id), lost: vec![], failed: vec![] }])
    }

    /// The proposals with which all leaders add a node to their in-sync replicas.
    fn rejoins(&self, node_id: NodeId) -> Vec<Command> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for topic in self.state.image().topics.values() {
            for (index, state) in (0..).zip(&topic.partitions).filter(|(_, state)| state.replicas.contains(&node_id)) {
                by_leader.entry(state.leader).or_default().push(InSyncChange {
                    partition: (topic.id, PartitionIndex::new(index)),
                    partition_epoch: state.partition_epoch,
                    leaving: Vec::new(),
                    joining: vec![(node_id, self.since(node_id))],
                    epoch_start: None,
                });
            }
        }
        let proposals = by_leader.values().flat_map(|changes| changes.chunks(PROPOSAL_CHANGES));
        proposals.map(|changes| Command::AlterInSync { changes: changes.to_vec() }).collect()
    }
}

fn register(node_id: NodeId) -> Command {
    let process = NodeProcess {
        id: Uuid::new_v4(),
        boot_id: None,
        after_clean_stop: true,
        roles: Roles::BOTH,
        versions: Versions::SUPPORTED,
        release: String::new(),
    };
    Command::RegisterNode {
        node_id,
        client_address: format!("node-{node_id}:8080"),
        peer_address: None,
        rack: None,
        directory_id: Uuid::new_v4(),
        process,
    }
}

/// A topic with three replicas. Over all topics, each node follows each other one.
fn create(number: u64) -> anyhow::Result<Command> {
    let distance = 1 + number % (NODES / 2 - 1);
    let replicas = |first: u64| [0, 1, 2].map(|step| NodeId::new(1 + (first + step * distance) % NODES)).into();
    Ok(Command::CreateTopic {
        id: TopicId::new(Uuid::new_v4()),
        name: TopicName::new(&format!("topic-{number}"))?,
        created_at: Timestamp::from_millis(1),
        assignments: (0..TOPIC_PARTITIONS).map(replicas).collect(),
        replication_factor: 3,
        overrides: BTreeMap::new(),
        saved_id: None,
        owner: None,
    })
}

fn measure(partitions: u64) -> anyhow::Result<()> {
    let mut controller = Controller::default();
    let cluster_id = ClusterId::new(Uuid::new_v4());
    let version = Versions::SUPPORTED.max;
    controller.apply(&[Command::InitCluster { cluster_id, secret: ClusterSecret::new([1; 32]), version }])?;
    for node_id in (1..=NODES).map(NodeId::new) {
        controller.apply(&[register(node_id)])?;
        controller.unfence(node_id)?;
    }

    let mut creation = Cost::default();
    for number in 0..partitions / TOPIC_PARTITIONS {
        creation = controller.apply(&[create(number)?])?;
    }
    let memory = resident_mib(std::process::id())?;

    let node_id = NodeId::new(1);
    let fence = controller.apply(&[Command::FenceNode { node_id, since: controller.since(node_id) }])?;
    controller.unfence(node_id)?;
    let rejoin = controller.apply(&controller.rejoins(node_id))?;
    let image = controller.state.image();
    ensure!(image.topics.values().flat_map(|topic| &topic.partitions).all(|state| state.in_sync.len() == 3));
    ensure!(controller.sum == RecordSum::of(&controller.state), "the updated hash differs from a new one");

    let begun = Instant::now();
    let stored_bytes = MetadataState::snapshot_of(image).len();
    let snapshot = Cost { time: begun.elapsed(), stored_bytes };
    println!("| {partitions} | {memory} | {creation} | {fence} | {rejoin} | {snapshot} |");
    Ok(())
}

pub(crate) fn run() -> anyhow::Result<()> {
    println!("| partitions | MiB | the last new topic | a node is fenced | it is in sync again | a snapshot |");
    println!("{}|", "|---".repeat(6));
    [10_000, 100_000, 1_000_000].into_iter().try_for_each(measure)
}

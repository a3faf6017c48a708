//! Tables for each kind of election, and for the life of a node.

use tidegate_types::PartitionIndex;

use super::*;
use crate::metadata::command::{InSyncChange, PartitionId, RequestedElection};
use crate::metadata::image::{NodeProcess, Roles};
use crate::metadata::version::Versions;

pub(super) fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(node).collect()
}

/// How a node starts again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    AfterKill,
    AfterCleanReboot,
    AfterPowerCut,
    Emptied,
}

/// A cluster, of version 2 unless another is given, and the commands that its nodes would propose.
#[derive(Debug, Clone)]
pub(super) struct Cluster {
    pub(super) state: MetadataState,
    pub(super) index: u64,
    pub(super) effects: Vec<Effect>,
}

pub(super) const FIRST: PartitionId = (TopicId::new(Uuid::from_u128(1)), PartitionIndex::new(0));

impl Cluster {
    /// Online nodes with the ids 1, 2, … and these racks.
    pub(super) fn in_racks(racks: &[Option<String>]) -> Self {
        Self::of_version(2, racks)
    }

    pub(super) fn of_version(version: u8, racks: &[Option<String>]) -> Self {
        let mut cluster = Self { state: MetadataState::default(), index: 0, effects: Vec::new() };
        cluster.must(&Command::InitCluster {
            cluster_id: ClusterId::new(Uuid::nil()),
            secret: ClusterSecret::new([1; 32]),
            version,
        });
        for (id, rack) in (1..).zip(racks) {
            let mut command = cluster.registration(id, Start::Emptied);
            if let Command::RegisterNode { rack: own, .. } = &mut command {
                own.clone_from(rack);
            }
            cluster.must(&command);
            cluster.unfence(id);
        }
        cluster
    }

    /// Six nodes, and the topic `t` with one partition.
    pub(super) fn with(replicas: &[u64]) -> Self {
        let mut cluster = Self::in_racks(&[const { None }; 6]);
        cluster.must(&create(1, "t", &[replicas]));
        cluster
    }

    pub(super) fn apply(&mut self, command: &Command) -> Result<(), CommandRejection> {
        self.index += 1;
        let applied = self.state.apply(self.index, command);
        self.effects = applied.effects;
        match applied.outcome {
            CommandResult::Done { .. } => Ok(()),
            CommandResult::Refused(rejection) => Err(rejection),
        }
    }

    pub(super) fn must(&mut self, command: &Command) -> &mut Self {
        self.apply(command).unwrap();
        self
    }

    pub(super) fn node(&self, id: u64) -> &Node {
        &self.state.image.nodes[&node(id)]
    }

    pub(super) fn partition(&self) -> &PartitionState {
        &self.state.image.topics["t"].partitions[0]
    }

    pub(super) fn registration(&self, id: u64, start: Start) -> Command {
        let known = self.state.image.nodes.get(&node(id));
        let fresh = Uuid::from_u128(self.index.into());
        let boot_id =
            known.and_then(|known| known.process.as_ref()?.boot_id.clone()).filter(|_| start == Start::AfterKill);
        let process = NodeProcess {
            id: fresh,
            boot_id: boot_id.or(Some(fresh.to_string())),
            after_clean_stop: start == Start::AfterCleanReboot,
            roles: Roles::BOTH,
            versions: Versions::SUPPORTED,
            release: String::new(),
        };
        let directory_id = known.filter(|_| start != Start::Emptied).map_or(fresh, |known| known.directory_id);
        let rack = known.and_then(|known| known.rack.clone());
        Command::RegisterNode {
            node_id: node(id),
            client_address: String::new(),
            peer_address: None,
            rack,
            directory_id,
            process: Some(process),
        }
    }

    pub(super) fn unfencing(&self, id: u64, lost: &[PartitionId]) -> Command {
        Command::UnfenceNode { node_id: node(id), since: self.node(id).since, lost: lost.to_vec(), failed: Vec::new() }
    }

    pub(super) fn in_sync_change(&self, leaving: &[u64], joining: &[u64]) -> Command {
        let leaving = nodes(leaving);
        let joining = joining.iter().map(|id| (node(*id), self.node(*id).since)).collect();
        Command::AlterInSync {
            changes: vec![InSyncChange {
                partition: FIRST,
                partition_epoch: self.partition().partition_epoch,
                leaving,
                joining,
                floor: None,
            }],
        }
    }

    pub(super) fn fence(&mut self, id: u64) -> &mut Self {
        self.must(&Command::FenceNode { node_id: node(id), since: self.node(id).since })
    }

    pub(super) fn unfence(&mut self, id: u64) -> &mut Self {
        self.must(&self.unfencing(id, &[]))
    }

    fn restart(&mut self, id: u64, start: Start) -> &mut Self {
        self.must(&self.registration(id, start)).unfence(id)
    }

    fn stop(&mut self, id: u64) -> &mut Self {
        self.must(&Command::StopNode { node_id: node(id), broker_epoch: self.node(id).broker_epoch })
    }

    pub(super) fn drain(&mut self, id: u64, drained: bool) -> &mut Self {
        self.must(&Command::DrainNode { node_id: node(id), drained })
    }

    pub(super) fn resignation(&self) -> Command {
        Command::Resign { partitions: vec![(FIRST, self.partition().leader_epoch)] }
    }

    fn lag(&mut self, id: u64) -> &mut Self {
        self.must(&self.in_sync_change(&[id], &[]))
    }

    fn catch_up(&mut self, id: u64) -> &mut Self {
        self.must(&self.in_sync_change(&[], &[id]))
    }

    fn elect(&mut self, kind: RequestedElection) -> &mut Self {
        self.must(&Command::ElectLeaders { kind, partitions: None })
    }

    fn reassign(&mut self, target: &[u64]) -> &mut Self {
        self.must(&Command::Reassign { moves: vec![(FIRST, nodes(target))], throttle: None })
    }

    fn set(&mut self, name: &str, value: &str) -> &mut Self {
        self.must(&alter(1, 1, &[], &[(name, value)], &[]))
    }

    /// The leader, the in-sync and the eligible replicas, and the election of the last command.
    pub(super) fn shows(&self) -> String {
        let partition = self.partition();
        let ids = |nodes: &[NodeId]| nodes.iter().map(NodeId::to_string).collect::<String>();
        let kind = self
            .effects
            .iter()
            .find_map(|effect| if let Effect::Elected { kind, .. } = effect { Some(kind.as_str()) } else { None });
        let leader = partition.leader.map_or("-".to_owned(), |leader| leader.to_string());
        format!("{leader} [{}] [{}] {}", ids(&partition.in_sync), ids(&partition.eligible), kind.unwrap_or_default())
            .trim_end()
            .to_owned()
    }
}

type Step = fn(&mut Cluster) -> &mut Cluster;

/// Runs steps one after the other, and compares what [`Cluster::shows`] after each.
#[track_caller]
fn table(replicas: &[u64], rows: &[(Step, &str)]) -> Cluster {
    let mut cluster = Cluster::with(replicas);
    for (row, (step, expected)) in rows.iter().enumerate() {
        assert_eq!(step(&mut cluster).shows(), *expected, "row {row}");
    }
    cluster
}

/// The first replica that is in sync takes over. A replica that lags never does. Eligible replicas bring a partition
/// back.
#[test]
fn offline_elections() {
    table(
        &[3, 1, 2],
        &[(|c| c.fence(3), "1 [12] [] offline"), (|c| c.fence(1), "2 [2] [1] offline"), (|c| c.fence(2), "- [] [12]")],
    );
    let cluster = table(
        &[1, 2, 3],
        &[
            (|c| c.lag(2), "1 [13] []"),
            (|c| c.fence(1), "3 [3] [1] offline"),
            (|c| c.fence(3), "- [] [13]"),
            (|c| c.restart(2, Start::AfterKill), "- [] [13]"),
            (|c| c.restart(1, Start::AfterKill), "1 [1] [3] offline"),
            (|c| c.catch_up(2), "1 [12] []"),
        ],
    );
    assert_eq!(cluster.partition().leader_epoch.get(), 2, "one epoch for each election");
}

#[test]
fn preferred_elections() {
    table(
        &[3, 2, 1],
        &[
            (|c| c.restart(3, Start::AfterKill), "2 [21] []"),
            (|c| c.elect(RequestedElection::Preferred), "2 [21] []"),
            (|c| c.catch_up(3), "2 [321] []"),
            (|c| c.drain(3, true).elect(RequestedElection::Preferred), "2 [321] []"),
            (|c| c.drain(3, false).elect(RequestedElection::Preferred), "3 [321] [] preferred"),
            (|c| c.elect(RequestedElection::Preferred), "3 [321] []"),
        ],
    );
}

/// A node that stops keeps only what no other node can lead. A drained node stays in sync, and is the last choice.
#[test]
fn shutdown_elections() {
    table(
        &[1, 2, 3],
        &[
            (|c| c.stop(1), "2 [23] [] shutdown"),
            (|c| c.stop(3), "2 [2] [3]"),
            (|c| c.stop(2), "2 [2] [3]"),
            (|c| c.fence(2), "- [] [32]"),
        ],
    );
    table(
        &[1, 2, 3],
        &[
            (|c| c.drain(1, true), "2 [123] [] shutdown"),
            (|c| c.fence(2), "3 [13] [] offline"),
            (|c| c.fence(3), "1 [1] [3] offline"),
            (|c| c.unfence(2).catch_up(2), "2 [12] [] shutdown"),
            (|c| c.restart(1, Start::AfterKill).catch_up(1).elect(RequestedElection::Preferred), "2 [12] []"),
        ],
    );
}

#[test]
fn reassignment_elections() {
    let mut cluster = table(
        &[1, 2, 3],
        &[
            (|c| c.reassign(&[4, 5, 6]), "1 [123] []"),
            (|c| c.catch_up(5).catch_up(6), "1 [12356] []"),
            (|c| c.catch_up(4), "4 [456] [] reassignment"),
            (|c| c.reassign(&[5, 4]), "4 [54] []"),
            (|c| c.reassign(&[1, 2]).catch_up(1), "4 [541] []"),
        ],
    );
    assert_eq!(
        (cluster.partition().replicas.clone(), cluster.state.image.topics["t"].replication_factor),
        (nodes(&[5, 4, 1, 2]), 2)
    );
    let id = cluster.partition().moving.as_ref().unwrap().reassignment;
    let again = Command::Reassign { moves: vec![(FIRST, nodes(&[3]))], throttle: None };
    assert_eq!(cluster.apply(&again), Err(CommandRejection::ReassignmentInProgress { id }));
    let mut only_new = cluster.clone();
    only_new.set("min.insync.replicas", "1").fence(4).fence(5);
    assert!(matches!(
        only_new.apply(&Command::CancelReassignment { id }),
        Err(CommandRejection::CancelLosesRecords { .. })
    ));
    assert_eq!(cluster.must(&Command::CancelReassignment { id }).shows(), "4 [54] []");
    assert_eq!(
        (cluster.partition().replicas.clone(), cluster.state.image.reassignments[&id].is_cancelled),
        (nodes(&[5, 4]), true)
    );
}

/// Without a request or the config, a partition stays offline rather than lose records.
#[test]
fn unclean_elections() {
    let only_lagging: Step = |c| c.lag(3).fence(1).fence(2);
    table(
        &[1, 2, 3],
        &[(only_lagging, "- [] [12]"), (|c| c.set("unclean.leader.election.enable", "true"), "3 [3] [] unclean")],
    );
    table(&[1, 2, 3], &[(only_lagging, "- [] [12]"), (|c| c.elect(RequestedElection::Unclean), "3 [3] [] unclean")]);
    table(&[1, 2, 3], &[(|c| c.lag(2).elect(RequestedElection::Unclean), "1 [13] []")]);
}

/// A replica stays eligible over a restart unless it can have lost acknowledged records.
#[test]
fn restarts_and_lost_records() {
    for (durability, start, stays) in [
        ("fsync", Start::AfterKill, true),
        ("fsync", Start::AfterPowerCut, true),
        ("fsync", Start::Emptied, false),
        ("replicated", Start::AfterKill, true),
        ("replicated", Start::AfterCleanReboot, true),
        ("replicated", Start::AfterPowerCut, false),
    ] {
        let mut cluster = Cluster::with(&[1, 2]);
        cluster.set("durability", durability).fence(1).fence(2).restart(1, start);
        assert_eq!(cluster.shows(), if stays { "1 [1] [2] offline" } else { "- [] [2]" }, "{durability} {start:?}");
    }
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.fence(1).fence(2);
    assert_eq!(cluster.must(&cluster.unfencing(1, &[FIRST])).shows(), "- [] [2]");
    assert_eq!(cluster.restart(2, Start::Emptied).shows(), "- [] []", "not even the last one leads with an empty disk");
    let all_cut: Step = |c| {
        c.set("durability", "replicated")
            .fence(1)
            .fence(2)
            .restart(1, Start::AfterPowerCut)
            .restart(2, Start::AfterPowerCut)
    };
    table(&[1, 2], &[(all_cut, "2 [2] [] offline")]);
    table(&[1], &[(|c| c.restart(1, Start::Emptied), "1 [1] [] offline")]);
}

/// Commands that were delayed or repeated have no effect.
#[test]
fn late_commands_change_nothing() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    let fence = Command::FenceNode { node_id: node(3), since: cluster.node(3).since };
    let register = cluster.registration(3, Start::AfterKill);
    cluster.must(&register).unfence(3);
    assert_eq!(cluster.apply(&fence), Err(CommandRejection::NodeChanged));
    assert_eq!(cluster.must(&register).node(3).state, NodeState::Online);
    // The follower has caught up, and has lost its disk before the controller gets the change.
    let join = cluster.in_sync_change(&[], &[3]);
    let epoch = cluster.restart(3, Start::Emptied).partition().partition_epoch;
    assert_eq!((cluster.must(&join).shows().as_str(), cluster.partition().partition_epoch), ("1 [12] []", epoch + 1));
    let shrink = cluster.in_sync_change(&[2], &[]);
    assert_eq!(cluster.catch_up(3).must(&shrink).shows(), "1 [123] []");
    assert_eq!(
        cluster.apply(&Command::UnregisterNode { node_id: node(3) }),
        Err(CommandRejection::NodeHasReplicas { node_id: node(3), partitions: 1 })
    );
}

/// The version rises only when all nodes support it. Until then the stored form is that of version 1.
#[test]
fn the_cluster_version_gates_the_formats() {
    let mut cluster = Cluster {
        state: after(&[init(), register(1), register(2), create(1, "t", &[&[1, 2]])]),
        index: 4,
        effects: Vec::new(),
    };
    let format = |cluster: &Cluster| {
        (cluster.state.record(&MetadataKey::Cluster).unwrap()[0], MetadataState::snapshot_of(&cluster.state.image)[0])
    };
    let finalize = Command::FinalizeVersion { version: 2 };
    let topic = cluster.state.record(&MetadataKey::Topic(topic_id(1)));
    cluster.must(&cluster.registration(1, Start::AfterKill));
    assert_eq!(cluster.apply(&finalize), Err(CommandRejection::VersionNotSupported { node_id: node(2), version: 2 }));
    assert_eq!((format(&cluster), cluster.state.record(&MetadataKey::Topic(topic_id(1)))), ((1, 1), topic));
    cluster.must(&cluster.registration(2, Start::AfterKill)).must(&finalize);
    assert_eq!((format(&cluster), cluster.fence(1).shows().as_str()), ((2, 2), "2 [2] [1] offline"));
    let mut old = cluster.registration(1, Start::AfterKill);
    if let Command::RegisterNode { process: Some(process), .. } = &mut old {
        process.versions.max = 1;
    }
    assert_eq!(cluster.apply(&old), Err(CommandRejection::VersionNotSupported { node_id: node(1), version: 2 }));
}

/// A leader whose log has failed makes way for a complete replica. Without one it leads again, in a new epoch.
#[test]
fn a_leader_resigns() {
    let resign: Step = |c| c.must(&c.resignation());
    let mut cluster =
        table(&[1, 2, 3], &[(resign, "2 [23] [] offline"), (resign, "3 [3] [] offline"), (resign, "3 [3] [] offline")]);
    assert_eq!(cluster.partition().leader_epoch.get(), 3);
    let earlier = cluster.resignation();
    assert_eq!(
        cluster.must(&earlier).must(&earlier).partition().leader_epoch.get(),
        4,
        "a repeated command has no effect"
    );
}

/// After a power cut of all nodes, each replica of a topic with `durability=replicated` may find that it has lost
/// records. The last one leads.
#[test]
fn replicas_that_all_lost_unsynced_records_have_a_leader() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.set("durability", "replicated");
    for id in [1, 2, 3] {
        cluster.must(&cluster.registration(id, Start::AfterPowerCut));
    }
    for id in [1, 2, 3] {
        cluster.must(&cluster.unfencing(id, &[FIRST]));
    }
    assert_eq!(cluster.shows(), "3 [3] [] offline");
}

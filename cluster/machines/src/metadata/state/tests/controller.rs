//! Table-driven tests of each kind of election, and of a node's life cycle.

use tidegate_model::metadata::command::{InSyncChange, LogReport, PartitionId, RequestedElection};
use tidegate_model::metadata::election::{LogEnd, LossRisk};
use tidegate_model::metadata::version::Versions;
use tidegate_types::PartitionIndex;

use super::*;
use crate::metadata::codec::CodecError;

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

/// A cluster, and the commands that its nodes would propose.
#[derive(Debug, Clone)]
pub(super) struct Cluster {
    pub(super) state: MetadataState,
    pub(super) index: u64,
    pub(super) effects: Vec<Effect>,
}

pub(super) const FIRST: PartitionId = (TopicId::new(Uuid::from_u128(1)), PartitionIndex::new(0));

/// The end of a log with this number of records.
pub(super) const fn log_end(end: u64) -> LogEnd {
    LogEnd { epoch: None, end }
}

impl Cluster {
    /// Online nodes with the ids 1, 2, … and these racks.
    pub(super) fn in_racks(racks: &[Option<String>]) -> Self {
        let mut cluster = Self { state: MetadataState::default(), index: 0, effects: Vec::new() };
        cluster.must(&Command::InitCluster {
            cluster_id: ClusterId::new(Uuid::nil()),
            secret: ClusterSecret::new([1; 32]),
            version: Versions::SUPPORTED.max,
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
        let boot_id = known.and_then(|known| known.process.boot_id.clone()).filter(|_| start == Start::AfterKill);
        let process = NodeProcess {
            boot_id: boot_id.or(Some(fresh.to_string())),
            after_clean_stop: start == Start::AfterCleanReboot,
            ..NodeProcess::new(fresh)
        };
        let directory_id = known.filter(|_| start != Start::Emptied).map_or(fresh, |known| known.directory_id);
        let rack = known.and_then(|known| known.rack.clone());
        Command::RegisterNode {
            node_id: node(id),
            client_address: String::new(),
            peer_address: None,
            rack,
            directory_id,
            process,
        }
    }

    pub(super) fn unfencing(&self, id: u64, lost: &[PartitionId]) -> Command {
        Command::UnfenceNode { node_id: node(id), since: self.node(id).since, lost: lost.to_vec(), failed: Vec::new() }
    }

    /// The leader also confirms the in-sync replicas that result, as it does while it gets records.
    pub(super) fn in_sync_change(&self, leaving: &[u64], joining: &[u64]) -> Command {
        let leaving = nodes(leaving);
        let joining = joining.iter().map(|id| (node(*id), self.node(*id).since)).collect();
        Command::AlterInSync {
            changes: vec![InSyncChange {
                partition: FIRST,
                partition_epoch: self.partition().partition_epoch,
                leaving,
                joining,
                epoch_start: Some(log_end(0)),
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

    pub(super) fn reporting(&self, id: u64, log_end: LogEnd) -> Command {
        let logs =
            vec![LogReport { partition: FIRST, leader_epoch: self.partition().leader_epoch, log_end: Some(log_end) }];
        Command::ReportLogs { node_id: node(id), since: self.node(id).since, logs }
    }

    pub(super) fn report(&mut self, id: u64, log_end: LogEnd) -> &mut Self {
        self.must(&self.reporting(id, log_end))
    }

    fn confirm(&mut self) -> &mut Self {
        self.must(&self.in_sync_change(&[], &[]))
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

/// The first replica that is in sync takes over. A replica that lags never does. An eligible replica brings a
/// partition back by itself only if it has not restarted.
#[test]
fn offline_elections() {
    table(
        &[3, 1, 2],
        &[
            (|c| c.fence(3), "1 [12] [3] offline"),
            (|c| c.fence(1), "2 [2] [31] offline"),
            (|c| c.fence(2), "- [] [312]"),
        ],
    );
    let cluster = table(
        &[1, 2, 3],
        &[
            (|c| c.lag(2), "1 [13] []"),
            (|c| c.fence(1), "3 [3] [1] offline"),
            (|c| c.fence(3), "- [] [13]"),
            (|c| c.restart(2, Start::AfterKill), "- [] [13]"),
            (|c| c.restart(1, Start::AfterKill), "- [] [13]"),
            (|c| c.unfence(3), "3 [3] [1] offline"),
            (|c| c.catch_up(2), "3 [23] []"),
        ],
    );
    assert_eq!(cluster.partition().leader_epoch.get(), 2, "one epoch for each election");
}

#[test]
fn preferred_elections() {
    table(
        &[3, 2, 1],
        &[
            (|c| c.restart(3, Start::AfterKill), "2 [21] [3]"),
            (|c| c.elect(RequestedElection::Preferred), "2 [21] [3]"),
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
            (|c| c.stop(1), "2 [23] [1] shutdown"),
            (|c| c.stop(3), "2 [2] [13]"),
            (|c| c.stop(2), "2 [2] [13]"),
            (|c| c.fence(2), "- [] [132]"),
        ],
    );
    table(
        &[1, 2, 3],
        &[
            (|c| c.drain(1, true), "2 [123] [] shutdown"),
            (|c| c.fence(2), "3 [13] [2] offline"),
            (|c| c.fence(3), "1 [1] [23] offline"),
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
    only_new.set("min.insync.replicas", "1").fence(4).fence(5).confirm();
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

/// A former replica that is not in sync could return from an older copy of its disk.
#[test]
fn a_cancellation_keeps_enough_replicas_with_all_records() {
    let cases: [(Step, bool); 5] = [
        (|c| c, true),
        (|c| c.lag(2), true),
        (|c| c.fence(3).lag(2).fence(1), true),
        (|c| c.lag(2).fence(1).fence(3), false),
        (|c| c.lag(2).fence(1).fence(3).restart(1, Start::AfterKill), false),
    ];
    for (index, (step, is_accepted)) in cases.into_iter().enumerate() {
        let mut cluster = Cluster::with(&[1, 2]);
        step(cluster.reassign(&[3, 4]).catch_up(3));

        let id = cluster.partition().moving.as_ref().unwrap().reassignment;
        assert_eq!(cluster.apply(&Command::CancelReassignment { id }).is_ok(), is_accepted, "case {index}");
    }
}

/// A cancellation leaves two copies of the acknowledged records, because one disk can fail.
#[test]
fn a_cancellation_keeps_a_new_replica_that_has_the_second_copy() {
    let cases: [(Step, &[u64]); 5] = [
        (|c| c.catch_up(4).lag(2), &[1, 2, 3]),
        (|c| c.lag(2).lag(3), &[1, 2, 3]),
        (|c| c.catch_up(4).lag(2).lag(3), &[1, 4, 3]),
        (|c| c.catch_up(4).lag(2).fence(3).confirm(), &[1, 2, 4]),
        (|c| c.catch_up(4).lag(2).lag(3).fence(4), &[1, 4, 3]),
    ];
    for (index, (step, replicas)) in cases.into_iter().enumerate() {
        let mut cluster = Cluster::with(&[1, 2, 3]);
        step(cluster.reassign(&[4, 5, 6]));

        let id = cluster.partition().moving.as_ref().unwrap().reassignment;
        cluster.must(&Command::CancelReassignment { id });
        assert_eq!(cluster.partition().replicas, nodes(replicas), "case {index}");
    }
}

/// Only the new replica has the records, although the former one is still eligible.
#[test]
fn a_cancellation_does_not_rely_on_an_emptied_replica() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.reassign(&[3, 4]).catch_up(3).lag(2).fence(1).fence(3);
    let id = cluster.partition().moving.as_ref().unwrap().reassignment;

    assert_eq!(cluster.restart(1, Start::Emptied).shows(), "- [] [13]");
    let cancelled = cluster.apply(&Command::CancelReassignment { id });
    assert!(matches!(cancelled, Err(CommandRejection::CancelLosesRecords { .. })), "{cancelled:?}");

    // If both have lost records, the new replica may still have more.
    cluster.must(&cluster.unfencing(3, &[FIRST]));
    let cancelled = cluster.apply(&Command::CancelReassignment { id });
    assert!(matches!(cancelled, Err(CommandRejection::CancelLosesRecords { .. })), "{cancelled:?}");
}

/// An elected replica may know that it has lost records. It must be able to resign before the other logs are deleted.
#[test]
fn only_its_leader_finishes_a_move_after_an_election() {
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.fence(1).fence(2).reassign(&[2]);
    cluster.must(&cluster.unfencing(2, &[]));

    cluster.fence(3);
    assert_eq!(cluster.partition().replicas, nodes(&[1, 2]));

    cluster.must(&cluster.in_sync_change(&[], &[]));
    assert_eq!(cluster.partition().replicas, nodes(&[2]));
}

/// The new replica has not caught up, but its log is the longest that remains.
#[test]
fn a_cancellation_keeps_a_partial_copy_if_the_complete_one_is_lost() {
    let mut cluster = Cluster::with(&[1]);
    cluster.reassign(&[3]).fence(1).restart(1, Start::Emptied);
    let id = cluster.partition().moving.as_ref().unwrap().reassignment;

    let cancelled = cluster.apply(&Command::CancelReassignment { id });
    assert!(matches!(cancelled, Err(CommandRejection::CancelLosesRecords { .. })), "{cancelled:?}");
}

/// Without a request or the config, a partition stays offline rather than lose records. The config waits for the
/// reports of all online replicas, so that the longest log leads.
#[test]
fn unclean_elections() {
    let only_lagging: Step = |c| c.lag(3).fence(1).fence(2);
    table(
        &[1, 2, 3],
        &[
            (only_lagging, "- [] [12]"),
            (|c| c.set("unclean.leader.election.enable", "true"), "- [] [12]"),
            (|c| c.report(3, log_end(5)), "3 [3] [] unclean"),
        ],
    );
    table(&[1, 2, 3], &[(only_lagging, "- [] [12]"), (|c| c.elect(RequestedElection::Unclean), "3 [3] [] unclean")]);
    table(&[1, 2, 3], &[(|c| c.lag(2).elect(RequestedElection::Unclean), "1 [13] []")]);
}

/// The way a replica restarted determines how far its log is trusted. Its own report is not enough to elect it, unless
/// it is the only replica and has kept its disk.
#[test]
fn restarts_and_lost_records() {
    for (durability, start, risk) in [
        ("fsync", Start::AfterKill, LossRisk::Restarted),
        ("fsync", Start::AfterPowerCut, LossRisk::Restarted),
        ("fsync", Start::Emptied, LossRisk::Lost),
        ("replicated", Start::AfterKill, LossRisk::Restarted),
        ("replicated", Start::AfterCleanReboot, LossRisk::Restarted),
        ("replicated", Start::AfterPowerCut, LossRisk::MaybeLost),
    ] {
        let mut cluster = Cluster::with(&[1, 2]);
        cluster.set("durability", durability).fence(1).fence(2).restart(1, start);
        assert_eq!(cluster.shows(), "- [] [12]", "{durability} {start:?}");
        assert_eq!(cluster.partition().election.loss_risks[&node(1)], risk, "{durability} {start:?}");
    }
    let mut cluster = Cluster::with(&[1, 2]);
    cluster.fence(1).fence(2);
    assert_eq!(cluster.must(&cluster.unfencing(1, &[FIRST])).shows(), "- [] [12]");
    assert_eq!(cluster.partition().election.loss_risks[&node(1)], LossRisk::Lost);
    table(
        &[1],
        &[(|c| c.restart(1, Start::AfterKill), "1 [1] [] offline"), (|c| c.restart(1, Start::Emptied), "- [] [1]")],
    );
}

/// Commands that were delayed or repeated have no effect.
#[test]
fn late_commands_change_nothing() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    let fence = Command::FenceNode { node_id: node(3), since: cluster.node(3).since };
    let register = cluster.registration(3, Start::AfterKill);
    cluster.must(&register).unfence(3).confirm();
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

/// The version rises only when all nodes support it. From then on, a program without that version can neither register
/// nor read the metadata.
#[test]
fn the_cluster_version_gates_the_formats() {
    let own = Versions::SUPPORTED.max;
    let next = own + 1;
    let upgrade = |cluster: &mut Cluster, id| {
        let mut command = cluster.registration(id, Start::AfterKill);
        if let Command::RegisterNode { process, .. } = &mut command {
            process.versions.max = next;
        }
        cluster.must(&command);
    };
    let formats = |cluster: &Cluster| {
        [cluster.state.record(&MetadataKey::Cluster).unwrap()[0], MetadataState::snapshot_of(&cluster.state.image)[0]]
    };
    let unsupported = |id| Err(CommandRejection::VersionNotSupported { node_id: node(id), version: next });
    let finalize = Command::FinalizeVersion { version: next };

    let mut cluster = Cluster::in_racks(&[None, None]);
    upgrade(&mut cluster, 1);
    assert_eq!(cluster.apply(&finalize), unsupported(2));
    assert_eq!(cluster.state.image.highest_common_version(), own);

    upgrade(&mut cluster, 2);
    assert_eq!(cluster.state.image.highest_common_version(), next);
    assert_eq!(formats(&cluster), [own; 2]);
    assert_eq!(formats(cluster.must(&finalize)), [next; 2]);

    let earlier_program = cluster.registration(1, Start::AfterKill);
    assert_eq!(cluster.apply(&earlier_program), unsupported(1));
    let read = MetadataState::from_snapshot(&MetadataState::snapshot_of(&cluster.state.image));
    assert!(matches!(read, Err(CodecError::Version { .. })), "{read:?}");
}

/// A leader whose log has failed makes way for a complete replica. Without one, the longest log leads in a new epoch.
#[test]
fn a_leader_resigns() {
    let resign: Step = |c| c.must(&c.resignation());
    let cluster = table(
        &[1, 2, 3],
        &[
            (resign, "2 [23] [1] offline"),
            (resign, "3 [3] [12] offline"),
            (resign, "- [] [123]"),
            (|c| c.report(1, log_end(8)).report(2, log_end(9)).report(3, log_end(10)), "3 [3] [] unclean"),
        ],
    );
    assert_eq!(cluster.partition().leader_epoch.get(), 3);

    let mut cluster = Cluster::with(&[1, 2, 3]);
    let earlier = cluster.resignation();
    assert_eq!(
        cluster.must(&earlier).must(&earlier).partition().leader_epoch.get(),
        1,
        "a repeated command has no effect"
    );
}

/// After a power cut of all nodes, each replica of a topic with `durability=replicated` may find that it has lost
/// records. The longest log leads.
#[test]
fn replicas_that_all_lost_unsynced_records_have_a_leader() {
    let mut cluster = Cluster::with(&[1, 2, 3]);
    cluster.set("durability", "replicated");
    for id in [1, 2, 3] {
        cluster.must(&cluster.registration(id, Start::AfterPowerCut));
    }
    for (id, end) in [(1, 8), (2, 10), (3, 9)] {
        cluster.must(&cluster.unfencing(id, &[FIRST]));
        cluster.report(id, log_end(end));
    }
    assert_eq!(cluster.shows(), "2 [2] [] unclean");
}

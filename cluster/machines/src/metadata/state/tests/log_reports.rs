//! Tests elections from log end reports, with a table of cases and with random histories in which one replica is
//! silently restored from an older copy.

use tidegate_model::metadata::command::{InSyncChange, LogReport, RequestedElection};
use tidegate_model::metadata::election::LogEnd;
use tidegate_types::test_volume;

use super::controller::{Cluster, FIRST, Start, nodes};
use super::*;
use crate::metadata::election::ElectionKind;

/// The replica that is silently restored from an older copy. The replica order is random, so it can be in any position.
const LIAR: u64 = 1;

/// A log has the epoch of each record. An epoch and an offset identify a record.
type Log = Vec<LeaderEpoch>;

#[derive(Debug, Clone, Copy)]
enum Event {
    Append,
    /// A follower copies the leader's log, except for the given number of records at the end.
    Copy(u64, usize),
    /// The leader reviews its followers, and finds that this one lags.
    Review(Option<u64>),
    Acknowledge,
    Fence(u64),
    Kill(u64),
    KillAll,
    /// The node starts if it does not run, goes online, and reports its log.
    Return(u64),
    Prefer,
    Snapshot,
    /// The liar is killed, and its log is replaced by the snapshot.
    Restore,
}

fn event() -> impl Strategy<Value = Event> {
    let id = || 1..=5_u64;
    prop_oneof![
        6 => Just(Event::Append),
        20 => (id(), prop_oneof![4 => Just(0), 1 => 1..3_usize]).prop_map(|(id, lacking)| Event::Copy(id, lacking)),
        8 => proptest::option::weighted(0.2, id()).prop_map(Event::Review),
        6 => Just(Event::Acknowledge),
        3 => id().prop_map(Event::Fence),
        2 => id().prop_map(Event::Kill),
        1 => Just(Event::KillAll),
        16 => id().prop_map(Event::Return),
        1 => Just(Event::Prefer),
        1 => Just(Event::Snapshot),
        2 => Just(Event::Restore),
    ]
}

fn log_end(log: &[LeaderEpoch]) -> LogEnd {
    LogEnd { epoch: log.last().copied(), end: log.len() as u64 }
}

fn cluster(replicas: &[u64]) -> Cluster {
    let mut cluster = Cluster::in_racks(&[const { None }; 5]);
    cluster.must(&create(1, "t", &[replicas]));
    cluster
}

#[derive(Debug)]
struct World {
    cluster: Cluster,
    logs: BTreeMap<NodeId, Log>,
    dead: BTreeSet<NodeId>,
    snapshot: Log,
    acknowledged: Log,
    /// The end of the leader's log at its election.
    role_start: usize,
    /// The ends that followers have reported to this leader, each with the entry that had put its node online.
    reported: BTreeMap<NodeId, (usize, u64)>,
}

impl World {
    fn leader(&self) -> Option<NodeId> {
        self.cluster.partition().leader.filter(|leader| !self.dead.contains(leader))
    }

    fn apply(&mut self, command: &Command) {
        let before = self.cluster.partition().leader_epoch;
        let _ = self.cluster.apply(command);

        let partition = self.cluster.partition();
        if let Some(leader) = partition.leader.filter(|_| partition.leader_epoch != before) {
            let is_unclean = |effect: &Effect| matches!(effect, Effect::Elected { kind: ElectionKind::Unclean, .. });
            assert!(!self.cluster.effects.iter().any(is_unclean), "an unclean election: {self:?}");
            // A dead leader writes nothing, and is replaced when it registers again.
            assert!(
                self.dead.contains(&leader) || self.logs[&leader].starts_with(&self.acknowledged),
                "records are lost: {self:?}"
            );
            self.role_start = self.logs[&leader].len();
            self.reported.clear();
        }
    }

    fn play(&mut self, event: Event) -> Option<()> {
        let partition = self.cluster.partition().clone();
        match event {
            Event::Append => self.logs.get_mut(&self.leader()?)?.push(partition.leader_epoch),
            Event::Copy(id, lacking) => self.copy(node(id), lacking)?,
            Event::Review(lagging) => self.review(lagging.map(node))?,
            Event::Acknowledge => self.acknowledge()?,
            Event::Fence(id) => {
                self.apply(&Command::FenceNode { node_id: node(id), since: self.cluster.node(id).since })
            }
            Event::Kill(id) => _ = self.dead.insert(node(id)),
            Event::KillAll => self.dead.extend(nodes(&[1, 2, 3, 4, 5])),
            Event::Return(id) => self.bring_back(id),
            Event::Prefer => {
                self.apply(&Command::ElectLeaders { kind: RequestedElection::Preferred, partitions: None })
            }
            Event::Snapshot => self.snapshot = self.logs[&node(LIAR)].clone(),
            Event::Restore => {
                self.dead.insert(node(LIAR));
                self.logs.insert(node(LIAR), self.snapshot.clone());
            }
        }
        Some(())
    }

    fn bring_back(&mut self, id: u64) {
        if self.dead.contains(&node(id)) {
            self.apply(&self.cluster.registration(id, Start::AfterKill));
            self.dead.remove(&node(id));
        }
        self.apply(&self.cluster.unfencing(id, &[]));

        let leader_epoch = self.cluster.partition().leader_epoch;
        let logs = Vec::from_iter(self.logs.get(&node(id)).map(|log| LogReport {
            partition: FIRST,
            leader_epoch,
            log_end: Some(log_end(log)),
        }));
        self.apply(&Command::ReportLogs { node_id: node(id), since: self.cluster.node(id).since, logs });
    }

    fn copy(&mut self, follower: NodeId, lacking: usize) -> Option<()> {
        let leader = self.leader().filter(|leader| *leader != follower && !self.dead.contains(&follower))?;
        let since = self.cluster.state.image().online_since(follower)?;
        let source = self.logs[&leader].clone();
        let log = self.logs.get_mut(&follower)?;

        let common = log.iter().zip(&source).take_while(|(own, other)| own == other).count();
        *log = source[..common.max(source.len().saturating_sub(lacking))].to_vec();
        self.reported.insert(follower, (log.len(), since));
        Some(())
    }

    /// Mirrors the leader's ISR check in `partition::in_sync`.
    fn review(&mut self, lagging: Option<NodeId>) -> Option<()> {
        let leader = self.leader()?;
        let partition = self.cluster.partition();
        let complete = self.role_start.max(self.acknowledged.len());

        let leaving = Vec::from_iter(lagging.filter(|node| *node != leader && partition.in_sync.contains(node)));
        let may_join =
            |(node, (end, _)): &(&NodeId, &(usize, u64))| !partition.in_sync.contains(node) && *end >= complete;
        let joining = self.reported.iter().filter(may_join).map(|(node, (_, since))| (*node, *since)).collect();
        let mut staying = partition.in_sync.iter().filter(|node| **node != leader && !leaving.contains(node));
        let have_epoch_start =
            staying.all(|node| self.reported.get(node).is_some_and(|(end, _)| *end >= self.role_start));

        let epoch_start = have_epoch_start.then(|| log_end(&self.logs[&leader][..self.role_start]));
        let change = InSyncChange {
            partition: FIRST,
            partition_epoch: partition.partition_epoch,
            leaving,
            joining,
            epoch_start,
        };
        self.apply(&Command::AlterInSync { changes: vec![change] });
        Some(())
    }

    fn acknowledge(&mut self) -> Option<()> {
        let leader = self.leader()?;
        let partition = self.cluster.partition();
        if partition.election.is_unconfirmed || partition.in_sync.len() < partition.replicas.len() / 2 + 1 {
            return None;
        }

        let followers = partition.in_sync.iter().filter(|node| **node != leader);
        let end = followers.map(|node| self.reported.get(node).map_or(0, |(end, _)| *end)).min()?;
        if end > self.acknowledged.len() {
            self.acknowledged = self.logs[&leader][..end].to_vec();
        }
        Some(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_volume(300, 1_000)))]

    /// No leader lacks an acknowledged record. When all nodes have returned, the partition has a leader.
    #[test]
    fn one_lying_replica_loses_nothing(
        replicas in proptest::sample::select(vec![vec![1, 2], vec![1, 2, 3], vec![1, 2, 3], vec![1, 2, 3, 4, 5]])
            .prop_shuffle(),
        events in proptest::collection::vec(event(), 0..300),
    ) {
        let mut world = World {
            cluster: cluster(&replicas),
            logs: nodes(&replicas).into_iter().map(|node| (node, Log::new())).collect(),
            dead: BTreeSet::new(),
            snapshot: Log::new(),
            acknowledged: Log::new(),
            role_start: 0,
            reported: BTreeMap::new(),
        };
        // A node that has reported before the last leader was gone reports again.
        for event in events.into_iter().chain((1..=5).chain(1..=5).map(Event::Return)) {
            world.play(event);
        }

        prop_assert!(world.leader().is_some(), "{world:?}");
        let state = &world.cluster.state;
        prop_assert_eq!(&MetadataState::from_snapshot(&MetadataState::snapshot_of(state.image())).unwrap(), state);
    }
}

/// All three nodes die while they are in sync. Each row names the nodes that return, each with its start and the end of
/// its log.
#[test]
fn restarted_replicas_are_compared() {
    use Start::{AfterCleanReboot, AfterKill, AfterPowerCut, Emptied};

    let cases: [(&[_], &str); 7] = [
        (&[(1, AfterKill, 10)], "- [] [123]"),
        (&[(1, AfterKill, 10), (2, AfterKill, 10)], "1 [1] [23] offline"),
        (&[(1, AfterKill, 3), (2, AfterKill, 10)], "2 [2] [13] offline"),
        (&[(1, Emptied, 0), (2, AfterKill, 10)], "- [] [123]"),
        (&[(1, Emptied, 0), (2, AfterKill, 10), (3, Emptied, 0)], "2 [2] [13] offline"),
        (&[(1, AfterCleanReboot, 3), (2, AfterPowerCut, 9), (3, AfterPowerCut, 10)], "3 [3] [12] offline"),
        (&[(1, Emptied, 0), (2, Emptied, 0), (3, Emptied, 0)], "- [] [123]"),
    ];
    for (returning, expected) in cases {
        let mut cluster = cluster(&[1, 2, 3]);
        cluster.must(&alter(1, 1, &[], &[("durability", "replicated")], &[]));
        cluster.fence(1).fence(2).fence(3);
        for (id, start, end) in returning.iter().copied() {
            cluster.must(&cluster.registration(id, start));
            cluster.unfence(id).report(id, LogEnd { epoch: (end > 0).then_some(LeaderEpoch::ZERO), end });
        }
        assert_eq!(cluster.shows(), expected, "{returning:?}");
    }
}

/// The only replica of a topic without syncs has lost all its records. It begins again by itself only after a power
/// cut.
#[test]
fn a_last_copy_that_is_gone_waits_for_a_person() {
    for (start, expected) in [(Start::AfterKill, "- [] [1]"), (Start::AfterPowerCut, "1 [1] []")] {
        let mut cluster = cluster(&[1]);
        cluster.must(&alter(1, 1, &[], &[("durability", "replicated")], &[]));
        cluster.must(&cluster.registration(1, start));
        cluster.must(&cluster.unfencing(1, &[FIRST]));
        cluster.report(1, LogEnd { epoch: None, end: 0 });
        assert_eq!(cluster.shows(), expected, "{start:?}");
    }
}

/// The response to a discard is lost. Its second copy arrives when the replica is in sync again, and changes nothing.
#[test]
fn a_repeated_discard_changes_nothing() {
    let mut cluster = cluster(&[1, 2, 3]);
    let discard =
        Command::DiscardReplicas { node_id: node(2), partitions: vec![(FIRST, cluster.partition().leader_epoch)] };
    assert_eq!(cluster.must(&discard).shows(), "1 [13] [2]");

    let joining = vec![(node(2), cluster.node(2).since)];
    let change = InSyncChange {
        partition: FIRST,
        partition_epoch: cluster.partition().partition_epoch,
        leaving: Vec::new(),
        joining,
        epoch_start: None,
    };
    assert_eq!(cluster.must(&Command::AlterInSync { changes: vec![change] }).shows(), "1 [123] []");
    assert_eq!(cluster.must(&discard).shows(), "1 [123] []");
}

/// The node from which a cluster is recovered becomes the leader, even after a power failure.
#[test]
fn a_recovered_node_waits_for_no_other() {
    let mut cluster = cluster(&[1, 2, 3]);
    cluster.must(&alter(1, 1, &[], &[("durability", "replicated")], &[]));
    cluster.must(&Command::RecoverFrom { node_id: node(2) });
    cluster.must(&cluster.registration(2, Start::AfterPowerCut));
    assert_eq!(cluster.unfence(2).partition().leader, Some(node(2)));
}

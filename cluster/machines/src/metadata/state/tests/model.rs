//! Checks random histories of a partition on six nodes against a model of each replica's records.

use tidegate_model::metadata::command::RequestedElection;
use tidegate_model::metadata::election::LossRisk;
use tidegate_types::test_volume;

use super::controller::{Cluster, FIRST, Start, log_end, nodes};
use super::*;
use crate::metadata::election::ElectionKind;

#[derive(Debug, Clone)]
enum Event {
    Write,
    Fence(u64),
    Unfence(u64),
    Restart(u64, Start),
    Stop(u64),
    Drain(u64, bool),
    Resign,
    Lag(u64),
    CatchUp(u64),
    /// The leader confirms its in-sync replicas.
    Confirm,
    /// A node reports its log while the partition has no leader.
    Report(u64),
    Elect(RequestedElection),
    Reassign(Vec<u64>),
    Cancel,
    SetMin(u8),
    /// An earlier command arrives again.
    Repeat(usize),
}

fn event() -> impl Strategy<Value = Event> {
    let id = || 1..=6_u64;
    let start = proptest::sample::select(&[Start::AfterKill, Start::AfterPowerCut, Start::Emptied][..]);
    prop_oneof![
        8 => Just(Event::Write),
        4 => id().prop_map(Event::Fence),
        12 => id().prop_map(Event::Unfence),
        2 => (id(), start).prop_map(|(id, start)| Event::Restart(id, start)),
        1 => id().prop_map(Event::Stop),
        1 => (id(), any::<bool>()).prop_map(|(id, drained)| Event::Drain(id, drained)),
        1 => Just(Event::Resign),
        3 => id().prop_map(Event::Lag),
        12 => id().prop_map(Event::CatchUp),
        4 => Just(Event::Confirm),
        8 => id().prop_map(Event::Report),
        2 => Just(Event::Elect(RequestedElection::Preferred)),
        1 => Just(Event::Elect(RequestedElection::Unclean)),
        2 => proptest::sample::subsequence(vec![1, 2, 3, 4, 5, 6], 1..=4).prop_shuffle().prop_map(Event::Reassign),
        1 => Just(Event::Cancel),
        1 => (1..=3_u8).prop_map(Event::SetMin),
        3 => any::<usize>().prop_map(Event::Repeat),
    ]
}

struct World {
    cluster: Cluster,
    /// The number of acknowledged records, and how many of them each node has.
    acknowledged: u64,
    has: BTreeMap<NodeId, u64>,
    sent: Vec<Command>,
}

impl World {
    fn command(&mut self, event: &Event) -> Option<Command> {
        let cluster = &self.cluster;
        let partition = self.cluster.partition();
        Some(match event {
            Event::Write => {
                if partition.leader.is_some()
                    && !partition.election.is_unconfirmed
                    && partition.in_sync.len() >= partition.in_sync_min(&cluster.state.image.topics["t"].config)
                {
                    self.acknowledged += 1;
                    self.has.extend(partition.in_sync.iter().map(|node| (*node, self.acknowledged)));
                }
                return None;
            }
            Event::Fence(id) => Command::FenceNode { node_id: node(*id), since: cluster.node(*id).since },
            Event::Unfence(id) => cluster.unfencing(*id, &[]),
            Event::Restart(id, start) => {
                if *start == Start::Emptied {
                    self.has.remove(&node(*id));
                }
                cluster.registration(*id, *start)
            }
            Event::Stop(id) => Command::StopNode { node_id: node(*id), broker_epoch: cluster.node(*id).broker_epoch },
            Event::Drain(id, drained) => Command::DrainNode { node_id: node(*id), drained: *drained },
            Event::Resign => cluster.resignation(),
            Event::Lag(id) => cluster.in_sync_change(&[*id], &[]),
            Event::CatchUp(id) => {
                self.has.insert(node(*id), self.has.get(&partition.leader?).copied().unwrap_or(0));
                cluster.in_sync_change(&[], &[*id])
            }
            Event::Confirm => cluster.in_sync_change(&[], &[]),
            Event::Report(_) if partition.leader.is_some() => return None,
            Event::Report(id) => cluster.reporting(*id, log_end(self.has.get(&node(*id)).copied().unwrap_or(0))),
            Event::Elect(kind) => Command::ElectLeaders { kind: *kind, partitions: None },
            Event::Reassign(target) => Command::Reassign { moves: vec![(FIRST, nodes(target))], throttle: None },
            Event::Cancel => Command::CancelReassignment { id: partition.moving.as_ref()?.reassignment },
            Event::SetMin(min) => alter(1, 1, &[], &[("min.insync.replicas", &min.to_string())], &[]),
            Event::Repeat(n) => self.sent.get(n % self.sent.len().max(1))?.clone(),
        })
    }

    fn check(&mut self, before: &PartitionState) -> Result<(), TestCaseError> {
        let now = self.cluster.partition();
        let image = self.cluster.state.image();
        let is_unclean = self
            .cluster
            .effects
            .iter()
            .any(|effect| matches!(effect, Effect::Elected { kind: ElectionKind::Unclean, .. }));
        self.has.retain(|node, _| now.replicas.contains(node));
        let has = |node: &NodeId| self.has.get(node).copied().unwrap_or(0);
        if is_unclean {
            self.acknowledged = now.leader.as_ref().map_or(0, has).min(self.acknowledged);
        }
        let complete: Vec<_> = now.in_sync.iter().chain(&now.eligible).collect();
        let risk = |node: &NodeId| now.election.loss_risks.get(node).copied();
        prop_assert!(
            complete.iter().all(|node| risk(node) == Some(LossRisk::Lost) || has(node) >= self.acknowledged),
            "a replica without all records can be elected"
        );
        prop_assert!(
            complete.iter().all(|node| now.replicas.contains(node))
                && BTreeSet::from_iter(&complete).len() == complete.len()
        );
        prop_assert_eq!(BTreeSet::from_iter(&now.replicas).len(), now.replicas.len());
        prop_assert!(now.in_sync.iter().all(|node| image.nodes[node].state != NodeState::Fenced));
        prop_assert!(now.eligible.is_empty() || now.election.is_unconfirmed || now.leader.is_none());
        match now.leader {
            Some(leader) => prop_assert!(now.in_sync.contains(&leader)),
            None => {
                let could_lead = |node: &NodeId| risk(node).is_none() && image.online_since(*node).is_some();
                prop_assert!(!complete.iter().any(|node| could_lead(node)), "a replica could lead")
            }
        }
        let is_elected = self.cluster.effects.iter().any(|effect| matches!(effect, Effect::Elected { .. }));
        let elected = now.leader.filter(|_| now.leader != before.leader || is_elected);
        prop_assert!(elected.is_none_or(|leader| is_unclean || has(&leader) >= self.acknowledged));
        prop_assert_eq!(now.leader_epoch.get(), before.leader_epoch.get() + i32::from(elected.is_some()));
        prop_assert_eq!(now.partition_epoch, before.partition_epoch + u32::from(now != before));
        if let Some(moving) = &now.moving {
            prop_assert_eq!(BTreeSet::from_iter(&now.replicas), moving.origin.iter().chain(&moving.target).collect());
            prop_assert!(
                before.moving.as_ref().is_none_or(|earlier| earlier == moving),
                "a second move has replaced the first"
            );
            prop_assert!(image.reassignments.contains_key(&moving.reassignment));
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_volume(300, 2_000)))]

    /// Whatever happens in whatever order, only replicas with all acknowledged records are elected cleanly, and a
    /// partition has a leader whenever one of them is online and has not restarted. The records that the commands
    /// report as changed restore the same state, and so does a snapshot.
    #[test]
    fn the_controller_keeps_its_invariants(events in proptest::collection::vec(event(), 0..150)) {
        let mut world =
            World { cluster: Cluster::with(&[1, 2, 3]), acknowledged: 0, has: BTreeMap::new(), sent: Vec::new() };
        let mut store = Store::of(&world.cluster.state);
        for event in &events {
            let before = world.cluster.partition().clone();
            let Some(command) = world.command(event) else { continue };
            world.cluster.index += 1;
            let applied = world.cluster.state.apply(world.cluster.index, &command);
            store.write(&world.cluster.state, applied.changed);
            world.cluster.effects = applied.effects;
            world.check(&before)?;
            // A node registers again if it finds the registration of an earlier process.
            world.sent.extend(Some(command).filter(|command| !matches!(command, Command::RegisterNode { .. })));
        }
        store.check();
    }
}

//! Tests replica placement in small random clusters and in one large cluster.

use std::time::Instant;

use super::controller::Cluster;
use super::*;
use crate::metadata::placement::Placement;

fn add_topic(cluster: &mut Cluster, number: u128, partitions: usize, replication_factor: u16) -> Vec<Vec<NodeId>> {
    let assignments = Placement::new(cluster.state.image(), None).partitions(partitions, replication_factor);
    let id = TopicId::new(Uuid::from_u128(number));
    let name = TopicName::new(&format!("t{number}")).unwrap();
    let created_at = Timestamp::from_millis(0);
    let overrides = BTreeMap::new();
    cluster.must(&Command::CreateTopic {
        id,
        name,
        created_at,
        assignments: assignments.clone(),
        replication_factor,
        overrides,
        saved_id: None,
        owner: None,
    });
    assignments
}

/// The difference between the largest and the smallest number of times that a node of the cluster is among `nodes`.
fn spread(cluster: &Cluster, nodes: impl IntoIterator<Item = NodeId>) -> usize {
    let mut counts: BTreeMap<_, usize> = cluster.state.image.nodes.keys().map(|node| (*node, 0)).collect();
    nodes.into_iter().for_each(|node| *counts.entry(node).or_default() += 1);
    counts.values().max().unwrap() - counts.values().min().unwrap()
}

proptest! {
    /// No partition has two replicas on a node, each is in as many racks as possible, and the leaders are even. Without
    /// racks, so are the replicas.
    #[test]
    fn replicas_are_spread(
        racks in proptest::collection::vec(0..4_u8, 1..10),
        has_racks: bool,
        partitions in 1..60_usize,
        factor in 1..5_usize,
    ) {
        let racks: Vec<_> = racks.iter().map(|rack| has_racks.then(|| rack.to_string())).collect();
        let mut cluster = Cluster::in_racks(&racks);
        let factor = factor.min(racks.len());
        let assignments = add_topic(&mut cluster, 1, partitions, u16::try_from(factor).unwrap());
        for replicas in &assignments {
            prop_assert_eq!(BTreeSet::from_iter(replicas).len(), factor);
            let used: BTreeSet<_> = replicas.iter().map(|node| &cluster.node(node.get()).rack).collect();
            prop_assert!(!has_racks || used.len() == factor.min(BTreeSet::from_iter(&racks).len()), "{replicas:?}");
        }
        prop_assert!(spread(&cluster, assignments.iter().map(|replicas| replicas[0])) <= 1);
        prop_assert!(has_racks || spread(&cluster, assignments.concat()) <= 2, "{assignments:?}");
    }
}

/// Small topics do not all begin on the same node. Nodes that are fenced or drained come last.
#[test]
fn small_topics_and_absent_nodes() {
    let mut cluster = Cluster::in_racks(&[const { None }; 4]);
    let leaders: Vec<_> = (0..8).map(|number| add_topic(&mut cluster, number, 1, 2)[0][0]).collect();
    assert_eq!(spread(&cluster, leaders), 0);
    cluster.fence(1).drain(2, true);
    for replicas in add_topic(&mut cluster, 9, 6, 3) {
        assert_eq!(BTreeSet::from_iter(&replicas[..2]), BTreeSet::from([&node(3), &node(4)]));
    }
}

/// 1,000 topics with 10 partitions each are spread evenly over 100 brokers in five racks. A failed broker's partitions
/// go to many other brokers, and every partition keeps a leader when a rack fails. `--nocapture` prints the timings.
#[test]
#[ignore = "make test-long"]
fn a_hundred_brokers() {
    let racks: Vec<_> = (0..100).map(|id| Some(format!("rack{}", id % 5))).collect();
    let mut cluster = Cluster::in_racks(&racks);
    let start = Instant::now();
    let all: Vec<_> = (0..1_000).flat_map(|number| add_topic(&mut cluster, number, 10, 3)).collect();
    let placed = start.elapsed();
    let snapshot = MetadataState::snapshot_of(cluster.state.image()).len();
    let spreads = (spread(&cluster, all.iter().map(|replicas| replicas[0])), spread(&cluster, all.concat()));
    assert!(spreads.0 <= 1 && spreads.1 <= 6, "{spreads:?} around 100 leaders and 300 replicas");
    let start = Instant::now();
    cluster.fence(1);
    let fenced = start.elapsed();
    let heirs: BTreeSet<_> = cluster
        .effects
        .iter()
        .filter_map(|effect| if let Effect::Elected { leader, .. } = effect { Some(leader) } else { None })
        .collect();
    let heirs = heirs.len();
    assert!(heirs >= 20, "{heirs}");
    (6..=100).step_by(5).for_each(|id| _ = cluster.fence(id));
    assert!(
        cluster
            .state
            .image
            .partitions()
            .all(|(.., partition)| partition.leader.is_some() && partition.in_sync.len() >= 2)
    );
    eprintln!(
        "placed and created in {placed:?}; spreads {spreads:?}; snapshot {snapshot} bytes; one fencing {fenced:?}, {heirs} new leaders"
    );
}

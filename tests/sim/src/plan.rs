//! Draws a run's configuration and its faults from the seed.
//!
//! Each run enables only some kinds of fault and some workloads, because a bug that needs three faults of one kind
//! rarely appears in a run that mixes twenty kinds.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::{BrokerConfig, Principal, Roles};
use tidegate_controller::quorum::RaftSnapshotPolicy;
use tidegate_types::{Limits, NodeId};

use crate::faults::{Fault, FaultKind};
use crate::random::{self, one_in, pick};
use crate::settings;

#[derive(Debug)]
pub struct Plan {
    pub nodes: u64,
    pub voters: u64,
    pub election_timeout: Duration,
    pub snapshots: RaftSnapshotPolicy,
    /// Whether only one node has a fault at a time. The cluster must then stay available during the faults.
    pub is_one_at_a_time: bool,
    /// Whether clients lose responses, give up early, and send requests that arrive late.
    pub has_client_faults: bool,
    /// The only node whose disk may lose synced data or whose clock may jump. The guarantees cover one such node.
    pub unreliable_node: NodeId,
    /// Whether the other nodes also keep their unsynced writes, so that `durability=replicated` must lose nothing.
    pub keeps_unsynced_writes: bool,
    pub faults: Vec<Fault>,
    broker: BrokerConfig,
}

impl Plan {
    pub fn draw() -> Self {
        let nodes = pick(&[1, 3, 3, 3, 3, 3, 3, 5, 5]);
        let nodes = if is_scenario() { 3 } else { settings::number("NODES").unwrap_or(nodes) };
        if ![1, 3, 5].contains(&nodes) {
            settings::reject("NODES must be 1, 3 or 5");
        }
        let voters = if nodes == 5 { pick(&[3, 5]) } else { nodes };
        let chosen = settings::choices("FAULTS", FaultKind::ALL);
        let is_one_at_a_time = nodes > 1 && one_in(4) && chosen.iter().flatten().all(|kind| kind.applies(nodes, true));

        let applicable = FaultKind::ALL.iter().copied().filter(|kind| kind.applies(nodes, is_one_at_a_time));
        let mut kinds = random::shuffled(applicable.filter(|kind| chosen.as_ref().is_none_or(|it| it.contains(kind))));
        kinds.truncate(pick(&[2, 3, 5, 8, 99]));
        let count = if is_one_at_a_time { 4 } else { pick(&[6, 12, 20]) };
        let pause_max_ms = if one_in(100) { 60_000 } else { pick(&[2_000, 5_000, 8_000]) };
        // An outage can be detected only if the fault lasts longer than a failover may take.
        let duration_min = Duration::from_secs(if is_one_at_a_time { 6 } else { 0 });
        let has_cascade = nodes > 1 && !is_one_at_a_time && chosen.is_none() && one_in(5);
        let drawn = (0..count).filter(|_| !kinds.is_empty()).map(|_| pick(&kinds));
        let planned = has_cascade.then_some(FaultKind::Cascade).into_iter().chain(drawn);
        let faults = planned.map(|kind| Fault::draw(kind, nodes, pause_max_ms, duration_min)).collect();

        Self {
            nodes,
            voters,
            election_timeout: Duration::from_millis(pick(&[600, 600, 1_000])),
            snapshots: RaftSnapshotPolicy { snapshot_after: pick(&[10, 50, 5_000]), keep: pick(&[1, 10]) },
            is_one_at_a_time,
            has_client_faults: one_in(2),
            unreliable_node: NodeId::new(random::number(1..=nodes)),
            keeps_unsynced_writes: nodes > 1
                && !has_cascade
                && !kinds.contains(&FaultKind::PowerCutEverywhere)
                && one_in(2),
            faults,
            broker: draw_broker_config(voters),
        }
    }

    pub fn has(&self, kind: FaultKind) -> bool {
        self.faults.iter().any(|fault| fault.kind == kind)
    }

    pub fn broker_config(&self, node_id: NodeId) -> BrokerConfig {
        BrokerConfig {
            node_id,
            client_address: format!("node-{node_id}:8080"),
            peer_address: (self.nodes > 1).then(|| node_id.to_string()),
            ..self.broker.clone()
        }
    }
}

fn is_scenario() -> bool {
    settings::text("SCENARIO").is_some()
}

fn draw_broker_config(voters: u64) -> BrokerConfig {
    let limits = Limits {
        body_bytes: 256 << 10,
        in_flight_bytes: pick(&[2 << 20, 256 << 20]),
        partition_in_flight_bytes: pick(&[256 << 10, 64 << 20]),
        partition_in_flight_requests: if is_scenario() { 4 } else { pick(&[4, 1_000]) },
        replication_bytes: pick(&[3 << 10, 96 << 10, 96 << 20]),
        partition_files: if is_scenario() { 1_000 } else { pick(&[1, 6, 1_000, 1_000]) },
        cached_files: if is_scenario() { 256 } else { pick(&[2, 256]) },
        ..Limits::default()
    };
    let cluster_config = [
        ("controller.quorum.size", voters.max(3)),
        ("controller.learner.timeout.ms", pick(&[10_000, 3_600_000])),
        ("replica.lag.time.max.ms", pick(&[2_000, 10_000])),
        ("leader.imbalance.check.interval.seconds", pick(&[3, 300])),
        ("log.index.interval.bytes", pick(&[0, 4_096])),
        ("log.roll.ms", pick(&[1_500, 8_000, 604_800_000])),
        ("log.segment.bytes", 1 << 20),
        ("log.segment.delete.delay.ms", pick(&[0, 2_000])),
    ];

    BrokerConfig {
        node_id: NodeId::new(0),
        limits,
        cluster_config: BTreeMap::from(cluster_config.map(|(name, value)| (name.to_owned(), value.to_string()))),
        client_address: String::new(),
        peer_address: None,
        kafka_address: None,
        roles: Roles::BOTH,
        rack: None,
        super_users: Vec::<Principal>::new(),
        auto_creates_topics: false,
        disk_threads: pick(&[2, 8]),
        journal_bytes: pick(&[0, 256 << 10, 1 << 20]),
        recovery_threads: pick(&[1, 2]),
        checkpoint_interval: Duration::from_millis(pick(&[1_000, 5_000])),
        retention_check_interval: Duration::from_millis(pick(&[1_000, 5_000])),
        compaction_backoff: Duration::from_millis(pick(&[500, 3_000])),
        compaction_memory: 64 << 10,
        compaction_bytes_per_second: pick(&[200_000, u64::MAX]),
        producer_expiration: tidegate_cluster::PRODUCER_EXPIRATION,
        repair_backoff: Duration::from_secs(2),
        idempotency_memory: tidegate_cluster::IDEMPOTENCY_MEMORY,
        key_index_memory: if is_scenario() { 6 << 10 } else { pick(&[6 << 10, 24 << 10, 96 << 20]) },
        scan_bytes_per_second: 4 << 20,
        scan_pause: Duration::from_secs(15),
    }
}

//! A simulated operator, who changes the cluster during the faults and does what the health reports ask for.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_cluster::membership::controller::MemberChange;
use tidegate_cluster::{FaultKind, Gateway, MoveGoal, NewMove, NewTopic, PartitionName, ProduceOptions, TopicChange};
use tidegate_model::metadata::command::RequestedElection;
use tidegate_storage::io::Crash;
use tidegate_types::{ErrorCode, NodeId, TopicName};
use tokio::time::sleep;
use tracing::info;

use crate::checks::may_lose_records;
use crate::client::{Failure, new_record, request, retry};
use crate::disk::LARGE_TOPIC;
use crate::random::{self, one_in, pick};
use crate::world::world;
use crate::{faults, os, settings};

#[derive(Debug, Clone, Copy)]
enum Action {
    Move,
    CancelMove,
    Drain,
    ElectPreferred,
    ChangeConfig,
    /// Creates, writes to, grows or deletes a topic whose records are not checked.
    UseScratchTopic,
    CreateLargeTopic,
}

/// Changes the cluster until the faults have ended.
pub async fn run() {
    use Action::*;
    let mut actions = random::shuffled([
        Move,
        Move,
        CancelMove,
        Drain,
        ElectPreferred,
        ChangeConfig,
        UseScratchTopic,
        UseScratchTopic,
    ]);
    actions.truncate(pick(&[0, 2, 4, 8]));
    actions.extend(one_in(if world().plan.is_one_at_a_time { 3 } else { 30 }).then_some(CreateLargeTopic));
    let all = [Move, CancelMove, Drain, ElectPreferred, ChangeConfig, UseScratchTopic, CreateLargeTopic];
    let actions = settings::choices("ACTIONS", &all).unwrap_or(actions);
    let pause_max_ms = pick(&[400, 3_000]);

    let act = async {
        while !actions.is_empty() && !world().healed.is_cancelled() {
            sleep(random::millis(..pause_max_ms)).await;
            let _ = request("operator action", |gateway| pick(&actions).run(gateway)).await;
        }
    };
    tokio::join!(act, exchange_node());
}

impl Action {
    async fn run(self, gateway: &Gateway) -> Result<(), Failure> {
        info!("operator: {self:?}");
        match self {
            Self::Move => move_partitions(gateway).await?,
            Self::CancelMove => {
                if let Some(running) = gateway.reassignments().iter().find(|it| !it.moving.is_empty()) {
                    gateway.cancel_reassignment(running.id).await?;
                }
            }
            Self::Drain => gateway.drain_node(world().random_node(), one_in(3)).await?,
            Self::ElectPreferred => _ = gateway.elect_leaders(RequestedElection::Preferred, None).await?,
            Self::ChangeConfig => {
                let name = pick(&["log.roll.ms", "replica.lag.time.max.ms", "log.index.interval.bytes"]);
                let value = random::number(2_000..10_000).to_string();
                gateway.alter_cluster_config(&BTreeMap::from([(name.to_owned(), Some(value))])).await?;
            }
            Self::UseScratchTopic => use_scratch_topic(gateway).await?,
            Self::CreateLargeTopic => match gateway.topic(LARGE_TOPIC) {
                Ok(topic) if gateway.now() > topic.created_at.after(Duration::from_secs(15)) => {
                    gateway.delete_found_topic(&topic).await?
                }
                Ok(_) => {}
                Err(_) => {
                    let name = TopicName::new(LARGE_TOPIC).unwrap();
                    let new = NewTopic {
                        name,
                        partitions: Some(pick(&[10, 10, 10, 130])),
                        replication_factor: None,
                        config: BTreeMap::new(),
                    };
                    gateway.create_topic(new).await?;
                }
            },
        }
        Ok(())
    }
}

async fn move_partitions(gateway: &Gateway) -> Result<(), Failure> {
    let image = gateway.metadata().image;
    let Some(topic) = random::shuffled(image.topics.values()).pop() else { return Ok(()) };

    let mut moves = Vec::new();
    for name in random::shuffled(topic.partition_names()).into_iter().take(pick(&[1, 4])) {
        let mut replicas = random::shuffled(image.nodes.keys().copied());
        replicas.truncate(if may_lose_records(topic) { pick(&[1, 2, 3]) } else { 3 });
        info!("operator: moving {name} to {replicas:?}");
        moves.push(NewMove {
            partition: PartitionName { topic: name.topic.to_string(), partition: name.partition },
            replicas,
        });
    }
    gateway.reassign(&moves, one_in(3).then_some(200_000)).await?;
    Ok(())
}

async fn use_scratch_topic(gateway: &Gateway) -> Result<(), Failure> {
    let name = pick(&["scratch-a", "scratch-b"]);
    let config = || match random::number(..3) {
        0 => ("durability", pick(&["fsync", "replicated"])),
        1 => ("min.insync.replicas", pick(&["1", "2"])),
        _ => ("unclean.leader.election.enable", pick(&["true", "true", "false"])),
    };
    let Ok(topic) = gateway.topic(name) else {
        let config = BTreeMap::from([config(), config()].map(|(name, value)| (name.to_owned(), value.to_owned())));
        let replication_factor = Some(random::number(1..=world().plan.nodes.min(3)) as u16);
        info!("operator: creating {name} with {config:?}");
        gateway
            .create_topic(NewTopic {
                name: TopicName::new(name).unwrap(),
                partitions: Some(2),
                replication_factor,
                config,
            })
            .await?;
        return Ok(());
    };

    match random::number(..12) {
        0 => gateway.delete_topic(name).await?,
        1 => {
            let config = BTreeMap::from([config()].map(|(name, value)| (name.to_owned(), Some(value.to_owned()))));
            info!("operator: adding a partition to {name}, and setting {config:?}");
            gateway.alter_topic(name, TopicChange { partitions: Some(topic.partition_count() + 1), config }).await?;
        }
        _ => {
            let mut produce = gateway.produce(&topic, ProduceOptions::default())?;
            for _ in 0..4 {
                produce.push(&new_record(Some(&random::number(..).to_be_bytes()), Some(b"scratch")))?;
            }
            produce.submit()?.wait(Duration::from_secs(1)).await?;
        }
    }
    Ok(())
}

/// In some runs, adds the spare node, and may then remove one of the other nodes.
async fn exchange_node() {
    let plan = &world().plan;
    if plan.nodes == 1 || plan.is_one_at_a_time || settings::text("ACTIONS").is_some() || !one_in(4) {
        return;
    }

    sleep(random::millis(..15_000)).await;
    world().machines.last().unwrap().state.lock().down_until = os::now();
    if one_in(2) {
        return;
    }

    let node_id = NodeId::new(random::number(1..=plan.nodes));
    info!("operator: removing node {node_id}");
    loop {
        sleep(random::millis(1_000..3_000)).await;
        match request("remove node", |gateway| remove_node(gateway, node_id)).await {
            Ok(true) => break,
            Err(failure) if failure.code() == Some(ErrorCode::NodeNotFound) => break,
            _ => {}
        }
    }
    info!("operator: node {node_id} is removed");
    world().machine(node_id).crash(Crash::Kill, Duration::MAX);
}

/// Takes the next step towards removing a node, and returns whether it is removed.
async fn remove_node(gateway: &Gateway, node_id: NodeId) -> Result<bool, Failure> {
    let others = Vec::from_iter(gateway.metadata().image.nodes.keys().copied().filter(|node| *node != node_id));
    if (others.len() as u64) < world().plan.nodes {
        return Ok(false);
    }

    for node in &others {
        gateway.drain_node(*node, false).await?;
    }
    let planned =
        gateway.plan_moves(&MoveGoal { topics: None, nodes: Some(others), min_replication_factor: 1 }).await?;
    let moves = Vec::from_iter(planned.into_iter().filter(|it| it.from.contains(&node_id)).map(|it| NewMove {
        partition: PartitionName { topic: it.partition.topic.to_string(), partition: it.partition.partition },
        replicas: it.to,
    }));
    if !moves.is_empty() {
        gateway.reassign(&moves, None).await?;
        return Ok(false);
    }

    gateway.change_members(&MemberChange::Remove { node_id }).await?;
    Ok(true)
}

/// Does what the documentation tells an operator to do, and nothing else, because that could hide a stall.
pub async fn repair() {
    let plan = &world().plan;
    loop {
        sleep(Duration::from_secs(4)).await;

        let node_id = plan.unreliable_node;
        let machine = world().machine(node_id);
        if plan.has(faults::FaultKind::EmptyDisk) && machine.process().is_some() && machine.gateway().is_none() {
            let change = MemberChange::Replace { node_id, peer_address: None };
            let _ = request("replace node", |gateway| async move { Ok(gateway.change_members(&change).await?) }).await;
        }

        if world().healed.is_cancelled() || plan.is_one_at_a_time {
            let Some(gateway) = random::shuffled(world().gateways()).pop() else { continue };
            let faults = gateway.describe_cluster().health.faults;
            if let Some(fault) = random::shuffled(faults).pop() {
                follow_advice(fault).await;
            }
        }
    }
}

async fn follow_advice(fault: tidegate_cluster::Fault) -> Option<()> {
    let partition = fault.partition?;
    let may_lose = may_lose_records(world().metadata().topic(partition.topic.as_str())?);
    match fault.kind {
        FaultKind::CompactionFailed => {
            info!("operator: restarting node {} because its compaction has failed", fault.node?);
            world().machine(fault.node?).process()?.terminate.cancel();
        }
        FaultKind::PartitionOffline if may_lose && fault.detail.contains("restart the node") => {
            info!("operator: restarting node {} so that it reports the lost records of {partition}", fault.node?);
            world().machine(fault.node?).process()?.terminate.cancel();
        }
        FaultKind::NoLeader if may_lose => {
            info!("operator: unclean election for {partition}");
            let elect = |gateway: &'static Gateway| {
                let names = [PartitionName { topic: partition.topic.to_string(), partition: partition.partition }];
                async move { Ok(gateway.elect_leaders(RequestedElection::Unclean, Some(&names)).await?) }
            };
            retry("unclean election", elect).await.ok()?;
        }
        _ => {}
    }
    Some(())
}

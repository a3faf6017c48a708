//! Implements `cluster rebalance` and `node decommission`.
//!
//! Each step starts by reading the cluster's current state. A command can therefore continue after a lost response or
//! an election, and running it again resumes an interrupted run.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use tidegate_client::{
    Client, ClusterDescription, Error, MoveGoal, MovePlan, NodeDescription, ProposedMove, Reassignment,
};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::numbers::things;
use tidegate_types::ErrorCode;
use tokio::time::{Instant, sleep};

use crate::invocation::Invocation;
use crate::node_table::nodes_table;
use crate::syntax::size::parse_bytes;

/// The interval at which a rebalance polls the cluster to decide what to do next.
const STEP_PAUSE: Duration = Duration::from_millis(300);
/// The interval between progress messages.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// How long transient errors are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of partitions in one reassignment.
const PARTITIONS_MAX: usize = 10_000;
const HIDDEN_TOPICS: &str = "cannot decommission a node that has replicas of topics that you may not describe";
const NO_LEADER: &str = "partitions with no leader cannot move; `tidegate cluster health` shows the cause";

#[derive(Debug, clap::Args)]
pub(crate) struct RebalanceArguments {
    /// Maximum rate of copying to each node, in bytes per second. It must exceed the write rate of that node's
    /// partitions, or the new replicas cannot catch up
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, default_value = "32MiB")]
    throttle: u64,
    /// Show how much would move, and change nothing
    #[arg(long)]
    dry_run: bool,
}

/// The nodes to decommission.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct LeavingArguments {
    /// The ids of the nodes
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<u64>,
    /// Move the replicas off the nodes, but do not remove the nodes, so that they serve clients until you stop them.
    /// After stopping them, run the command again without this flag to remove them
    #[arg(long)]
    no_remove: bool,
}

/// The result of a rebalance or a decommission.
#[derive(Debug, Default, Serialize)]
struct Outcome {
    dry_run: bool,
    /// The number of partitions whose replicas or preferred leader change.
    moved_partitions: usize,
    /// The number of bytes copied to new replicas, estimated from the log sizes when the moves were planned.
    copied_bytes: u64,
    removed_nodes: Vec<u64>,
    nodes: Vec<NodeDescription>,
}

impl Outcome {
    fn add(&mut self, moves: &[ProposedMove]) {
        self.moved_partitions += moves.len();
        self.copied_bytes += moves.iter().map(|it| it.size_bytes.unwrap_or(0) * new_replicas(it) as u64).sum::<u64>();
    }

    fn summary(&self) -> String {
        let partitions = things(self.moved_partitions as u64, "partition");
        let mebibytes = (self.copied_bytes + (1 << 19)) >> 20;
        match (self.moved_partitions, self.dry_run) {
            (0, _) => "nothing to move".to_owned(),
            (_, true) => format!("would move {partitions} and copy {mebibytes} MiB"),
            (_, false) => format!("moved {partitions} and copied {mebibytes} MiB"),
        }
    }
}

fn new_replicas(proposed: &ProposedMove) -> usize {
    proposed.to.iter().filter(|node| !proposed.from.contains(node)).count()
}

enum Step {
    /// The rebalance is not finished. The string tells the user what it is waiting for.
    Waiting(String),
    Done,
}

struct Rebalance<'c> {
    client: &'c Client,
    /// The addresses that the client connects to.
    server: String,
    throttle: u64,
    /// The ids of the brokers that are not being decommissioned, over which the replicas are spread.
    staying: Vec<u64>,
    leaving: BTreeSet<u64>,
    removes: bool,
    /// Whether the rebalance has already applied its first reassignment plan. After that, it only moves replicas off
    /// the nodes being decommissioned. It does not balance new topics, because it might then never finish.
    has_planned: bool,
    /// The reassignments that this command has begun or has waited for.
    awaited: BTreeSet<u64>,
    outcome: Outcome,
}

/// Spreads replicas and leaders over the remaining brokers, and then removes any nodes that are being decommissioned.
pub(crate) async fn run(
    arguments: &RebalanceArguments,
    LeavingArguments { nodes, no_remove }: &LeavingArguments,
    invocation: &Invocation,
) -> Result<(), Failure> {
    let client = &invocation.client()?;
    let cluster = invocation.watched(client.describe_cluster()).await?;
    let leaving = known_nodes(&cluster, nodes, invocation)?;
    let staying = staying_brokers(&cluster, &leaving)?;
    if cluster.offline_partitions > 0 {
        return Err(Failure::Local(NO_LEADER.to_owned()));
    }
    if *no_remove && 2 * cluster.voters.iter().filter(|voter| leaving.contains(voter)).count() >= cluster.voters.len() {
        let advice = "the quorum would have no majority while these nodes are stopped; decommission one at a time";
        return Err(Failure::Local(advice.to_owned()));
    }
    let outcome = Outcome { dry_run: arguments.dry_run, nodes: cluster.nodes, ..Outcome::default() };
    let mut rebalance = Rebalance {
        client,
        server: invocation.server()?.url,
        throttle: arguments.throttle,
        staying,
        leaving,
        removes: !no_remove,
        has_planned: false,
        awaited: BTreeSet::new(),
        outcome,
    };

    // Plan first, so that an impossible request fails before any node is drained.
    let moves = invocation.watched(rebalance.plan()).await?;
    rebalance.check_coverage(&moves).await?;
    if arguments.dry_run {
        rebalance.outcome.add(&moves);
    } else if let Err(failure) = rebalance.finish(invocation).await {
        if !rebalance.leaving.is_empty() {
            invocation.output.note("the nodes stay drained; run the command again, or `tidegate node undrain`");
        }
        return Err(failure);
    }

    let outcome = &rebalance.outcome;
    invocation.output.result(outcome, |style| {
        let removed: String = outcome.removed_nodes.iter().map(|node| format!("\nremoved node {node}")).collect();
        format!("{}{removed}\n\n{}", outcome.summary(), nodes_table(style, &outcome.nodes))
    })
}

/// Returns those of the node ids in `named` that are still in the cluster. Missing nodes are tolerated, because an
/// earlier, interrupted `node decommission` may already have removed them.
///
/// # Errors
/// If none of the nodes exists.
fn known_nodes(cluster: &ClusterDescription, named: &[u64], invocation: &Invocation) -> Result<BTreeSet<u64>, Failure> {
    let exists = |id: &u64| cluster.nodes.iter().any(|node| node.node_id == *id);
    let (known, unknown): (BTreeSet<_>, _) = named.iter().copied().partition(exists);
    for id in unknown {
        let missing = format!("there is no node {id}");
        if known.is_empty() {
            return Err(Failure::NotFound(missing));
        }
        invocation.output.note(&missing);
    }
    Ok(known)
}

/// Returns the ids of the brokers that remain after the `leaving` nodes are decommissioned.
///
/// # Errors
/// If a remaining node is not online, or if the number of remaining nodes with the controller role is less than the
/// current number of voters in the controller quorum.
fn staying_brokers(cluster: &ClusterDescription, leaving: &BTreeSet<u64>) -> Result<Vec<u64>, Failure> {
    let staying = || cluster.nodes.iter().filter(|node| !leaving.contains(&node.node_id));
    if let Some(NodeDescription { node_id, state, .. }) = staying().find(|node| node.state != "online") {
        let advice = if state.starts_with("drain") { "undrain" } else { "start" };
        return Err(Failure::Local(format!(
            "cannot move replicas while node {node_id} is {state}; {advice} it first, or decommission it"
        )));
    }

    let with_role = |role: &'static str| staying().filter(move |node| node.roles.iter().any(|own| own == role));
    let voters = cluster.voters.len();
    if with_role("controller").count() < voters {
        let needed = things(voters as u64, "node");
        return Err(Failure::Local(format!(
            "cannot decommission: the quorum needs {needed} with the role controller; add one first with `tidegate \
             cluster add`, or lower controller.quorum.size"
        )));
    }
    Ok(with_role("broker").map(|node| node.node_id).collect())
}

impl Rebalance<'_> {
    /// Checks that `moves` takes every replica off the nodes being decommissioned. Replicas can be missed, because the
    /// plan omits topics that the caller has no permission to describe.
    async fn check_coverage(&self, moves: &[ProposedMove]) -> Result<(), Failure> {
        let is_covered = |nodes: &[NodeDescription]| {
            let mut leaving = nodes.iter().filter(|node| self.leaving.contains(&node.node_id));
            leaving
                .all(|node| moves.iter().filter(|it| it.from.contains(&node.node_id)).count() as u64 >= node.replicas)
        };
        // The counts can also differ because topics were created or deleted during planning, or because the plan
        // assumes that running moves have finished.
        let is_fine = is_covered(&self.outcome.nodes)
            || is_covered(&self.client.list_nodes().await?)
            || self.client.reassignments().await?.iter().any(|it| it.state == "running");
        if is_fine { Ok(()) } else { Err(Failure::Local(HIDDEN_TOPICS.to_owned())) }
    }

    async fn finish(&mut self, invocation: &Invocation) -> Result<(), Failure> {
        let begun_at = Instant::now();
        let mut noted_at = begun_at;
        let mut answered_at = begun_at;
        loop {
            let waiting = match self.step().await {
                Ok(Step::Done) => return Ok(()),
                Ok(Step::Waiting(waiting)) => {
                    answered_at = Instant::now();
                    waiting
                }
                Err(Failure::Client(error)) if is_temporary(&error) && answered_at.elapsed() < RETRY_TIMEOUT => {
                    format!("{error}; trying again")
                }
                Err(failure) => return Err(failure),
            };

            if invocation.timeout().is_some_and(|timeout| begun_at.elapsed() >= timeout) {
                return Err(Failure::TooLate(format!(
                    "timed out: {waiting}; running the same command continues the moves"
                )));
            }
            if noted_at.elapsed() >= NOTE_INTERVAL {
                noted_at = Instant::now();
                invocation.output.note(&waiting);
            }
            sleep(STEP_PAUSE).await;
        }
    }

    async fn step(&mut self) -> Result<Step, Failure> {
        // Read the moves first, so that the cluster description reflects every move that has finished.
        let running = self.running_moves().await?;
        let cluster = self.client.describe_cluster().await?;
        let leaving = Vec::from_iter(cluster.nodes.iter().filter(|node| self.leaving.contains(&node.node_id)));
        // A drained node gets no replicas of new topics.
        for node in leaving.iter().filter(|node| node.state == "online") {
            self.client.drain_node(node.node_id, true).await?;
        }
        if !running.is_empty() {
            self.cancel_moves_to_leaving(&running).await?;
            return Ok(Step::Waiting(self.progress(&running, &cluster)));
        }

        if !self.has_planned || leaving.iter().any(|node| node.replicas > 0) {
            return self.begin_moves().await;
        }
        if cluster.under_replicated_partitions + cluster.offline_partitions > 0 {
            return Ok(Step::Waiting("waiting until all replicas are in sync".to_owned()));
        }
        self.client.elect_leaders(None, false).await?;
        self.remove_leaving().await.map(|()| Step::Done)
    }

    /// Returns the reassignments that are still running.
    ///
    /// # Errors
    /// If a reassignment that this command is waiting for was cancelled.
    async fn running_moves(&mut self) -> Result<Vec<Reassignment>, Failure> {
        let mut moves = self.client.reassignments().await?;
        let mut ids_of_cancelled = moves.iter().filter(|it| it.state == "cancelled").map(|it| it.reassignment_id);
        if let Some(id) = ids_of_cancelled.find(|id| self.awaited.contains(id)) {
            return Err(Failure::Local(format!("stopped moving replicas, because reassignment {id} was cancelled")));
        }
        moves.retain(|it| it.state == "running");
        self.awaited.extend(moves.iter().map(|it| it.reassignment_id));
        Ok(moves)
    }

    /// Cancels reassignments that move replicas to a node being decommissioned. They are wasted work, and never finish
    /// if that node is down.
    async fn cancel_moves_to_leaving(&mut self, running: &[Reassignment]) -> Result<(), Error> {
        for reassignment in running {
            let mut awaited = reassignment.moving.iter().flat_map(|partition| &partition.waiting_for);
            if awaited.any(|node| self.leaving.contains(node)) {
                self.awaited.remove(&reassignment.reassignment_id);
                self.client.cancel_reassignment(reassignment.reassignment_id).await?;
            }
        }
        Ok(())
    }

    /// Returns a progress message that says how many partitions are left to move and what they are waiting for.
    fn progress(&self, running: &[Reassignment], cluster: &ClusterDescription) -> String {
        let moving = Vec::from_iter(running.iter().flat_map(|it| &it.moving));
        let nodes = BTreeSet::from_iter(moving.iter().flat_map(|partition| &partition.waiting_for));
        let down = cluster.nodes.iter().find(|node| node.state == "fenced" && nodes.contains(&node.node_id));
        let slower = running.iter().find(|it| it.throttle_bytes_per_second != Some(self.throttle));

        let reason = if cluster.offline_partitions > 0 {
            NO_LEADER.to_owned()
        } else if let Some(NodeDescription { node_id, .. }) = down {
            format!("node {node_id} is down: start it, or decommission it")
        } else if let Some(Reassignment { reassignment_id: id, .. }) = slower {
            format!("an earlier throttle applies; to replace it, run `tidegate partition move cancel {id}`")
        } else {
            format!("waiting for these nodes: {}", Vec::from_iter(nodes.into_iter().map(u64::to_string)).join(", "))
        };
        format!("{} left to move; {reason}", things(moving.len() as u64, "partition"))
    }

    async fn begin_moves(&mut self) -> Result<Step, Failure> {
        let moves = self.plan().await?;
        if self.has_planned && moves.is_empty() {
            return Err(Failure::Local(HIDDEN_TOPICS.to_owned()));
        }
        for part in moves.chunks(PARTITIONS_MAX) {
            let plan = MovePlan { throttle_bytes_per_second: Some(self.throttle), ..part.iter().cloned().collect() };
            let begun = self.client.reassign(&plan).await?;
            self.awaited.insert(begun.reassignment_id);
            self.outcome.add(part);
        }
        self.has_planned = true;
        Ok(Step::Waiting("the moves have begun".to_owned()))
    }

    /// Asks the server to propose replica moves for all topics at once. If that is too much for one request, splits the
    /// list of topics in half and retries.
    async fn plan(&self) -> Result<Vec<ProposedMove>, Failure> {
        let mut moves = Vec::new();
        let mut parts: Vec<Option<Vec<String>>> = vec![None];
        while let Some(topics) = parts.pop() {
            let goal = MoveGoal { topics, nodes: Some(self.staying.clone()), min_replication_factor: None };
            let error = match self.client.plan_moves(&goal).await {
                Ok(planned) => {
                    moves.extend(planned);
                    continue;
                }
                Err(error) => error,
            };

            let violations = error.problem().and_then(|problem| problem.extras.get("errors"));
            let is_about = |pointer: &str| violations.is_some_and(|violations| violations[0]["pointer"] == pointer);
            let mut names = match goal.topics {
                _ if is_about("/nodes") => {
                    let left = things(self.staying.len() as u64, "broker");
                    return Err(Failure::Local(format!(
                        "cannot move replicas: a topic has more replicas than {left} \
                         can hold; add a node with `tidegate cluster add`"
                    )));
                }
                None if is_about("/topics") => {
                    self.client.list_topics("").await?.into_iter().map(|it| it.name).collect()
                }
                Some(names) if is_about("/topics") && names.len() > 1 => names,
                _ => return Err(error.into()),
            };
            parts.push(Some(names.split_off(names.len() / 2)));
            parts.push(Some(names));
        }
        Ok(moves)
    }

    /// Removes the leaving nodes. No request follows the last removal, because a removed node shuts down and may be the
    /// node that the client is connected to.
    async fn remove_leaving(&mut self) -> Result<(), Failure> {
        let nodes = self.client.list_nodes().await?;
        let is_removed = |node: &NodeDescription| self.removes && self.leaving.contains(&node.node_id);
        let (mut leaving, staying): (Vec<_>, _) = nodes.into_iter().partition(is_removed);
        leaving.sort_by_key(|node| self.server.contains(&node.client_address));
        for node in leaving {
            self.client.remove_node(node.node_id).await?;
        }
        self.outcome.removed_nodes = self.leaving.iter().copied().filter(|_| self.removes).collect();
        self.outcome.nodes = staying;
        Ok(())
    }
}

fn is_temporary(error: &Error) -> bool {
    error.is_transient() || error.problem().is_some_and(|it| it.known_code() == Some(ErrorCode::ReassignmentInProgress))
}

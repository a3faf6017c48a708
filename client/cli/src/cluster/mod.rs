//! Defines the `cluster` commands, and implements `cluster status` and `cluster health`.

mod config;
mod members;

use std::time::Duration;

use clap::ArgAction;
use serde::Serialize;
use tidegate_client::{Client, ClusterDescription, Error, Fault};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::{self, parse_positive_duration};
use tidegate_transfer::terminal::output::{CellColor, Output, OutputStyle, paint};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::invocation::Invocation;
use crate::node_table::nodes_table;
use crate::rebalance::{self, LeavingArguments, RebalanceArguments};

/// The subcommands of `cluster`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the nodes, the active controller and any problems
    #[command(after_help = "Examples:\n  tidegate cluster status\n  tidegate cluster status -o json")]
    Status,
    /// Show whether the cluster is healthy; exit code 6 if not
    Health(HealthArguments),
    /// Show and change the cluster's configs, which are the defaults for all topics
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate cluster config get\n  tidegate cluster config set log.retention.hours=720"
    )]
    Config(config::ConfigCommand),
    /// Spread replicas and leaders evenly over all nodes, and wait until the moves finish or --timeout expires
    #[command(after_help = "Examples:\n  tidegate cluster rebalance\n  tidegate cluster rebalance --throttle 100MiB")]
    Rebalance(RebalanceArguments),
    #[command(flatten)]
    Members(members::MembersCommand),
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  tidegate cluster health -w\n  tidegate cluster health --exit-when-healthy --timeout 2m    # in a script, after a restart"
)]
pub(crate) struct HealthArguments {
    /// Check repeatedly. On a terminal the display updates in place; otherwise each check prints a line
    #[arg(short, long)]
    watch: bool,
    /// Wait until the cluster is healthy, then exit with code 0; --timeout limits the total wait
    #[arg(long)]
    exit_when_healthy: bool,
    /// Time between checks
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration, default_value = "1s", action = ArgAction::Set)]
    interval: Duration,
}

pub(crate) fn run(command: &ClusterCommand, invocation: &Invocation) -> Result<(), Failure> {
    if let ClusterCommand::Config(command) = command {
        return config::run(command, invocation);
    }
    invocation.block_on(async {
        let client = &invocation.read_client()?;
        match command {
            ClusterCommand::Config(_) => Ok(()),
            ClusterCommand::Members(command) => {
                invocation.watched(members::run(command, &invocation.client()?, &invocation.output)).await
            }
            ClusterCommand::Rebalance(arguments) => {
                rebalance::run(arguments, &LeavingArguments::default(), invocation).await
            }
            ClusterCommand::Status => invocation.watched(status(client, &invocation.output)).await,
            ClusterCommand::Health(arguments) if arguments.watch || arguments.exit_when_healthy => {
                watch(client, arguments, invocation.timeout(), &invocation.output).await
            }
            ClusterCommand::Health(_) => {
                let health = Health::of(&invocation.watched(client.describe_cluster()).await?);
                invocation.output.result(&health, |style| health.text(style))?;
                for warning in &health.warnings {
                    invocation.output.warning(&warning.detail);
                }
                if health.healthy { Ok(()) } else { Err(Failure::CheckFailed) }
            }
        }
    })
}

/// Formats one problem from a health report as a line of text. If `names_node` is set, the line includes the node's id.
fn fault_line(fault: &Fault, names_node: bool) -> String {
    let node = fault.node_id.filter(|_| names_node).map(|node| format!(" on node {node}")).unwrap_or_default();
    let partition = fault
        .topic
        .as_ref()
        .zip(fault.partition)
        .map(|(topic, partition)| format!(" {topic}-{partition}"))
        .unwrap_or_default();
    format!("{}{partition}{node}: {}", fault.code, fault.detail)
}

/// Returns what is wrong with a cluster, one sentence for each problem.
pub fn problems_of(cluster: &ClusterDescription) -> Vec<String> {
    Health::of(cluster).problems.into_iter().map(|problem| problem.detail).collect()
}

async fn status(client: &Client, output: &Output) -> Result<(), Failure> {
    let cluster = client.describe_cluster().await?;
    output.named(&cluster.cluster_id, &cluster, |style| status_text(style, &cluster))
}

/// The text of `cluster status`.
pub fn status_text(style: OutputStyle, cluster: &ClusterDescription) -> String {
    let health = Health::of(cluster);
    let controller = cluster.controller.map_or_else(|| "none".to_owned(), |node| format!("node {node}"));
    let voters = cluster.voters.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    let lacking: Vec<_> =
        cluster.partitions_lacking_racks.iter().map(|at| format!("{}-{}", at.topic, at.partition)).collect();
    let few_racks = match lacking.as_slice() {
        [] => String::new(),
        names => format!(
            "\nreplicas in fewer racks than they could be (see `tidegate partition move plan`): {}",
            names.join(", ")
        ),
    };
    let head = format!(
        "cluster {}\ncontroller {controller}, voters {voters}, metadata version {}\n{}{few_racks}",
        cluster.cluster_id,
        cluster.metadata_version,
        health.line(style)
    );
    let few_replicas = match cluster.topics_below_default_replication.as_slice() {
        [] => String::new(),
        topics => format!("\n\ntopics with fewer replicas than the default: {}", topics.join(", ")),
    };
    format!("{head}\n\n{}{few_replicas}", nodes_table(style, &cluster.nodes))
}

/// The health of a cluster.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Health {
    healthy: bool,
    /// The problems, the most severe first.
    problems: Vec<Problem>,
    /// Risks that do not make the cluster unhealthy, because scripts that wait for health cannot remove them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<Problem>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Problem {
    /// The kind of problem in kebab-case.
    code: String,
    detail: String,
}

/// The warning about topics that have fewer replicas than the default. Frameworks such as Faust and FastStream create
/// their topics with one replica, however large the cluster is.
fn few_replicas(cluster: &ClusterDescription) -> Option<Problem> {
    let topics = &cluster.topics_below_default_replication;
    (!topics.is_empty()).then(|| Problem {
        code: "few-replicas".to_owned(),
        detail: format!(
            "topics with fewer replicas than the default: {}; a topic with one replica is lost with its node, so add \
             replicas with `tidegate partition move plan --min-replicas`",
            topics.join(", ")
        ),
    })
}

impl Health {
    fn of(cluster: &ClusterDescription) -> Self {
        let partitions = |n: u64| if n == 1 { "1 partition".to_owned() } else { format!("{n} partitions") };
        let mut problems = Vec::new();
        let mut add = |code: &str, detail| problems.push(Problem { code: code.to_owned(), detail });
        if cluster.controller.is_none() && !cluster.health.faults.iter().any(|fault| fault.code == "no-controller") {
            add("no-controller", "there is no controller: topics cannot be created or changed".to_owned());
        }
        for fault in &cluster.health.faults {
            add(&fault.code, fault_line(fault, cluster.nodes.len() > 1));
        }
        let unlisted = cluster.health.fault_count.saturating_sub(cluster.health.faults.len() as u64);
        if unlisted > 0 {
            add("more-faults", format!("{unlisted} more faults"));
        }
        if cluster.offline_partitions > 0 && cluster.health.faults.is_empty() {
            add("offline-partitions", format!("{} without a leader", partitions(cluster.offline_partitions)));
        }
        for node in
            cluster.nodes.iter().filter(|node| !["online", "draining", "drained"].contains(&node.state.as_str()))
        {
            add("node-not-online", format!("node {} is {}", node.node_id, node.state));
        }
        if cluster.under_replicated_partitions > 0 {
            add(
                "under-replicated-partitions",
                format!(
                    "{} with fewer in-sync replicas than replicas",
                    partitions(cluster.under_replicated_partitions)
                ),
            );
        }
        Self { healthy: problems.is_empty(), problems, warnings: few_replicas(cluster).into_iter().collect() }
    }

    /// The health to report when no node responds.
    fn unreachable(error: &Error) -> Self {
        Self {
            healthy: false,
            problems: vec![Problem { code: "no-response".to_owned(), detail: error.to_string() }],
            warnings: Vec::new(),
        }
    }

    /// Formats the cluster's health, with all its problems, as a single line.
    fn line(&self, style: OutputStyle) -> String {
        if self.healthy {
            return paint(style.colour, CellColor::Good, "healthy");
        }
        let details = self.problems.iter().map(|problem| problem.detail.as_str()).collect::<Vec<_>>().join("; ");
        format!("{}: {details}", paint(style.colour, CellColor::Bad, "not healthy"))
    }

    /// Formats the cluster's health with one line for each problem.
    fn text(&self, style: OutputStyle) -> String {
        match self.problems.as_slice() {
            [] | [_] => self.line(style),
            several => {
                let lines = several.iter().map(|problem| format!("\n  {}", problem.detail)).collect::<String>();
                format!("{}:{lines}", paint(style.colour, CellColor::Bad, "not healthy"))
            }
        }
    }
}

/// Shows the health repeatedly. A node that does not respond is reported as a problem.
async fn watch(
    client: &Client,
    arguments: &HealthArguments,
    timeout: Option<Duration>,
    output: &Output,
) -> Result<(), Failure> {
    let deadline = timeout.filter(|_| arguments.exit_when_healthy).map(|timeout| Instant::now() + timeout);
    let mut ticks = interval(arguments.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut rows = 0;
    let mut warned: Vec<Problem> = Vec::new();
    let watching = async {
        loop {
            ticks.tick().await;
            let health = match client.describe_cluster().await {
                Ok(cluster) => Health::of(&cluster),
                Err(error) if is_temporary(&error) => Health::unreachable(&error),
                Err(error) => return Err(Failure::from(error)),
            };
            let line = |style: OutputStyle| {
                format!("{}  {}", time::shown(SystemClock::new().wall().millis()), health.line(style))
            };
            if output.is_screen() {
                // The warnings are part of the display, because the next redraw would overwrite standard error.
                let warnings = health.warnings.iter().map(|warning| format!("\nwarning: {}", warning.detail));
                rows = output.redraw(rows, &(line(output.style()) + String::from_iter(warnings).as_str()))?;
            } else {
                output.item(&health, || line(output.style()))?;
                for warning in health.warnings.iter().filter(|warning| !warned.contains(warning)) {
                    output.warning(&warning.detail);
                }
                warned = health.warnings;
            }
            if health.healthy && arguments.exit_when_healthy {
                return Ok(());
            }
        }
    };
    match deadline {
        None => watching.await,
        Some(deadline) => timeout_at(deadline, watching).await.unwrap_or_else(|_| {
            Err(Failure::TooLate(format!(
                "the cluster was not healthy within {} s",
                timeout.unwrap_or_default().as_secs_f64()
            )))
        }),
    }
}

/// Whether the next health check may succeed: `error` is a connection failure, a timeout, or marked as retryable by the
/// node.
fn is_temporary(error: &Error) -> bool {
    matches!(error, Error::Connect { .. } | Error::Timeout(_) | Error::Broken(_)) || error.is_retryable()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(json: &str) -> ClusterDescription {
        serde_json::from_str(json).unwrap()
    }

    /// Each problem has its code. A cluster without problems is healthy.
    #[test]
    fn problems() {
        let well = r#"{"cluster_id":"c","metadata_version":7,"controller":1,"nodes":[{"node_id":1,"state":"online","roles":[],"client_address":"a"}],
            "voters":[1],"offline_partitions":0,"under_replicated_partitions":0}"#;
        assert!(Health::of(&cluster(well)).healthy);
        for (from, to, code) in [
            (r#""controller":1,"#, "", "no-controller"),
            (r#""offline_partitions":0"#, r#""offline_partitions":1"#, "offline-partitions"),
            (r#""under_replicated_partitions":0"#, r#""under_replicated_partitions":2"#, "under-replicated-partitions"),
            (r#""online""#, r#""fenced""#, "node-not-online"),
        ] {
            let health = Health::of(&cluster(&well.replace(from, to)));
            assert_eq!((health.healthy, health.problems[0].code.as_str(), health.problems.len()), (false, code, 1));
        }
        let few =
            Health::of(&cluster(&well.replace(r#""voters""#, r#""topics_below_default_replication":["t"],"voters""#)));
        assert_eq!((few.healthy, few.warnings[0].code.as_str()), (true, "few-replicas"));

        let faults = r#""offline_partitions":1,"health":{"status":"degraded","fault_count":3,"faults":[
            {"code":"partition-offline","topic":"t","partition":0,"since":0,"detail":"open t-0: no such file","advice":"a"}]}"#;
        let health = Health::of(&cluster(&well.replace(r#""offline_partitions":0"#, faults)));
        let details: Vec<_> = health.problems.iter().map(|problem| problem.detail.as_str()).collect();
        assert_eq!(details, ["partition-offline t-0: open t-0: no such file", "2 more faults"]);
    }
}

//! Implements the `node` commands, which list, drain, undrain and decommission nodes.

use std::time::Duration;

use tidegate_client::{Client, NodeDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;

use crate::invocation::Invocation;
use crate::node_table::nodes_table;
use crate::rebalance::{self, LeavingArguments, RebalanceArguments};

/// How often to poll a node that is being drained.
const WAIT_INTERVAL: Duration = Duration::from_millis(200);

/// The subcommands of `node`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes with their state, leader count and replica count
    #[command(after_help = "Examples:\n  tidegate node list\n  tidegate node list -o wide")]
    List,
    /// Move partition leadership off a node, and keep it off until `node undrain`
    #[command(after_help = "Examples:\n  tidegate node drain 2\n  tidegate node drain 2 --wait --timeout 2m")]
    Drain {
        /// The node's id
        node: u32,
        /// Wait until the node leads no partition; --timeout limits the wait
        #[arg(long)]
        wait: bool,
    },
    /// Let a drained node lead partitions again
    #[command(after_help = "Examples:\n  tidegate node undrain 2")]
    Undrain {
        /// The node's id
        node: u32,
    },
    /// Move all replicas off the given nodes, then remove the nodes; --timeout limits the wait
    #[command(after_help = "Examples:\n  tidegate node decommission 4 5\n  tidegate node decommission 4 --dry-run")]
    Decommission {
        #[command(flatten)]
        leaving: LeavingArguments,
        #[command(flatten)]
        arguments: RebalanceArguments,
    },
}

pub(crate) fn run(command: &NodeCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(async {
        match *command {
            NodeCommand::List => {
                let nodes = invocation.watched(invocation.read_client()?.list_nodes()).await?;
                output.list(&nodes, |node| node.node_id.to_string(), |style| nodes_table(style, &nodes))
            }
            NodeCommand::Decommission { ref leaving, ref arguments } => {
                rebalance::run(arguments, leaving, invocation).await
            }
            NodeCommand::Undrain { node } => {
                show(&invocation.watched(invocation.client()?.drain_node(node.into(), false)).await?, output)
            }
            NodeCommand::Drain { node, wait } => {
                let client = invocation.client()?;
                let node = invocation.watched(client.drain_node(node.into(), true)).await?;
                show(&if wait { until_drained(&client, node, invocation).await? } else { node }, output)
            }
        }
    })
}

async fn until_drained(
    client: &Client,
    mut node: NodeDescription,
    invocation: &Invocation,
) -> Result<NodeDescription, Failure> {
    let deadline = invocation.timeout().map(|timeout| tokio::time::Instant::now() + timeout);
    if node.leaders > 0 {
        invocation.output.note(&format!(
            "waiting: {} partitions of node {} have no other in-sync replica",
            node.leaders, node.node_id
        ));
    }
    while node.leaders > 0 {
        if deadline.is_some_and(|deadline| tokio::time::Instant::now() >= deadline) {
            return Err(Failure::TooLate(format!(
                "timed out waiting for the drain: node {} still leads {} partitions",
                node.node_id, node.leaders
            )));
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
        node = client.describe_node(node.node_id).await?;
    }
    Ok(node)
}

fn show(node: &NodeDescription, output: &Output) -> Result<(), Failure> {
    let partitions = if node.leaders == 1 { "partition" } else { "partitions" };
    output.named(&node.node_id.to_string(), node, |_| {
        format!("node {} is {} and leads {} {partitions}", node.node_id, node.state, node.leaders)
    })
}

//! `node list|drain|undrain`.

use std::time::Duration;

use tidegate_client::{Client, NodeDescription};

use crate::failure::Failure;
use crate::invocation::Invocation;
use crate::terminal::output::{CellColor, Field, Look, Output, styled_table};

/// The time between two looks at a node that is being drained.
const WAIT_INTERVAL: Duration = Duration::from_millis(200);

/// The subcommands of `node`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    /// List the nodes with their states and their numbers of leaders and replicas
    #[command(after_help = "Examples:\n  tidegate node list\n  tidegate node list -o wide")]
    List,
    /// Move the leaders of a node to other nodes, until it is undrained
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
}

pub(crate) fn run(command: &NodeCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(async {
        match *command {
            NodeCommand::List => {
                let nodes = invocation.watched(invocation.read_client()?.list_nodes()).await?;
                output.list(&nodes, |node| node.node_id.to_string(), |look| nodes_table(look, &nodes))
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
            return Err(Failure::TooLate(format!("node {} still leads {} partitions", node.node_id, node.leaders)));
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

/// One row for each node.
pub(crate) fn nodes_table(look: Look, nodes: &[NodeDescription]) -> String {
    let row = |node: &NodeDescription| {
        let state =
            Field::new(if node.state == "online" { CellColor::Good } else { CellColor::Bad }, node.state.as_str());
        let mut row = vec![Field::number(node.node_id), state, node.client_address.as_str().into()];
        if look.wide {
            row.extend(
                [&node.peer_address, &node.kafka_address, &node.rack]
                    .map(|text| Field::from(text.as_deref().unwrap_or("-"))),
            );
        }
        row.extend([Field::number(node.leaders), Field::number(node.replicas), node.roles.join(", ").into()]);
        row
    };
    let wide = ["NODE", "STATE", "ADDRESS", "PEER ADDRESS", "KAFKA ADDRESS", "RACK", "LEADERS", "REPLICAS", "ROLES"];
    styled_table(
        look,
        if look.wide { &wide } else { &["NODE", "STATE", "ADDRESS", "LEADERS", "REPLICAS", "ROLES"] },
        nodes.iter().map(row),
    )
}

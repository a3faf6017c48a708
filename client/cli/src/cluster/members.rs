//! Implements the commands that add, remove and replace nodes, and `cluster upgrade`.

use serde_json::json;
use tidegate_client::{Client, NodeVersions, UpgradePlan};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Field, Output, OutputStyle, styled_table};

/// The subcommands of `cluster` that change nodes.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum MembersCommand {
    /// Add a node that has been started and is waiting to join the cluster
    #[command(after_help = "Examples:\n  tidegate cluster add 10.0.0.8:8081")]
    Add {
        /// The address of the new node's peer listener
        #[arg(value_name = "HOST:PORT")]
        address: String,
    },
    /// Remove a node that has no replicas; if it is running, it stops
    #[command(after_help = "Examples:\n  tidegate cluster remove 4")]
    Remove {
        /// The node's id
        node: u32,
    },
    /// Replace a lost node with a new node that has the same id and an empty data directory
    #[command(
        after_help = "Examples:\n  tidegate cluster replace 2\n  tidegate cluster replace 2 --address 10.0.0.9:8081"
    )]
    Replace {
        /// The node's id
        node: u32,
        /// The address of the new node's peer listener, if it differs from the lost node's
        #[arg(long, value_name = "HOST:PORT")]
        address: Option<String>,
    },
    /// Show the cluster version, and raise it once all nodes run a new release
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate cluster upgrade plan\n  tidegate cluster upgrade finalize")]
    Upgrade(UpgradeCommand),
}

#[derive(Debug, clap::Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the cluster version and the versions that each node supports
    #[command(after_help = "Examples:\n  tidegate cluster upgrade plan")]
    Plan,
    /// Raise the cluster version; older releases cannot be started afterwards
    #[command(after_help = "Examples:\n  tidegate cluster upgrade finalize")]
    Finalize,
}

pub(super) async fn run(command: &MembersCommand, client: &Client, output: &Output) -> Result<(), Failure> {
    let (node_id, done) = match command {
        MembersCommand::Add { address } => (client.add_node(address).await?, "added"),
        MembersCommand::Remove { node } => {
            client.remove_node((*node).into()).await.map(|()| ((*node).into(), "removed"))?
        }
        MembersCommand::Replace { node, address } => {
            client.replace_node((*node).into(), address.as_deref()).await.map(|()| ((*node).into(), "replaced"))?
        }
        MembersCommand::Upgrade(command) => {
            let plan = match command {
                UpgradeCommand::Plan => client.plan_upgrade().await?,
                UpgradeCommand::Finalize => client.finalize_upgrade().await?,
            };
            return output.result(&plan, |style| plan_text(style, &plan));
        }
    };
    output.named(&node_id.to_string(), &json!({"node_id": node_id, done: true}), |_| format!("{done} node {node_id}"))
}

fn plan_text(style: OutputStyle, plan: &UpgradePlan) -> String {
    let newest = plan.nodes.iter().map(|node| node.max_version).max().unwrap_or(0);
    let behind: Vec<_> =
        plan.nodes.iter().filter(|node| node.max_version < newest).map(|node| node.node_id.to_string()).collect();
    let next = if plan.target_version > plan.cluster_version {
        format!(
            "`tidegate cluster upgrade finalize` raises it to {}; until then the previous release can be started again",
            plan.target_version
        )
    } else if behind.is_empty() {
        "there is nothing to finalize".to_owned()
    } else {
        format!("version {newest} needs a newer release on these nodes: {}", behind.join(", "))
    };
    let row = |node: &NodeVersions| {
        let versions = format!("{} to {}", node.min_version, node.max_version);
        vec![Field::number(node.node_id), node.release.as_str().into(), versions.into()]
    };
    format!(
        "cluster version {}; {next}\n\n{}",
        plan.cluster_version,
        styled_table(style, &["NODE", "RELEASE", "VERSIONS"], plan.nodes.iter().map(row))
    )
}

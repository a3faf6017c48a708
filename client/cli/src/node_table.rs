//! Formats the table of nodes that several commands print.

use tidegate_client::NodeDescription;
use tidegate_transfer::terminal::output::{CellColor, Field, OutputStyle, styled_table};

/// Formats a table with one row for each node of the cluster.
pub(crate) fn nodes_table(style: OutputStyle, nodes: &[NodeDescription]) -> String {
    let row = |node: &NodeDescription| {
        let state =
            Field::new(if node.state == "online" { CellColor::Good } else { CellColor::Bad }, node.state.as_str());
        let mut row = vec![Field::number(node.node_id), state, node.client_address.as_str().into()];
        if style.wide {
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
        style,
        if style.wide { &wide } else { &["NODE", "STATE", "ADDRESS", "LEADERS", "REPLICAS", "ROLES"] },
        nodes.iter().map(row),
    )
}

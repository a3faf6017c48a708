//! The health reports that nodes send with their heartbeats. The controller responds with the reports of all nodes, so
//! every node knows the health of the cluster. This module uses no clock and does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidegate_types::NodeId;

use crate::faults::Fault;

/// The health report that a node sends with its heartbeats. Field names are part of the wire format and never change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// The node's most severe health problems, such as failed logs or a full disk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
    /// The number of health problems that did not fit into `faults`.
    pub(crate) unlisted_faults: usize,
    /// The free and the total space on the node's disk.
    pub(crate) free_bytes: Option<u64>,
    pub(crate) total_bytes: Option<u64>,
    /// The maximum number of partitions that the node can open.
    pub(crate) partitions_max: Option<usize>,
    /// The peers that do not respond to this node, although they were online.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unreachable: BTreeSet<NodeId>,
}

/// The health reports of the nodes whose heartbeats reach the controller.
pub type Reports = BTreeMap<NodeId, NodeReport>;

/// The online nodes that have a broken link with `node`: they cannot reach `node`, or `node` cannot reach them. A link
/// counts only if the controller has health reports from both of its ends.
pub(crate) fn cut_from(reports: &Reports, node: NodeId, is_online: impl Fn(NodeId) -> bool) -> BTreeSet<NodeId> {
    let Some(own) = reports.get(&node) else { return BTreeSet::new() };
    let is_cut =
        |other: NodeId, report: &NodeReport| own.unreachable.contains(&other) || report.unreachable.contains(&node);
    reports
        .iter()
        .filter(|(other, report)| is_online(**other) && is_cut(**other, report))
        .map(|(other, _)| *other)
        .collect()
}

/// Chooses the node to fence when peers cannot reach each other: the online node with the most broken links, with ties
/// going to the highest id. The controller is never chosen.
pub fn worst_linked(reports: &Reports, controller: NodeId, is_online: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    let candidates = reports.keys().copied().filter(|node| *node != controller && is_online(*node));
    let counted = candidates.map(|node| (cut_from(reports, node, &is_online).len(), node));
    counted.filter(|(cuts, _)| *cuts > 0).max().map(|(_, node)| node)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes 1 to 5 report, node 1 is the controller, and node 5 is fenced. Node 6 is dead.
    #[test]
    fn one_end_of_a_cut_link_leaves() {
        let cases: [(&[(u64, u64)], _); 7] = [
            (&[], None),
            (&[(2, 3), (3, 2)], Some(3)),
            (&[(3, 2)], Some(3)),
            (&[(1, 2)], Some(2)),
            (&[(3, 2), (4, 2)], Some(2)),
            (&[(2, 5), (5, 2)], None),
            (&[(2, 6), (3, 6)], None),
        ];
        for (cuts, expected) in cases {
            let report = |node| {
                let unreachable =
                    cuts.iter().filter(|(from, _)| *from == node).map(|(_, to)| NodeId::new(*to)).collect();
                (NodeId::new(node), NodeReport { unreachable, ..NodeReport::default() })
            };
            let reports = (1..=5).map(report).collect();
            assert_eq!(
                worst_linked(&reports, NodeId::new(1), |node| node.get() != 5),
                expected.map(NodeId::new),
                "{cuts:?}"
            );
        }
    }
}

//! Assembles the cluster's health from three sources: this node's faults, the faults that other nodes report, and the
//! faults that are visible in the metadata.

use std::collections::BTreeSet;
use std::time::Duration;

use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use tokio::time::sleep;

use super::Broker;
use crate::faults::{Fault, FaultKind, Health};
use crate::membership::reports::{NodeReport, Reports, cut_from};

/// The longest time between two updates of this node's health report.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum length of one problem's description in a health report. Longer text is truncated.
const DETAIL_CHARACTERS_MAX: usize = 500;

impl Broker {
    /// Returns the whole cluster's current health problems, such as offline partitions and full disks.
    pub fn health(&self) -> Health {
        let (faults, unlisted) = self.all_faults();
        Health::of(faults, unlisted)
    }

    /// Returns the health problems of a topic's partitions, and node-wide problems (such as a full disk) on the nodes
    /// that host its replicas.
    pub fn topic_health(&self, topic: &Topic) -> Health {
        let has_replica = |node: NodeId| topic.partitions.iter().any(|state| state.replicas.contains(&node));
        let (mut faults, _) = self.all_faults();
        faults.retain(|fault| match &fault.partition {
            Some(partition) => partition.topic == topic.name,
            None => {
                matches!(fault.kind, FaultKind::NoController | FaultKind::NodeUnresponsive)
                    || fault.node.is_some_and(has_replica)
            }
        });

        // Faults that did not fit into another node's report may belong to this topic.
        let others =
            self.reports().into_iter().filter(|(node, _)| *node != self.config().node_id && has_replica(*node));
        Health::of(faults, others.fold(0, |sum: usize, (_, report)| sum.saturating_add(report.unlisted_faults)))
    }

    /// Returns the cluster's known health problems, and the number of further problems that did not fit into the nodes'
    /// health reports.
    pub(crate) fn all_faults(&self) -> (Vec<Fault>, usize) {
        let image = self.metadata().image;
        let mut faults = self.local_faults();
        let mut unlisted = 0_usize;
        for (_, report) in self.reports().into_iter().filter(|(node, _)| *node != self.config().node_id) {
            unlisted = unlisted.saturating_add(report.unlisted_faults);
            let exists = |fault: &Fault| {
                fault.partition.as_ref().is_none_or(|partition| image.topic(partition.topic.as_str()).is_some())
            };
            faults.extend(report.faults.into_iter().filter(exists));
        }
        (faults, unlisted)
    }

    /// Lists this node's health problems, such as a failed log or a full disk. Also lists partitions anywhere in the
    /// cluster that have no leader or too few in-sync replicas.
    fn local_faults(&self) -> Vec<Fault> {
        if let Some(controller) = self.controller() {
            let faults = self.partitions().faults();
            let lease_expired = "the node is fenced, its metadata is stale, or no majority of the voters responds";
            faults.set(FaultKind::NodeLeaseExpired, self.node_lease().is_expired().then(|| lease_expired.to_owned()));
            faults.set(FaultKind::MetadataDiffers, controller.why_metadata_differs());

            let is_alone = self.metadata().image.nodes.len() <= 1;
            faults.set(FaultKind::NoController, controller.why_unanswered().filter(|_| !is_alone));
            let silent = controller.silent();
            faults.set(
                FaultKind::NodeUnresponsive,
                (!silent.is_empty()).then(|| format!("this node gets no response from {}", name_nodes(&silent))),
            );

            let reports = controller.reports();
            let mut cut = controller.unreachable();
            cut.retain(|node| reports.contains_key(node));
            faults.set(
                FaultKind::PeerUnreachable,
                (!cut.is_empty()).then(|| format!("this node cannot reach {}", name_nodes(&cut))),
            );
        }
        self.partitions().list_faults()
    }

    /// The latest health report from each node.
    pub(crate) fn reports(&self) -> Reports {
        self.controller().map(|controller| controller.reports()).unwrap_or_default()
    }

    /// The online nodes that cannot reach this node, or that this node cannot reach.
    pub(super) fn cut_links(&self) -> BTreeSet<NodeId> {
        let image = self.metadata().image;
        cut_from(&self.reports(), self.config().node_id, |node| image.online_since(node).is_some())
    }

    /// Periodically refreshes the health report that this node sends to the controller with its heartbeats.
    pub(super) async fn report_health(self) {
        while let Some(controller) = self.controller() {
            let mut own = self.local_faults();
            // Every node detects an unresponsive node by itself, and a report about it would be stale on arrival.
            own.retain(|fault| {
                fault.node.is_some() && !matches!(fault.kind, FaultKind::NoController | FaultKind::NodeUnresponsive)
            });
            let Health { mut faults, fault_count } = Health::of(own, 0);
            for fault in &mut faults {
                fault.detail = fault.detail.chars().take(DETAIL_CHARACTERS_MAX).collect();
            }

            let disk = self.partitions().disk_space();
            controller.set_report(NodeReport {
                unlisted_faults: fault_count - faults.len(),
                faults,
                free_bytes: disk.map(|disk| disk.free),
                total_bytes: disk.map(|disk| disk.total),
                partitions_max: Some(self.config().limits.partitions),
                unreachable: controller.unreachable(),
            });
            sleep(self.metadata().image.controller_config.heartbeat_interval.min(REPORT_INTERVAL)).await;
        }
    }
}

//! The health of the cluster: the faults of this node, those that the other nodes report, and those that the metadata
//! shows.

use std::collections::BTreeSet;
use std::time::Duration;

use tidegate_model::metadata::image::Topic;
use tidegate_model::metadata::name_nodes;
use tidegate_types::NodeId;
use tokio::time::sleep;

use super::Broker;
use crate::faults::{Fault, FaultKind, Health};
use crate::membership::reports::{NodeReport, Reports, cut_from};

/// The longest time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The most characters of a fault's cause that are reported.
const DETAIL_CHARACTERS_MAX: usize = 500;

impl Broker {
    /// The faults of the cluster.
    pub fn health(&self) -> Health {
        let (faults, unlisted) = self.all_faults();
        Health::of(faults, unlisted)
    }

    /// The faults that concern a topic: those of its partitions, and those of whole nodes that have its replicas.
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

        // The faults that another node has not listed may be of this topic.
        let others =
            self.reports().into_iter().filter(|(node, _)| *node != self.config().node_id && has_replica(*node));
        Health::of(faults, others.fold(0, |sum: usize, (_, report)| sum.saturating_add(report.unlisted_faults)))
    }

    /// All known faults, and the number of those that their nodes have not listed.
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

    /// The faults of this node, and those that the metadata shows.
    fn local_faults(&self) -> Vec<Fault> {
        if let Some(controller) = self.controller() {
            let faults = self.partitions().faults();
            let lease_expired = "the node is fenced, its metadata is old, or no majority of the voters answers it";
            faults.set(FaultKind::NodeLeaseExpired, self.node_lease().is_expired().then(|| lease_expired.to_owned()));
            faults.set(FaultKind::MetadataDiffers, controller.why_metadata_differs());

            let is_alone = self.metadata().image.nodes.len() <= 1;
            faults.set(FaultKind::NoController, controller.why_unanswered().filter(|_| !is_alone));
            let silent = controller.silent();
            faults.set(
                FaultKind::NodeUnresponsive,
                (!silent.is_empty()).then(|| format!("it gets no answer from {}", name_nodes(&silent))),
            );

            let reports = controller.reports();
            let mut cut = controller.unreachable();
            cut.retain(|node| reports.contains_key(node));
            faults.set(
                FaultKind::PeerUnreachable,
                (!cut.is_empty()).then(|| format!("it cannot call {}", name_nodes(&cut))),
            );
        }
        self.partitions().list_faults()
    }

    /// The latest reports of the nodes.
    pub(crate) fn reports(&self) -> Reports {
        self.controller().map(|controller| controller.reports()).unwrap_or_default()
    }

    /// The online nodes whose link to this node is cut.
    pub(super) fn cut_links(&self) -> BTreeSet<NodeId> {
        let image = self.metadata().image;
        cut_from(&self.reports(), self.config().node_id, |node| image.online_since(node).is_some())
    }

    /// Keeps the report current that the heartbeats of this node carry.
    pub(super) async fn report_health(self) {
        while let Some(controller) = self.controller() {
            let mut own = self.local_faults();
            // Each node sees a silent one by itself, and a report of that would be old when it arrives.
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

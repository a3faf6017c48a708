//! Builds the log end reports that the controller uses to elect leaders for leaderless partitions.

use futures_util::{StreamExt as _, stream};
use tidegate_model::metadata::command::LogReport;
use tidegate_model::metadata::election::LogEnd;
use tidegate_model::metadata::image::MetadataImage;

use super::registry::PartitionRegistry;
use crate::faults::FaultKind;
use crate::partition::RoleChange;

/// The maximum number of log end reports in one metadata command.
const REPORTS_MAX: usize = 2_000;
const VERIFIED_AT_ONCE: usize = 16;

impl PartitionRegistry {
    /// Returns the log ends that the controller still needs for elections ([`PartitionRegistry::missing_reports`]). A
    /// reported leader epoch comes from the log's list of leader epochs, which has no checksum. To detect damage, each
    /// log's last batch is therefore verified first.
    pub(crate) async fn verified_reports(&self, image: &MetadataImage) -> Vec<LogReport> {
        let with_records =
            self.missing_reports(image).into_iter().filter(|it| it.log_end.is_some_and(|log_end| log_end.end > 0));
        let logs = Vec::from_iter(with_records.filter_map(|it| self.replica(it.partition.0, it.partition.1)));
        stream::iter(logs)
            .for_each_concurrent(VERIFIED_AT_ONCE, |partition| async move {
                // Damage raises a fault.
                let end = partition.offsets().log_end;
                let _ = partition.verify(end.saturating_sub(1), end, 1).await;
            })
            .await;
        self.missing_reports(image)
    }

    /// Returns the log ends that this node must still report so that the controller can elect leaders. A replica is
    /// reported only once it has stopped fetching, because until then its log can still grow.
    fn missing_reports(&self, image: &MetadataImage) -> Vec<LogReport> {
        let me = self.config.node_id;
        let topics = self.topics.load();
        let leaderless = image.partitions().filter(|(.., state)| state.leader.is_none());

        let reports = leaderless.filter_map(|(topic, index, state)| {
            let leader_epoch = state.leader_epoch;
            let is_damaged = self.faults.has(FaultKind::ReplicaDamaged, topic.id, index);
            let is_compared =
                state.eligible.len() > 1 && state.eligible.contains(&me) && !topic.config.unclean_election;
            let log_end = match topics.get(&topic.id)?.slots.get(&index)?.partition() {
                Some(partition) => {
                    let offsets = Some(partition.offsets())
                        .filter(|now| now.role == RoleChange::Following { leader: None, epoch: leader_epoch })?;
                    Some(LogEnd::below(offsets.log_end, &partition.reader().epochs()))
                }
                // A log that could not be opened, but is not damaged, may be the only one with the latest records. The
                // election must wait for it, as it does for a node that is down.
                None if is_compared && !is_damaged => return None,
                None => None,
            };
            // No log has records of an epoch that has not begun, unless its files are wrong.
            let log_end = log_end.filter(|log_end| log_end.epoch <= Some(leader_epoch));
            let log_end = log_end.filter(|_| state.eligible.len() <= 1 || !is_damaged);
            (state.election.reports.get(&me) != Some(&log_end)).then_some(LogReport {
                partition: (topic.id, index),
                leader_epoch,
                log_end,
            })
        });
        reports.take(REPORTS_MAX).collect()
    }
}

//! Exports a queue's state for a backup, and imports it during a restore.

use tidegate_machines::queues::calls::{ExportedPart, ImportedPart, ImportedSource, PartId, QueueCall, Reply};
use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::queues::SourceIndex;
use tidegate_model::queues::snapshot::PART_LENGTH_MAX;
use tidegate_model::security::{Operation, Resource};
use tidegate_types::{GroupId, TopicPartition};
use uuid::Uuid;

use super::settings::within;
use super::unexpected;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::topics::violation;

impl Gateway {
    /// Exports one part of a snapshot of a queue's delivery state, for a backup. Without `part`, takes a new snapshot
    /// and returns its first part.
    ///
    /// # Errors
    /// [`Error::Access`] without `read` on the queue and its topics; [`Error::Queue`].
    pub async fn export_queue(&self, name: &GroupId, part: Option<PartId>) -> Result<ExportedPart, Error> {
        let queue = self.queue_to_manage(name)?;

        // The id has 48 bits, so that JavaScript reads it exactly.
        let first = || PartId { transfer: Uuid::new_v4().as_u64_pair().0 >> 16, index: 0 };
        let call = QueueCall::Export(part.unwrap_or_else(first));
        let Reply::Export(mut part) = self.call_queue(&queue, call).await? else { return Err(unexpected()) };
        part.sources.retain(|source| self.sees_topic(source.of.topic.as_str()));
        Ok(part)
    }

    /// Imports one part of a queue's delivery state from a backup, and returns once the part is durable. `partitions`
    /// maps the backup's partition numbers to this cluster's partitions.
    ///
    /// A crash between two parts leaves the state incomplete. Workers do not see that state as long as the queue is
    /// paused or its topics are being restored.
    ///
    /// # Errors
    /// [`Error::Invalid`], [`Error::Queue`], and write errors.
    pub async fn import_queue(
        &self,
        name: &GroupId,
        id: PartId,
        partitions: Vec<(SourceIndex, TopicPartition)>,
        data: String,
    ) -> Result<(), Error> {
        self.authorize(Operation::AlterConfigs, Resource::group(name.as_str()))?;
        let queue = self.queue_to_manage(name)?;
        self.authorize_reading(partitions.iter().map(|(_, at)| at.topic.as_str()))?;
        within("/data", data.len(), 1..=PART_LENGTH_MAX)?;

        let names = std::collections::BTreeSet::from_iter(partitions.iter().map(|(_, at)| at.clone()));
        if names.len() < partitions.len() {
            return Err(violation("/sources", "duplicate", "a partition is given twice in the queue import"));
        }
        let logs = self.broker.logs().describe(names.into_iter().collect(), LeaderWait::Full).await;

        let mut sources = Vec::with_capacity(partitions.len());
        for (index, at) in partitions {
            let has_dead_letters =
                queue.settings.dead_letter_topic.as_ref() == Some(&at.topic) && at.partition.get() == 0;
            if !has_dead_letters && !queue.settings.topics.contains(&at.topic) {
                return Err(violation("/sources", "not-read", format!("the queue does not read the partition {at}")));
            }
            let of = PartitionRef::new(&*self.topic(at.topic.as_str())?, at.partition);
            let log = logs.get(&at)?;
            let offsets = log.log_start..log.known_end().map(|_| log.last_stable).ok_or(Error::LeaderUnavailable)?;
            sources.push(ImportedSource { index, of, has_dead_letters, offsets, epoch: log.epoch });
        }
        self.call_queue(&queue, QueueCall::Import(ImportedPart { id, sources, data })).await.map(drop)
    }
}

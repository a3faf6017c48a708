//! Trimming: deleting the oldest records of a partition.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::log_state::PartitionRef;
use tidegate_model::metadata::image::Topic;
use tidegate_model::security::Operation;
use tidegate_types::{Offset, PartitionIndex};
use tokio::time::{Instant, timeout};

use super::violation;
use crate::forward::PartitionCall;
use crate::gateway::Gateway;
use crate::limits::LimitKind;

/// How long a trim (a deletion of a partition's oldest records) waits for other trims, and then for the disk.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Gateway {
    /// Deletes every record before the offset `before`, which must not exceed the high watermark. Returns the log start
    /// offset, which may already have been beyond `before`. The change is durable on all in-sync replicas when this
    /// returns.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] beyond the high watermark; [`Error::Invalid`] for an internal topic and for one that
    /// is only compacted; [`Error::PartitionNotFound`], [`Error::LeaderUnavailable`], [`Error::Draining`];
    /// [`Error::Overloaded`] if other trims take too long. After these errors, nothing was deleted. After
    /// [`Error::WriteTimeout`], or an error of the disk, the records may have been deleted.
    pub async fn trim(&self, topic: &Topic, partition: PartitionIndex, before: u64) -> Result<Offset, Error> {
        if self.is_draining() {
            return Err(Error::Draining);
        }
        // The request may have taken long to arrive: the topic's current configuration applies.
        let topic = &self.topic_for(Operation::Delete, topic.name.as_str())?;
        self.check_not_internal(&topic.name)?;
        let of = PartitionRef::new(topic, partition);
        let partition = self.led_here(topic, partition)?;
        // A compacted topic in a backup may have had another policy before.
        let policy = topic.config.cleanup_policy;
        if topic.config.key_index.keeps_history() && !topic.history.is_restoring {
            let detail = "a topic with key.index=history or streams cannot be trimmed, because no key may lose its \
                          first records; delete keys instead";
            return Err(violation("/before_offset", "key-index", detail));
        }
        if policy.compact && !policy.delete && !topic.history.is_restoring {
            let detail = "the topic is compacted and cannot be trimmed; delete records by key, or add 'delete' to \
                          cleanup.policy";
            return Err(violation("/before_offset", "compacted-topic", detail));
        }
        Box::pin(self.report_gaps(&of, before)).await;

        // A trim is idempotent, so it can be retried across a leader change.
        let Some(partition) = partition.filter(|_| self.broker.leaders().is_alone()) else {
            return self.broker.leaders().call(&of, PartitionCall::Trim { of: of.clone(), before }, true).await;
        };
        let permit = tokio::select! {
            permit = partition.trim_permits(self.limit(LimitKind::Trims), Instant::now() + TIMEOUT) => permit?,
            () = self.until_draining() => return Err(Error::Draining),
        };
        timeout(TIMEOUT, partition.trim_replicas(before, permit)).await.unwrap_or(Err(Error::WriteTimeout))
    }
}

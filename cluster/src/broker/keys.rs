//! What the leaders of indexed partitions do in the background: they check the records that are older than the index,
//! and delete idle keys.

use std::collections::BTreeMap;
use std::time::Duration;

use tidegate_model::error::{Error, KeyError, TransactionError};
use tidegate_model::metadata::command::{Command, PartitionId};
use tidegate_model::metadata::history::HistoryChange;
use tidegate_model::metadata::key_index::MisplacedRecords;
use tidegate_storage::keys::{KeyRange, ListedKey};
use tidegate_types::limits::BATCH_HEADER_BYTES;
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{Encoding, Limits, Offset, RecordSetBuilder};
use tokio::time::{sleep, timeout};

use super::Broker;
use crate::limits::LimitKind;
use crate::replica_manager::IndexedReplica;
use crate::stored::append::{Acks, Conditions, KeyCondition, Payload};

/// How often unchecked partitions are looked at if no index advances, because a leader may have been elected.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of keys that one append expires. With the longest keys, it still fits the smallest partition queue.
const EXPIRED_KEYS_MAX: usize = 128;
const WRITE_WAIT: Duration = Duration::from_secs(30);

impl Broker {
    /// Reports to the controller whether the partitions that this node leads have misplaced records, for each topic
    /// that waits for that.
    pub(super) async fn check_indexed_records(self) {
        let mut progress = self.partitions().key_index_progress();
        let mut metadata = self.fetch_context().metadata.clone();
        loop {
            let mut reports = BTreeMap::<_, MisplacedRecords>::new();
            let mut is_waiting = false;
            self.partitions().wait_for_version(self.metadata().version).await;
            for replica in self.partitions().indexed_replicas() {
                let (topic, partition) = replica.id();
                let state = &replica.topic.history.key_index;
                let Some(reported) = state.unchecked.get(&partition) else { continue };
                is_waiting = true;

                let is_final = replica.partition.offsets().is_serving() && !replica.topic.history.is_restoring;
                let Some(index) = replica.index().filter(|index| is_final && index.lag() == 0) else { continue };
                let misplaced = index.last_misplaced();
                if misplaced.is_none() || misplaced != *reported {
                    reports.entry((topic, state.generation)).or_default().insert(partition, misplaced);
                }
            }

            for ((id, generation), found) in reports {
                // A report that is lost is made again.
                let _ = self
                    .propose(Command::AlterHistory { id, change: HistoryChange::CheckKeys { generation, found } })
                    .await;
            }
            tokio::select! {
                biased;
                Ok(()) = metadata.changed() => {}
                _ = timeout(CHECK_INTERVAL, progress.changed()), if is_waiting => {}
                else => return,
            }
        }
    }

    /// Deletes the keys that have been idle for `key.idle.ms`, every `log.retention.check.interval.ms`.
    pub(super) async fn expire_keys(self) {
        // For each partition, the offset below which no live key has its last record. Only a truncation can change
        // that, and it brings a new leader epoch.
        let mut expired_ends = BTreeMap::<(PartitionId, _), Offset>::new();
        loop {
            sleep(self.config().retention_check_interval).await;
            let before = std::mem::take(&mut expired_ends);
            for replica in self.partitions().indexed_replicas() {
                let offsets = replica.partition.offsets();
                let is_due = offsets.is_serving() && replica.topic.config.key_index == KeyIndexMode::History;
                let Some(idle_ms) = replica.topic.config.key_idle_ms.filter(|_| is_due) else { continue };
                let id = (replica.id(), offsets.role.epoch());
                let done = before.get(&id).copied().unwrap_or(Offset::ZERO);

                let end =
                    replica.partition.reader().end_older_than(idle_ms, offsets.last_stable, self.clock().moment());
                let expired = if end > done { self.expire_below(&replica, end).await } else { Ok(false) };
                let is_complete = expired.unwrap_or_else(|error| {
                    tracing::debug!(partition = %replica.partition.id(), %error, "idle keys were not deleted");
                    false
                });
                expired_ends.insert(id, if is_complete { end } else { done });
            }
        }
    }

    /// Deletes the keys whose last record is below `end`. Returns false if an open transaction has protected a key.
    async fn expire_below(&self, replica: &IndexedReplica, end: Offset) -> Result<bool, Error> {
        // A tombstone would take the offset of the restore's next batch.
        if replica.topic.history.is_restoring {
            return Ok(false);
        }
        let mut range = KeyRange { prefix: Vec::new(), after: None, written_before: end, limit: EXPIRED_KEYS_MAX };
        let mut is_complete = true;
        loop {
            let list = replica.partition.list_keys(range.clone(), &self.fetch_context().memory).await?;

            // One key that has changed fails its whole append, so such an append is split.
            let mut appends = vec![list.keys.as_slice()];
            while let Some(keys) = appends.pop().filter(|keys| !keys.is_empty()) {
                match self.write_tombstones(replica, keys).await {
                    Ok(()) => metrics::counter!("tidegate_keys_expired_total").increment(keys.len() as u64),
                    Err(Error::Key(KeyError::Changed { .. })) if keys.len() == 1 => {}
                    Err(Error::Transaction(TransactionError::Conflict)) if keys.len() == 1 => is_complete = false,
                    Err(Error::Key(KeyError::Changed { .. }) | Error::Transaction(TransactionError::Conflict)) => {
                        appends.extend(keys.chunks(keys.len().div_ceil(2)));
                    }
                    Err(error) => return Err(error),
                }
            }

            if list.next.is_none() {
                return Ok(is_complete);
            }
            range.after = list.next;
        }
    }

    /// Writes a tombstone for each key, on the condition that none has been written since it was listed.
    async fn write_tombstones(&self, replica: &IndexedReplica, keys: &[ListedKey]) -> Result<(), Error> {
        let limits = Limits::default();
        let mut set = RecordSetBuilder::with_capacity(&limits, keys.len(), 0);
        let mut conditions = Conditions { key_index: replica.topic.key_index_generation(), ..Conditions::default() };
        for (index, ListedKey { key, key_end }) in (0..).zip(keys) {
            let pushed = set.push(self.now(), Encoding::Unknown, Some(key.as_bytes()), None, std::iter::empty());
            pushed.map_err(|error| Error::Internal(error.to_string()))?;
            conditions.keys.push(KeyCondition { key: key.clone(), expected: Some(*key_end), index });
        }

        let bytes = set.bytes() + BATCH_HEADER_BYTES;
        let mut slot = replica.partition.reserve(bytes, self.limits().of(LimitKind::Requests))?;
        slot.conditions = conditions;
        let append = slot.send(Payload::Records { set: set.finish(), producer: None }, bytes, Acks::All);
        append.wait(WRITE_WAIT).await.map(drop)
    }
}

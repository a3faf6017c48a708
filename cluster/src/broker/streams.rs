//! Deletes the expired streams that no request asks for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tidegate_model::error::{Error, StreamError};
use tidegate_model::streams::{Action, Deadlines, Messages, StreamRequest};
use tidegate_storage::keys::{KeyRange, ListedKey};
use tidegate_types::topic_config::KeyIndexMode;
use tidegate_types::{Key, Offset, StreamName, Timestamp};
use tokio::time::{Instant, sleep};

use super::Broker;
use crate::limits::LimitKind;
use crate::replica_manager::IndexedReplica;
use crate::stored::keys::KEY_RECORDS_MAX;
use crate::stored::streams::{StreamAttempt, admit_request};

/// The number of streams that are deleted together, so that they share a sync.
const DELETIONS_MAX: usize = 64;
const WRITE_WAIT: Duration = Duration::from_secs(30);

impl Broker {
    /// Searches the partitions that this node leads, every `log.retention.check.interval.ms`.
    pub(super) async fn expire_streams(self) {
        // The deadlines depend on `key.idle.ms`. A truncation brings a new leader epoch or counts as a repair.
        let mut known = BTreeMap::new();
        loop {
            sleep(self.config().retention_check_interval).await;
            let mut before = std::mem::take(&mut known);
            for replica in self.partitions().indexed_replicas() {
                let offsets = replica.partition.offsets();
                let config = &replica.topic.config;
                // During a restore, a tombstone would take the offset of the next batch.
                if config.key_index != KeyIndexMode::Streams
                    || !offsets.is_serving()
                    || replica.topic.history.is_restoring
                {
                    continue;
                }

                let id = (replica.id(), offsets.role.epoch(), offsets.repairs, config.key_idle_ms);
                let deadlines: Deadlines = before.remove(&id).unwrap_or_default();
                let searched = self.search_streams(&replica, &deadlines, offsets.high_watermark).await;
                let next = searched.unwrap_or_else(|error| {
                    tracing::debug!(partition = %replica.partition.id(), %error, "expired streams were not deleted");
                    deadlines
                });
                known.insert(id, next);
            }
        }
    }

    /// Deletes the overdue streams whose last record is below `end`, and returns the deadlines of the others.
    async fn search_streams(
        &self,
        replica: &IndexedReplica,
        known: &Deadlines,
        end: Offset,
    ) -> Result<Deadlines, Error> {
        let now = self.clock().bounds().earliest;
        let mut next = known.next(end, now);
        if !known.has_work(end, now) {
            return Ok(next);
        }

        let memory = &self.fetch_context().memory;
        let mut range = KeyRange { prefix: Vec::new(), after: None, written_before: end, limit: KEY_RECORDS_MAX };
        loop {
            let mut list = replica.partition.list_keys(range.clone(), memory).await?;
            list.keys.retain(|listed| known.selects(listed.key_end, now));
            for keys in list.keys.chunks(DELETIONS_MAX) {
                let overdue = self.find_overdue(replica, keys, now, &mut next).await?;
                try_join_all(Vec::from_iter(overdue.into_iter().map(|key| self.expire_stream(replica, key)))).await?;
                tokio::task::yield_now().await;
            }

            if list.next.is_none() {
                return Ok(next);
            }
            range.after = list.next;
        }
    }

    async fn find_overdue<'k>(
        &self,
        replica: &IndexedReplica,
        keys: &'k [ListedKey],
        now: Timestamp,
        deadlines: &mut Deadlines,
    ) -> Result<Vec<&'k Key>, Error> {
        let mut overdue = Vec::new();
        for ListedKey { key, key_end } in keys {
            let state = match replica.partition.stream_state(key, &self.fetch_context().memory).await {
                // One unreadable stream must not keep all later ones from expiring.
                Err(error) if error.is_damage() || matches!(error, Error::Internal(_)) => {
                    tracing::warn!(partition = %replica.partition.id(), %error, "a stream cannot be read, so it does not expire");
                    continue;
                }
                state => state?,
            };
            let Some(deadline) = state.and_then(|state| state.deadline(replica.topic.config.key_idle_ms)) else {
                continue;
            };

            // An overdue stream is noted too, because the leader may disagree.
            deadlines.note(*key_end, deadline);
            overdue.extend((deadline <= now).then_some(key));
        }
        Ok(overdue)
    }

    /// The leader checks the deadline again, so a stream that has just been used stays.
    async fn expire_stream(&self, replica: &IndexedReplica, key: &Key) -> Result<(), Error> {
        // Only a restore of forged records can bring a key that is not a name.
        let Ok(name) = StreamName::new(key.as_bytes()) else { return Ok(()) };
        let request =
            StreamRequest { name, action: Action::Expire, timestamp: self.now(), messages: Messages::default() };
        let memory = admit_request(&request, self.limits().of(LimitKind::Requests))?;
        let attempt = StreamAttempt { request: Arc::new(request), id: None, unsure_ms: None };
        match replica.partition.write_stream(attempt, &memory, Instant::now() + WRITE_WAIT).await {
            Ok(_) | Err(Error::Stream(StreamError::NotFound)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

//! Server-side support for backups: exporting a topic's history, starting and finishing a restore, and exporting and
//! importing accounts.
//!
//! During a restore, the topic accepts only copied batches and cannot be read. After a crash, the topic stays in that
//! state and keeps all acknowledged batches. The restore resumes at the end of each log.

use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_model::log_state::LogState;
use tidegate_model::metadata::command::Command;
use tidegate_model::metadata::history::{HistoryChange, SavedHistory, SourceLog, SourcePartition};
use tidegate_model::metadata::image::{EarlierCount, Topic};
use tidegate_model::security::{AccountChange, AccountEntry, Accounts, ImportPart, Operation, Resource};
use tidegate_types::limits::PARTITIONS_PER_TOPIC_MAX;
use tidegate_types::{Offset, TopicId};

use super::violation;
use crate::forward::LeaderWait;
use crate::gateway::Gateway;
use crate::gateway::description::NewTopic;

/// How many earlier incarnations of a topic are remembered. Each backup and restore adds one, so a reader's saved
/// position stays valid across this many restores. A topic with thousands of partitions remembers fewer.
const LOGS_MAX: usize = 4;
const EPOCHS_MAX: usize = 64;
/// The maximum number of holes (offset ranges missing from a backup) recorded for a topic.
const HOLES_MAX: usize = 40_000;

/// How many entries each partition may keep in the history that a topic carries across restores. An entry is an earlier
/// incarnation of the log, or a leader epoch. The result is between 1 and `most`, and is lower for topics with many
/// partitions, so that the history stays small.
fn per_partition(topic: &Topic, most: usize) -> usize {
    (PARTITIONS_PER_TOPIC_MAX as usize / topic.partitions.len().max(1)).clamp(1, most)
}

/// Checks that a topic is not being restored from a backup.
///
/// # Errors
/// [`Error::TopicRestoring`].
pub(crate) fn check_restored(topic: &Topic) -> Result<(), Error> {
    if topic.history.is_restoring { Err(Error::TopicRestoring(topic.name.clone())) } else { Ok(()) }
}

impl Gateway {
    /// Returns the topic's history, such as its leader epochs, which a backup must save so that readers' cursors stay
    /// valid after a restore.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::TopicRestoring`], or why the end of a partition is not known.
    pub async fn topic_history(&self, name: &str) -> Result<SavedHistory, Error> {
        let topic = self.topic(name)?;
        check_restored(&topic)?;
        let states = self.whole_logs(&topic).await?;

        let epochs_max = per_partition(&topic, EPOCHS_MAX);
        let own = states.iter().map(|log| SourcePartition::new(&log.epochs, log.high_watermark, epochs_max));
        let mut logs = vec![SourceLog { id: topic.id, partitions: own.collect() }];
        for mut source in topic.history.sources.iter().take(per_partition(&topic, LOGS_MAX) - 1).cloned() {
            // The topic may have lost restored records since.
            for ((saved, log), epoch) in source.partitions.iter_mut().zip(&states).zip(&topic.history.restored_in) {
                saved.end = log.resume_at(saved.end, Some(*epoch));
            }
            logs.push(source);
        }

        let mut removed = topic.history.removed.clone();
        for (partition, removed) in &mut removed {
            let start = states.get(partition.get() as usize).map_or(Offset::ZERO, |log| log.log_start);
            removed.holes.retain(|hole| hole.end > start);
        }
        Ok(SavedHistory { logs, removed, growth: topic.growth.clone() })
    }

    /// Starts a restore: creates the topic if it is missing, and closes it to clients until
    /// [`Gateway::finish_restore`]. The topic gets its backed-up id, `saved_id`, only if no other topic has that id.
    /// Safe to retry.
    ///
    /// # Errors
    /// As [`Gateway::create_topic`].
    pub async fn begin_restore(&self, new: NewTopic, saved_id: TopicId) -> Result<(), Error> {
        let name = new.name.clone();
        self.authorize(Operation::Create, Resource::topic(name.as_str()))?;
        self.check_not_internal(&name)?;

        match self.create(new, None, Some(saved_id)).await {
            Err(Error::TopicExists(_)) => {}
            created => return created.map(drop),
        }
        if self.topic(name.as_str())?.history.is_restoring {
            return Ok(());
        }
        // Closing a topic that is in use harms its clients as much as a deletion.
        let topic = self.topic_for(Operation::Delete, name.as_str())?;
        self.alter_history(&topic, HistoryChange::BeginRestore { saved_id }).await
    }

    /// Finishes a restore and opens the topic to clients. Does nothing if no restore is in progress. If another user
    /// owns the topic, the caller also needs the `delete` permission on it.
    ///
    /// `saved` is the topic's history from the backup. That history keeps readers' old positions valid, up to the
    /// restored end offsets.
    ///
    /// # Errors
    /// [`Error::TopicNotFound`], [`Error::Invalid`], why the end of a partition is not known, or a quorum error.
    pub async fn finish_restore(&self, name: &str, mut saved: SavedHistory) -> Result<(), Error> {
        let topic = self.topic_for(Operation::Create, name)?;
        if !topic.history.is_restoring {
            return Ok(());
        }
        if topic.owner != self.owner() {
            self.authorize(Operation::Delete, Resource::topic(name))?;
        }
        check_history(&saved, &topic)?;

        let states = self.whole_logs(&topic).await?;
        for (partition, log) in saved.logs.iter_mut().flat_map(|source| source.partitions.iter_mut().zip(&states)) {
            partition.end = partition.end.min(log.high_watermark);
        }
        for (partition, removed) in &mut saved.removed {
            let end = states[partition.get() as usize].high_watermark;
            removed.tombstone_horizon = removed.tombstone_horizon.min(end);
            removed.holes.retain(|hole| hole.end <= end);
        }

        let now = self.clock().bounds().latest;
        let restored = |earlier: &EarlierCount| EarlierCount {
            partitions: earlier.partitions,
            until: earlier.until.min(now),
            ends: earlier.ends.iter().zip(&states).map(|(end, log)| log.high_watermark.min(*end)).collect(),
        };
        saved.growth = saved.growth.counts().iter().map(restored).collect();
        self.alter_history(&topic, HistoryChange::FinishRestore(saved)).await
    }

    /// Exports the accounts for a backup, including every change that was acknowledged before the call.
    ///
    /// # Errors
    /// [`Error::Access`] unless the caller is an administrator, or a quorum error.
    pub async fn export_accounts(&self) -> Result<Arc<Accounts>, Error> {
        self.authorize_administrator()?;
        self.broker.quorum().barrier().await?;
        Ok(self.accounts())
    }

    /// Imports account entries from a backup. Safe to retry.
    ///
    /// # Errors
    /// [`Error::Access`], [`Error::Invalid`], [`Error::ClusterChangeRefused`] if a user in the backup has the same name
    /// as a different, existing user, or a quorum error.
    pub async fn import_accounts(&self, part: ImportPart) -> Result<(), Error> {
        self.authorize_administrator()?;
        if let Some(index) = part.entries.iter().position(|entry| !entry.is_valid()) {
            return Err(violation(
                &format!("/entries/{index}"),
                "invalid-entry",
                "not a valid entry of an account export",
            ));
        }

        let accounts = self.accounts();
        let namesakes = part.entries.iter().filter_map(|entry| match entry {
            AccountEntry::User(user) if accounts.has_namesake(user) => Some(user.principal.short_name()),
            _ => None,
        });
        let namesakes = Vec::from_iter(namesakes).join(", ");

        match self.change_accounts(AccountChange::Import(part)).await {
            Err(Error::ClusterChangeRefused(_)) if !namesakes.is_empty() => Err(Error::ClusterChangeRefused(format!(
                "existing users have the same names as different users in the backup; delete them first: {namesakes}"
            ))),
            Err(error) => Err(error),
            Ok(()) => {
                self.broker.spread(self.metadata().version).await;
                Ok(())
            }
        }
    }

    /// Returns the state of every partition's log. Fails if a new leader does not know its high watermark yet.
    async fn whole_logs(&self, topic: &Topic) -> Result<Vec<LogState>, Error> {
        let logs = self.broker.logs().describe(topic.partition_names().collect(), LeaderWait::Full).await;
        let whole =
            |at| Some(logs.get(&at)?).filter(|log| log.known_end().is_some()).cloned().ok_or(Error::LeaderUnavailable);
        topic.partition_names().map(whole).collect()
    }

    async fn alter_history(&self, topic: &Topic, change: HistoryChange) -> Result<(), Error> {
        let outcome = self.broker.propose(Command::AlterHistory { id: topic.id, change }).await?;
        let version = outcome.map_err(|_| Error::TopicNotFound(topic.name.to_string()))?;
        self.broker.spread(version).await;
        Ok(())
    }
}

fn check_history(saved: &SavedHistory, topic: &Topic) -> Result<(), Error> {
    let count = topic.partitions.len();
    let fits = |log: &SourceLog| {
        log.partitions.len() <= count && log.partitions.iter().all(|saved| saved.epochs.len() <= EPOCHS_MAX)
    };
    if saved.logs.len() > LOGS_MAX || !saved.logs.iter().all(fits) {
        let detail = format!(
            "cannot finish the restore: the topic's saved history is too large; `logs` can have at most {LOGS_MAX} \
             entries, {count} partitions per entry, and {EPOCHS_MAX} leader epochs per partition"
        );
        return Err(violation("/logs", "out-of-range", detail));
    }

    if !saved.growth.is_valid(topic.partition_count()) {
        let detail = format!(
            "cannot finish the restore: the earlier partition counts must be ascending and between 1 and {}, with at \
             most one end offset for each partition",
            count - 1
        );
        return Err(violation("/earlier_partition_counts", "out-of-range", detail));
    }

    let mut holes = 0;
    for (partition, removed) in &saved.removed {
        holes += removed.holes.len();
        let is_ascending =
            removed.holes.iter().flat_map(|hole| [hole.start, hole.end]).is_sorted_by(|one, next| one < next);
        if topic.partition(*partition).is_none() || !is_ascending || holes > HOLES_MAX {
            let detail = format!(
                "cannot finish the restore: `removed` can name only the topic's {count} partitions. It can list at \
                 most {HOLES_MAX} holes (missing offset ranges), which must be non-empty, ascending and not \
                 adjacent"
            );
            return Err(violation("/removed", "out-of-range", detail));
        }
    }
    Ok(())
}

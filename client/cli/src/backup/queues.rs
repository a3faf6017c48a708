//! Queues in a backup: their settings, and which offsets they have not finished.
//!
//! A restored record has no failures and no lease. Its delay, expiry and priority are in its headers.

use std::collections::BTreeMap;

use tidegate_client::Client;
use tidegate_client::queue::{OffsetRange, Queue, QueuePosition, QueueSeek, QueueSettings, QueueTotals};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::ErrorCode;

use super::manifest::{Backup, Openness, QueueBackup};
use super::retry::{RetryLimit, unless};

/// All queues that the caller may describe.
pub(super) async fn read(client: &Client, retry: RetryLimit<'_>) -> Result<BTreeMap<String, QueueBackup>, Failure> {
    let queues = retry.call(async || client.list_queues().await).await?;
    let mut saved = BTreeMap::new();
    for Queue { name, settings, created_at, .. } in queues {
        let positions = retry.call(async || client.queue_positions(&name).await).await;
        if let Some(positions) = unless(&[ErrorCode::QueueNotFound], positions)? {
            saved.insert(name, QueueBackup { created_at, settings, positions });
        }
    }
    Ok(saved)
}

impl QueueBackup {
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.settings.topics.iter().flatten()
    }

    /// Whether the node has shown only the origin of its endpoint.
    pub(super) fn lacks_url(&self) -> bool {
        self.settings.push.as_ref().is_some_and(|push| push.url.ends_with('…'))
    }
}

/// Restores the queues of some topics.
pub(super) struct QueueRestore<'r> {
    pub(super) client: &'r Client,
    pub(super) retry: RetryLimit<'r>,
    pub(super) output: &'r Output,
    pub(super) backup: &'r Backup,
    /// The topics that are restored under their own names.
    pub(super) topics: Vec<&'r str>,
}

/// The queues that wait for their positions.
pub(super) struct Reserved<'r> {
    queues: Vec<(&'r String, &'r QueueBackup)>,
    /// The first failure. It does not stop the other queues.
    result: Result<(), Failure>,
}

impl<'r> QueueRestore<'r> {
    /// Creates the queues while their topics are closed, so that no worker creates one that begins elsewhere. They are
    /// paused, and read nothing.
    pub(super) async fn reserve(&self) -> Reserved<'r> {
        let mut reserved = Reserved { queues: Vec::new(), result: Ok(()) };
        for (name, saved) in &self.backup.queues {
            if let Some(topic) = saved.topics().find(|topic| !self.has(topic)) {
                self.leave_out(&format!("the queue {name}, because it reads the topic {topic}"));
                continue;
            }
            match self.create(name, saved).await {
                Ok(true) => reserved.queues.push((name, saved)),
                Ok(false) => self.leave_out(&format!("the queue {name}, because one of that name is in use")),
                Err(failure) => {
                    self.leave_out(&format!("the queue {name}"));
                    reserved.result = reserved.result.and(Err(failure));
                }
            }
        }
        reserved
    }

    /// Gives the queues their positions when their topics are open, and resumes them.
    pub(super) async fn finish(&self, Reserved { queues, mut result }: Reserved<'_>) -> Result<(), Failure> {
        for (name, saved) in queues {
            let restored = self.position(name, saved).await;
            result = result.and(restored.inspect_err(|_| self.leave_out(&format!("the positions of queue {name}"))));
        }
        result
    }

    fn has(&self, topic: &str) -> bool {
        self.topics.contains(&topic)
    }

    fn leave_out(&self, what: &str) {
        self.output.warning(&format!("not restored: {what}"));
    }

    /// Returns false if the name is in use.
    async fn create(&self, name: &str, saved: &QueueBackup) -> Result<bool, Failure> {
        let Self { client, retry, .. } = *self;
        let present = retry.call(async || client.describe_queue(name).await).await;
        if unless(&[ErrorCode::QueueNotFound], present)?.is_some_and(|queue| !is_unused(&queue, saved)) {
            return Ok(false);
        }
        let paused = QueueSettings { paused: Some(true), ..saved.settings.clone() };
        retry.call(async || client.ensure_queue(name, &paused).await).await.map(|_| true)
    }

    async fn position(&self, name: &str, saved: &QueueBackup) -> Result<(), Failure> {
        let Self { client, retry, output, backup, .. } = *self;
        let wanted = Vec::from_iter(saved.positions.iter().filter_map(|position| self.within_backup(position)));
        let seek = QueueSeek::Positions(wanted.clone());
        retry.call(async || client.seek_queue(name, &seek, None).await).await?;
        self.name_deleted(name, &wanted).await?;

        let QueueSettings { dead_letter_topic, push, runs_as, paused, .. } = &saved.settings;
        let dead_letter_topic = dead_letter_topic.as_ref().filter(|topic| !topic.is_empty());
        if let Some(topic) = dead_letter_topic.filter(|topic| !self.has(topic)) {
            self.leave_out(&format!("the dead letters of queue {name}, because they are in the topic {topic}"));
        }

        if push.is_some() {
            output.warning(&format!(
                "queue {name} is paused, because a backup has no signing secret: give its endpoint the one of \
                 `tidegate queue rotate-secret {name}`, and run `tidegate queue resume {name}`"
            ));
        } else if runs_as.is_none() && dead_letter_topic.is_some() && backup.access == Some(Openness::Closed) {
            output.warning(&format!(
                "queue {name} is paused, because the backup lacks its user: after `tidegate queue resume {name}` it \
                 writes dead letters with your rights"
            ));
        } else {
            let resumed = QueueSettings { paused: *paused, ..QueueSettings::default() };
            retry.call(async || client.alter_queue(name, &resumed).await).await?;
            output.note(&format!("queue {name} is restored"));
        }
        Ok(())
    }

    /// `None` for a partition that is not restored.
    fn within_backup(&self, position: &QueuePosition) -> Option<QueuePosition> {
        let topic = self.backup.topics.get(&position.topic).filter(|_| self.has(&position.topic))?;
        let end = topic.partitions.get(position.partition as usize)?.end_offset;
        let open = position.open.iter().filter(|range| range.start < end);
        let open = open.map(|range| OffsetRange { start: range.start, end: range.end.min(end) }).collect();
        Some(QueuePosition { next_offset: position.next_offset.min(end), open, ..position.clone() })
    }

    /// Names the unfinished records that the backup lacks.
    async fn name_deleted(&self, name: &str, wanted: &[QueuePosition]) -> Result<(), Failure> {
        let first = |position: &QueuePosition| position.open.first().map_or(position.next_offset, |range| range.start);
        let present = self.retry.call(async || self.client.queue_positions(name).await).await?;
        let present = BTreeMap::from_iter(present.iter().map(|it| ((&it.topic, it.partition), first(it))));

        for position @ QueuePosition { topic, partition, .. } in wanted {
            if let Some(kept) = present.get(&(topic, *partition)).filter(|kept| **kept > first(position)) {
                self.leave_out(&format!(
                    "the open records of queue {name} before offset {kept} of {topic}-{partition}"
                ));
            }
        }
        Ok(())
    }
}

/// Whether an interrupted restore may have left the queue: it is new and paused, and has ended no record.
fn is_unused(queue: &Queue, saved: &QueueBackup) -> bool {
    let is_idle = queue.status.as_ref().is_some_and(|it| it.totals == QueueTotals::default() && it.leased == 0);
    queue.created_at != saved.created_at && queue.settings.paused == Some(true) && is_idle
}

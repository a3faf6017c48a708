//! Queues in a backup: their settings, and which offsets they have not finished.
//!
//! A restored record has no failures and no lease. Its delay, expiry and priority are in its headers.

use std::collections::BTreeMap;

use tidegate_client::Client;
use tidegate_client::queue::{OffsetRange, Queue, QueuePosition, QueueSeek, QueueSettings, QueueTotals};
use tidegate_types::ErrorCode;

use super::manifest::{Backup, QueueBackup};
use super::retry::{RetryLimit, unless};
use crate::failure::Failure;
use crate::terminal::output::Output;

/// All queues that the caller may describe. A cluster before version 9 has none.
pub(super) async fn read(client: &Client, retry: RetryLimit<'_>) -> Result<BTreeMap<String, QueueBackup>, Failure> {
    let queues = unless(&[ErrorCode::RouteNotFound], retry.call(async || client.list_queues().await).await)?;
    let mut saved = BTreeMap::new();
    for Queue { name, settings, created_at, .. } in queues.into_iter().flatten() {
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

/// Restores the queues of some topics, which are open.
pub(super) struct QueueRestore<'r> {
    pub(super) client: &'r Client,
    pub(super) retry: RetryLimit<'r>,
    pub(super) output: &'r Output,
    pub(super) backup: &'r Backup,
    /// The topics that are restored under their own names.
    pub(super) topics: &'r [&'r str],
}

impl QueueRestore<'_> {
    /// A queue that fails does not stop the others.
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut result = Ok(());
        for (name, saved) in &self.backup.queues {
            match saved.topics().find(|topic| !self.has(topic)) {
                Some(topic) => self.leave_out(&format!("the queue {name}, because it reads the topic {topic}")),
                None => {
                    let restored = self.queue(name, saved).await;
                    result = result.and(restored.inspect_err(|_| self.leave_out(&format!("the queue {name}"))));
                }
            }
        }
        result
    }

    fn has(&self, topic: &str) -> bool {
        self.topics.contains(&topic)
    }

    fn leave_out(&self, what: &str) {
        self.output.warning(&format!("not restored: {what}"));
    }

    /// The queue is paused until it has its positions, so it reads and delivers nothing before.
    async fn queue(&self, name: &str, saved: &QueueBackup) -> Result<(), Failure> {
        let Self { client, retry, output, .. } = *self;
        let present = retry.call(async || client.describe_queue(name).await).await;
        match unless(&[ErrorCode::QueueNotFound], present)? {
            Some(queue) if !is_unused(&queue, saved) => {
                output.note(&format!("queue {name} exists, and stays as it is"));
                return Ok(());
            }
            _ => {}
        }

        let paused = QueueSettings { paused: Some(true), ..saved.settings.clone() };
        retry.call(async || client.ensure_queue(name, &paused).await).await?;
        let wanted = Vec::from_iter(saved.positions.iter().filter_map(|position| self.within_backup(position)));
        let seek = QueueSeek::Positions(wanted.clone());
        retry.call(async || client.seek_queue(name, &seek, None).await).await?;
        self.name_deleted(name, &wanted).await?;

        if saved.settings.push.is_some() {
            output.warning(&format!(
                "queue {name} is paused, because a backup has no signing secret: give its endpoint the one of \
                 `tidegate queue rotate-secret {name}`, and run `tidegate queue resume {name}`"
            ));
            return Ok(());
        }
        let resumed = QueueSettings { paused: saved.settings.paused, ..QueueSettings::default() };
        retry.call(async || client.alter_queue(name, &resumed).await).await?;
        output.note(&format!("queue {name} is restored"));
        Ok(())
    }

    /// A later run can have saved the queue without one of its topics.
    fn within_backup(&self, position: &QueuePosition) -> Option<QueuePosition> {
        let topic = self.backup.topics.get(&position.topic).filter(|_| self.has(&position.topic))?;
        let end = topic.partitions.get(position.partition as usize)?.end_offset;
        let open = position.open.iter().filter(|range| range.start < end);
        let open = open.map(|range| OffsetRange { start: range.start, end: range.end.min(end) }).collect();
        Some(QueuePosition { next_offset: position.next_offset.min(end), open, ..position.clone() })
    }

    /// Names the unfinished records that retention has deleted before the queue could hold them.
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

//! Saves the settings and state snapshots of queues in a backup, and restores them.
//!
//! A restore imports snapshots while the topics are still closed to clients, so no worker or push endpoint sees a queue
//! before its state has been restored.

use std::collections::BTreeMap;

use tidegate_client::queue::{Push, Queue, QueueSettings, QueueSnapshot, SnapshotSource};
use tidegate_client::{Client, Error};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::Output;
use tidegate_types::ErrorCode;

use super::manifest::{AccessMode, Backup, QueueBackup};
use super::retry::{RetryLimit, unless};
use crate::queue::settings::push_flags;

/// All queues that the caller may describe, by name. The value is `None` if the caller may not read the queue.
pub(super) type Queues = BTreeMap<String, Option<QueueBackup>>;

pub(super) async fn read(client: &Client, retry: RetryLimit<'_>) -> Result<Queues, Failure> {
    let mut saved = Queues::new();
    for Queue { name, settings, created_at, credential_ended, .. } in
        retry.call(async || client.list_queues().await).await?
    {
        let snapshot =
            unless(&[ErrorCode::Forbidden], transfer(retry, async || client.export_queue(&name).await).await);
        if let Some(snapshot) = unless(&[ErrorCode::QueueNotFound], snapshot)? {
            saved.insert(
                name,
                snapshot.map(|snapshot| QueueBackup {
                    created_at,
                    settings,
                    credential_ended,
                    snapshots: vec![snapshot],
                }),
            );
        }
    }
    Ok(saved)
}

/// Runs `call`, which exports or imports a snapshot of a queue's state, and retries it if a failover interrupts it.
async fn transfer<T>(retry: RetryLimit<'_>, call: impl AsyncFn() -> Result<T, Error>) -> Result<T, Failure> {
    const ATTEMPTS: usize = 5;
    for _ in 1..ATTEMPTS {
        if let Some(done) = unless(&[ErrorCode::SnapshotInterrupted], retry.call(&call).await)? {
            return Ok(done);
        }
    }
    retry.call(&call).await
}

impl QueueBackup {
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.settings.topics.iter().flatten()
    }

    fn sources(&self) -> impl Iterator<Item = &SnapshotSource> {
        self.snapshots.iter().flat_map(|snapshot| &snapshot.sources)
    }

    /// Copies the queue's saved state for deleted topics from the `earlier` backup run into this one. The records of a
    /// deleted topic stay in the backup, so restoring them needs that state.
    pub(super) fn keep_deleted_topics(&mut self, earlier: Option<&Self>, exists: impl Fn(&String) -> bool) {
        self.snapshots.iter_mut().for_each(|snapshot| snapshot.sources.retain(|source| exists(&source.topic)));
        for snapshot in earlier.iter().filter(|it| it.created_at == self.created_at).flat_map(|it| &it.snapshots) {
            let sources = Vec::from_iter(snapshot.sources.iter().filter(|source| !exists(&source.topic)).cloned());
            if !sources.is_empty() {
                self.snapshots.push(QueueSnapshot { sources, parts: snapshot.parts.clone() });
            }
        }

        let has_state = |topic: &&String| self.sources().any(|source| source.topic == **topic);
        self.settings.topics = Some(self.topics().filter(|topic| exists(topic) || has_state(topic)).cloned().collect());
    }

    /// Whether the saved URL of the queue's push (webhook) endpoint is incomplete, because the node revealed only its
    /// scheme, host and port.
    pub(super) fn lacks_url(&self) -> bool {
        self.settings.push.as_ref().is_some_and(|push| push.url.ends_with('…'))
    }
}

/// Restores the queues that read the topics being restored.
pub(super) struct QueueRestore<'r> {
    pub(super) client: &'r Client,
    pub(super) retry: RetryLimit<'r>,
    pub(super) output: &'r Output,
    pub(super) backup: &'r Backup,
    /// The topics for which queue state can be restored. These are the selected topics that keep their original names,
    /// including those that already have all of the backup's records.
    pub(super) topics: Vec<&'r str>,
    /// The names of the topics that this restore writes to. Clients cannot use these topics until the restore finishes.
    pub(super) closed: Vec<&'r str>,
}

/// What a restore does with one queue.
pub(super) struct QueuePlan<'r> {
    name: &'r str,
    saved: &'r QueueBackup,
    /// The partitions for which the queue's delivery state is restored from the backup.
    sources: Vec<&'r SnapshotSource>,
    /// The settings to create the queue with; `None` for an existing queue, which keeps its settings.
    settings: Option<QueueSettings>,
}

impl<'r> QueueRestore<'r> {
    /// Plans the restore without changing anything, and warns about everything that cannot be restored.
    ///
    /// # Errors
    /// If a queue and a group would have the same name, or a queue would deliver already processed records again.
    pub(super) async fn plan(&self) -> Result<Vec<QueuePlan<'r>>, Failure> {
        let Self { client, retry, backup, .. } = *self;
        let present = retry.call(async || client.list_queues().await).await?;
        let mut plans = Vec::new();
        for (name, saved) in &backup.queues {
            match present.iter().find(|queue| queue.name == *name) {
                Some(queue) if !self.is_unused(queue, saved).await? => {
                    plans.extend(self.plan_existing(name, saved, queue))
                }
                _ if saved.topics().any(|topic| self.has(topic)) => plans.push(self.plan_new(name, saved).await?),
                _ => {}
            }
        }

        for queue in &present {
            self.check_present(queue, plans.iter().find(|plan| plan.name == queue.name))?;
        }
        plans.iter().for_each(|plan| self.warn_of_missing_records(plan));
        Ok(plans)
    }

    /// Restores the queues. Their topics must be fully restored, and not yet available to clients.
    ///
    /// A queue that the node refuses to create is skipped, and the first such error is returned as `Ok(Some(_))`. The
    /// restore can still finish, and running it again later adds the missing queue.
    pub(super) async fn carry_out(&self, plans: &[QueuePlan<'_>]) -> Result<Option<Failure>, Failure> {
        let Self { client, retry, output, .. } = *self;
        let mut refusal = None;
        for QueuePlan { name, saved, sources, settings } in plans {
            if let Some(settings) = settings {
                let paused = QueueSettings { paused: Some(true), ..settings.clone() };
                match retry.call(async || client.ensure_queue(name, &paused).await).await {
                    Err(Failure::Client(error)) if !error.is_retryable() => {
                        self.leave_out(&format!(
                            "the queue {name}; fix the cause, and run the command again before its workers start"
                        ));
                        refusal.get_or_insert(Failure::Client(error));
                        continue;
                    }
                    created => _ = created?,
                }
            }

            for QueueSnapshot { sources: all, parts } in &saved.snapshots {
                let chosen = Vec::from_iter(all.iter().filter(|source| sources.contains(source)));
                transfer(retry, async || client.import_queue(name, &chosen, parts).await).await?;
            }

            if settings.as_ref().is_some_and(|settings| settings.paused != Some(true)) {
                let resumed = QueueSettings { paused: Some(false), ..QueueSettings::default() };
                retry.call(async || client.alter_queue(name, &resumed).await).await?;
            }
            output.note(&format!("queue {name} is restored"));
        }
        Ok(refusal)
    }

    fn has(&self, topic: &str) -> bool {
        self.topics.contains(&topic)
    }

    fn leave_out(&self, what: &str) {
        self.output.warning(&format!("not restored: {what}"));
    }

    /// Selects the partitions for which the queue's saved state is imported. A partition qualifies if it is being
    /// restored and the queue, with these `settings`, reads it.
    fn sources_for(&self, saved: &'r QueueBackup, settings: &QueueSettings) -> Vec<&'r SnapshotSource> {
        let is_read = |source: &SnapshotSource| match source.dead_letters {
            true => settings.dead_letter_topic.as_ref() == Some(&source.topic),
            false => settings.topics.iter().flatten().any(|topic| *topic == source.topic),
        };
        saved.sources().filter(|source| self.has(&source.topic) && is_read(source)).collect()
    }

    fn plan_existing(&self, name: &'r str, saved: &'r QueueBackup, present: &Queue) -> Option<QueuePlan<'r>> {
        let settings = &present.settings;
        // A queue keeps its state when its filter changes, so only another queue needs the same filter.
        let is_compatible = settings.order == saved.settings.order
            && (present.created_at == saved.created_at || settings.filter == saved.settings.filter);
        let mut sources = self.sources_for(saved, settings);
        sources.retain(|source| is_compatible && self.closed.contains(&source.topic.as_str()));

        for topic in saved.topics().filter(|topic| self.has(topic) && sources.iter().all(|it| it.topic != **topic)) {
            if settings.topics.iter().flatten().any(|read| read == topic) {
                self.output.note(&format!("queue {name} keeps its present state in topic {topic}"));
            } else {
                self.leave_out(&format!(
                    "the jobs of queue {name} in topic {topic}, because the present queue does not read it"
                ));
            }
        }
        if let Some(topic) = settings.dead_letter_topic.as_ref().filter(|topic| !topic.is_empty())
            && !sources.is_empty()
            && !self.closed.contains(&topic.as_str())
        {
            self.leave_out(&format!(
                "the dead letters of queue {name}, because {topic} stays as it is; discard those that are newer than \
                 the backup, because their jobs will be delivered again"
            ));
        }
        (!sources.is_empty()).then_some(QueuePlan { name, saved, sources, settings: None })
    }

    async fn plan_new(&self, name: &'r str, saved: &'r QueueBackup) -> Result<QueuePlan<'r>, Failure> {
        let group = self.retry.call(async || self.client.export_offsets(name).await).await;
        if unless(&[ErrorCode::GroupNotFound], group)?.is_some() {
            return Err(Failure::Local(format!(
                "the backup's queue {name} has the same name as a group: run `tidegate group delete` before restoring"
            )));
        }

        let (topics, missing): (Vec<_>, Vec<_>) = saved.topics().cloned().partition(|topic| self.has(topic));
        for topic in missing {
            self.leave_out(&format!("the topic {topic} of queue {name}; the queue is created without it"));
        }
        let mut settings = QueueSettings { topics: Some(topics), ..saved.settings.clone() };
        let sources = self.sources_for(saved, &settings);
        for source in saved.sources().filter(|it| it.dead_letters && !sources.contains(it)) {
            self.leave_out(&format!(
                "the dead letters of queue {name}, because they are in the topic {}",
                source.topic
            ));
        }

        self.warn_of_pushes(name, &settings);
        let has_dead_letters = settings.dead_letter_topic.as_ref().is_some_and(|topic| !topic.is_empty());
        let lacks_user = settings.runs_as.is_none() && self.backup.access == Some(AccessMode::Closed);
        let reason = if settings.push.is_some() && saved.credential_ended {
            Some("the credential that set up its pushes was no longer valid: check its endpoint".to_owned())
        } else if settings.push.is_some() {
            Some(format!(
                "a backup has no signing secret: import the old one with `tidegate queue alter {name} \
                 --signing-secret-file FILE` or give its endpoint a new one from `tidegate queue rotate-secret {name}`"
            ))
        } else if has_dead_letters && (lacks_user || saved.credential_ended) {
            Some("the backup has no valid user for its dead letters: check its runs_as".to_owned())
        } else {
            None
        };
        if let Some(reason) = reason {
            self.output.warning(&format!(
                "queue {name} stays paused, because {reason}, and run `tidegate queue resume {name}`"
            ));
            settings.paused = Some(true);
        }
        Ok(QueuePlan { name, saved, sources, settings: Some(settings) })
    }

    /// Says what to do before a restored push queue is resumed. Such a queue is always restored paused.
    fn warn_of_pushes(&self, name: &str, settings: &QueueSettings) {
        let Some(push) = &settings.push else { return };
        if let Some(user) = &settings.runs_as {
            self.leave_out(&format!(
                "the credential of queue {name}: it pushes with all permissions of {user}, even if its key was \
                 revoked, so check its endpoint"
            ));
        }
        if push.header_names.as_ref().is_some_and(|names| !names.is_empty()) {
            self.leave_out(&format!(
                "the push headers of queue {name}, because their values are secret; before you resume the queue, set \
                 them with `tidegate queue alter {name} {}`",
                push_flags(push)
            ));
        }
        if settings.paused == Some(true) {
            self.output.warning(&format!(
                "queue {name} was paused or disabled at the time of the backup; check its endpoint before you resume it"
            ));
        }
    }

    /// Checks that a queue which already exists in the cluster does not conflict with the restore.
    ///
    /// The queue must not have the same name as a consumer group in the backup. If the queue reads a restored topic and
    /// the backup lacks the queue's state for that topic, the queue must also be paused. If it were running, it would
    /// deliver all restored records, including those that had been acknowledged before the backup.
    fn check_present(&self, Queue { name, settings, .. }: &Queue, plan: Option<&QueuePlan<'_>>) -> Result<(), Failure> {
        if self.topics.iter().any(|topic| self.backup.topics[*topic].groups.contains_key(name)) {
            return Err(Failure::Local(format!(
                "the backup's group {name} has the same name as a queue: run `tidegate queue delete` before restoring"
            )));
        }

        let gets_state = |topic: &String| plan.is_some_and(|plan| plan.sources.iter().any(|it| it.topic == *topic));
        for topic in settings.topics.iter().flatten().filter(|it| self.closed.contains(&it.as_str()) && !gets_state(it))
        {
            let what = format!("the state of queue {name} in topic {topic}");
            if settings.paused != Some(true) {
                return Err(Failure::Local(format!(
                    "the backup lacks {what}, so the queue would deliver all restored records, even finished ones: \
                     run `tidegate queue pause {name}` first, and `tidegate queue seek` after the restore"
                )));
            }
            self.leave_out(&format!("{what}; run `tidegate queue seek` before you resume the queue"));
        }
        Ok(())
    }

    fn warn_of_missing_records(&self, QueuePlan { name, sources, .. }: &QueuePlan<'_>) {
        for SnapshotSource { topic, partition, first_unfinished_offset, .. } in sources {
            let start = self.backup.topics[topic].partitions.get(*partition as usize).map_or(0, |it| it.start_offset);
            if first_unfinished_offset.is_some_and(|first| first < start) {
                self.leave_out(&format!(
                    "the unfinished records of queue {name} before offset {start} of {topic}-{partition}"
                ));
            }
        }
    }

    /// Whether an existing queue appears to have been created by an interrupted restore and never used. Such a queue
    /// has the backed-up queue's settings but a different creation time. It is also paused, and has no acknowledged,
    /// cancelled, dead-lettered, lost or leased records.
    async fn is_unused(&self, queue: &Queue, saved: &QueueBackup) -> Result<bool, Failure> {
        // A restore sets no headers, and a setting that the backup lacks has got its default.
        let present = queue.settings.push.clone().unwrap_or_default();
        let push = saved.settings.push.clone().map(|push| Push {
            header_names: present.header_names,
            disable_after_ms: push.disable_after_ms.or(present.disable_after_ms),
            attempts_topic: push.attempts_topic.or(present.attempts_topic),
            ..push
        });
        let as_created = QueueSettings {
            push,
            topics: Some(saved.topics().filter(|topic| self.has(topic)).cloned().collect()),
            runs_as: queue.settings.runs_as.clone(),
            paused: Some(true),
            ..saved.settings.clone()
        };
        if queue.created_at == saved.created_at || queue.settings != as_created {
            return Ok(false);
        }

        // Describe the queue, because the queue list omits the status if the coordinator is slow.
        let status = self.retry.call(async || self.client.describe_queue(&queue.name).await).await?.status;
        let Some(status) = status else { return Ok(false) };

        // An import also finishes the dead-lettering that was in progress during the backup. That must not keep an
        // interrupted restore from continuing, so dead letters count only once one of the topics is available.
        let is_available = queue.settings.topics.iter().flatten().any(|it| !self.closed.contains(&it.as_str()));
        let has_dead_lettered = is_available && status.totals.dead + status.dead_lettering > 0;
        let counts = [status.totals.acknowledged, status.totals.cancelled, status.totals.lost, status.leased];
        Ok(counts == [0; 4] && !has_dead_lettered)
    }
}

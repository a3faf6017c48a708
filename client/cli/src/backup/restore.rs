//! Implements `backup restore`. Each step is idempotent, so running the command again resumes an interrupted restore.
//!
//! ```text
//!   check all ─> close the topics ─> accounts, configs ─> records ─> groups, queues ─> open the topics
//! ```

use std::collections::BTreeMap;
use std::path::Path;

use serde::Serialize;
use tidegate_client::backup::AccountExport;
use tidegate_client::{Client, ClusterDescription, NewTopic, TopicChange, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::progress::Progress;
use tidegate_transfer::terminal::output::{Field, Output, styled_table};
use tidegate_types::ErrorCode;
use tidegate_types::cluster_config;
use tidegate_types::topic_config::definition;

use super::accounts::{self, AccountOptions};
use super::folder::Folder;
use super::groups::OffsetRestore;
use super::manifest::{AccessMode, Backup, ignores_default, partition_name};
use super::queues::QueueRestore;
use super::retry::{RetryLimit, unless};
use super::selection::{brokers, matching};
use super::upload::{Target, Upload};
use super::{history, verify};
use crate::invocation::Invocation;

const DELETING_CONFIGS: [&str; 5] =
    ["cleanup.policy", "delete.retention.ms", "queue.hold.ms", "retention.bytes", "retention.ms"];
const NEVER_SAVED: &str =
    "a backup does not include group members, producer names, idempotency keys, audit events or node configs";

type ConfigChange = BTreeMap<String, Option<String>>;

/// What `backup restore` reports for one topic.
#[derive(Debug, Serialize)]
struct Restored {
    topic: String,
    /// The topic's name in the backup.
    from: String,
    partitions: usize,
    /// Whether this restore created the topic.
    created: bool,
    /// The number of records that this restore wrote to the topic.
    written_records: u64,
    written_bytes: u64,
    /// The number of groups whose offsets were restored.
    groups: usize,
    #[serde(skip)]
    found: TargetState,
}

/// How much of a backed-up topic already exists in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TargetState {
    Nothing,
    /// The topic is empty, or contains only some of the backup's records.
    Part,
    /// The topic that was backed up still exists in the cluster, but has lost records at the end of its log.
    ShortOriginal,
    /// The topic in the cluster needs no records from the backup, because the topic is either still intact or already
    /// fully restored.
    All,
}

struct Plan<'b> {
    target: Target<'b>,
    found: TargetState,
    /// Whether this restore has closed the topic to clients, and must reopen it at the end.
    is_closed: bool,
}

struct Run<'r> {
    client: &'r Client,
    retry: RetryLimit<'r>,
    output: &'r Output,
    folder: &'r Folder,
    backup: &'r Backup,
    /// The cluster that is being restored to; `None` if the caller has no permission to describe it.
    cluster: Option<ClusterDescription>,
    upload: Upload<'r>,
}

/// Restores the topics that match `patterns`, or all. With `new_name`, a single topic gets that name.
pub(super) async fn run(
    invocation: &Invocation,
    path: &Path,
    patterns: &[String],
    new_name: Option<&str>,
    options: &AccountOptions,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let output = &invocation.output;
    let folder = &Folder::existing(path)?;
    let backup = &verify::finished(folder, output)?;
    let names = matching(backup.topics.keys().map(String::as_str), patterns, "in the backup")?;
    if let (Some(new_name), true) = (new_name, names.len() != 1) {
        return Err(Failure::Usage(format!(
            "{} topics cannot all be restored as {new_name}: name one topic when you use --as",
            names.len()
        )));
    }
    let is_whole = patterns.is_empty() && new_name.is_none();

    let client = &invocation.client()?;
    let retry = RetryLimit::new(invocation);
    let known = invocation.watched(client.list_topics("")).await?;
    let cluster = unless(&[ErrorCode::Forbidden], retry.call(async || client.describe_cluster().await).await)?;
    let upload = Upload::new(client.clone(), retry, Progress::new(None, !output.is_quiet()));
    let mut run = Run { client, retry, output, folder, backup, cluster, upload };

    // Check everything before writing anything.
    run.check_access().await?;
    let export = run.chosen_accounts(options, is_whole)?;
    check_files(folder, backup, &names)?;
    let targets =
        names.iter().map(|from| Target { from, name: new_name.unwrap_or(from), backup: &backup.topics[from] });
    let mut plans = run.plan(targets, |name| known.iter().any(|known| known.name == name)).await?;

    let is_alone = is_whole && known.iter().all(|topic| topic.internal || names.contains(&topic.name));
    let topics = names.iter().map(String::as_str).filter(|name| new_name.is_none_or(|new| new == *name)).collect();
    let closed = plans.iter().filter(|plan| plan.found != TargetState::All).map(|plan| plan.target.name).collect();
    let queues = QueueRestore { client, retry, output, backup, topics, closed };
    let queue_plans = queues.plan().await?;
    let cluster_config = run.plan_cluster_config(is_alone).await?;
    run.name_missing(&plans);
    if is_dry_run {
        output.note("nothing was changed, because of --dry-run");
        return Ok(());
    }

    let restored = run.carry_out(&mut plans, export.as_ref(), &cluster_config, queues.carry_out(&queue_plans)).await;
    run.upload.progress.end();
    if restored.is_err() && plans.iter().any(|plan| plan.is_closed) {
        output.note("the restore is not complete, and its topics stay closed; the same command continues it");
    }
    let (restored, refusal) = restored?;
    show(&restored, output)?;
    refusal.map_or(Ok(()), Err)
}

/// Reads all files, so that a damaged backup is refused before anything is written.
fn check_files(folder: &Folder, backup: &Backup, names: &[String]) -> Result<(), Failure> {
    let mut findings = Vec::new();
    for (name, topic) in backup.topics.iter().filter(|(name, _)| names.contains(name)) {
        for (partition, found) in topic.partitions.iter().enumerate() {
            findings.extend(verify::damage(folder, &partition_name(name, partition), found));
        }
    }
    verify::refuse(folder, findings.iter())
}

fn show(restored: &[Restored], output: &Output) -> Result<(), Failure> {
    let head = ["TOPIC", "PARTITIONS", "RECORDS", "BYTES", "GROUPS", ""];
    let row = |one: &Restored| {
        let state = match one.found {
            TargetState::Nothing => "restored",
            TargetState::Part | TargetState::ShortOriginal => "completed",
            TargetState::All => "was there",
        };
        let numbers = [one.written_records, one.written_bytes, one.groups as u64].map(Field::count);
        let columns = [one.topic.as_str().into(), Field::number(one.partitions)].into_iter().chain(numbers);
        columns.chain([state.into()]).collect()
    };
    output.list(restored, |topic| topic.topic.clone(), |style| styled_table(style, &head, restored.iter().map(row)))
}

impl Run<'_> {
    fn is_cluster(&self, cluster_id: &str) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.cluster_id == cluster_id)
    }

    fn leave_out(&self, what: &str) {
        self.output.warning(&format!("not restored: {what}"));
    }

    /// Rejects the restore if the backed-up cluster required credentials and the target node does not, because anyone
    /// could then read the records.
    async fn check_access(&self) -> Result<(), Failure> {
        let is_protected = match self.backup.access {
            Some(AccessMode::Closed) => true,
            Some(AccessMode::OpenWithAccounts) => !self.is_cluster(&self.backup.cluster_id),
            Some(AccessMode::Open) | None => false,
        };
        if is_protected && accounts::is_open(self.client, self.retry).await? {
            let reason = "the backup is of a cluster with accounts, and this node needs no credentials";
            return Err(Failure::Local(format!(
                "{reason}: start all nodes with auth.required=true, and pass their first API key to the restore with \
                 --token"
            )));
        }
        Ok(())
    }

    /// Returns the decrypted accounts (users, keys, ACLs and quotas) to restore. Returns `None` if the backup has no
    /// accounts, or if the restore runs without `--key-file` and is allowed to skip them. Also returns `None` if the
    /// accounts were backed up from the target cluster itself, because they may include keys that it has since revoked.
    fn chosen_accounts(&self, options: &AccountOptions, is_whole: bool) -> Result<Option<AccountExport>, Failure> {
        let export = options.key()?.map(|key| accounts::open(self.folder, self.backup, &key)).transpose()?;
        let had_accounts = self.backup.access.is_some_and(|access| access != AccessMode::Open);
        let origin = self.backup.accounts.as_ref().map_or(&self.backup.cluster_id, |file| &file.cluster_id);

        let reason = match export {
            _ if !had_accounts && export.is_none() => return Ok(None),
            // The backup may have keys that were revoked since.
            _ if self.is_cluster(origin) => "this cluster has newer ones",
            Some(export) => return Ok(Some(export)),
            None if self.backup.accounts.is_none() => "the backup was made without --key-file",
            None if options.without_accounts || !is_whole => "no --key-file is given",
            None => {
                return Err(Failure::Usage(
                    "the backup has accounts: pass their key with --key-file, or use --without-accounts".to_owned(),
                ));
            }
        };
        self.leave_out(&format!("the accounts, because {reason}"));
        Ok(None)
    }

    async fn plan<'b>(
        &mut self,
        targets: impl Iterator<Item = Target<'b>>,
        exists: impl Fn(&str) -> bool,
    ) -> Result<Vec<Plan<'b>>, Failure> {
        let mut plans: Vec<_> =
            targets.map(|target| Plan { target, found: TargetState::Nothing, is_closed: false }).collect();
        let mut present = Vec::new();
        for plan in plans.iter_mut().filter(|plan| exists(plan.target.name)) {
            present.push((self.describe(plan.target.name).await?, plan));
        }

        let was_interrupted = present.iter().any(|(topic, _)| topic.restoring);
        for (topic, plan) in present {
            plan.found = self.compare(plan.target, &topic, was_interrupted).await?;
            if plan.found != TargetState::All {
                self.warn_of_settings(plan.target, Some(&topic));
            }
        }
        for plan in plans.iter().filter(|plan| plan.found == TargetState::Nothing) {
            self.warn_of_settings(plan.target, None);
        }
        Ok(plans)
    }

    async fn describe(&self, name: &str) -> Result<TopicDescription, Failure> {
        self.retry.call(async || self.client.describe_topic(name).await).await
    }

    async fn compare(
        &mut self,
        target: Target<'_>,
        topic: &TopicDescription,
        was_interrupted: bool,
    ) -> Result<TargetState, Failure> {
        if topic.restoring {
            return self.upload.check(self.folder, target, topic).await.map(|_| TargetState::Part);
        }

        let present = history::read(self.client, self.retry, target.name).await?;
        let saved = history::of(target.backup);
        let is_original =
            history::log_id(&present, &topic.topic_id) == history::log_id(&saved, &target.backup.topic_id);
        let is_restored = present.logs.get(1) == saved.logs.first();
        // The interrupted run has opened this topic, so it may have new records.
        if is_restored && was_interrupted {
            return Ok(TargetState::All);
        }

        let is_complete = self.upload.check(self.folder, target, topic).await?;
        Ok(match (is_complete, is_original) {
            (true, _) if is_original || is_restored => TargetState::All,
            (_, true) => TargetState::ShortOriginal,
            (_, false) => TargetState::Part,
        })
    }

    async fn carry_out(
        &mut self,
        plans: &mut [Plan<'_>],
        export: Option<&AccountExport>,
        cluster_config: &ConfigChange,
        restore_queues: impl Future<Output = Result<Option<Failure>, Failure>>,
    ) -> Result<(Vec<Restored>, Option<Failure>), Failure> {
        let Self { client, retry, output, .. } = *self;
        for plan in plans.iter_mut().filter(|plan| plan.found != TargetState::All) {
            self.close(plan).await?;
            plan.is_closed = true;
        }
        if let Some((export, file)) = export.zip(self.backup.accounts.as_ref())
            && accounts::restore(client, retry, export, output).await?
        {
            output.note(&format!(
                "the accounts of {} are restored; revoke again what was revoked after that",
                file.saved_at
            ));
        }
        if !cluster_config.is_empty() {
            retry.call(async || client.alter_cluster_config(cluster_config).await).await?;
        }

        let mut restored = Vec::with_capacity(plans.len());
        for plan in &*plans {
            restored.push(self.fill(plan).await?);
        }
        let refusal = restore_queues.await?;
        for plan in plans.iter().filter(|plan| plan.is_closed) {
            let history = history::of(plan.target.backup);
            retry.call(async || client.finish_restore(plan.target.name, &history).await).await?;
        }
        Ok((restored, refusal))
    }

    /// Creates a topic if it is missing, and blocks client access to it until the restore finishes.
    async fn close(&self, plan: &Plan<'_>) -> Result<(), Failure> {
        let Self { client, retry, .. } = *self;
        let Target { name, backup, .. } = plan.target;
        let replicas_max = self.cluster.as_ref().map_or(u16::MAX, brokers);
        let new = NewTopic {
            partitions: u32::try_from(backup.partitions.len()).ok(),
            replication_factor: backup.replication_factor.map(|replicas| replicas.min(replicas_max)),
            config: backup.config.clone(),
        };

        retry.call(async || client.begin_restore(name, &backup.topic_id, &new).await).await?;

        let topic = self.describe(name).await?;
        if topic.topic_id != backup.topic_id {
            self.output.note(&format!("topic {name} has a new id, because another topic uses its original id"));
        }

        // Configs that are absent from the backup had their built-in defaults. Inheriting this cluster's values instead
        // could delete the topic's records.
        let inherited =
            topic.config.iter().filter(|(key, own)| own.source == "cluster" && !backup.config.contains_key(*key));
        let deleting =
            inherited.filter(|(key, _)| DELETING_CONFIGS.contains(&key.as_str()) && !ignores_default(&topic, key));
        let config = deleting.map(|(key, _)| (key.clone(), definition(key).map(|it| it.default.to_owned())));
        let change = TopicChange { partitions: None, config: config.collect() };
        if !change.config.is_empty() {
            retry.call(async || client.alter_topic(name, &change).await).await?;
        }
        Ok(())
    }

    /// Warns about saved settings that will not be restored. `present` is the existing topic with the same name.
    fn warn_of_settings(&self, Target { name, backup, .. }: Target<'_>, present: Option<&TopicDescription>) {
        if let Some(saved) = backup.replication_factor {
            let possible = self.cluster.as_ref().map_or(saved, brokers).min(saved);
            let actual = present.map_or(possible, |topic| topic.replication_factor);
            if actual != saved {
                self.leave_out(&format!("the replication factor {saved} of topic {name}, which has {actual}"));
            }
        }

        for (key, value) in &backup.config {
            if present.is_some_and(|topic| topic.config.get(key).is_none_or(|own| own.value != *value)) {
                self.leave_out(&format!("{key}={value} of topic {name}, because the topic existed with another value"));
            }
        }
    }

    /// Returns the backup's cluster configs to apply to the target cluster. Configs that the target has already set are
    /// left unchanged.
    ///
    /// Configs are applied only to a new cluster that has no other topics (`is_alone`), because a config such as
    /// retention could delete those topics' records.
    async fn plan_cluster_config(&self, is_alone: bool) -> Result<ConfigChange, Failure> {
        let Self { client, retry, backup, .. } = *self;
        if backup.cluster_config.is_empty() {
            return Ok(ConfigChange::new());
        }
        let present = unless(&[ErrorCode::Forbidden], retry.call(async || client.cluster_config().await).await)?
            .unwrap_or_default();
        let is_new = is_alone && !self.is_cluster(&backup.cluster_id);

        let mut change = BTreeMap::new();
        for (key, value) in &backup.cluster_config {
            // A config without an effect is listed only if it is set.
            let is_unlisted = !present.is_empty() && cluster_config::definition(key).is_some();
            let is_unset = present.get(key).map_or(is_unlisted, |own| own.source == "default");
            match present.get(key) {
                _ if is_new && is_unset => _ = change.insert(key.clone(), Some(value.clone())),
                Some(own) if own.value == *value => {}
                _ => self.leave_out(&format!("{key}={value} of the cluster; `tidegate cluster config` can set it")),
            }
        }
        Ok(change)
    }

    /// Restores a topic's records. Then restores the groups' committed offsets in it, unless the topic is restored
    /// under a new name.
    async fn fill(&mut self, plan: &Plan<'_>) -> Result<Restored, Failure> {
        let Self { client, retry, output, .. } = *self;
        let Target { from, name, backup } = plan.target;
        let records_before = self.upload.records;
        let bytes_before = self.upload.bytes;
        if plan.found != TargetState::All {
            self.upload.topic(self.folder, plan.target).await?;
        }

        let keeps_present = matches!(plan.found, TargetState::All | TargetState::ShortOriginal);
        let offsets = OffsetRestore { client, retry, output, topic: name, backup, keeps_present };
        let groups = if from == name { offsets.run().await? } else { 0 };

        Ok(Restored {
            topic: name.to_owned(),
            from: from.to_owned(),
            partitions: backup.partitions.len(),
            created: plan.found == TargetState::Nothing,
            written_records: self.upload.records - records_before,
            written_bytes: self.upload.bytes - bytes_before,
            groups,
            found: plan.found,
        })
    }

    fn name_missing(&self, plans: &[Plan<'_>]) {
        self.backup.left_out.iter().for_each(|what| self.leave_out(what));

        for Target { from, name, backup } in plans.iter().map(|plan| plan.target) {
            if from != name && !backup.groups.is_empty() {
                let groups = Vec::from_iter(backup.groups.keys().map(String::as_str)).join(", ");
                self.leave_out(&format!(
                    "the offsets of these groups, because they read {from} and not {name}: {groups}"
                ));
            }
            for removed in history::of(backup).removed {
                let partition = partition_name(name, removed.partition as usize);
                removed.holes.iter().for_each(|hole| self.leave_out(&history::describe(&partition, *hole)));
            }
        }
        self.output.note(NEVER_SAVED);
    }
}

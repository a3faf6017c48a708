//! Implements `backup create`. A run saves the positions of groups and queues, then notes the end offset of each
//! partition, and then copies the records below those offsets.
//!
//! This order ensures that no group's offset is beyond the end of the backup. It also ensures that if a group has
//! committed past a record, the backup contains the output that the group wrote to other topics when it processed that
//! record.
//!
//! A copy ends at the last stable offset. Offsets committed in a transaction can become visible before the
//! transaction's records do, if a marker is still pending or an older transaction is open. However, the records are
//! always acknowledged before the commit. The run therefore notes each partition's high watermark after reading the
//! group offsets, and waits until the last stable offset has reached that high watermark.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use tidegate_client::backup::{HistoryPartition, TopicHistory};
use tidegate_client::{Client, PartitionDescription, TopicDescription, TopicSummary};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::progress::Progress;
use tidegate_transfer::terminal::output::{Field, Output, styled_table};
use tidegate_types::time::SystemClock;
use tidegate_types::{Clock, ErrorCode};
use tokio::time::{Instant, sleep};

use super::accounts::{self, AccountOptions};
use super::download::{Download, offsets};
use super::folder::Folder;
use super::manifest::{AccessMode, Backup, GroupOffsets, PartitionBackup, TopicBackup, partition_name};
use super::retry::{RetryLimit, unless};
use super::seal::Key;
use super::selection::{brokers, matching};
use super::{groups, history, queues};
use crate::invocation::Invocation;

/// How often to poll a topic that has an open transaction or unknown offsets.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What `backup create` reports for one topic.
#[derive(Debug, Serialize)]
struct TopicResult {
    topic: String,
    partitions: usize,
    /// The number of records that this run of `backup create` added to the backup.
    new_records: u64,
    new_bytes: u64,
    /// The total number of the topic's records in the backup, including records that earlier runs copied.
    records: u64,
    bytes: u64,
    /// The number of consumer groups with committed offsets in the topic.
    groups: usize,
}

/// A topic to back up, as the node described it when the backup run started.
struct Source {
    description: TopicDescription,
    log_id: String,
}

struct Run<'r> {
    client: &'r Client,
    retry: RetryLimit<'r>,
    output: &'r Output,
    download: Download<'r>,
    /// The committed offsets of consumer groups, by topic; `None` if they could not be read from the cluster.
    groups: Option<BTreeMap<String, GroupOffsets>>,
    /// The settings and state of the queues to back up; `None` if they could not be read from the cluster.
    queues: Option<queues::Queues>,
    default_replicas: u16,
    /// The errors that left something out of the backup, but did not stop the backup run.
    failures: Vec<Failure>,
}

/// Backs up the topics that match `patterns`, or all, into the folder `path`.
pub(super) async fn run(
    invocation: &Invocation,
    path: &Path,
    patterns: &[String],
    options: &AccountOptions,
) -> Result<(), Failure> {
    let key = options.key()?;
    let client = &invocation.client()?;
    let output = &invocation.output;
    let retry = RetryLimit::new(invocation);
    let cluster = invocation.watched(client.describe_cluster()).await?;

    let started_at = now();
    let groups = groups::read(client, retry).await;
    let queues = queues::read(client, retry).await;
    let topics = retry.call(async || client.list_topics("").await).await?;
    let names = matching(
        topics.iter().filter(|topic| !topic.internal).map(|topic| topic.name.as_str()),
        patterns,
        "of the node",
    )?;

    let folder = Folder::for_writing(path)?;
    let mut download = Download::new(client.clone(), &folder, retry, Progress::new(None, !output.is_quiet()))?;
    download.backup.started_at = started_at;
    download.backup.finished_at = None;
    download.backup.left_out.clear();

    let mut run = Run {
        client,
        retry,
        output,
        download,
        groups: None,
        queues: None,
        default_replicas: brokers(&cluster).min(3),
        failures: Vec::new(),
    };
    run.set_groups(groups);
    run.queues = queues.map_err(|failure| run.fail("the latest state of queues", failure)).ok();
    let sources = run.sources(&names).await?;
    check_cluster(&run.download.backup, &cluster.cluster_id, &sources, path)?;
    run.download.backup.cluster_id.clone_from(&cluster.cluster_id);
    run.download.save()?;
    run.cluster().await?;
    run.accounts(&folder, key.as_ref(), options).await?;

    let copied = run.topics(&sources).await;
    run.download.progress.end();
    // Save the progress so that the next run can resume. If saving fails too, report the original failure.
    let copied = copied.inspect_err(|_| drop(run.download.save()))?;
    run.save_queues(&topics, &copied);
    run.download.backup.finished_at = Some(now());
    folder.finish(&run.download.backup)?;

    if names.is_empty() {
        output.note("there are no topics");
    }
    for name in run.download.backup.topics.keys().filter(|name| topics.iter().all(|topic| topic.name != **name)) {
        output.note(&format!("topic {name} no longer exists on the node; its records stay in the backup"));
    }
    show(&copied, output)?;

    let last = run.failures.pop();
    run.failures.iter().for_each(|failure| output.failure(failure));
    last.map_or(Ok(()), Err)
}

/// Fails if the backup directory holds a backup of a different cluster. This protects the backup of a lost cluster: a
/// scheduled backup of the empty replacement cluster would overwrite the saved accounts and configs.
fn check_cluster(backup: &Backup, cluster_id: &str, sources: &[Source], path: &Path) -> Result<(), Failure> {
    let is_other = !backup.cluster_id.is_empty() && backup.cluster_id != cluster_id;
    let may_be_restored = sources.iter().any(|source| backup.topics.contains_key(&source.description.name));
    if is_other && (backup.accounts.is_some() || !may_be_restored) {
        return Err(Failure::Local(format!(
            "{} contains the backup of another cluster: back this cluster up to another folder",
            path.display()
        )));
    }
    Ok(())
}

fn now() -> String {
    jiff::Timestamp::from_millisecond(SystemClock::new().wall().millis()).unwrap_or_default().to_string()
}

fn show(copied: &[TopicResult], output: &Output) -> Result<(), Failure> {
    let head = ["TOPIC", "PARTITIONS", "NEW RECORDS", "NEW BYTES", "RECORDS", "BYTES", "GROUPS"];
    let row = |topic: &TopicResult| {
        let numbers =
            [topic.new_records, topic.new_bytes, topic.records, topic.bytes, topic.groups as u64].map(Field::count);
        [topic.topic.as_str().into(), Field::number(topic.partitions)].into_iter().chain(numbers).collect()
    };
    output.list(copied, |topic| topic.topic.clone(), |style| styled_table(style, &head, copied.iter().map(row)))
}

impl Run<'_> {
    /// Keeps the consumer groups' committed offsets for the backup, and reports any that could not be saved.
    fn set_groups(&mut self, groups: Result<groups::Groups, Failure>) {
        match groups {
            Ok(groups) => {
                if !groups.without_offsets.is_empty() {
                    self.leave_out(format!(
                        "the groups without offsets: {}",
                        Vec::from_iter(groups.without_offsets).join(", ")
                    ));
                }
                self.groups = Some(groups.by_topic);
            }
            Err(failure) => self.fail("the latest offsets of groups", failure),
        }
    }

    /// Saves a queue's state if this backup run has `copied` the queue's topics. For other queues, the backup keeps the
    /// state from an earlier run, because that state matches the records in the backup.
    fn save_queues(&mut self, existing: &[TopicSummary], copied: &[TopicResult]) {
        let Some(queues) = self.queues.take() else { return };
        let exists = |name: &String| existing.iter().any(|topic| topic.name == *name);
        let is_copied = |name: &String| copied.iter().any(|it| it.topic == *name);
        self.download.backup.queues.retain(|name, _| queues.contains_key(name));

        for (name, queue) in queues {
            let Some(mut queue) = queue else {
                self.leave_out(format!(
                    "the latest state of queue {name}, because the caller may not read it or its topics"
                ));
                continue;
            };
            queue.keep_deleted_topics(self.download.backup.queues.get(&name), exists);
            if !queue.topics().any(is_copied) {
                continue;
            }
            let mut needed = queue.topics().chain(&queue.settings.dead_letter_topic).filter(|topic| exists(topic));
            let reason = match needed.find(|topic| !is_copied(topic)) {
                Some(topic) => format!("the topic {topic} was not copied"),
                None if queue.lacks_url() => "the caller lacks describe_configs on it".to_owned(),
                None => {
                    drop(needed);
                    self.download.backup.queues.insert(name, queue);
                    continue;
                }
            };
            self.leave_out(format!("the latest state of queue {name}, because {reason}"));
        }
    }

    /// Warns that `what` is missing from the backup, and records the warning so that a restore can repeat it.
    fn leave_out(&mut self, what: String) {
        self.output.warning(&format!("not in the backup: {what}"));
        self.download.backup.left_out.push(what);
    }

    fn fail(&mut self, what: &str, failure: Failure) {
        self.leave_out(format!(
            "{what}, which the backup run of {} has failed to save",
            self.download.backup.started_at
        ));
        self.failures.push(failure);
    }

    /// Determines the end offsets up to which each topic is copied. A topic that cannot be backed up does not stop the
    /// others.
    async fn sources(&mut self, names: &[String]) -> Result<Vec<Source>, Failure> {
        let mut descriptions = Vec::with_capacity(names.len());
        for name in names {
            descriptions.push(self.retry.call(async || self.client.describe_topic(name).await).await?);
        }
        self.await_offsets(&mut descriptions).await?;

        let has_queues = self.queues.as_ref().is_some_and(|queues| !queues.is_empty());
        if (has_queues || self.groups.as_ref().is_some_and(|groups| !groups.is_empty()))
            && let Err(failure) = self.await_transactions(&mut descriptions).await
        {
            // Keep the offsets that the previous run saved.
            self.groups = None;
            self.queues = None;
            let and_queues = if has_queues { " and queues" } else { "" };
            self.fail(&format!("the latest offsets of groups{and_queues}"), failure);
        }

        let mut sources = Vec::with_capacity(names.len());
        for description in descriptions {
            // Do not fail the backup, because any user who may create a topic can leave a restore unfinished.
            if description.restoring {
                self.leave_out(format!("topic {}, whose restore has not finished", description.name));
                continue;
            }
            match self.check(&description).await {
                Ok(log_id) => sources.push(Source { description, log_id }),
                Err(failure @ (Failure::Local(_) | Failure::TooLate(_))) => {
                    self.fail(&format!("the latest records of topic {}", description.name), failure);
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(sources)
    }

    /// Refreshes the descriptions that lack a partition's offsets, as they do during an election. All topics share one
    /// timeout, and a topic whose offsets are still unknown after it is not copied.
    async fn await_offsets(&self, topics: &mut [TopicDescription]) -> Result<(), Failure> {
        let lacks_offsets = |topic: &TopicDescription| {
            !topic.restoring && topic.partitions.iter().any(|partition| offsets(topic, partition).is_err())
        };
        for topic in topics.iter().filter(|topic| lacks_offsets(topic)) {
            self.output.note(&format!("waiting for the end offsets of topic {}", topic.name));
        }

        let begun = Instant::now();
        while topics.iter().any(lacks_offsets) && begun.elapsed() < self.retry.timeout {
            sleep(POLL_INTERVAL).await;
            for topic in topics.iter_mut().filter(|topic| lacks_offsets(topic)) {
                *topic = self.retry.call(async || self.client.describe_topic(&topic.name).await).await?;
            }
        }
        Ok(())
    }

    /// Waits until the transactions that are open in `topics` have finished. It refreshes the descriptions until each
    /// partition's last stable offset reaches the high watermark that the partition had at the start.
    async fn await_transactions(&self, topics: &mut [TopicDescription]) -> Result<(), Failure> {
        let begun = Instant::now();
        // A topic with an unknown end is not copied.
        for topic in topics.iter_mut().filter(|topic| topic.partitions.iter().all(|it| it.latest_offset.is_some())) {
            let first = topic.clone();
            let Some(held) = held_partition(&first, topic) else { continue };
            self.output.note(&format!("waiting for an open transaction in {held}"));

            loop {
                *topic = self.retry.call(async || self.client.describe_topic(&first.name).await).await?;
                let Some(held) = held_partition(&first, topic) else { break };
                if begun.elapsed() >= self.retry.timeout {
                    return Err(Failure::TooLate(format!(
                        "a transaction is still open in {held}, so the offsets of groups could be ahead of their \
                         results: give a longer --timeout, or find it with `tidegate transaction list`"
                    )));
                }
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Checks that the topic can be added to this backup, and returns the id of the topic's log.
    async fn check(&mut self, topic: &TopicDescription) -> Result<String, Failure> {
        if self.download.backup.topics.get(&topic.name).is_some_and(|saved| !history::has_room(saved)) {
            return Err(Failure::Local(format!(
                "the backup of topic {} has too many gaps of missed records: back up to another folder",
                topic.name
            )));
        }
        topic.partitions.iter().try_for_each(|partition| offsets(topic, partition).map(drop))?;

        let history = history::read(self.client, self.retry, &topic.name).await?;
        let log_id = history::log_id(&history, &topic.topic_id);
        self.download.check(topic, log_id).await?;
        Ok(log_id.to_owned())
    }

    /// Saves the cluster's configs, and whether the cluster requires credentials.
    async fn cluster(&mut self) -> Result<(), Failure> {
        let Self { client, retry, .. } = *self;
        match unless(&[ErrorCode::Forbidden], retry.call(async || client.cluster_config().await).await)? {
            Some(config) => {
                let set = config.into_iter().filter(|(_, entry)| entry.source != "default");
                self.download.backup.cluster_config = set.map(|(name, entry)| (name, entry.value)).collect();
            }
            None => {
                self.leave_out("the configs of the cluster, because the caller lacks describe_configs on it".to_owned())
            }
        }

        let access = if !accounts::is_open(client, retry).await? {
            AccessMode::Closed
        } else if retry.call(async || client.list_users().await).await?.is_empty() {
            AccessMode::Open
        } else {
            AccessMode::OpenWithAccounts
        };
        if access == AccessMode::Closed && !groups::sees_all(client).await {
            self.leave_out("the groups and queues that the caller may not describe".to_owned());
        }
        // Never change the mode back to `Open`: earlier runs may have saved records that accounts protected.
        if access != AccessMode::Open || self.download.backup.access.is_none() {
            self.download.backup.access = Some(access);
        }
        Ok(())
    }

    async fn accounts(&mut self, folder: &Folder, key: Option<&Key>, options: &AccountOptions) -> Result<(), Failure> {
        let backup = &mut self.download.backup;
        if let Some(key) = key {
            match self.retry.call(async || self.client.export_accounts().await).await {
                Ok(export) => backup.accounts = Some(accounts::save(&export, key, folder, backup)?),
                Err(failure) => self.fail("the latest accounts", failure),
            }
        } else if backup.access != Some(AccessMode::Open) && !options.without_accounts {
            self.output
                .warning("not in the backup: the current accounts; use --key-file to save them, or --without-accounts");
        }
        Ok(())
    }

    async fn topics(&mut self, sources: &[Source]) -> Result<Vec<TopicResult>, Failure> {
        let mut copied = Vec::with_capacity(sources.len());
        for source in sources {
            copied.extend(self.topic(source).await?);
        }
        Ok(copied)
    }

    async fn topic(&mut self, source: &Source) -> Result<Option<TopicResult>, Failure> {
        let topic = &source.description;
        let name = &topic.name;
        let before = self.download.backup.topics.get(name).cloned();
        let added = self.download.topic(topic).await?;

        let history = history::read(self.client, self.retry, name).await?;
        if !source.is_start_of(&history) {
            let topics = &mut self.download.backup.topics;
            topics.remove(name);
            topics.extend(before.map(|before| (name.clone(), before)));
            let failure = Failure::Local(format!(
                "topic {name} has lost records or was replaced during the backup: run the backup again"
            ));
            self.fail(&format!("the latest records of topic {name}"), failure);
            return Ok(None);
        }

        let saved = self.download.backup.topics.entry(name.clone()).or_default();
        saved.history = history;
        saved.replication_factor = Some(topic.replication_factor).filter(|replicas| *replicas != self.default_replicas);
        if let Some(groups) = &mut self.groups {
            saved.groups = groups.remove(name).unwrap_or_default();
        }
        warn_of_holes(name, saved, &before.unwrap_or_default(), self.output);

        Ok(Some(TopicResult {
            topic: name.clone(),
            partitions: saved.partitions.len(),
            new_records: added.records,
            new_bytes: added.bytes,
            records: saved.partitions.iter().map(PartitionBackup::records).sum(),
            bytes: saved.partitions.iter().map(PartitionBackup::bytes).sum(),
            groups: saved.groups.len(),
        }))
    }
}

impl Source {
    /// Whether the topic still has the records that it had when the backup run started. Returns `false` if its current
    /// `history` shows that the topic was recreated, or that a leader change truncated those records.
    fn is_start_of(&self, history: &TopicHistory) -> bool {
        let is_kept = |(then, now): (&PartitionDescription, &HistoryPartition)| {
            now.epochs
                .iter()
                .all(|ended| ended.leader_epoch < then.leader_epoch || Some(ended.end_offset) >= then.readable_end())
        };
        history.logs.first().is_none_or(|log| {
            log.log_id == self.log_id && self.description.partitions.iter().zip(&log.partitions).all(is_kept)
        })
    }
}

/// Returns the name of a partition that an open transaction still blocks: its current last stable offset (`now`) is
/// below its earlier high watermark (`then`).
fn held_partition(then: &TopicDescription, now: &TopicDescription) -> Option<String> {
    let mut partitions = then.partitions.iter().zip(&now.partitions);
    let held = partitions.position(|(then, now)| now.readable_end() < then.latest_offset)?;
    Some(format!("partition {held} of topic {}", then.name))
}

/// Warns about records that were deleted since the previous run, before they could be copied.
fn warn_of_holes(name: &str, now: &TopicBackup, before: &TopicBackup, output: &Output) {
    for (index, copy) in now.partitions.iter().enumerate().filter(|_| !now.is_compacted()) {
        let known_end = before.partitions.get(index).map_or(0, |before| before.end_offset);
        for hole in history::between_files(copy).filter(|hole| hole.to_offset > known_end) {
            output.warning(&format!("not in the backup: {}", history::describe(&partition_name(name, index), hole)));
        }
    }
}

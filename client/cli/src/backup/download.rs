//! Copies records into a backup while producers and consumers keep running. Each partition is copied up to the end
//! offset that it had when the run started.
//!
//! A run resumes where the previous run stopped, even if that run was interrupted. Compacted topics are copied in full
//! every time, because a tombstone may have been written and removed between two runs. An incremental copy would miss
//! the tombstone, and a restore would bring the deleted key back.
//!
//! A backup contains no transactions: committed batches are stored as ordinary batches, and markers are dropped. An
//! offset gap between two files is taken to mean that records were missed. To avoid a false gap, markers and aborted
//! records at either end of a file are replaced with empty batches.

use std::collections::BTreeMap;
use std::ops::Range;

use tidegate_client::{Client, Error, Fetch, OffsetQuery, PartitionDescription, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::progress::Progress;
use tidegate_types::batch::COPIED_OFFSETS_MAX;
use tidegate_types::{ErrorCode, Offset, StoredBatch};

use super::folder::{Folder, Writer};
use super::history;
use super::manifest::{Backup, PartitionBackup, TopicBackup, ignores_default, keeps_history, partition_name};
use super::retry::RetryLimit;

/// The size at which a backup file is closed and the next is started. After an interrupted backup, at most this many
/// bytes are downloaded again.
const FILE_BYTES: u64 = 256 << 20;
/// Bytes requested in one fetch.
const FETCH_BYTES: u64 = 8 << 20;
/// The threshold at which the backup of a compacted partition has caught up with the producers. The backup keeps
/// copying newly arrived records until one round of copying covers at most this many offsets.
const CAUGHT_UP_RECORDS: u64 = 1_000;

/// How much of one topic this backup run has downloaded.
#[derive(Debug, Default)]
pub(super) struct DownloadTotals {
    pub(super) records: u64,
    pub(super) bytes: u64,
}

pub(super) struct Download<'r> {
    client: Client,
    folder: &'r Folder,
    retry: RetryLimit<'r>,
    pub(super) progress: Progress,
    /// The manifest of the last finished backup run. The files that it lists are kept until the current run finishes.
    finished: Backup,
    /// The manifest of the current backup run, which lists what has been copied so far.
    pub(super) backup: Backup,
    /// Bytes in files that are not yet listed in the progress manifest on disk.
    unsaved_bytes: u64,
    records: u64,
}

/// The partition that is being copied into the backup.
#[derive(Clone, Copy)]
struct SourcePartition<'t> {
    topic: &'t str,
    partition: usize,
    /// Whether the partition is copied in full instead of incrementally. Its old backup files are kept until the new
    /// copy is complete.
    is_full_copy: bool,
}

/// Whether a topic must be copied in full instead of incrementally, because compaction is enabled for the topic, or was
/// enabled at the previous backup run. A topic with `key.index=history` or `streams` counts as compacted.
fn is_full_copy(topic: &TopicDescription, before: Option<&TopicBackup>) -> bool {
    topic.config.get("cleanup.policy").is_some_and(|policy| policy.value.contains("compact"))
        || keeps_history(topic.key_index())
        || before.is_some_and(TopicBackup::is_compacted)
}

/// Returns a partition's log start offset and last stable offset.
pub(super) fn offsets(topic: &TopicDescription, partition: &PartitionDescription) -> Result<(u64, u64), Failure> {
    let reason = if partition.earliest_offset.is_some() {
        "too few replicas to know its end"
    } else {
        "no leader that responds"
    };
    let unknown = || {
        Failure::TooLate(format!(
            "partition {} of topic {} has {reason}: try again later",
            partition.partition, topic.name
        ))
    };
    partition.earliest_offset.zip(partition.readable_end()).ok_or_else(unknown)
}

impl<'r> Download<'r> {
    /// Prepares a download that resumes from the folder's previous run.
    pub(super) fn new(
        client: Client,
        folder: &'r Folder,
        retry: RetryLimit<'r>,
        progress: Progress,
    ) -> Result<Self, Failure> {
        let finished = folder.finished()?.unwrap_or_default();
        let backup = folder.progress()?.unwrap_or_else(|| finished.clone());
        Ok(Self { client, folder, retry, progress, finished, backup, unsaved_bytes: 0, records: 0 })
    }

    /// Rejects a topic whose log is not a continuation of the log in the backup.
    pub(super) async fn check(&mut self, topic: &TopicDescription, log_id: &str) -> Result<(), Failure> {
        let known = self.backup.topics.get(&topic.name).cloned();
        for (index, partition) in topic.partitions.iter().enumerate() {
            let (_, latest) = offsets(topic, partition)?;
            let Some(known) = &known else { continue };
            let Some(before) = known.partitions.get(index) else { continue };
            let is_same = history::log_id(&known.history, &known.topic_id) == log_id;
            let goes_on = latest >= before.end_offset
                && (is_same && is_full_copy(topic, Some(known))
                    || self.has_last_of(&topic.name, partition.partition, before).await?.unwrap_or(is_same));
            if !goes_on {
                return Err(Failure::Local(format!(
                    "topic {} does not match its backup in {}: partition {index} does not continue from offset {}. \
                     Back it up into another folder",
                    topic.name,
                    self.folder.path().display(),
                    before.end_offset
                )));
            }
        }
        if known.is_some_and(|known| known.partitions.len() > topic.partitions.len()) {
            let path = self.folder.path().display();
            return Err(Failure::Local(format!(
                "topic {} has fewer partitions than in {path}: back it up to another directory",
                topic.name
            )));
        }
        Ok(())
    }

    /// Whether the partition still contains the backup's last batch. This is false if the partition lost records in a
    /// crash and reused their offsets. Returns `None` if the batch is now below the log start offset, and so cannot be
    /// compared.
    async fn has_last_of(
        &mut self,
        topic: &str,
        partition: u32,
        before: &PartitionBackup,
    ) -> Result<Option<bool>, Failure> {
        let Some(file) = before.files.last() else { return Ok(Some(true)) };
        let last = self.last_records(topic, partition, before)?;
        let records_end = last.as_ref().map_or(file.base_offset, |last| last.header.last_offset().next().get());

        let compared = async {
            if records_end < file.end_offset {
                let fetch = Fetch { max_records: Some(1), ..Fetch::from_offset(records_end) };
                let later = self.client.fetch(topic, partition, &fetch).await?;
                if later.records.iter().any(|record| record.offset < file.end_offset) {
                    return Ok(false);
                }
            }

            let Some(last) = last else { return Ok(true) };
            let fetch = Fetch { max_bytes: Some(1), ..Fetch::from_offset(records_end - 1) };
            let found = self.client.fetch_batches(topic, partition, &fetch).await?.batches().flatten().next();
            Ok::<_, Error>(found.is_some_and(|found| found.without_transaction().is_copy_of(&last)))
        };
        match compared.await {
            Err(error) if trimmed_to(&error).is_some() => Ok(None),
            compared => Ok(Some(compared?)),
        }
    }

    /// Returns the last non-empty batch in a partition's backup files.
    fn last_records(
        &self,
        topic: &str,
        partition: u32,
        copy: &PartitionBackup,
    ) -> Result<Option<StoredBatch>, Failure> {
        let Some(file) = copy.files.iter().rfind(|file| file.records > 0) else { return Ok(None) };
        let reader = self.folder.open(&partition_name(topic, partition as usize), &file.name);
        let last = reader.ok().and_then(|reader| reader.flatten().filter(|batch| batch.header.record_count > 0).last());
        last.map(Some).ok_or_else(|| {
            Failure::Local(format!(
                "the file {} of the backup of topic {topic} is lost or damaged: back up to another directory \
                 (`tidegate backup verify` names all such files)",
                file.name
            ))
        })
    }

    /// Copies the new records of a topic.
    pub(super) async fn topic(&mut self, topic: &TopicDescription) -> Result<DownloadTotals, Failure> {
        let config: BTreeMap<_, _> = topic
            .config
            .iter()
            // Also save values inherited from the cluster. The cluster that the topic is restored to may have different
            // defaults, which could delete records.
            .filter(|(_, entry)| entry.source != "default")
            .filter(|(name, entry)| entry.source == "topic" || !ignores_default(topic, name))
            .map(|(name, entry)| (name.clone(), entry.value.clone()))
            .collect();
        let before = self.backup.topics.get(&topic.name);
        let is_full_copy = is_full_copy(topic, before);
        let mut partitions = before.map(|before| before.partitions.clone()).unwrap_or_default();
        for partition in topic.partitions.iter().skip(partitions.len()) {
            partitions.push(PartitionBackup::from(offsets(topic, partition)?.0));
        }
        let entry =
            TopicBackup { topic_id: topic.topic_id.clone(), config, partitions, ..before.cloned().unwrap_or_default() };
        self.backup.topics.insert(topic.name.clone(), entry);
        let mut added = DownloadTotals::default();
        for (partition, described) in topic.partitions.iter().enumerate() {
            let (earliest, latest) = offsets(topic, described)?;
            let target = SourcePartition { topic: &topic.name, partition, is_full_copy };
            let before = self.known(target);
            // An empty response means that compaction has removed these records, not that the log is damaged.
            if before.end_offset == latest {
                continue;
            }
            let start = if is_full_copy { PartitionBackup::from(earliest) } else { before.clone() };
            let old = DownloadTotals { records: start.records(), bytes: start.bytes() };
            self.partition(target, start, earliest, latest).await?;
            if is_full_copy {
                self.catch_up(target, earliest, latest).await?;
            }
            let now = self.known(target);
            added.records += now.records() - old.records;
            added.bytes += now.bytes() - old.bytes;
        }
        Ok(added)
    }

    /// Returns the manifest entry that describes what has been backed up of this partition so far.
    fn known(&self, target: SourcePartition<'_>) -> PartitionBackup {
        self.backup
            .topics
            .get(target.topic)
            .and_then(|topic| topic.partitions.get(target.partition))
            .cloned()
            .unwrap_or_default()
    }

    fn update(&mut self, target: SourcePartition<'_>, found: &PartitionBackup) {
        if let Some(known) =
            self.backup.topics.get_mut(target.topic).and_then(|topic| topic.partitions.get_mut(target.partition))
        {
            known.clone_from(found);
        }
    }

    /// Copies a partition's records from the end of its existing backup (`found`) up to offset `latest`.
    ///
    /// If copying fails, the batches copied so far stay in the backup. The exception is a partition that is being
    /// copied again in full, as a compacted partition is: the backup keeps the earlier copy until the new one is
    /// complete.
    async fn partition(
        &mut self,
        target: SourcePartition<'_>,
        mut found: PartitionBackup,
        earliest: u64,
        latest: u64,
    ) -> Result<(), Failure> {
        let mut next = found.end_offset.max(earliest);
        let mut writer = None;
        while next < latest {
            let result = self.read_more(target, &mut found, &mut writer, &mut next, latest).await;
            // Start a new file after trimmed records, so that the gap is visible in the manifest.
            let is_full = writer
                .as_ref()
                .is_some_and(|writer: &Writer| writer.bytes() >= FILE_BYTES || writer.end_offset() < next);
            if (is_full || next >= latest || result.is_err())
                && let Some(writer) = writer.take()
            {
                self.finish_file(target, &mut found, writer)?;
            }
            result?;
        }
        found.end_offset = found.end_offset.max(latest);
        self.update(target, &found);
        Ok(())
    }

    /// Continues copying a compacted partition from offset `end` up to its current last stable offset. Without this, a
    /// key could be missing from the backup: during the copy, compaction may have removed the key's record because a
    /// newer one was written after `end`.
    async fn catch_up(&mut self, target: SourcePartition<'_>, earliest: u64, mut end: u64) -> Result<(), Failure> {
        let partition = u32::try_from(target.partition).unwrap_or(u32::MAX);
        loop {
            let client = &self.client;
            let latest = self
                .retry
                .call(async || client.offsets(target.topic, partition, Some(OffsetQuery::Latest)).await)
                .await?
                .last_stable_offset;
            if latest > end {
                let found = self.known(target);
                self.partition(target, found, earliest, latest).await?;
            }
            if latest.saturating_sub(end) <= CAUGHT_UP_RECORDS {
                return Ok(());
            }
            end = latest;
        }
    }

    fn finish_file(
        &mut self,
        target: SourcePartition<'_>,
        found: &mut PartitionBackup,
        writer: Writer,
    ) -> Result<(), Failure> {
        let file = writer.finish()?;
        self.unsaved_bytes += file.bytes;
        found.end_offset = file.end_offset;
        found.files.push(file);
        if !target.is_full_copy {
            self.update(target, found);
            if self.unsaved_bytes >= FILE_BYTES {
                self.save()?;
            }
        }
        Ok(())
    }

    pub(super) fn save(&mut self) -> Result<(), Failure> {
        self.unsaved_bytes = 0;
        self.folder.save_progress(&self.backup)
    }

    /// Fetches batches from offset `next`, and writes the batches below offset `latest` to the backup.
    async fn read_more(
        &mut self,
        target: SourcePartition<'_>,
        found: &mut PartitionBackup,
        writer: &mut Option<Writer>,
        next: &mut u64,
        latest: u64,
    ) -> Result<(), Failure> {
        let fetch = Fetch { max_bytes: Some(FETCH_BYTES), ..Fetch::from_offset(*next) };
        let partition = u32::try_from(target.partition).unwrap_or(u32::MAX);
        let client = &self.client;
        let fetched = self.retry.call(async || match client.fetch_batches(target.topic, partition, &fetch).await {
            // The partition was trimmed meanwhile. The trimmed records are missing in the backup.
            Err(error) => trimmed_to(&error).map_or(Err(error), |earliest| Ok(Err(earliest))),
            Ok(fetched) => Ok(Ok(fetched)),
        });
        let fetched = match fetched.await? {
            Ok(fetched) => fetched,
            Err(earliest) => {
                *next = earliest.max(*next + 1);
                // The missing records may include tombstones for values that were already copied.
                if target.is_full_copy {
                    *writer = None;
                    *found = PartitionBackup::from(*next);
                }
                return Ok(());
            }
        };
        let before = *next;
        for batch in fetched.batches() {
            let wrong = |error| {
                Failure::Local(format!(
                    "topic {}, partition {partition}: the node returned a damaged batch: {error}",
                    target.topic
                ))
            };
            let batch = batch.map_err(wrong)?;
            batch.verify().map_err(wrong)?;
            let first = batch.header.first_offset().get();
            if first >= latest || batch.header.is_control() {
                continue;
            }

            if writer.is_none() {
                empty_batches(*next..first).try_for_each(|empty| self.write(target, found, writer, &empty))?;
            }
            self.write(target, found, writer, &batch.without_transaction())?;
            *next = batch.header.last_offset().get() + 1;
        }

        let end = fetched.next_offset.min(latest).max(*next);
        empty_batches(*next..end).try_for_each(|empty| self.write(target, found, writer, &empty))?;
        *next = end;
        if *next == before {
            // These records were readable when the run began.
            return Err(Failure::Local(format!(
                "cannot back up topic {}, partition {partition}: nothing can be read from offset {before} on",
                target.topic
            )));
        }
        Ok(())
    }

    fn write(
        &mut self,
        target: SourcePartition<'_>,
        found: &PartitionBackup,
        writer: &mut Option<Writer>,
        batch: &StoredBatch,
    ) -> Result<(), Failure> {
        let writer = match writer {
            Some(writer) => writer,
            None => {
                let known = [&self.finished, &self.backup]
                    .map(|backup| backup.topics.get(target.topic)?.partitions.get(target.partition));
                let in_use = |name: &str| {
                    known.iter().flatten().chain([&found]).any(|known| known.files.iter().any(|file| file.name == name))
                };
                let directory = partition_name(target.topic, target.partition);
                writer.insert(self.folder.begin(&directory, batch.header.first_offset().get(), in_use)?)
            }
        };
        writer.push(batch)?;
        self.records += u64::from(batch.header.record_count.unsigned_abs());
        self.progress.read(batch.bytes().len() as u64, self.records);
        Ok(())
    }
}

/// Returns empty batches that cover `offsets`, as placeholders for transaction markers and aborted records.
fn empty_batches(mut offsets: Range<u64>) -> impl Iterator<Item = StoredBatch> {
    std::iter::from_fn(move || {
        let first = Offset::new(offsets.next()?)?;
        offsets.start = offsets.end.min(first.get() + COPIED_OFFSETS_MAX);
        StoredBatch::without_records(first, Offset::new(offsets.start - 1)?)
    })
}

/// Returns the partition's earliest offset if `error` says that the fetched offset has already been deleted.
fn trimmed_to(error: &Error) -> Option<u64> {
    let problem = error.problem().filter(|problem| problem.known_code() == Some(ErrorCode::OffsetOutOfRange))?;
    problem.extras.get("reason").filter(|reason| *reason == "trimmed")?;
    problem.extras.get("earliest_offset")?.as_u64()
}

//! Writes a backup's batches to a topic at their original offsets. A partition's end offset shows how much has been
//! restored, so an interrupted restore resumes from there.

use bytes::{Bytes, BytesMut};
use tidegate_client::{Client, Error, Fetch, StartPosition, TopicDescription};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::record::progress::Progress;
use tidegate_types::batch::COPIED_OFFSETS_MAX;
use tidegate_types::{ErrorCode, Offset, StoredBatch};

use super::folder::Folder;
use super::manifest::{PartitionBackup, TopicBackup, partition_name};
use super::retry::RetryLimit;

/// The maximum size of a request that uploads batches, unless a single batch is larger.
const REQUEST_BYTES: usize = 4 << 20;
/// The maximum number of batches in one request.
const REQUEST_BATCHES: usize = 1_000;

/// A topic in the backup, and the name under which it is restored.
#[derive(Clone, Copy)]
pub(super) struct Target<'b> {
    pub(super) from: &'b str,
    pub(super) name: &'b str,
    pub(super) backup: &'b TopicBackup,
}

/// A partition in the backup, and the topic partition that it is restored to.
#[derive(Clone, Copy)]
struct PartitionUpload<'t> {
    folder: &'t Folder,
    /// The partition's folder in the backup.
    directory: &'t str,
    backup: &'t PartitionBackup,
    topic: &'t str,
    partition: u32,
}

pub(super) struct Upload<'r> {
    client: Client,
    retry: RetryLimit<'r>,
    pub(super) progress: Progress,
    /// The current limit on batches per request. It is lowered if the node rejects a request because the decompressed
    /// batches are too large.
    request_batches: usize,
    /// Records written so far.
    pub(super) records: u64,
    pub(super) bytes: u64,
}

/// Returns the backup's record batch that covers `offset`; `None` if there is none, or if that batch is empty.
fn batch_at(place: PartitionUpload<'_>, offset: u64) -> Result<Option<StoredBatch>, Failure> {
    let Some(file) = place.backup.files.iter().find(|file| (file.base_offset..file.end_offset).contains(&offset))
    else {
        return Ok(None);
    };
    for batch in batches(place, &file.name)? {
        let batch = batch?;
        if batch.header.last_offset().get() >= offset {
            let holds_it = batch.header.first_offset().get() <= offset && batch.header.record_count > 0;
            return Ok(holds_it.then_some(batch));
        }
    }
    Ok(None)
}

fn batches<'p>(
    place: PartitionUpload<'p>,
    name: &'p str,
) -> Result<impl Iterator<Item = Result<StoredBatch, Failure>> + use<'p>, Failure> {
    let path = place.folder.path().join(place.directory).join(name);
    let failed = move |reason: String| Failure::Local(format!("cannot read {}: {reason}", path.display()));
    let reader = place.folder.open(place.directory, name).map_err(&failed)?;
    Ok(reader.map(move |batch| batch.map_err(&failed)))
}

impl<'r> Upload<'r> {
    pub(super) fn new(client: Client, retry: RetryLimit<'r>, progress: Progress) -> Self {
        Self { client, retry, progress, request_batches: REQUEST_BATCHES, records: 0, bytes: 0 }
    }

    /// Rejects an existing topic whose records differ from the backup's. Returns whether the topic already contains all
    /// of the backup's records.
    pub(super) async fn check(
        &mut self,
        folder: &Folder,
        target: Target<'_>,
        found: &TopicDescription,
    ) -> Result<bool, Failure> {
        let mut is_complete = true;
        let there = found.partitions.len();
        let wanted = target.backup.partitions.len();
        if there != wanted {
            let name = target.name;
            return Err(Failure::Local(format!(
                "topic {name} exists, and its number of partitions is {there}, not {wanted} as in the backup{}",
                advice(name)
            )));
        }
        for (partition, backup) in (0_u32..).zip(&target.backup.partitions) {
            // Retention keeps deleting records during a restore.
            let there = found.partitions.iter().find(|one| one.partition == partition && !found.restoring);
            // Records are only written at a partition's end, so records that were deleted at its start cannot be
            // restored.
            if let Some(earliest) =
                there.and_then(|one| one.earliest_offset).filter(|earliest| *earliest > backup.start_offset)
            {
                let name = target.name;
                return Err(Failure::Local(format!(
                    "topic {name} exists, and its partition {partition} no longer has the records before offset {earliest}{}",
                    advice(name)
                )));
            }
            let directory = partition_name(target.from, partition as usize);
            let reached = self
                .reached(PartitionUpload { folder, directory: &directory, backup, topic: target.name, partition })
                .await?;
            is_complete &= reached == backup.end_offset;
        }
        Ok(is_complete)
    }

    /// Uploads the backup's records that the target topic does not have yet.
    pub(super) async fn topic(&mut self, folder: &Folder, target: Target<'_>) -> Result<(), Failure> {
        for (partition, backup) in (0_u32..).zip(&target.backup.partitions) {
            let directory = partition_name(target.from, partition as usize);
            self.partition(PartitionUpload { folder, directory: &directory, backup, topic: target.name, partition })
                .await?;
        }
        Ok(())
    }

    /// Returns the target partition's high watermark, which is the offset at which the restore continues.
    ///
    /// # Errors
    /// [`Failure::Local`] if the partition extends beyond the backup, has an open transaction, or ends with a batch
    /// that differs from the backup's.
    async fn reached(&mut self, place: PartitionUpload<'_>) -> Result<u64, Failure> {
        let PartitionUpload { topic, partition, backup, .. } = place;
        let client = &self.client;
        let offsets = self.retry.call(async || client.offsets(topic, partition, None).await).await?;
        let earliest = offsets.earliest_offset;
        let latest = offsets.latest_offset;
        if latest == 0 {
            return Ok(0);
        }
        let foreign = || {
            let what =
                format!("topic {topic} exists, and its partition {partition} holds records that are not in the backup");
            Failure::Local(format!("{what}{}", advice(topic)))
        };
        if latest > backup.end_offset || offsets.last_stable_offset < latest {
            return Err(foreign());
        }
        let wanted = batch_at(place, latest - 1)?;
        let ends_there = wanted.as_ref().is_none_or(|batch| batch.header.last_offset().get() + 1 == latest);
        if earliest == latest {
            // All of the partition's records were deleted.
            return if ends_there { Ok(latest) } else { Err(foreign()) };
        }
        let fetch = Fetch { max_bytes: Some(1), ..Fetch::from_offset(latest - 1) };
        let found = self.retry.call(async || client.fetch_batches(topic, partition, &fetch).await).await?;
        // The topic may be the original, which still contains transaction markers.
        let last = found.batches().flatten().find(|batch| !batch.header.is_control());
        let is_ours = match (&wanted, last) {
            (Some(wanted), Some(last)) => ends_there && last.is_copy_of(wanted),
            (Some(_), None) => false,
            (None, Some(last)) => last.header.record_count == 0,
            (None, None) => found.next_offset == latest && self.has_records_before(place, latest).await?,
        };
        if is_ours { Ok(latest) } else { Err(foreign()) }
    }

    /// Whether the last record batch in the target partition equals the backup's last record batch before offset `end`.
    /// Transaction markers are ignored.
    async fn has_records_before(&self, place: PartitionUpload<'_>, end: u64) -> Result<bool, Failure> {
        let fetch = Fetch { from: StartPosition::Tail(1), max_bytes: Some(1), ..Fetch::default() };
        let found = self.retry.call(async || self.client.fetch_batches(place.topic, place.partition, &fetch).await);
        let found = found.await?.batches().flatten().find(|batch| !batch.header.is_control());

        let mut wanted = None;
        if let Some(file) = place.backup.files.iter().rfind(|file| file.records > 0 && file.base_offset < end) {
            let has_records = |it: &StoredBatch| it.header.record_count > 0 && it.header.first_offset().get() < end;
            wanted = batches(place, &file.name)?.flatten().filter(has_records).last();
        }
        Ok(match (found, wanted) {
            (Some(found), Some(wanted)) => found.without_transaction().is_copy_of(&wanted),
            (found, wanted) => found.is_none() && wanted.is_none(),
        })
    }

    async fn partition(&mut self, place: PartitionUpload<'_>) -> Result<(), Failure> {
        let PartitionUpload { topic, partition, backup, .. } = place;
        let mut reached = self.reached(place).await?;
        let mut attempts = self.retry.attempts();
        while reached < backup.end_offset {
            let before = reached;
            let Err(error) = self.write_from(place, &mut reached).await else { continue };
            if reached > before {
                attempts = self.retry.attempts();
            }
            let error = match error {
                Stopped::Failed(failure) => return Err(failure),
                Stopped::TooLarge => continue,
                Stopped::Uncertain(error) => error,
            };
            // The batches may be written but not readable yet.
            attempts.pause(error).await?;
            reached = self.reached(place).await?.max(reached);
        }
        let client = &self.client;
        let offsets = self.retry.call(async || client.offsets(topic, partition, None).await).await?;
        if offsets.earliest_offset < backup.start_offset {
            self.retry.call(async || client.trim(topic, partition, backup.start_offset).await).await?;
        }
        Ok(())
    }

    /// Uploads the backup's record batches from offset `next` on, and advances `next` as the node acknowledges them.
    async fn write_from(&mut self, place: PartitionUpload<'_>, next: &mut u64) -> Result<(), Stopped> {
        let mut request = Request::default();
        let begun_at = *next;
        for file in place.backup.files.iter().filter(|file| file.end_offset > begun_at) {
            for batch in batches(place, &file.name)? {
                let batch = batch?;
                if batch.header.first_offset().get() < begun_at {
                    continue;
                }
                let is_full = request.bytes.len() + batch.bytes().len() > REQUEST_BYTES
                    || request.batches >= self.request_batches;
                if request.batches > 0 && (is_full || reach(*next, &batch) > COPIED_OFFSETS_MAX) {
                    self.send(place, next, std::mem::take(&mut request)).await?;
                }
                while reach(*next, &batch) > COPIED_OFFSETS_MAX {
                    self.send_empty(place, next, batch.header.first_offset().get()).await?;
                }
                request.push(&batch);
            }
        }
        if request.batches > 0 {
            self.send(place, next, request).await?;
        }
        while *next < place.backup.end_offset {
            self.send_empty(place, next, place.backup.end_offset).await?;
        }
        Ok(())
    }

    /// Makes the restored partition skip the offsets from `next` up to `end` by writing a batch without records. The
    /// backup has no records at these offsets. One request can span only a limited number of offsets, so a large gap
    /// takes several calls.
    async fn send_empty(&mut self, place: PartitionUpload<'_>, next: &mut u64, end: u64) -> Result<(), Stopped> {
        let last = end.min(*next + COPIED_OFFSETS_MAX).saturating_sub(1);
        let batch = Offset::new(*next)
            .zip(Offset::new(last))
            .and_then(|(first, last)| StoredBatch::without_records(first, last));
        let batch =
            batch.ok_or_else(|| Failure::Local(format!("cannot restore the invalid offset range {next} to {last}")))?;
        let mut request = Request::default();
        request.push(&batch);
        self.send(place, next, request).await
    }

    async fn send(&mut self, place: PartitionUpload<'_>, next: &mut u64, request: Request) -> Result<(), Stopped> {
        let Request { bytes, batches, records, end } = request;
        let length = bytes.len();
        let body: Bytes = bytes.freeze();
        match self.client.copy_batches(place.topic, place.partition, *next, body).await {
            Ok(_) => {}
            Err(error) => {
                let code = error.problem().and_then(|problem| problem.known_code());
                return Err(match code {
                    Some(ErrorCode::BodyTooLarge) if batches > 1 => {
                        self.request_batches = batches / 2;
                        Stopped::TooLarge
                    }
                    Some(ErrorCode::OffsetMismatch) => Stopped::Uncertain(error),
                    _ if error.is_retryable() => Stopped::Uncertain(error),
                    _ => Stopped::Failed(error.into()),
                });
            }
        }
        *next = end;
        self.records += records;
        self.bytes += length as u64;
        self.progress.read(length as u64, self.records);
        Ok(())
    }
}

/// Returns how many offsets a request would span if it began at offset `next` and ended with `batch`.
fn reach(next: u64, batch: &StoredBatch) -> u64 {
    (batch.header.last_offset().get() + 1).saturating_sub(next)
}

/// Returns the advice that is added to the error message if an existing topic conflicts with the restore.
fn advice(topic: &str) -> String {
    format!(": restore under another name (`--as NAME`), or delete it first (`tidegate topic delete {topic}`)")
}

#[derive(Debug, Default)]
struct Request {
    bytes: BytesMut,
    batches: usize,
    records: u64,
    /// The offset after the last record batch in this upload request.
    end: u64,
}

impl Request {
    fn push(&mut self, batch: &StoredBatch) {
        self.bytes.extend_from_slice(batch.bytes());
        self.batches += 1;
        self.records += u64::from(batch.header.record_count.unsigned_abs());
        self.end = batch.header.last_offset().get() + 1;
    }
}

/// Why the upload of a partition's batches stopped early.
enum Stopped {
    /// A permanent error.
    Failed(Failure),
    /// It is not known whether the last request was written.
    Uncertain(Error),
    /// The node rejected the upload request as too large. The upload continues with fewer batches per request.
    TooLarge,
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

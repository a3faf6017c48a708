//! Handles a forwarded [`PartitionCall`] on the partition's leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_model::error::Error;
use tidegate_model::log_state::{Generation, LogState, PartitionRef};
use tidegate_model::marker::{Marker, MarkerReceipt};
use tidegate_model::metadata::image::VersionedImage;
use tidegate_model::streams::{Messages, StreamReply};
use tidegate_storage::Isolation;
use tidegate_types::{LeaderEpoch, Offset, PartitionIndex, RecordBatch, StoredBatches, Timestamp};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::messages::{AppendHead, PartitionCall, Search, WRITE_WAIT, encode, reply};
use super::remote_error::RemoteError;
use crate::limits::{Limit, LimitKind, Permits};
use crate::node::rates::NodeTraffic;
use crate::partition::{Partition, PartitionOffsets};
use crate::replica_manager::PartitionRegistry;
use crate::stored::append::{AppendReceipt, Payload};
use crate::stored::keys::{KeyBatches, KeyPosition, KeyRead};
use crate::stored::streams::{StreamAttempt, admit_request};
use crate::stored::{ReadOwner, ReadRange};

/// Another node can ask a partition's leader to respond as soon as the partition's offsets change (a long poll). The
/// leader waits at most this long before it responds anyway.
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(5);
/// The maximum size of one read in bytes. A single larger batch is still returned.
const READ_BYTES_MAX: usize = 16 << 20;

/// The partitions that this node leads.
#[derive(Debug)]
pub(super) struct OwnPartitions {
    pub(super) registry: Arc<PartitionRegistry>,
    pub(super) metadata: watch::Receiver<VersionedImage>,
    pub(super) traffic: Mutex<NodeTraffic>,
}

impl OwnPartitions {
    fn request_memory(&self) -> &Limit {
        self.registry.limits().of(LimitKind::Requests)
    }

    /// The memory limit for batches that are read for other nodes.
    fn response_memory(&self) -> &Limit {
        self.registry.limits().of(LimitKind::Responses)
    }

    /// Handles a forwarded request and returns the encoded response.
    pub(super) fn answer(&self, call: PartitionCall, batches: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let wait = call.wait();
            match call {
                PartitionCall::Describe { partitions } => {
                    reply(Ok(Vec::from_iter(partitions.iter().map(|of| self.describe(of).map_err(RemoteError::from)))))
                }
                PartitionCall::Watch { of, generation, log_start, high_watermark } => {
                    reply(self.watch(&of, generation, log_start, high_watermark).await)
                }
                PartitionCall::Read { of, generation, from, to, max_bytes, markers_end } => {
                    let isolation = if markers_end.is_some() { Isolation::Committed } else { Isolation::Uncommitted };
                    let range = ReadRange { from, to, max_bytes: max_bytes.min(READ_BYTES_MAX), isolation };
                    match self.read(&of, generation, range, markers_end).await {
                        Ok(Some((batches, next))) => encode(&Ok::<_, RemoteError>(Some(next)), &[batches]),
                        other => reply(other.map(|_| None::<Offset>)),
                    }
                }
                PartitionCall::ReadKey { of, generation, read } => match self.read_key(&of, generation, read).await {
                    Ok(Some(found)) => encode(&Ok::<_, RemoteError>(Some(found.position)), &[found.batches]),
                    other => reply(other.map(|_| None::<KeyPosition>)),
                },
                PartitionCall::ListKeys { of, range } => {
                    reply(async { self.get(&of)?.list_keys(range, self.response_memory()).await }.await)
                }
                PartitionCall::Search { of, search: wanted, end } => {
                    reply(async { search(&*self.get(&of)?, wanted, end).await }.await)
                }
                PartitionCall::Tail { of, count, end } => {
                    reply(async { tail(&*self.get(&of)?, count, end).await }.await)
                }
                PartitionCall::EndTransaction { of, marker, visible_at } => {
                    reply(self.end_transaction(&of, marker, visible_at).await)
                }
                PartitionCall::RevokeGuards { of, producer } => {
                    reply(async { self.get(&of)?.revoke_guards(producer).await }.await)
                }
                PartitionCall::Append { of, appends, .. } => reply(self.append(&of, &appends, batches, wait).await),
                PartitionCall::WriteStream { of, epoch, attempt } => {
                    reply(self.write_forwarded(&of, epoch, attempt, batches).await)
                }
                PartitionCall::Lookup { of, sequences } => {
                    reply(async { self.get(&of)?.find_duplicate(sequences).await }.await)
                }
                PartitionCall::FindKey { of, partitions, partition_count, ids } => {
                    reply(self.find_key(of, &partitions, partition_count, &ids).await)
                }
                PartitionCall::Trim { of, before } => reply(self.trim(&of, before).await),
                PartitionCall::Traffic => reply(Ok(&*self.traffic.lock())),
                PartitionCall::CompactedEnd { of } => {
                    let replica = self.registry.replica(of.id, of.partition).ok_or(Error::LeaderUnavailable);
                    reply(replica.map(|replica| replica.compactor().compacted_end()))
                }
            }
        })
    }

    /// Finds a partition that this node leads.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if this node is not the leader, or the error from opening the log.
    pub(super) fn get(&self, of: &PartitionRef) -> Result<Arc<Partition>, Error> {
        let topic = self.metadata.borrow().image.topic(of.topic.as_str()).filter(|topic| topic.id == of.id).cloned();
        match topic.map(|topic| self.registry.leading(&topic, of.partition)) {
            None | Some(Err(Error::NotLeader { .. } | Error::PartitionNotFound { .. })) => {
                Err(Error::LeaderUnavailable)
            }
            Some(found) => found,
        }
    }

    pub(super) fn describe(&self, of: &PartitionRef) -> Result<LogState, Error> {
        let state = state_of(&*self.get(of)?);
        // The state is valid only if this node still leads in the same epoch.
        if self.get(of)?.epoch() == state.epoch { Ok(state) } else { Err(Error::LeaderUnavailable) }
    }

    async fn watch(
        &self,
        of: &PartitionRef,
        generation: Generation,
        log_start: Offset,
        high_watermark: Offset,
    ) -> Result<LogState, Error> {
        let partition = self.get(of)?;
        let known = Position { generation, log_start, high_watermark };
        let has_news = |now: &PartitionOffsets| {
            let position = Position::of(now, partition.reader().log_start());
            !now.is_serving() || position.is_ahead_of(known)
        };
        let is_closed = matches!(timeout(WATCH_WAIT, partition.watch().wait_for(has_news)).await, Ok(Err(_)));

        // The caller repeats a successful request immediately, and a closed partition would never make it wait.
        let state = self.describe(of)?;
        if is_closed { Err(Error::LeaderUnavailable) } else { Ok(state) }
    }

    async fn read(
        &self,
        of: &PartitionRef,
        generation: Generation,
        range: ReadRange,
        markers_end: Option<Offset>,
    ) -> Result<Option<(Bytes, Offset)>, Error> {
        let Ok(partition) = self.get(of) else {
            return self
                .read_replica(of, generation.epoch, range, markers_end, self.response_memory())
                .await
                .map(Some)
                .ok_or(Error::LeaderUnavailable);
        };
        let offsets = partition.offsets();
        let to = range.to.min(if markers_end.is_some() { offsets.last_stable } else { offsets.high_watermark });
        let found = partition.read(ReadRange { to, ..range }, self.response_memory()).await;
        let found = found.map(|found| found.map(|found| (found.batches, found.next)));
        if is_of(&self.get(of)?.offsets(), generation) { found } else { Err(Error::LeaderUnavailable) }
    }

    async fn read_key(
        &self,
        of: &PartitionRef,
        generation: Generation,
        read: KeyRead,
    ) -> Result<Option<KeyBatches>, Error> {
        let partition = self.get(of)?;
        if partition.offsets().high_watermark < read.ends.high_watermark {
            return Err(Error::LeaderUnavailable);
        }
        let read = KeyRead { max_bytes: read.max_bytes.min(READ_BYTES_MAX), ..read };
        let found = partition.read_key(&read, self.response_memory()).await;
        if is_of(&self.get(of)?.offsets(), generation) { found } else { Err(Error::LeaderUnavailable) }
    }

    /// Reads a key from this node's replica, like [`OwnPartitions::read_replica`].
    pub(super) async fn read_replica_key(
        &self,
        of: &PartitionRef,
        epoch: LeaderEpoch,
        read: &KeyRead,
        memory: &Limit,
    ) -> Option<KeyBatches> {
        let end = read.ends.high_watermark;
        let replica = self.replica_with(of, epoch, end)?;
        replica.key_index().filter(|index| index.end() >= end)?;
        let found = replica.read_key(read, memory).await.ok()??;
        replica.offsets().has_records(epoch, end).then_some(found)
    }

    /// This node's replica, if it has the same records below `end` as the leader of `epoch`.
    fn replica_with(&self, of: &PartitionRef, epoch: LeaderEpoch, end: Offset) -> Option<Arc<Partition>> {
        let replica = self.registry.replica(of.id, of.partition)?;
        (replica.offsets().has_records(epoch, end) && !replica.may_have_deleted_values()).then_some(replica)
    }

    /// Reads from this node's replica, to avoid a request to the leader. Returns `None` if the replica cannot serve the
    /// read.
    ///
    /// The leader of `epoch` must have reported a high watermark of at least `range.to`. For a `read_committed` read,
    /// the replica must also have reached offset `markers_end`, so that it knows which transactions were aborted.
    pub(super) async fn read_replica(
        &self,
        of: &PartitionRef,
        epoch: LeaderEpoch,
        range: ReadRange,
        markers_end: Option<Offset>,
        memory: &Limit,
    ) -> Option<(Bytes, Offset)> {
        let to = markers_end.unwrap_or(range.to);
        let replica = self.replica_with(of, epoch, to)?;
        let found = replica.read::<Bytes>(range, memory).await.ok()??;
        let found = replica.offsets().has_records(epoch, to).then_some(found)?;
        if replica.offsets().role.refusal().is_some() {
            metrics::counter!("tidegate_follower_read_bytes_total").increment(found.batches.len() as u64);
        }
        Some((found.batches, found.next))
    }

    /// Adds forwarded appends to the partition's queue until one does not fit. That append and all later ones are
    /// rejected, which preserves their order.
    async fn append(
        &self,
        of: &PartitionRef,
        heads: &[AppendHead],
        bytes: Bytes,
        wait: Duration,
    ) -> Result<Vec<Result<AppendReceipt, RemoteError>>, Error> {
        let partition = self.get(of)?;
        let mut stored = StoredBatches::new(bytes);
        let mut payloads = Vec::new();
        for head in heads {
            let batches =
                stored.by_ref().take(head.batches).map(|batch| RecordBatch::from_peer(&batch?, head.are_copies));
            let batches =
                batches.collect::<Result<Vec<_>, _>>().ok().filter(|batches| batches.len() == head.batches.max(1));
            payloads.push((
                head,
                batches.ok_or_else(|| Error::Internal("another node has sent damaged batches to append".to_owned()))?,
            ));
        }
        let mut pending = Vec::new();
        let mut refusal = None;
        for (head, batches) in payloads {
            let bytes = batches.iter().map(RecordBatch::len).sum();
            match partition.reserve(bytes, self.request_memory()) {
                Ok(mut slot) => {
                    slot.known_partitions = head.known_partitions;
                    slot.conditions = head.conditions.clone();
                    pending.push(slot.send(Payload::Batches(batches), bytes, head.acks));
                }
                Err(error) => {
                    refusal = Some(RemoteError::from(error));
                    break;
                }
            }
        }
        let deadline = Instant::now() + wait;
        let mut results = Vec::new();
        for append in pending {
            results
                .push(append.wait(deadline.saturating_duration_since(Instant::now())).await.map_err(RemoteError::from));
        }
        refusal.into_iter().for_each(|refusal| results.resize(heads.len(), Err(refusal)));
        Ok(results)
    }

    async fn write_forwarded(
        &self,
        of: &PartitionRef,
        epoch: LeaderEpoch,
        mut attempt: StreamAttempt,
        messages: Bytes,
    ) -> Result<StreamReply, Error> {
        let damaged = || Error::Internal("another node has sent damaged messages".to_owned());
        Arc::make_mut(&mut attempt.request).messages = Messages::decode(&messages).ok_or_else(damaged)?;
        drop(messages);

        let memory = admit_request(&attempt.request, self.request_memory())?;
        self.write_stream(of, epoch, attempt, &memory, Instant::now() + WRITE_WAIT).await
    }

    /// An attempt is bound to a leader epoch, so that a later leader's rejection of the request is final.
    pub(super) async fn write_stream(
        &self,
        of: &PartitionRef,
        epoch: LeaderEpoch,
        attempt: StreamAttempt,
        memory: &Arc<Permits>,
        deadline: Instant,
    ) -> Result<StreamReply, Error> {
        let partition = Some(self.get(of)?).filter(|partition| partition.epoch() == epoch);
        partition.ok_or(Error::LeaderUnavailable)?.write_stream(attempt, memory, deadline).await
    }

    pub(super) async fn end_transaction(
        &self,
        of: &PartitionRef,
        marker: Marker,
        visible_at: Option<Offset>,
    ) -> Result<MarkerReceipt, Error> {
        let partition = self.get(of)?;
        timeout(WRITE_WAIT, partition.end_transaction(marker, visible_at)).await.unwrap_or(Err(Error::WriteTimeout))
    }

    async fn find_key(
        &self,
        mut of: PartitionRef,
        partitions: &[PartitionIndex],
        count: u32,
        ids: &[i64],
    ) -> Result<Option<i64>, Error> {
        if self.metadata.borrow().image.topic(of.topic.as_str()).is_none_or(|topic| topic.partition_count() < count) {
            return Err(Error::LeaderUnavailable);
        }

        // An error does not end the search, so that all new leaders confirm their in-sync replicas at the same time.
        let mut result = Ok(None);
        for partition in partitions {
            of.partition = *partition;
            match async { self.get(&of)?.find_key(ids, count).await }.await {
                Ok(Some(id)) => return Ok(Some(id)),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn trim(&self, of: &PartitionRef, before: u64) -> Result<Offset, Error> {
        let trim = async {
            let trims = self.registry.limits().of(LimitKind::Trims);
            let permits = self.get(of)?.trim_permits(trims, Instant::now() + WRITE_WAIT).await?;
            self.get(of)?.trim_replicas(before, permits).await
        };
        timeout(WRITE_WAIT, trim).await.unwrap_or(Err(Error::WriteTimeout))
    }
}

fn is_of(offsets: &PartitionOffsets, Generation { epoch, repairs }: Generation) -> bool {
    offsets.is_serving() && offsets.role.epoch() == Some(epoch) && offsets.repairs == repairs
}

/// Looks up a record by timestamp, on a thread that may block on the disk.
pub(super) async fn search(
    partition: &Partition,
    search: Search,
    end: Offset,
) -> Result<Option<(Offset, Timestamp)>, Error> {
    let reader = partition.reader().clone();
    let find = move || {
        let found = match search {
            Search::Timestamp(millis) => reader.find_timestamp(Timestamp::from_millis(millis), end)?,
            Search::MaxTimestamp => reader.find_max_timestamp(end)?,
        };
        // A running repair may have removed the right record, which other replicas still have.
        if reader.reaches(end)? { Ok(found) } else { Err(Error::LeaderUnavailable) }
    };
    searches_of(partition).read(find).await?
}

/// The offset at which the last `count` records before `end` start.
pub(super) async fn tail(partition: &Partition, count: u64, end: Offset) -> Result<Offset, Error> {
    let reader = partition.reader().clone();
    Ok(searches_of(partition).read(move || reader.tail(count, end)).await??)
}

fn searches_of(partition: &Partition) -> ReadOwner {
    ReadOwner::Search(std::ptr::from_ref(partition).addr())
}

/// Takes a snapshot of a local partition's offsets and leader epochs.
pub(super) fn state_of(partition: &Partition) -> LogState {
    let log_start = partition.reader().log_start();
    let offsets = partition.offsets();
    let epoch = offsets.role.epoch().unwrap_or(LeaderEpoch::ZERO);
    let mut epochs = partition.reader().epochs();
    if epochs.last().is_none_or(|(last, _)| *last < epoch) {
        epochs.push((epoch, offsets.role_start));
    }
    LogState {
        log_start,
        high_watermark: offsets.high_watermark,
        last_stable: offsets.last_stable,
        records_end: offsets.records_end,
        batches_end: offsets.batches_end,
        latest_start: offsets.latest_start,
        is_end_unknown: offsets.known_end().is_none(),
        log_end: offsets.log_end,
        epoch,
        size_bytes: partition.reader().size_bytes(),
        repairs: offsets.repairs,
        epochs,
    }
}

/// The part of a log's state whose changes end a long poll.
#[derive(Debug, Clone, Copy)]
struct Position {
    generation: Generation,
    log_start: Offset,
    high_watermark: Offset,
}

impl Position {
    fn of(offsets: &PartitionOffsets, log_start: Offset) -> Self {
        let epoch = offsets.role.epoch().unwrap_or(LeaderEpoch::ZERO);
        Self {
            generation: Generation { epoch, repairs: offsets.repairs },
            log_start,
            high_watermark: offsets.high_watermark,
        }
    }

    /// Whether a reader that knows `known` would learn something from this position. A replica that was elected again
    /// may still lead in an earlier epoch than the reader knows, because its role changes only between disk operations.
    /// The reader would ignore that state and ask again immediately.
    fn is_ahead_of(self, known: Self) -> bool {
        let has_moved = self.high_watermark > known.high_watermark || self.log_start > known.log_start;
        self.generation > known.generation || (self.generation == known.generation && has_moved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_poll_ends_only_when_the_leader_is_ahead() {
        let position = |(epoch, repairs, log_start, high_watermark)| Position {
            generation: Generation { epoch: LeaderEpoch::new(epoch), repairs },
            log_start: Offset::new(log_start).unwrap(),
            high_watermark: Offset::new(high_watermark).unwrap(),
        };
        let known = position((5, 1, 10, 20));

        for ahead in [(5, 1, 10, 21), (5, 1, 11, 20), (5, 2, 0, 0), (6, 0, 0, 0)] {
            assert!(position(ahead).is_ahead_of(known), "{ahead:?}");
        }
        for behind in [(5, 1, 10, 20), (5, 1, 9, 19), (5, 0, 10, 20), (4, 1, 10, 20), (4, 2, 11, 21)] {
            assert!(!position(behind).is_ahead_of(known), "{behind:?}");
        }
    }
}

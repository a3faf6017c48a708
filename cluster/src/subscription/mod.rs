//! Subscriptions let one task read continuously from one partition or from thousands.
//!
//! ```text
//!   a partition changes ─> check its position and its readable bytes ─> enough in all partitions ─> read them in turn
//! ```
//!
//! Only partitions that have changed, or were just read, are checked. So a new record costs the same with 1 partition
//! and with 1,000.

mod changes;
pub(crate) mod chunks;
mod context;
mod cursor;
pub mod fetch_wait;
mod fetched;
mod index_set;
mod key_watch;
mod latest;
mod log_handle;
mod position;

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;

use tidegate_model::error::Error;
use tidegate_types::{Offset, TopicPartition};
use tokio::time::{Instant, sleep_until};

use self::changes::{Change, PartitionChanges};
pub(crate) use self::context::FetchContext;
use self::cursor::Cursor;
use self::fetch_wait::FetchWait;
pub use self::fetched::{FetchError, FetchLimits, Fetched, ReadBound};
use self::index_set::IndexSet;
pub(crate) use self::key_watch::{KeyWatch, KeyWatches};
pub use self::latest::LatestOffsets;
pub(crate) use self::latest::StateIndexes;
pub use self::log_handle::{LogChanges, LogHandle, LogVersion};
pub use self::position::{OffsetLookup, OffsetQuery, OffsetReset, StartPosition};
pub(crate) use self::position::{answer, for_key, resolve};
use crate::forward::Log;
use crate::limits::Limit;
use crate::stored::{Batches, FileRanges};

/// A reader that keeps a position in each of its partitions and advances it with every read.
#[derive(Debug)]
pub struct Subscription {
    context: Arc<FetchContext>,
    /// The memory limit that fetched batches count against.
    memory: Limit,
    reset: OffsetReset,
    bound: ReadBound,
    cursors: Vec<Cursor>,
    changes: PartitionChanges,
    /// The partitions to check before the next read, because their offsets or the read position have changed.
    unchecked: IndexSet,
    /// The partitions that have unread bytes, as indexes into `cursors`.
    readable: IndexSet,
    /// The partitions with only transaction markers and aborted records left to read. They do not wake a waiting
    /// reader, but the next read skips those records.
    passable: IndexSet,
    /// The total number of unread bytes in all subscribed partitions.
    available: u64,
    /// The index of the partition with which the next read starts, so that partitions are read round-robin.
    turn: usize,
    #[cfg(test)]
    pub(crate) checks: Vec<usize>,
}

impl Subscription {
    /// Creates a subscription and resolves its start positions to offsets. `reset` applies whenever the next offset is
    /// outside a partition's log.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`], or a disk error.
    pub(crate) async fn new(
        context: Arc<FetchContext>,
        memory: &Limit,
        from: Vec<(Log, StartPosition)>,
        reset: OffsetReset,
        bound: ReadBound,
    ) -> Result<Self, FetchError> {
        let mut cursors = Vec::with_capacity(from.len());
        let mut changes = PartitionChanges::default();
        let mut unchecked = IndexSet::default();
        for (partition, position) in from {
            unchecked.insert(cursors.len());
            changes.add(cursors.len(), &partition);
            let next = resolve(&partition, position, reset, bound, context.clock.wall()).await;
            let next = next.map_err(|error| FetchError::of(&partition, context.explain(&partition, error)))?;
            cursors.push(Cursor::new(partition, next, position));
        }
        Ok(Self {
            context,
            memory: memory.clone(),
            reset,
            bound,
            cursors,
            changes,
            unchecked,
            readable: IndexSet::default(),
            passable: IndexSet::default(),
            available: 0,
            turn: 0,
            #[cfg(test)]
            checks: Vec::new(),
        })
    }

    /// Chooses the partition that is read first from a hash of the subscription's read positions, so that the choice
    /// varies between requests. If every request started with the same partition, a backlog in that partition would
    /// starve the others.
    pub(crate) fn begin_by_offsets(mut self) -> Self {
        let mut hasher = DefaultHasher::new();
        for cursor in &self.cursors {
            hasher.write_u64(cursor.next.get());
        }
        let partitions = self.cursors.len().max(1) as u64;
        self.turn = usize::try_from(hasher.finish() % partitions).unwrap_or(0);
        self
    }

    /// Waits until `min_bytes` are readable across all partitions or `max_wait` has passed, and then reads the
    /// partitions round-robin. Returns one entry per partition that was read. An entry without batches means that
    /// markers or aborted records were skipped.
    ///
    /// Cancel safe: the positions advance only when the call returns.
    ///
    /// # Errors
    /// For a partition: [`Error::OffsetOutOfRange`], [`Error::TopicNotFound`] after its deletion,
    /// [`Error::LeaderUnavailable`] after it was closed, or a disk error. For the node: [`Error::Overloaded`], or
    /// [`Error::Draining`] instead of waiting.
    pub async fn next(&mut self, limits: FetchLimits) -> Result<Vec<Fetched>, FetchError> {
        self.fetch(limits).await
    }

    /// As [`Subscription::next`], but finds the batches in their files without reading them.
    ///
    /// # Errors
    /// As [`Subscription::next`], without [`Error::Overloaded`].
    pub async fn next_files(&mut self, limits: FetchLimits) -> Result<Vec<Fetched<FileRanges>>, FetchError> {
        self.fetch(limits).await
    }

    /// Moves the position in `partition` to `to`, if the subscription includes that partition.
    pub fn seek(&mut self, partition: &TopicPartition, to: Offset) {
        if let Some(index) = self.cursors.iter().position(|cursor| cursor.partition.id() == partition) {
            self.cursors[index].move_to(to);
            self.unchecked.insert(index);
        }
    }

    /// Reads a subscription's only partition. The result has no batches if there is nothing to read, or the node is
    /// stopping.
    ///
    /// # Errors
    /// As [`Subscription::next`], without [`Error::Draining`].
    pub(crate) async fn fetch_one<T: Batches>(&mut self, limits: FetchLimits) -> Result<Fetched<T>, Error> {
        let fetched = match self.fetch(limits).await {
            Err(FetchError { error: Error::Draining, .. }) => None,
            fetched => fetched?.pop(),
        };
        Ok(fetched.unwrap_or_else(|| self.cursors[0].without_batches(self.bound, self.cursors[0].partition.offsets())))
    }

    /// Reads once, and returns one entry for each partition. The partitions that were read come first, in the order of
    /// reading. The entries of the other partitions follow and have no batches. If the node is stopping, no partition
    /// is read.
    ///
    /// # Errors
    /// As [`Subscription::next`], without [`Error::Draining`].
    pub(crate) async fn fetch_each(mut self, limits: FetchLimits) -> Result<Vec<Fetched>, FetchError> {
        let mut each = match self.fetch(limits).await {
            Err(FetchError { error: Error::Draining, .. }) => Vec::new(),
            fetched => fetched?,
        };
        let mut others: HashMap<_, _> = self.cursors.iter().map(|cursor| (cursor.partition.id(), cursor)).collect();
        each.iter().for_each(|fetched| _ = others.remove(&fetched.partition));
        each.extend(others.into_values().map(|cursor| cursor.without_batches(self.bound, cursor.partition.offsets())));
        Ok(each)
    }

    async fn fetch<T: Batches>(&mut self, limits: FetchLimits) -> Result<Vec<Fetched<T>>, FetchError> {
        let deadline = Instant::now() + limits.max_wait;
        if self.cursors.len() > 1 {
            // Always collect changes first. Otherwise a partition that always has enough data would starve the others.
            self.take_changes()?;
        }
        loop {
            self.wait(limits.min_bytes.max(1) as u64, deadline).await?;
            // Boxed, so that a waiting reader does not hold its memory.
            let fetched = Box::pin(self.read(limits)).await?;
            // A trim may have overtaken the read: its cursor is then unchecked.
            if !fetched.is_empty() || self.unchecked.first().is_none() {
                return Ok(fetched);
            }
        }
    }

    /// Waits until at least `min_bytes` can be read, the deadline has passed, or the node begins to stop.
    async fn wait(&mut self, min_bytes: u64, deadline: Instant) -> Result<(), FetchError> {
        let mut waiting = None;
        let mut is_late = false;
        loop {
            self.check_changed().await?;
            if self.available >= min_bytes || is_late {
                return Ok(());
            }
            is_late = Instant::now() >= deadline;
            if is_late {
                self.take_changes()?;
                continue;
            }
            if self.context.draining.is_cancelled() {
                return if self.available > 0 {
                    Ok(())
                } else {
                    Err(FetchError { partition: None, error: Error::Draining })
                };
            }
            waiting.get_or_insert_with(FetchWait::begin);
            tokio::select! {
                biased;
                () = self.context.draining.cancelled() => {}
                change = self.changes.next() => self.note(change)?,
                () = self.context.node_lease.until_expired_is(true) => {
                    return Err(FetchError { partition: None, error: Error::NodeLeaseExpired });
                }
                () = sleep_until(deadline) => {}
            }
        }
    }

    /// Collects the pending notifications about changed partitions, without waiting.
    fn take_changes(&mut self) -> Result<(), FetchError> {
        // At most one change per cursor, so that constantly changing partitions cannot keep this loop running.
        for _ in 0..self.cursors.len() {
            let Some(change) = self.changes.next_now() else { break };
            self.note(change)?;
        }
        Ok(())
    }

    fn note(&mut self, change: Change) -> Result<(), FetchError> {
        if change.is_closed {
            return Err(self.fail(change.index, Error::LeaderUnavailable));
        }
        self.unchecked.insert(change.index);
        Ok(())
    }

    async fn check_changed(&mut self) -> Result<(), FetchError> {
        while let Some(index) = self.unchecked.first() {
            let checked = self.check(index).await;
            // Remove it only after the check, so that the next call repeats a cancelled check.
            self.unchecked.remove(index);
            match checked {
                Ok(available) => self.set_available(index, available),
                Err(error) => return Err(self.fail(index, error)),
            }
        }
        Ok(())
    }

    /// Resolves a cursor's position again if its next offset is no longer in the log. Returns the number of bytes
    /// readable from the cursor.
    async fn check(&mut self, index: usize) -> Result<u64, Error> {
        #[cfg(test)]
        self.checks.push(index);
        let cursor = &mut self.cursors[index];
        let offsets = cursor.partition.offsets();
        let log_start = cursor.partition.log_start();
        let end = self.bound.end(offsets);
        if cursor.next > offsets.log_end && cursor.position == StartPosition::Earliest {
            // A repair has shortened the log. A reader that began at the end continues at the new end.
            cursor.next = end;
        } else if cursor.next < log_start || cursor.next > offsets.log_end {
            let now = self.context.clock.wall();
            cursor.next = Box::pin(resolve(&cursor.partition, cursor.position, self.reset, self.bound, now)).await?;
        }

        if cursor.next < self.bound.batches_end(offsets) {
            self.passable.remove(index);
            return Ok(cursor.partition.bytes_from(cursor.next));
        }
        if cursor.next < end {
            self.passable.insert(index);
        }
        Ok(0)
    }

    /// Reads the partitions with unread data round-robin, up to `max_bytes` in total, and advances their positions.
    async fn read<T: Batches>(&mut self, limits: FetchLimits) -> Result<Vec<Fetched<T>>, FetchError> {
        let mut found = Vec::new();
        let mut left = limits.max_bytes;
        let mut turn = self.turn;
        for _ in 0..self.readable.count() {
            let Some(index) = self.readable.first_from(turn).or_else(|| self.readable.first()).filter(|_| left > 0)
            else {
                break;
            };
            match self.cursors[index]
                .read::<T>(self.bound, left, limits.max_offsets, &self.context.leaders, &self.memory)
                .await
            {
                // Only deleted records are left below the bound. The partition is read again when it changes.
                Ok(Some(fetched)) if fetched.next_offset == fetched.start => self.set_available(index, 0),
                Ok(Some(fetched)) => {
                    left = left.saturating_sub(fetched.batches.length());
                    found.push((index, fetched));
                }
                Ok(None) => self.unchecked.insert(index),
                Err(error) if found.is_empty() => return Err(self.fail(index, error)),
                // The next call begins with this partition, and returns its error.
                Err(_) => break,
            }
            turn = index + 1;
        }
        self.turn = turn;
        while let Some(index) = self.passable.first() {
            self.passable.remove(index);
            found.extend(self.cursors[index].skip(self.bound).map(|passed| (index, passed)));
        }

        let moved = found.into_iter().map(|(index, fetched)| {
            self.cursors[index].move_to(fetched.next_offset);
            self.unchecked.insert(index);
            fetched
        });
        Ok(moved.collect())
    }

    /// Excludes an unreadable partition from further reads, and returns its error.
    fn fail(&mut self, index: usize, error: Error) -> FetchError {
        if matches!(error, Error::Overloaded { .. }) {
            return FetchError { partition: None, error };
        }
        self.set_available(index, 0);
        self.passable.remove(index);
        let partition = &self.cursors[index].partition;
        FetchError::of(partition, self.context.explain(partition, error))
    }

    fn set_available(&mut self, index: usize, bytes: u64) {
        let before = std::mem::replace(&mut self.cursors[index].available, bytes);
        self.available = self.available - before + bytes;
        if bytes > 0 {
            self.readable.insert(index);
        } else {
            self.readable.remove(index);
        }
    }
}

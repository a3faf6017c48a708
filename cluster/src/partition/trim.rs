//! Removes a log's oldest records, either on request (a trim) or through retention.
//!
//! The caller gets the result when the new start of the log is durable. The files are deleted later, because a file
//! system may take long to free gigabytes.

use std::sync::Arc;
use std::time::Duration;

use tidegate_model::error::{Error, RangeReason, TransactionError};
use tidegate_model::tasks::spawn;
use tidegate_storage::{ExpiredSegments, PartitionLog, RemovedSegments, RetentionHold, RetentionPolicy};
use tidegate_types::{Offset, TopicPartition};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Partition, PartitionOffsets};
use crate::limits::{Limit, LimitKind, Permits};

impl Partition {
    /// Waits for this partition's turn to delete its oldest records (a trim). A node runs one trim at a time, because
    /// the log start offsets of all partitions are stored in one file. `trims` is the semaphore on which the caller
    /// waits for that turn.
    ///
    /// # Errors
    /// [`Error::Overloaded`] at the deadline.
    pub(crate) async fn trim_permits(&self, trims: &Limit, deadline: Instant) -> Result<Permits, Error> {
        let mut permits = Permits::default();
        permits.wait(&self.limits().segments, 1, deadline).await?;
        permits.wait(trims, 1, deadline).await?;
        Ok(permits)
    }

    /// Removes the records before the offset `before`. Returns the new start of the log, which may be greater than
    /// `before`. Once polled, the trim runs to its end, even if the caller stops waiting.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] beyond the high watermark; [`Error::LeaderUnavailable`] if the partition is closed;
    /// the disk's error. [`Error::WriteOutcomeUnknown`] if the log may have been trimmed.
    pub(crate) async fn trim(self: &Arc<Self>, before: u64, permits: Permits) -> Result<Offset, Error> {
        let offsets = self.watch();
        let trim = move |log: &mut PartitionLog| {
            let to = trim_target(before, log.log_start(), offsets.borrow().high_watermark)?;
            if to == log.log_end()
                && let Err(error) = log.seal_active()
            {
                tracing::warn!(%error, "the last segment of a trimmed log stays on the disk");
            }
            let removed = log.trim_to(to)?;
            Ok((log.log_start(), Some(removed)))
        };
        self.remove_segments(trim, Duration::ZERO, permits).await
    }

    /// Deletes the records before `before` on the leader ([`Partition::trim`]), and waits until the in-sync followers
    /// have deleted them too.
    ///
    /// # Errors
    /// Also [`Error::WriteOutcomeUnknown`] if the leadership ends first, because the next leader may still have the
    /// records. [`TransactionError::Conflict`] if `before` is beyond the last stable offset.
    pub(crate) async fn trim_replicas(self: &Arc<Self>, before: u64, permits: Permits) -> Result<Offset, Error> {
        let PartitionOffsets { role, high_watermark, last_stable, .. } = self.offsets();
        let mut offsets = self.watch();
        if role.refusal().is_some() {
            return Err(Error::LeaderUnavailable);
        }
        // Only the leader checks this. A follower that is behind may lack the marker of a trimmed transaction.
        if trim_target(before, self.reader.log_start(), high_watermark)? > last_stable {
            return Err(Error::Transaction(TransactionError::Conflict));
        }

        let start = self.trim(before, permits).await?;
        let ended = offsets
            .wait_for(|now| now.role != role || now.followers.is_none_or(|followers| followers.log_start >= before))
            .await;
        if ended.is_ok_and(|now| now.role == role) { Ok(start) } else { Err(Error::WriteOutcomeUnknown) }
    }

    /// Applies the topic's retention settings. Returns once the removal is durable or has failed. Once polled, it runs
    /// to completion.
    pub(crate) async fn expire(self: &Arc<Self>, hold: Option<RetentionHold>, permits: Permits) {
        let offsets = self.watch();
        let config = Arc::clone(&self.config);
        let clock = Arc::clone(&self.context.clock);
        let delay = Duration::from_millis(config.get().file_delete_delay_ms);
        let id = self.id.clone();
        let expire = move |log: &mut PartitionLog| {
            // The config as it is now: it may have changed while the log was busy.
            let policy = RetentionPolicy { hold, ..RetentionPolicy::from(&*config.get()) };
            let Some((expired, removed)) = log.expire(offsets.borrow().last_stable, &policy, clock.moment())? else {
                return Ok(((), None));
            };
            report(&id, &expired);
            Ok(((), Some(removed)))
        };
        match self.remove_segments(expire, delay, permits).await {
            Ok(()) | Err(Error::LeaderUnavailable) => {}
            Err(error) => tracing::warn!(partition = %self.id, %error, "retention failed; it will be retried"),
        }
    }

    /// Runs `trim` on the log, and deletes the files of the segments that it removes.
    async fn remove_segments<T: Send + 'static>(
        self: &Arc<Self>,
        trim: impl FnOnce(&mut PartitionLog) -> Result<(T, Option<RemovedSegments>), Error> + Send + 'static,
        delay: Duration,
        permits: Permits,
    ) -> Result<T, Error> {
        let partition = Arc::clone(self);
        let (reply, result) = oneshot::channel();
        let work = async move {
            let trimmed = partition.with_log(move |log| {
                let was_writable = log.is_writable();
                trim(log).map_err(
                    |error| if was_writable && !log.is_writable() { Error::WriteOutcomeUnknown } else { error },
                )
            });
            let trimmed = trimmed.await.flatten();
            drop(permits);

            let tasks = partition.tasks.clone();
            let delayed = partition.limits().delayed_removals.clone();
            let removals = partition.context.limits.of(LimitKind::FileRemovals).clone();
            // A handle would keep the partition open during the delay.
            drop(partition);
            match trimmed {
                Ok((result, removed)) => {
                    // The caller may have stopped waiting.
                    let _ = reply.send(Ok(result));
                    if let Some(removed) = removed {
                        tasks.delete(removed, delay, &delayed, &removals).await;
                    }
                }
                Err(error) => _ = reply.send(Err(error)),
            }
        };
        spawn(self.tasks.tracker().track_future(work));
        result.await.unwrap_or(Err(Error::WriteTimeout))
    }
}

/// Validates a request to delete the records before `before`, and returns the offset to trim to. An offset beyond the
/// high watermark is rejected, because no client could have read those records.
fn trim_target(before: u64, log_start: Offset, high_watermark: Offset) -> Result<Offset, Error> {
    let beyond = || Error::OffsetOutOfRange {
        requested: before,
        earliest: log_start,
        latest: high_watermark,
        reason: RangeReason::Future,
    };
    Offset::new(before).filter(|to| *to <= high_watermark).ok_or_else(beyond)
}

fn report(partition: &TopicPartition, expired: &ExpiredSegments) {
    let ExpiredSegments { start, bytes, trimmed, by_age, by_size, .. } = *expired;
    let segments = expired.segments();
    metrics::counter!("tidegate_retention_deleted_segments_total").increment(segments as u64);
    metrics::counter!("tidegate_retention_deleted_bytes_total").increment(bytes);
    tracing::info!(%partition, segments, bytes, log_start = %start, by_age, by_size, trimmed, "retention deleted old segments");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log can be trimmed to any offset up to the high watermark, and to none beyond it.
    #[test]
    fn unread_records_are_not_trimmed() {
        let offset = |n| Offset::new(n).unwrap();
        for before in [0, 5, 9, 10] {
            assert_eq!(trim_target(before, offset(5), offset(10)).unwrap(), offset(before));
        }
        for before in [11, Offset::MAX.get(), Offset::MAX.get() + 1, u64::MAX] {
            match trim_target(before, offset(5), offset(10)) {
                Err(Error::OffsetOutOfRange { requested, earliest, latest, reason: RangeReason::Future }) => {
                    assert_eq!((requested, earliest, latest), (before, offset(5), offset(10)));
                }
                other => panic!("{before}: {other:?}"),
            }
        }
    }
}

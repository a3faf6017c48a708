//! Resolves start positions and offset queries, such as "earliest" or a timestamp, to offsets in a partition.

use std::time::Duration;

use tidegate_model::error::{Error, RangeReason};
use tidegate_model::log_state::Seen;
use tidegate_types::{LeaderEpoch, Offset, Timestamp};

use super::fetched::ReadBound;
use crate::forward::{Log, Search};
use crate::partition::PartitionOffsets;

/// Where reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartPosition {
    /// At this offset.
    Offset(u64),
    /// At the first record with at least this timestamp, in ms since 1970-01-01 UTC; at the end if there is none.
    Timestamp(i64),
    /// This number of records before the end.
    Tail(u64),
    /// At the earliest record.
    Earliest,
    /// At the end: only records that are written from now on.
    Latest,
}

/// Where to continue if the requested offset is outside the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Fail with [`Error::OffsetOutOfRange`].
    #[default]
    Error,
    /// At the earliest record.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record that is at most this old.
    Duration(Duration),
}

/// An offset to look up in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The earliest offset.
    Earliest,
    /// The last stable offset.
    Latest,
    /// The record with the largest timestamp.
    MaxTimestamp,
    /// The first record with at least this timestamp, in ms since 1970-01-01 UTC.
    Timestamp(i64),
}

/// A partition's offsets, and the result of an [`OffsetQuery`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetLookup {
    /// The first offset that the log holds.
    pub earliest: Offset,
    /// The high watermark: records below it are acknowledged.
    pub latest: Offset,
    /// No transaction is open below this offset.
    pub last_stable: Offset,
    /// The offset after the last non-transactional or committed record below `last_stable`.
    pub records_end: Offset,
    /// Whether the leader has established its high watermark. If not, `latest`, `last_stable` and `records_end` are
    /// only lower bounds.
    pub is_end_known: bool,
    /// The epoch of the partition's leader.
    pub leader_epoch: LeaderEpoch,
    /// The offset that was asked for, with the timestamp of its record if there is one. `None` if no record matches, or
    /// nothing was asked.
    pub answer: Option<(Offset, Option<Timestamp>)>,
}

/// Evaluates `query` over the non-transactional and committed records below the last stable offset.
///
/// # Errors
/// A disk error, or [`Error::LeaderUnavailable`] if the result depends on a high watermark that the leader has not
/// established yet.
pub(crate) async fn answer(partition: &Log, query: Option<OffsetQuery>) -> Result<OffsetLookup, Error> {
    let offsets = partition.offsets();
    let PartitionOffsets { high_watermark: latest, last_stable, records_end, .. } = offsets;
    let earliest = partition.log_start();
    let answer = match query {
        None => None,
        Some(OffsetQuery::Earliest) => Some((earliest, None)),
        Some(OffsetQuery::Latest) => Some((last_stable, None)),
        Some(OffsetQuery::MaxTimestamp) => find(partition, Search::MaxTimestamp, last_stable).await?,
        Some(OffsetQuery::Timestamp(millis)) => find(partition, Search::Timestamp(millis), last_stable).await?,
    };

    let is_end_known = offsets.known_end().is_some();
    let is_final = answer.is_some() && matches!(query, Some(OffsetQuery::Earliest | OffsetQuery::Timestamp(_)));
    if !is_end_known && !is_final {
        return Err(Error::LeaderUnavailable);
    }
    Ok(OffsetLookup {
        earliest,
        latest,
        last_stable,
        records_end,
        is_end_known,
        leader_epoch: partition.epoch(),
        answer,
    })
}

impl StartPosition {
    /// Returns how far the reader is known to have read: the offset if this start position is an explicit offset, and
    /// nothing otherwise. A leader whose log ends before that offset is stale.
    pub(crate) fn seen(self) -> Seen {
        if let Self::Offset(offset) = self { Seen::Offset(offset) } else { Seen::Nothing }
    }
}

/// The offset that `position` means now in a log that can be read up to `bound`.
///
/// # Errors
/// [`Error::OffsetOutOfRange`] if the log does not hold the offset and `reset` is [`OffsetReset::Error`];
/// [`Error::LeaderUnavailable`] if the result depends on a high watermark that the leader has not established yet; or a
/// disk error.
pub(crate) async fn resolve(
    partition: &Log,
    position: StartPosition,
    reset: OffsetReset,
    bound: ReadBound,
    now: Timestamp,
) -> Result<Offset, Error> {
    let log_start = partition.log_start();
    let offsets = partition.offsets();
    let end = bound.end(offsets);
    let known_end = offsets.known_end().map(|_| end);
    // A reader at `latest` gets no record that an earlier leader may have made readable.
    let latest =
        if bound == ReadBound::LastStable { offsets.latest_start } else { known_end.unwrap_or(offsets.log_end) };

    let requested = match position {
        StartPosition::Earliest => return Ok(log_start),
        StartPosition::Latest => return Ok(latest),
        StartPosition::Tail(count) => return partition.tail(count, known_end.ok_or(Error::LeaderUnavailable)?).await,
        StartPosition::Timestamp(millis) => return first_since(partition, millis, end, known_end).await,
        StartPosition::Offset(requested) => requested,
    };
    let reason = match Offset::new(requested) {
        Some(offset) if offset < log_start => RangeReason::Trimmed,
        Some(offset) if offset <= offsets.log_end => return Ok(offset),
        // A former leader has removed its last records, and has not copied those of the new one yet.
        _ if matches!(partition, Log::Local(local) if !local.offsets().is_serving()) => {
            return Err(Error::LeaderUnavailable);
        }
        _ => RangeReason::Future,
    };
    match reset {
        OffsetReset::Earliest => Ok(log_start),
        OffsetReset::Latest => Ok(latest),
        OffsetReset::Duration(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            first_since(partition, now.millis().saturating_sub(age_ms), end, known_end).await
        }
        OffsetReset::Error => Err(Error::OffsetOutOfRange { requested, earliest: log_start, latest, reason }),
    }
}

/// Returns the position and the bound with which a read by key resolves `position`. The last stable offset would be
/// too early as a start, because such a read passes the open transactions of other keys.
pub(crate) fn for_key(position: StartPosition) -> (StartPosition, ReadBound) {
    match position {
        StartPosition::Latest => (StartPosition::Tail(0), ReadBound::LastStable),
        StartPosition::Timestamp(_) => (position, ReadBound::HighWatermark),
        _ => (position, ReadBound::LastStable),
    }
}

async fn first_since(partition: &Log, millis: i64, end: Offset, known_end: Option<Offset>) -> Result<Offset, Error> {
    let found = partition.search(Search::Timestamp(millis), end).await?;
    found.map(|(offset, _)| offset).or(known_end).ok_or(Error::LeaderUnavailable)
}

async fn find(partition: &Log, search: Search, end: Offset) -> Result<Option<(Offset, Option<Timestamp>)>, Error> {
    Ok(partition.search(search, end).await?.map(|(offset, timestamp)| (offset, Some(timestamp))))
}

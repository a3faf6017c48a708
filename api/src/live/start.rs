//! Where a subscription to a topic begins.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use tidegate_cluster::{
    Error, Gap, Gateway, InvalidCursor, LogHandle, LogPosition, ResumedCursor, StartPosition, Topic,
};
use tidegate_types::{Offset, PartitionIndex};
use utoipa::ToSchema;

use super::snapshot::Snapshot;
use crate::error::ApiError;

/// A place in all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NamedStart {
    Earliest,
    Latest,
    State,
}

/// Where a subscription begins: at most one of the fields. The default is `"at": "latest"`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"at": "earliest"}))]
pub(crate) struct LiveStart {
    /// `earliest`, `latest` for only new records, or `state` for the latest record of each key and then new records.
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest|state)$")]
    pub(crate) at: Option<NamedStart>,
    /// After the frame that had this cursor, in the partitions of that subscription.
    #[schema(nullable = false)]
    pub(crate) cursor: Option<String>,
    /// At this offset in each partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) offset: Option<u64>,
    /// At these offsets, and only in these partitions.
    #[schema(nullable = false, min_items = 1)]
    pub(crate) offsets: Option<Vec<LiveOffset>>,
    /// At the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timestamp: Option<i64>,
    /// This number of records before the end of each partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) tail: Option<u64>,
}

/// Where a subscription begins in one partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partition": 3, "offset": 1042}))]
pub(crate) struct LiveOffset {
    /// The partition.
    partition: u32,
    /// The offset of the first record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    offset: u64,
}

/// A partition, and where a reader begins in it.
pub(super) struct LogStart {
    pub(super) log: LogHandle,
    pub(super) next: Offset,
    /// As [`LogPosition::tombstone_horizon`].
    pub(super) tombstone_horizon: Offset,
    /// Where the reader was, if the log has lost its end since.
    pub(super) rewound_from: Option<LogPosition>,
    /// Where the reader was, if the log is not known yet. `next` then means nothing.
    pub(super) awaited: Option<LogPosition>,
}

impl LogStart {
    pub(super) fn at(log: LogHandle, next: Offset) -> Self {
        let tombstone_horizon = log.position(next).tombstone_horizon;
        Self { log, next, tombstone_horizon, rewound_from: None, awaited: None }
    }

    /// The start of a reader that was at `position`. The offset [`Offset::MAX`] stands for the end of its epoch.
    ///
    /// # Errors
    /// As [`LogHandle::resume_at`].
    pub(super) fn resumed(log: LogHandle, position: LogPosition) -> Result<Self, Error> {
        if !log.is_known() {
            return Ok(Self { awaited: Some(position), ..Self::at(log, position.next_offset) });
        }
        let next = log.resume_at(position)?;
        let rewound_from = Some(position).filter(|was| was.next_offset > next && was.next_offset != Offset::MAX);
        Ok(Self { rewound_from, tombstone_horizon: position.tombstone_horizon, ..Self::at(log, next) })
    }

    /// Opens a partition. With `may_await`, one without a leader is opened too, if its position needs no look at its
    /// records.
    async fn open(
        gateway: &Gateway,
        topic: &Topic,
        partition: PartitionIndex,
        from: StartPoint,
        may_await: bool,
    ) -> Result<Self, Error> {
        let offset = match from {
            StartPoint::Cursor(position) => Some(position.next_offset),
            StartPoint::Start(StartPosition::Earliest) => Some(Offset::ZERO),
            StartPoint::Start(StartPosition::Latest) => Some(Offset::MAX),
            StartPoint::Start(StartPosition::Offset(offset)) => Offset::new(offset),
            StartPoint::Start(StartPosition::Timestamp(_) | StartPosition::Tail(_)) => None,
        };
        let log = match offset.filter(|_| may_await) {
            Some(_) => gateway.open_or_await_log(topic, partition).await?,
            None => gateway.open_log(topic, partition).await?,
        };

        match (from, offset.filter(|_| !log.is_known())) {
            (StartPoint::Cursor(position), _) => Self::resumed(log, position),
            (StartPoint::Start(_), Some(offset)) => Self::resumed(log.clone(), log.position(offset)),
            (StartPoint::Start(start), None) => Ok(Self::at(log.clone(), log.resolve(start).await?)),
        }
    }
}

/// Where a subscription begins in one partition.
#[derive(Clone, Copy)]
enum StartPoint {
    Cursor(LogPosition),
    Start(StartPosition),
}

/// A resolved [`LiveStart`].
pub(super) struct TopicStart {
    pub(super) topic: Arc<Topic>,
    /// Whether partitions that are added later belong to the subscription.
    pub(super) is_whole: bool,
    pub(super) logs: Vec<LogStart>,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) restore_gaps: RestoreGaps,
}

/// The gaps of a cursor from before a restore. They come before all records.
#[derive(Default)]
pub(super) struct RestoreGaps {
    pub(super) unsent: VecDeque<Gap>,
    /// The client's cursor. Frames have it until the last gap is sent, so a client that reconnects misses none.
    pub(super) cursor: String,
}

/// # Errors
/// 400 `invalid-cursor`, 503 `topic-restoring`.
pub(crate) fn read_cursor(gateway: &Gateway, text: &str, topic: &Topic) -> Result<ResumedCursor, ApiError> {
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| Error::from(InvalidCursor))?;
    Ok(gateway.read_cursor(&bytes, topic)?)
}

impl LiveStart {
    /// The position that applies to all partitions, if one is given. Fails if more than one field is given.
    fn plain_position(&self) -> Result<Option<StartPosition>, ApiError> {
        let at =
            self.at.map(|at| if at == NamedStart::Latest { StartPosition::Latest } else { StartPosition::Earliest });
        let plain = [
            at,
            self.offset.map(StartPosition::Offset),
            self.timestamp.map(StartPosition::Timestamp),
            self.tail.map(StartPosition::Tail),
        ];
        if plain.iter().flatten().count() + usize::from(self.cursor.is_some()) + usize::from(self.offsets.is_some()) > 1
        {
            return Err(ApiError::invalid(
                "",
                "at-most-one-of",
                "at most one of at, cursor, offset, offsets, timestamp and tail is given",
            ));
        }
        Ok(plain.into_iter().flatten().next())
    }

    /// Opens the partitions: those of `cursor` or `offsets`, else those in `chosen`, else all.
    ///
    /// # Errors
    /// 400 `invalid-cursor`, 404 `partition-not-found`, 416 `offset-out-of-range`, 422 `validation-failed`, or why a
    /// partition is closed.
    pub(super) async fn resolve(
        self,
        gateway: &Gateway,
        topic: Arc<Topic>,
        chosen: Option<BTreeSet<u32>>,
    ) -> Result<TopicStart, ApiError> {
        let plain = self.plain_position()?;

        let mut cursor = None;
        let mut restore_gaps = RestoreGaps::default();
        if let Some(text) = self.cursor {
            let resumed = read_cursor(gateway, &text, &topic)?;
            let is_chosen =
                |gap: &Gap| chosen.as_ref().is_none_or(|chosen| chosen.contains(&gap.partition.partition.get()));
            restore_gaps = RestoreGaps { unsent: resumed.gaps.into_iter().filter(is_chosen).collect(), cursor: text };
            cursor = Some(resumed.cursor);
        }

        let resumed: BTreeMap<_, _> =
            cursor.iter().flat_map(|cursor| &cursor.positions).map(|at| (at.partition.get(), *at)).collect();
        let offsets: BTreeMap<_, _> =
            self.offsets.iter().flatten().map(|at| (at.partition, StartPosition::Offset(at.offset))).collect();
        let implied = match (&cursor, &self.offsets) {
            (Some(cursor), _) if !cursor.is_whole => Some(resumed.keys().copied().collect::<BTreeSet<_>>()),
            (_, Some(given)) if given.len() > offsets.len() => {
                return Err(ApiError::invalid("", "duplicate", "offsets has each partition once"));
            }
            (_, Some(_)) => Some(offsets.keys().copied().collect()),
            _ => None,
        };
        if chosen.as_ref().zip(implied.as_ref()).is_some_and(|(chosen, implied)| !chosen.is_subset(implied)) {
            return Err(ApiError::invalid("", "no-position", "the cursor or the offsets lack one of the partitions"));
        }
        let chosen = chosen.or(implied);
        let is_whole = chosen.is_none();
        // A cursor lacks the partitions that were added after it.
        let otherwise = if cursor.is_some() { StartPosition::Offset(0) } else { StartPosition::Latest };
        let position = plain.unwrap_or(otherwise);
        let is_resumed = cursor.is_some_and(|cursor| cursor.is_in_state);
        let snapshot = (is_resumed || self.at == Some(NamedStart::State)).then(|| Snapshot::new(is_resumed));

        let partitions = chosen.unwrap_or_else(|| (0..topic.partition_count()).collect());
        let has_leader = |partition: &u32| {
            topic.partition(PartitionIndex::new(*partition)).is_some_and(|state| state.leader.is_some())
        };
        // The state is sent partition by partition, so it needs them all.
        let may_await = snapshot.is_none() && partitions.iter().any(has_leader);
        let mut logs = Vec::new();
        for partition in partitions {
            let start = StartPoint::Start(*offsets.get(&partition).unwrap_or(&position));
            let from = resumed.get(&partition).copied().map_or(start, StartPoint::Cursor);
            let opened = LogStart::open(gateway, &topic, PartitionIndex::new(partition), from, may_await).await;
            logs.push(opened.map_err(|error| ApiError::from(error).with("partition", partition))?);
        }
        if logs.is_empty() {
            return Err(ApiError::invalid("", "out-of-range", "a subscription has at least one partition"));
        }
        Ok(TopicStart { topic, is_whole, logs, snapshot, restore_gaps })
    }
}

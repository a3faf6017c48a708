//! Resolves the start position of a topic subscription to an offset in each partition.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use tidegate_cluster::{
    Error, Gap, Gateway, InvalidCursor, LogHandle, LogPosition, ResumedCursor, StartPosition, Topic,
};
use tidegate_types::{Key, Offset, PartitionIndex};
use utoipa::ToSchema;

use super::snapshot::Snapshot;
use crate::error::ApiError;
use crate::filter::Filter;
use crate::search::tail::TailScan;

/// A named start position that applies to all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NamedStart {
    Earliest,
    Latest,
    State,
}

/// Where a subscription starts. Set at most one field. The default is `"at": "latest"`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(example = json!({"at": "earliest"}))]
pub(crate) struct LiveStart {
    /// `earliest`, `latest` for only new records, or `state` for the latest record of each key and then new records.
    #[schema(value_type = Option<String>, nullable = false, pattern = "^(earliest|latest|state)$")]
    pub(crate) at: Option<NamedStart>,
    /// Resume after the frame that carried this cursor, with the same partitions as that subscription.
    #[schema(nullable = false)]
    pub(crate) cursor: Option<String>,
    /// Start at this offset in each partition.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) offset: Option<u64>,
    /// Start at these offsets, and read only these partitions.
    #[schema(nullable = false, min_items = 1)]
    pub(crate) offsets: Option<Vec<LiveOffset>>,
    /// Start at the first record at or after this timestamp, in ms since 1970-01-01 UTC.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) timestamp: Option<i64>,
    /// Start this many records before the end of each partition. With a filter, only matching records count.
    #[schema(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    pub(crate) tail: Option<u64>,
}

/// Where a subscription begins in one partition.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(example = json!({"partition": 3, "offset": 1042}))]
pub(crate) struct LiveOffset {
    /// The partition.
    pub(super) partition: u32,
    /// The offset of the first record.
    #[schema(maximum = 9_007_199_254_740_991_i64)]
    offset: u64,
}

/// A partition, and where a reader begins in it.
pub(super) struct LogStart {
    pub(super) log: LogHandle,
    pub(super) next: Offset,
    /// The offset below which this reader needs no tombstones. If compaction removes an unread tombstone at or above
    /// this offset, the reader has missed a deletion.
    pub(super) tombstone_horizon: Offset,
    /// The reader's previous position, if the log has since been truncated below it.
    pub(super) rewound_from: Option<LogPosition>,
    /// The position to resume from once the log becomes available. While this is set, `next` is meaningless.
    pub(super) awaited: Option<LogPosition>,
}

impl LogStart {
    pub(super) fn at(log: LogHandle, next: Offset) -> Self {
        let tombstone_horizon = log.position(next).tombstone_horizon;
        Self { log, next, tombstone_horizon, rewound_from: None, awaited: None }
    }

    /// Resumes a reader from `position`. The offset [`Offset::MAX`] marks a reader that asked for `latest` while the
    /// partition had no leader.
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

    /// Opens a partition for a subscription. With `may_await`, a partition without a leader is not an error: the
    /// subscription waits for a leader. A start by timestamp or by distance from the end cannot wait, because it must
    /// be looked up in the log now.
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

    /// Opens a key's partition through the key index. With `is_state`, the reader starts at the key's value.
    async fn open_key(
        gateway: &Gateway,
        topic: &Topic,
        key: &Key,
        from: StartPoint,
        is_state: bool,
    ) -> Result<Self, Error> {
        let log = gateway.open_key_log(topic, key).await?;
        let position = match from {
            StartPoint::Start(_) if is_state => return Ok(Self::at(log.clone(), log.resolve_value().await?)),
            StartPoint::Start(start) => return Ok(Self::at(log.clone(), log.resolve(start).await?)),
            StartPoint::Cursor(position) => position,
        };

        // The tombstones of other keys do not concern this reader.
        let mut start = Self::resumed(log, position)?;
        let horizon = start.log.tombstone_horizon()?;
        if horizon > start.next.max(start.tombstone_horizon) && start.log.has_key_before(start.next).await? {
            start.tombstone_horizon = horizon;
        }
        Ok(start)
    }
}

/// Where a subscription begins in one partition.
#[derive(Clone, Copy)]
enum StartPoint {
    Cursor(LogPosition),
    Start(StartPosition),
}

/// A subscription's requested start ([`LiveStart`]), resolved to an offset in each partition.
pub(super) struct TopicStart {
    pub(super) topic: Arc<Topic>,
    /// Whether partitions that are added later belong to the subscription.
    pub(super) is_whole: bool,
    pub(super) logs: Vec<LogStart>,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) restore_gaps: RestoreGaps,
    /// The request's `tail`.
    tail: Option<u64>,
}

impl TopicStart {
    /// Moves a start that was resolved from `tail` back, so that it counts only the records that match `filter`.
    ///
    /// # Errors
    /// As [`TailScan::start_of`].
    pub(super) async fn count_matches(
        mut self,
        gateway: &Gateway,
        filter: Option<&Arc<Filter>>,
    ) -> Result<Self, ApiError> {
        let is_indexed = self.logs.iter().all(|start| start.log.key().is_some());
        let filter = filter.filter(|filter| !(is_indexed && filter.is_only_key()));
        let Some((filter, count)) = filter.zip(self.tail) else { return Ok(self) };

        let mut scan = TailScan::new(gateway, filter, count, self.logs.len());
        for start in &mut self.logs {
            let next = Box::pin(scan.start_of(&start.log)).await?;
            *start = LogStart::at(start.log.clone(), next);
        }
        Ok(self)
    }
}

/// The offset ranges that are missing because the topic was restored from a backup. If the client's position predates
/// the restore, they are reported before any records are sent.
#[derive(Default)]
pub(super) struct RestoreGaps {
    pub(super) unsent: VecDeque<Gap>,
    /// The position from which the client resumed. Frames keep this cursor until all missing offset ranges have been
    /// reported, so that a client that reconnects in between still learns of them.
    pub(super) cursor: String,
}

/// Decodes the cursor with which a client resumes reading `topic`.
///
/// # Errors
/// 400 `invalid-cursor`, 503 `topic-restoring`.
pub(crate) async fn read_cursor(gateway: &Gateway, text: &str, topic: &Topic) -> Result<ResumedCursor, ApiError> {
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| Error::from(InvalidCursor))?;
    Ok(gateway.read_cursor(&bytes, topic).await?)
}

impl LiveStart {
    /// Returns the start position given by `at`, `offset`, `timestamp` or `tail`, if any. Fails if the request
    /// specifies more than one start.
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
                "specify at most one of at, cursor, offset, offsets, timestamp and tail",
            ));
        }
        Ok(plain.into_iter().flatten().next())
    }

    /// Opens the partitions named by `cursor` or `offsets`, otherwise the partitions in `chosen`, otherwise all. With
    /// `key`, only that key is read, through the topic's key index.
    ///
    /// # Errors
    /// 400 `invalid-cursor`, 404 `partition-not-found`, 416 `offset-out-of-range`, 422 `validation-failed`, or the
    /// error from opening a partition's log.
    pub(super) async fn resolve(
        self,
        gateway: &Gateway,
        topic: Arc<Topic>,
        mut chosen: Option<BTreeSet<u32>>,
        key: Option<&Key>,
    ) -> Result<TopicStart, ApiError> {
        let plain = self.plain_position()?;
        if let Some(partition) = key.map(|key| key.partition(topic.partition_count()).get()) {
            chosen = Some(BTreeSet::from([partition]));
        }

        let mut cursor = None;
        let mut restore_gaps = RestoreGaps::default();
        if let Some(text) = self.cursor {
            let resumed = read_cursor(gateway, &text, &topic).await?;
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
                return Err(ApiError::invalid("", "duplicate", "offsets must not list a partition twice"));
            }
            (_, Some(_)) => Some(offsets.keys().copied().collect()),
            _ => None,
        };
        if chosen.as_ref().zip(implied.as_ref()).is_some_and(|(chosen, implied)| !chosen.is_subset(implied)) {
            return Err(ApiError::invalid("", "no-position", "a requested partition is not in `cursor` or `offsets`"));
        }
        let chosen = chosen.or(implied);
        let is_whole = chosen.is_none();
        // A cursor does not include partitions that were added after it was issued.
        let otherwise = if cursor.is_some() { StartPosition::Offset(0) } else { StartPosition::Latest };
        let position = plain.unwrap_or(otherwise);
        let is_resumed = cursor.is_some_and(|cursor| cursor.is_in_state);
        let is_state = self.at == Some(NamedStart::State);
        let snapshot = ((is_resumed || is_state) && key.is_none()).then(|| Snapshot::new(is_resumed));

        let partitions = chosen.unwrap_or_else(|| (0..topic.partition_count()).collect());
        let has_leader = |partition: &u32| {
            topic.partition(PartitionIndex::new(*partition)).is_some_and(|state| state.leader.is_some())
        };
        // A snapshot is sent one partition at a time, so every partition must be available.
        let may_await = snapshot.is_none() && partitions.iter().any(has_leader);
        let mut logs = Vec::new();
        for partition in partitions {
            let start = StartPoint::Start(*offsets.get(&partition).unwrap_or(&position));
            let from = resumed.get(&partition).copied().map_or(start, StartPoint::Cursor);
            let opened = match key {
                Some(key) => Box::pin(LogStart::open_key(gateway, &topic, key, from, is_state)).await,
                None => LogStart::open(gateway, &topic, PartitionIndex::new(partition), from, may_await).await,
            };
            logs.push(opened.map_err(|error| ApiError::from(error).with("partition", partition))?);
        }
        if logs.is_empty() {
            return Err(ApiError::invalid("", "out-of-range", "a subscription needs at least one partition"));
        }
        Ok(TopicStart { topic, is_whole, logs, snapshot, restore_gaps, tail: self.tail })
    }
}

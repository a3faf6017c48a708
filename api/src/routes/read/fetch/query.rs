//! The query parameters of a fetch: where it begins, how much it returns, and how long it waits.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use tidegate_cluster::{FetchLimits, FetchRequest, Isolation, OffsetReset, StartPosition};
use tidegate_types::{Limits, Offset};
use utoipa::{IntoParams, ToSchema};

use crate::error::ApiError;
use crate::filter::{Filter, with_filter_fields};
use crate::records::write_json::{ValueFormat, ValueShape};
use crate::records::write_page::PageLimits;
use crate::request::{KeyEncoding, require_range};
use crate::schemas::offsets::End;

impl From<End> for StartPosition {
    fn from(end: End) -> Self {
        match end {
            End::Earliest => Self::Earliest,
            End::Latest => Self::Latest,
        }
    }
}

/// The isolation level, which determines the transactional records that a reader sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum IsolationName {
    /// Only committed records, up to the last stable offset.
    #[default]
    ReadCommitted,
    /// Also the records of open and aborted transactions, up to the high watermark.
    ReadUncommitted,
}

impl From<IsolationName> for Isolation {
    fn from(name: IsolationName) -> Self {
        match name {
            IsolationName::ReadCommitted => Self::Committed,
            IsolationName::ReadUncommitted => Self::Uncommitted,
        }
    }
}

with_filter_fields! {
    param;
    /// The records to fetch. At most one of `offset`, `timestamp`, `tail`, `at` and `cursor` sets the start; the
    /// default is `at=earliest`.
    #[derive(Debug, Default, Deserialize, IntoParams)]
    #[into_params(parameter_in = Query)]
    #[serde(default)]
    pub(crate) struct FetchQuery {
        /// Start at this offset.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        offset: Option<u64>,
        /// Start at the first record with at least this timestamp, in ms since 1970-01-01 UTC.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        timestamp: Option<i64>,
        /// Start this many records before the end. With a filter, only matching records count.
        #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
        tail: Option<u64>,
        /// Start at the `earliest` record, or at the end (`latest`), to get only new records.
        #[param(inline, nullable = false)]
        at: Option<End>,
        /// What to do if the offset is out of range: return an `error`, or start at the `earliest` record, at the end
        /// (`latest`), or at the first record that is no older than a duration (`duration:PT1H`).
        #[param(nullable = false, default = "error", pattern = "^(error|earliest|latest|duration:P.+)$")]
        offset_reset: Option<String>,
        /// Maximum number of records.
        #[param(nullable = false, minimum = 1, maximum = 10_000, default = 500)]
        max_records: Option<usize>,
        /// Maximum size of the response in bytes. The first record is returned even if it is larger.
        #[param(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
        max_bytes: Option<usize>,
        /// Number of bytes to wait for.
        #[param(nullable = false, minimum = 0, maximum = 67_108_864, default = 1)]
        min_bytes: Option<usize>,
        /// Maximum time to wait for `min_bytes`, in ms. After that, the response can be smaller or empty.
        #[param(nullable = false, minimum = 0, maximum = 55_000, default = 0)]
        max_wait_ms: Option<u64>,
        /// How values are represented: `auto` (default) as they were produced, or as `json`, `text` or `base64` where
        /// the value allows it.
        #[param(inline, nullable = false)]
        encoding: Option<ValueShape>,
        /// Start at this partition's position in a cursor from a live stream.
        #[param(nullable = false)]
        pub(super) cursor: Option<String>,
        ..FilterFields,
        /// The rack of the client. If an in-sync replica is there, the response names its node in `Preferred-Replica`.
        #[param(nullable = false)]
        pub(super) rack: Option<String>,
        /// `read_committed` (default) ends before the first open transaction, and leaves aborted records out.
        /// `read_uncommitted` also returns the records of open and aborted transactions.
        #[param(inline, nullable = false)]
        isolation: Option<IsolationName>,
    }
}

/// The batches to fetch. At most one of `offset`, `timestamp`, `tail` and `at` sets the start; the default is
/// `at=earliest`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct FetchBatchesQuery {
    /// Start with the batch that contains this offset.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// Start with the batch that contains the first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// Start this many records before the end.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    tail: Option<u64>,
    /// Start at the `earliest` record, or at the end (`latest`), to get only new records.
    #[param(inline, nullable = false)]
    at: Option<End>,
    /// What to do if the offset is out of range: return an `error`, or start at the `earliest` record, at the end
    /// (`latest`), or at the first record that is no older than a duration (`duration:PT1H`).
    #[param(nullable = false, default = "error", pattern = "^(error|earliest|latest|duration:P.+)$")]
    offset_reset: Option<String>,
    /// Maximum size of the response in bytes. The first batch is returned even if it is larger.
    #[param(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
    max_bytes: Option<usize>,
    /// Number of bytes to wait for.
    #[param(nullable = false, minimum = 0, maximum = 67_108_864, default = 1)]
    min_bytes: Option<usize>,
    /// Maximum time to wait for `min_bytes`, in ms. After that, the response can be smaller or empty.
    #[param(nullable = false, minimum = 0, maximum = 55_000, default = 0)]
    max_wait_ms: Option<u64>,
    /// The rack of the client. If an in-sync replica is there, the response names its node in `Preferred-Replica`.
    #[param(nullable = false)]
    pub(super) rack: Option<String>,
    /// `read_committed` (default) ends before the first open transaction, and leaves aborted records out.
    /// `read_uncommitted` also returns the records of open and aborted transactions.
    #[param(inline, nullable = false)]
    isolation: Option<IsolationName>,
}

/// The records of a key to fetch. At most one of `offset`, `timestamp`, `tail`, `at` and `cursor` sets the start; the
/// default is `at=earliest`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct FetchKeyQuery {
    /// How the key in the path is written: `percent` (default) or `base64url`.
    #[param(inline, nullable = false)]
    pub(in crate::routes) key_encoding: Option<KeyEncoding>,
    /// Start at this offset of the key's partition.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    offset: Option<u64>,
    /// Start at the partition's first record with at least this timestamp, in ms since 1970-01-01 UTC.
    #[param(nullable = false, maximum = 9_007_199_254_740_991_i64)]
    timestamp: Option<i64>,
    /// Start this many of the key's records before the end.
    #[param(nullable = false, maximum = 10_000)]
    tail: Option<u64>,
    /// Start at the `earliest` record, or at the end (`latest`), to get only new records.
    #[param(inline, nullable = false)]
    at: Option<End>,
    /// Start at a cursor from a live stream that includes the key's partition.
    #[param(nullable = false)]
    pub(in crate::routes) cursor: Option<String>,
    /// What to do if the offset is out of range: return an `error`, or start at the `earliest` record, at the end
    /// (`latest`), or at the first record that is no older than a duration (`duration:PT1H`).
    #[param(nullable = false, default = "error", pattern = "^(error|earliest|latest|duration:P.+)$")]
    offset_reset: Option<String>,
    /// Maximum number of records.
    #[param(nullable = false, minimum = 1, maximum = 10_000, default = 500)]
    max_records: Option<usize>,
    /// Maximum size of the response in bytes. The first record is returned even if it is larger.
    #[param(nullable = false, minimum = 1, maximum = 67_108_864, default = 1_048_576)]
    max_bytes: Option<usize>,
    /// Maximum time to wait for a record of the key, in ms. After that, the response is empty.
    #[param(nullable = false, minimum = 0, maximum = 55_000, default = 0)]
    max_wait_ms: Option<u64>,
    /// How values are represented: `auto` (default) as they were produced, or as `json`, `text` or `base64` where the
    /// value allows it.
    #[param(inline, nullable = false)]
    encoding: Option<ValueShape>,
}

/// The largest `tail` of a fetch by key. There is a limit because the index has to count these records.
const KEY_TAIL_MAX: u64 = 10_000;
pub(in crate::routes) const MAX_RECORDS_DEFAULT: usize = 500;
pub(in crate::routes) const MAX_BYTES_DEFAULT: usize = 1 << 20;

impl FetchQuery {
    /// Converts the query to a fetch request and page limits. `of_token` is the filter in the caller's token.
    ///
    /// # Errors
    /// 400 `malformed-parameter`, 422 `validation-failed`.
    pub(super) fn into_request(
        self,
        filter: Option<Arc<Filter>>,
        limits: &Limits,
    ) -> Result<(FetchRequest, PageLimits), ApiError> {
        let max_records = self.max_records.unwrap_or(MAX_RECORDS_DEFAULT);
        require_range("?max_records", max_records, 1, limits.records_per_request)?;
        let format = ValueFormat { shape: self.encoding.unwrap_or_default(), json_depth: limits.json_depth };
        if self.cursor.is_some()
            && (self.offset.is_some() || self.timestamp.is_some() || self.tail.is_some() || self.at.is_some())
        {
            return Err(ApiError::invalid(
                "?cursor",
                "at-most-one-of",
                "a cursor cannot be combined with offset, timestamp, tail or at",
            ));
        }
        let batches = FetchBatchesQuery {
            offset: self.offset,
            timestamp: self.timestamp,
            tail: self.tail,
            at: self.at,
            offset_reset: self.offset_reset,
            max_bytes: self.max_bytes,
            min_bytes: self.min_bytes,
            max_wait_ms: self.max_wait_ms,
            rack: None,
            isolation: self.isolation,
        };
        let mut request = batches.into_request(limits)?;
        let page = PageLimits { max_records, max_bytes: request.limits.max_bytes, format, filter };
        request.limits.max_bytes = page.read_bytes();
        Ok((request, page))
    }
}

impl FetchKeyQuery {
    /// Converts the query to a request for `Gateway::fetch_key` and page limits.
    ///
    /// # Errors
    /// 400 `malformed-parameter`, 422 `validation-failed`.
    pub(in crate::routes) fn into_request(self, limits: &Limits) -> Result<(FetchRequest, PageLimits), ApiError> {
        require_range("?tail", self.tail.unwrap_or(0), 0, KEY_TAIL_MAX)?;
        let query = FetchQuery {
            offset: self.offset,
            timestamp: self.timestamp,
            tail: self.tail,
            at: self.at,
            cursor: self.cursor,
            offset_reset: self.offset_reset,
            max_records: self.max_records,
            max_bytes: self.max_bytes,
            max_wait_ms: self.max_wait_ms,
            encoding: self.encoding,
            ..FetchQuery::default()
        };
        let (mut request, page) = query.into_request(None, limits)?;
        request.limits.max_offsets = Some(page.max_records as u64);
        Ok((request, page))
    }
}

impl FetchBatchesQuery {
    /// Converts the query to a fetch request.
    ///
    /// # Errors
    /// 400 `malformed-parameter`, 422 `validation-failed`.
    pub(super) fn into_request(self, limits: &Limits) -> Result<FetchRequest, ApiError> {
        let max_bytes = self.max_bytes.unwrap_or(MAX_BYTES_DEFAULT.min(limits.max_bytes));
        require_range("?max_bytes", max_bytes, 1, limits.max_bytes)?;
        let min_bytes = self.min_bytes.unwrap_or(1);
        require_range("?min_bytes", min_bytes, 0, limits.max_bytes)?;
        let max_wait_ms = self.max_wait_ms.unwrap_or(0);
        require_range("?max_wait_ms", max_wait_ms, 0, limits.max_wait_ms)?;
        Ok(FetchRequest {
            position: self.position()?,
            reset: parse_reset(self.offset_reset.as_deref())
                .ok_or_else(|| ApiError::malformed_parameter("offset_reset", RESETS))?,
            // A wait for more than `max_bytes` would gain nothing.
            limits: FetchLimits {
                max_bytes,
                min_bytes: min_bytes.min(max_bytes),
                max_wait: Duration::from_millis(max_wait_ms),
                max_offsets: None,
            },
            isolation: self.isolation.unwrap_or_default().into(),
        })
    }

    fn position(&self) -> Result<StartPosition, ApiError> {
        if let Some(tail) = self.tail {
            require_range("?tail", tail, 0, Offset::MAX.get())?;
        }
        let given = [
            self.offset.map(StartPosition::Offset),
            self.timestamp.map(StartPosition::Timestamp),
            self.tail.map(StartPosition::Tail),
            self.at.map(StartPosition::from),
        ];
        let mut given = given.into_iter().flatten();
        let position = given.next().unwrap_or(StartPosition::Earliest);
        if given.next().is_some() {
            return Err(ApiError::invalid(
                "?offset",
                "at-most-one-of",
                "specify at most one of offset, timestamp, tail and at",
            ));
        }
        Ok(position)
    }
}

/// The error message for an invalid `offset_reset`, which lists the accepted values.
pub(super) const RESETS: &str = "must be one of error, earliest, latest and duration:PT1H";

/// Reads an `offset_reset`. Without one, an offset that is out of range is an error.
pub(super) fn parse_reset(text: Option<&str>) -> Option<OffsetReset> {
    Some(match text {
        None | Some("error") => OffsetReset::Error,
        Some("earliest") => OffsetReset::Earliest,
        Some("latest") => OffsetReset::Latest,
        Some(other) => OffsetReset::Duration(parse_duration(other.strip_prefix("duration:")?)?),
    })
}

/// Reads an ISO 8601 duration of whole weeks, days, hours, minutes and seconds, in that order (`P1DT12H`).
fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text.strip_prefix('P')?;
    let mut seconds = 0_u64;
    let mut units = [('W', 604_800), ('D', 86_400), ('T', 0), ('H', 3_600), ('M', 60), ('S', 1)].iter();
    let mut in_time = false;
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix('T')
            && !in_time
        {
            units.find(|(unit, _)| *unit == 'T')?;
            in_time = true;
            rest = after;
            if rest.is_empty() {
                return None;
            }
            continue;
        }
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let number: u64 = rest[..digits].parse().ok()?;
        let unit = rest[digits..].chars().next()?;
        let (_, unit_seconds) = units.find(|(known, _)| *known == unit).filter(|_| in_time == "HMS".contains(unit))?;
        seconds = seconds.checked_add(number.checked_mul(*unit_seconds)?)?;
        rest = &rest[digits + 1..];
    }
    (text.len() > 1).then(|| Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use tidegate_types::ErrorCode;

    use super::*;

    /// Durations are read as ISO 8601 writes them; anything else is refused.
    #[test]
    fn durations_are_read() {
        for (text, seconds) in
            [("PT1H", 3600), ("P1DT12H", 129_600), ("P2W", 1_209_600), ("PT0S", 0), ("PT1M30S", 90), ("P1W1D", 691_200)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(seconds)), "{text}");
        }
        let wrong = "|P|PT|1H|P1H|PT1D|PT1S1M|PT1.5S|PT-1S|PTH|PT1|P1D2D|PT1HT1M|PT99999999999999999999S|P1é";
        for wrong in wrong.split('|') {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }
    }

    /// A fetch begins at one position, by default the earliest, and stays within the node's limits.
    #[test]
    fn requests_stay_within_the_limits() {
        let limits = Limits::default();
        let (request, page) = FetchQuery::default().into_request(None, &limits).unwrap();
        let expected = FetchRequest {
            position: StartPosition::Earliest,
            reset: OffsetReset::Error,
            limits: FetchLimits { max_bytes: 1 << 20, min_bytes: 1, max_wait: Duration::ZERO, max_offsets: None },
            isolation: Isolation::Committed,
        };
        assert_eq!((request, page.max_records, page.max_bytes), (expected, 500, 1 << 20));
        let tail = FetchQuery { tail: Some(3), max_bytes: Some(10), min_bytes: Some(20), ..FetchQuery::default() };
        let (tail, _) = tail.into_request(None, &limits).unwrap();
        assert_eq!((tail.position, tail.limits.min_bytes), (StartPosition::Tail(3), 10));
        for query in [
            FetchQuery { offset: Some(1), at: Some(End::Latest), ..FetchQuery::default() },
            FetchQuery { timestamp: Some(1), tail: Some(1), ..FetchQuery::default() },
            FetchQuery { max_records: Some(0), ..FetchQuery::default() },
            FetchQuery { max_records: Some(10_001), ..FetchQuery::default() },
            FetchQuery { max_bytes: Some(0), ..FetchQuery::default() },
            FetchQuery { max_bytes: Some((64 << 20) + 1), ..FetchQuery::default() },
            FetchQuery { max_wait_ms: Some(55_001), ..FetchQuery::default() },
        ] {
            let shown = format!("{query:?}");
            assert_eq!(query.into_request(None, &limits).unwrap_err().code(), ErrorCode::ValidationFailed, "{shown}");
        }
        let query = FetchQuery { offset_reset: Some("none".into()), ..FetchQuery::default() };
        assert_eq!(query.into_request(None, &limits).unwrap_err().code(), ErrorCode::MalformedParameter);
    }
}

//! A stream's state, which the last record of each write carries, and the rules of its expiry.

use serde::{Deserialize, Serialize};
use tidegate_types::record::stream::{STATE_HEADER, header_value};
use tidegate_types::time::TimeBounds;
use tidegate_types::{Encoding, Offset, Record, StreamOffset, Timestamp};

/// A stream's media type, as its creator has written it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentType(pub String);

impl ContentType {
    fn essence(&self) -> &str {
        self.0.split(';').next().unwrap_or_default().trim()
    }

    /// Whether two types are the same, apart from their case and their parameters.
    pub fn matches(&self, other: &Self) -> bool {
        self.essence().eq_ignore_ascii_case(other.essence())
    }

    /// Whether the stream is a sequence of JSON values, a text, or other bytes.
    pub fn encoding(&self) -> Encoding {
        let essence = self.essence();
        if essence.eq_ignore_ascii_case("application/json") {
            Encoding::Json
        } else if essence.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("text/")) {
            Encoding::Text
        } else {
            Encoding::Bytes
        }
    }
}

/// When a stream expires, if its creator has chosen that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lifetime {
    /// This many ms after its last use.
    TtlMs(i64),
    At(Timestamp),
}

/// The epoch and the sequence of an idempotent producer's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerPosition {
    pub epoch: u64,
    pub seq: u64,
}

/// The state of a stream after a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamState {
    /// The offset of the stream's first record, which distinguishes it from earlier streams with the same name.
    pub created: Offset,
    #[serde(rename = "type")]
    pub content_type: ContentType,
    /// The position after the last message, or after the first record if there is none.
    pub end: StreamOffset,
    /// The time of this write.
    pub used_at: Timestamp,
    #[serde(default, rename = "expires", skip_serializing_if = "Option::is_none")]
    pub lifetime: Option<Lifetime>,
    /// The last `Stream-Seq`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seq: Option<String>,
    #[serde(default, rename = "closed", skip_serializing_if = "std::ops::Not::not")]
    pub is_closed: bool,
    /// The position of the producer that made this write. The states of other producers are in their own last writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<ProducerPosition>,
}

impl StreamState {
    /// Reads the state in a record; `None` if the record is not the last of a write.
    pub fn of(record: &Record<'_>) -> Option<Self> {
        serde_json::from_slice(header_value(record, STATE_HEADER)?).ok()
    }

    /// How long the stream may stay unused, in ms. `idle_ms` is the topic's `key.idle.ms`.
    pub fn ttl_ms(&self, idle_ms: Option<i64>) -> Option<i64> {
        match self.lifetime {
            Some(Lifetime::TtlMs(ttl_ms)) => Some(ttl_ms.min(idle_ms.unwrap_or(ttl_ms))),
            Some(Lifetime::At(_)) => None,
            None => idle_ms,
        }
    }

    /// From when on a read must be recorded by a write. Earlier reads need none, because the deadline allows for them.
    pub fn renewal(&self, idle_ms: Option<i64>) -> Option<Timestamp> {
        Some(Timestamp::from_millis(self.used_at.millis().saturating_add(self.ttl_ms(idle_ms)? / 4)))
    }

    /// When the stream expires unless it is used again.
    pub fn deadline(&self, idle_ms: Option<i64>) -> Option<Timestamp> {
        if let Some(Lifetime::At(deadline)) = self.lifetime {
            return Some(deadline);
        }
        Some(Timestamp::from_millis(self.renewal(idle_ms)?.millis().saturating_add(self.ttl_ms(idle_ms)?)))
    }

    pub fn needs_renewal(&self, now: TimeBounds, idle_ms: Option<i64>) -> bool {
        self.renewal(idle_ms).is_some_and(|renewal| renewal < now.latest)
    }

    pub fn is_overdue(&self, now: TimeBounds, idle_ms: Option<i64>) -> bool {
        self.deadline(idle_ms).is_some_and(|deadline| deadline <= now.earliest)
    }
}

//! Decides which records compaction keeps and which it removes.

use std::cell::Cell;

use tidegate_types::{Offset, Record, Timestamp};

use super::key_map::KeyMap;

/// Decides which records one compaction run keeps.
#[derive(Debug)]
pub(crate) struct KeepRule {
    /// The latest offset of each key between the first dirty offset and `end`. In a topic that keeps each key's
    /// history, only tombstones are listed, so that no other record supersedes an earlier one.
    pub(crate) latest: KeyMap,
    /// The offset at which this compaction stops. All records at or above it are kept.
    pub(crate) end: Offset,
    /// The current time. A tombstone is removed once its delete horizon (the end of its `delete.retention.ms`) is
    /// before this time.
    pub(crate) now: Timestamp,
    /// Tombstones at or above this offset are kept even if their delete horizon has passed.
    pub(crate) tombstones_from: Offset,
    /// The earliest time at which one of the tombstones kept so far may be removed. It is used to schedule the next
    /// compaction. A tombstone that has no removal time yet counts as having the latest possible time.
    pub(crate) first_kept_horizon: Cell<Option<Timestamp>>,
}

impl KeepRule {
    /// Whether compaction keeps `record`. `horizon` is the delete horizon of the record's batch: the time after which
    /// the batch's tombstones may be removed.
    pub(crate) fn keeps(&self, record: &Record<'_>, horizon: Option<Timestamp>) -> bool {
        if record.offset >= self.end {
            return true;
        }
        // A batch gets its delete horizon when it is first compacted. From then on, the log has no older records with
        // the tombstone's key.
        let is_expired = record.offset < self.tombstones_from && horizon.is_some_and(|horizon| horizon < self.now);
        let stays = self.is_latest(record) && (record.value.is_some() || !is_expired);
        if stays && record.value.is_none() {
            let horizon = horizon.unwrap_or(Timestamp::from_millis(i64::MAX));
            self.first_kept_horizon.update(|first| Some(first.map_or(horizon, |first| first.min(horizon))));
        }
        stays
    }

    /// Whether `record` is the latest record with its key. Always false for a record without a key. Such a record can
    /// exist only if it was written before compaction was enabled for the topic.
    pub(crate) fn is_latest(&self, record: &Record<'_>) -> bool {
        record.key.is_some_and(|key| self.latest.latest(key).is_none_or(|latest| latest <= record.offset))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{Encoding, record::Headers};

    use super::*;

    /// Compaction keeps the latest record of each key, tombstones until their delete horizon, and all records after the
    /// run's end offset.
    #[test]
    fn the_latest_records_stay() {
        let offset = |n| Offset::new(n).unwrap();
        let mut latest = KeyMap::new(1 << 10, 10, &[7; 16]);
        latest.note(b"a", offset(5));
        latest.note(b"b", offset(7));
        let rule = KeepRule {
            latest,
            end: offset(10),
            now: Timestamp::from_millis(1000),
            tombstones_from: offset(8),
            first_kept_horizon: None.into(),
        };
        for (at, key, has_value, horizon, stays) in [
            (5, Some("a"), true, None, true),
            (4, Some("a"), true, None, false),
            (4, Some("a"), false, None, false),
            (4, Some("other"), true, None, true),
            (4, None, true, None, false),
            (12, None, true, None, true),
            (12, Some("a"), true, None, true),
            (10, Some("a"), false, Some(1), true),
            (7, Some("b"), false, None, true),
            (7, Some("b"), false, Some(1000), true),
            (7, Some("b"), false, Some(999), false),
            (7, Some("b"), true, Some(999), true),
            (3, Some("other"), false, Some(999), false),
            (8, Some("other"), false, Some(999), true),
            (3, Some("other"), false, Some(1001), true),
        ] {
            let record = Record {
                offset: offset(at),
                timestamp: Timestamp::from_millis(0),
                encoding: Encoding::Text,
                key: key.map(str::as_bytes),
                value: has_value.then_some(b"v"),
                headers: Headers::default(),
            };
            assert_eq!(
                rule.keeps(&record, horizon.map(Timestamp::from_millis)),
                stays,
                "{at} {key:?} {has_value} {horizon:?}"
            );
        }
    }
}

//! Which records compaction keeps.

use std::cell::Cell;

use tidegate_types::{Offset, Record, Timestamp};

use super::key_map::KeyMap;

/// The rule of one run.
#[derive(Debug)]
pub(crate) struct KeepRule {
    /// The latest offset of each key between the first dirty offset and `end`.
    pub(crate) latest: KeyMap,
    /// All records from this offset on stay.
    pub(crate) end: Offset,
    /// Tombstones with an earlier horizon are removed.
    pub(crate) now: Timestamp,
    /// Tombstones from this offset on stay, whatever their horizon is.
    pub(crate) tombstones_from: Offset,
    /// The earliest horizon of the tombstones that have stayed. One without a horizon counts as the latest time.
    pub(crate) first_kept_horizon: Cell<Option<Timestamp>>,
}

impl KeepRule {
    /// Whether `record` stays. `horizon` is the delete horizon of its batch.
    pub(crate) fn keeps(&self, record: &Record<'_>, horizon: Option<Timestamp>) -> bool {
        if record.offset >= self.end {
            return true;
        }
        // A batch gets its horizon when it is first compacted. From then on there are no older records of the
        // tombstone's key.
        let is_expired = record.offset < self.tombstones_from && horizon.is_some_and(|horizon| horizon < self.now);
        let stays = self.is_latest(record) && (record.value.is_some() || !is_expired);
        if stays && record.value.is_none() {
            let horizon = horizon.unwrap_or(Timestamp::from_millis(i64::MAX));
            self.first_kept_horizon.update(|first| Some(first.map_or(horizon, |first| first.min(horizon))));
        }
        stays
    }

    /// Whether `record` is the last one of its key. Records without a key are older than the topic's compaction, and do
    /// not count.
    pub(crate) fn is_latest(&self, record: &Record<'_>) -> bool {
        record.key.is_some_and(|key| self.latest.latest(key).is_none_or(|latest| latest <= record.offset))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_types::{Encoding, record::Headers};

    use super::*;

    /// The latest record of each key stays, tombstones until their horizon, and everything after the run's end.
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

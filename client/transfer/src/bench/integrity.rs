//! Checks that the stored records match the acknowledged records, by summing hashes of partition, offset and value.
//!
//! The sum does not depend on the order, and changes if a record is altered, moved or missing. Records with an unknown
//! outcome may lie between acknowledged ones. The benchmark therefore tracks the acknowledged offset ranges, and
//! compares only the records in those ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

/// The name of the hash function. Results that used a different function cannot be compared.
pub const ALGORITHM: &str = "sum-xxh3-64";
/// The maximum number of ranges of acknowledged offsets that the benchmark tracks per partition. Without errors, the
/// offsets form a single range.
const RANGES_MAX: usize = 100_000;

/// A summary (offset ranges and hash sum) of one partition's records, used to compare the acknowledged records with the
/// records read back.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Digest {
    records: u64,
    sum: u64,
    /// The offset ranges, sorted, with adjacent ranges merged.
    ranges: Vec<Range<u64>>,
}

/// A partition's digest as it appears in a result file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionDigest {
    pub partition: u32,
    pub records: u64,
    /// The sum of the hashes of the partition's records, as 16 hex digits.
    pub hash: String,
    /// The offset ranges of the acknowledged records, each as `[start, end)`.
    pub ranges: Vec<(u64, u64)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Digests {
    partitions: BTreeMap<u32, Digest>,
    /// Whether a partition had more than [`RANGES_MAX`] offset ranges, in which case the records cannot be verified.
    overflowed: bool,
}

fn mix(partition: u32, offset: u64, value_hash: u64) -> u64 {
    let mut bytes = [0; 20];
    bytes[..4].copy_from_slice(&partition.to_le_bytes());
    bytes[4..12].copy_from_slice(&offset.to_le_bytes());
    bytes[12..].copy_from_slice(&value_hash.to_le_bytes());
    XxHash3_64::oneshot(&bytes)
}

impl Digest {
    fn add(&mut self, partition: u32, offset: u64, value_hash: u64) {
        self.sum = self.sum.wrapping_add(mix(partition, offset, value_hash));
        self.records += 1;
    }

    /// Adds the offset range `start..end`. Returns `false` if the limit on the number of ranges is reached.
    fn cover(&mut self, start: u64, end: u64) -> bool {
        // The new range is usually the last one.
        let at = self.ranges.partition_point(|range| range.end < start);
        let upto = at + self.ranges[at..].partition_point(|range| range.start <= end);
        if at == upto {
            self.ranges.insert(at, start..end);
        } else {
            let joined = start.min(self.ranges[at].start)..end.max(self.ranges[upto - 1].end);
            self.ranges.splice(at..upto, [joined]);
        }
        self.ranges.len() <= RANGES_MAX
    }

    fn holds(&self, offset: u64) -> bool {
        let at = self.ranges.partition_point(|range| range.end <= offset);
        self.ranges.get(at).is_some_and(|range| range.start <= offset)
    }
}

impl Digests {
    /// Adds acknowledged records at consecutive offsets from `base`, given the hashes of their values.
    pub(crate) fn acknowledge(&mut self, partition: u32, base: u64, value_hashes: &[u64]) {
        let digest = self.partitions.entry(partition).or_default();
        for (offset, hash) in (base..).zip(value_hashes) {
            digest.add(partition, offset, *hash);
        }
        self.overflowed |= !digest.cover(base, base + value_hashes.len() as u64);
    }

    /// Whether every acknowledged offset range was recorded, which is required to verify the stored records.
    pub fn is_complete(&self) -> bool {
        !self.overflowed
    }

    pub fn records(&self) -> u64 {
        self.partitions.values().map(|digest| digest.records).sum()
    }

    /// Returns `(partition, start offset, end offset)` for each partition, spanning all of its acknowledged records.
    pub fn spans(&self) -> Vec<(u32, u64, u64)> {
        let span = |(partition, digest): (&u32, &Digest)| {
            Some((*partition, digest.ranges.first()?.start, digest.ranges.last()?.end))
        };
        self.partitions.iter().filter_map(span).collect()
    }

    /// Returns a copy with the same offset ranges but no hashes, to which records are added as they are read back.
    pub(crate) fn to_read(&self) -> Self {
        let empty = |(partition, digest): (&u32, &Digest)| {
            (*partition, Digest { ranges: digest.ranges.clone(), ..Digest::default() })
        };
        Self { partitions: self.partitions.iter().map(empty).collect(), overflowed: self.overflowed }
    }

    /// Adds the hash of a record that was read back, unless its offset is outside the acknowledged ranges.
    pub fn read(&mut self, partition: u32, offset: u64, value_hash: u64) {
        if let Some(digest) = self.partitions.get_mut(&partition)
            && digest.holds(offset)
        {
            digest.add(partition, offset, value_hash);
        }
    }

    /// Returns each partition's offset ranges and hash sum, for the benchmark's result file.
    pub fn list(&self) -> Vec<PartitionDigest> {
        let show = |(partition, digest): (&u32, &Digest)| PartitionDigest {
            partition: *partition,
            records: digest.records,
            hash: format!("{:016x}", digest.sum),
            ranges: digest.ranges.iter().map(|range| (range.start, range.end)).collect(),
        };
        self.partitions.iter().map(show).collect()
    }

    /// Rebuilds the digests from the partition entries of a benchmark's result file.
    ///
    /// # Errors
    /// A message if an entry is invalid.
    pub fn from_list(list: Vec<PartitionDigest>) -> Result<Self, String> {
        let mut digests = Self::default();
        for PartitionDigest { partition, records, hash, ranges } in list {
            let sum =
                u64::from_str_radix(&hash, 16).map_err(|_| format!("partition {partition}: '{hash}' is not a hash"))?;
            let in_order =
                ranges.iter().all(|(start, end)| start < end) && ranges.windows(2).all(|two| two[0].1 < two[1].0);
            let covered =
                ranges.iter().try_fold(0_u64, |sum, (start, end)| sum.checked_add(end.saturating_sub(*start)));
            if !in_order || covered != Some(records) {
                return Err(format!(
                    "partition {partition}: the benchmark result is invalid, because its offset ranges do not match \
                     {records} records"
                ));
            }
            let ranges = ranges.into_iter().map(|(start, end)| start..end).collect();
            digests.partitions.insert(partition, Digest { records, sum, ranges });
        }
        Ok(digests)
    }

    /// Returns the differences between the acknowledged and the read records.
    pub fn differences(&self, read: &Self) -> Vec<String> {
        let nothing = Digest::default();
        let differ = |(partition, digest): (&u32, &Digest)| {
            let other = read.partitions.get(partition).unwrap_or(&nothing);
            if other.records != digest.records {
                Some(format!(
                    "partition {partition}: {} records were acknowledged, {} of them can be read",
                    digest.records, other.records
                ))
            } else if other.sum != digest.sum {
                Some(format!("partition {partition}: the stored records differ from the acknowledged records"))
            } else {
                None
            }
        };
        self.partitions.iter().filter_map(differ).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acknowledged() -> Digests {
        let mut digests = Digests::default();
        digests.acknowledge(0, 4, &[14, 15]);
        digests.acknowledge(0, 0, &[10, 11]);
        digests.acknowledge(1, 0, &[20]);
        digests.acknowledge(0, 2, &[12, 13]);
        digests
    }

    fn read_back(records: &[(u32, u64, u64)]) -> Digests {
        let mut read = acknowledged().to_read();
        records.iter().for_each(|(partition, offset, hash)| read.read(*partition, *offset, *hash));
        read
    }

    const GOOD: [(u32, u64, u64); 7] =
        [(0, 0, 10), (0, 1, 11), (0, 2, 12), (0, 3, 13), (0, 4, 14), (0, 5, 15), (1, 0, 20)];

    /// Adjacent ranges are joined, in any order.
    #[test]
    fn ranges_join() {
        let list = acknowledged().list();
        assert_eq!(
            (list[0].ranges.as_slice(), list[0].records, list[1].ranges.as_slice()),
            (&[(0, 6)][..], 6, &[(0, 1)][..])
        );
        assert!(acknowledged().differences(&read_back(&GOOD)).is_empty());
        let mut digest = Digest::default();
        for (start, end) in [(0, 2), (4, 6), (8, 9)] {
            assert!(digest.cover(start, end));
        }
        assert!(digest.cover(2, 8));
        assert_eq!(digest.ranges, [Range { start: 0, end: 9 }]);
    }

    /// Altered, missing, moved and exchanged records are found. Records that were not acknowledged do not matter.
    #[test]
    fn differences() {
        let altered = GOOD.map(|(p, o, h)| if (p, o) == (0, 3) { (p, o, 99) } else { (p, o, h) });
        let exchanged = GOOD.map(|(p, o, h)| {
            if h == 10 {
                (p, o, 11)
            } else if h == 11 {
                (p, o, 10)
            } else {
                (p, o, h)
            }
        });
        for (what, records) in [
            ("altered", &altered[..]),
            ("exchanged", &exchanged[..]),
            ("missing", &GOOD[1..]),
            ("all missing", &[][..]),
        ] {
            assert!(!acknowledged().differences(&read_back(records)).is_empty(), "{what}");
        }
        let more = [&GOOD[..], &[(0, 6, 1), (7, 0, 1)]].concat();
        assert!(acknowledged().differences(&read_back(&more)).is_empty());
    }

    /// The partition digests of a result file are read back unchanged. Invalid digests are rejected.
    #[test]
    fn results_are_read_back() {
        assert_eq!(Digests::from_list(acknowledged().list()).unwrap(), acknowledged());
        let one = |records, hash: &str, ranges: &[(u64, u64)]| {
            Digests::from_list(vec![PartitionDigest {
                partition: 0,
                records,
                hash: hash.to_owned(),
                ranges: ranges.to_vec(),
            }])
        };
        assert!(one(1, "0", &[(0, 1)]).is_ok());
        for wrong in
            [one(1, "x", &[(0, 1)]), one(2, "0", &[(0, 1)]), one(2, "0", &[(1, 2), (0, 1)]), one(0, "0", &[(3, 1)])]
        {
            assert!(wrong.is_err());
        }
        assert!(one(u64::MAX, "0", &[(0, u64::MAX), (1, u64::MAX)]).is_err());
    }
}

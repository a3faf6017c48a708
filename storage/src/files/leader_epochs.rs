//! Tracks the first offset of each leader epoch of a log. The list is stored in `leader-epoch-checkpoint` in the
//! partition's directory, in Kafka's format:
//!
//! ```text
//! 0            version
//! 2            number of entries
//! 0 0          epoch, first offset; epochs rise, offsets never fall
//! 3 52044
//! ```
//!
//! A leader saves its epoch before it writes a record, so the file also has epochs without records. If the file is
//! lost, the epochs are read from the batches. The file has no checksum, so replicas check the file against the batches
//! before relying on it.

use std::path::Path;

use tidegate_types::{BatchHeader, LeaderEpoch, Offset};

use crate::Error;
use crate::error::is_unreadable;
use crate::io::{Io, read_small, write_atomically};

pub(crate) const FILE: &str = "leader-epoch-checkpoint";

/// The leader epochs of one log in ascending order, each with its first offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LeaderEpochs(Vec<(LeaderEpoch, Offset)>);

impl LeaderEpochs {
    /// Reads the file. Returns `None` if it is damaged, and no epochs if there is no file.
    ///
    /// # Errors
    /// [`Error::Io`] if reading fails for another reason than damage.
    pub(crate) fn read(io: &dyn Io, directory: &Path) -> Result<Option<Self>, Error> {
        let path = directory.join(FILE);
        let parsed = match read_small(io, &path) {
            Ok(None) => return Ok(Some(Self::default())),
            Err(error) if !is_unreadable(&error) => return Err(Error::io("read", &path)(error)),
            bytes => bytes.ok().flatten().and_then(|bytes| Self::parse(&bytes)),
        };
        if parsed.is_none() {
            tracing::warn!(path = %path.display(), "the file is damaged; the epochs are read from the log");
        }
        Ok(parsed)
    }

    /// Adds the leader epoch of a batch that was read from the log. The batches must come in the order of their
    /// offsets.
    pub(crate) fn note(&mut self, header: &BatchHeader) {
        if self.latest().is_none_or(|latest| latest.get() < header.leader_epoch) {
            self.0.push((LeaderEpoch::new(header.leader_epoch), header.first_offset()));
        }
    }

    /// Writes the epochs to `leader-epoch-checkpoint`, replacing the file atomically.
    ///
    /// # Errors
    /// [`Error::Io`]; the old file then still exists.
    pub(crate) fn write(&self, io: &dyn Io, directory: &Path) -> Result<(), Error> {
        let path = directory.join(FILE);
        write_atomically(io, &path, self.to_text().as_bytes()).map_err(Error::io("write", &path))
    }

    pub(crate) fn to_text(&self) -> String {
        let lines: String = self.0.iter().map(|(epoch, start)| format!("{epoch} {start}\n")).collect();
        format!("0\n{}\n{lines}", self.0.len())
    }

    /// Parses the contents of `leader-epoch-checkpoint`; `None` if they are malformed.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        if lines.next()? != "0" {
            return None;
        }
        let count: usize = lines.next()?.parse().ok()?;
        let parse_line = |line: &str| {
            let (epoch, start) = line.split_once(' ')?;
            Some((LeaderEpoch::new(epoch.parse().ok()?), Offset::new(start.parse().ok()?)?))
        };
        let entries = lines.map(parse_line).collect::<Option<Vec<_>>>()?;
        Self::of(entries).filter(|epochs| epochs.0.len() == count)
    }

    /// Builds the list from leader epochs and their first offsets. Returns `None` unless the epochs increase and the
    /// offsets never decrease.
    pub(crate) fn of(entries: Vec<(LeaderEpoch, Offset)>) -> Option<Self> {
        let rises = entries.windows(2).all(|pair| pair[0].0.get() < pair[1].0.get() && pair[0].1 <= pair[1].1);
        rises.then_some(Self(entries))
    }

    /// Each leader epoch with its first offset, in order.
    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    /// Whether the leader epoch list covers the whole log. For a log that was never compacted, the first epoch must
    /// start at or before `log_start`. For a compacted log, any non-empty list is accepted, because a list that was
    /// rebuilt from the batches left by compaction can start later.
    pub(crate) fn covers(&self, log_start: Offset, was_compacted: bool) -> bool {
        self.0.first().is_some_and(|(_, start)| *start <= log_start || was_compacted)
    }

    /// The epoch of the leader that wrote `offset`; `None` if `offset` lies before the first epoch.
    pub(crate) fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let begun = self.0.partition_point(|(_, begun)| *begun <= offset);
        begun.checked_sub(1).map(|last| self.0[last].0)
    }

    /// The latest leader epoch in the list.
    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|(epoch, _)| *epoch)
    }

    /// Returns the end offset of leader epoch `epoch`: the first offset of the next epoch, or `log_end` for the latest
    /// one.
    ///
    /// If `epoch` is not in the list:
    /// - Between two listed epochs, the result is for the earlier of them.
    /// - Before all listed epochs, the result is the offset at which the first one starts.
    /// - After all listed epochs, the result is `None`.
    pub(crate) fn end_of(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        let later = self.0.partition_point(|(known, _)| known.get() <= epoch.get());
        let found = later.checked_sub(1).map_or(epoch, |place| self.0[place].0);
        match self.0.get(later) {
            Some((_, next)) => Some((found, *next)),
            None if found == epoch && later > 0 => Some((epoch, log_end)),
            None => None,
        }
    }

    /// Records that leader epoch `epoch` starts at offset `start`, unless it is already listed. Removes later epochs,
    /// and epochs that begin after `start`. Returns whether anything has changed.
    pub(crate) fn begin(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self.latest() == Some(epoch) {
            return false;
        }
        // An epoch without records that began at the same offset remains: a follower may ask where it ends.
        self.0.retain(|(known, begun)| known.get() <= epoch.get() && *begun <= start);
        if self.latest() != Some(epoch) {
            self.0.push((epoch, start));
        }
        true
    }

    /// Removes the leader epochs whose records all lie before `start`. The first remaining epoch then begins at `start`
    /// or later. Returns whether anything has changed.
    pub(crate) fn cut_start(&mut self, start: Offset) -> bool {
        let holding = self.0.iter().rposition(|(_, begun)| *begun <= start);
        let Some(holding) = holding.filter(|holding| *holding > 0 || self.0[0].1 < start) else { return false };
        self.0.drain(..holding);
        if let Some((_, begun)) = self.0.first_mut() {
            *begun = start;
        }
        true
    }

    /// Removes the leader epochs that begin after `end`, where the log ends. Returns whether anything has changed.
    pub(crate) fn cut_end(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|(_, begun)| *begun <= end);
        self.0.len() < before
    }

    /// Removes the leader epochs that start at or after `end`, when a follower's log is truncated to `end`. This
    /// includes an epoch without records, because the new leader may not know that epoch. Returns whether anything
    /// changed.
    pub(crate) fn truncate(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|(_, begun)| *begun < end);
        self.0.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::Faulty;

    fn offset(n: u64) -> Offset {
        Offset::new(n).unwrap()
    }

    fn epochs(entries: &[(i32, u64)]) -> LeaderEpochs {
        LeaderEpochs(entries.iter().map(|(epoch, start)| (LeaderEpoch::new(*epoch), offset(*start))).collect())
    }

    /// Epochs survive writing and reading, in Kafka's format. A malformed file has no epochs.
    #[test]
    fn epochs_survive_writing_and_reading() {
        let disk = Faulty::new();
        let directory = Path::new("/t-0");
        disk.create_dir_all(directory).unwrap();
        assert_eq!(LeaderEpochs::read(&disk, directory).unwrap(), Some(epochs(&[])));
        let known = epochs(&[(0, 0), (3, 52_044), (4, 52_044)]);
        assert_eq!(known.to_text(), "0\n3\n0 0\n3 52044\n4 52044\n");
        known.write(&disk, directory).unwrap();
        assert_eq!(LeaderEpochs::read(&disk, directory).unwrap(), Some(known));
        for bad in ["", "1\n0\n", "0\n2\n0 0\n", "0\n1\n0 -1\n", "0\n2\n1 0\n1 5\n", "0\n2\n1 5\n2 4\n", "0\n1\nx 1\n"]
        {
            assert_eq!(LeaderEpochs::parse(bad.as_bytes()), None, "{bad:?}");
        }
    }

    /// A new epoch begins at the log's end, even if the epoch before has no records. An older epoch replaces the later
    /// ones.
    #[test]
    fn a_new_epoch_replaces_later_ones() {
        let mut known = epochs(&[]);
        assert!(known.begin(LeaderEpoch::new(0), offset(0)));
        assert!(!known.begin(LeaderEpoch::new(0), offset(7)), "the epoch exists already");
        assert!(known.begin(LeaderEpoch::new(2), offset(10)) && known.begin(LeaderEpoch::new(3), offset(10)));
        assert_eq!(known, epochs(&[(0, 0), (2, 10), (3, 10)]));
        assert!(known.begin(LeaderEpoch::new(1), offset(10)));
        assert_eq!(known, epochs(&[(0, 0), (1, 10)]));
        assert!(known.begin(LeaderEpoch::new(5), offset(4)), "the log was cut below where epoch 1 began");
        assert_eq!(known, epochs(&[(0, 0), (5, 4)]));
        assert!(known.begin(LeaderEpoch::new(0), offset(9)));
        assert_eq!(known, epochs(&[(0, 0)]), "epoch 0 has records already");
    }

    /// `cut_start` keeps the epoch of the log's first record. `cut_end` removes the epochs after the log end;
    /// `truncate` also removes an epoch that starts exactly at the new end.
    #[test]
    fn cuts_keep_the_epochs_of_the_remaining_records() {
        let whole = [(0, 0), (1, 10), (2, 10), (4, 20)];
        for (start, left, changed) in [
            (0, &whole[..], false),
            (5, &[(0, 5), (1, 10), (2, 10), (4, 20)], true),
            (10, &[(2, 10), (4, 20)], true),
            (15, &[(2, 15), (4, 20)], true),
            (30, &[(4, 30)], true),
        ] {
            let mut known = epochs(&whole);
            assert_eq!((known.cut_start(offset(start)), &known), (changed, &epochs(left)), "from {start}");
        }
        for (end, left) in [(30, &whole[..]), (20, &whole[..]), (19, &whole[..3]), (10, &whole[..3]), (9, &whole[..1])]
        {
            let mut known = epochs(&whole);
            assert_eq!((known.cut_end(offset(end)), &known), (left.len() < 4, &epochs(left)), "to {end}");
        }
        assert!(!epochs(&[]).cut_start(offset(3)));
        for (end, left) in [(30, &whole[..]), (20, &whole[..3]), (10, &whole[..1]), (0, &[])] {
            let mut known = epochs(&whole);
            assert_eq!((known.truncate(offset(end)), &known), (left.len() < 4, &epochs(left)), "truncated to {end}");
        }
    }

    /// An epoch ends where the next one starts. For an unknown epoch, the closest earlier epoch is returned.
    #[test]
    fn an_epoch_ends_where_the_next_one_begins() {
        let known = epochs(&[(1, 5), (2, 10), (4, 10), (5, 20)]);
        for (asked, found) in [
            (0, Some((0, 5))),
            (1, Some((1, 10))),
            (2, Some((2, 10))),
            (3, Some((2, 10))),
            (4, Some((4, 20))),
            (5, Some((5, 33))),
            (6, None),
        ] {
            let found = found.map(|(epoch, end)| (LeaderEpoch::new(epoch), offset(end)));
            assert_eq!(known.end_of(LeaderEpoch::new(asked), offset(33)), found, "epoch {asked}");
        }
        assert_eq!(epochs(&[]).end_of(LeaderEpoch::ZERO, offset(0)), None);
    }
}

//! The leader epochs of a log, for its readers.

use tidegate_types::{LeaderEpoch, Offset};

use super::LogReader;

impl LogReader {
    /// The leader epochs of the log in their order, each with its first offset.
    pub fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.shared.epochs.load().entries().to_vec()
    }

    /// The first offset of the epochs after `epoch`; `None` if no later leader has written yet.
    pub fn first_offset_after(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.shared.epochs.load().entries().iter().find(|(known, _)| *known > epoch).map(|(_, first)| *first)
    }
}

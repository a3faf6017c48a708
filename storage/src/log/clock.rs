//! The time of a log: when appends arrive, and how a jump of the wall clock changes earlier arrivals. See
//! [`crate::segment::arrivals`].

use tidegate_types::Moment;

use super::PartitionLog;

impl PartitionLog {
    /// Sets the log's time. Later appends arrive at `now`.
    pub(super) fn set_time(&mut self, now: Moment) {
        self.now = now;
        let Some(change) = self.shared.clock.tell(now) else { return };
        for segment in self.shared.segments.load().iter() {
            segment.arrivals.set(change(segment.arrivals.get()));
        }
        for entry in self.manifest.iter_mut().chain(&mut self.active_entry) {
            entry.arrivals = change(entry.arrivals);
        }
    }

    /// Saves the arrivals after a jump of the wall clock. Otherwise the next start would use the old ones.
    pub(super) fn save_arrivals(&mut self) {
        if !self.shared.clock.take_unsaved() {
            return;
        }
        if !self.manifest.is_empty() || self.active_entry.is_some() {
            self.rewrite_manifest();
        }
        if let Some(active) = &self.active {
            active.date_file();
        }
    }
}

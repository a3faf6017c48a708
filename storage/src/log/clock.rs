//! Sets the arrival time of a log's appends, and adjusts earlier arrival times when the wall clock jumps. See
//! [`crate::segment::arrivals`].

use tidegate_types::Moment;

use super::PartitionLog;

impl PartitionLog {
    /// Tells the log the current time. Subsequent appends get `now` as their arrival time, from which retention
    /// measures their age.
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

    /// Saves the segments' append times that were adjusted after a wall clock jump, so that the next startup does not
    /// use stale ones.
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

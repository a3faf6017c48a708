//! Handles the calls that name offsets which the caller has looked up in a log: single jobs, dead letters and gaps.

use std::ops::Range;

use tidegate_model::error::{Error, QueueError};
use tidegate_model::queues::{Address, DeadLetterChoice, JobAction, JobState, SourceIndex};
use tidegate_types::Offset;

use super::calls::{Reply, SourceLog};
use super::hosted::HostedQueue;

impl HostedQueue {
    pub(super) fn choose(
        &mut self,
        log: &SourceLog,
        offsets: &[Range<Offset>],
        choice: DeadLetterChoice,
    ) -> Result<Reply, Error> {
        let source = self.catch_up_with(log)?;
        self.replan();

        let chosen = self.queue.choose_dead_letters(source, offsets, log.state.epoch, choice);
        Ok(Reply::Count(chosen.map_err(QueueError::from)?))
    }

    pub(super) fn job(&mut self, log: &SourceLog, offset: Offset, action: Option<JobAction>) -> Result<Reply, Error> {
        let source = if action.is_some() { self.catch_up_with(log)? } else { self.index_of(log)? };
        let address = Address { source, offset };
        let state = self.queue.state().job(address);
        let Some(action) = action else { return Ok(Reply::Job { state, is_changed: false }) };

        let is_changed = self.queue.change_job(address, action).map_err(QueueError::from)?;
        if is_changed && matches!(state, JobState::Dead | JobState::Finished) {
            self.replan();
        }
        Ok(Reply::Job { state, is_changed })
    }

    pub(super) fn skip_gaps(&mut self, log: &SourceLog, gaps: &[Range<Offset>]) -> Result<Reply, Error> {
        let source = self.catch_up_with(log)?;
        self.queue.skip_gaps(source, gaps);
        self.replan();
        Ok(Reply::Done)
    }

    fn index_of(&self, log: &SourceLog) -> Result<SourceIndex, Error> {
        self.sources.index_of(&log.of, log.has_dead_letters).ok_or(Error::LeaderUnavailable)
    }

    /// Applies the truncation and the deletions that the caller has seen and the scanner may not have reported yet, so
    /// that an offset means the same record to the caller and to the queue.
    ///
    /// # Errors
    /// [`Error::LeaderUnavailable`] if the queue has seen a later state of the log than the caller.
    fn catch_up_with(&mut self, log: &SourceLog) -> Result<SourceIndex, Error> {
        let source = self.index_of(log)?;
        let log = &log.state;
        let seen_in = self.queue.read_in(source).filter(|epoch| *epoch <= log.epoch).ok_or(Error::LeaderUnavailable)?;

        if seen_in < log.epoch {
            let known_end = self.queue.state().known_end(source);
            let kept = log.resume_at(known_end, Some(seen_in));
            if kept < known_end {
                self.queue.truncate(source, kept, log.epoch).map_err(QueueError::from)?;
            }
            self.queue.note_epoch(source, log.epoch);
            self.replan();
        }
        self.queue.trim(&[(source, log.log_start)].into()).map_err(QueueError::from)?;
        Ok(source)
    }
}

//! Looks up and changes single records, which the API calls jobs, and ends the backoff of all failed records.

use serde::{Deserialize, Serialize};

use super::backlog::{Backlog, BacklogEntry};
use super::event::Event;
use super::inspect::OpenRecord;
use super::queue::Queue;
use super::scan::{CHOSEN_RANGES_MAX, Refusal};
use super::state::State;
use super::terms::{Address, DeadReason, End, Mark, Stage};

/// What a queue knows about one record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// The queue has yet to read the record.
    Unread,
    /// The queue has read the record and has not finished it.
    Open(OpenRecord),
    /// The record is a dead letter that has been neither redriven nor discarded.
    Dead,
    /// The queue is done with the record. It does not remember how the record ended.
    Finished,
}

/// A change to one record. It has no effect in the states that are not mentioned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobAction {
    /// Finishes an unread or open record, or discards a dead letter.
    Cancel,
    /// Ends a record's delay or backoff, or redrives a dead letter.
    Retry,
    /// Reads a finished record again, or redrives a dead letter.
    Resend,
}

/// What an operator does with the records that are waiting for a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackoffEnd {
    /// The records become ready for delivery.
    Retry,
    /// The records go to the dead-letter topic.
    DeadLetter,
}

impl State {
    /// Looks up a record. The running time grows with the number of undelivered records.
    pub fn job(&self, address: Address) -> JobState {
        match self.sources.get(address.source.place()).and_then(|source| source.marks.get(&address.offset)) {
            None => JobState::Dead,
            Some(Mark::Unread) => JobState::Unread,
            Some(Mark::Read) => self.find(address).map_or(JobState::Finished, JobState::Open),
        }
    }
}

impl Queue {
    /// Changes a record, which must exist in its log unless it is open. Returns whether anything changed.
    ///
    /// # Errors
    /// [`Refusal::InTransaction`], [`Refusal::TooManyJobs`], [`Refusal::UnknownSource`].
    pub fn change_job(&mut self, address: Address, action: JobAction) -> Result<bool, Refusal> {
        match (action, self.state.job(address)) {
            (JobAction::Cancel, JobState::Open(_)) => self.cancel(address)?,
            (JobAction::Cancel, JobState::Unread) => {
                self.mark_job(address, Mark::Read)?;
                self.count(End::Cancelled, 1);
            }
            (JobAction::Cancel, JobState::Dead) => self.mark_job(address, Mark::Read)?,
            (JobAction::Retry, JobState::Open(OpenRecord { due: Some(_), .. })) => self.end_delay(address),
            (JobAction::Retry | JobAction::Resend, JobState::Dead) | (JobAction::Resend, JobState::Finished) => {
                self.mark_job(address, Mark::Unread)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Ends the wait of all records that have failed or were postponed, and returns their number. Records that their
    /// producer has delayed are not affected.
    pub fn end_backoffs(&mut self, end: BackoffEnd) -> u64 {
        let count = self.state.waiting_retries().count() as u64;
        if count > 0 {
            self.emit(Event::BackoffsEnded(match end {
                BackoffEnd::Retry => Stage::Ready,
                BackoffEnd::DeadLetter => Stage::DeadLettering { reason: DeadReason::Operator },
            }));
        }
        count
    }

    fn cancel(&mut self, address: Address) -> Result<(), Refusal> {
        if self.state.locks.contains_key(&address) {
            return Err(Refusal::InTransaction);
        }

        if self.state.in_flight.contains_key(&address) {
            self.finish(address, End::Cancelled);
        } else {
            let removed = self.remove_undelivered(address.source, address.offset..address.offset.next());
            self.count(End::Cancelled, removed);
        }
        Ok(())
    }

    fn end_delay(&mut self, address: Address) {
        if self.state.in_flight.contains_key(&address) {
            return self.emit(Event::Moved { address, stage: Stage::Ready });
        }

        let Some(timer) = self.state.timers.iter().find(|timer| timer.address() == address) else { return };
        let records = Backlog::from_iter([BacklogEntry { address, expires: timer.expires }]);
        self.remove_undelivered(address.source, address.offset..address.offset.next());
        self.emit(Event::Queued { fifo: timer.fifo(), records });
    }

    fn mark_job(&mut self, Address { source, offset }: Address, mark: Mark) -> Result<(), Refusal> {
        if self.state.sources.get(source.place()).ok_or(Refusal::UnknownSource)?.marks.len() >= CHOSEN_RANGES_MAX {
            return Err(Refusal::TooManyJobs);
        }
        self.mark(source, offset..offset.next(), Some(mark));
        Ok(())
    }
}

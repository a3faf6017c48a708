//! An operator who looks up jobs, cancels them, makes them due, and retries all failed jobs.

use std::cell::RefCell;

use tidegate_cluster::{Gateway, JobHandle};
use tidegate_model::queues::{BackoffEnd, JobAction};
use tidegate_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition};
use tracing::debug;

use super::ledger::Ledger;
use super::{TOPIC, idle, queue_name};
use crate::client::retry;
use crate::os;
use crate::random::{self, one_in, pick};
use crate::world::world;

/// The operator chooses among this many of the newest jobs, because older ones have mostly finished.
const RECENT_JOBS: u64 = 12;

pub async fn run(ledger: &RefCell<Ledger>) {
    // The operator's requests weaken some checks of the ledger, so other runs do without them.
    let is_present = one_in(2);
    let retries_all = one_in(2);
    while is_present && world().is_running() {
        idle(random::millis(..1_500)).await;
        if retries_all && one_in(8) {
            ledger.borrow_mut().may_end_backoffs = true;
            retry_failed_jobs().await;
        }

        let count = ledger.borrow().jobs.len() as u64;
        if count > 0 {
            operate(ledger, random::number(count.saturating_sub(RECENT_JOBS)..count) as usize).await;
        }
    }
}

async fn retry_failed_jobs() {
    let end_backoffs =
        |gateway: &'static Gateway| async move { Ok(gateway.end_backoffs(&queue_name(), BackoffEnd::Retry).await?) };
    let count = retry("retry failed jobs", end_backoffs).await.unwrap();
    debug!("queue: the operator has retried {count} failed jobs");
}

/// Chooses what to do with a job, and notes in the ledger that it may happen. `None` only looks the job up.
fn draw_action(ledger: &mut Ledger, id: usize) -> Option<JobAction> {
    let gets_no_dead_letter = ledger.gets_no_dead_letter(id);
    let job = &mut ledger.jobs[id];
    let action = match pick(&[None, Some(JobAction::Cancel), Some(JobAction::Retry)]) {
        // An unread record counts as cancelled even if the filter would have skipped it.
        _ if job.is_filtered_out => None,
        // The request could arrive late and redrive the dead letter, which would give the job a second outcome.
        Some(JobAction::Retry) if !gets_no_dead_letter => None,
        action => action,
    };

    job.may_be_cancelled |= action == Some(JobAction::Cancel);
    job.may_be_made_due |= action == Some(JobAction::Retry);
    action
}

async fn operate(ledger: &RefCell<Ledger>, id: usize) {
    let Some((partition, offset)) = ledger.borrow().jobs[id].position else { return };
    let partition = TopicPartition { topic: TopicName::new(TOPIC).unwrap(), partition: PartitionIndex::new(partition) };
    let handle = JobHandle::Position { partition, offset: Offset::new(offset).unwrap() };
    let action = draw_action(&mut ledger.borrow_mut(), id);

    let send = |gateway: &'static Gateway| {
        let handle = handle.clone();
        async move {
            Ok(match action {
                Some(action) => gateway.change_job(&queue_name(), &handle, action).await?,
                None => (gateway.find_job(&queue_name(), &handle).await?, false),
            })
        }
    };
    let first_sent = os::now();
    let result = retry("look up or change job", send).await;
    debug!("queue: {action:?} of job {id}, sent at {first_sent:?}, returned {result:?}");

    match result {
        Ok((found, is_changed)) => {
            ledger.borrow().looked_up(id, &found);
            // If the job was dead, the request has only discarded its dead letter.
            if is_changed && action == Some(JobAction::Cancel) && found.dead_letter_offset.is_none() {
                ledger.borrow_mut().cancelled(id, &found.state, first_sent);
            }
        }
        // Retention has deleted the record, or the record is damaged.
        Err(failure) if failure.code() == Some(ErrorCode::RecordNotFound) => {}
        // The queue has not read the delayed job yet.
        Err(failure) if failure.code() == Some(ErrorCode::ValidationFailed) && action == Some(JobAction::Retry) => {}
        Err(failure) => panic!("{action:?} of job {id} failed with {failure}"),
    }
}

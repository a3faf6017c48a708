//! Waits for the tasks of a run.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::schedule::Schedule;
use crate::failure::Failure;
use crate::signals::Signals;

/// The time limit for responses after the end of the schedule.
const AFTER_INTERRUPT: Duration = Duration::from_secs(1);

/// Waits until all tasks have ended. A signal ends the schedule, and tasks that still wait for a response are cancelled
/// soon after.
///
/// # Errors
/// If a task has panicked, or the system's error if signals cannot be received.
pub(crate) async fn join(mut tasks: JoinSet<()>, schedule: &Schedule) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    let mut patience = None;
    loop {
        let until = patience.unwrap_or_else(Instant::now);
        tokio::select! {
            done = tasks.join_next() => match done {
                Some(done) => done.map_err(|error| Failure::Local(format!("a worker broke off: {error}")))?,
                None => return Ok(()),
            },
            stop = signals.next(), if patience.is_none() => {
                schedule.stop(stop);
                patience = Some(Instant::now() + AFTER_INTERRUPT);
            }
            () = tokio::time::sleep_until(until), if patience.is_some() => {
                tasks.shutdown().await;
                return Ok(());
            }
        }
    }
}

//! Waits for a benchmark's producer and consumer tasks, and stops them when a signal arrives.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::schedule::Schedule;
use crate::failure::Failure;
use crate::signals::Signals;

/// How long to wait for outstanding responses after a signal has stopped the benchmark.
const AFTER_INTERRUPT: Duration = Duration::from_secs(1);

/// Waits until all of the benchmark's tasks have ended. After a stop signal, no new requests are sent, and tasks that
/// still wait for a response a second later are cancelled.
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
                Some(done) => done.map_err(|error| Failure::Local(format!("a benchmark task failed: {error}")))?,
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

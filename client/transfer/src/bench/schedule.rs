//! Decides when each benchmark request is due, and when the run ends.
//!
//! In a closed loop, a request is due when the previous response arrives. In an open loop, requests are due at fixed
//! intervals. Latency is measured from the due time, so a server pause affects every request that was due during the
//! pause. This avoids coordinated omission. [`Schedule::unsent`] returns the requests that were due but never sent
//! because all connections were busy.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, mpsc, watch};

use crate::signals::StopSignal;

/// The maximum number of scheduled send times that the timer thread queues while all connections are busy.
const AHEAD: usize = 1024;

/// Tells the benchmark's connections when to send each request, and when to stop.
#[derive(Debug)]
pub struct Schedule {
    start: Instant,
    /// The end of the warm-up. Earlier requests are not measured.
    pub counts_from: Instant,
    ends: Option<Instant>,
    /// The maximum number of requests that the benchmark sends.
    requests: u64,
    /// The number of requests that were not started.
    left: AtomicU64,
    is_over: watch::Sender<bool>,
    stopped_by: OnceLock<StopSignal>,
    due: Option<Mutex<mpsc::Receiver<Instant>>>,
    interval: Option<Duration>,
    taken: AtomicU64,
}

/// The requests that `--rate` scheduled but that were never sent, because all connections were busy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unsent {
    first: Instant,
    interval: Duration,
    pub requests: u64,
}

impl Unsent {
    /// Splits the unsent requests into at most `groups_max` groups, and returns each group's first scheduled send time
    /// and its number of requests.
    pub fn groups(self, groups_max: u64) -> impl Iterator<Item = (Instant, u64)> {
        let size = self.requests.div_ceil(groups_max).max(1);
        (0..self.requests.div_ceil(size)).map(move |group| {
            let n = group * size;
            (self.first + times(self.interval, n), size.min(self.requests - n))
        })
    }
}

impl Schedule {
    /// Starts the schedule. With `requests_per_second`, requests are due at that fixed rate; without it, a request is
    /// due as soon as the previous response arrives.
    pub fn start(
        warmup: Duration,
        duration: Option<Duration>,
        requests: Option<u64>,
        requests_per_second: Option<f64>,
    ) -> std::io::Result<Self> {
        let start = Instant::now();
        let counts_from = start + warmup;
        let interval = requests_per_second.map(|rate| Duration::from_secs_f64(1.0 / rate));
        let due = match interval {
            None => None,
            Some(interval) => {
                let (sender, receiver) = mpsc::channel(AHEAD);
                thread::Builder::new().name("pace".to_owned()).spawn(move || pace(start, interval, &sender))?;
                Some(Mutex::new(receiver))
            }
        };
        let ends = duration.map(|duration| counts_from + duration);
        Ok(Self {
            start,
            counts_from,
            ends,
            requests: requests.unwrap_or(u64::MAX),
            left: AtomicU64::new(requests.unwrap_or(u64::MAX)),
            is_over: watch::Sender::new(false),
            stopped_by: OnceLock::new(),
            due,
            interval,
            taken: AtomicU64::new(0),
        })
    }

    /// Waits until the next request is due, and returns its scheduled send time; `None` when the benchmark is over.
    pub async fn next(&self) -> Option<Instant> {
        // When no requests are left, do not end the schedule: other connections may still be waiting for their due
        // times.
        if self.is_over()
            || self.left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_err()
        {
            return None;
        }
        let due = match &self.due {
            None => Some(Instant::now()).filter(|now| self.ends.is_none_or(|ends| *now < ends))?,
            Some(due) => {
                let mut over = self.is_over.subscribe();
                // The run may end before the next request is due.
                tokio::select! {
                    biased;
                    _ = over.wait_for(|is_over| *is_over) => return None,
                    () = until(self.ends) => return None,
                    due = async { due.lock().await.recv().await } => due?,
                }
            }
        };
        self.taken.fetch_add(1, Ordering::Relaxed);
        Some(due)
    }

    /// Ends the schedule.
    pub fn end(&self) {
        self.is_over.send_replace(true);
    }

    /// Ends the schedule after a signal.
    pub fn stop(&self, by: StopSignal) {
        // Only the first signal is recorded.
        let _ = self.stopped_by.set(by);
        self.end();
    }

    /// Whether requests are due at a fixed rate.
    pub(crate) const fn is_open_loop(&self) -> bool {
        self.interval.is_some()
    }

    /// Returns the signal that has ended the schedule, if there was one.
    pub fn stopped_by(&self) -> Option<StopSignal> {
        self.stopped_by.get().copied()
    }

    pub fn is_over(&self) -> bool {
        *self.is_over.borrow() || self.ends.is_some_and(|ends| Instant::now() >= ends)
    }

    /// Returns the requests that were scheduled before `now`, or before the run ended, but were never sent. Requests
    /// are sent in order, so the unsent ones are always the last in the schedule.
    pub fn unsent(&self, now: Instant) -> Option<Unsent> {
        let interval = self.interval?;
        let taken = self.taken.load(Ordering::Relaxed);
        let until = self.ends.map_or(now, |ends| ends.min(now)).saturating_duration_since(self.start);
        let due = u64::try_from(until.as_nanos().div_ceil(interval.as_nanos().max(1))).unwrap_or(u64::MAX);
        let requests = due.min(self.requests).saturating_sub(taken);
        Some(Unsent { first: self.start + times(interval, taken), interval, requests })
    }
}

/// Returns `interval` times `n`, at most a century.
fn times(interval: Duration, n: u64) -> Duration {
    const LONGEST: Duration = Duration::from_secs(100 * 366 * 86_400);
    u64::try_from(interval.as_nanos().saturating_mul(n.into())).map_or(LONGEST, Duration::from_nanos).min(LONGEST)
}

async fn until(end: Option<Instant>) {
    match end {
        Some(end) => tokio::time::sleep_until(end.into()).await,
        None => std::future::pending().await,
    }
}

/// Paces a fixed-rate benchmark: sleeps until each request's scheduled send time, and then sends that time to the
/// channel `due`. Runs on its own thread, because the runtime's timers have a resolution of only one millisecond.
fn pace(start: Instant, interval: Duration, due: &mpsc::Sender<Instant>) {
    for n in 0_u64.. {
        let next = start + times(interval, n);
        thread::sleep(next.saturating_duration_since(Instant::now()));
        if due.blocking_send(next).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    async fn all(schedule: &Schedule) -> Vec<Instant> {
        let mut times = Vec::new();
        while let Some(due) = schedule.next().await {
            times.push(due);
        }
        times
    }

    /// The number of requests is exact.
    #[tokio::test]
    async fn requests_are_counted() {
        let schedule = Schedule::start(Duration::ZERO, None, Some(5), None).unwrap();
        assert_eq!(all(&schedule).await.len(), 5);
        assert!(schedule.next().await.is_none() && schedule.unsent(Instant::now()).is_none());
    }

    /// With a rate, all requests are distributed, even if several connections wait for the last ones.
    #[tokio::test]
    async fn last_requests() {
        let schedule = Arc::new(Schedule::start(Duration::ZERO, None, Some(20), Some(2_000.0)).unwrap());
        let mut tasks = tokio::task::JoinSet::new();
        for _ in 0..8 {
            let schedule = Arc::clone(&schedule);
            tasks.spawn(async move { all(&schedule).await.len() });
        }
        assert_eq!(tasks.join_all().await.iter().sum::<usize>(), 20);
    }

    /// Send times stay evenly spaced, even if the caller falls behind. Unsent requests are counted.
    #[tokio::test]
    async fn late_requests() {
        let schedule = Schedule::start(Duration::ZERO, None, Some(50), Some(10_000.0)).unwrap();
        let first = schedule.next().await.unwrap();
        thread::sleep(Duration::from_millis(10));
        let rest = all(&schedule).await;
        let steps: Vec<_> = [&[first], &rest[..]].concat().windows(2).map(|two| two[1] - two[0]).collect();
        assert!(steps.iter().all(|step| *step == Duration::from_micros(100)), "{steps:?}");
        let stopped = Schedule::start(Duration::ZERO, None, None, Some(1_000.0)).unwrap();
        stopped.end();
        assert!(stopped.next().await.is_none());
        let unsent = stopped.unsent(stopped.start + Duration::from_millis(5)).unwrap();
        assert_eq!((unsent.first, unsent.requests), (stopped.start, 5));
        let due: Vec<_> =
            unsent.groups(2).map(|(due, requests)| ((due - stopped.start).as_millis(), requests)).collect();
        assert_eq!(due, [(0, 3), (3, 2)]);
    }

    /// A run ends on time, even if the next request is due much later.
    #[tokio::test]
    async fn low_rates() {
        let start = Instant::now();
        let schedule = Schedule::start(Duration::ZERO, Some(Duration::from_millis(20)), None, Some(0.001)).unwrap();
        // On a busy machine the run is over before its only request is sent.
        let sent = all(&schedule).await.len() as u64;
        let told = Schedule::start(Duration::ZERO, None, None, Some(0.001)).unwrap();
        told.next().await.unwrap();
        let (next, ()) = tokio::join!(told.next(), async { told.end() });
        assert!(next.is_none() && start.elapsed() < Duration::from_secs(900));
        assert_eq!(sent + schedule.unsent(Instant::now()).unwrap().requests, 1);
    }

    /// The duration ends the schedule.
    #[tokio::test]
    async fn duration() {
        let schedule = Schedule::start(Duration::ZERO, Some(Duration::from_millis(1)), None, None).unwrap();
        let taken = all(&schedule).await;
        assert!(taken.iter().all(|due| *due < schedule.ends.unwrap()));
    }
}

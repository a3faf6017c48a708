//! The threads that write and sync, so that a slow disk does not block the runtime.
//!
//! | append | written by | made durable by |
//! |---|---|---|
//! | small | the journal's thread | one sync of the journal for all appends that wait |
//! | small, but with a roll, a new epoch or compression | a thread of the pool | the same |
//! | large, or the journal accepts no appends | a thread of the pool | a sync of its segment |
//! | with `durability=replicated` | a thread of the pool | background syncs as the segment fills up, or the kernel |

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::{Error, PartitionLog};

type Job = Box<dyn FnOnce() + Send>;
/// A callback that runs after a disk thread has synced a log. It hands the log back to the caller, together with the
/// result of the sync.
type Done = Box<dyn FnOnce(Box<PartitionLog>, Result<(), Error>) + Send>;

/// A job for the thread that writes the journal (write-ahead log): a log whose appends must be made durable.
struct JournalJob {
    log: Box<PartitionLog>,
    write: Box<dyn FnOnce(&mut PartitionLog) -> Done + Send>,
}

impl JournalJob {
    fn run(mut self) -> (Done, Box<PartitionLog>) {
        ((self.write)(&mut self.log), self.log)
    }
}

/// How [`DiskPool::write_and_sync`] runs a write and its sync.
pub enum WriteMode {
    /// The write runs directly on the thread that syncs the journal (write-ahead log). Other logs wait meanwhile, so
    /// this is only for cheap writes: see [`PartitionLog::is_quick_append`].
    Quick,
    /// A thread of the disk pool runs the write. The log returns to its owner only after the sync.
    Plain,
    /// A pool thread runs the write, and may return the log to its owner before the segment is synced, so that the next
    /// write overlaps the sync. The callback runs after each background sync, and [`PartitionLog::take_detached_syncs`]
    /// collects the result.
    Overlapped(Box<dyn Fn() + Send>),
}

impl std::fmt::Debug for WriteMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteMode").finish_non_exhaustive()
    }
}

/// Measures and throttles the syncs of [`DiskPool::write_and_sync`]. The implementation for `()` does nothing.
pub trait SyncObserver: Send + Sync {
    /// Called with the duration of each sync.
    fn synced(&self, _time: Duration) {}

    /// After starting a sync of the journal (write-ahead log), the journal's thread lets at least this much time pass
    /// before it takes the next queued appends.
    fn journal_interval(&self) -> Duration {
        Duration::ZERO
    }
}

impl SyncObserver for () {}

/// The I/O threads of one data directory. The job queues are bounded because each partition has at most one queued job.
pub struct DiskPool {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    journal_thread: Option<JoinHandle<()>>,
}

struct Shared {
    jobs: Queue<Job>,
    journal_jobs: Queue<JournalJob>,
    observer: Box<dyn SyncObserver>,
    /// How many more threads may sync a segment ahead of its roll. Evenly written partitions need such a sync at the
    /// same time, so half of the threads are kept for other jobs.
    early_syncs_left: AtomicUsize,
}

impl std::fmt::Debug for DiskPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DiskPool").field("threads", &self.threads.len()).finish_non_exhaustive()
    }
}

struct Queue<T> {
    state: Mutex<State<T>>,
    wake: Condvar,
}

struct State<T> {
    jobs: VecDeque<T>,
    /// The number of waiting threads that have not been woken yet. Queuing a job skips the wake-up if this is 0,
    /// because a wake-up costs a system call even if no thread is waiting.
    sleeping: usize,
    stopping: bool,
}

impl<T> Queue<T> {
    fn new() -> Self {
        Self { state: Mutex::new(State { jobs: VecDeque::new(), sleeping: 0, stopping: false }), wake: Condvar::new() }
    }

    /// Queues a job, or returns it as the error if the pool is shutting down.
    fn push(&self, job: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.stopping {
            return Err(job);
        }
        state.jobs.push_back(job);
        if state.sleeping > 0 {
            state.sleeping -= 1;
            drop(state);
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Waits until there are jobs; `None` if there will be no more.
    fn wait(&self) -> Option<MutexGuard<'_, State<T>>> {
        let mut state = self.state.lock();
        while state.jobs.is_empty() {
            if state.stopping {
                return None;
            }
            state.sleeping += 1;
            self.wake.wait(&mut state);
        }
        Some(state)
    }

    fn stop(&self) {
        self.state.lock().stopping = true;
        self.wake.notify_all();
    }
}

impl Shared {
    fn submit(&self, job: impl FnOnce() + Send + 'static) {
        self.jobs.push(Box::new(job)).unwrap_or_else(|job| job());
    }

    /// Syncs the log's active segment if any records are not yet durable, and then returns the log to its owner through
    /// `done`.
    fn sync_segment(&self, mut log: Box<PartitionLog>, done: Done) {
        let start = Instant::now();
        let is_durable = log.is_writable() && log.synced_end() == log.log_end();
        let synced = if is_durable { Ok(()) } else { log.sync().inspect(|()| self.observer.synced(start.elapsed())) };
        done(log, synced);
    }

    /// Returns the log to its owner through `done` first, and then syncs its segment, so that the next append can
    /// overlap the sync.
    fn sync_detached(&self, mut log: Box<PartitionLog>, done: Done, notify: impl Fn()) {
        let sync = log.detach_sync();
        done(log, Ok(()));
        let Some(sync) = sync else { return };
        sync.run(|time| {
            time.into_iter().for_each(|time| self.observer.synced(time));
            notify();
        });
    }

    fn run_journal(self: &Arc<Self>) {
        let mut jobs = VecDeque::new();
        let mut written = Vec::new();
        while self.journal_jobs.wait().map(|mut queue| std::mem::swap(&mut queue.jobs, &mut jobs)).is_some() {
            written.extend(jobs.drain(..).map(JournalJob::run));
            // A request's first append wakes this thread. Its other appends arrive during the write, so collect them
            // too.
            std::mem::swap(&mut self.journal_jobs.state.lock().jobs, &mut jobs);
            written.extend(jobs.drain(..).map(JournalJob::run));

            let start = Instant::now();
            let syncs = PartitionLog::sync_in_journal(written.iter_mut().map(|(_, log)| log.as_mut()));
            let time = start.elapsed();
            (0..syncs).for_each(|_| self.observer.synced(time / syncs));
            let interval = if syncs > 0 { self.observer.journal_interval() } else { Duration::ZERO };
            for (done, log) in written.drain(..) {
                if log.is_writable() && log.synced_end() == log.log_end() {
                    done(log, Ok(()));
                } else {
                    let shared = Arc::clone(self);
                    self.submit(move || shared.sync_segment(log, done));
                }
            }
            std::thread::sleep(interval.saturating_sub(start.elapsed()));
        }
    }
}

impl DiskPool {
    /// Starts `threads` pool threads and one journal thread.
    ///
    /// # Errors
    /// If the system cannot start a thread.
    pub fn new(threads: usize, observer: impl SyncObserver + 'static) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            jobs: Queue::new(),
            journal_jobs: Queue::new(),
            observer: Box::new(observer),
            early_syncs_left: AtomicUsize::new(threads / 2),
        });
        let mut pool = Self { shared: Arc::clone(&shared), threads: Vec::new(), journal_thread: None };
        for i in 0..threads.max(1) {
            let shared = Arc::clone(&shared);
            let run = move || {
                while let Some(job) = shared.jobs.wait().and_then(|mut queue| queue.jobs.pop_front()) {
                    job();
                }
            };
            pool.threads.push(std::thread::Builder::new().name(format!("disk-{i}")).spawn(run)?);
        }
        pool.journal_thread =
            Some(std::thread::Builder::new().name("journal".to_owned()).spawn(move || shared.run_journal())?);
        Ok(pool)
    }

    /// Queues a job. It runs even if the pool is dropped right after.
    pub fn submit(&self, job: impl FnOnce() + Send + 'static) {
        self.shared.submit(job);
    }

    /// Runs `write` with the log, and calls `done` with the log and the result. The records need not be durable then.
    ///
    /// If the segment is filling up, the thread may go on to sync it in the background. `notify` runs after that sync,
    /// and [`PartitionLog::take_detached_syncs`] collects its result.
    pub fn write<T: Send + 'static>(
        &self,
        mut log: Box<PartitionLog>,
        notify: impl Fn() + Send + 'static,
        write: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
        done: impl FnOnce(Box<PartitionLog>, T) + Send + 'static,
    ) {
        let shared = Arc::clone(&self.shared);
        self.submit(move || {
            let written = write(&mut log);
            let left = &shared.early_syncs_left;
            let take_turn = || left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
            if !log.should_sync_before_roll() || take_turn().is_err() {
                return done(log, written);
            }

            shared.sync_detached(log, Box::new(move |log, _| done(log, written)), notify);
            left.fetch_add(1, Ordering::Relaxed);
        });
    }

    /// Runs `write` with the log and makes the log's records durable. Then calls `done` with the log, the result of
    /// `write` and the result of the sync.
    ///
    /// A sync error is one of the errors of [`PartitionLog::sync`]. With [`WriteMode::Overlapped`], `done` may be
    /// called before the records are durable.
    pub fn write_and_sync<T: Send + 'static>(
        &self,
        mut log: Box<PartitionLog>,
        mode: WriteMode,
        write: impl FnOnce(&mut PartitionLog) -> T + Send + 'static,
        done: impl FnOnce(Box<PartitionLog>, T, Result<(), Error>) + Send + 'static,
    ) {
        let write = move |log: &mut PartitionLog| -> Done {
            let written = write(log);
            Box::new(move |log, synced| done(log, written, synced))
        };
        if matches!(mode, WriteMode::Quick) {
            let pushed = self.shared.journal_jobs.push(JournalJob { log, write: Box::new(write) });
            return assert!(pushed.is_ok(), "the threads run until the pool is dropped");
        }
        let shared = Arc::clone(&self.shared);
        self.submit(move || {
            let done = write(&mut log);
            let is_small = log.waits_for_journal();
            if let (WriteMode::Overlapped(notify), true) = (mode, !is_small && log.can_detach_sync()) {
                return shared.sync_detached(log, done, notify);
            }
            let job = JournalJob { log, write: Box::new(|_| done) };
            if let Err(job) = if is_small { shared.journal_jobs.push(job) } else { Err(job) } {
                let (done, log) = job.run();
                shared.sync_segment(log, done);
            }
        });
    }
}

impl Drop for DiskPool {
    /// Runs all queued jobs, then stops the threads. A thread's panic is ignored here because it was already logged.
    fn drop(&mut self) {
        self.shared.journal_jobs.stop();
        let _ = self.journal_thread.take().map(JoinHandle::join);
        self.shared.jobs.stop();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

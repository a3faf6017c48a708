//! Runs the benchmark's consumers, which either reread a topic in a loop or follow new records. Also reads the
//! acknowledged records back for the integrity check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use tidegate_client::Error;
use tidegate_types::ErrorCode;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::connection::{Connection, Node};
use super::integrity::Digests;
use super::page::Pages;
use super::payload::{hash, send_time_of};
use super::produce::is_temporary;
use super::progress::Progress;
use super::schedule::Schedule;
use super::tally::RequestStats;
use super::workers;
use crate::failure::Failure;

/// How long a fetch waits for records. This is also how long a consumer can take to stop.
const WAIT_MS: u64 = 500;
/// How long the integrity check waits for acknowledged records to become readable. With `acks=leader`, a record is
/// acknowledged before it can be read.
const READABLE_MS: u64 = 5_000;
/// The pause after a temporary error.
const BACKOFF: Duration = Duration::from_millis(10);
/// How long to wait for the consumers to receive all acknowledged records.
const LATEST: Duration = Duration::from_secs(10);

/// How the benchmark's consumers read the topic, and which latency they measure.
#[derive(Debug)]
pub enum ConsumeMode {
    /// Read from the start to the end, then start again.
    Around,
    /// Read to the end, then wait for new records. Measures the latency of each fetch.
    Follow,
    /// Measures end-to-end latency: the time from sending a record to receiving it. Each record's value contains its
    /// send time, relative to the instant `epoch`. Reading stops at the offsets in `ends`.
    Latency { epoch: Instant, ends: watch::Receiver<Option<Vec<u64>>> },
}

/// The state that the consumers of a run share.
#[derive(Debug)]
pub struct ConsumeRun {
    pages: Pages,
    /// The first offset of each partition.
    starts: Vec<u64>,
    way: ConsumeMode,
    schedule: Arc<Schedule>,
    progress: Arc<Progress>,
    /// The results that the consumer tasks have collected. The lock is never held across an `await`.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tally: RequestStats,
    ended_early: Option<Error>,
    unseen: u64,
}

/// What the consumers of a benchmark measured.
#[derive(Debug)]
pub struct Consumed {
    pub tally: RequestStats,
    /// The error that ended the run early.
    pub ended_early: Option<Error>,
    /// The number of acknowledged records that the consumers did not receive before the timeout.
    pub unseen: u64,
    /// The number of requests that `--rate` scheduled but that were never sent; `None` without `--rate`.
    pub unsent: Option<u64>,
}

impl ConsumeRun {
    /// Prepares the shared state of the benchmark's consumers.
    ///
    /// # Errors
    /// Fails only if the latency histogram cannot be created, which does not happen because its bounds are valid
    /// constants.
    pub fn new(
        pages: Pages,
        starts: Vec<u64>,
        way: ConsumeMode,
        schedule: Arc<Schedule>,
        progress: Arc<Progress>,
    ) -> Result<Self, Failure> {
        let tally = RequestStats::new(schedule.counts_from).map_err(|error| Failure::Local(error.to_string()))?;
        Ok(Self {
            pages,
            starts,
            way,
            schedule,
            progress,
            state: Mutex::new(State { tally, ended_early: None, unseen: 0 }),
        })
    }

    /// Fetches until the schedule ends. The connections are assigned to the topic's partitions round-robin.
    ///
    /// # Errors
    /// Fails only for a local problem, such as a panic in a task. Failed requests are reported in the returned
    /// `Consumed` value instead.
    pub fn run(self, connections: Vec<Connection>) -> LocalBoxFuture<'static, Result<Consumed, Failure>> {
        Box::pin(self.run_workers(connections))
    }

    async fn run_workers(self, connections: Vec<Connection>) -> Result<Consumed, Failure> {
        let this = Arc::new(self);
        let mut tasks = JoinSet::new();
        for (n, connection) in connections.into_iter().enumerate() {
            let this = Arc::clone(&this);
            let partition = n % this.starts.len().max(1);
            tasks.spawn(async move {
                if let ConsumeMode::Latency { epoch, ends } = &this.way {
                    this.watch(connection, partition, *epoch, ends.clone()).await;
                } else {
                    this.read(connection, partition).await;
                }
            });
        }
        workers::join(tasks, &this.schedule).await?;
        let this = Arc::into_inner(this)
            .ok_or_else(|| Failure::Local("internal error: a benchmark consumer did not stop".to_owned()))?;
        let State { mut tally, ended_early, unseen } = this.state.into_inner();
        let now = Instant::now();
        // Consumers that follow the producers have no schedule of their own.
        let unsent = if matches!(this.way, ConsumeMode::Around) { this.schedule.unsent(now) } else { None };
        if let Some(unsent) = unsent {
            tally.unsent(unsent, now, 1);
        }
        Ok(Consumed { tally, ended_early, unseen, unsent: unsent.map(|unsent| unsent.requests) })
    }

    async fn read(&self, mut connection: Connection, partition: usize) {
        let start = self.starts.get(partition).copied().unwrap_or_default();
        let index = number(partition);
        let mut offset = start;
        let wait_ms = if matches!(self.way, ConsumeMode::Around) { 0 } else { WAIT_MS };
        while let Some(due) = self.schedule.next().await {
            match self.pages.fetch(&mut connection, index, offset, wait_ms).await {
                Ok(page) => {
                    offset = page.next_offset;
                    self.progress.add(page.records());
                    // The latency of an empty page only shows the wait for records.
                    if page.records() > 0 {
                        self.state.lock().tally.answer(due, Instant::now(), page.records(), page.body.len() as u64);
                    }
                    if matches!(self.way, ConsumeMode::Around) && offset >= page.end {
                        if page.records() == 0 && offset == start {
                            self.give_up(Error::Input(format!("partition {partition} has no records to read")));
                            return;
                        }
                        offset = start;
                    }
                }
                Err(error) if !self.goes_on_after(&error).await => {
                    self.give_up(error);
                    return;
                }
                Err(_) => {}
            }
        }
    }

    /// Reads a partition until all acknowledged records have been received, or until the wait for the last ones times
    /// out.
    async fn watch(
        &self,
        mut connection: Connection,
        partition: usize,
        epoch: Instant,
        ends: watch::Receiver<Option<Vec<u64>>>,
    ) {
        let mut offset = self.starts.get(partition).copied().unwrap_or_default();
        let mut give_up_at = None;
        loop {
            let end = ends.borrow().as_ref().map(|ends| ends.get(partition).copied().unwrap_or_default());
            if let Some(end) = end {
                let deadline = *give_up_at.get_or_insert_with(|| Instant::now() + LATEST);
                if offset >= end {
                    return;
                }
                if Instant::now() >= deadline || self.schedule.stopped_by().is_some() {
                    self.state.lock().unseen += end - offset;
                    return;
                }
            } else if ends.has_changed().is_err() {
                return;
            }
            match self.pages.fetch(&mut connection, number(partition), offset, WAIT_MS).await {
                Ok(page) => {
                    let now = Instant::now();
                    let mut state = self.state.lock();
                    let outcome = page.read(|_, value| {
                        if let Some(send_time) = send_time_of(value) {
                            state.tally.seen(epoch + Duration::from_nanos(send_time), now, value.len() as u64);
                        }
                    });
                    drop(state);
                    if let Err(error) = outcome {
                        return self.give_up(error);
                    }
                    offset = page.next_offset;
                }
                Err(error) if !self.goes_on_after(&error).await => return self.give_up(error),
                Err(_) => {}
            }
        }
    }

    async fn goes_on_after(&self, error: &Error) -> bool {
        if !is_temporary(error) {
            return false;
        }
        self.state.lock().tally.error(error);
        tokio::time::sleep(BACKOFF).await;
        true
    }

    fn give_up(&self, error: Error) {
        let mut state = self.state.lock();
        state.tally.error(&error);
        state.ended_early.get_or_insert(error);
        self.schedule.end();
    }
}

fn number(partition: usize) -> u32 {
    u32::try_from(partition).unwrap_or(u32::MAX)
}

fn is_gone(code: Option<ErrorCode>) -> bool {
    matches!(code, Some(ErrorCode::OffsetOutOfRange | ErrorCode::PartitionNotFound | ErrorCode::TopicNotFound))
}

/// Reads back the acknowledged records in `expected`. Missing records show up in the later comparison, not as an error.
///
/// # Errors
/// If a request fails.
pub fn read_back<'a>(
    node: &'a Node,
    pages: &'a Pages,
    expected: &'a Digests,
) -> LocalBoxFuture<'a, Result<Digests, Failure>> {
    Box::pin(async move {
        let mut read = expected.to_read();
        let mut connection = node.senders(1).pop().ok_or_else(|| Failure::Local("no connection".to_owned()))?;
        for (partition, start, end) in expected.spans() {
            let mut offset = start;
            while offset < end {
                // With acks=leader, a record is acknowledged before it can be read.
                let page = match pages.fetch(&mut connection, partition, offset, READABLE_MS).await {
                    Err(Error::Problem(problem)) if is_gone(problem.known_code()) => break,
                    page => page?,
                };
                page.read(|offset, value| read.read(partition, offset, hash(value)))?;
                if page.next_offset == offset {
                    break;
                }
                offset = page.next_offset;
            }
        }
        Ok(read)
    })
}

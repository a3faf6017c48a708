//! Runs the benchmark's producers, which send prebuilt or freshly timestamped bodies and record the acknowledgements.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;
use hyper::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use tidegate_client::{AppendedBatches, Error, batch};
use tokio::task::JoinSet;

use super::connection::{Call, Connection, HttpResponse, Node, unexpected};
use super::integrity::Digests;
use super::payload::{Body, Shape, ValueShape};
use super::progress::Progress;
use super::schedule::Schedule;
use super::tally::RequestStats;
use super::workers;
use crate::failure::Failure;

/// The pause after a temporary error.
const BACKOFF: Duration = Duration::from_millis(10);

/// Where the benchmark's producers get their request bodies from.
#[derive(Debug)]
pub enum Source {
    /// Prebuilt bodies, which are sent round-robin.
    Pool(Vec<Body>),
    /// Bodies built for each request. Each value contains its scheduled send time, in nanoseconds since this instant.
    Timestamped(Instant),
}

/// Where the benchmark's producers send their records.
#[derive(Debug)]
pub struct Target<'a> {
    pub node: &'a Node,
    pub topic: &'a str,
    pub partitions: u32,
}

/// The state that the producers of a run share.
#[derive(Debug)]
pub struct ProduceRun {
    shape: Shape,
    source: Source,
    acks: AcksName,
    /// The prepared produce request (without its body) for each partition.
    calls: Vec<Call>,
    schedule: Arc<Schedule>,
    progress: Arc<Progress>,
    /// The number of requests started so far, used to choose the next body and partition round-robin.
    begun: AtomicU64,
    /// The results that the producer tasks have collected. The lock is never held across an `await`.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tally: RequestStats,
    digests: Digests,
    ended_early: Option<Error>,
}

impl State {
    /// Counts a failed produce request. In a fixed-rate benchmark (`--rate`), also records the time since the request's
    /// scheduled send time as a latency.
    fn failed(&mut self, error: &Error, due: Instant, is_open_loop: bool) {
        self.tally.error(error);
        if is_open_loop {
            self.tally.waited(due, Instant::now(), 1);
        }
    }
}

/// What the producers of a benchmark measured.
#[derive(Debug)]
pub struct Produced {
    pub tally: RequestStats,
    pub digests: Digests,
    /// The error that ended the run early.
    pub ended_early: Option<Error>,
    /// The number of requests that `--rate` scheduled but that were never sent; `None` without `--rate`.
    pub unsent: Option<u64>,
}

impl ProduceRun {
    /// Prepares the shared state of the benchmark's producers.
    ///
    /// # Errors
    /// If the topic's name cannot be part of a URL path.
    pub fn new(
        target: &Target<'_>,
        shape: Shape,
        source: Source,
        acks: AcksName,
        schedule: Arc<Schedule>,
        progress: Arc<Progress>,
    ) -> Result<Self, Failure> {
        let Target { node, topic, partitions } = *target;
        let call = |partition: u32| {
            let query = acks.query();
            let (target, content_type) = match shape.form() {
                ValueShape::Json => {
                    (format!("/v1/topics/{topic}/partitions/{partition}/records{query}"), "application/json")
                }
                ValueShape::Batches => {
                    (format!("/v1/topics/{topic}/partitions/{partition}/batches{query}"), batch::MEDIA_TYPE)
                }
                // Lines do not name a partition, so the server writes them together.
                ValueShape::Ndjson => (format!("/v1/topics/{topic}/records/stream{query}"), "application/x-ndjson"),
                ValueShape::Raw => {
                    let joint = if query.is_empty() { "?" } else { "&" };
                    (format!("/v1/topics/{topic}/raw{query}{joint}partition={partition}"), "application/json")
                }
            };
            node.call(Method::POST, &target, Some(content_type))
        };
        let calls = (0..partitions).map(call).collect::<Result<_, _>>()?;
        let tally = RequestStats::new(schedule.counts_from).map_err(|error| Failure::Local(error.to_string()))?;
        let state = Mutex::new(State { tally, digests: Digests::default(), ended_early: None });
        Ok(Self { shape, source, acks, calls, schedule, progress, begun: AtomicU64::new(0), state })
    }

    /// Sends until the schedule ends, with one request at a time for each of `senders`.
    ///
    /// # Errors
    /// Fails only for a local problem, such as a panic in a task. Failed requests are reported in the returned
    /// `Produced` value instead.
    pub fn run(self, senders: Vec<Connection>) -> LocalBoxFuture<'static, Result<Produced, Failure>> {
        Box::pin(self.run_workers(senders))
    }

    async fn run_workers(self, senders: Vec<Connection>) -> Result<Produced, Failure> {
        let this = Arc::new(self);
        let mut tasks = JoinSet::new();
        for sender in senders {
            let this = Arc::clone(&this);
            tasks.spawn(async move { this.send_all(sender).await });
        }
        workers::join(tasks, &this.schedule).await?;
        // All senders have ended, so this is the only reference.
        let this = Arc::into_inner(this)
            .ok_or_else(|| Failure::Local("internal error: a benchmark producer did not stop".to_owned()))?;
        let State { mut tally, digests, ended_early } = this.state.into_inner();
        let now = Instant::now();
        let unsent = this.schedule.unsent(now);
        if let Some(unsent) = unsent {
            tally.unsent(unsent, now, 1);
        }
        let unsent = unsent.map(|unsent| unsent.requests);
        Ok(Produced { tally, digests, ended_early, unsent })
    }

    async fn send_all(&self, mut sender: Connection) {
        while let Some(due) = self.schedule.next().await {
            let n = self.begun.fetch_add(1, Ordering::Relaxed);
            let partition = usize::try_from(n % self.calls.len() as u64).unwrap_or_default();
            match self.send(&mut sender, n, partition, due).await {
                Ok(()) => {}
                Err(error) if is_temporary(&error) => {
                    self.state.lock().failed(&error, due, self.schedule.is_open_loop());
                    if matches!(error, Error::Problem(_)) {
                        tokio::time::sleep(BACKOFF).await;
                    }
                }
                Err(error) => {
                    let mut state = self.state.lock();
                    state.failed(&error, due, self.schedule.is_open_loop());
                    state.ended_early.get_or_insert(error);
                    self.schedule.end();
                }
            }
        }
    }

    async fn send(&self, sender: &mut Connection, n: u64, partition: usize, due: Instant) -> Result<(), Error> {
        let made;
        let body = match &self.source {
            Source::Pool(pool) => &pool[usize::try_from(n % pool.len() as u64).unwrap_or_default()],
            Source::Timestamped(epoch) => {
                let send_time = u64::try_from(due.saturating_duration_since(*epoch).as_nanos()).unwrap_or(u64::MAX);
                let first_index = usize::try_from(n).unwrap_or_default().wrapping_mul(self.shape.records());
                made = self
                    .shape
                    .body(first_index, |_| send_time)
                    .map_err(|failure| Error::Input(format!("{failure:?}")))?;
                &made
            }
        };
        let answer = sender.exchange(&self.calls[partition], body.bytes.clone()).await?;
        let now = Instant::now();
        let position = self.position(&answer, partition, body.hashes.len())?;
        self.progress.add(body.hashes.len() as u64);
        let mut state = self.state.lock();
        state.tally.answer(due, now, body.hashes.len() as u64, body.bytes.len() as u64);
        if let Some((partition, base)) = position {
            state.digests.acknowledge(partition, base, &body.hashes);
        }
        Ok(())
    }

    /// Returns the partition and first offset of the acknowledged records, if the response has them.
    fn position(&self, response: &HttpResponse, partition: usize, records: usize) -> Result<Option<(u32, u64)>, Error> {
        let not_sent = || unexpected("the produce response's offsets do not match the records that were sent");
        match self.shape.form() {
            _ if self.acks == AcksName::None => Ok(None),
            // The response only has the last offset of the stream.
            ValueShape::Ndjson => Ok(None),
            ValueShape::Json | ValueShape::Raw => {
                let Results { results } =
                    serde_json::from_slice(&response.body).map_err(|error| unexpected(&error.to_string()))?;
                let first = results.first().ok_or_else(not_sent)?;
                let partition = first.partition;
                let base = first.offset;
                let follow = results
                    .iter()
                    .zip(base..)
                    .all(|(result, offset)| (result.partition, result.offset) == (partition, offset));
                if follow && results.len() == records { Ok(Some((partition, base))) } else { Err(not_sent()) }
            }
            ValueShape::Batches => {
                let appended: AppendedBatches =
                    serde_json::from_slice(&response.body).map_err(|error| unexpected(&error.to_string()))?;
                let (base, last) = appended.base_offset.zip(appended.last_offset).ok_or_else(not_sent)?;
                let all_there = base.checked_add(records as u64) == last.checked_add(1);
                if all_there { Ok(Some((u32::try_from(partition).unwrap_or_default(), base))) } else { Err(not_sent()) }
            }
        }
    }
}

/// The fields of a produce response that the benchmark reads.
#[derive(Debug, Deserialize)]
struct Results {
    results: Vec<RecordOffset>,
}

#[derive(Debug, Deserialize)]
struct RecordOffset {
    partition: u32,
    offset: u64,
}

/// Whether the error is a timeout, a broken connection, or marked as retryable by the node. A failure to connect does
/// not count.
pub fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Problem(problem) => problem.retryable,
        Error::Timeout(_) | Error::Broken(_) => true,
        Error::Connect { .. }
        | Error::Certificate { .. }
        | Error::Address { .. }
        | Error::Input(_)
        | Error::BadResponse { .. } => false,
    }
}

/// When the server acknowledges records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AcksName {
    /// After the records are stored as the topic's durability setting requires
    All,
    /// After the leader has written the records
    Leader,
    /// Without waiting for the write. There are no offsets, so the records are not checked
    None,
}

impl From<AcksName> for tidegate_client::Acks {
    fn from(name: AcksName) -> Self {
        match name {
            AcksName::All => Self::All,
            AcksName::Leader => Self::Leader,
            AcksName::None => Self::None,
        }
    }
}

impl AcksName {
    /// Returns the URL query string that selects this `acks` setting in a produce request.
    pub const fn query(self) -> &'static str {
        match self {
            Self::All => "",
            Self::Leader => "?acks=leader",
            Self::None => "?acks=none",
        }
    }
}

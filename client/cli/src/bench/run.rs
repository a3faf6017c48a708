//! Runs one benchmark: creates the topic, measures, verifies the stored records, and deletes the topic.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_client::{Client, Error, NewTopic};
use tidegate_transfer::bench::connection::{Connection, Node};
use tidegate_transfer::bench::consume::{ConsumeMode, ConsumeRun, Consumed, read_back};
use tidegate_transfer::bench::integrity::Digests;
use tidegate_transfer::bench::page::Pages;
use tidegate_transfer::bench::payload::Shape;
use tidegate_transfer::bench::payload::{BodyFlags, ValueShape};
use tidegate_transfer::bench::produce::AcksName;
use tidegate_transfer::bench::produce::{ProduceRun, Produced, Source, Target};
use tidegate_transfer::bench::progress::Progress;
use tidegate_transfer::bench::schedule::Schedule;
use tidegate_transfer::bench::tally::RequestStats;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::signals::{Signals, StopSignal};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;
use tokio::sync::watch;

use super::arguments::Load;
use super::file;
use super::meter::{CpuUsage, Meter};
use super::outcome::{Integrity, IntegrityStatus, Outcome, Settings};
use crate::invocation::Invocation;

/// The timeout for a request.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The number of records written to a new topic before a consume benchmark.
const FILL_RECORDS: u64 = 200_000;
/// The size of each produce request that fills the topic before a consume benchmark.
const FILL_BODY_BYTES: usize = 256 << 10;
/// The number of bytes that the benchmark requests in each fetch while it is measuring.
const PAGE_BYTES: usize = 1 << 20;
const COMPARE_BYTES: usize = 8 << 20;

/// The kind of benchmark.
#[derive(Debug)]
pub(crate) enum BenchKind {
    Produce,
    Consume { verify: Option<PathBuf> },
    EndToEnd,
    Mixed,
}

/// The parameters of a run.
struct Bench<'a> {
    load: &'a Load,
    client: Client,
    node: Node,
    topic: String,
    partitions: u32,
    is_own: bool,
    progress: Arc<Progress>,
}

/// The results of a run.
#[derive(Default)]
struct RunResults {
    produce: Option<RequestStats>,
    consume: Option<RequestStats>,
    end_to_end: Option<RequestStats>,
    unsent_requests: Option<u64>,
    unseen_records: Option<u64>,
    acknowledged: Digests,
    /// The result of comparing stored with acknowledged records, if that check ran before the measurement.
    integrity: Option<Integrity>,
    ended_early: Option<Error>,
    stopped_by: Option<StopSignal>,
    used: CpuUsage,
}

/// Runs a benchmark and reports its result.
///
/// # Errors
/// The error that stopped the run early, or [`Failure::Local`] if the stored records differ from the acknowledged
/// records. The result is still written in both cases.
pub(crate) async fn run(load: &Load, what: &BenchKind, invocation: &Invocation) -> Result<(), Failure> {
    let expected = match what {
        BenchKind::Consume { verify: Some(path) } => Some(file::read(path)?),
        _ => None,
    };
    let server = invocation.server()?.url;
    let client = invocation.client()?;
    let node = Node::new(invocation.client_builder()?.endpoint()?, invocation.timeout().unwrap_or(TIMEOUT_DEFAULT));
    let (topic, partitions) = interruptible(open_topic(&client, load)).await?;
    let progress = Progress::new(invocation.output.is_quiet());
    let bench = Bench { load, client, node, topic, partitions, is_own: load.topic.is_none(), progress };
    let shown = match what {
        BenchKind::Produce => bench.produce().await,
        BenchKind::Consume { .. } => bench.consume(expected).await,
        BenchKind::EndToEnd => bench.end_to_end().await,
        BenchKind::Mixed => bench.mixed().await,
    };
    let shown = match shown {
        Ok(mut shown) => {
            shown.integrity = Some(match shown.integrity.take() {
                Some(integrity) => integrity,
                None => bench.compare(&shown).await,
            });
            Ok(shown)
        }
        failed => failed,
    };
    let Bench { load, client, topic, partitions, is_own, progress, .. } = bench;
    drop(progress);
    let is_kept = !is_own || load.keep;
    if !is_kept && let Err(error) = client.delete_topic(&topic).await {
        invocation.output.note(&format!("topic {topic} was not deleted: {error}"));
    }
    conclude(
        shown?,
        what,
        Settings::new(load, partitions),
        (server, topic, is_kept),
        invocation,
        load.result.as_deref(),
    )
}

/// Runs `work`, and cancels it if a stop signal such as Ctrl-C arrives.
async fn interruptible<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let mut signals = Signals::listen()?;
    tokio::select! {
        outcome = work => outcome,
        stop = signals.next() => Err(stop.failure()),
    }
}

/// Returns the name and partition count of the benchmark's topic. If the user named no topic, creates one with a random
/// name.
async fn open_topic(client: &Client, load: &Load) -> Result<(String, u32), Failure> {
    if let Some(name) = &load.topic {
        let topic = client.describe_topic(name).await?;
        return Ok((topic.name, u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX)));
    }
    let mut random = [0; 4];
    getrandom::fill(&mut random)
        .map_err(|error| Failure::Local(format!("cannot generate a random topic name: {error}")))?;
    let name = format!("bench-{:08x}", u32::from_le_bytes(random));
    let config = load.durability.map(|durability| ("durability".to_owned(), durability.as_str().to_owned()));
    let new =
        NewTopic { partitions: Some(load.partitions), replication_factor: None, config: BTreeMap::from_iter(config) };
    client.create_topic(&name, &new).await?;
    Ok((name, load.partitions))
}

/// Reports the benchmark's result, and then returns an error if the benchmark failed.
fn conclude(
    shown: RunResults,
    what: &BenchKind,
    settings: Settings,
    (server, topic, topic_kept): (String, String, bool),
    invocation: &Invocation,
    path: Option<&std::path::Path>,
) -> Result<(), Failure> {
    let interrupted = shown.stopped_by.map(|stop| format!("it was {}", stop.word()));
    let Some(integrity) = shown.integrity else {
        return Err(Failure::Local("the benchmark ended without verifying the stored records".to_owned()));
    };
    let outcome = Outcome {
        bench: match what {
            BenchKind::Produce => "produce",
            BenchKind::Consume { .. } => "consume",
            BenchKind::EndToEnd => "e2e",
            BenchKind::Mixed => "mixed",
        },
        tidegate_version: env!("CARGO_PKG_VERSION"),
        server,
        topic,
        topic_kept,
        settings,
        produce: shown.produce.as_ref().map(RequestStats::counts),
        consume: shown.consume.as_ref().map(RequestStats::counts),
        end_to_end: shown.end_to_end.as_ref().map(RequestStats::counts),
        unsent_requests: shown.unsent_requests,
        unseen_records: shown.unseen_records,
        client_cpu_seconds: shown.used.cpu.as_secs_f64(),
        client_cpu_usage: shown.used.utilization(),
        ended_early: shown.ended_early.as_ref().map(ToString::to_string).or(interrupted),
        integrity,
    };
    invocation.output.result(&outcome, |_| outcome.text())?;
    if let Some(path) = path {
        file::write(path, &outcome)?;
    }
    match outcome.integrity.status {
        _ if shown.stopped_by.is_some() => Err(shown.stopped_by.map_or(Failure::Interrupted, StopSignal::failure)),
        IntegrityStatus::Different => {
            Err(Failure::Local(format!("integrity: {}", outcome.integrity.reasons.join("; "))))
        }
        IntegrityStatus::Equal | IntegrityStatus::NotChecked => match (shown.ended_early, outcome.unseen_records) {
            (Some(error), _) => Err(Failure::Client(error)),
            (None, Some(unseen)) if unseen > 0 => {
                Err(Failure::Local(format!("{unseen} acknowledged records were not seen in time by the consumers")))
            }
            (None, _) => Ok(()),
        },
    }
}

impl Bench<'_> {
    fn shape(&self) -> Shape {
        let Load { form, codec, record_bytes, compressible, .. } = *self.load;
        let records_per_request = self.load.records_per_request();
        let flags = BodyFlags { form, codec, record_bytes, records_per_request, compressible };
        Shape::new(flags, SystemClock::new().wall().millis())
    }

    fn senders(&self) -> Vec<Connection> {
        (0..self.load.connections).flat_map(|_| self.node.senders(self.load.in_flight)).collect()
    }

    fn pages(&self, bytes: usize) -> Pages {
        Pages::new(&self.node, &self.topic, self.load.form, self.load.records_per_request(), bytes)
    }

    /// Starts the schedule that decides when requests are sent. It ends after `records` records or after `duration`.
    fn schedule(&self, records: Option<u64>, duration: Option<Duration>) -> Result<Arc<Schedule>, Failure> {
        let per_request = u64::from(self.load.records_per_request());
        #[expect(clippy::cast_precision_loss, reason = "a rate")]
        let rate = self.load.rate.map(|rate| rate as f64 / per_request as f64);
        // With a fixed number of records, all of them are measured, so there is no warm-up.
        let warmup = if records.is_some() { Duration::ZERO } else { self.load.warmup };
        let requests = records.map(|records| records.div_ceil(per_request));
        Ok(Arc::new(Schedule::start(warmup, duration, requests, rate)?))
    }

    fn producing(
        &self,
        shape: Shape,
        source: Source,
        acks: AcksName,
        schedule: &Arc<Schedule>,
    ) -> Result<ProduceRun, Failure> {
        let target = Target { node: &self.node, topic: &self.topic, partitions: self.partitions };
        ProduceRun::new(&target, shape, source, acks, Arc::clone(schedule), Arc::clone(&self.progress))
    }

    fn consuming(&self, starts: Vec<u64>, way: ConsumeMode, schedule: &Arc<Schedule>) -> Result<ConsumeRun, Failure> {
        ConsumeRun::new(self.pages(PAGE_BYTES), starts, way, Arc::clone(schedule), Arc::clone(&self.progress))
    }

    async fn produce(&self) -> Result<RunResults, Failure> {
        self.progress.phase("producing");
        let shape = self.shape();
        let source = Source::Pool(shape.pool()?);
        let schedule = self.schedule(self.load.records, self.load.duration())?;
        let producing = self.producing(shape, source, self.load.acks, &schedule)?;
        let meter = Meter::start();
        let produced = producing.run(self.senders()).await?;
        Ok(RunResults { used: meter.used(), ..shown_of(produced, &schedule) })
    }

    /// Runs the consume benchmark: fills the topic if it is new, verifies its records (which also warms the caches),
    /// and then measures fetches.
    async fn consume(&self, expected: Option<Digests>) -> Result<RunResults, Failure> {
        let acknowledged = if self.is_own { Some(self.fill().await?) } else { expected };
        self.progress.phase("comparing");
        let integrity = match &acknowledged {
            Some(acknowledged) if !self.load.no_verify => {
                let read = interruptible(read_back(&self.node, &self.pages(COMPARE_BYTES), acknowledged)).await?;
                Integrity::compare(acknowledged, &read)
            }
            Some(acknowledged) => Integrity::not_checked(acknowledged, "--no-verify"),
            None => Integrity::not_checked(
                &Digests::default(),
                "the acknowledged records are unknown; pass a result file with --verify FILE",
            ),
        };
        let acknowledged = acknowledged.unwrap_or_default();
        if integrity.status == IntegrityStatus::Different {
            return Ok(RunResults { acknowledged, integrity: Some(integrity), ..RunResults::default() });
        }
        self.progress.phase("consuming");
        let starts = interruptible(self.offsets(|partition| partition.earliest_offset)).await?;
        let schedule = self.schedule(None, Some(self.load.duration.unwrap_or(Duration::from_secs(5))))?;
        let consuming = self.consuming(starts, ConsumeMode::Around, &schedule)?;
        let meter = Meter::start();
        let Consumed { tally, ended_early, unsent, .. } = consuming.run(self.senders()).await?;
        Ok(RunResults {
            consume: Some(tally),
            unsent_requests: unsent,
            acknowledged,
            integrity: Some(integrity),
            ended_early,
            stopped_by: schedule.stopped_by(),
            used: meter.used(),
            ..RunResults::default()
        })
    }

    /// Produces the records that a consume benchmark will read, and returns their offset ranges and hashes.
    async fn fill(&self) -> Result<Digests, Failure> {
        self.progress.phase("filling");
        let records = self.load.records.unwrap_or(FILL_RECORDS);
        let in_body = (FILL_BODY_BYTES / self.load.record_bytes)
            .clamp(1, 10_000)
            .min(usize::try_from(records).unwrap_or(usize::MAX));
        let shape = self.shape().with_batches().with_records(in_body);
        let source = Source::Pool(shape.pool()?);
        let schedule = Arc::new(Schedule::start(Duration::ZERO, None, Some(records.div_ceil(in_body as u64)), None)?);
        let producing = self.producing(shape, source, AcksName::All, &schedule)?;
        let produced = producing.run(self.senders()).await?;
        match produced.ended_early {
            Some(error) if schedule.stopped_by().is_none() => Err(Failure::Client(error)),
            _ => schedule.stopped_by().map_or(Ok(produced.digests), |stop| Err(stop.failure())),
        }
    }

    async fn end_to_end(&self) -> Result<RunResults, Failure> {
        self.progress.phase("end to end");
        let starts = interruptible(self.offsets(|partition| partition.latest_offset)).await?;
        let schedule = self.schedule(self.load.records, self.load.duration())?;
        let epoch = schedule.counts_from - self.load.warmup;
        let (tell, ends) = watch::channel(None);
        let producing = self.producing(self.shape(), Source::Timestamped(epoch), self.load.acks, &schedule)?;
        let consuming = self.consuming(starts, ConsumeMode::Latency { epoch, ends }, &schedule)?;
        let readers = (0..self.partitions).flat_map(|_| self.node.senders(1)).collect();
        let meter = Meter::start();
        let sending = async {
            let produced = producing.run(self.senders()).await?;
            // All acknowledged records lie below the current high watermark.
            let ends = match &produced.ended_early {
                None => self.offsets(|partition| partition.latest_offset).await.ok(),
                Some(_) => None,
            };
            // If the end offsets could not be fetched, the consumers stop without waiting.
            tell.send_replace(Some(ends.unwrap_or_default()));
            Ok::<_, Failure>(produced)
        };
        let (produced, consumed) = tokio::try_join!(sending, consuming.run(readers))?;
        let mut shown = shown_of(produced, &schedule);
        let mut seen = consumed.tally;
        let now = Instant::now();
        if let Some(unsent) = schedule.unsent(now) {
            seen.unsent(unsent, now, u64::from(self.load.records_per_request()));
        }
        shown.end_to_end = Some(seen);
        shown.unseen_records = Some(consumed.unseen);
        shown.ended_early = shown.ended_early.or(consumed.ended_early);
        shown.used = meter.used();
        Ok(shown)
    }

    async fn mixed(&self) -> Result<RunResults, Failure> {
        self.progress.phase("producing and consuming");
        let shape = self.shape();
        let source = Source::Pool(shape.pool()?);
        let starts = interruptible(self.offsets(|partition| partition.latest_offset)).await?;
        let schedule = self.schedule(self.load.records, self.load.duration())?;
        // Consumers read as records arrive, so their schedule has no fixed rate.
        let following = Arc::new(Schedule::start(
            schedule.counts_from.saturating_duration_since(Instant::now()),
            None,
            None,
            None,
        )?);
        let producing = self.producing(shape, source, self.load.acks, &schedule)?;
        let consuming = self.consuming(starts, ConsumeMode::Follow, &following)?;
        let meter = Meter::start();
        let sending = async {
            let produced = producing.run(self.senders()).await;
            following.end();
            produced
        };
        let reading = async {
            let consumed = consuming.run(self.senders()).await;
            if consumed.as_ref().map_or(true, |consumed| consumed.ended_early.is_some()) {
                schedule.end();
            }
            consumed
        };
        let (produced, consumed) = tokio::try_join!(sending, reading)?;
        let mut shown = shown_of(produced, &schedule);
        shown.consume = Some(consumed.tally);
        shown.ended_early = shown.ended_early.or(consumed.ended_early);
        shown.used = meter.used();
        Ok(shown)
    }

    /// Describes the topic, and returns for each partition the offset that `which` selects.
    async fn offsets(
        &self,
        which: impl Fn(&tidegate_client::PartitionDescription) -> Option<u64>,
    ) -> Result<Vec<u64>, Failure> {
        let topic = self.client.describe_topic(&self.topic).await?;
        Ok(topic.partitions.iter().map(|partition| which(partition).unwrap_or_default()).collect())
    }

    /// Reads the acknowledged records back from the topic, and checks that they match what was sent.
    async fn compare(&self, shown: &RunResults) -> Integrity {
        let acknowledged = &shown.acknowledged;
        let not_checked = |reason: &str| Integrity::not_checked(acknowledged, reason);
        if self.load.no_verify {
            return not_checked("--no-verify");
        }
        if self.load.acks == AcksName::None {
            return not_checked("with --acks none nothing is acknowledged");
        }
        if self.load.form == ValueShape::Ndjson {
            return not_checked("responses to ndjson requests do not include each record's offset");
        }
        if let Some(stop) = shown.stopped_by {
            return not_checked(&format!("it was {}", stop.word()));
        }
        if !acknowledged.is_complete() {
            return not_checked("there are too many gaps between the acknowledged records");
        }
        if acknowledged.records() == 0 {
            return not_checked("nothing was acknowledged");
        }
        self.progress.phase("comparing");
        // The values are the same in every request format, so they can be read back as stored batches.
        let pages = Pages::new(&self.node, &self.topic, ValueShape::Batches, 0, COMPARE_BYTES);
        match interruptible(read_back(&self.node, &pages, acknowledged)).await {
            Ok(read) => Integrity::compare(acknowledged, &read),
            Err(Failure::Client(error)) => not_checked(&format!("the records cannot be read back: {error}")),
            Err(_) => not_checked("it was interrupted"),
        }
    }
}

fn shown_of(produced: Produced, schedule: &Schedule) -> RunResults {
    let Produced { tally, digests, ended_early, unsent } = produced;
    RunResults {
        produce: Some(tally),
        acknowledged: digests,
        ended_early,
        unsent_requests: unsent,
        stopped_by: schedule.stopped_by(),
        ..RunResults::default()
    }
}

//! Randomized tests of the idempotent producer, against simulated partitions and a network that drops, delays and
//! duplicates requests. They check that acknowledged records are written in order, that no record is written twice, and
//! that the reported results are correct.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fastrand::Rng;
use serde_json::json;
use tidegate_types::test_volume;
use tidegate_types::{Codec, ProducerSequence, SideEffects, StoredBatches};

use super::accumulator::{Accumulator, ReadyBatch};
use super::batch::{Body, record_bytes};
use super::batch_results::{BatchResult, RefusedRecord};
use super::*;
use crate::error::Problem;
use crate::identity::ProducerIdentity;
use crate::produce::RecordPosition;
use crate::producer::sequence::SILENCE_MAX;
use partition::{FORGOTTEN_AFTER, Message, Partition};

mod checks;
mod network;
mod partition;

const PARTITIONS: u32 = 2;
/// A `delivery_timeout` that is long enough to outlast every simulated fault.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[derive(Debug)]
enum Event {
    Arrives(Message),
    /// The producer gets the response of a request.
    Responds(u64, BatchResult),
    /// A simulated partition stops waiting for the predecessors of an out-of-order produce request, and responds to it.
    Releases(usize),
    ProducerId(Result<ProducerIdentity, Error>),
}

/// Counts each kind of simulated event across all random runs. The test fails if a kind is too rare to be well tested.
#[derive(Debug, Default)]
struct Counts {
    acknowledged: u64,
    certainly_failed: u64,
    doubtful: u64,
    doubtful_but_there: u64,
    gaps: u64,
    duplicates: u64,
    old_duplicates: u64,
    fenced: u64,
    refused: u64,
    too_large: u64,
    raised: u64,
    ids: i64,
    ghosts: u64,
    unknown_ids: u64,
    /// How often a partition lost the end of its log while a request to it was in flight.
    lost_ends: u64,
}

/// A record that the test has passed to the producer, with the future for its result.
struct Sent {
    partition: usize,
    at: Duration,
    delivery: Delivery,
    is_failed: bool,
}

struct World<'c> {
    rng: Rng,
    counts: &'c mut Counts,
    now: Duration,
    accumulator: Accumulator,
    topic: Arc<str>,
    partitions: Vec<Partition>,
    events: BTreeMap<(Duration, u64), Event>,
    next_event: u64,
    /// The producer's requests without a response.
    in_flight: HashMap<u64, ReadyBatch>,
    next_request: u64,
    /// The produce requests that a simulated partition has rejected. The simulated network never delivers these again,
    /// because the producer assumes that a rejected request cannot be written later.
    refused: HashSet<u64>,
    /// The batches that reached their partition out of order, ahead of a batch with a lower sequence number.
    too_early: HashSet<(usize, ProducerSequence)>,
    /// All records that the test has sent, indexed by their value, which is a serial number.
    deliveries: Vec<Sent>,
    /// The number of failed records at the last check.
    failed: u64,
    /// The record value sent under each partition and sequence number, to detect two records with the same number.
    sequenced: HashMap<(usize, ProducerSequence), u64>,
    /// The bytes of each batch, by partition, producer id, epoch, sequence and number of records.
    bytes: HashMap<(usize, ProducerSequence, usize), Vec<u8>>,
    /// Ids that another producer has fenced.
    fenced_ids: HashSet<i64>,
    config: ProducerConfig,
    /// The percentage of requests that the simulated network drops, delays, duplicates or rejects.
    fault_rate: u32,
    next_id: i64,
    is_an_id_used_up: bool,
}

fn broken() -> Error {
    Error::Broken("made up".to_owned())
}

fn problem(code: &str, status: u16) -> Error {
    Error::Problem(Box::new(
        serde_json::from_value::<Problem>(json!({"code": code, "status": status, "side_effects": "none"})).unwrap(),
    ))
}

impl<'c> World<'c> {
    fn new(seed: u64, counts: &'c mut Counts) -> Self {
        let mut rng = Rng::with_seed(seed);
        let is_long = rng.u8(..4) == 0;
        let config = ProducerConfig {
            batch_bytes: rng.usize(100..260),
            linger: millis(5),
            delivery_timeout: if is_long { LONG_TIMEOUT } else { millis(rng.u64(1_500..6_000)) },
            // A request whose timeout is shorter than the reorder buffer's never receives `sequence-gap`.
            request_timeout: millis(rng.u64(if is_long { 1_200..2_500 } else { 300..2_500 })),
            retry_backoff: millis(10),
            retry_backoff_max: millis(rng.u64(10..400)),
            max_in_flight: rng.usize(1..=5),
            stop_at_failure: rng.u8(..4) == 0,
            ..ProducerConfig::default()
        };
        let partition = |rng: &mut Rng| Partition {
            refused: (0..rng.choice([0, 1, 2, 30]).unwrap()).map(|_| rng.u64(..60)).collect(),
            records_max: if rng.bool() { 100 } else { rng.usize(1..6) },
            ..Partition::default()
        };
        Self {
            partitions: (0..PARTITIONS).map(|_| partition(&mut rng)).collect(),
            fault_rate: [0, 10, 30, 60][rng.usize(..4)],
            accumulator: Accumulator::new(config.clone()),
            config,
            rng,
            counts,
            now: Duration::ZERO,
            topic: "t".into(),
            events: BTreeMap::new(),
            next_event: 0,
            in_flight: HashMap::new(),
            next_request: 0,
            refused: HashSet::new(),
            too_early: HashSet::new(),
            deliveries: Vec::new(),
            failed: 0,
            sequenced: HashMap::new(),
            bytes: HashMap::new(),
            fenced_ids: HashSet::new(),
            next_id: 0,
            is_an_id_used_up: false,
        }
    }

    fn has_fault(&mut self) -> bool {
        self.rng.u32(..100) < self.fault_rate
    }

    fn later(&mut self, after: Duration, event: Event) {
        self.events.insert((self.now + after, self.next_event), event);
        self.next_event += 1;
    }

    fn append(&mut self, partition: u32) {
        let value = self.deliveries.len();
        let record = NewRecord::text(value.to_string());
        let bytes = record_bytes(&record);
        let now = self.now;
        let key = self.accumulator.key_of(&self.topic, partition);
        match self.accumulator.append(|| now, key, &record, 1, bytes, 1 << 20) {
            Ok(appended) => {
                self.deliveries.push(Sent {
                    partition: partition as usize,
                    at: now,
                    delivery: appended.delivery,
                    is_failed: false,
                });
            }
            Err(error) => assert!(matches!(error, ProducerError::Stopped { .. }), "{error}"),
        }
    }

    /// Advances the clock and handles the events until then.
    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        self.poll();
        loop {
            let event = self.events.first_key_value().map(|((at, _), _)| *at);
            let Some(next) = event.into_iter().chain(self.accumulator.next_wake()).min().filter(|at| *at <= end) else {
                break;
            };
            self.now = self.now.max(next);
            while let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= self.now) {
                let event = entry.remove();
                self.handle(event);
            }
            self.poll();
        }
        self.now = end;
    }

    fn poll(&mut self) {
        for sending in self.accumulator.poll(self.now) {
            self.send(sending);
        }
        if self.accumulator.needs_producer_id(self.now) {
            let response = match self.rng.u8(..10) {
                0 if self.has_fault() => Err(problem("not-found", 404)),
                1..4 if self.has_fault() => Err(broken()),
                _ => {
                    self.next_id += 1;
                    // Near the last epoch, or at the first one.
                    let epoch = if self.rng.u8(..4) == 0 { i16::MAX - self.rng.i16(0..3) } else { self.rng.i16(0..2) };
                    Ok(ProducerIdentity { producer_id: self.next_id, epoch })
                }
            };
            let after = millis(self.rng.u64(..50));
            self.later(after, Event::ProducerId(response));
        }
        self.check_expired();
        let wake = self.accumulator.next_wake();
        assert!(wake.is_none_or(|at| at > self.now), "the next wake-up is later: {wake:?} at {:?}", self.now);
    }

    fn step(&mut self) {
        match self.rng.u8(..40) {
            0..22 => {
                let partition = self.rng.u32(..PARTITIONS);
                (0..self.rng.u8(1..8)).for_each(|_| self.append(partition));
            }
            22..30 => self.pass(millis(20)),
            30..35 => {
                let time = millis(self.rng.u64(50..1_500));
                self.pass(time);
            }
            35..37 => drop(self.accumulator.flush()),
            37 => self.accumulator.resume("t", self.rng.u32(..PARTITIONS)),
            38 if self.has_fault() => match self.rng.u8(..4) {
                0 => self.replace(),
                1 => self.cut_power(),
                _ => self.fence(),
            },
            39 => match self.rng.u8(..8) {
                0 => self.pass(FORGOTTEN_AFTER + millis(1)),
                // Requests may still be in flight when the epoch ends because of inactivity.
                1 => {
                    let before = millis(self.rng.u64(..1_000));
                    self.pass(SILENCE_MAX - before);
                }
                _ => {}
            },
            _ => {}
        }
        self.poll();
    }

    /// Ends a simulation run: stops injecting faults, lets all pending records complete, and checks that new records
    /// can still be written.
    fn end(&mut self) {
        self.fault_rate = 0;
        self.accumulator.flush();
        self.pass(self.config.delivery_timeout + Duration::from_secs(14));
        assert!(self.accumulator.is_idle(), "all records have a result");
        // The first records may learn that their producer id was fenced.
        for _ in 0..2 {
            for partition in 0..PARTITIONS {
                self.accumulator.resume("t", partition);
                self.partitions[partition as usize].refused.clear();
                self.append(partition);
            }
            self.pass(Duration::from_secs(20));
        }
        for sent in self.deliveries.iter_mut().rev().take(PARTITIONS as usize) {
            result_of(&mut sent.delivery)
                .expect("all records have a result")
                .expect("records are written without faults");
        }
    }
}

/// The result of a record, if it has one.
fn result_of(delivery: &mut Delivery) -> Option<Result<RecordPosition, ProducerError>> {
    match Pin::new(delivery).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => Some(result),
        Poll::Pending => None,
    }
}

/// Acknowledged records are written once and in order, and the producer reports the correct result for each record,
/// whatever the network, the servers and the clock do.
#[test]
fn once_and_in_order() {
    let histories = test_volume(2_000, 15_000);
    let mut counts = Counts::default();
    let first =
        std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(|| fastrand::u64(..1 << 60));
    println!("SEED={first}");
    for seed in first..first + histories {
        let run = std::panic::AssertUnwindSafe(|| {
            let mut world = World::new(seed, &mut counts);
            let steps = world.rng.u32(5..60);
            (0..steps).for_each(|_| world.step());
            world.end();
            world.check();
        });
        if let Err(panic) = std::panic::catch_unwind(run) {
            eprintln!("in the history of SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
    println!("{counts:?}");
    let Counts {
        acknowledged, certainly_failed, doubtful, doubtful_but_there, gaps, duplicates, old_duplicates, ..
    } = counts;
    let Counts { fenced, refused, too_large, raised, ids, ghosts, unknown_ids, lost_ends, .. } = counts;
    let happened = [acknowledged, certainly_failed, doubtful, doubtful_but_there, gaps, duplicates, old_duplicates];
    let happened =
        [&happened[..], &[fenced, refused, too_large, raised, ids.unsigned_abs(), ghosts, unknown_ids, lost_ends]]
            .concat();
    assert!(happened.iter().all(|count| *count > histories / 150), "an event hardly ever happened: {happened:?}");
}

//! Randomized tests of the accumulator for a producer that is not idempotent.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proptest::prelude::*;
use tidegate_types::{Codec, SideEffects, StoredBatches};

use super::accumulator::{Accumulator, ReadyBatch};
use super::batch::{Body, record_bytes};
use super::batch_results::{BatchResult, RefusedRecord};
use super::intake::Attempt;
use super::*;
use crate::produce::RecordPosition;

/// An accumulator with a clock, its requests in flight, and the logs that its batches are written to.
struct World {
    accumulator: Accumulator,
    now: Duration,
    topic: Arc<str>,
    in_flight: Vec<ReadyBatch>,
    /// The written values of each partition, in order.
    logs: [Vec<u64>; PARTITIONS as usize],
    /// The first batch of each value.
    batches: std::collections::HashMap<u64, u64>,
    /// Value, partition and delivery of each record.
    deliveries: Vec<(u64, u32, Option<Delivery>)>,
    accepted: u64,
    buffer_bytes: usize,
    max_in_flight: usize,
    /// Values that the server rejects.
    refused: Vec<u64>,
    /// The largest batch that the server accepts, in records.
    records_max: u32,
}

const PARTITIONS: u32 = 3;

fn error() -> Arc<Error> {
    Arc::new(Error::Broken("made up".to_owned()))
}

fn values(batch: &super::batch::Batch) -> Vec<u64> {
    let bytes = batch.body.clone().encode(Codec::None, None).unwrap().into_bytes();
    let stored = StoredBatches::new(bytes).next().unwrap().unwrap();
    stored
        .records()
        .unwrap()
        .iter()
        .map(|record| String::from_utf8_lossy(record.unwrap().value.unwrap()).parse().unwrap())
        .collect()
}

/// What happens to a request.
#[derive(Debug, Clone, Copy)]
enum Response {
    Written,
    /// Written, but the response is lost.
    Lost,
    Dropped,
    Failed,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Append(u32),
    Wait(u64),
    Flush,
    End(usize, Response),
}

impl World {
    fn new(max_in_flight: usize, buffer_bytes: usize, refused: Vec<u64>, records_max: u32) -> Self {
        let config = ProducerConfig { max_in_flight, buffer_bytes, ..ProducerConfig::default() };
        Self::with(config, refused, records_max)
    }

    /// A producer that never retries a batch with an unknown outcome and, if `stops`, stops at a failure.
    fn at_most_once(max_in_flight: usize, stops: bool, refused: Vec<u64>, records_max: u32) -> Self {
        let config = ProducerConfig {
            max_in_flight,
            buffer_bytes: 20_000,
            resend_in_doubt: false,
            stop_at_failure: stops,
            ..Default::default()
        };
        Self::with(config, refused, records_max)
    }

    fn with(config: ProducerConfig, refused: Vec<u64>, records_max: u32) -> Self {
        let max_in_flight = config.max_in_flight;
        let buffer_bytes = config.buffer_bytes;
        let config = ProducerConfig {
            batch_bytes: 200,
            linger: Duration::from_millis(5),
            delivery_timeout: Duration::from_millis(5_000),
            request_timeout: Duration::from_millis(1_000),
            idempotent: false,
            ..config
        };
        Self {
            accumulator: Accumulator::new(config),
            now: Duration::ZERO,
            topic: "t".into(),
            in_flight: Vec::new(),
            logs: Default::default(),
            batches: std::collections::HashMap::new(),
            deliveries: Vec::new(),
            accepted: 0,
            buffer_bytes,
            max_in_flight,
            refused,
            records_max,
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Append(partition) => {
                let record = NewRecord::text(self.accepted.to_string());
                let bytes = record_bytes(&record);
                if self.accumulator.has_space(bytes) {
                    let key = self.accumulator.key_of(&self.topic, partition);
                    let now = self.now;
                    match self.accumulator.append(|| now, key, &record, 1, bytes, 1 << 20) {
                        Ok(appended) => {
                            self.deliveries.push((self.accepted, partition, Some(appended.delivery)));
                            self.accepted += 1;
                        }
                        Err(error) => assert!(matches!(error, ProducerError::Stopped { .. }), "{error}"),
                    }
                }
            }
            Step::Wait(millis) => self.now += Duration::from_millis(millis),
            Step::Flush => drop(self.accumulator.flush()),
            Step::End(which, response) => self.end(which, response),
        }
        self.poll();
    }

    fn poll(&mut self) {
        let sendings = self.accumulator.poll(self.now);
        self.in_flight.extend(sendings);
        let wake = self.accumulator.next_wake();
        assert!(wake.is_none_or(|at| at > self.now), "the next wake-up is later: {wake:?} at {:?}", self.now);
        for partition in 0..PARTITIONS {
            let here = self.in_flight.iter().filter(|sending| sending.partition == partition).count();
            assert!(here <= self.max_in_flight, "{here} requests for a partition");
        }
        assert!(self.accumulator.metrics().buffered_bytes <= self.buffer_bytes);
    }

    fn end(&mut self, which: usize, response: Response) {
        if self.in_flight.is_empty() {
            return;
        }
        let sending = self.in_flight.remove(which % self.in_flight.len());
        let written = values(&sending.batch);
        for value in &written {
            self.batches.insert(*value, sending.batch.id);
        }
        let mut batch = sending.batch;
        let encoded = batch.body.clone().encode(Codec::None, None).unwrap();
        let bytes = encoded.clone().into_bytes();
        if let Body::Encoded(before) = std::mem::replace(&mut batch.body, Body::Encoded(encoded)) {
            assert_eq!(before.into_bytes(), bytes, "all attempts have the same bytes");
        }
        let log = &mut self.logs[sending.partition as usize];
        let refused: Vec<u32> =
            (0..).zip(&written).filter(|(_, value)| self.refused.contains(value)).map(|(index, _)| index).collect();
        let result = match response {
            Response::Dropped => BatchResult::Retry(error(), SideEffects::None),
            Response::Failed => BatchResult::Failed(error(), SideEffects::None),
            _ if written.len() > self.records_max as usize => BatchResult::TooLarge(error()),
            // The list may be unsorted and have duplicates and invalid indexes.
            _ if !refused.is_empty() => {
                let listed = refused.iter().rev().chain(&[u32::MAX]).chain(&refused);
                BatchResult::Rejected(
                    listed.map(|index| RefusedRecord { index: *index, error: error() }).collect(),
                    error(),
                )
            }
            Response::Written => {
                log.extend(&written);
                BatchResult::Written(Some((log.len() - written.len()) as u64))
            }
            Response::Lost => {
                log.extend(&written);
                BatchResult::Retry(error(), SideEffects::Possible)
            }
        };
        self.accumulator.finished(self.now, sending.key, batch, result, bytes.len(), 0.5);
    }

    /// Lets all requests succeed.
    fn finish(&mut self) {
        self.accumulator.flush();
        for _ in 0..10_000 {
            self.poll();
            if self.accumulator.is_idle() {
                return;
            }
            if self.in_flight.is_empty() {
                self.now = self.accumulator.next_wake().expect("a wake-up is set");
            } else {
                self.end(0, Response::Written);
            }
        }
        panic!("it does not end");
    }

    fn result(delivery: &mut Delivery) -> Result<RecordPosition, ProducerError> {
        match Pin::new(delivery).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => panic!("a record has no result"),
        }
    }

    /// Acknowledged records are at their offsets, and records that failed without side effects are not in the log.
    fn check(&mut self) {
        for (value, partition, delivery) in &mut self.deliveries {
            let log = &self.logs[*partition as usize];
            match Self::result(delivery.as_mut().unwrap()) {
                Ok(position) => {
                    assert_eq!(position.partition, *partition);
                    assert_eq!(log[usize::try_from(position.offset).unwrap()], *value);
                }
                Err(error) if error.side_effects() == SideEffects::None => {
                    assert!(!log.contains(value), "{value}: {error}")
                }
                Err(_) => {}
            }
        }
        let metrics = self.accumulator.metrics();
        assert_eq!(metrics.records, self.accepted);
        assert_eq!(metrics.acknowledged_records + metrics.failed_records, self.accepted);
        assert_eq!((metrics.buffered_bytes, metrics.requests_in_flight), (0, 0));
    }
}

fn responses() -> impl Strategy<Value = Response> {
    prop_oneof![
        8 => Just(Response::Written),
        3 => Just(Response::Lost),
        3 => Just(Response::Dropped),
        1 => Just(Response::Failed),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (0..PARTITIONS).prop_map(Step::Append),
        2 => prop_oneof![0..20_u64, 100..1_500_u64].prop_map(Step::Wait),
        1 => Just(Step::Flush),
        4 => (any::<usize>(), responses()).prop_map(|(which, response)| Step::End(which, response)),
    ];
    prop::collection::vec(step, 1..300)
}

proptest! {
    /// Every record gets one correct result, the limits of the buffer and of requests hold, and all attempts of a batch
    /// have the same bytes.
    #[test]
    fn results_are_correct(
        steps in steps(),
        max_in_flight in 1_usize..4,
        buffer_bytes in 1_500_usize..20_000,
        refused in prop::collection::vec(0_u64..100, 0..3),
        records_max in 1_u32..12,
    ) {
        let mut world = World::new(max_in_flight, buffer_bytes, refused, records_max);
        steps.into_iter().for_each(|step| world.step(step));
        world.finish();
        world.check();
    }

    /// With one request in flight, the first copies of a partition's records are in order.
    #[test]
    fn one_request_keeps_the_order(
        steps in steps(),
        refused in prop::collection::vec(0_u64..100, 0..3),
        records_max in 1_u32..12,
    ) {
        let mut world = World::new(1, 20_000, refused, records_max);
        steps.into_iter().for_each(|step| world.step(step));
        world.finish();
        for log in &world.logs {
            let mut seen = std::collections::BTreeSet::new();
            let first: Vec<u64> = log.iter().copied().filter(|value| seen.insert(*value)).collect();
            prop_assert!(first.is_sorted(), "{log:?}");
        }
    }

    /// A batch is overtaken by fewer than `max_in_flight` others.
    #[test]
    fn overtaking_is_bounded(
        steps in steps(),
        max_in_flight in 1_usize..5,
        refused in prop::collection::vec(0_u64..100, 0..3),
        records_max in 1_u32..12,
    ) {
        let mut world = World::new(max_in_flight, 100_000, refused, records_max);
        steps.into_iter().for_each(|step| world.step(step));
        world.finish();
        for log in &world.logs {
            let mut before = std::collections::BTreeSet::new();
            let mut seen = std::collections::BTreeSet::new();
            for value in log {
                let batch = world.batches[value];
                if seen.insert(*value) {
                    let overtaking = before.range(batch + 1..).count();
                    prop_assert!(overtaking < max_in_flight, "{} overtake {} in {:?}", overtaking, value, log);
                }
                before.insert(batch);
            }
        }
    }

    /// Without `resend_in_doubt` no record is written twice.
    #[test]
    fn at_most_once(
        steps in steps(),
        max_in_flight in 1_usize..4,
        stops in any::<bool>(),
        refused in prop::collection::vec(0_u64..100, 0..3),
        records_max in 1_u32..12,
    ) {
        let mut world = World::at_most_once(max_in_flight, stops, refused, records_max);
        steps.into_iter().for_each(|step| world.step(step));
        world.finish();
        for log in &world.logs {
            let distinct: std::collections::BTreeSet<_> = log.iter().collect();
            prop_assert_eq!(distinct.len(), log.len(), "{:?}", log);
            prop_assert!(max_in_flight > 1 || log.is_sorted(), "{:?}", log);
        }
        world.check();
    }

    /// With `stop_at_failure` a partition has all records before the failed batch, none after it, and all or none of
    /// that batch. The deliveries say so: first written, then uncertain, then failed records.
    #[test]
    fn a_stop_leaves_a_prefix(
        steps in steps(),
        refused in prop::collection::vec(0_u64..100, 0..3),
        records_max in 1_u32..12,
    ) {
        let mut world = World::at_most_once(1, true, refused, records_max);
        steps.into_iter().for_each(|step| world.step(step));
        world.finish();
        world.check();
        for partition in 0..PARTITIONS {
            let log = &world.logs[partition as usize];
            let here: Vec<u64> =
                world.deliveries.iter().filter(|(_, at, _)| *at == partition).map(|(value, ..)| *value).collect();
            prop_assert_eq!(&log[..], &here[..log.len()]);
            let mut kinds = Vec::new();
            for (_, _, delivery) in world.deliveries.iter_mut().filter(|(_, at, _)| *at == partition) {
                kinds.push(match World::result(delivery.as_mut().unwrap()) {
                    Ok(_) => 0,
                    Err(error) if error.side_effects() == SideEffects::Possible => 1,
                    Err(_) => 2,
                });
            }
            prop_assert!(kinds.is_sorted(), "{:?}", kinds);
        }
    }
}

/// A stopped partition accepts no records until `resume`. Other partitions continue.
#[test]
fn resume_after_a_stop() {
    let mut world = World::at_most_once(1, true, Vec::new(), 100);
    let accepted = |world: &World, partition| world.deliveries.iter().filter(|(_, at, _)| *at == partition).count();
    for partition in [0, 1] {
        world.step(Step::Append(partition));
    }
    world.step(Step::Wait(5));
    world.step(Step::Append(0));
    world.step(Step::End(0, Response::Lost));
    world.step(Step::Append(0));
    world.step(Step::Append(1));
    assert_eq!((accepted(&world, 0), accepted(&world, 1)), (2, 2));
    world.accumulator.resume("t", 0);
    world.accumulator.resume("t", 9);
    world.accumulator.resume("other", 0);
    world.step(Step::Append(0));
    world.finish();
    assert_eq!(accepted(&world, 0), 3);
    assert_eq!((&world.logs[0], &world.logs[1]), (&vec![0, 4], &vec![1, 3]));
    world.check();
}

fn world() -> World {
    World::new(5, 100_000, Vec::new(), 100)
}

/// A record expires `delivery_timeout` after it was accepted, and says whether it may have been written.
#[test]
fn records_expire() {
    for (response, doubt) in [(Response::Lost, SideEffects::Possible), (Response::Dropped, SideEffects::None)] {
        let mut world = world();
        world.step(Step::Append(0));
        while !world.accumulator.is_idle() {
            if world.in_flight.is_empty() {
                world.now = world.accumulator.next_wake().expect("it has an expiry");
                world.poll();
            } else {
                world.step(Step::End(0, response));
            }
        }
        assert_eq!(world.now, Duration::from_millis(5_000));
        let result = World::result(world.deliveries[0].2.as_mut().unwrap());
        assert!(
            matches!(&result, Err(ProducerError::Expired { side_effects, last: Some(_), .. })
                if *side_effects == doubt),
            "{result:?}"
        );
    }
    // The second batch is never sent, because the first one has no response.
    let mut world = World::new(1, 100_000, Vec::new(), 100);
    world.step(Step::Append(0));
    world.step(Step::Wait(5));
    world.step(Step::Append(0));
    world.step(Step::Wait(5_000));
    assert_eq!(world.in_flight.len(), 1);
    let result = World::result(world.deliveries[1].2.as_mut().unwrap());
    assert!(
        matches!(result, Err(ProducerError::Expired { side_effects: SideEffects::None, last: None, .. })),
        "{result:?}"
    );
}

/// A batch is sent when it is full or after `linger`. Its request times out when its records expire.
#[test]
fn linger() {
    let mut world = world();
    world.step(Step::Append(0));
    world.step(Step::Wait(4));
    assert!(world.in_flight.is_empty());
    world.step(Step::Wait(1));
    assert_eq!(world.in_flight.len(), 1);
    assert_eq!(world.in_flight[0].timeout, Duration::from_millis(1_000));
    (0..8).for_each(|_| world.step(Step::Append(0)));
    assert_eq!(world.in_flight.len(), 2, "a full batch is sent at once");
    assert_eq!(values(&world.in_flight[1].batch), [1, 2, 3, 4, 5]);
}

/// Only rejected records fail, not the others of their batch.
#[test]
fn records_fail_alone() {
    let mut world = World::new(1, 100_000, vec![3], 2);
    (0..6).for_each(|_| world.step(Step::Append(0)));
    world.finish();
    let failed: Vec<u64> = world
        .deliveries
        .iter_mut()
        .filter_map(|(value, _, delivery)| World::result(delivery.as_mut().unwrap()).is_err().then_some(*value))
        .collect();
    assert_eq!((failed, &world.logs[0]), (vec![3], &vec![0, 1, 2, 4, 5]));
    world.check();
}

/// The computed size of a record is the one that its batch counts.
#[test]
fn record_sizes() {
    for length in [0, 1, 63, 64, 65, 127, 128, 8_191, 8_192, 70_000] {
        let record =
            NewRecord::text("v".repeat(length)).key("k".repeat(length % 60_000)).header("h", vec![0; length % 100]);
        let mut open = super::batch::OpenBatch::new(0, Duration::ZERO);
        open.push(&record, 1 << 50, record_bytes(&record)).unwrap();
        let batch = open.seal(1);
        let Body::Records(set) = &batch.body else { panic!("encoded early") };
        assert_eq!(set.bytes(), record_bytes(&record), "{length}");
    }
}

/// Every accepted record is sent once, with each codec.
#[test]
fn all_records_are_sent() {
    const COUNT: u32 = 20_000;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _inside = runtime.enter();
    for codec in Codec::ALL {
        let client = Client::new("http://127.0.0.1:1").unwrap();
        let producer =
            client.producer().idempotent(false).buffer_bytes(1 << 30).linger(Duration::from_secs(60)).build().unwrap();
        producer.shared.lock().set_route(Arc::new(crate::transport::routing::TopicRoute::made_up("t", 4)));
        let value = bytes::Bytes::from(vec![b'x'; 100]);
        for _ in 0..COUNT {
            let record = NewRecord::bytes(value.clone());
            let bytes = record_bytes(&record);
            let Ok(Attempt::Accepted(delivery)) = producer.shared.try_accept("t", None, &record, bytes, false) else {
                panic!("not accepted")
            };
            drop(delivery);
        }
        let mut state = producer.shared.lock();
        state.accumulator.flush();
        let mut sent = 0;
        let now = producer.shared.now();
        loop {
            let sendings = state.accumulator.poll(now);
            if sendings.is_empty() {
                break;
            }
            for ReadyBatch { key, mut batch, .. } in sendings {
                let body = std::mem::replace(&mut batch.body, Body::empty()).encode(codec, None).unwrap();
                sent += batch.deliveries.len();
                state.accumulator.finished(now, key, batch, BatchResult::Written(Some(0)), body.len(), 0.5);
            }
        }
        assert_eq!(sent, COUNT);
        assert!(state.accumulator.is_idle(), "all records have a result");
    }
}

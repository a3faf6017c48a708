//! Tests of the idempotent producer with a simulated node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::fake::{Fake, Says, asks_for_identity, problem};
use parking_lot::Mutex;
use serde_json::json;
use tidegate_client::{Acks, Error, NewRecord, Producer, ProducerError, ProducerIdentity, RecordPosition};
use tidegate_types::SideEffects;

use crate::fake::partitions::Partitions;

type World = Arc<Mutex<Partitions>>;

/// A node with a topic `t`. `meddle` may replace its responses.
async fn node(
    partitions: usize,
    meddle: impl Fn(&mut Partitions, &str, &[u8]) -> Option<Says> + Send + Sync + 'static,
) -> (Fake, World) {
    let world = Arc::new(Mutex::new(Partitions::new(partitions)));
    let shared = Arc::clone(&world);
    let fake = Fake::start(move |line: &str, body: &[u8]| {
        let mut world = shared.lock();
        meddle(&mut world, line, body).unwrap_or_else(|| world.answer(line, body))
    })
    .await;
    (fake, world)
}

async fn send(producer: &Producer, value: &str) -> Result<RecordPosition, ProducerError> {
    producer.send("t", NewRecord::text(value)).await.unwrap().await
}

/// With broken connections, an overloaded server and five requests in flight, each record is written once and in order,
/// and each delivery has its position.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_once() {
    const COUNT: usize = 6_000;
    const PARTITIONS: usize = 3;
    let meddle = |world: &mut Partitions, line: &str, body: &[u8]| match fastrand::u8(..10) {
        0 => Some(Says::End),
        1 => {
            world.answer(line, body);
            Some(Says::End)
        }
        2 => Some(problem(503, "overloaded", true, "none")),
        _ => None,
    };
    let meddle = move |world: &mut Partitions, line: &str, body: &[u8]| {
        Partitions::place(line).and_then(|_| meddle(world, line, body))
    };
    let (fake, world) = node(PARTITIONS, meddle).await;
    let builder = fake.client().producer().batch_bytes(400).buffer_bytes(256 << 10);
    let producer =
        builder.retry_backoff(Duration::from_millis(1)).retry_backoff_max(Duration::from_millis(5)).build().unwrap();
    let mut deliveries = Vec::new();
    for n in 0..COUNT {
        let partition = u32::try_from(n % PARTITIONS).unwrap();
        deliveries.push(producer.send_to("t", partition, NewRecord::text(n.to_string())).await.unwrap());
    }
    producer.close().await.unwrap();
    for (n, delivery) in deliveries.into_iter().enumerate() {
        let position = delivery.await.unwrap();
        assert_eq!(position.offset, (n / PARTITIONS) as u64);
    }
    let world = world.lock();
    for (place, part) in world.parts.iter().enumerate() {
        let wanted: Vec<String> = (0..COUNT).filter(|n| n % PARTITIONS == place).map(|n| n.to_string()).collect();
        assert_eq!(part.log, wanted);
        assert!(
            part.requests > part.sequences.len() + 10,
            "{} requests for {} batches: hardly anything failed",
            part.requests,
            part.sequences.len()
        );
    }
    assert_eq!(world.ids, 1, "one id does for all partitions");
}

/// If the server does not support producer ids, the error says so and no batch is sent. A producer that is not
/// idempotent does not request an id.
#[tokio::test]
async fn servers_without_producer_ids() {
    for (status, code) in [(404, "not-found"), (405, "method-not-allowed")] {
        let says = move |_: &mut Partitions, line: &str, _: &[u8]| {
            asks_for_identity(line).then(|| problem(status, code, false, "none"))
        };
        let (fake, world) = node(1, says).await;
        let producer = fake.client().producer().build().unwrap();
        for _ in 0..2 {
            let error = send(&producer, "x").await.unwrap_err();
            assert!(error.to_string().contains("too old for idempotent producers; set `idempotent(false)`"), "{error}");
            assert_eq!((error.side_effects(), error.is_retryable()), (SideEffects::None, false));
            assert_eq!(error.cause().unwrap().problem().unwrap().status, Some(status));
        }
        let error = fake.client().init_producer().await.unwrap_err();
        assert!(error.to_string().contains("too old"), "{error}");
        assert_eq!(world.lock().parts[0].requests, 0);
    }
    let plain = |_: &mut Partitions, line: &str, body: &[u8]| {
        assert!(!asks_for_identity(line));
        Partitions::place(line)?;
        assert_eq!(&body[43..57], [0xff; 14], "no producer, epoch or sequence");
        Some(crate::fake::written())
    };
    let (fake, _) = node(1, plain).await;
    let client = fake.client();
    for builder in [
        client.producer().idempotent(false),
        client.producer().acks(Acks::Leader),
        client.producer().resend_in_doubt(false),
    ] {
        assert_eq!(send(&builder.build().unwrap(), "x").await.unwrap().offset, 7);
    }
}

/// All partitions wait for one producer id, which is requested with the first record. Without an id the error says why.
#[tokio::test]
async fn waiting_for_an_id() {
    let asked = Mutex::new(0);
    let says = move |_: &mut Partitions, line: &str, _: &[u8]| {
        let mut asked = asked.lock();
        *asked += u32::from(asks_for_identity(line));
        match *asked {
            1 if asks_for_identity(line) => Some(Says::End),
            2 if asks_for_identity(line) => Some(problem(503, "leader-unavailable", true, "none")),
            _ => None,
        }
    };
    let (fake, world) = node(4, says).await;
    let producer = fake.client().producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    let mut deliveries = Vec::new();
    for partition in 0..4 {
        deliveries.push(producer.send_to("t", partition, NewRecord::text("x")).await.unwrap());
    }
    for delivery in deliveries {
        assert_eq!(delivery.await.unwrap().offset, 0);
    }
    assert_eq!(world.lock().ids, 1);

    let never = |_: &mut Partitions, line: &str, _: &[u8]| {
        asks_for_identity(line).then(|| problem(503, "leader-unavailable", true, "none"))
    };
    let (fake, world) = node(1, never).await;
    let builder =
        fake.client().producer().retry_backoff(Duration::from_millis(1)).delivery_timeout(Duration::from_millis(100));
    let error = send(&builder.build().unwrap(), "x").await.unwrap_err();
    assert!(
        matches!(&error, ProducerError::Expired { side_effects: SideEffects::None, last: Some(_), .. }),
        "{error:?}"
    );
    assert!(error.to_string().contains("leader-unavailable"), "{error}");
    assert_eq!(world.lock().parts[0].requests, 0);
}

/// The batches after a rejected record continue in a new epoch, in order.
#[tokio::test]
async fn new_epoch_behind_a_refused_record() {
    let (fake, world) = node(1, |_: &mut Partitions, _: &str, _: &[u8]| None).await;
    world.lock().refused.insert("3".to_owned());
    let producer = fake.client().producer().linger(Duration::from_secs(60)).build().unwrap();
    let mut deliveries = Vec::new();
    for n in 0..6 {
        deliveries.push(producer.send("t", NewRecord::text(n.to_string())).await.unwrap());
    }
    producer.flush().await.unwrap_err();
    let mut failed = Vec::new();
    for (n, delivery) in deliveries.into_iter().enumerate() {
        match delivery.await {
            Ok(position) => assert_eq!(position.offset, if n < 3 { n } else { n - 1 } as u64),
            Err(error) => failed.push((n, error.side_effects())),
        }
    }
    assert_eq!(failed, [(3, SideEffects::None)]);
    let world = world.lock();
    assert_eq!(world.parts[0].log, ["0", "1", "2", "4", "5"]);
    let numbers: Vec<_> =
        world.parts[0].sequences.iter().map(|producer| (producer.id, producer.epoch, producer.sequence)).collect();
    assert_eq!(numbers, [(1, 0, 0), (1, 1, 0)]);
}

/// Only rejected records fail, even if the first attempt was lost or most records are rejected.
#[tokio::test]
async fn refused_records_fail_alone() {
    let is_lost = AtomicBool::new(false);
    let lose_the_first = move |_: &mut Partitions, line: &str, _: &[u8]| {
        (Partitions::place(line).is_some() && !is_lost.swap(true, Ordering::SeqCst)).then_some(Says::End)
    };
    let (fake, world) = node(1, lose_the_first).await;
    let is_good = |n: usize| n.is_multiple_of(7);
    world.lock().refused = (0..100).filter(|n| !is_good(*n)).map(|n| n.to_string()).collect();
    let producer = fake
        .client()
        .producer()
        .linger(Duration::from_secs(60))
        .retry_backoff(Duration::from_millis(1))
        .build()
        .unwrap();
    let mut deliveries = Vec::new();
    for n in 0..100 {
        deliveries.push(producer.send("t", NewRecord::text(n.to_string())).await.unwrap());
    }
    let first_failure = tokio::time::timeout(Duration::from_secs(30), producer.flush())
        .await
        .expect("nobody waits for what cannot come");
    first_failure.unwrap_err();
    for (n, delivery) in deliveries.into_iter().enumerate() {
        assert_eq!(delivery.await.is_ok(), is_good(n), "{n}");
    }
    assert_eq!(world.lock().parts[0].log.len(), 15);
}

/// Thousands of rejected records need few requests.
#[tokio::test]
async fn many_refused_records() {
    const COUNT: usize = 7_700;
    let (fake, world) = node(1, |_: &mut Partitions, _: &str, _: &[u8]| None).await;
    let is_good = |n: usize| n.is_multiple_of(2_000);
    world.lock().refused = (0..COUNT).filter(|n| !is_good(*n)).map(|n| n.to_string()).collect();
    let producer = fake.client().producer().batch_bytes(1 << 20).linger(Duration::from_secs(60)).build().unwrap();
    let mut deliveries = Vec::new();
    for n in 0..COUNT {
        deliveries.push(producer.send("t", NewRecord::text(n.to_string())).await.unwrap());
    }
    producer.flush().await.unwrap_err();
    for (n, delivery) in deliveries.into_iter().enumerate() {
        assert_eq!(delivery.await.is_ok(), is_good(n), "{n}");
    }
    let part = &world.lock().parts[0];
    assert_eq!(part.log, ["0", "2000", "4000", "6000"]);
    assert!(part.requests < 20, "{} requests", part.requests);
}

/// A fenced producer continues with a new id. Only batches that may have been written fail.
#[tokio::test]
async fn fenced_producer() {
    let hangs_up = Arc::new(AtomicBool::new(false));
    let once = Arc::clone(&hangs_up);
    let meddle = move |_: &mut Partitions, line: &str, _: &[u8]| {
        (Partitions::place(line).is_some() && once.swap(false, Ordering::SeqCst)).then_some(Says::End)
    };
    let (fake, world) = node(1, meddle).await;
    let producer = fake.client().producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    let usurp = |id| world.lock().parts[0].producers.get_mut(&id).unwrap().epoch = 5;
    send(&producer, "a").await.unwrap();
    usurp(1);
    assert_eq!(send(&producer, "b").await.unwrap().offset, 1);
    usurp(2);
    hangs_up.store(true, Ordering::SeqCst);
    let error = send(&producer, "c").await.unwrap_err();
    assert_eq!(error.cause().unwrap().problem().unwrap().code, "producer-fenced");
    assert_eq!(error.side_effects(), SideEffects::Possible);
    assert_eq!(send(&producer, "d").await.unwrap().offset, 2);
    let world = world.lock();
    assert_eq!((world.ids, &world.parts[0].log.join(" ")[..]), (3, "a b d"));
}

/// If the cluster's data was replaced, the producer requests another id and sends its batches again.
#[tokio::test]
async fn unknown_producer_id() {
    let replaced = Arc::new(AtomicBool::new(false));
    let is_replaced = Arc::clone(&replaced);
    let meddle = move |world: &mut Partitions, line: &str, body: &[u8]| {
        let id = i64::from_be_bytes(body.get(43..51)?.try_into().unwrap());
        if Partitions::place(line).is_none() || id != 1 || !is_replaced.load(Ordering::SeqCst) {
            return None;
        }
        // The first request arrives when the node's data is replaced.
        world.parts[0].requests += 1;
        Some(if world.parts[0].requests == 1 { Says::End } else { problem(422, "unknown-producer-id", false, "none") })
    };
    let (fake, world) = node(1, meddle).await;
    let producer = fake.client().producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    send(&producer, "a").await.unwrap();
    world.lock().parts[0] = Default::default();
    replaced.store(true, Ordering::SeqCst);
    for (offset, value) in [(0, "b"), (1, "c")] {
        assert_eq!(send(&producer, value).await.unwrap().offset, offset);
    }
    assert_eq!(world.lock().ids, 2);
}

/// If a partition has lost the producer's last batches in a power failure, a new epoch starts.
#[tokio::test]
async fn partition_without_its_end() {
    let (fake, world) = node(1, |_: &mut Partitions, _: &str, _: &[u8]| None).await;
    let producer = fake.client().producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    for value in ["a", "b"] {
        send(&producer, value).await.unwrap();
    }
    world.lock().parts[0].producers.get_mut(&1).unwrap().next = 1;
    for value in ["c", "d"] {
        send(&producer, value).await.unwrap();
    }
    let numbers: Vec<_> = world.lock().parts[0]
        .sequences
        .iter()
        .map(|producer| (producer.id, producer.epoch, producer.sequence))
        .collect();
    assert_eq!(numbers, [(1, 0, 0), (1, 0, 1), (1, 1, 0), (1, 1, 1)]);
}

/// Batches that arrived before a lost one are sent again with their old sequences.
#[tokio::test]
async fn early_batches_keep_their_sequences() {
    // The first batch is sent alone. The second request is lost after the others have arrived.
    let lost = Mutex::new(false);
    let spoil = move |world: &mut Partitions, line: &str, body: &[u8]| {
        Partitions::place(line)?;
        let is_second = body.windows(5).any(|bytes| bytes == b"rec-1");
        (is_second && !world.parts[0].log.is_empty() && !std::mem::replace(&mut *lost.lock(), true))
            .then_some(Says::Silence)
    };
    let (fake, world) = node(1, spoil).await;
    let builder =
        fake.client().producer().batch_bytes(1).linger(Duration::ZERO).request_timeout(Duration::from_millis(300));
    let producer = builder.retry_backoff(Duration::from_millis(1)).build().unwrap();
    let mut deliveries = Vec::new();
    for n in 0..5 {
        deliveries.push(producer.send("t", NewRecord::text(format!("rec-{n}"))).await.unwrap());
    }
    for (n, delivery) in deliveries.into_iter().enumerate() {
        assert_eq!(delivery.await.unwrap().offset, n as u64);
    }
    let world = world.lock();
    let numbers: Vec<_> = world.parts[0].sequences.iter().map(|producer| (producer.epoch, producer.sequence)).collect();
    assert_eq!(numbers, [(0, 0), (0, 1), (0, 2), (0, 3), (0, 4)]);
    assert!(producer.metrics().retries > 1, "others came too early");
}

/// A duplicate whose offset the partition has forgotten is a success without an offset. Otherwise a response without
/// offsets is an error.
#[tokio::test]
async fn old_duplicates() {
    let spoil = |world: &mut Partitions, line: &str, body: &[u8]| {
        let place = Partitions::place(line)?;
        let first = world.parts[place].requests == 0;
        first.then(|| {
            world.answer(line, body);
            world.parts[place].producers.values_mut().for_each(|known| known.last.clear());
            Says::End
        })
    };
    let (fake, world) = node(1, spoil).await;
    let producer = fake.client().producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    assert_eq!(send(&producer, "a").await.unwrap().offset, RecordPosition::NO_OFFSET);
    assert_eq!(send(&producer, "b").await.unwrap().offset, 1);
    assert_eq!(world.lock().parts[0].log, ["a", "b"]);

    let nowhere = |_: &mut Partitions, line: &str, _: &[u8]| {
        Partitions::place(line)
            .map(|_| Says::With(("producer-duplicate", "perhaps".to_owned()), 200, json!({"durability": "fsync"})))
    };
    let (fake, _) = node(1, nowhere).await;
    let error = send(&fake.client().producer().build().unwrap(), "a").await.unwrap_err();
    assert!(matches!(error.cause(), Some(Error::BadResponse { .. })), "{error}");
    assert_eq!(error.side_effects(), SideEffects::Possible);
}

/// Producer ids and names can be requested. Invalid ids are errors.
#[tokio::test]
async fn ids_and_names() {
    let says = |_: &mut Partitions, line: &str, _: &[u8]| {
        line.starts_with("put /v1/producers/billing ")
            .then(|| Says::Json(200, json!({"name": "billing", "producer_id": 12, "epoch": 3})))
    };
    let (fake, _) = node(1, says).await;
    let client = fake.client();
    assert_eq!(client.init_producer().await.unwrap(), ProducerIdentity { producer_id: 1, epoch: 0 });
    assert_eq!(client.init_producer().await.unwrap(), ProducerIdentity { producer_id: 2, epoch: 0 });
    let bound = client.bind_producer("billing").await.unwrap();
    assert_eq!((bound.name.as_str(), bound.producer_id, bound.epoch), ("billing", 12, 3));
    for name in ["", "two words", "é", &"x".repeat(129)] {
        assert!(matches!(client.bind_producer(name).await, Err(Error::Input(_))), "{name}");
    }
    for (id, epoch) in [(-1, 0), (1_i64 << 61, 0), (5, -1)] {
        let says = move |_: &mut Partitions, _: &str, _: &[u8]| {
            Some(Says::Json(201, json!({"producer_id": id, "epoch": epoch})))
        };
        let (fake, _) = node(1, says).await;
        assert!(matches!(fake.client().init_producer().await, Err(Error::BadResponse { .. })), "{id} {epoch}");
    }
}

//! Tests of routing with simulated servers: leaders, redirects and retries.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tidegate_client::{Client, Error, NewRecord, ProducerError};
use tidegate_types::SideEffects;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Notify;

use crate::fake::{
    Fake, Says, asks_for_identity, cluster, identity, is_write, offsets, problem, read_request, topic_of, written,
};

/// The state that the servers of a test share.
#[derive(Default)]
struct World {
    leader: u64,
    nodes: Vec<(u64, String)>,
    writes: Vec<(u64, Vec<u8>)>,
    descriptions: usize,
    /// A node that accepts requests and does not respond.
    frozen: Option<u64>,
}

/// A node that accepts writes only while it leads.
async fn node(id: u64, world: &Arc<Mutex<World>>) -> Fake {
    let shared = Arc::clone(world);
    let fake = Fake::start(move |line: &str, body: &[u8]| {
        let mut world = shared.lock();
        if world.frozen == Some(id) {
            return Says::Silence;
        }
        if line.starts_with("get /v1/topics/t ") {
            world.descriptions += 1;
            return Says::Json(200, topic_of(1, world.leader));
        }
        if line.starts_with("get /v1/nodes ") {
            return Says::Json(200, cluster(&world.nodes));
        }
        if asks_for_identity(line) {
            return identity(1);
        }
        assert!(is_write(line), "{line}");
        world.writes.push((id, body.to_vec()));
        if world.leader == id {
            return written();
        }
        problem(421, "not-leader", true, "none")
    })
    .await;
    world.lock().nodes.push((id, fake.address.to_string()));
    fake
}

fn writers(world: &Mutex<World>) -> Vec<u64> {
    world.lock().writes.drain(..).map(|(id, _)| id).collect()
}

/// Records go to the leader, to the new one after a change, and to any configured server if the leader is not known.
/// The route is not requested each time.
#[tokio::test]
async fn leaders() {
    let world = Arc::new(Mutex::new(World { leader: 2, ..World::default() }));
    let one = node(1, &world).await;
    let two = node(2, &world).await;
    let client = one.client();
    let producer = client.producer().retry_backoff(Duration::from_millis(1)).build().unwrap();
    let send = async || producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap().offset;
    for _ in 0..3 {
        assert_eq!(send().await, 7);
    }
    assert_eq!((writers(&world), world.lock().descriptions), (vec![2, 2, 2], 1));

    world.lock().leader = 1;
    send().await;
    send().await;
    // The route may be refreshed once, but not for every request.
    let after = writers(&world);
    assert!(after.ends_with(&[1]) && after.iter().filter(|id| **id == 2).count() <= 20, "{after:?}");

    world.lock().leader = 2;
    send().await;
    world.lock().leader = 1;
    drop(two);
    writers(&world);
    send().await;
    assert_eq!(writers(&world), [1]);
}

/// Requests to a single-node cluster go to the configured address.
#[tokio::test]
async fn configured_address() {
    let world = Arc::new(Mutex::new(World { leader: 1, ..World::default() }));
    let one = node(1, &world).await;
    world.lock().nodes[0].1 = "127.0.0.1:1".to_owned();
    let producer = one.client().producer().build().unwrap();
    assert_eq!(producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap().offset, 7);
}

/// The first server of the list may be unreachable.
#[tokio::test]
async fn unreachable_first_server() {
    let world = Arc::new(Mutex::new(World { leader: 1, ..World::default() }));
    let one = node(1, &world).await;
    // A port that is bound without a listener refuses connections, and no other test gets it.
    let bound = tokio::net::TcpSocket::new_v4().unwrap();
    bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let dead = bound.local_addr().unwrap();
    let client = Client::builder(&format!("http://{dead}")).server(&format!("http://{}", one.address)).build().unwrap();
    let producer = client.producer().build().unwrap();
    assert_eq!(producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap().offset, 7);
}

/// All attempts of a batch have the same bytes, and later batches wait. The server's error reaches the caller.
#[tokio::test]
async fn retries_repeat_the_same_bytes() {
    let bodies = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&bodies);
    let one = Fake::start(move |line: &str, body: &[u8]| {
        if asks_for_identity(line) {
            return identity(1);
        }
        if !is_write(line) {
            return Says::Json(200, if line.contains("nodes") { cluster(&[]) } else { topic_of(1, 1) });
        }
        let mut seen = seen.lock();
        seen.push(body.to_vec());
        match seen.len() {
            1 => Says::End,
            2 => problem(503, "overloaded", true, "none"),
            3 => Says::Json(502, json!("a gateway's")),
            _ => written(),
        }
    })
    .await;
    let producer = one.client().producer().retry_backoff(Duration::from_millis(1)).max_in_flight(1).build().unwrap();
    let first = producer.send("t", NewRecord::text("first")).await.unwrap();
    let first = first.await.unwrap();
    let second = producer.send("t", NewRecord::text("second")).await.unwrap().await.unwrap();
    assert_eq!((first.offset, second.offset, producer.metrics().retries), (7, 7, 3));
    let bodies = bodies.lock();
    assert!(bodies.len() == 5 && bodies[..4].iter().all(|body| *body == bodies[0]) && bodies[4] != bodies[0]);
}

/// Dropping a consumer cancels its requests at once.
#[tokio::test]
async fn dropping_a_consumer_ends_its_requests() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let asked = Arc::new(Notify::new());
    let ended = Arc::new(Notify::new());
    let asking = Arc::clone(&asked);
    let ending = Arc::clone(&ended);
    let serving = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let asking = Arc::clone(&asking);
            let ending = Arc::clone(&ending);
            tokio::spawn(async move {
                while let Some((line, _)) = read_request(&mut stream).await {
                    let response = match &line {
                        line if line.contains("/offsets") => {
                            json!({"partition": 0, "earliest_offset": 0, "latest_offset": 0, "last_stable_offset": 0, "leader_epoch": 0})
                        }
                        line if line.contains("/batches") => {
                            asking.notify_one();
                            assert_eq!(stream.read_u8().await.ok(), None, "the connection is closed");
                            ending.notify_one();
                            return;
                        }
                        line if line.contains("/nodes") => cluster(&[]),
                        _ => topic_of(1, 1),
                    }
                    .to_string();
                    let head = format!(
                        "HTTP/1.1 200 x\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
                        response.len()
                    );
                    stream.write_all(format!("{head}{response}").as_bytes()).await.unwrap();
                }
            });
        }
    });
    let client = Client::new(&format!("http://{address}")).unwrap();
    let consumer = client.consumer().topic("t").build().await.unwrap();
    asked.notified().await;
    drop(consumer);
    tokio::time::timeout(Duration::from_secs(20), ended.notified()).await.expect("the request was ended");
    serving.abort();
}

/// A node whose responses to writes come from `answer`.
async fn writer(answer: impl Fn(usize) -> Says + Send + Sync + 'static) -> (Fake, Arc<Mutex<usize>>) {
    let writes = Arc::new(Mutex::new(0));
    let count = Arc::clone(&writes);
    let fake = Fake::start(move |line: &str, _: &[u8]| {
        if asks_for_identity(line) {
            return identity(1);
        }
        if !is_write(line) {
            return Says::Json(200, if line.contains("nodes") { cluster(&[]) } else { topic_of(1, 1) });
        }
        let mut count = count.lock();
        *count += 1;
        answer(*count)
    })
    .await;
    (fake, writes)
}

/// With `resend_in_doubt(false)` only batches that were certainly not written are retried.
#[tokio::test]
async fn no_repetition_of_uncertain_batches() {
    let script = move |write| match write {
        1 | 2 => problem(503, "overloaded", true, "none"),
        3 => problem(429, "overloaded", true, "none"),
        4 => written(),
        5 => problem(503, "write-timeout", true, "possible"),
        6 => Says::End,
        7 => Says::Json(502, json!("a gateway's")),
        _ => written(),
    };
    let (fake, writes) = writer(script).await;
    let producer = fake
        .client()
        .producer()
        .retry_backoff(Duration::from_millis(1))
        .max_in_flight(1)
        .resend_in_doubt(false)
        .stop_at_failure(true)
        .build()
        .unwrap();
    let send = async || producer.send("t", NewRecord::text("x")).await.unwrap().await;
    assert_eq!(send().await.unwrap().offset, 7);
    assert_eq!(*writes.lock(), 4);
    for write in 5..8 {
        let error = send().await.unwrap_err();
        assert_eq!(error.side_effects(), SideEffects::Possible, "{error}");
        assert_eq!(*writes.lock(), write, "sent once");
        let refused = producer.send("t", NewRecord::text("x")).await.unwrap_err();
        assert!(matches!(refused, ProducerError::Stopped { side_effects: SideEffects::None, .. }), "{refused}");
        producer.resume("t", 0);
    }
    assert_eq!(send().await.unwrap().offset, 7);
}

/// An inconsistent acknowledgement is an error with possible side effects.
#[tokio::test]
async fn inconsistent_acknowledgements() {
    let responses = [
        json!({"base_offset": u64::MAX, "durability": "fsync"}),
        json!({"base_offset": u64::MAX, "last_offset": u64::MAX, "durability": "fsync"}),
        json!({"durability": "fsync"}),
        json!({"base_offset": 3, "last_offset": 4, "durability": "fsync"}),
        json!({"base_offset": 4, "last_offset": 3, "durability": "fsync"}),
        json!({"base_offset": -1, "last_offset": -1, "durability": "fsync"}),
        json!([]),
    ];
    let count = responses.len();
    let (fake, _) = writer(move |write| Says::Json(200, responses[(write - 1) % count].clone())).await;
    let client = fake.client();
    let producer = client.producer().build().unwrap();
    let batch =
        tidegate_client::batch::encode(&[NewRecord::text("x").timestamp(1)], tidegate_types::Codec::None).unwrap();
    for _ in 0..count {
        let error = producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap_err();
        assert!(matches!(error.cause(), Some(Error::BadResponse { .. })), "{error}");
        assert_eq!(error.side_effects(), SideEffects::Possible);
    }
    for _ in 0..count {
        let error = client
            .produce_batches("t", 0, batch.clone(), &tidegate_client::ProduceOptions::default())
            .await
            .unwrap_err();
        assert!(matches!(error, Error::BadResponse { .. }), "{error}");
    }
}

/// After a server fails, the next request goes to the next server.
#[tokio::test]
async fn failing_server() {
    type Failure = fn() -> Says;
    let failures: [Failure; 5] = [
        || Says::Silence,
        || Says::End,
        || problem(503, "leader-unavailable", true, "none"),
        || Says::Json(502, json!("a gateway's")),
        || Says::Json(504, json!("a gateway's")),
    ];
    let world = Arc::new(Mutex::new(World { leader: 1, ..World::default() }));
    let good = node(1, &world).await;
    for (number, failure) in failures.into_iter().enumerate() {
        let bad = Fake::start(move |_: &str, _: &[u8]| failure()).await;
        let client =
            || Client::builder(&bad.url()).server(&good.url()).timeout(Duration::from_millis(300)).build().unwrap();
        let plain = client();
        plain.describe_topic("t").await.unwrap_err();
        plain.describe_topic("t").await.unwrap_or_else(|error| panic!("failure {number}: {error}"));
        plain.describe_topic("t").await.unwrap();
        // Metadata requests are retried on other servers, so even the first send finds the working server.
        let producer = client().producer().max_block(Duration::from_secs(5)).build().unwrap();
        assert_eq!(
            producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap().offset,
            7,
            "failure {number}"
        );
        assert_eq!(writers(&world), [1]);
    }
}

/// If the leader does not respond, the route is refreshed before the next attempt. A batch that may have been written
/// is sent to the new leader only if `resend_in_doubt` is set.
#[tokio::test]
async fn frozen_leader() {
    for is_first in [false, true] {
        let world = Arc::new(Mutex::new(World { leader: 2, ..World::default() }));
        let one = node(1, &world).await;
        let two = node(2, &world).await;
        let (first, second) = if is_first { (&two, &one) } else { (&one, &two) };
        let client = Client::builder(&first.url()).server(&second.url()).build().unwrap();
        let builder =
            || client.producer().request_timeout(Duration::from_millis(500)).retry_backoff(Duration::from_millis(1));
        let producer = builder().delivery_timeout(Duration::from_secs(8)).build().unwrap();
        let careful = builder().resend_in_doubt(false).build().unwrap();
        for producer in [&producer, &careful] {
            producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap();
        }
        assert_eq!(writers(&world), [2, 2]);
        {
            let mut world = world.lock();
            world.leader = 1;
            world.frozen = Some(2);
        }
        let error = careful.send("t", NewRecord::text("x")).await.unwrap().await.unwrap_err();
        assert_eq!((error.side_effects(), writers(&world)), (SideEffects::Possible, Vec::new()), "{error}");
        producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap();
        assert_eq!(writers(&world), [1]);
    }
}

/// Names that would change the path are rejected before a request is sent.
#[tokio::test]
async fn misleading_names_are_refused() {
    let fake = Fake::start(|line: &str, _: &[u8]| panic!("nothing is sent: {line}")).await;
    let client = fake.client();
    let producer = client.producer().build().unwrap();
    for name in ["", ".", ".."] {
        let errors = [
            client.delete_topic(name).await.unwrap_err(),
            client.describe_topic(name).await.unwrap_err(),
            client.produce(name, &[NewRecord::text("x")], &Default::default()).await.unwrap_err(),
            client.fetch(name, 0, &Default::default()).await.unwrap_err(),
            client.consumer().topic(name).build().await.unwrap_err(),
        ];
        for error in errors {
            assert!(matches!(&error, Error::Input(sentence) if sentence.contains(&format!("'{name}'"))), "{error}");
        }
        let error = producer.send(name, NewRecord::text("x")).await.unwrap_err();
        assert!(matches!(error, ProducerError::Unroutable { .. }) && !error.is_retryable(), "{error}");
    }
}

/// Senders to other topics do not wait while one topic's route is refreshed.
#[tokio::test]
async fn deleted_topic_blocks_no_other() {
    let gate = Arc::new(Mutex::new(0));
    let seen = Arc::clone(&gate);
    let fake = Fake::start(move |line: &str, _: &[u8]| {
        let mut looks = seen.lock();
        match line {
            line if line.contains("/nodes") => Says::Json(200, cluster(&[])),
            line if asks_for_identity(line) => identity(1),
            line if line.starts_with("post /v1/topics/lost/") => problem(404, "topic-not-found", false, "none"),
            line if line.starts_with("post ") => written(),
            line if line.starts_with("get /v1/topics/lost ") => {
                *looks += 1;
                if *looks > 1 { Says::Silence } else { Says::Json(200, topic_of(1, 1)) }
            }
            _ => Says::Json(200, topic_of(1, 1)),
        }
    })
    .await;
    let producer = fake.client().producer().buffer_bytes(1).linger(Duration::from_millis(300)).build().unwrap();
    producer.send("t", NewRecord::text("x")).await.unwrap().await.unwrap();
    // The buffer has space for one record. The first sender waits for the response that the topic does not exist.
    let first = producer.send("lost", NewRecord::text("1")).await.unwrap();
    let waits = producer.metrics().waits_for_room;
    let second = tokio::spawn({
        let producer = producer.clone();
        async move { producer.send("lost", NewRecord::text("2")).await.map(drop) }
    });
    while producer.metrics().waits_for_room == waits {
        tokio::task::yield_now().await;
    }
    let third = producer.send("t", NewRecord::text("3"));
    let third =
        tokio::time::timeout(Duration::from_secs(10), third).await.expect("it need not wait for the second").unwrap();
    third.await.unwrap();
    assert!(first.await.is_err() && *gate.lock() == 2 && !second.is_finished());
    second.abort();
}

/// A restarting node is skipped, so even a request that is not retried succeeds.
#[tokio::test]
async fn a_node_out_of_service_is_passed() {
    let working = Fake::start(|_, _| offsets(5)).await;
    for code in ["starting", "draining", "node-lease-expired"] {
        let resting = Fake::start(move |_, _| problem(503, code, true, "none")).await;
        let client = Client::new(&format!("{}, {}", resting.url(), working.url())).unwrap();
        client.offsets("t", 0, None).await.unwrap();
    }
}

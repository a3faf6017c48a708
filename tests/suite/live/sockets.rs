//! WebSocket flow control, control frames, producing, and the binary protocol.

use serde_json::value::RawValue;
use tidegate_tests::proxy::Random;

use super::*;

/// The records and bytes on the wire never exceed the credit, and all records arrive.
#[test]
fn credit_holds_on_the_wire() {
    #[derive(serde::Deserialize)]
    struct Frame {
        records: Vec<Box<RawValue>>,
    }
    let site = Site::new(3);
    let mut random = Random::new(17);
    for _ in 0..10 {
        site.produce((0..100).map(|n| json!({"partition": n % 3, "text": "x".repeat(random.within(0..900))})));
    }
    let mut socket = site.subscribe(&json!({"from": {"at": "earliest"}, "credit": {"records": 0, "bytes": 0}}));
    let mut left = (0, 0);
    let mut received = 0;
    for _ in 0..2_000 {
        // Each of the two is the tighter limit at times.
        let grant = (random.within(0..9).saturating_sub(left.0), random.within(0..4_000).saturating_sub(left.1));
        left = (left.0 + grant.0, left.1 + grant.1);
        socket.send(&json!({"op": "credit", "sub": 1, "records": grant.0, "bytes": grant.1})).unwrap();
        socket.send(&json!({"op": "ping"})).unwrap();
        while socket.frame().unwrap()["op"] != "pong" {
            for record in serde_json::from_slice(&socket.payload).map_or(Vec::new(), |frame: Frame| frame.records) {
                left =
                    left.0.checked_sub(1).zip(left.1.checked_sub(record.get().len() + 1)).expect("within the credit");
                received += 1;
            }
        }
    }
    assert_eq!(received, 1_000);
}

/// Subscriptions on one socket wait, pause, move and end independently.
#[test]
fn subscriptions_are_controlled() {
    let site = Site::new(2);
    site.fill(0, 3);
    let mut socket = site.subscribe(&json!({"from": {"tail": 1}, "credit": {"bytes": 10}}));
    let needed = expect(&mut socket, "credit_needed")["bytes"].clone();
    assert_eq!(ask(&mut socket, &json!({"op": "credit", "sub": 1, "bytes": 9_000}), "records")["bytes"], needed);
    ask(&mut socket, &json!({"op": "pause", "id": 1, "sub": 1}), "ok");
    ask(&mut socket, &json!({"op": "subscribe", "sub": 2, "topic": "t", "partitions": [1]}), "ok");
    site.fill(1, 1);
    assert_eq!(expect(&mut socket, "records")["sub"], 2);
    assert_quiet(&mut socket);
    assert_eq!(ask(&mut socket, &json!({"op": "resume", "sub": 1}), "records")["sub"], 1);
    ask(&mut socket, &json!({"op": "seek", "sub": 1, "to": {"offsets": [{"partition": 0, "offset": 1}]}}), "ok");
    assert_eq!(offsets(&expect(&mut socket, "records")), [1, 2]);
    ask(&mut socket, &json!({"op": "unsubscribe", "id": 2, "sub": 2}), "ok");
    site.fill(1, 1);
    assert_eq!(expect(&mut socket, "records")["sub"], 1);
    assert_quiet(&mut socket);
    site.call("DELETE", "/v1/topics/t", &json!({}));
    assert_eq!(
        (expect(&mut socket, "error")["sub"].as_u64(), expect(&mut socket, "close")["code"].as_u64()),
        (Some(1), Some(4410))
    );
}

/// Readers at the end share the encoding of a record. Their sockets count as connections.
#[test]
fn records_are_encoded_once() {
    let site = Site::new(1);
    let mut sockets: Vec<_> = (0..20).map(|_| site.subscribe(&json!({}))).collect();
    for round in 0..5 {
        site.fill(0, 2);
        sockets
            .iter_mut()
            .for_each(|socket| assert_eq!(offsets(&expect(socket, "records")), [2 * round, 2 * round + 1]));
    }
    assert_eq!(http::metric(site.node.address(), "tidegate_live_encoded_records_total").unwrap(), 10.0);
    http::await_metric(site.node.address(), "tidegate_connections", 21).unwrap();
    drop(sockets);
    http::await_metric(site.node.address(), "tidegate_live_subscriptions", 0).unwrap();
}

/// A client that takes no bytes loses its subscription, while another one reads on. Later it finds whole frames,
/// then 4408.
#[test]
fn stalled_sockets_are_closed() {
    let site = Site::new(1);
    let credit = json!({"credit": {"records": 1_000_000, "bytes": 1_000_000_000}});
    let mut stalled = site.subscribe(&credit);
    let mut other = site.subscribe(&credit);
    for _ in 0..25 {
        site.produce(vec![json!({"text": "x".repeat(30_000)}); 30]);
        (0..30).for_each(|_| _ = expect(&mut other, "records"));
    }
    while http::metric(site.node.address(), "tidegate_live_subscriptions").unwrap() > 1.0 {
        assert_eq!(other.frame().unwrap()["op"], "ping");
    }
    let frames: Vec<_> = std::iter::from_fn(|| stalled.frame().ok()).collect();
    assert!(frames.iter().flat_map(offsets).zip(0..).all(|(offset, expected)| offset == expected));
    assert_eq!(frames.last().unwrap()["code"], 4408);
}

/// A socket gives the memory of a large message back, and goes on with the next one.
#[test]
fn idle_sockets_keep_no_large_buffers() {
    let site = Site::new(1);
    let before = tidegate_tests::usage::resident_mib(site.node.id()).unwrap();
    let ping = format!(r#"{{"op":"ping"}}{}"#, " ".repeat(4_000_000));
    let mut sockets: Vec<_> = (0..100).map(|_| site.socket()).collect();
    for socket in &mut sockets {
        socket.inner.send(ping.as_str().into()).unwrap();
        expect(socket, "pong");
        assert_quiet(socket);
    }
    http::await_metric(site.node.address(), "tidegate_in_flight_bytes", 0).unwrap();
    assert!(tidegate_tests::usage::resident_mib(site.node.id()).unwrap() < before + 150);
}

/// Pipelined frames are written in order. After a kill, a repeated frame is a duplicate. Long results are divided.
#[test]
fn produces_can_be_repeated() {
    let numbered = |id: u64| {
        let producer = json!({"id": "p", "epoch": 0, "seq": id});
        json!({"op": "produce", "id": id, "topic": "t", "partition": 0, "producer": producer, "records": [{"value": id}]})
    };
    let keyed = |id: u64| json!({"op": "produce", "id": id, "topic": "t", "idempotency_key": "k", "records": vec![json!({"value": 0}); 700]});
    let mut site = Site::new(1);
    for (ids, is_duplicate) in [(0..50, false), (47..50, true)] {
        let mut socket = site.socket();
        ids.clone().for_each(|id| socket.send(&numbered(id)).unwrap());
        for _ in ids.clone() {
            let response = expect(&mut socket, "produced");
            assert_eq!(
                (&response["results"][0]["offset"], response["duplicate"].as_bool()),
                (&response["id"], Some(is_duplicate))
            );
        }
        let first = ask(&mut socket, &keyed(ids.start), "produced");
        let second = expect(&mut socket, "produced");
        assert_eq!(
            (&first["more"], &second["more"], &first["results"][0]["offset"]),
            (&json!(true), &Value::Null, &json!(50))
        );
        assert!(second["results"].as_array().unwrap().last().unwrap()["offset"] == 749 && socket.largest <= 32_768);
        site.node.kill().unwrap();
        site.node = Process::start(site.data.path()).unwrap();
    }
}

/// The crate kafka-protocol reads binary messages. A stored batch stays compressed only if it is accepted and fits the
/// credit.
#[test]
fn binary_messages_have_batches() {
    let site = Site::new(1);
    site.call("PATCH", "/v1/topics/t", &json!({"config": {"compression.type": "gzip"}}));
    site.produce((0..5).map(
        |n| json!({"key": format!("k{n}"), "text": "x".repeat(99), "timestamp": 9 - n, "headers": [{"name": "h"}]}),
    ));
    let stored = http::get(site.node.address(), "/v1/topics/t/partitions/0/batches").unwrap().body;
    let decode = |mut bytes: bytes::Bytes| {
        let records = kafka_protocol::records::RecordBatchDecoder::decode(&mut bytes).unwrap().records;
        records.into_iter().map(|it| (it.offset, it.timestamp, it.key, it.value, it.headers)).collect::<Vec<_>>()
    };
    let mut last = None;
    for (accept, range, is_as_stored) in
        [("zstd", 0..5, false), ("gzip", 0..4, false), ("gzip", 2..5, false), ("gzip", 0..5, true)]
    {
        let socket = last.insert(Socket::open(site.node.address(), true).unwrap());
        let sub = json!({"sub": 1, "topic": "t", "from": {"offset": range.start}, "credit": {"records": range.len()}});
        ask(socket, &json!({"op": "hello", "accept": [accept], "subs": [sub]}), "ready");
        expect(socket, "ok");
        assert_eq!(expect(socket, "records")["bytes"], socket.payload.len());
        assert_eq!(
            (&*decode(socket.payload.clone()), socket.payload == stored),
            (&decode(stored.clone().into())[range], is_as_stored)
        );
    }
    let socket = last.as_mut().unwrap();
    socket.send_with(&json!({"op": "produce", "id": 1, "topic": "t", "partition": 0}), &stored).unwrap();
    assert_eq!(
        expect(socket, "produced")["results"],
        json!([{"partition": 0, "offset": 5}, {"partition": 0, "offset": 9}])
    );
}

/// The Rust client fetches a record that fits into no message.
#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_gets_large_records() {
    let site = Site::new(1);
    let mut follower = tidegate_client::Client::new(&site.node.url()).unwrap().follow("t", [(0, 0)]).await.unwrap();
    for length in [1, 800_000, 2] {
        // Each of these characters takes six bytes in JSON.
        site.produce([json!({"text": "\u{1}".repeat(length)})]);
        let tidegate_client::FollowEvent::Records(records) = follower.next().await.unwrap() else { panic!("a gap") };
        assert_eq!(records[0].value.as_bytes().unwrap().len(), length);
    }
}

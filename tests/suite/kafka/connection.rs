//! Frames, versions and quotas.

use std::io::Write as _;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ListGroupsRequest};
use serde_json::json;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;
use tidegate_tests::process::Process;
use tidegate_tests::{http, oracle};

fn words(words: &[i16]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

#[test]
fn a_newer_client_learns_the_versions_and_the_guide_has_each_request() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let mut client = Client::connect(node.kafka_address()).unwrap();
    client.send_frame(&words(&[18, 5, 0, 9])).unwrap();
    assert_eq!(client.receive_frame().unwrap(), words(&[0, 9, 35, 0, 1, 18, 0, 4]));

    let guide = std::fs::read_to_string(oracle::root().join("docs/guide/kafka-requests.md")).unwrap();
    for version in 0..=4 {
        let offered = client.call(version, &ApiVersionsRequest::default()).unwrap().api_keys;
        assert_eq!((offered[0].api_key, offered[0].min_version), (0, 0));
        for api in offered {
            let start = format!("| {:?} |", ApiKey::try_from(api.api_key).unwrap());
            let row = guide.lines().find(|line| line.starts_with(&start));
            assert!(row.is_some_and(|row| row.contains(&format!("{} |", api.max_version))), "{start} {row:?}");
        }
    }
}

#[test]
fn a_bad_frame_ends_only_its_own_connection() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let mut other = Client::connect(node.kafka_address()).unwrap();
    let right_port = format!("HTTP is at {}", node.address());

    for (bytes, reason) in [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), right_port.as_str()),
        (vec![0x16, 3, 1, 0], "it has begun TLS"),
        (words(&[0x0640, 1]), "a frame has 104857601 bytes"),
        (words(&[0, 8, 999, 0, 0, 1]), "version 0 of the Kafka request type with API key 999"),
        (words(&[0, 8, 3, 99, 0, 1]), "version 99 of the Kafka request type with API key 3"),
        (words(&[0, 14, 3, 1, 0, 1, -1, 0, 2]), "longer than the rest of the frame"),
        (words(&[0, 0]), "longer than the rest of the frame"),
    ] {
        let mut client = Client::connect(node.kafka_address()).unwrap();
        client.stream.write_all(&bytes).unwrap();
        assert!(client.is_closed() && node.prints(reason), "{reason}: {}", node.output());
        other.call(3, &ApiVersionsRequest::default()).unwrap();
    }
}

/// Each connection announces 16 MiB, and then stalls.
#[test]
fn only_the_bytes_that_have_arrived_take_memory() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let mut clients = Vec::from_iter((0..40).map(|_| Client::connect(node.kafka_address()).unwrap()));
    for client in &mut clients {
        client.stream.write_all(&[words(&[0x0100, 0]), vec![0; 20_000]].concat()).unwrap();
    }
    http::await_metric(node.address(), "tidegate_in_flight_bytes", 40 * 20_000).unwrap();

    drop(clients);
    http::await_metric(node.address(), "tidegate_in_flight_bytes", 0).unwrap();
}

/// The quota allows the requests of one second at once.
#[test]
fn a_quota_delays_requests_and_refuses_none() {
    let node = Guarded::start(&[]).unwrap();
    let limited = node.admin.mint(&json!({"rate": {"requests_per_second": 10}})).unwrap();
    let mut client = Client::connect(node.process.kafka_address()).unwrap();
    client.login("", &limited.token).unwrap();

    let start = Instant::now();
    (0..21).for_each(|_| client.send(4, &ListGroupsRequest::default()).unwrap());
    assert!((0..21).all(|_| client.receive::<ListGroupsRequest>(4).unwrap().error_code == 0));
    assert!(start.elapsed() >= Duration::from_secs(1));
}

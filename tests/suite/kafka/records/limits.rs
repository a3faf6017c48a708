//! Memory, quotas and metrics of produces and fetches.

use std::io::{Cursor, Read as _, Write as _};

use kafka_protocol::messages::fetch_request::ForgottenTopic;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupRequest, MetadataRequest};
use tidegate_tests::guarded::Caller;
use tidegate_tests::process::Process;
use tidegate_tests::{http, wait};

use super::*;
use crate::kafka::offsets::{self, named};

const IN_FLIGHT: &str = "tidegate_in_flight_bytes";
const SMALL_LIMIT: [&str; 4] = ["--set", "limit.in.flight.bytes=1200000", "--set", "limit.body.bytes=1200000"];

/// A node without accounts, whose metrics need no credential.
fn open_node(arguments: &[&str]) -> (tempfile::TempDir, Process, Client) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), arguments).unwrap();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 3})).unwrap();
    let client = Client::connect(node.kafka_address()).unwrap();
    (data, node, client)
}

fn large_batch() -> Bytes {
    keyed(&[&"k".repeat(900_000)])
}

fn medium_batch() -> Bytes {
    keyed(&[&"k".repeat(390_000)])
}

/// Both responses are larger than the buffers of a socket.
#[test]
fn a_response_counts_until_it_is_read() {
    let (_data, node, mut client) = open_node(&[]);
    assert!((0..40).all(|_| produce(&mut client, 0, large_batch()).is_ok()));
    let mut all = fetching(&[(0, 0)]);
    all.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    let empty_batches = producing((0..199_000).map(|_| (0, Bytes::new())));

    for is_fetch in [true, false] {
        let mut client = Client::connect(node.kafka_address()).unwrap();
        if is_fetch { client.send(12, &all) } else { client.send(12, &empty_batches) }.unwrap();
        client.stream.read_exact(&mut [0; 4]).unwrap();
        assert!(http::metric(node.address(), IN_FLIGHT).unwrap() > 100_000.0, "{is_fetch}");

        drop(client);
        http::await_metric(node.address(), IN_FLIGHT, 0).unwrap();
    }
}

/// Consumers that do not read take the memory for responses. Writes go on, and a large response follows when they
/// leave.
#[test]
fn a_large_response_waits_for_memory() {
    let (_data, node, mut client) = open_node(&SMALL_LIMIT);
    let caller = Caller::anonymous(node.address());
    for topic in 0..500 {
        caller.must("PUT", &format!("/v1/topics/{topic:0>240}"), &json!({"partitions": 1})).unwrap();
    }
    assert!((0..80).all(|_| produce(&mut client, 0, medium_batch()).is_ok()));

    let mut all = fetching(&[(0, 0)]);
    all.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    let holders = [(); 2].map(|()| {
        let mut holder = Client::connect(node.kafka_address()).unwrap();
        holder.send(12, &all).unwrap();
        holder.stream.read_exact(&mut [0; 4]).unwrap();
        holder
    });
    assert_eq!(produce(&mut client, 1, medium_batch()), Ok(0));
    client.send(12, &MetadataRequest::default().with_topics(None)).unwrap();
    http::await_metric(node.address(), r#"tidegate_limit_waiters{limit="kafka_response_bytes"}"#, 1).unwrap();

    drop(holders);
    assert_eq!(client.receive::<MetadataRequest>(12).unwrap().topics.len(), 501);
}

/// The beginnings of the frames alone are more than the memory for frames.
#[test]
fn producers_that_exceed_the_memory_all_complete() {
    let (_data, node, _) = open_node(&SMALL_LIMIT);
    let mut encoder = Client::over(Cursor::new(Vec::new()));
    encoder.send(12, &producing([(0, medium_batch())])).unwrap();
    let (beginning, rest) = encoder.stream.get_ref().split_at(50_000);

    let mut clients = [(); 24].map(|()| Client::connect(node.kafka_address()).unwrap());
    clients.iter_mut().for_each(|client| client.stream.write_all(beginning).unwrap());
    let finish = |mut client: Client| {
        client.stream.write_all(rest).unwrap();
        client.sent += 1;
        produced(&client.receive::<ProduceRequest>(12).unwrap())[0].unwrap()
    };
    let mut offsets = std::thread::scope(|scope| {
        clients.map(|client| scope.spawn(move || finish(client))).map(|it| it.join().unwrap())
    });

    offsets.sort_unstable();
    assert!(offsets.into_iter().eq(0..24), "{offsets:?}");
    http::await_metric(node.address(), IN_FLIGHT, 0).unwrap();
}

/// Both requests are larger than `limit.body.bytes`.
#[test]
fn a_request_may_be_as_large_as_kafka_allows() {
    let (_data, _node, mut client) = open_node(&[]);
    let batch = large_batch();
    let response = client.call(12, &producing((0..40).map(|number| (number % 3, batch.clone())))).unwrap();
    assert_eq!(produced(&response), Vec::from_iter((0..40).map(|number| Ok(number / 3))));

    let too_large = kafka_protocol::ResponseError::MessageTooLarge.code();
    let mut oversized = batch.to_vec();
    oversized.resize(40 << 20, 0);
    oversized[8..12].copy_from_slice(&((40_i32 << 20) - 12).to_be_bytes());
    assert_eq!(produce(&mut client, 0, oversized.into()), Err(too_large));
    assert_eq!(produce(&mut client, 0, keyed(&["a"])), Ok(14));
}

#[test]
fn a_frame_that_never_gets_memory_is_refused_at_once() {
    let (_data, node, mut client) = open_node(&SMALL_LIMIT);
    assert_eq!(produce(&mut client, 0, keyed(&[&"k".repeat(590_000)])), Ok(0));

    let _ = client.send(12, &producing([(0, large_batch())]));
    assert!(client.is_closed() && node.prints("the limit is 600000"), "{}", node.output());
}

/// The first record of each partition is in a sealed segment, and responses may keep 18 of those open.
#[test]
fn a_fetch_keeps_only_some_files_open() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("ulimit -n 400", data.path(), &[]).unwrap();
    let topic = json!({"partitions": 30, "config": {"segment.bytes": "1048576"}});
    Caller::anonymous(node.address()).must("PUT", "/v1/topics/t", &topic).unwrap();
    let mut client = Client::connect(node.kafka_address()).unwrap();
    let batch = keyed(&[&"k".repeat(530_000)]);
    for _ in 0..2 {
        client.call(12, &producing((0..30).map(|index| (index, batch.clone())))).unwrap();
    }

    let mut unread = Vec::from_iter((0..30).map(|index| (index, 0)));
    while !unread.is_empty() {
        let mut served = fetched(&client.call(12, &fetching(&unread)).unwrap());
        served.retain(|(_, offsets)| *offsets == Ok(vec![0]));
        assert!((1..=18).contains(&served.len()), "{served:?}");
        unread.retain(|(index, _)| served.iter().all(|(other, _)| other != index));
    }
    http::await_metric(node.address(), r#"tidegate_limit_used{limit="response_files"}"#, 0).unwrap();
}

/// The fetch uses the quota of a quarter of an hour. A member would be expelled meanwhile, and read the batch again.
#[test]
fn a_used_quota_of_bytes_delays_no_heartbeat_or_commit() {
    let (node, mut admin) = start(&[], &json!({}));
    assert!((0..2).all(|_| produce(&mut admin, 0, large_batch()).is_ok()));
    let limited = node.admin.mint(&json!({"rate": {"bytes_out_per_second": 1_000}})).unwrap();
    let mut client = offsets::connect(&node, &limited);

    let mut all = fetching(&[(0, 0)]);
    all.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    let response = client.call(12, &all).unwrap();
    assert_eq!(fetched(&response), [(0, Ok(vec![0]))], "beyond the quota, a response has one batch");

    let heartbeat = HeartbeatRequest::default().with_group_id(named("g")).with_member_id(named("m"));
    assert_eq!(client.call(4, &heartbeat).unwrap().error_code, 25);
    let committed = client.call(9, &offsets::committing(vec![offsets::offset(0, 1)])).unwrap();
    assert_eq!(committed.topics[0].partitions[0].error_code, 0);
}

/// The first batch uses the quota of a quarter of an hour.
#[test]
fn a_waiting_produce_goes_on_when_its_quota_is_removed() {
    let (node, _) = start(&[], &json!({}));
    let user = node.admin.user("ann", &["allow write topic t"]).unwrap();
    let quota = json!({"principal": "User:ann", "rate": {"bytes_in_per_second": 1_000}});
    node.admin.must("PUT", "/v1/security/quotas", &quota).unwrap();

    let mut client = offsets::connect(&node, &user);
    for batch in [large_batch(), keyed(&["a"])] {
        client.send(12, &producing([(0, batch)])).unwrap();
    }
    assert_eq!(produced(&client.receive::<ProduceRequest>(12).unwrap()), [Ok(0)]);

    node.admin.must("PUT", "/v1/security/quotas", &json!({"principal": "User:ann", "rate": {}})).unwrap();
    assert_eq!(produced(&client.receive::<ProduceRequest>(12).unwrap()), [Ok(1)]);
}

#[test]
fn errors_of_partitions_are_counted() {
    let (_data, node, mut client) = open_node(&[]);
    assert_eq!((produce(&mut client, 3, keyed(&["a"])), fetch(&mut client, 9)), (Err(3), Err(1)));

    for labels in [r#"api="Produce",error="UnknownTopicOrPartition""#, r#"api="Fetch",error="OffsetOutOfRange""#] {
        let series = format!("tidegate_kafka_partition_errors_total{{{labels}}}");
        assert_eq!(http::metric(node.address(), &series).unwrap(), 1.0, "{labels}");
    }
}

fn limit_metric(node: &Process, metric: &str, limit: &str) -> f64 {
    http::metric(node.address(), &format!(r#"tidegate_limit_{metric}{{limit="{limit}"}}"#)).unwrap()
}

/// Each stalled frame has announced most of the reserve. One of them is a produce, which continues later.
#[test]
fn frames_that_stall_keep_only_the_bytes_that_have_arrived() {
    let (_data, node, mut client) =
        open_node(&["--set", "limit.in.flight.bytes=8000000", "--set", "limit.body.bytes=1200000"]);
    let stall = |length: u32, sent: usize| {
        let mut client = Client::connect(node.kafka_address()).unwrap();
        client.stream.write_all(&[&length.to_be_bytes()[..], &vec![0; sent]].concat()).unwrap();
        client
    };
    let _filler = stall(3_900_001, 3_900_000);
    wait::until("the frames are full", || limit_metric(&node, "used", "kafka_frame_bytes") >= 3_900_000.0);

    let mut encoder = Client::over(Cursor::new(Vec::new()));
    encoder.send(12, &producing((0..3).map(|index| (index, large_batch())))).unwrap();
    let (beginning, rest) = encoder.stream.get_ref().split_at(200_000);
    let mut slow = Client::connect(node.kafka_address()).unwrap();
    slow.stream.write_all(beginning).unwrap();
    let stalled = [(); 30].map(|()| stall(2_200_000, 20_000));
    wait::until("the reservations end", || {
        (400_000.0..=800_000.0).contains(&limit_metric(&node, "used", "kafka_reserve_bytes"))
    });
    assert_eq!(produce(&mut client, 0, medium_batch()), Ok(0));

    drop(stalled);
    slow.stream.write_all(rest).unwrap();
    slow.sent += 1;
    assert_eq!(produced(&slow.receive::<ProduceRequest>(12).unwrap()), [Ok(1), Ok(0), Ok(0)]);
}

/// The joins wait for a member that has not joined again, and together they exceed the memory for frames.
#[test]
fn joins_that_wait_for_their_group_leave_the_memory_to_others() {
    let (_data, node, mut client) =
        open_node(&[&SMALL_LIMIT[..], &["--set", "group.initial.rebalance.delay.ms=0"]].concat());
    let protocol = JoinGroupRequestProtocol::default().with_name("p".into()).with_metadata(vec![0; 390_000].into());
    let join = JoinGroupRequest::default()
        .with_group_id(named("g"))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type("other".into())
        .with_protocols(vec![protocol]);
    assert_eq!(client.call(3, &join).unwrap().error_code, 0);

    let _joining = [(); 4].map(|()| {
        let mut member = Client::connect(node.kafka_address()).unwrap();
        member.send(3, &join).unwrap();
        member
    });
    assert_eq!(produce(&mut client, 0, medium_batch()), Ok(0));
    wait::until("all joins count", || limit_metric(&node, "used", "kafka_join_bytes") > 4.0 * 390_000.0);
}

/// Only one of the long polls fits in the memory for decoded requests.
#[test]
fn a_heartbeat_does_not_queue_behind_large_requests() {
    let (_data, node, mut client) = open_node(&SMALL_LIMIT);
    let forgotten = ForgottenTopic::default().with_topic(named("u")).with_partitions(Vec::from_iter(0..1_500));
    let poll =
        fetching(&[(0, 0)]).with_min_bytes(1).with_max_wait_ms(55_000).with_forgotten_topics_data(vec![forgotten]);
    let _polling = [(); 4].map(|()| {
        let mut consumer = Client::connect(node.kafka_address()).unwrap();
        consumer.send(12, &poll).unwrap();
        consumer
    });
    wait::until("the polls queue", || limit_metric(&node, "waiters", "kafka_request_bytes") == 3.0);

    let heartbeat = HeartbeatRequest::default().with_group_id(named("g")).with_member_id(named("m"));
    client.call(4, &heartbeat).unwrap();
}

/// The response has only active segments, which do not count. After the deletion, nothing else keeps them open.
#[test]
fn a_slow_reader_cannot_keep_the_files_that_their_logs_have_closed() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("ulimit -n 400", data.path(), &[]).unwrap();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 80})).unwrap();
    let mut client = Client::connect(node.kafka_address()).unwrap();
    let batch = keyed(&[&"k".repeat(200_000)]);
    client.call(12, &producing((0..80).map(|index| (index, batch.clone())))).unwrap();

    client.send(12, &fetching(&Vec::from_iter((0..80).map(|index| (index, 0))))).unwrap();
    client.stream.read_exact(&mut [0; 4]).unwrap();
    caller.must("DELETE", "/v1/topics/t", &json!(null)).unwrap();
    assert!(node.prints("keeps too many files open"), "{}", node.output());
}

/// The first batch uses the quota of a quarter of an hour.
#[test]
#[ignore = "make test-long"]
fn a_large_produce_does_not_keep_its_memory_until_the_quota_allows_it() {
    let (node, _) = start(&[], &json!({}));
    let limited = node.admin.mint(&json!({"rate": {"bytes_in_per_second": 1_000}})).unwrap();
    let mut client = offsets::connect(&node, &limited);
    assert_eq!(produce(&mut client, 0, large_batch()), Ok(0));

    client.send(12, &producing([(0, large_batch())])).unwrap();
    client.stream.set_read_timeout(Some(3 * wait::TIMEOUT)).unwrap();
    assert!(client.is_closed());
}

#[test]
fn the_limits_of_listeners_have_metrics() {
    let (_data, node, _client) = open_node(&[]);
    wait::until("both connections count", || limit_metric(&node, "used", "connections") >= 2.0);
}

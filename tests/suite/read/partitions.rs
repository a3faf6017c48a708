//! Reading several partitions with one request.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_tests::http::Request;
use tidegate_tests::process::Process;

use crate::groups::Member;

/// Sends a request with a JSON body, and returns the status and the body of the response.
fn send(node: &Process, method: &str, target: &str, body: &Value) -> (u16, Value) {
    let response = Request::new(method, target).header("content-type", "application/json").body(body.to_string());
    let response = response.send(node.address()).unwrap();
    (response.status, response.json())
}

fn fetch(node: &Process, body: &Value) -> Value {
    let (status, answer) = send(node, "POST", "/v1/fetch", body);
    assert_eq!(status, 200, "{answer}");
    answer
}

/// A topic whose partitions hold these numbers of records.
fn make(node: &Process, topic: &str, partitions: &[usize]) {
    assert_eq!(send(node, "PUT", &format!("/v1/topics/{topic}"), &json!({"partitions": partitions.len()})).0, 201);
    for (partition, count) in partitions.iter().enumerate().filter(|(_, count)| **count > 0) {
        produce(node, topic, partition, *count);
    }
}

fn produce(node: &Process, topic: &str, partition: usize, count: usize) {
    let target = format!("/v1/topics/{topic}/partitions/{partition}/records");
    let (status, answer) = send(node, "POST", &target, &json!({"records": vec![json!({"value": 1}); count]}));
    assert_eq!(status, 200, "{answer}");
}

/// The topic, partition and offset of each record.
fn places(response: &Value) -> Vec<(String, u64, u64)> {
    let place = |record: &Value| {
        (
            record["topic"].as_str().unwrap().to_owned(),
            record["partition"].as_u64().unwrap(),
            record["offset"].as_u64().unwrap(),
        )
    };
    response["records"].as_array().unwrap().iter().map(place).collect()
}

/// A reader that sends the `partitions` of each response again gets each record once and in order. A partition with
/// many records does not keep the others waiting.
#[test]
fn all_partitions_are_read_in_turn() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, "big", &[3_000, 0, 5]);
    make(&node, "small", &[2]);
    let start = |topic: &str, partition: u32| json!({"topic": topic, "partition": partition});
    let mut partitions = json!([start("big", 0), start("big", 1), start("big", 2), start("small", 0)]);
    let mut next = BTreeMap::new();
    let mut pages = 0;
    let mut first_small = None;
    loop {
        let response = fetch(&node, &json!({"partitions": partitions, "max_records": 50}));
        for (topic, partition, offset) in places(&response) {
            if topic == "small" {
                first_small.get_or_insert(pages);
            }
            let expected: &mut u64 = next.entry((topic, partition)).or_default();
            assert_eq!(offset, *expected);
            *expected += 1;
        }
        partitions = response["partitions"].clone();
        pages += 1;
        if response["caught_up"] == true {
            break;
        }
    }
    assert_eq!(next.into_values().collect::<Vec<_>>(), [3_000, 5, 2]);
    assert!(first_small.is_some_and(|page| page < 20), "{first_small:?} of {pages}");
    let topics: Vec<_> =
        partitions.as_array().unwrap().iter().map(|at| (&at["topic"], &at["partition"], &at["next_offset"])).collect();
    let at = |topic, partition, offset| (json!(topic), json!(partition), json!(offset));
    let expected = [at("big", 0, 3_000), at("big", 1, 0), at("big", 2, 5), at("small", 0, 2)];
    assert_eq!(
        topics,
        expected.iter().map(|(topic, partition, offset)| (topic, partition, offset)).collect::<Vec<_>>()
    );
}

/// A member of a group reads all its partitions in turn, too.
#[test]
fn members_read_their_partitions_in_turn() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, "t", &[3_000, 1]);
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["t"], "offset_reset": "earliest"}));
    let is_small = |response: &Value| places(response).iter().any(|(_, partition, _)| *partition == 1);
    assert!((0..5).any(|_| is_small(&member.poll(0))), "partition 0 has enough for six polls");
}

/// A waiting request returns when one of the partitions gets a record.
#[test]
fn a_record_in_any_partition_ends_the_wait() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, "t", &[4, 4, 4]);
    let start = |partition: u32| json!({"topic": "t", "partition": partition, "at": "latest"});
    let mut partitions = fetch(&node, &json!({"partitions": [start(0), start(1), start(2)]}))["partitions"].clone();
    for partition in [2, 0, 1] {
        let response = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| fetch(&node, &json!({"partitions": partitions, "max_wait_ms": 50_000})));
            produce(&node, "t", partition, 1);
            waiting.join().unwrap()
        });
        assert_eq!(places(&response), [("t".to_owned(), partition as u64, 4)]);
        partitions = response["partitions"].clone();
    }
}

/// Errors name the partition, or the field that is wrong.
#[test]
fn errors_name_the_partition() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    make(&node, "t", &[2, 2]);
    let ok = json!({"topic": "t", "partition": 0});
    let with = |other: Value| json!({"partitions": [ok, other]});
    for (body, status, code, place) in [
        (with(json!({"topic": "t", "partition": 1, "next_offset": 9})), 416, "offset-out-of-range", json!(1)),
        (with(json!({"topic": "t", "partition": 2})), 404, "partition-not-found", json!(2)),
        (with(json!({"topic": "u", "partition": 0})), 404, "topic-not-found", json!(0)),
        (with(ok.clone()), 422, "validation-failed", json!("/partitions/1")),
        (
            with(json!({"topic": "t", "partition": 1, "next_offset": 0, "at": "latest"})),
            422,
            "validation-failed",
            json!("/partitions/1"),
        ),
        (with(json!({"topic": "?", "partition": 1})), 422, "validation-failed", json!("/partitions/1/topic")),
        (json!({"partitions": []}), 422, "validation-failed", json!("/partitions")),
        (json!({"partitions": [ok], "offset_reset": "none"}), 422, "validation-failed", json!("/offset_reset")),
        (json!({"partitions": [ok], "max_wait_ms": 55_001}), 422, "validation-failed", json!("/max_wait_ms")),
    ] {
        let (answered, response) = send(&node, "POST", "/v1/fetch", &body);
        let named = if status == 422 { &response["errors"][0]["pointer"] } else { &response["partition"] };
        assert_eq!((answered, &response["code"], named), (status, &json!(code), &place), "{body}: {response}");
    }
    let behind = json!({"topic": "t", "partition": 1, "next_offset": 9});
    let response = fetch(&node, &json!({"partitions": [behind], "offset_reset": "earliest"}));
    assert_eq!(places(&response), [("t".to_owned(), 1, 0), ("t".to_owned(), 1, 1)]);
}

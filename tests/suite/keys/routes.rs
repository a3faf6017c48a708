//! The routes for keys and their errors, on one node and through each node of a cluster.

use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;

use super::live::{check_long_poll, check_subscriptions};
use super::*;
use crate::cluster::place;

const PARTITIONS: u32 = 3;

/// Uses each route with keys that start with `prefix`.
fn check_routes(caller: &Caller, prefix: &str) {
    let key = |name: &str, partition| key_in(&format!("{prefix}{name}"), partition, PARTITIONS);
    check_latest_value(caller, &key("value", 1), &key("other", 1));
    check_records(caller, &key("records", 2), &key("other", 2));
    check_delete(caller, &key("delete", 0));
    check_list(caller, &format!("{prefix}list"));
    check_long_poll(caller, &key("poll", 0), &key("other", 0));
    check_subscriptions(caller, &key("live", 2), &key("other", 2));
}

/// The key must belong in partition 1.
fn check_latest_value(caller: &Caller, key: &str, other: &str) {
    let target = format!("/keys/{key}");
    assert_problem(&get(caller, &target), 404, "key-not-found");
    put(caller, key, 1);
    let end = put(caller, key, 2);
    put(caller, other, 0);

    let latest = get(caller, &target);
    assert_eq!((latest.text().as_str(), latest.header("content-type")), ("2", Some("application/json")));
    let numbers = ["key-end", "record-offset", "record-partition"].map(|name| latest.header(name)?.parse::<u64>().ok());
    assert_eq!(numbers, [end, end - 1, 1].map(Some));

    let cached = Request::get(&format!("{TOPIC}{target}")).header("if-none-match", latest.header("etag").unwrap());
    assert_eq!(caller.send(cached.clone()).unwrap().status, 304);
    put(caller, key, 3);
    assert_eq!(caller.send(cached).unwrap().text(), "3");
}

/// The key must belong in partition 2.
fn check_records(caller: &Caller, key: &str, other: &str) {
    let page = |query: &str| get(caller, &format!("/keys/{key}/records?{query}"));
    assert_fields(&page("").json(), &json!({"records": [], "partition": 2, "key_end": 0, "caught_up": true}));

    // One batch has the records of both keys.
    let mixed = (1..=4).flat_map(|value| [json!({"key": key, "value": value}), json!({"key": other, "value": 0})]);
    let second = end_of(&produce(caller, &Value::from_iter(mixed))) + 1;
    let end = put(caller, key, 5);
    put(caller, other, 0);
    for (query, expected) in [
        ("", json!([1, 2, 3, 4, 5])),
        ("timestamp=0", json!([1, 2, 3, 4, 5])),
        (format!("offset={second}").as_str(), json!([2, 3, 4, 5])),
        ("tail=2", json!([4, 5])),
        ("tail=9", json!([1, 2, 3, 4, 5])),
        ("at=latest", json!([])),
        ("max_bytes=1", json!([1])),
        ("offset=1000000&offset_reset=earliest&max_records=2", json!([1, 2])),
    ] {
        let page = page(query);
        assert_eq!((values_of(&page), &page.json()["key_end"]), (expected, &json!(end)), "{query}");
    }
    assert_eq!(page("tail=1&encoding=text").json()["records"][0]["text"], "5");
    assert_problem(&page("offset=1000000"), 416, "offset-out-of-range");

    let mut next_offset = json!(0);
    for (expected, is_last) in [(json!([1, 2, 3]), false), (json!([4, 5]), true)] {
        let page = page(&format!("offset={next_offset}&max_records=3"));
        assert_eq!((values_of(&page), &page.json()["caught_up"]), (expected, &json!(is_last)));
        assert_eq!((page.header("etag"), page.header("cache-control")), (None, Some("no-store")));
        next_offset = page.json()["next_offset"].take();
    }
}

fn check_delete(caller: &Caller, key: &str) {
    let end = put(caller, key, 1);
    let delete = |expected: u64| {
        let request = Request::new("DELETE", &format!("{TOPIC}/keys/{key}?expected_key_end={expected}"));
        caller.send(request.header("idempotency-key", format!("{key}-{expected}"))).unwrap()
    };
    assert_fields(&delete(0).json(), &json!({"status": 409, "code": "key-changed", "key_end": end}));

    let deleted_end = end_of(&delete(end));
    let retry = delete(end);
    assert_eq!((end_of(&retry), retry.header("idempotency-replayed")), (deleted_end, Some("true")));
    assert_problem(&get(caller, &format!("/keys/{key}")), 404, "key-not-found");

    // With `lookup`, a tombstone is a record like any other.
    let page = get(caller, &format!("/keys/{key}/records"));
    assert_eq!((values_of(&page), page.header("key-end")), (json!([1, null]), Some("0")));
}

fn check_list(caller: &Caller, prefix: &str) {
    let mut keys = Vec::from_iter((0..8).map(|number| format!("{prefix}{number}")));
    let ends = Vec::from_iter(keys.iter().map(|key| put(caller, key, 0)));
    end_of(&call(caller, "DELETE", &format!("/keys/{}", keys.remove(3))));

    let first = format!("/keys?prefix={prefix}&limit=3");
    let pages = Vec::from_iter(std::iter::successors(Some(get(caller, &first)), |page| {
        Some(get(caller, &format!("{first}&page_token={}", page.json()["next_page_token"].as_str()?)))
    }));
    assert_eq!(Vec::from_iter(pages.iter().flat_map(keys_of)), keys);
    assert!(pages.iter().all(|page| keys_of(page).len() <= 3));

    let partition = Key::new(keys[0].as_bytes()).unwrap().partition(PARTITIONS).get();
    let items = get(caller, &format!("/keys?prefix={}", keys[0])).json()["items"].take();
    assert_eq!(items, json!([{"key": keys[0], "partition": partition, "key_end": ends[0]}]));
}

#[test]
fn one_node_serves_keys() {
    let node = Node::start(PARTITIONS, &lookup());
    check_routes(&node.caller, "k");
}

/// Node 1 leads two partitions, node 2 leads the third, and node 3 has no replica.
#[test]
fn each_node_of_a_cluster_serves_keys() {
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.set_all("auto.leader.rebalance.enable", "false").start_all().unwrap();
    place(&nodes, "t", &[&[1, 2], &[1, 2], &[2, 1]], &lookup());
    nodes.same_metadata().unwrap();

    for node in 1..=3 {
        let caller = Caller::anonymous(nodes.at.client(node));
        once_built(&caller, "/keys");
        check_routes(&caller, &format!("node{node}"));

        let direct = Request::get(&format!("{TOPIC}/keys/{}/records", key_in("k", 2, PARTITIONS)));
        let response = caller.send(direct.header("route", "direct")).unwrap();
        assert_eq!(response.status, if node == 2 { 200 } else { 421 }, "{}", response.text());
    }
}

/// A key can have any bytes, and both encodings name the same key. No key becomes a metric's label.
#[test]
fn keys_can_have_any_bytes() {
    let node = Node::start(PARTITIONS, &lookup());
    let caller = &node.caller;
    let longest = "%2F".repeat(1_024);
    for (field, key, paths) in [
        ("key", "a/records", ["a%2Frecords", "YS9yZWNvcmRz"]),
        ("key", "%2F +?", ["%252F%20+%3F", "JTJGICs_"]),
        ("key", "..", ["%2E%2E", "Li4"]),
        ("key_base64", "/wA=", ["%FF%00", "_wA"]),
        ("key", "/".repeat(1_024).as_str(), [longest.as_str(), format!("{}Lw", "Ly8v".repeat(341)).as_str()]),
    ] {
        let end = end_of(&produce(caller, &json!([{field: key, "text": key}])));
        let [percent, base64url] = paths;
        assert_eq!(get(caller, &format!("/keys/{percent}")).text(), key);
        assert_eq!(get(caller, &format!("/keys/{base64url}/records?key_encoding=base64url")).json()["key_end"], end);
        assert_eq!(
            get(caller, &format!("/keys?key_encoding=base64url&prefix={base64url}")).json()["items"][0][field],
            key
        );

        end_of(&call(caller, "DELETE", &format!("/keys/{base64url}?key_encoding=base64url")));
        assert_problem(&get(caller, &format!("/keys/{percent}")), 404, "key-not-found");
    }
    let metrics = caller.call("GET", "/metrics", &NULL).unwrap().text();
    assert!(metrics.contains(r#"api="fetchKeyValue""#) && !metrics.contains("%2Frecords"));
}

#[test]
fn invalid_requests_are_refused() {
    let node = Node::start(PARTITIONS, &lookup());
    let caller = &node.caller;
    let long = "k".repeat(1_025);
    for (method, rest, status, code) in [
        ("GET", format!("/keys/{long}").as_str(), 422, "validation-failed"),
        ("GET", format!("/keys?prefix={long}").as_str(), 422, "validation-failed"),
        ("GET", "/keys/a+b?key_encoding=base64url", 422, "validation-failed"),
        ("GET", "/keys/a?key_encoding=hex", 400, "malformed-parameter"),
        ("GET", "/keys/a/b", 404, "route-not-found"),
        ("GET", "/keys/a/records?tail=10001", 422, "validation-failed"),
        ("GET", "/keys/a/records?tail=1&offset=0", 422, "validation-failed"),
        ("GET", "/keys/a/records?cursor=x", 400, "invalid-cursor"),
        ("GET", "/keys/a/records?isolation=read_uncommitted", 400, "unknown-parameter"),
        ("GET", "/keys?limit=1001", 422, "validation-failed"),
        ("GET", "/keys?page_token=!", 400, "malformed-parameter"),
        ("DELETE", "/keys/a?expected_key_end=9007199254740992", 422, "validation-failed"),
        ("DELETE", "/keys/a?timeout_ms=0", 422, "validation-failed"),
    ] {
        assert_problem(&call(caller, method, rest), status, code);
    }

    for (record, rule) in [
        (json!({"value": 1}), "key-required"),
        (json!({"key": "", "value": 1}), "key-required"),
        (json!({"key": long, "value": 1}), "key-too-long"),
        (json!({"key": key_in("k", 0, PARTITIONS), "partition": 1, "value": 1}), "key-misplaced"),
    ] {
        let refused = produce(caller, &json!([{"key": "valid", "value": 1}, record]));
        assert_problem(&refused, 422, "record-rejected");
        assert_fields(&refused.json()["errors"][0], &json!({"index": 1, "code": rule}));
    }
    assert_eq!(keys_of(&get(caller, "/keys")), [""; 0]);
    assert_problem(&caller.call("PATCH", TOPIC, &json!({"partitions": 4})).unwrap(), 422, "validation-failed");

    caller.must("PUT", "/v1/topics/plain", &json!({"partitions": 1})).unwrap();
    for (topic, status, code) in [("plain", 409, "no-key-index"), ("missing", 404, "topic-not-found")] {
        let send = |method: &str, rest: &str, body: &Value| {
            assert_problem(&caller.call(method, &format!("/v1/topics/{topic}{rest}"), body).unwrap(), status, code);
        };
        ["/keys", "/keys/a", "/keys/a/records"].into_iter().for_each(|rest| send("GET", rest, &NULL));
        send("DELETE", "/keys/a", &NULL);
        send("POST", "/records", &json!({"records": [{"key": "a", "value": 1, "expected_key_end": 0}]}));
    }
}

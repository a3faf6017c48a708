//! Queues that send their records to an endpoint.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tidegate_tests::endpoint::{Endpoint, Pushed, Reply};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::process::Process;
use tidegate_tests::{http, oracle, wait};

use super::{NULL, Queue, fill, header, produce, start, values};

const DONE: Reply = Some((204, &[]));

/// Lets a library of Standard Webhooks verify pushes: a single record, a batch, a raw text, a test, and one with two
/// signatures. Each must fail with another body.
fn verify_with(command: &mut Command, script: &str) {
    let node = start();
    produce(&node.admin, &json!([{"key": "k", "text": "één"}, {"value": {"n": 1}}]));
    let mut cases = Vec::new();
    for (name, push, count) in
        [("one", json!({}), 4), ("batch", json!({"max_records": 9}), 3), ("raw", json!({"format": "raw"}), 4)]
    {
        let endpoint = Endpoint::start(|_| DONE).unwrap();
        let queue = Queue::named(&node.admin, name);
        let push = crate::live::merged(push, &json!({"url": endpoint.url()}));
        let old = queue.must("PUT", "", &json!({"topics": ["t"], "push": push}))["signing_secret"].take();
        queue.until(&json!({"totals/acknowledged": 2}));
        assert_eq!(queue.must("POST", "/push/test", &NULL)["status"], 204);
        assert!(!queue.call("GET", "", &NULL).text().contains("whsec_"));

        let new = queue.must("POST", "/push/secret", &NULL)["signing_secret"].take();
        queue.must("POST", "/push/test", &NULL);
        let requests = endpoint.until_requests(count);
        cases.extend(requests.iter().map(|pushed| json!({"secret": old, "request": pushed})));
        cases.push(json!({"secret": new, "request": requests.last()}));
    }

    let script = oracle::root().join("tests/clients").join(script);
    let mut child = command.arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(json!(cases).to_string().as_bytes()).unwrap();
    assert_eq!(String::from_utf8_lossy(&child.wait_with_output().unwrap().stdout), "14 pushes are verified\n");
}

#[test]
fn pushes_verify_in_python() {
    verify_with(&mut Command::new(oracle::program("python").unwrap()), "webhooks.py");
}

#[test]
fn pushes_verify_in_javascript() {
    let Some(folder) = oracle::node_folder().unwrap() else { return };
    verify_with(Command::new(folder.join("bin/node")).env("NODE_PATH", folder.join("node_modules")), "webhooks.js");
}

/// A batch that fails is taken apart, so only the bad records become dead letters. Each attempt has the same id.
#[test]
fn a_bad_record_takes_no_other_with_it() {
    let node = start();
    let has = |pushed: &Pushed, value: u64| pushed.records().iter().any(|record| record["value"] == value);
    let endpoint = Endpoint::start(move |pushed| match () {
        () if has(pushed, 1) => Some((500, &[])),
        () if has(pushed, 2) => Some((422, &[("tidegate-retry", "never")])),
        () => DONE,
    })
    .unwrap();
    fill(&node.admin, 5);
    let push = json!({"url": endpoint.url(), "max_records": 10});
    let queue =
        Queue::create(&node.admin, "q", &json!({"push": push, "max_deliveries": 3, "backoff": {"first_ms": 0}}));
    queue.until(&json!({"totals/acknowledged": 3, "dead": 2}));

    let mut letters = queue.records("GET", "/records?state=dead", &NULL);
    letters.sort_by_key(|letter| letter["offset"].as_u64());
    assert_eq!(values(&letters), json!([1, 2]));
    assert_eq!(header(&letters[0], "__dlq.errors.message"), "the endpoint returned 500");

    let alone = endpoint.requests().into_iter().filter(|pushed| values(&pushed.records()) == json!([1]));
    assert_eq!(
        Value::from_iter(alone.map(|it| it.headers["webhook-id"].clone())),
        json!([letters[0]["id"], letters[0]["id"]])
    );
}

/// The records that have opened the breaker do not keep it open.
#[test]
fn a_probe_is_a_record_that_was_not_tried() {
    let node = start();
    let endpoint = Endpoint::start(|pushed| if pushed.records()[0]["value"] == 5 { DONE } else { Some((502, &[])) });
    let endpoint = endpoint.unwrap();
    fill(&node.admin, 6);
    Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    assert_eq!(values(&endpoint.until_requests(6)[5].records()), json!([5]));
}

/// Pushes may have 18 connections, of which one queue gets 12. The endpoint takes 40 records, and then hangs.
#[test]
fn an_endpoint_that_hangs_slows_only_its_own_queue() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("ulimit -n 400", data.path(), &[]).unwrap();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    let hanging = Endpoint::start(|pushed| DONE.filter(|_| pushed.records()[0]["value"].is_number())).unwrap();
    let push = json!({"url": hanging.url(), "concurrency": 64, "timeout_ms": 600_000});
    let queue = Queue::create(&caller, "hanging", &json!({"push": push}));
    fill(&caller, 40);
    queue.until(&json!({"totals/acknowledged": 40}));

    produce(&caller, &json!(vec![json!({"value": "x".repeat(10_000)}); 30]));
    hanging.until_requests(52);
    let working = Endpoint::start(|_| DONE).unwrap();
    Queue::create(&caller, "working", &json!({"push": {"url": working.url()}}))
        .until(&json!({"totals/acknowledged": 70}));
    assert_eq!(hanging.requests().len(), 52);
    http::await_metric(node.address(), "tidegate_in_flight_bytes", 0).unwrap();
}

/// Pushes may have 18 connections. The records go on arriving, so no queue's connection stays idle.
#[test]
fn more_queues_than_connections_take_turns() {
    const QUEUES: usize = 24;
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("ulimit -n 400", data.path(), &[]).unwrap();
    let caller = Caller::anonymous(node.address());
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    let endpoints = [(); QUEUES].map(|()| Endpoint::start(|_| DONE).unwrap());
    for (number, endpoint) in endpoints.iter().enumerate() {
        let settings = json!({"max_deliveries": 1, "dead_letter_topic": "", "push": {"url": endpoint.url()}});
        Queue::create(&caller, &format!("q{number}"), &settings);
    }

    let mut records = 0;
    wait::until("each endpoint gets records", || {
        fill(&caller, 1);
        records += 1;
        endpoints.iter().all(|endpoint| endpoint.requests().len() >= 3)
    });
    endpoints.iter().for_each(|endpoint| assert_eq!(endpoint.until_requests(records).len(), records));
}

#[test]
fn a_long_pause_is_a_stall() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((429, &[("retry-after", "3600")]))).unwrap();
    fill(&node.admin, 1);
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    queue.until(&json!({"stalls/0/cause": "push", "delayed": 1}));
}

#[test]
fn status_410_pauses_the_queue() {
    let node = start();
    let endpoint = Endpoint::start(|_| Some((410, &[]))).unwrap();
    let queue = Queue::create(&node.admin, "q", &json!({"push": {"url": endpoint.url()}}));
    fill(&node.admin, 1);
    tidegate_tests::wait::until("it is paused", || queue.must("GET", "", &NULL)["paused"] == true);

    queue.must("DELETE", "/push", &NULL);
    queue.must("PATCH", "", &json!({"paused": false}));
    assert_eq!(queue.next()["delivery"], 1);
}

/// Private addresses, the node's own listeners and odd URLs are refused when they are set.
#[test]
fn denied_urls_are_refused() {
    let node = start();
    let own = format!("http://{}/v1/topics/t/raw", node.admin.address);
    for (url, words) in [
        ("http://127.0.0.2:9/", "push.allowed.networks"),
        ("https://10.0.0.1/", "push.allowed.networks"),
        ("https://[::1]/", "push.allowed.networks"),
        ("https://169.254.0.1/", "link-local"),
        ("http://192.0.3.1/", "https"),
        (&own, "listener"),
        ("ftp://127.0.0.1/", "http"),
        ("http://a:b@127.0.0.1:9/", "refused"),
    ] {
        let response = Queue::named(&node.admin, "q").call("PUT", "", &json!({"topics": ["t"], "push": {"url": url}}));
        assert!(response.status == 422 && response.text().contains(words), "{url}: {}", response.text());
    }
}

/// The address of a name or a literal is checked at each connection, and a redirect is not followed.
#[test]
fn a_denied_listener_sees_no_connection() {
    let node = start();
    let allow = |networks: &str| {
        node.admin
            .must("PATCH", "/v1/cluster/config", &json!({"config": {"push.allowed.networks": networks}}))
            .unwrap();
    };
    let endpoint = Endpoint::start(|_| Some((307, &[("location", "/elsewhere")]))).unwrap();
    allow("127.0.0.1/32,::1/128");
    let queues = [("literal", "127.0.0.1"), ("named", "localhost")].map(|(name, host)| {
        let push = json!({"url": endpoint.url().replace("127.0.0.1", host)});
        Queue::create(&node.admin, name, &json!({"push": push, "paused": true}))
    });

    allow("");
    fill(&node.admin, 1);
    for queue in &queues {
        queue.must("PATCH", "", &json!({"paused": false}));
        assert!(queue.call("POST", "/push/test", &NULL).text().contains("push.allowed.networks"));
        tidegate_tests::wait::until("the queue has met the rule", || {
            queue.must("GET", "", &NULL)["status"].to_string().contains("push.allowed.networks")
        });
        queue.must("PATCH", "", &json!({"paused": true}));
    }
    assert_eq!(endpoint.connections(), 0);

    allow("127.0.0.1/32,::1/128");
    assert_eq!(queues[1].must("POST", "/push/test", &NULL)["status"], 307);
}

/// The path of a URL can be a secret.
#[test]
fn the_audit_trail_has_only_the_origin() {
    let node = start();
    Queue::create(&node.admin, "q", &json!({"push": {"url": "http://127.0.0.1:9/hidden"}}));
    let trail = || node.admin.call("GET", "/v1/topics/__audit/partitions/0/records?offset=0", &NULL).unwrap().text();
    tidegate_tests::wait::until("the event is written", || trail().contains("127.0.0.1:9/"));
    assert!(!trail().contains("hidden"));
}

/// Clients know the listener by another port, as behind a mapping of ports.
#[test]
fn a_listener_is_denied_at_the_port_that_it_binds() {
    let advertised = "--set=advertised.listeners=KAFKA://127.0.0.1:9";
    let node = Guarded::start(&["--set=push.allowed.networks=127.0.0.1/32", advertised]).unwrap();
    node.admin.must("PUT", "/v1/topics/t", &json!({})).unwrap();
    let push = json!({"url": format!("http://{}", node.process.kafka_address())});
    let response = Queue::named(&node.admin, "q").call("PUT", "", &json!({"topics": ["t"], "push": push}));
    assert!(response.text().contains("a listener of the cluster"), "{}", response.text());
}

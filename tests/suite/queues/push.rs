//! Queues that send their records to an endpoint.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tidegate_tests::endpoint::{Endpoint, Reply};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::process::Process;
use tidegate_tests::{http, oracle, wait};

use super::{NULL, Queue, fill, produce, start};

pub(super) const DONE: Reply = Some((204, &[]));
const IMPORTED_SECRET: &str = "whsec_aW1wb3J0ZWQgZnJvbSBlbHNld2hlcmUh";

/// Lets a library of Standard Webhooks verify pushes: a single record, a batch, a raw text, a test, and one that is
/// signed with the first secret, two later ones and an imported one. Each must fail with another body.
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

        let [second, third] = [(); 2].map(|()| queue.must("POST", "/push/secret", &NULL)["signing_secret"].take());
        queue.must("PATCH", "", &json!({"signing_secret": IMPORTED_SECRET}));
        queue.must("POST", "/push/test", &NULL);
        let requests = endpoint.until_requests(count);
        cases.extend(requests.iter().map(|pushed| json!({"secret": old, "request": pushed})));
        cases.extend(
            [second, third, json!(IMPORTED_SECRET)].map(|it| json!({"secret": it, "request": requests.last()})),
        );
    }

    let script = oracle::root().join("tests/clients").join(script);
    let mut child = command.arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(json!(cases).to_string().as_bytes()).unwrap();
    assert_eq!(String::from_utf8_lossy(&child.wait_with_output().unwrap().stdout), "20 pushes are verified\n");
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

/// The path of a URL, the values of headers and an imported secret are not in the audit topic. No response has the
/// latter two.
#[test]
fn secrets_are_not_shown() {
    let node = start();
    let queue = Queue::named(&node.admin, "q");
    let put = |header: &str, secret: &str| {
        let push = json!({"url": "http://127.0.0.1:9/private", "headers": {"X-Key": header}});
        queue.call("PUT", "", &json!({"topics": ["t"], "push": push, "signing_secret": secret}))
    };
    let responses = [
        put("hidden-1", IMPORTED_SECRET),
        put("hidden-1", IMPORTED_SECRET),
        put("hidden-2", IMPORTED_SECRET),
        put("hidden-1", &format!("{IMPORTED_SECRET}AAAA")),
        put("hidden\n", IMPORTED_SECRET),
        put("hidden-1", "whsec_hidden"),
        queue.call("GET", "", &NULL),
        node.admin.call("GET", "/v1/queues", &NULL).unwrap(),
    ];
    assert_eq!(responses.each_ref().map(|response| response.status), [201, 200, 409, 409, 422, 422, 200, 200]);
    assert_eq!(responses[0].json()["push"]["header_names"], json!(["x-key"]));
    assert_eq!(responses[2].json()["differences"][0]["pointer"], "/push/headers");

    queue.must("PATCH", "", &json!({"push": {"url": "http://127.0.0.1:7/private"}}));
    let trail = || node.admin.call("GET", "/v1/topics/__audit/partitions/0/records?offset=0", &NULL).unwrap().text();
    wait::until("the events are written", || ["127.0.0.1:9/", "127.0.0.1:7/"].iter().all(|it| trail().contains(it)));
    assert!(!trail().contains("private"));

    for text in responses.map(|response| response.text()).into_iter().chain([trail()]) {
        assert!(!text.contains("hidden") && !text.contains(IMPORTED_SECRET), "{text}");
    }
}

/// A change that omits the headers keeps them, unless it changes the URL.
#[test]
fn headers_go_only_to_the_url_for_which_they_were_set() {
    let node = start();
    let [first, second] = [(); 2].map(|()| Endpoint::start(|_| DONE).unwrap());
    let push = json!({"url": first.url(), "headers": {"Authorization": "Bearer key"}});
    let queue = Queue::create(&node.admin, "q", &json!({"push": push}));
    fill(&node.admin, 1);
    queue.until(&json!({"totals/acknowledged": 1}));

    for endpoint in [&first, &second] {
        queue.must("PATCH", "", &json!({"push": {"url": endpoint.url(), "concurrency": 2}}));
        queue.must("POST", "/push/test", &NULL);
    }
    let requests = [first.requests(), second.requests()].concat();
    let sent = Value::from_iter(requests.iter().map(|request| request.headers.get("authorization").cloned()));
    assert_eq!(sent, json!(["Bearer key", "Bearer key", null]));
}

/// An attempt that cannot be written is kept until the topic exists again, and the queue reports a stall meanwhile.
#[test]
fn each_attempt_is_written_to_the_attempts_topic() {
    let node = start();
    let endpoint = Endpoint::start(|pushed| if pushed.records()[0]["value"] == 0 { Some((422, &[])) } else { DONE });
    let endpoint = endpoint.unwrap();
    let push = json!({"url": endpoint.url(), "concurrency": 1, "attempts_topic": "attempts"});
    let queue = Queue::create(&node.admin, "q", &json!({"push": push, "max_deliveries": 1}));
    let until_written = |expected: Value| {
        let mut attempts = Vec::new();
        wait::until("the attempts are written", || {
            let page = node.admin.must("GET", "/v1/topics/attempts/partitions/0/records?offset=0", &NULL).unwrap();
            attempts.clone_from(page["records"].as_array().unwrap());
            attempts.len() >= expected.as_array().unwrap().len()
        });
        let fields = |it: &Value| json!([it["value"]["records"], it["value"]["outcome"], it["value"]["status"]]);
        assert_eq!(Value::from_iter(attempts.iter().map(fields)), expected);
    };
    let id = |index: usize| endpoint.until_requests(index + 1)[index].records()[0]["id"].clone();

    fill(&node.admin, 2);
    until_written(json!([[[id(0)], "failed", 422], [[id(1)], "delivered", 204]]));

    node.admin.must("DELETE", "/v1/topics/attempts", &NULL).unwrap();
    produce(&node.admin, &json!([{"value": 2}]));
    let status = queue.until(&json!({"stalls/0/cause": "push"}));
    assert!(status["stalls"].to_string().contains("'attempts'"), "{status}");

    node.admin.must("PUT", "/v1/topics/attempts", &json!({"partitions": 1})).unwrap();
    until_written(json!([[[id(2)], "delivered", 204]]));
    queue.until(&json!({"stalls": []}));

    node.admin.must("PATCH", "/v1/topics/attempts", &json!({"partitions": 2})).unwrap();
    produce(&node.admin, &json!([{"value": 3}]));
    let count = |partition: u32| {
        let path = format!("/v1/topics/attempts/partitions/{partition}/records?offset=0");
        node.admin.must("GET", &path, &NULL).unwrap()["records"].as_array().unwrap().len()
    };
    wait::until("an attempt is written after a partition was added", || count(0) + count(1) == 2);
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

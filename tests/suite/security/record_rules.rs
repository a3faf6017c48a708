//! Tokens that fix the key and the headers of their records, and tokens with a filter.

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded};
use tidegate_tests::http::Request;
use tidegate_tests::kafka::Client;
use tidegate_tests::oracle::root;

use super::{NULL, node_with, shown, until};

const TOPIC: &str = "/v1/topics/t";

fn filter_of(name: &str) -> String {
    format!("headers.author == '{name}'")
}

fn scope_of(name: &str) -> Value {
    json!({
        "actions": ["read", "write"], "topics": [{"prefix": ""}], "groups": [{"prefix": ""}],
        "writes": {"key_prefix": name, "headers": {"author": name}}, "filter": filter_of(name),
    })
}

fn page_of(node: &Guarded, name: &str) -> Caller {
    node.admin.mint(&json!({"scope": scope_of(name)})).unwrap()
}

fn say(page: &Caller, name: &str) {
    let records = json!({"records": [{"key": name, "value": format!("secret of {name}")}]});
    page.must("POST", &format!("{TOPIC}/records"), &records).unwrap();
}

/// The topic `t` has a record without an author, and then one of ben and one of ann.
fn chat() -> (Guarded, Caller) {
    let node = node_with(&["t"], &[]);
    let ann = page_of(&node, "ann");
    say(&page_of(&node, "ben"), "ben");
    say(&ann, "ann");
    (node, ann)
}

#[track_caller]
fn assert_only_own(what: &str, text: &str) {
    assert!(text.contains("secret of ann") && text.matches("secret of").count() == 1, "{what}: {text}");
}

/// The operations that have this permission in the contract, and so need a case here.
fn operations_with(permission: &str) -> Vec<String> {
    let text = std::fs::read_to_string(root().join("openapi/openapi.json")).unwrap();
    let document: Value = serde_json::from_str(&text).unwrap();
    let all = document["paths"].as_object().unwrap().values().flat_map(|path| path.as_object().unwrap().values());
    let chosen =
        all.filter(|operation| operation["description"].as_str().is_some_and(|text| text.contains(permission)));
    chosen.map(|operation| operation["operationId"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn each_way_of_reading_has_only_own_records() {
    let (_node, ann) = chat();
    let partitions = json!({"partitions": [{"topic": "t", "partition": 0}]});
    let mut tried = vec!["fetchBatches"];
    for (operation, target, body) in [
        ("fetchRecords", "/partitions/0/records", NULL),
        ("fetchRecords", "/partitions/0/records?filter=true&contains=secret", NULL),
        ("fetchValue", "/partitions/0/records/2", NULL),
        ("fetchPartitions", "", partitions),
        ("followTopic", "/stream?at=earliest&follow=false", NULL),
        ("followTopic", "/stream?at=state&follow=false&format=ndjson", NULL),
        ("searchTopic", "/search", json!({"order": "newest"})),
        ("exportCsv", "/export.csv", NULL),
        ("exportNdjson", "/export.ndjson", NULL),
    ] {
        let target = if target.is_empty() { "/v1/fetch".to_owned() } else { format!("{TOPIC}{target}") };
        let response = ann.call(if body.is_null() { "GET" } else { "POST" }, &target, &body).unwrap();
        assert_only_own(&target, &response.text());
        tried.push(operation);
    }
    for (operation, target) in [("fetchKeyValue", "/ann"), ("fetchKeyRecords", "/ann/records"), ("listKeys", "")] {
        assert_eq!(ann.call("GET", &format!("{TOPIC}/keys{target}"), &NULL).unwrap().code(), "forbidden");
        tried.push(operation);
    }
    for (operation, target) in [("readStream", "/v1/stream/ann"), ("readTopicStream", "/v1/topics/t/streams/ann")] {
        assert_eq!(ann.call("GET", target, &NULL).unwrap().code(), "forbidden");
        tried.push(operation);
    }
    let readers = operations_with("Access: `read topic`");
    assert!(readers.len() > 7 && readers.iter().all(|it| tried.contains(&it.as_str())), "{readers:?}");

    let get = |rest: &str| ann.call("GET", &format!("{TOPIC}/partitions/0/{rest}"), &NULL).unwrap();
    assert_eq!(["records/1", "batches"].map(|rest| get(rest).code()), ["record-not-found", "forbidden"]);
    assert_eq!(get("records?max_records=1").header("etag"), None);
    // The number of errors would tell something of the other records.
    assert_eq!(get("records?filter=key=='ann'||value.missing").json()["filter_errors"], 0);

    let join = json!({"topics": ["t"], "offset_reset": "earliest"});
    let cursor = ann.must("PUT", "/v1/groups/g/members/m", &join).unwrap()["cursor"].take();
    let polled = ann.must("POST", "/v1/groups/g/members/m/poll", &json!({"cursor": cursor})).unwrap();
    assert_only_own("poll", &polled.to_string());
    let poll = Request::json("/v1/groups/g/members/m/poll", json!({"cursor": cursor}).to_string());
    let polled = ann.send(poll.header("accept", "application/vnd.tidegate.polled-batches")).unwrap();
    assert_only_own("poll of batches", &polled.text());

    let ticket = ann.must("POST", "/v1/security/tickets", &json!({"path": "/v1/topics/t/export.csv"})).unwrap();
    let target = format!("{TOPIC}/export.csv?ticket={}", ticket["ticket"].as_str().unwrap());
    assert_only_own("ticket", &Request::get(&target).send(ann.address).unwrap().text());
}

/// `tail` counts only the records that the token's filter allows.
#[test]
fn tail_skips_hidden_records() {
    let (node, ann) = chat();
    say(&page_of(&node, "ben"), "ben");
    for target in ["/partitions/0/records?tail=1", "/stream?tail=1&follow=false"] {
        assert_only_own(target, &ann.call("GET", &format!("{TOPIC}{target}"), &NULL).unwrap().text());
    }
}

/// All records match. The second one is too expensive for the token's filter.
#[test]
fn a_reader_learns_of_a_record_that_its_filter_cannot_check() {
    let node = node_with(&[], &[]);
    node.admin.must("PUT", TOPIC, &json!({"partitions": 1})).unwrap();
    let records = [1, 3_000, 1].map(|length| json!({"value": vec![1; length]}));
    node.admin.must("POST", &format!("{TOPIC}/records"), &json!({"records": records})).unwrap();
    let scope = json!({"actions": ["read"], "topics": [{"name": "t"}], "filter": "value.all(a, value.all(b, a == b))"});
    let page = node.admin.mint(&json!({"scope": scope})).unwrap();

    let fetch =
        |offset: u64| page.call("GET", &format!("{TOPIC}/partitions/0/records?offset={offset}"), &NULL).unwrap();
    assert_eq!(fetch(0).json()["next_offset"], 1);
    assert_eq!((fetch(1).code().as_str(), &fetch(1).json()["offset"]), ("filter-too-expensive", &json!(1)));
    assert_eq!(fetch(2).json()["records"][0]["offset"], 2);
}

#[test]
fn a_socket_keeps_its_filter() {
    let (node, ann) = chat();
    let mut socket = ann.socket().unwrap();
    for frame in [
        json!({"op": "subscribe", "sub": 1, "topic": "t", "from": {"at": "earliest"}}),
        json!({"op": "join", "sub": 2, "group": "g", "member_id": "m", "topics": ["t"], "offset_reset": "earliest"}),
    ] {
        socket.send(&frame).unwrap();
        assert_only_own("socket", &until(&mut socket, &["records"]).to_string());
    }

    // The subscriptions of a wider token would go on under a narrower one.
    let mut wide = node.admin.socket().unwrap();
    wide.send(&json!({"op": "auth", "id": 1, "token": ann.token})).unwrap();
    assert_eq!(until(&mut wide, &["ok", "error"])["problem"]["code"], "forbidden");
    socket.send(&json!({"op": "auth", "id": 1, "token": page_of(&node, "ann").token})).unwrap();
    until(&mut socket, &["ok"]);
}

#[test]
fn no_way_of_writing_forges_a_name() {
    let (node, ann) = chat();
    let with_header = json!({"key": "ann", "value": 1, "headers": [{"name": "Author", "value": "ben"}]});
    let with_key = json!({"key": "ben", "value": 1});
    let post = |target: &str, body: &Value| Request::json(&target.replace('~', TOPIC), body.to_string());
    let typed = |target: &str, kind: &str, body: String| {
        Request::new("POST", &target.replace('~', TOPIC)).header("content-type", kind).body(body)
    };

    let batch = node.admin.call("GET", &format!("{TOPIC}/partitions/0/batches"), &NULL).unwrap().body;
    let batches = Request::new("POST", &format!("{TOPIC}/partitions/0/batches"));
    let numbered = post("~/partitions/0/records", &json!({"records": [{"key": "ann", "value": 1}]}));
    let mut requests = vec![
        batches.header("content-type", "application/vnd.tidegate.batches").body(batch),
        numbered.header("producer-id", "p").header("producer-epoch", "0").header("producer-seq", "0"),
        post("~/raw", &json!(1)).header("record-key", "ben"),
        post("~/raw?keep_headers=author", &json!(1)).header("record-key", "ann").header("author", "ben"),
        typed("~/values?key=/name", "application/x-ndjson", json!({"name": "ben"}).to_string()),
        typed("/topics/t", "application/vnd.kafka.json.v2+json", json!({"records": [with_key]}).to_string()),
    ];
    for record in [&with_header, &with_key, &json!({"value": 1})] {
        requests.extend([
            post("~/records", &json!({"records": [record]})),
            post("~/partitions/0/records", &json!({"records": [record]})),
            typed("~/records/stream", "application/x-ndjson", record.to_string()),
            post("/v1/transactions/execute", &json!({"produce": [{"topic": "t", "records": [record]}]})),
        ]);
    }
    for request in requests {
        let response = ann.send(request).unwrap();
        assert_eq!(response.status, 403, "{}", response.text());
    }

    let mut socket = ann.socket().unwrap();
    socket.send(&json!({"op": "produce", "id": 1, "topic": "t", "records": [with_header]})).unwrap();
    assert_eq!(until(&mut socket, &["produced", "error"])["problem"]["code"], "forbidden");
    assert!(Client::connect(node.process.kafka_address()).unwrap().login("admin", &ann.token).is_err());

    let stored = node.admin.must("GET", &format!("{TOPIC}/partitions/0/records?offset=2"), &NULL).unwrap();
    assert_eq!((&stored["next_offset"], &stored["records"][0]["headers"][0]["value"]), (&json!(3), &json!("ann")));
}

/// Two pages send the same request with the same key. Each has its record written, and once.
#[test]
fn pages_have_their_own_idempotency_keys() {
    let node = node_with(&["t"], &[]);
    let records = json!([{"value": "hello"}]);
    for (target, body) in [
        ("/v1/topics/t/records", json!({"records": records})),
        ("/v1/transactions/execute", json!({"produce": [{"topic": "t", "records": records}]})),
    ] {
        for name in ["ann", "ben", "ann"] {
            let scope = json!({"actions": ["write"], "topics": [{"name": "t"}], "writes": {"key": name}});
            let request = Request::json(target, body.to_string()).header("idempotency-key", "1");
            assert_eq!(node.admin.mint(&json!({"scope": scope})).unwrap().send(request).unwrap().status, 200);
        }
    }
    let stored = node.admin.must("GET", &format!("{TOPIC}/partitions/0/records?offset=1"), &NULL).unwrap();
    let keys = Value::from_iter(stored["records"].as_array().unwrap().iter().map(|record| record["key"].clone()));
    assert_eq!(keys, json!(["ann", "ben", "ann", "ben"]));
}

fn writer_with(node: &Guarded, writes: &Value) -> Caller {
    node.admin.mint(&json!({"scope": {"actions": ["write"], "topics": [{"name": "t"}], "writes": writes}})).unwrap()
}

#[test]
fn a_retry_is_recognised_after_partitions_were_added() {
    let node = node_with(&["t"], &[]);
    let ann = writer_with(&node, &json!({"key": "ann"}));
    let request =
        || Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#).header("idempotency-key", "1");

    let first = ann.send(request()).unwrap();
    node.admin.must("PATCH", TOPIC, &json!({"partitions": 7})).unwrap();
    assert_eq!(ann.send(request()).unwrap().json()["results"], first.json()["results"]);
}

/// The request has 120 KB, and its records would have 160 MB.
#[test]
fn added_headers_cannot_fill_the_memory() {
    let node = node_with(&["t"], &[]);
    let long = "🌊".repeat(254);
    let headers = Value::from_iter((0..8).map(|number| (format!("{long}{number}"), long.clone())));
    let records = json!({"records": vec![json!({"value": 1}); 10_000]});

    let refusal =
        writer_with(&node, &json!({"headers": headers})).call("POST", "/v1/topics/t/records", &records).unwrap();
    assert_eq!(refusal.code(), "body-too-large");
}

#[test]
fn a_token_works_only_on_queues_with_its_filter() {
    let (node, ann) = chat();
    let own = json!({"topics": ["t"], "filter": filter_of("ann")});
    node.admin.must("PUT", "/v1/queues/all", &json!({"topics": ["t"]})).unwrap();
    node.admin.must("PUT", "/v1/queues/own", &own).unwrap();
    for (method, rest, body) in [
        ("POST", "all/receive", json!({})),
        ("POST", "all/next", NULL),
        ("GET", "own/records?state=dead", NULL),
        ("POST", "own/redrive", json!({})),
        ("GET", "own/jobs/t-0@1", NULL),
        ("POST", "own/jobs/t-0@1/resend", NULL),
        ("POST", "own/failed/dead-letter", NULL),
        ("PUT", "new", own),
    ] {
        assert_eq!(ann.call(method, &format!("/v1/queues/{rest}"), &body).unwrap().code(), "forbidden", "{rest}");
    }
    let receive = |wait: u32| ann.must("POST", "/v1/queues/own/receive", &json!({"max_wait_ms": wait})).unwrap();
    assert_only_own("queue", &receive(50_000).to_string());

    // No filter of the queue has seen a dead letter.
    let letter = json!({"records": [{"value": "secret of ben"}]});
    node.admin.must("POST", "/v1/topics/own.dlq/records", &letter).unwrap();
    node.admin.must("POST", "/v1/queues/own/redrive", &json!({})).unwrap();
    shown(&node.admin, "/v1/queues/own", |queue| queue["status"]["ready"] == 1);
    assert_eq!(receive(0)["records"], json!([]));
}

/// A token keeps its rules for records in the metadata and in an export of the accounts.
#[test]
fn rules_outlast_a_restart_and_a_backup() {
    let (node, ann) = chat();
    let node = node.restart(&[]).unwrap();
    let export = node.admin.must("POST", "/v1/security/export", &NULL).unwrap();

    let other = node_with(&[], &[]);
    let import = json!({"export_id": export["export_id"], "first": 0, "last": true, "entries": export["entries"]});
    other.admin.must("POST", "/v1/security/import", &import).unwrap();
    let caller = other.admin.with(&ann.token).must("GET", "/v1/security/whoami", &NULL).unwrap();
    assert_eq!(caller["scope"], scope_of("ann"));
}

#[test]
fn invalid_rules_are_refused() {
    let node = node_with(&[], &[]);
    for (field, rule) in [
        ("filter", json!("author ==")),
        ("writes", json!({})),
        ("writes", json!({"key": "a", "key_prefix": "a"})),
        ("writes", json!({"headers": {"a": "x".repeat(256)}})),
        ("writes", json!({"headers": {"author": "ann", "Author": "ben"}})),
        ("actions", json!(["read", "alter_configs"])),
    ] {
        let mut body = json!({"scope": {"actions": ["read"], "filter": "true"}});
        body["scope"][field] = rule;
        let refusal = node.admin.call("POST", "/v1/security/tokens", &body).unwrap().json();
        assert_eq!(refusal["errors"][0]["pointer"], format!("/scope/{field}"), "{refusal}");
    }
}

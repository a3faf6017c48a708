//! Transactions in one request.

use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;

use super::*;

fn keyed(caller: &Caller, key: &str, body: &Value) -> Answer {
    caller.send(Request::json(EXECUTE, body.to_string()).header("idempotency-key", key)).unwrap()
}

fn expecting(topic: &str, offset: u64, value: u64) -> Value {
    merged(part(topic, value), &json!({"partition": 0, "expected_offset": offset}))
}

/// The response has a result for each record, and comes when all is visible. Values keep their bytes.
#[test]
fn parts_and_offsets_are_committed_together() {
    let node = start();
    let admin = &node.admin;
    fill(admin, 1);
    let value = r#"{ "n": 1.50, "big": 1e400, "s": "\u00e4" }"#;
    let body = r#"{"produce": [
        {"records": [{"value": VALUE}], "topic": "a"},
        {"topic": "b", "records": [{"value": 1, "timestamp": 5}]},
        {"topic": "b", "records": [{"value": 2, "timestamp": 6, "note": 0}], "note": 0}
    ], "group": {"id": "g", "offsets": [{"topic": "a", "partition": 0, "next_offset": 1}]}}"#;
    let request = Request::json(EXECUTE, body.replace("VALUE", value)).header("prefer", "handling=lenient");
    let done = admin.send(request).unwrap().json();

    assert_fields(&done, &json!({"state": "committed", "visible": true, "durability": "fsync"}));
    assert_eq!(done["produced"][2], json!({"topic": "b", "results": [{"partition": 0, "offset": 1, "timestamp": 6}]}));
    assert_eq!(done["ignored_fields"], json!(["/produce/2/note", "/produce/2/records/0/note"]));
    assert_eq!(admin.call("GET", "/v1/topics/a/partitions/0/records/1", &Value::Null).unwrap().text(), value);
    assert_eq!(values(admin, "b"), [1, 2]);
    assert_eq!(committed_offset(admin), 1);
}

/// Wrong parts, each with the code of its problem and the pointer within the part.
fn wrong_parts() -> Vec<(Value, &'static str, &'static str)> {
    let with = |fields: Value| merged(part("b", 0), &fields);
    vec![
        (part("none", 0), "topic-not-found", ""),
        (part("no name", 0), "validation-failed", "/topic"),
        (part("__consumer_offsets", 0), "validation-failed", "/topic"),
        (json!({"topic": "b"}), "validation-failed", "/records"),
        (with(json!({"partition": 9})), "partition-not-found", ""),
        (with(json!({"records": [{"text": "x".repeat(2_000)}]})), "record-too-large", ""),
        (with(json!({"records": [{"value": 0}, {"key": "k"}]})), "record-rejected", "/records/1"),
        (with(json!({"records": [{"value": 0, "key": 1}]})), "malformed-body", "/records/0/key"),
        (with(json!({"records": [{"valeu": 0}]})), "unknown-field", "/records/0/valeu"),
        (with(json!({"records": {}})), "malformed-body", "/records"),
        (with(json!({"expected_offset": 0})), "validation-failed", "/expected_offset"),
        (with(json!({"partition": 0, "expected_offset": 0, "records": []})), "validation-failed", "/records"),
        (merged(part("a", 0), &json!({"records": vec![json!({"value": 0}); 10_000]})), "validation-failed", "/records"),
        (expecting("b", 1 << 53, 0), "validation-failed", "/expected_offset"),
        (expecting("b", 7, 0), "offset-mismatch", ""),
    ]
}

/// The problem of a wrong request points to its part. The valid first part is never visible, and holds up no reader.
#[test]
fn wrong_requests_commit_nothing() {
    let node = start();
    let admin = &node.admin;
    admin.must("PATCH", "/v1/topics/b", &json!({"config": {"max.message.bytes": "1024"}})).unwrap();
    let check = |fields: &Value, code: &str, pointer: &str| {
        let problem = post(admin, EXECUTE, &merged(step("a", 0), fields));
        assert_fields(&problem, &json!({"code": code, "side_effects": "none"}));
        assert_eq!(problem.pointer("/errors/0/pointer").unwrap_or(&problem["pointer"]), pointer, "{problem}");
    };

    for (wrong, code, pointer) in wrong_parts() {
        check(&json!({"produce": [part("a", 0), wrong]}), code, &format!("/produce/1{pointer}"));
    }

    let offsets = |fields: Value| {
        let offset = merged(json!({"topic": "a", "partition": 0, "next_offset": 0}), &fields);
        json!({"group": {"id": "g", "offsets": [offset]}})
    };
    let member = json!({"group": {"id": "g", "member_id": "m", "from_cursor": "x", "cursor": "x"}});
    check(&member, "invalid-cursor", "/group/from_cursor");
    check(&offsets(json!({"expected_next_offset": 3})), "offset-changed", "/group");
    for (fields, pointer) in [
        (offsets(json!({"metadata": "x".repeat(4_097)})), "/group/offsets/0/metadata"),
        (json!({"group": {"id": "g"}}), "/group"),
        (json!({"group": {"sub": 1}}), "/group/sub"),
        (json!({"produce": []}), "/produce"),
        (json!({"produce": vec![part("a", 0); 1_001]}), "/produce"),
        (json!({"timeout_ms": 0}), "/timeout_ms"),
        (json!({"timeout_ms": 60_001}), "/timeout_ms"),
        (json!({"timeout_ms": u64::MAX, "transactional_id": "n", "epoch": 1}), "/timeout_ms"),
        (json!({"transactional_id": "n"}), "/epoch"),
        (json!({"transactional_id": "__n", "epoch": 1}), "/transactional_id"),
    ] {
        check(&fields, "validation-failed", pointer);
    }
    assert_eq!(post(admin, EXECUTE, &step("__transaction_state", 0))["code"], "validation-failed");
    for header in ["transaction-id", "producer-id", "idempotency-key"] {
        let request = Request::json(EXECUTE, step("a", 0).to_string()).header(header, "a b");
        assert_eq!(admin.send(request).unwrap().code(), "malformed-header", "{header}");
    }

    // Aborted records do not count for a condition.
    admin.must("POST", EXECUTE, &json!({"produce": [expecting("a", 0, 1)]})).unwrap();
    assert_eq!(values(admin, "a"), [1]);
    assert_eq!(values(admin, "b"), [0; 0]);
}

/// Requests with one key get one answer: at the same time, after a kill, and when conditions and topics have changed.
#[test]
fn a_key_commits_once() {
    let node = start();
    let body = json!({"produce": [expecting("a", 0, 1), part("b", 2)]});
    let responses = std::thread::scope(|scope| {
        let admin = &node.admin;
        [(); 6].map(|()| scope.spawn(|| keyed(admin, "k", &body))).map(|thread| thread.join().unwrap())
    });
    let first = responses[0].json();
    assert_fields(&first, &json!({"state": "committed"}));
    assert!(responses.iter().all(|response| response.json()["produced"] == first["produced"]), "{responses:?}");
    assert_eq!(responses.iter().filter(|response| response.header("idempotency-replayed").is_none()).count(), 1);
    assert_eq!(responses[0].header("idempotency-window"), Some("600"));

    let node = node.restart(&[]).unwrap();
    let admin = &node.admin;
    let same = json!({"transaction_id": first["transaction_id"], "produced": first["produced"]});
    assert_fields(&keyed(admin, "k", &body).json(), &same);
    assert_fields(&keyed(admin, "new", &body).json(), &json!({"code": "offset-mismatch", "records_end": 1}));
    assert_eq!(values(admin, "b"), [2]);

    for changed in [
        json!({"produce": [expecting("a", 0, 1), part("b", 3)]}),
        json!({"produce": [expecting("a", 1, 1), part("b", 2)]}),
        json!({"produce": [expecting("a", 0, 1), part("a", 2)]}),
        json!({"group": {"id": "g", "offsets": [{"topic": "a", "partition": 0, "next_offset": 1}]}}),
    ] {
        assert_eq!(keyed(admin, "k", &merged(body.clone(), &changed)).code(), "idempotency-key-reused", "{changed}");
    }

    // The timeout is no part of what the request writes.
    assert_fields(&keyed(admin, "k", &merged(body.clone(), &json!({"timeout_ms": 9_000}))).json(), &same);

    admin.must("DELETE", "/v1/topics/b", &Value::Null).unwrap();
    assert_fields(&keyed(admin, "k", &body).json(), &same);
    assert_eq!(values(admin, "a"), [1]);
}

/// A worker with a stale cursor commits nothing, and gets the cursor with which it goes on.
#[test]
fn a_stale_cursor_gets_the_committed_one() {
    let node = start();
    let admin = &node.admin;
    fill(admin, 2);
    let member = "/v1/groups/g/members/m";
    let poll =
        |from: &Value| post(admin, &format!("{member}/poll"), &json!({"cursor": from["cursor"], "max_records": 1}));
    let joined = admin.must("PUT", member, &json!({"topics": ["a"], "offset_reset": "earliest"})).unwrap();

    let group =
        json!({"id": "g", "member_id": "m", "from_cursor": joined["cursor"], "cursor": poll(&joined)["cursor"]});
    let body = json!({"produce": [part("b", 0)], "group": group});
    admin.must("POST", EXECUTE, &body).unwrap();
    let problem = post(admin, EXECUTE, &body);

    assert_fields(&problem, &json!({"code": "offset-changed", "pointer": "/group"}));
    assert_eq!(poll(&problem)["records"][0]["value"], 1);
    assert_eq!(values(admin, "b"), [0]);
}

/// Each node takes each request, and gives the same problems.
#[test]
fn any_node_answers() {
    let nodes = Nodes::running(3).unwrap();
    let callers = [1, 2, 3].map(|node| Caller::anonymous(nodes.at.client(node)));
    create_topics(&callers[0]);
    let body = json!({"produce": [expecting("a", 0, 1), part("b", 1)]});
    let first = nodes.until("a commit", || Some(keyed(&callers[0], "k", &body)).filter(|it| it.status < 500)).unwrap();
    assert_eq!(first.status, 200, "{}", first.text());
    nodes.healthy().unwrap();

    let long = Long::begin(&callers[1], &json!({}));
    for (number, caller) in (0..).zip(&callers) {
        assert_eq!(keyed(caller, "k", &body).json()["produced"], first.json()["produced"]);
        assert_fields(&post(caller, EXECUTE, &body), &json!({"code": "offset-mismatch", "pointer": "/produce/0"}));

        assert_eq!(long.by(caller).step(number, &step("b", 2))["produced"][0]["topic"], "b");
        assert_fields(&long.by(caller).commit(9), &json!({"code": "sequence-gap", "expected_seq": number + 1}));
        assert!(listed(caller, "").contains(&long.id));
    }

    for caller in &callers {
        nodes.until("a visible commit", || (long.by(caller).commit(3)["visible"] == true).then_some(())).unwrap();
        assert_eq!(values(caller, "b"), [1, 2, 2, 2]);
    }
}

/// Both accounts of a transfer may be in one partition.
#[test]
fn parts_for_one_partition_share_their_condition() {
    let node = start();
    let at = |expected| merged(part("a", expected), &json!({"partition": 0, "expected_offset": expected}));
    let both = json!({"produce": [at(0), at(0)]});
    assert_eq!(post(&node.admin, EXECUTE, &both)["state"], "committed");
    assert_fields(&post(&node.admin, EXECUTE, &both), &json!({"code": "offset-mismatch", "records_end": 2}));

    let problem = post(&node.admin, EXECUTE, &json!({"produce": [part("a", 1), at(2)]}));
    assert_eq!(problem["errors"][0]["pointer"], "/produce/1/expected_offset");
    assert_eq!(values(&node.admin, "a"), [0, 0]);
}

/// The marker of the first attempt cannot be delivered. The name and the key go on, also under the next epoch.
#[test]
fn an_offline_partition_keeps_no_name_busy() {
    let mut nodes = Nodes::running(3).unwrap();
    crate::cluster::place(&nodes, "a", &[&[3]], &json!({}));
    crate::cluster::place(&nodes, "b", &[&[1]], &json!({}));
    let caller = Caller::anonymous(nodes.at.client(1));
    let claim = || caller.must("POST", "/v1/transactional-ids/n", &Value::Null).ok();
    let execute = |topic, timeout_ms: u64| {
        let epoch = wait::poll(wait::TIMEOUT, claim).unwrap()["epoch"].take();
        let body = merged(step(topic, 1), &json!({"transactional_id": "n", "epoch": epoch, "timeout_ms": timeout_ms}));
        caller.send(Request::json(EXECUTE, body.to_string()).header("idempotency-key", "k")).unwrap().status
    };
    nodes.until("the name is claimed", claim).unwrap();
    nodes.kill(3).unwrap();

    assert_eq!([execute("a", 200), execute("b", 30_000), execute("b", 30_000)], [503, 200, 200]);
    assert_eq!(values(&caller, "b"), [1]);
}

/// The requests of one name share a coordinator. Timestamps that lie far apart make their results large.
#[test]
fn a_repetition_writes_nothing_after_its_results_are_dropped() {
    let node = start();
    let admin = &node.admin;
    let name = post(admin, "/v1/transactional-ids/n", &Value::Null);
    let send = |key: u32, body: &str| {
        let request = Request::json(EXECUTE, body.to_owned()).header("idempotency-key", key.to_string());
        let response = admin.send(request).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response
    };
    let small = merged(step("a", 0), &name).to_string();
    let first = send(0, &small).json();

    let records = Vec::from_iter((0..10_000_u64).map(|number| json!({"value": 0, "timestamp": (number % 2) << 40})));
    let large = merged(json!({"produce": [{"topic": "b", "records": records}]}), &name).to_string();
    for key in 1..=40 {
        send(key, &large);
    }

    let again = send(0, &small);
    assert_eq!(values(admin, "a"), [0]);
    assert_fields(&again.json(), &json!({"transaction_id": first["transaction_id"], "produced": []}));
    assert_eq!(again.header("idempotency-replayed"), Some("true"));
    assert_eq!(again.header("idempotency-window"), Some("600"));
}

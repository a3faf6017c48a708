//! Transactions that span several requests.

use super::*;

fn aborted(reason: &str) -> Value {
    json!({"status": 409, "code": "transaction-aborted", "reason": reason})
}

/// Steps are written once and in turn, and are visible only after the commit of all of them.
#[test]
fn steps_take_turns() {
    let node = start();
    let admin = &node.admin;
    let long = Long::begin(admin, &Value::Null);
    assert_fields(&long.step(1, &step("a", 0)), &json!({"code": "sequence-gap", "expected_seq": 0, "received_seq": 1}));

    let first = long.step(0, &step("a", 1));
    assert_eq!(long.step(0, &step("a", 1)), first);
    assert_eq!(long.step(0, &step("a", 0))["code"], "sequence-gap");
    assert_eq!(long.step(1, &json!({"produce": [part("a", 0), part("none", 0)]}))["pointer"], "/produce/1");
    assert_eq!(long.step(1, &step("a", 2))["produced"][0]["results"][0]["offset"], 1);
    assert_eq!(long.step(0, &step("a", 1))["code"], "sequence-gap");

    let partitions = json!([{"topic": "a", "partition": 0, "first_offset": 0}]);
    assert_fields(&long.describe(), &json!({"state": "open", "steps": 2, "partitions": partitions}));
    for steps in [1, 3, u32::MAX] {
        assert_eq!(long.commit(steps)["code"], "sequence-gap");
    }
    assert_fields(&post(admin, EXECUTE, &step("a", 3)), &json!({"state": "committed", "visible": false}));
    assert_eq!(values(admin, "a"), [0; 0]);

    for _ in 0..2 {
        assert_fields(&long.commit(2), &json!({"transaction_id": long.id, "state": "committed", "visible": true}));
    }
    assert_eq!(long.abort()["code"], "transaction-committed");
    assert_eq!(long.step(2, &step("a", 0))["code"], "transaction-committed");
    assert_eq!(values(admin, "a"), [1, 2, 3]);
}

/// The cluster's config limits the timeout that a client can ask for.
#[test]
fn the_longest_timeout_is_a_config() {
    let node = start();
    let admin = &node.admin;
    admin.must("PATCH", "/v1/cluster/config", &json!({"config": {"transaction.max.timeout.ms": "20000"}})).unwrap();

    let begin = |timeout_ms: u64| post(admin, "/v1/transactions", &json!({"timeout_ms": timeout_ms}));
    assert!(begin(20_000)["transaction_id"].is_string());
    assert_eq!(begin(20_001)["status"], 422);
}

/// Each kind of abort names its reason, lets no record be seen, and frees the readers.
#[test]
fn aborted_transactions_take_no_more() {
    let node = start();
    let admin = &node.admin;
    let condition = json!({"produce": [merged(part("a", 0), &json!({"partition": 0, "expected_offset": 0}))]});

    let requested = Long::written(admin, &json!({}));
    let failed = Long::begin(admin, &json!({}));
    assert_fields(&failed.step(0, &condition), &json!({"code": "transaction-aborted", "retryable": false}));
    requested.abort();

    // The deadline may also come before the step.
    let late = Long::begin(admin, &json!({"timeout_ms": 300}));
    late.step(0, &step("a", 0));
    wait::until("the deadline", || late.describe()["state"] == "aborted");

    for (long, reason) in [(requested, "requested"), (failed, "step_failed"), (late, "timeout")] {
        assert_fields(&long.commit(1), &aborted(reason));
        assert_fields(&long.step(1, &step("a", 0)), &aborted(reason));
        assert_eq!(long.abort(), json!({"transaction_id": long.id, "state": "aborted", "reason": reason}));
    }

    let interrupted = Long::written(admin, &json!({}));
    let node = node.restart(&[]).unwrap();
    let admin = &node.admin;
    assert_fields(&interrupted.by(admin).commit(1), &aborted("coordinator_changed"));
    admin.must("POST", EXECUTE, &step("a", 1)).unwrap();
    wait::until("only the committed record", || values(admin, "a") == [1]);

    // The last id has begun in 1970. Its outcome would be forgotten, so it is not called aborted.
    for id in ["x".to_owned(), "0".repeat(32), format!("{:0<32}", &interrupted.id[..20])] {
        let unknown = Long { id, caller: admin.clone() };
        assert_fields(&unknown.commit(0), &json!({"status": 404, "code": "transaction-not-found"}));
    }
}

/// The new holder of a name aborts its open transaction. The old one begins no more, also after a kill.
#[test]
fn a_name_fences_its_earlier_holders() {
    let node = start();
    let claim = || post(&node.admin, "/v1/transactional-ids/worker", &Value::Null);
    let old = claim();
    let long = Long::written(&node.admin, &merged(json!({"timeout_ms": 120_000}), &old));
    assert_eq!(long.describe()["transactional_id"], "worker");

    let new = claim();
    assert_fields(&long.commit(1), &aborted("fenced"));

    let node = node.restart(&[]).unwrap();
    let admin = &node.admin;
    let fenced = json!({"code": "producer-fenced", "current_epoch": new["epoch"]});
    assert_fields(&post(admin, "/v1/transactions", &old), &fenced);
    assert_fields(&post(admin, EXECUTE, &merged(step("a", 0), &old)), &fenced);
    admin.must("POST", EXECUTE, &merged(step("a", 1), &new)).unwrap();
    assert_eq!(values(admin, "a"), [1]);
}

/// The list has the transactions that have not ended, in pages and by topic.
#[test]
fn open_transactions_are_listed() {
    let node = start();
    let admin = &node.admin;
    assert_eq!(listed(admin, ""), [""; 0]);

    let oldest = Long::written(admin, &json!({}));
    Long::written(admin, &json!({})).commit(1);
    wait::until("a later time", || oldest.describe()["age_ms"] != 0);
    let empty = Long::begin(admin, &json!({}));
    assert_eq!(listed(admin, ""), [oldest.id.as_str(), &empty.id]);
    assert_eq!(listed(admin, "topic=a"), [oldest.id]);

    let page = get(admin, "/v1/transactions?limit=1");
    assert_eq!(listed(admin, &format!("page_token={}", page["next_page_token"].as_str().unwrap())), [empty.id]);
    assert_eq!(get(admin, "/v1/transactions?page_token=x")["code"], "malformed-parameter");
}

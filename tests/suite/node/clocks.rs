//! A wrong system clock does not cause data to be deleted.

use serde_json::{Value, json};
use tidegate_tests::clock::WallClock;
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::Process;
use tidegate_tests::skip::skip;
use tidegate_tests::wait;

const NULL: Value = Value::Null;
const EIGHT_DAYS_MINUTES: i32 = 8 * 24 * 60;
const DAY_MS: i64 = 86_400_000;
/// With so many names, each of three nodes coordinates some.
const NAMES: usize = 12;

fn clock() -> Option<WallClock> {
    WallClock::new().inspect_err(|error| skip(&error.to_string())).ok()
}

/// Stores groups, transactional ids, and jobs that live for a day. Returns the epochs of the ids.
fn store(caller: &Caller) -> Vec<Value> {
    let must = |method, path: &str, body| caller.must(method, &format!("/v1/{path}"), &body).unwrap();
    must("PUT", "topics/t", json!({"partitions": 1}));
    must("POST", "topics/t/records", json!({"records": [{"value": 1, "ttl_ms": DAY_MS}]}));
    let store_one = |name| {
        must(
            "PUT",
            &format!("groups/g{name}/offsets"),
            json!({"offsets": [{"topic": "t", "partition": 0, "next_offset": 1}]}),
        );
        must("PUT", &format!("queues/q{name}"), json!({"topics": ["t"], "dead_letter_topic": ""}));
        must("POST", &format!("transactional-ids/n{name}"), NULL)["epoch"].take()
    };
    (0..NAMES).map(store_one).collect()
}

fn assert_is_kept(caller: &Caller, epochs: &[Value]) {
    let mut lost = Vec::new();
    for (name, epoch) in epochs.iter().enumerate() {
        let call = |method, path: &str, body| caller.call(method, &format!("/v1/{path}"), &body).unwrap();
        wait::until("the queue has read its topic", || {
            call("GET", &format!("queues/q{name}"), NULL).json()["status"]["unread"] == 0
        });
        let group = call("GET", &format!("groups/g{name}/offsets"), NULL);
        let begun = call("POST", "transactions", json!({"transactional_id": format!("n{name}"), "epoch": epoch}));
        let jobs = call("POST", &format!("queues/q{name}/receive"), json!({"max_wait_ms": 0}));

        let kept = [
            ("group", group.status == 200),
            ("id", begun.status < 300),
            ("job", jobs.json()["records"][0].is_object()),
        ];
        lost.extend(kept.into_iter().filter(|(_, is_kept)| !is_kept).map(|(kind, _)| format!("{kind} {name}")));
    }
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn a_jump_of_the_clock_deletes_no_job_and_no_token() {
    let Some(clock) = clock() else { return };
    let data = tempfile::tempdir().unwrap();
    let environment = clock.environment();
    let environment = Vec::from_iter(environment.iter().map(|(name, value)| (*name, value.as_str())));
    let node = Process::start_in(data.path(), &["--set", "auth.required=true"], &environment).unwrap();
    let admin = Caller::admin(node.address(), data.path()).unwrap();
    let epochs = store(&admin);
    let token = admin.mint(&json!({"expires_in_ms": DAY_MS / 2})).unwrap();
    let is_valid = || token.call("GET", "/v1/topics", &NULL).unwrap().status == 200;

    clock.set_ahead(EIGHT_DAYS_MINUTES).unwrap();
    wait::until("the node has the wrong time", || !is_valid());
    admin.mint(&json!({})).unwrap();
    let live = admin.must("GET", "/v1/topics/t/partitions/0/records?offset=0&skip_expired=true", &NULL).unwrap();
    assert_is_kept(&admin, &epochs);
    assert_eq!(live["records"][0]["value"], 1);

    clock.set_ahead(0).unwrap();
    wait::until("the token is valid again", is_valid);
}

#[test]
fn a_member_that_starts_with_a_wrong_clock_deletes_nothing() {
    let Some(clock) = clock() else { return };
    let mut nodes = Nodes::running(3).unwrap();
    let caller = Caller::anonymous(nodes.at.client(1));
    let epochs = store(&caller);

    nodes.kill(3).unwrap();
    clock.set_ahead(EIGHT_DAYS_MINUTES).unwrap();
    nodes.start_in(3, clock.environment()).unwrap();
    nodes.healthy().unwrap();
    caller.must("POST", "/v1/leader-elections", &json!({"kind": "preferred"})).unwrap();
    nodes.healthy().unwrap();
    assert_is_kept(&caller, &epochs);
}

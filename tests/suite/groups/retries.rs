//! Group members that retry requests, claim the same name, or return too late.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;

use crate::groups::{Member, partitions, texts};

const TOPIC: &str = "/v1/topics/orders";

/// A node with a topic of two partitions and these records, in turn.
fn node(records: std::ops::Range<u32>) -> (tempfile::TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let created = Request::new("PUT", TOPIC).header("content-type", "application/json").body(r#"{"partitions":2}"#);
    assert_eq!(created.send(node.address()).unwrap().status, 201);
    if !records.is_empty() {
        produce(&node, records);
    }
    (data, node)
}

fn produce(node: &Process, records: std::ops::Range<u32>) {
    let records: Vec<Value> =
        records.map(|number| json!({"partition": number % 2, "text": number.to_string()})).collect();
    let response = Request::json(&format!("{TOPIC}/records"), json!({"records": records}).to_string())
        .send(node.address())
        .unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
}

fn committed(node: &Process, group: &str) -> Vec<Value> {
    let group = http::get(node.address(), &format!("/v1/groups/{group}")).unwrap().json();
    group["partitions"].as_array().unwrap().iter().map(|partition| partition["next_offset"].clone()).collect()
}

/// Sends a request twice, as if the first response was lost. Both responses are the same.
fn twice(send: impl Fn() -> Answer) -> Value {
    let lost = send();
    let response = send();
    assert_eq!((lost.status, lost.text()), (response.status, response.text()));
    assert!(response.status < 300, "{}", response.text());
    response.json()
}

/// A response can be lost at each step of a membership. The repeated request returns the same partitions and records,
/// and a partition is passed on only when its member has seen that it lost it.
#[test]
fn requests_can_be_repeated() {
    let (_data, node) = node(0..6);
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest"});
    let lost = Member::join(&node, "g", "a", &subscription);
    let mut first = Member::join(&node, "g", "a", &subscription);
    // The two may be different clients, so the responses differ in their epochs.
    assert_eq!((lost.lost_poll(0).status, texts(&first.lost_poll(0).json()).len()), (409, 6));

    let send = |member: &Member<'_>, call: &str, body: &Value| {
        Request::json(&format!("{}/{call}", member.path), body.to_string()).send(node.address()).unwrap()
    };
    let polled = twice(|| send(&first, "poll", &json!({"cursor": first.cursor, "max_records": 4})));
    assert_eq!(texts(&polled).len(), 4);
    first.cursor = polled["cursor"].as_str().unwrap().to_owned();
    let beat = twice(|| send(&first, "heartbeat", &json!({"cursor": first.cursor, "ack": true})));
    assert_eq!(beat["assignment"], polled["assignment"]);
    first.cursor = beat["cursor"].as_str().unwrap().to_owned();

    // Another member is to get a partition.
    let mut second = Member::join(&node, "g", "b", &subscription);
    let fewer = twice(|| send(&first, "poll", &json!({"cursor": first.cursor, "max_wait_ms": 0})));
    assert_eq!(
        (partitions(&fewer).len(), partitions(&second.poll(0)).len()),
        (1, 0),
        "the first member may not know it yet"
    );
    first.cursor = fewer["cursor"].as_str().unwrap().to_owned();
    let rest = twice(|| send(&first, "poll", &json!({"cursor": first.cursor, "max_wait_ms": 0})));
    first.cursor = rest["cursor"].as_str().unwrap().to_owned();
    let taken = second.poll(0);
    assert_eq!(partitions(&taken).len(), 1);
    let seen: BTreeSet<String> = [&polled, &fewer, &rest, &taken].into_iter().flat_map(texts).collect();
    assert_eq!(seen.len(), 6, "each record");

    for member in [&first, &second] {
        twice(|| {
            Request::new("DELETE", &format!("{}?cursor={}", member.path, member.cursor)).send(node.address()).unwrap()
        });
    }
    assert_eq!(committed(&node, "g"), [json!(3), json!(3)]);
}

/// If two clients have the same name, the one that joined last is the member. The other one gets no record any more,
/// even if it waits for one.
#[test]
fn the_last_client_has_the_name() {
    let (_data, node) = node(0..0);
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest"});
    let first = Member::join(&node, "g", "same", &subscription);
    let mut second = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| first.lost_poll(20_000));
        http::await_metric(node.address(), "tidegate_waiting_requests{api=\"fetch\"}", 1).unwrap();
        let second = Member::join(&node, "g", "same", &subscription);
        let ended = waiting.join().unwrap();
        // Its positions were committed when the wait began, so this is no error.
        assert_eq!(
            (ended.status, ended.json()["assignment"].clone(), texts(&ended.json()).len()),
            (200, json!([]), 0),
            "{}",
            ended.text()
        );
        let refused = first.lost_poll(0);
        assert_eq!((refused.status, refused.code().as_str()), (409, "fenced-member-epoch"), "{}", refused.text());
        second
    });
    produce(&node, 0..4);
    assert_eq!(texts(&second.poll(20_000)).len(), 4);
}

/// A member that processes records for too long loses its partitions, and cannot commit any more. Others get its
/// records again. It joins again and goes on where the group is.
#[test]
fn late_members_join_again() {
    let (_data, node) = node(0..6);
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest", "session_timeout_ms": 1000, "max_poll_interval_ms": 1000});
    let mut late = Member::join(&node, "g", "late", &subscription);
    assert_eq!(texts(&late.poll(0)).len(), 6);
    let mut other = Member::join(&node, "g", "other", &subscription);
    let mut seen = BTreeSet::new();
    while seen.len() < 6 {
        seen.extend(texts(&other.poll(500)));
    }
    let refused = late.lost_poll(0);
    assert_eq!((refused.status, refused.code().as_str()), (404, "unknown-member"), "{}", refused.text());
    assert!(
        committed(&node, "g").iter().all(|offset| offset.as_u64().is_none_or(|offset| offset < 3)),
        "only what others acknowledge counts"
    );
    other.poll(0);
    let mut late = Member::join(&node, "g", "late", &subscription);
    other.poll(0);
    other.poll(0);
    produce(&node, 6..8);
    assert_eq!(texts(&late.poll(20_000)).len(), 1, "one of the new records, and no old one");
}

/// While a silent member keeps its partition, and others join and leave, a member goes on reading its own.
#[test]
fn nobody_waits_for_a_silent_member() {
    let (_data, node) = node(0..2);
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest"});
    let mut reader = Member::join(&node, "g", "reader", &subscription);
    let mut silent = Member::join(&node, "g", "silent", &subscription);
    // The reader gives a partition up, and confirms that.
    reader.poll(0);
    reader.poll(0);
    assert_eq!(partitions(&silent.poll(0)).len(), 1);
    for round in 1..4 {
        let new = Member::join(&node, "g", &format!("new-{round}"), &subscription);
        produce(&node, 2 * round..2 * round + 2);
        let read = reader.poll(20_000);
        assert_eq!((texts(&read).len(), partitions(&read).len()), (1, 1), "round {round}: {read}");
        new.leave();
    }
}

/// A client can send heartbeats while a poll waits. Others join meanwhile, and the cursor of the poll is valid
/// nevertheless.
#[test]
fn heartbeats_leave_the_cursor_of_a_waiting_poll_valid() {
    let (_data, node) = node(0..4);
    let subscription = json!({"topics": ["orders"], "offset_reset": "earliest"});
    let mut member = Member::join(&node, "g", "a", &subscription);
    let heartbeat = |cursor: &str| {
        let response = Request::json("/v1/groups/g/members/a/heartbeat", json!({"cursor": cursor}).to_string())
            .send(node.address())
            .unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
        response.json()["cursor"].as_str().unwrap().to_owned()
    };
    let mut cursor = member.cursor.clone();
    for name in ["b", "c", "d"] {
        Member::join(&node, "g", name, &subscription);
        // The second one confirms what the member gives up.
        cursor = heartbeat(&heartbeat(&cursor));
    }
    member.poll(0);
}

/// A member that has left for a while can leave for good.
#[test]
fn away_members_can_leave() {
    let (_data, node) = node(0..1);
    let member = Member::join(&node, "g", "a", &json!({"topics": ["orders"]}));
    let keep = format!("/v1/groups/g/members/a?keep_partitions=true&cursor={}", member.cursor);
    assert_eq!(Request::new("DELETE", &keep).send(node.address()).unwrap().status, 204);
    let members = || {
        Request::new("GET", "/v1/groups/g").send(node.address()).unwrap().json()["members"].as_array().unwrap().len()
    };
    assert_eq!(members(), 1);
    member.leave();
    assert_eq!(members(), 0);
}

/// A join with a `join_id` and a commit can be repeated. A late copy of the join does not replace the member, also
/// after a restart.
#[test]
fn joins_and_commits_can_be_repeated() {
    let (data, node) = node(0..4);
    let put = |node: &Process, path: &str, body: &Value| {
        Request::new("PUT", &format!("/v1/groups/g/members/a{path}"))
            .body(body.to_string())
            .send(node.address())
            .unwrap()
    };
    let join = json!({"topics": ["orders"], "offset_reset": "earliest", "join_id": "first"});
    let joined = twice(|| put(&node, "", &join));
    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(put(&node, "", &join).json()["member_epoch"], joined["member_epoch"]);
    let offset = json!({"topic": "orders", "partition": 0, "next_offset": 1, "expected_next_offset": 0});
    let commit = json!({"cursor": joined["cursor"], "offsets": [offset]});
    twice(|| put(&node, "/offsets", &commit));
    put(&node, "", &json!({"topics": ["orders"], "join_id": "second"}));
    assert_eq!(put(&node, "/offsets", &commit).code(), "fenced-member-epoch");
}

/// All names of the sticky assignor fit into one group. A seek in the partition of another member is reported. A poll
/// that gets a partition without records does not wait.
#[test]
fn members_learn_what_they_have() {
    let (_data, node) = node(0..0);
    let first = Member::join(&node, "g", "a", &json!({"topics": ["orders"], "assignor": "uniform"}));
    let second = Member::join(&node, "g", "b", &json!({"topics": ["orders"], "assignor": "sticky"}));
    let seek = json!({"cursor": second.cursor, "max_wait_ms": 0, "seek": [{"topic": "orders", "partition": 1, "next_offset": 0}]});
    let response = Request::json(&format!("{}/poll", second.path), seek.to_string()).send(node.address()).unwrap();
    assert_eq!(response.json()["rejected"], json!([{"topic": "orders", "partition": 1}]));
    first.leave();
    let poll = Request::json(
        &format!("{}/poll", second.path),
        json!({"cursor": second.cursor, "max_wait_ms": 55_000}).to_string(),
    );
    let mut connection = http::connect(node.address()).unwrap();
    connection.set_read_timeout(Some(std::time::Duration::from_secs(40))).unwrap();
    std::io::Write::write_all(&mut connection, &poll.bytes(node.address())).unwrap();
    assert_eq!(partitions(&http::read_answer(&mut connection, false).unwrap().json()).len(), 2);
}

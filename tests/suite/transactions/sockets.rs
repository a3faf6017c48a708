//! Transactions over a WebSocket.

use tidegate_tests::http::Request;
use tidegate_tests::live::Socket;

use super::*;
use crate::live::{ask, assert_quiet, expect};

fn frame(op: &str, id: u64, fields: &Value) -> Value {
    merged(json!({"op": op, "id": id}), fields)
}

/// Begins a transaction, and returns the field that names it.
fn begin(socket: &mut Socket) -> Value {
    let begun = ask(socket, &frame("begin", 0, &json!({"timeout_ms": 60_000})), "begun");
    json!({"transaction_id": begun["transaction_id"]})
}

fn step_frame(transaction: &Value, number: u64, body: &Value) -> Value {
    merged(frame("step", number, transaction), &merged(json!({"step": number}), body))
}

/// Joins `g` as subscription 1. Returns the `assign`, and then one frame for each of so many new records of `a`.
fn join(caller: &Caller, socket: &mut Socket, records: u64) -> Vec<Value> {
    fill(caller, records);
    let member = json!({"group": "g", "member_id": "m", "topics": ["a"], "offset_reset": "earliest"});
    ask(socket, &merged(json!({"op": "join", "sub": 1, "max_records": 1}), &member), "ok");

    let mut frames = vec![expect(socket, "assign")];
    frames.extend((0..records).map(|_| expect(socket, "records")));
    frames
}

/// The step that writes `number` to a topic, as the result of the frame after `frames[number]`.
fn result(frames: &[Value], number: usize, topic: &str) -> Value {
    let group = json!({"sub": 1, "from_cursor": frames[number]["cursor"], "cursor": frames[number + 1]["cursor"]});
    json!({"produce": [part(topic, number as u64)], "group": group})
}

/// Sends frames in one write, so that the node reads all before it answers one.
fn send_together(socket: &mut Socket, frames: &[Value]) {
    for frame in frames {
        socket.inner.write(frame.to_string().into()).unwrap();
    }
    socket.inner.flush().unwrap();
}

/// Frames run in order without waiting for responses. A key is known on both transports, and responses keep their size.
#[test]
fn frames_run_in_order() {
    let node = start();
    let admin = &node.admin;
    let socket = &mut admin.socket().unwrap();
    let long = begin(socket);
    let frames = [
        step_frame(&long, 0, &step("a", 0)),
        step_frame(&long, 1, &step("a", 1)),
        frame("commit", 2, &merged(json!({"steps": 2}), &long)),
        frame("abort", 3, &long),
        frame("execute", 4, &step("a", 2)),
    ];
    send_together(socket, &frames);
    for (id, op) in ["stepped", "stepped", "committed", "error", "committed"].into_iter().enumerate() {
        assert_eq!(expect(socket, op)["id"], id);
    }
    assert_eq!(values(admin, "a"), [0, 1, 2]);

    let large = json!({"produce": [{"topic": "b", "records": vec![json!({"value": 0}); 1_000]}, part("a", 3)]});
    let first = admin.send(Request::json(EXECUTE, large.to_string()).header("idempotency-key", "k")).unwrap().json();
    let mut responses =
        vec![ask(socket, &frame("execute", 5, &merged(json!({"idempotency_key": "k"}), &large)), "committed")];
    while responses.last().unwrap()["more"] == true {
        responses.push(expect(socket, "committed"));
    }

    let results = |responses: &[Value]| {
        let parts = responses.iter().flat_map(|response| response["produced"].as_array().unwrap());
        Vec::from_iter(parts.flat_map(|part| part["results"].as_array().unwrap()).cloned())
    };
    assert_eq!(results(&responses), results(&[first]));
    assert_eq!(responses[0]["duplicate"], true);
    assert!(socket.largest <= 32_768, "{}", socket.largest);
}

/// A socket has a limited number of open transactions, and its end aborts them.
#[test]
fn the_end_of_a_socket_aborts() {
    let node = start();
    let admin = &node.admin;
    let mut socket = admin.socket().unwrap();
    let open = Vec::from_iter((0..100).map(|_| begin(&mut socket)));
    assert_eq!(ask(&mut socket, &frame("begin", 0, &json!({})), "error")["problem"]["code"], "too-many-in-flight");
    assert_eq!(ask(&mut socket, &frame("abort", 0, &open[0]), "aborted")["reason"], "requested");

    let last = begin(&mut socket);
    ask(&mut socket, &step_frame(&last, 0, &step("a", 7)), "stepped");
    fill(admin, 1);
    drop(socket);

    wait::until("all have ended", || listed(admin, "").is_empty());
    let last = Long { id: last["transaction_id"].as_str().unwrap().to_owned(), caller: admin.clone() };
    assert_eq!(last.describe()["reason"], "requested");
    assert_eq!(values(admin, "a"), [0]);
}

/// No later frame of a member commits the input of a transaction that has failed or was aborted.
#[test]
fn members_skip_no_input() {
    let node = start();
    let admin = &node.admin;
    let socket = &mut admin.socket().unwrap();
    let frames = join(admin, socket, 5);
    let execute = |number: usize, topic| frame("execute", number as u64, &result(&frames, number, topic));

    let ack = frame("ack", 9, &json!({"sub": 1, "cursor": frames[2]["cursor"]}));
    send_together(socket, &[execute(0, "none"), execute(1, "b"), ack]);
    for code in ["transaction-conflict", "topic-not-found", "transaction-conflict"] {
        assert_eq!(expect(socket, "error")["problem"]["code"], code);
    }
    let late_ack = frame("ack", 9, &json!({"sub": 1, "cursor": frames[4]["cursor"]}));
    assert_eq!(ask(socket, &late_ack, "error")["problem"]["code"], "transaction-conflict");
    ask(socket, &execute(0, "b"), "committed");
    assert_eq!(ask(socket, &execute(2, "b"), "error")["problem"]["code"], "transaction-conflict");
    ask(socket, &execute(1, "b"), "committed");
    assert_eq!(ask(socket, &execute(1, "b"), "error")["problem"]["code"], "offset-changed");

    for (end, answer, next) in [
        (frame("abort", 9, &json!({})), "aborted", "error"),
        (frame("commit", 9, &json!({"steps": 2})), "committed", "committed"),
    ] {
        let long = begin(socket);
        ask(socket, &step_frame(&long, 0, &result(&frames, 2, "b")), "stepped");
        ask(socket, &step_frame(&long, 1, &result(&frames, 3, "b")), "stepped");
        ask(socket, &merged(end, &long), answer);
        ask(socket, &execute(4, "b"), next);
    }
    assert_eq!(values(admin, "b"), [0, 1, 2, 3, 4]);
    assert_eq!(committed_offset(admin), 5);
}

/// As an `ack`, a commit covers the earlier frames that were sent to no transaction.
#[test]
fn a_commit_covers_earlier_frames() {
    let node = start();
    let admin = &node.admin;
    let socket = &mut admin.socket().unwrap();
    let frames = join(admin, socket, 2);

    ask(socket, &frame("execute", 0, &result(&frames, 1, "b")), "committed");
    assert_eq!(committed_offset(admin), 2);
}

/// A commit is the `ack` of its cursor, also of a revocation. It has no second response.
#[test]
fn a_commit_passes_revoked_partitions_on() {
    let node = start();
    let admin = &node.admin;
    admin.must("PATCH", "/v1/topics/a", &json!({"partitions": 2})).unwrap();
    let socket = &mut admin.socket().unwrap();
    let mut frames = join(admin, socket, 1);

    let other = "/v1/groups/g/members/other";
    let joined = admin.must("PUT", other, &json!({"topics": ["a"]})).unwrap();
    frames[1] = expect(socket, "assign");
    ask(socket, &frame("execute", 0, &result(&frames, 0, "b")), "committed");

    let heartbeat = json!({"cursor": joined["cursor"], "max_wait_ms": 20_000});
    let assigned = post(admin, &format!("{other}/heartbeat"), &heartbeat);
    assert_eq!(assigned["assignment"][0]["partition"], frames[1]["revoke"][0]["partition"], "{assigned}");
    assert_eq!(committed_offset(admin), 1);
    assert_quiet(socket);
}

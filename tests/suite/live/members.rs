//! Consumer group members on a WebSocket, together with members that poll over HTTP.

use super::*;
use crate::groups::{Member, partitions};

fn join(site: &Site, fields: &Value) -> (Socket, Value) {
    let frame =
        json!({"op": "join", "sub": 1, "group": "g", "member_id": "a", "topics": ["t"], "offset_reset": "earliest"});
    let mut socket = site.socket();
    ask(&mut socket, &merged(frame, fields), "ok");
    let assign = expect(&mut socket, "assign");
    (socket, assign)
}

fn ack(socket: &mut Socket, frame: &Value) {
    ask(socket, &json!({"op": "ack", "id": 1, "sub": 1, "cursor": frame["cursor"]}), "acked");
}

/// Another member gets a partition only after the `ack` of its revocation, and continues behind the records of the
/// socket.
#[test]
fn partitions_are_passed_on_after_the_ack() {
    let site = Site::new(2);
    site.fill(1, 3);
    let (mut socket, _) = join(&site, &json!({"session_timeout_ms": 3_000}));
    let first = expect(&mut socket, "records");
    site.fill(1, 1);
    expect(&mut socket, "records");
    let mut other = Member::join(&site.node, "g", "b", &json!({"topics": ["t"]}));
    let revocation = expect(&mut socket, "assign");
    assert_eq!(revocation["revoke"], json!([{"topic": "t", "partition": 1}]));
    site.fill(1, 1);
    ack(&mut socket, &first);
    assert_eq!(partitions(&other.poll(1_500)).len(), 0, "neither an older cursor nor a heartbeat confirms");
    ack(&mut socket, &revocation);
    assert_eq!(offsets(&other.poll(20_000)), [4]);
    other.leave();
    assert_eq!(expect(&mut socket, "assign")["add"], json!([{"topic": "t", "partition": 1, "next_offset": 5}]));

    site.fill(0, 2);
    let last = expect(&mut socket, "records");
    socket.send(&json!({"op": "ack", "id": 1, "sub": 1, "cursor": last["cursor"]})).unwrap();
    ask(&mut socket, &json!({"op": "unsubscribe", "id": 2, "sub": 1}), "acked");
    expect(&mut socket, "ok");
    let group = site.get("/v1/groups/g");
    assert_eq!((&group["state"], &group["lag_records"]), (&json!("empty"), &json!(0)));
}

/// A member continues with its cursor after a kill, and on the other transport. A client without the cursor replaces
/// it.
#[test]
fn members_continue_with_their_cursor() {
    let mut site = Site::new(1);
    site.fill(0, 5);
    let (mut socket, before) = join(&site, &json!({"max_records": 2}));
    let first = expect(&mut socket, "records");
    site.node.kill().unwrap();
    site.node = Process::start(site.data.path()).unwrap();
    let polled =
        site.call("POST", "/v1/groups/g/members/a/poll", &json!({"cursor": first["cursor"], "max_records": 1}));
    let (mut socket, after) = join(&site, &json!({"cursor": polled["cursor"]}));
    assert_eq!(
        (offsets(&polled), offsets(&expect(&mut socket, "records")), &after["epoch"]),
        (vec![2], vec![3, 4], &before["epoch"])
    );
    assert_eq!(offsets(&expect(&mut join(&site, &json!({})).0, "records")), [3, 4], "they were not acknowledged");
    assert_eq!(
        std::iter::repeat_with(|| next(|| socket.frame())).find(|frame| frame["op"] == "close").unwrap()["code"],
        4409
    );
}

/// The node does not keep a member alive whose client is silent, or acknowledges nothing.
#[test]
fn silent_members_lose_their_partitions() {
    for (unread, max_poll_interval_ms) in [(0, 300_000), (1, 1_000)] {
        let site = Site::new(1);
        (0..unread).for_each(|_| site.fill(0, 1));
        let _silent = join(&site, &json!({"session_timeout_ms": 1_000, "max_poll_interval_ms": max_poll_interval_ms}));
        let polled = Member::join(&site.node, "g", "b", &json!({"topics": ["t"]})).poll(30_000);
        assert_eq!((partitions(&polled).len(), offsets(&polled).len()), (1, unread));
    }
}

/// A member outlives the deletion of a topic, and reads the next topic of that name from its start.
#[test]
fn members_outlive_their_topics() {
    let site = Site::new(1);
    let (mut socket, _) = join(&site, &json!({}));
    site.call("DELETE", "/v1/topics/t", &json!({}));
    site.call("PUT", "/v1/topics/t", &json!({"partitions": 1}));
    site.fill(0, 1);
    loop {
        let frame = next(|| socket.frame());
        match frame["op"].as_str().unwrap() {
            "assign" => socket.send(&json!({"op": "ack", "sub": 1, "cursor": frame["cursor"]})).unwrap(),
            "acked" | "caught_up" => {}
            _ => break assert_eq!(offsets(&frame), [0], "{frame}"),
        }
    }
}

//! When one user reaches the per-user limit of a resource, other users can still work.

use std::io::{Read as _, Write};

use serde_json::{Value, json};
use tidegate_tests::http::{Request, connect, read_answer};
use tidegate_tests::live::Socket;
use tidegate_tests::usage::memory_bytes;
use tidegate_types::GroupId;

use super::{Caller, Guarded, NULL, node_with, shown, until, write};

const NAMES: &str = "/v1/security/producers";

/// A node with the topic `t`, and the users `greedy` and `modest`.
fn two_users(arguments: &[&str]) -> (Guarded, [Caller; 2]) {
    let node = node_with(&["t"], arguments);
    let users =
        ["greedy", "modest"].map(|name| node.admin.user(name, &["allow all topic *", "allow all group *"]).unwrap());
    (node, users)
}

/// Waits until the administrator sees that `greedy` holds this much of a resource.
fn holds(node: &Guarded, resource: &str, amount: impl std::ops::RangeBounds<u64>) {
    shown(&node.admin, "/v1/security/usage?principal=User:greedy", |usage| {
        let item = usage["items"].as_array().unwrap().iter().find(|item| item["resource"] == resource);
        amount.contains(&item.map_or(0, |item| item["used"].as_u64().unwrap()))
    });
}

/// A user cannot fill a node with its own topics, nor with partitions for the topic of another. An operator can.
#[test]
fn topics_count_for_their_owner() {
    const LIMIT: [&str; 2] = ["--set", "limit.partitions=100"];
    let (node, [greedy, modest]) = two_users(&LIMIT);
    let send = |caller: &Caller, method, topic: &str, partitions: u32| {
        caller.call(method, &format!("/v1/topics/{topic}"), &json!({"partitions": partitions})).unwrap().status
    };
    assert_eq!([80, 60].map(|partitions| send(&greedy, "PUT", "a", partitions)), [422, 201]);

    let node = node.restart(&LIMIT).unwrap();
    let greedy = node.admin.with(&greedy.token);
    let modest = node.admin.with(&modest.token);
    holds(&node, "replicas", 60..=60);
    assert_eq!(node.admin.must("GET", "/v1/topics/a", &NULL).unwrap()["owner"], "User:greedy");
    assert_eq!(modest.must("GET", "/v1/topics/a", &NULL).unwrap()["owner"], NULL);

    assert_eq!(
        [send(&greedy, "PUT", "b", 20), send(&greedy, "PATCH", "a", 80), send(&greedy, "PATCH", "t", 35)],
        [422; 3]
    );
    assert_eq!([send(&modest, "PUT", "b", 20), send(&node.admin, "PATCH", "a", 75)], [201, 200]);
}

/// The token of a page cannot fence the producers of its backend.
#[test]
fn a_scoped_token_changes_no_producer_name() {
    let (_node, [backend, _]) = two_users(&[]);
    backend.must("PUT", "/v1/producers/billing", &NULL).unwrap();
    let page = backend.mint(&json!({"scope": {"actions": ["write"], "topics": [{"name": "chat"}]}})).unwrap();

    assert_eq!(
        ["PUT", "DELETE"].map(|method| page.call(method, "/v1/producers/billing", &NULL).unwrap().status),
        [403; 2]
    );
    page.must("POST", "/v1/producers", &NULL).unwrap();
}

/// The permission to create topics does not end the restore of another user.
#[test]
fn a_restore_is_finished_by_its_user() {
    let node = node_with(&[], &[]);
    let [owner, other] =
        ["a", "b"].map(|name| node.admin.user(name, &["allow create topic *", "allow describe topic *"]).unwrap());
    owner.must("PUT", "/v1/topics/t/restore", &json!({"topic_id": uuid::Uuid::new_v4(), "partitions": 1})).unwrap();

    let body = json!({"history": r#"{"logs":[],"removed":[]}"#});
    assert_eq!(
        [other, owner].map(|caller| caller.call("POST", "/v1/topics/t/restore/finish", &body).unwrap().status),
        [403, 204]
    );
}

/// Producer names end with their user or when an administrator unbinds them, also after a crash. The names of others go
/// on fencing.
#[test]
fn producer_names_have_an_end() {
    let (node, [greedy, modest]) = two_users(&[]);
    let produce = |caller: &Caller| {
        let request = Request::json("/v1/topics/t/partitions/0/records", r#"{"records":[{"value":1}]}"#);
        caller
            .send(request.header("producer-id", "a").header("producer-epoch", "0").header("producer-seq", "0"))
            .unwrap()
    };
    for (caller, name) in [(&greedy, "a"), (&modest, "a"), (&modest, "b"), (&modest, "c"), (&node.admin, "a")] {
        caller.must("PUT", &format!("/v1/producers/{name}"), &NULL).unwrap();
    }
    node.admin.must("DELETE", "/v1/security/users/greedy", &NULL).unwrap();
    let node = node.restart(&[]).unwrap();
    let admin = &node.admin;
    let greedy = admin.user("greedy", &["allow all topic t"]).unwrap();
    assert_eq!(produce(&greedy).status, 200);
    assert_eq!(produce(&admin.with(&modest.token)).code(), "producer-fenced");
    assert_eq!(greedy.must("PUT", "/v1/producers/a", &NULL).unwrap()["epoch"], 32_769);
    holds(&node, "producer_names", 1..=1);

    admin.must("DELETE", &format!("{NAMES}?principal=User:modest&name=b"), &NULL).unwrap();
    let page = |more: &str| admin.must("GET", &format!("{NAMES}?principal=User:modest&limit=1{more}"), &NULL).unwrap();
    let second = page(&format!("&page_token={}", page("")["next_page_token"].as_str().unwrap()));
    assert_eq!(second, json!({"items": [{"principal": "User:modest", "name": "c", "epoch": 32_768}]}));

    for wrong in ["", "?name=a", "?principal=User:modest&name="] {
        assert_eq!(admin.call("DELETE", &format!("{NAMES}{wrong}"), &NULL).unwrap().status / 100, 4, "{wrong}");
    }
    admin.must("DELETE", &format!("{NAMES}?principal=User:modest"), &NULL).unwrap();
    assert_eq!(page("")["items"], json!([]));
    assert_eq!(produce(admin).code(), "producer-fenced");
}

/// All tokens and sockets of a user share one part of the memory for filters, which is free again when they end.
#[test]
fn filters_leave_room_for_others() {
    let (node, [greedy, modest]) = two_users(&[]);
    let subscribes = |socket: &mut Socket, sub: u32| {
        socket.send(&json!({"op": "subscribe", "id": sub, "sub": sub, "topic": "t", "contains": "x"})).unwrap();
        let response = until(socket, &["ok", "error"]);
        assert!(response["op"] == "ok" || response["problem"]["code"] == "overloaded", "{response}");
        response["op"] == "ok"
    };
    let mut sockets: Vec<_> = (0..11).map(|_| greedy.mint(&json!({})).unwrap().socket().unwrap()).collect();
    assert!(!sockets.iter_mut().all(|socket| (0..100).all(|sub| subscribes(socket, sub))));
    assert!(subscribes(&mut modest.socket().unwrap(), 0));

    holds(&node, "filter_bytes", 191 << 20..=192 << 20);
    holds(&node, "subscription_bytes", 1..);
    drop(sockets);
    holds(&node, "filter_bytes", ..=0);
}

/// Bodies that do not end take only their user's part of the memory for requests.
#[test]
fn unfinished_bodies_leave_room_for_others() {
    let (node, [greedy, modest]) =
        two_users(&["--set", "limit.in.flight.bytes=1048576", "--set", "limit.body.bytes=1000000"]);
    let begin = |bytes: usize| {
        let request =
            Request::new("POST", "/v1/topics/t/raw").header("authorization", format!("Bearer {}", greedy.token));
        let mut connection = connect(greedy.address).unwrap();
        connection.write_all(&request.body(vec![b'x'; bytes]).length("1000000").bytes(greedy.address)).unwrap();
        connection
    };
    assert_eq!(read_answer(&mut begin(790_000), false).unwrap().code(), "overloaded");

    let _held = begin(780_000);
    holds(&node, "request_bytes", 780_000..);
    assert_eq!(write(&modest, "t", &"x".repeat(50_000)), 200);
}

/// The response exceeds the per-user limit. It is not one that its handler counts.
#[test]
fn any_large_response_counts() {
    let (_node, [greedy, _]) =
        two_users(&["--set", "limit.in.flight.bytes=1048576", "--set", "limit.body.bytes=1000000"]);
    greedy.must("PUT", "/v1/topics/wide", &json!({"partitions": 200})).unwrap();
    let statuses = [0..100, 100..200].map(|partitions| {
        let offset = |partition| json!({"topic": "wide", "partition": partition, "next_offset": 0, "metadata": "m".repeat(4_000)});
        greedy.must("PUT", "/v1/groups/g/offsets", &json!({"offsets": Vec::from_iter(partitions.map(offset))})).unwrap();
        greedy.call("GET", "/v1/groups/g/offsets", &NULL).unwrap().status
    });
    assert_eq!(statuses, [200, 503]);
}

/// Each response has 4 MB, and none is read. All 150 requests reach the coordinator at about the same time.
#[test]
fn concurrent_descriptions_take_bounded_memory() {
    let (node, [greedy, _]) = two_users(&["--set", "limit.in.flight.bytes=33554432"]);
    greedy.must("PUT", "/v1/topics/wide", &json!({"partitions": 1_000})).unwrap();
    for first in (0..1_000).step_by(100) {
        let metadata = "m".repeat(4_000);
        let offset = |index| json!({"topic": "wide", "partition": index, "next_offset": 0, "metadata": metadata});
        let offsets = Vec::from_iter((first..first + 100).map(offset));
        greedy.must("PUT", "/v1/groups/g/offsets", &json!({"offsets": offsets})).unwrap();
    }
    let peak_mib = || memory_bytes(node.process.id(), "VmHWM").unwrap() >> 20;
    let before = peak_mib();

    let head = "GET /v1/groups/g/offsets HTTP/1.1\r\nhost: localhost";
    let request = format!("{head}\r\nauthorization: Bearer {}\r\n\r\n", greedy.token);
    let mut streams = Vec::from_iter((0..150).map(|_| connect(greedy.address).unwrap()));
    streams.iter_mut().for_each(|stream| stream.write_all(request.as_bytes()).unwrap());
    streams.iter_mut().for_each(|stream| stream.read_exact(&mut [0; 12]).unwrap());
    assert!(peak_mib() - before < 300, "from {before} to {} MiB", peak_mib());
}

#[test]
fn the_partitions_of_a_queue_count_for_its_owner() {
    let (node, [greedy, _]) = two_users(&[]);
    greedy.must("PUT", "/v1/topics/wide", &json!({"partitions": 512})).unwrap();
    greedy.must("PUT", "/v1/queues/q", &json!({"topics": ["wide"]})).unwrap();
    holds(&node, "queues", 3..=3);
    holds(&node, "queue_bytes", 512 << 10..600 << 10);
}

/// The index of a reader of the state counts for its user.
#[test]
fn key_indexes_have_an_owner() {
    let (node, [greedy, _]) = two_users(&[]);
    greedy.must("PUT", "/v1/topics/state", &json!({"partitions": 1, "config": {"cleanup.policy": "compact"}})).unwrap();
    greedy
        .must("POST", "/v1/topics/state/records", &json!({"records": [{"key": "k".repeat(5_000), "value": 1}]}))
        .unwrap();
    greedy.must("GET", "/v1/topics/state/stream?at=state&follow=false", &NULL).unwrap();
    holds(&node, "state_index_bytes", 5_000..6_000);
}

/// The groups of a user take only a part of their coordinator, also after a crash. Only administrators see their owner.
#[test]
fn groups_leave_room_for_others() {
    let (node, [greedy, modest]) = two_users(&[]);
    let mut groups =
        (0..).map(|number| format!("g{number}")).filter(|name| GroupId::new(name).unwrap().partition(50) == 0);
    let topics: Vec<_> = (0..1_000).map(|number| format!("{number:0249}")).collect();
    let body = json!({"topics": topics, "session_timeout_ms": 600_000, "max_poll_interval_ms": 600_000});
    let mut join = |caller: &Caller| {
        caller.call("PUT", &format!("/v1/groups/{}/members/m", groups.next().unwrap()), &body).unwrap()
    };
    assert_eq!((0..120).take_while(|_| join(&greedy).status < 300).count(), 111);

    let node = node.restart(&[]).unwrap();
    let modest = node.admin.with(&modest.token);
    assert_eq!(join(&node.admin.with(&greedy.token)).code(), "overloaded");
    assert!(join(&modest).status < 300);
    holds(&node, "group_bytes", 31 << 20..=32 << 20);

    let names_owner = |list: Value| list.to_string().contains("User:greedy");
    assert_eq!(
        [&node.admin, &modest].map(|caller| names_owner(caller.must("GET", "/v1/groups", &NULL).unwrap())),
        [true, false]
    );
}

#[test]
fn the_filters_of_long_polls_and_queues_count() {
    let (node, [greedy, _]) = two_users(&[]);
    let poll = Request::get("/v1/topics/t/partitions/0/records?at=latest&max_wait_ms=55000&contains=x");
    let poll = poll.header("authorization", format!("Bearer {}", greedy.token));
    let mut connection = connect(greedy.address).unwrap();
    connection.write_all(&poll.bytes(greedy.address)).unwrap();
    holds(&node, "filter_bytes", 256 << 10..);

    greedy.must("PUT", "/v1/queues/q", &json!({"topics": ["t"], "filter": "text.matches('a+')"})).unwrap();
    holds(&node, "queue_bytes", 512 << 10..);
}

/// The client grants a window of one byte, so the body stays on the node.
#[test]
fn a_small_response_counts_over_http2() {
    let (node, [greedy, _]) = two_users(&[]);
    greedy.must("PUT", "/v1/topics/wide", &json!({"partitions": 30})).unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let builder = tidegate_tests::http::library().no_proxy().http2_prior_knowledge();
    let client = builder.http2_initial_stream_window_size(1).build().unwrap();

    let request = client.get(format!("http://{}/v1/topics/wide", greedy.address)).bearer_auth(&greedy.token);
    let _unread = runtime.block_on(async { request.send().await.unwrap() });
    holds(&node, "response_bytes", 1 << 10..64 << 10);
}

/// Together the bodies are three times the memory. Three more clients only announce theirs, and come first.
#[test]
fn large_bodies_that_exceed_the_memory_all_complete() {
    let (_node, [greedy, _]) =
        two_users(&["--set", "limit.in.flight.bytes=16000000", "--set", "limit.body.bytes=4000000"]);
    greedy.must("PATCH", "/v1/topics/t", &json!({"config": {"max.message.bytes": "4000000"}})).unwrap();
    let body = json!({"records": vec![json!({"value": "x".repeat(500_000)}); 6]}).to_string();
    let request =
        Request::json("/v1/topics/t/records", body).header("authorization", format!("Bearer {}", greedy.token));
    let request = request.bytes(greedy.address);
    let send = |bytes: &[u8]| {
        let mut connection = connect(greedy.address).unwrap();
        connection.write_all(bytes).unwrap();
        connection
    };

    let _stalled = [(); 3].map(|()| send(&request[..2_000]));
    let produce = || read_answer(&mut send(&request), false).unwrap().status;
    let statuses = std::thread::scope(|scope| [(); 16].map(|()| scope.spawn(produce)).map(|it| it.join().unwrap()));
    assert_eq!(statuses, [200; 16]);
}

/// The first halves of the bodies alone are more than the memory.
#[test]
fn large_bodies_of_unknown_length_all_complete() {
    let (_node, [greedy, _]) =
        two_users(&["--set", "limit.in.flight.bytes=4000000", "--set", "limit.body.bytes=1000000"]);
    let record = json!({"value": "x".repeat(800_000)});
    for (path, media_type, body) in [
        ("records", "application/json", json!({"records": [record]})),
        ("records/stream", "application/x-ndjson", record),
    ] {
        let chunked = format!("{:x}\r\n{body}\r\n0\r\n\r\n", body.to_string().len());
        let request = Request::new("POST", &format!("/v1/topics/t/{path}"))
            .header("authorization", format!("Bearer {}", greedy.token))
            .header("content-type", media_type)
            .header("transfer-encoding", "chunked");
        let request = request.body(chunked).length("").bytes(greedy.address);
        let produce = || {
            let mut connection = connect(greedy.address).ok()?;
            for part in request.chunks(80_000) {
                connection.write_all(part).ok()?;
                std::thread::sleep(std::time::Duration::from_millis(20)); // The pace of a slow network.
            }
            Some(read_answer(&mut connection, false).ok()?.status)
        };
        let statuses = std::thread::scope(|scope| [(); 12].map(|()| scope.spawn(produce)).map(|it| it.join().unwrap()));
        assert_eq!(statuses, [Some(200); 12], "{media_type}");
    }
}

/// The responses are larger than the buffers of a socket. After the deletion, only they keep the file open.
#[test]
fn unread_batches_count_their_active_segment_once() {
    let (node, [greedy, _]) = two_users(&[]);
    assert!((0..16).all(|_| write(&greedy, "t", &"x".repeat(900_000)) == 200));
    let fetch = Request::get("/v1/topics/t/partitions/0/batches?offset=0&max_bytes=16000000");
    let fetch = fetch.header("authorization", format!("Bearer {}", greedy.token)).bytes(greedy.address);
    let readers = [(); 3].map(|()| {
        let mut reader = connect(greedy.address).unwrap();
        reader.write_all(&fetch).unwrap();
        reader.read_exact(&mut [0; 12]).unwrap();
        reader
    });

    node.admin.must("DELETE", "/v1/topics/t", &NULL).unwrap();
    holds(&node, "response_files", 1..=1);
    drop(readers);
    holds(&node, "response_files", 0..=0);
}

/// The unread bytes of eight waiting bodies would be more than the connection's flow-control window.
#[test]
fn waiting_bodies_leave_the_window_of_their_connection_open() {
    let (node, [greedy, _]) =
        two_users(&["--set", "limit.in.flight.bytes=8000000", "--set", "limit.body.bytes=4000000"]);
    let stalled = Request::new("POST", "/v1/topics/t/raw").header("authorization", format!("Bearer {}", greedy.token));
    let mut holder = connect(greedy.address).unwrap();
    holder.write_all(&stalled.body(vec![0; 3_900_000]).length("4000000").bytes(greedy.address)).unwrap();
    holds(&node, "upload_reserve_bytes", 3_000_000..);

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let client = tidegate_tests::http::library().no_proxy().http2_prior_knowledge().build().unwrap();
    let post = |bytes: usize| {
        let request = client.post(format!("http://{}/v1/topics/t/raw", greedy.address)).bearer_auth(&greedy.token);
        runtime.spawn(async move { request.body(vec![0; bytes]).send().await.map(|it| it.status().as_u16()).ok() })
    };
    assert_eq!(runtime.block_on(post(1)).unwrap(), Some(200));
    let large = [(); 8].map(|()| post(3_000_000));
    let waiting = || large.iter().filter(|request| !request.is_finished()).count();
    tidegate_tests::wait::until("the surplus is refused", || waiting() <= 3);

    assert_eq!(runtime.block_on(post(900_000)).unwrap(), Some(200));
    assert_eq!(waiting(), 3);
}

//! A node with a low limit on open files: partitions leave room for connections, and connections for partitions.

use std::io::Write;

use serde_json::json;
use tidegate_tests::http::{self, Request, connect, read_answer};
use tidegate_tests::process::Process;

/// A node raises its limit of open files and reserves some for connections. A topic that needs this reserve is refused
/// with `too-many-open-files` and nothing of it is created. The numbers of connections and partitions in `/v1/limits`
/// fit at the same time.
#[test]
fn partitions_leave_room_for_connections() {
    let data = tempfile::tempdir().unwrap();
    let few = "ulimit -Sn 100; ulimit -Hn 400";
    let node = Process::start_after(few, data.path(), &[]).unwrap();
    let address = node.address();
    let limits = http::get(address, "/v1/limits").unwrap().json();
    let connections = limits["connections"].as_u64().unwrap();
    let partitions = limits["partitions"].as_u64().unwrap();
    assert_eq!((connections, partitions), (132, 132), "400 files: 100 of its own, 18 each for responses and pushes");
    let create = |name: &str, partitions: u64| {
        let response = Request::json("/v1/topics", json!({"name": name, "partitions": partitions}).to_string())
            .send(address)
            .unwrap();
        (response.status, response.json()["code"].as_str().unwrap_or_default().to_owned())
    };
    assert_eq!(create("most", partitions - 1).0, 201);
    assert_eq!(create("more", 2), (503, "too-many-open-files".to_owned()));
    assert_eq!(http::get(address, "/v1/topics/more").unwrap().status, 404);
    assert_eq!(create("last", 1).0, 201);
    let grow = Request::new("PATCH", "/v1/topics/last")
        .header("content-type", "application/json")
        .body(r#"{"partitions":2}"#)
        .send(address)
        .unwrap();
    assert_eq!((grow.status, grow.code().as_str()), (503, "too-many-open-files"));
    assert_eq!(http::get(address, "/v1/topics/last").unwrap().json()["partitions"].as_array().map(Vec::len), Some(1));

    let ask = String::from_utf8(Request::get("/livez").bytes(address)).unwrap().replace("connection: close\r\n", "");
    let callers: Vec<_> = (0..connections)
        .map(|_| {
            let mut caller = connect(address).unwrap();
            caller.write_all(ask.as_bytes()).unwrap();
            assert_eq!(read_answer(&mut caller, false).unwrap().status, 200);
            caller
        })
        .collect();
    drop(callers);
    node.kill().unwrap();
    // Existing partitions are opened even if they exceed the limit.
    let node = Process::start_after("ulimit -n 300", data.path(), &[]).unwrap();
    let topic = http::get(node.address(), "/v1/topics/most").unwrap().json();
    assert!(topic["partitions"].as_array().unwrap().iter().all(|partition| partition["latest_offset"] == 0));
}

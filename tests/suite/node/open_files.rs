//! A node with a low limit on open files serves more partitions than it can keep open, and leaves room for connections.

use std::io::Write;
use std::net::SocketAddr;

use serde_json::json;
use tidegate_tests::http::{self, Request, connect, read_answer};
use tidegate_tests::process::Process;

const PARTITIONS: u64 = 500;
const FEW_FILES: &str = "ulimit -Sn 100; ulimit -Hn 400";

fn create(address: SocketAddr, name: &str, partitions: u64) -> http::Answer {
    Request::json("/v1/topics", json!({"name": name, "partitions": partitions}).to_string()).send(address).unwrap()
}

fn write_to_each_partition(address: SocketAddr) {
    let records = Vec::from_iter((0..PARTITIONS).map(|partition| json!({"partition": partition, "value": partition})));
    let response =
        Request::json("/v1/topics/t/records", json!({"records": records}).to_string()).send(address).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
}

/// The node is killed while the journal has records of more partitions than the next process can open at once.
#[test]
fn partitions_outnumber_the_open_files() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after("ulimit -n 4096", data.path(), &[]).unwrap();
    assert_eq!(create(node.address(), "t", PARTITIONS).status, 201);
    write_to_each_partition(node.address());
    node.kill().unwrap();

    let node = Process::start_after(FEW_FILES, data.path(), &[]).unwrap();
    assert!(node.prints("replayed the journal"), "{}", node.output());
    assert!(!node.output().contains("could not replay the journal"), "{}", node.output());

    let address = node.address();
    let limits = http::get(address, "/v1/limits").unwrap().json();
    assert_eq!([&limits["connections"], &limits["partition_files"]], [132, 132], "of 400 files, 136 have other uses");
    write_to_each_partition(address);

    let ask = String::from_utf8(Request::get("/livez").bytes(address)).unwrap().replace("connection: close\r\n", "");
    let open_connection = |_| {
        let mut caller = connect(address).unwrap();
        caller.write_all(ask.as_bytes()).unwrap();
        assert_eq!(read_answer(&mut caller, false).unwrap().status, 200);
        caller
    };
    let _callers = Vec::from_iter((0..125).map(open_connection));

    for partition in 0..PARTITIONS {
        let page = http::get(address, &format!("/v1/topics/t/partitions/{partition}/records?offset=0")).unwrap().json();
        let values = page["records"].as_array().map(|records| Vec::from_iter(records.iter().map(|it| &it["value"])));
        assert_eq!(json!(values), json!([partition, partition]), "{page}");
    }
}

/// A topic that would exceed `limit.partitions` is rejected, and nothing of it is created.
#[test]
fn the_number_of_partitions_is_limited() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &["--set", "limit.partitions=10"]).unwrap();
    let address = node.address();
    assert_eq!(create(address, "most", 9).status, 201);

    let refused = create(address, "more", 2);
    assert_eq!((refused.status, refused.code().as_str()), (409, "too-many-partitions"));
    assert_eq!(http::get(address, "/v1/topics/more").unwrap().status, 404);
    assert_eq!(create(address, "last", 1).status, 201);

    let grow = Request::new("PATCH", "/v1/topics/last").header("content-type", "application/json");
    assert_eq!(grow.body(r#"{"partitions":2}"#).send(address).unwrap().code(), "too-many-partitions");
    assert_eq!(http::get(address, "/v1/topics/last").unwrap().json()["partitions"].as_array().map(Vec::len), Some(1));
    node.kill().unwrap();

    // Existing partitions are opened even if they exceed the limit.
    let node = Process::start_with(data.path(), &["--set", "limit.partitions=5"]).unwrap();
    let topic = http::get(node.address(), "/v1/topics/most").unwrap().json();
    assert!(topic["partitions"].as_array().unwrap().iter().all(|partition| partition["latest_offset"] == 0));
}

#[test]
#[ignore = "make test-long"]
fn idle_partitions_close_their_files() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_after(FEW_FILES, data.path(), &[]).unwrap();
    assert_eq!(create(node.address(), "t", PARTITIONS).status, 201);
    write_to_each_partition(node.address());

    http::await_metric(node.address(), "tidegate_partition_files_open", 132).unwrap();
    http::await_metric(node.address(), "tidegate_partition_files_open", 66).unwrap();
}

//! Requests that many tests send: they create a topic, or read partition 0 of the topic `t`.

use std::fmt::Display;
use std::net::SocketAddr;

use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;

/// Creates the topic that the JSON in `body` describes.
#[track_caller]
pub(crate) fn create_topic(address: SocketAddr, body: impl Display) {
    let created = Request::json("/v1/topics", body.to_string()).send(address).unwrap();
    assert_eq!(created.status, 201, "{}", created.text());
}

/// Gets a resource of the partition, such as `offsets`.
pub(crate) fn get(node: &Process, what: &str) -> Answer {
    http::get(node.address(), &format!("/v1/topics/t/partitions/0/{what}")).unwrap()
}

pub(crate) fn log_end(node: &Process) -> u64 {
    get(node, "offsets").json()["latest_offset"].as_u64().unwrap()
}

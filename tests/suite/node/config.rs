//! Cluster configs: set from the node's configuration at the first start, changed by requests, and used by all topics
//! without their own value.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;
use tidegate_tests::wait::until;

use crate::topic::create_topic;

fn change(address: SocketAddr, body: &Value) -> Answer {
    let request = Request::new("PATCH", "/v1/cluster/config").header("content-type", "application/json");
    request.body(body.to_string()).send(address).unwrap()
}

fn config_of(address: SocketAddr, path: &str, name: &str) -> (String, String) {
    let entry = &http::get(address, path).unwrap().json()["config"][name];
    (entry["value"].as_str().unwrap().to_owned(), entry["source"].as_str().unwrap().to_owned())
}

fn pair(value: &str, source: &str) -> (String, String) {
    (value.to_owned(), source.to_owned())
}

/// The configs of a node are stored at the first start of a cluster and never later. A change applies at once to
/// existing topics (size limit and retention), but not to topics with their own value. A restart keeps the change and
/// warns about values of the node that differ.
#[test]
fn topics_use_cluster_configs() {
    let data = tempfile::tempdir().unwrap();
    let arguments =
        ["--set", "log.retention.hours=24", "--set", "num.partitions=3", "--set", "log.retention.check.interval.ms=20"];
    let node = Process::start_with(data.path(), &arguments).unwrap();
    let address = node.address();
    let create = |body: Value| create_topic(address, body);
    create(json!({"name": "t"}));
    create(json!({"name": "own", "partitions": 1, "config": {"max.message.bytes": "1048588", "retention.ms": "-1"}}));
    assert_eq!(http::get(address, "/v1/topics/t").unwrap().json()["partitions"].as_array().map(Vec::len), Some(3));
    assert_eq!(config_of(address, "/v1/topics/t", "retention.ms"), pair("86400000", "cluster"));
    assert_eq!(config_of(address, "/v1/cluster/config", "log.retention.ms"), pair("86400000", "cluster"));
    assert_eq!(config_of(address, "/v1/cluster/config", "log.segment.bytes"), pair("1073741824", "default"));

    let produce = |topic: &str| {
        let record = json!({"records": [{"text": "x".repeat(5_000), "partition": 0}]});
        Request::json(&format!("/v1/topics/{topic}/records"), record.to_string()).send(address).unwrap().status
    };
    assert_eq!((produce("t"), produce("own")), (200, 200));
    let response = change(address, &json!({"config": {"message.max.bytes": "2048", "log.retention.ms": "1"}}));
    assert_eq!(
        (response.status, &response.json()["config"]["message.max.bytes"]),
        (200, &json!({"value": "2048", "source": "cluster"}))
    );
    assert_eq!((produce("t"), produce("own")), (413, 200));
    assert_eq!(config_of(address, "/v1/topics/own", "max.message.bytes"), pair("1048588", "topic"));
    let earliest = |topic: &str| {
        http::get(address, &format!("/v1/topics/{topic}/partitions/0/offsets")).unwrap().json()["earliest_offset"]
            .clone()
    };
    until("retention follows the topic's own default", || earliest("t") == 1);
    assert_eq!(earliest("own"), 0);

    assert_eq!(
        change(address, &json!({"config": {"message.max.bytes": null}, "reset": ["log.retention.hours"]})).status,
        200
    );
    assert_eq!(produce("t"), 200);
    assert_eq!(config_of(address, "/v1/topics/t", "retention.ms"), pair("604800000", "default"));
    assert_eq!(change(address, &json!({"config": {"log.roll.hours": "1"}})).status, 200);
    node.kill().unwrap();

    let node = Process::start_with(data.path(), &arguments).unwrap();
    assert_eq!(config_of(node.address(), "/v1/topics/t", "retention.ms"), pair("604800000", "default"));
    assert_eq!(config_of(node.address(), "/v1/topics/t", "segment.ms"), pair("3600000", "cluster"));
    assert!(
        node.prints("flag --set says log.retention.ms=86400000, but the cluster uses 604800000"),
        "{}",
        node.output()
    );
    assert!(!node.output().contains("num.partitions"), "that is the same: {}", node.output());
}

/// An unknown name, an invalid value, and a config that is both set and reset are refused with its name, and nothing of
/// the request is applied.
#[test]
fn invalid_configs_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    for (body, code, field, names) in [
        (
            json!({"config": {"log.roll.hours": "1", "log.retention.hour": "1"}}),
            "unknown-config",
            "did_you_mean",
            "log.retention.ms",
        ),
        (json!({"reset": ["retention.ms"]}), "unknown-config", "config", "retention.ms"),
        (
            json!({"config": {"log.roll.hours": "1", "log.retention.hours": "0"}}),
            "validation-failed",
            "errors",
            "/config/log.retention.hours",
        ),
        (
            json!({"config": {"log.roll.hours": "1"}, "reset": ["log.roll.hours"]}),
            "validation-failed",
            "errors",
            "/reset/0",
        ),
        (json!({"config": {"log.roll.ms": 1}}), "malformed-body", "detail", "string"),
    ] {
        let response = change(node.address(), &body);
        assert_eq!(response.code(), code, "{body}");
        assert!(response.json()[field].to_string().contains(names), "{body}: {}", response.text());
    }
    assert_eq!(config_of(node.address(), "/v1/cluster/config", "log.roll.ms"), pair("604800000", "default"));
}

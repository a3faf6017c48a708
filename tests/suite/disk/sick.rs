//! A disk whose syncs fail: a tracer makes every sync call of a real node return an I/O error, until the tracer is
//! stopped.

use std::time::Duration;

use serde_json::{Value, json};
use tidegate_tests::disk::ChangedSyncs;
use tidegate_tests::http::{self, Request};
use tidegate_tests::process::{self, Process};
use tidegate_tests::wait::poll;

use crate::topic::create_topic;

/// A node tries again after one second, and then after half a minute.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

fn produce(node: &Process, value: &str) -> (u16, Value) {
    let response = Request::json("/v1/topics/t/records", json!({"records": [{"value": value}]}).to_string())
        .send(node.address())
        .unwrap();
    (response.status, response.json())
}

fn get(node: &Process, path: &str) -> Value {
    http::get(node.address(), path).unwrap().json()
}

/// After a failed sync, every report of the node's health names the partition and the file. When the disk works again,
/// the partition accepts records without a restart, and all acknowledged records exist, also after `kill -9`.
#[test]
fn failed_syncs_are_reported_and_repaired() {
    let scratch = tempfile::tempdir().unwrap();
    let node = Process::start(scratch.path()).unwrap();
    create_topic(node.address(), json!({"name": "t", "partitions": 1}));
    assert_eq!(produce(&node, "kept").0, 200);
    let Some(sickness) = ChangedSyncs::of(node.id(), "fdatasync", "error=EIO") else { return };
    assert_eq!(produce(&node, "in doubt").0, 504);
    let refused = produce(&node, "refused");
    assert_eq!((refused.0, &refused.1["code"]), (503, &json!("storage-failed")));
    let is_named = |health: &Value| {
        let fault = &health["faults"][0];
        let reported = (&health["status"], &fault["code"], &fault["topic"], &fault["partition"]);
        assert_eq!(reported, (&json!("degraded"), &json!("partition-read-only"), &json!("t"), &json!(0)), "{health}");
        assert!(fault["detail"].as_str().unwrap().contains("t-0/00000000000000000000.log"), "{health}");
    };
    is_named(&get(&node, "/v1/cluster")["health"]);
    let topic = get(&node, "/v1/topics/t");
    is_named(&topic["health"]);
    assert_eq!(topic["partitions"][0]["state"], "read-only");
    let ready = get(&node, "/readyz?verbose");
    is_named(&ready["health"]);
    assert_eq!((&ready["status"], get(&node, "/readyz")), (&json!("ready"), json!({"status": "ready"})));
    let url = node.url();
    for verb in [&["cluster", "health"][..], &["topic", "health"], &["doctor"]] {
        let (code, said, _) = process::run(&[verb, &["--server", &url]].concat()).unwrap();
        assert!(
            code == Some(6) && said.contains("partition-read-only") && said.contains("000.log"),
            "{verb:?}: {code:?} {said}"
        );
    }
    let metrics = || http::get(node.address(), "/metrics").unwrap().text();
    let counted = poll(RECOVERY_TIMEOUT, || metrics().find("tidegate_partitions{state=\"read-only\"} 1"));
    assert!(counted.is_some(), "{}", metrics());

    drop(sickness);
    let written = poll(RECOVERY_TIMEOUT, || (produce(&node, "next").0 == 200).then_some(()));
    assert!(written.is_some(), "{}", node.output());
    assert_eq!(get(&node, "/v1/cluster")["health"], json!({"status": "healthy", "faults": [], "fault_count": 0}));
    node.kill().unwrap();
    let node = Process::start(scratch.path()).unwrap();
    let page = get(&node, "/v1/topics/t/partitions/0/records?offset=0");
    let read: Vec<_> =
        page["records"].as_array().unwrap().iter().map(|record| record["value"].as_str().unwrap()).collect();
    assert!(read == ["kept", "next"] || read == ["kept", "in doubt", "next"], "{read:?}");
}

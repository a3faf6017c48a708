//! `__consumer_offsets` has the state of all groups: clients can read it, and cannot change it.

use serde_json::json;
use tidegate_tests::http::{self, Request};
use tidegate_tests::process::{self, Process};
use tidegate_types::GroupId;

use crate::groups::Member;
use crate::topic::create_topic;

const BATCHES: &str = "application/vnd.tidegate.batches";

/// No way to write records, and no change of topics, works for an internal topic. Lists, backups and health treat it as
/// part of the node.
#[test]
fn clients_cannot_change_internal_topics() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"orders"}"#);
    let mut member = Member::join(&node, "g", "m", &json!({"topics": ["orders"]}));
    member.poll(0);
    let topic = "/v1/topics/__consumer_offsets";
    let partition = format!("{topic}/partitions/{}", GroupId::new("g").unwrap().partition(50));
    let read = || http::get(node.address(), &format!("{partition}/batches?offset=0")).unwrap();
    let before = read();
    assert!(before.status == 200 && !before.body.is_empty(), "it can be read");

    let typed = |target: &str, content_type: &str, body: &[u8]| {
        Request::new("POST", target).header("content-type", content_type).header("record-key", "k").body(body)
    };
    let records = r#"{"records":[{"key":"k","value":1}]}"#;
    let change = |method: &str, target: &str, body: &str| {
        Request::new(method, target).header("content-type", "application/json").body(body)
    };
    let requests = [
        Request::json(&format!("{topic}/records"), records),
        Request::json(&format!("{partition}/records"), records),
        typed(&format!("{topic}/records/stream"), "application/x-ndjson", br#"{"key":"k","value":1}"#),
        typed(&format!("{topic}/values"), "application/json", b"[1]"),
        typed(&format!("{topic}/raw"), "text/plain", b"x"),
        typed(&format!("{partition}/batches"), BATCHES, &before.body),
        typed("/topics/__consumer_offsets", "application/vnd.kafka.json.v2+json", records.as_bytes()),
        Request::json(&format!("{partition}/trim"), r#"{"before_offset":1}"#),
        change("PATCH", topic, r#"{"partitions":51}"#),
        change("PATCH", topic, r#"{"config":{"cleanup.policy":"delete"}}"#),
        change("DELETE", topic, ""),
        change("PUT", "/v1/topics/__tidegate_mine", "{}"),
        Request::json("/v1/topics", r#"{"name":"__tidegate_mine"}"#),
    ];
    for request in requests {
        let response = request.send(node.address()).unwrap();
        assert_eq!(response.status, 422, "{request:?}: {}", response.text());
    }
    assert_eq!(read().body, before.body, "nothing was written");
    let described = http::get(node.address(), topic).unwrap().json();
    assert_eq!((described["partitions"].as_array().unwrap().len(), &described["internal"]), (50, &json!(true)));

    let run = |arguments: &[&str]| {
        let (code, out, err) = process::run(&[arguments, &["--server", &node.url()]].concat()).unwrap();
        assert_eq!(code, Some(0), "{arguments:?}: {out}{err}");
        out.trim_end().to_owned()
    };
    assert_eq!(run(&["topic", "list", "-o", "name"]), "orders");
    assert_eq!(run(&["topic", "list", "__*", "-o", "name"]), "__consumer_offsets");
    assert_eq!(run(&["cluster", "health"]), "healthy");
    let backup = data.path().join("backup");
    run(&["backup", "create", backup.to_str().unwrap()]);
    assert!(
        !std::fs::read_dir(&backup).unwrap().any(|entry| entry
            .unwrap()
            .file_name()
            .to_string_lossy()
            .contains("__consumer"))
    );
}

//! The paths of the Kafka REST proxy: senders that are made for it produce here without changes.

use serde_json::{Value, json};
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::process::Process;

use crate::topic::create_topic;

const JSON: &str = "application/vnd.kafka.json.v2+json";
const BINARY: &str = "application/vnd.kafka.binary.v2+json";

fn start() -> (tempfile::TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t","partitions":1}"#);
    (data, node)
}

fn post(path: &str, content_type: &str, body: &str) -> Request {
    Request::new("POST", path).header("Content-Type", content_type).body(body)
}

/// All records of the topic, without their offsets and the timestamps that the node gave them.
fn records(node: &Process) -> Vec<Value> {
    let response = Request::get("/v1/topics/t/partitions/0/records?offset=0").send(node.address()).unwrap();
    let mut records = response.json()["records"].as_array().unwrap().clone();
    for record in &mut records {
        let fields = record.as_object_mut().unwrap();
        fields.retain(|name, value| {
            !matches!(name.as_str(), "partition" | "offset") && (name != "timestamp" || *value == 77)
        });
    }
    records
}

/// The requests of real senders, as their sources build them, and the records that they become.
fn requests_of_senders() -> [(Request, Vec<Value>); 8] {
    let fluent_bit = |body| post("/topics/t", JSON, body).header("User-Agent", "Fluent-Bit");
    let alert = r#"{"description":"[FIRING:1] cpu","client":"Grafana","alert_state":"alerting","client_url":"http://localhost:3000/alerting/list"}"#;
    [
        (
            fluent_bit(r#"{"records":[{"value":{"@timestamp":"2026-12-23T07:00:00.000000001Z","cpu_p":1.50}}]}"#),
            vec![json!({"value": {"@timestamp": "2026-12-23T07:00:00.000000001Z", "cpu_p": 1.50}})],
        ),
        (
            fluent_bit(
                r#"{"records":[{"partition":0,"key":"host-1","value":{"log":"a"}},{"partition":0,"key":"host-1","value":{"log":"b"}}]}"#,
            ),
            vec![json!({"key": "host-1", "value": {"log": "a"}}), json!({"key": "host-1", "value": {"log": "b"}})],
        ),
        (
            // Grafana's contact point, API version v2.
            post("/topics/t", JSON, &format!(r#"{{"records":[{{"value":{alert}}}]}}"#))
                .header("Accept", "application/vnd.kafka.v2+json")
                .header("User-Agent", "Grafana"),
            vec![json!({"value": serde_json::from_str::<Value>(alert).unwrap()})],
        ),
        (
            // falcosidekick: the event as base64, and a line feed behind the body.
            post("/topics/t", BINARY, "{\"records\":[{\"value\":\"eyJydWxlIjoiVGVzdCBydWxlIn0=\"}]}\n")
                .header("User-Agent", "Falcosidekick"),
            vec![json!({"text": r#"{"rule":"Test rule"}"#})],
        ),
        (
            // Fleet, whose default is the media type of version 1.
            post("/topics/t", "application/vnd.kafka.json.v1+json", r#"{"records":[{"value":{"name":"uptime"}}]}"#)
                .header("Timestamp", "1766473200.123456"),
            vec![json!({"value": {"name": "uptime"}})],
        ),
        (
            // rsyslog's omhttp with batch.format="kafkarest": a type that does not say whether values are JSON.
            post(
                "/topics/t",
                "application/vnd.kafka.v1+json",
                r#"{"records":[{"value":{"message":"a"}},{"value":{"message":"b"}}]}"#,
            ),
            vec![json!({"value": {"message": "a"}}), json!({"value": {"message": "b"}})],
        ),
        (
            // The fields of Strimzi's bridge.
            post(
                "/topics/t",
                JSON,
                r#"{"records":[{"key":7,"value":null,"timestamp":77,"headers":[{"key":"a","value":"Yg=="}]}]}"#,
            ),
            vec![json!({"key": "7", "tombstone": true, "timestamp": 77, "headers": [{"name": "a", "value": "b"}]})],
        ),
        (
            post("/topics/t/partitions/0", "application/json; charset=utf-8", r#"{"records":[{"value":[1.10]}]}"#),
            vec![json!({"value": [1.10]})],
        ),
    ]
}

/// Each sender's records are written. Fluent Bit sends a request again unless it gets status 200 and a body.
#[test]
fn senders_get_in_unchanged() {
    let (_data, node) = start();
    let mut expected = Vec::new();
    for (request, written) in requests_of_senders() {
        let response = request.send(node.address()).unwrap();
        let offset = |offset| json!({"partition": 0, "offset": offset, "error_code": null, "error": null});
        let offsets: Vec<_> = (expected.len()..expected.len() + written.len()).map(offset).collect();
        assert_eq!(
            response.json(),
            json!({"offsets": offsets, "key_schema_id": null, "value_schema_id": null}),
            "{}",
            response.text()
        );
        assert_eq!((response.status, response.header("content-type")), (200, Some("application/vnd.kafka.v2+json")));
        expected.extend(written);
    }
    assert_eq!(records(&node), expected);
}

/// Fleet asks for its topic when it starts, and stops unless it gets status 200.
#[test]
fn topics_can_be_asked_for() {
    let (_data, node) = start();
    for (path, status, body) in [
        ("/topics/?topic=t", 200, json!(["t"])),
        ("/topics", 200, json!(["t"])),
        ("/topics/?topic=u", 404, json!(40401)),
    ] {
        let response = Request::get(path).send(node.address()).unwrap();
        let found = if status == 200 { response.json() } else { response.json()["error_code"].clone() };
        assert_eq!((response.status, found), (status, body), "{path}");
    }
}

/// An error has its status, the code of the proxy and a message. Nothing is written, not even the valid records of the
/// request.
#[test]
fn errors_are_those_of_the_proxy() {
    let (_data, node) = start();
    let good = r#"{"records":[{"value":1}]}"#;
    let avro = r#"{"value_schema":"\"int\"","records":[{"value":1}]}"#;
    for (request, status, error_code, words) in [
        (post("/topics/nowhere", JSON, good), 404, 40401, "PUT /v1/topics/nowhere creates it"),
        (post("/topics/t/partitions/9", JSON, good), 404, 40402, "partition"),
        (post("/topics/t", "application/vnd.kafka.avro.v2+json", avro), 415, 415, "schema registry"),
        (post("/topics/t", "text/plain", good), 415, 415, "JSON and base64"),
        (post("/topics/t", BINARY, r#"{"records":[{"value":"AAE="},{"value":"?"}]}"#), 400, 400, "base64"),
        (post("/topics/t", "application/json", r#"{"records":[{"value":"AAE="}]}"#), 400, 400, BINARY),
        (post("/topics/t", JSON, r#"{"records":[{"value":1},{"vlaue":1}]}"#), 400, 400, "no such field"),
        (post("/topics/t", JSON, r#"{"records":[]}"#), 422, 422, "at least one record"),
        (post("/topics/t", JSON, r#"{"records":[{"value":1},{"value":1,"partition":9}]}"#), 404, 40402, "partition"),
        (post("/topics/t?async=true", JSON, good), 400, 400, "async"),
        (post("/topics/t", JSON, good).host("evil.example"), 403, 403, ""),
        (post("/v3/clusters/c/topics/t/records", "application/json", "{}"), 404, 404, "POST /topics/{name}"),
        (post("/consumers/g", "application/vnd.kafka.v2+json", "{}"), 404, 404, "joins a consumer group"),
    ] {
        let response: Answer = request.send(node.address()).unwrap();
        let error = response.json();
        assert_eq!(
            (response.status, &error["error_code"]),
            (status, &json!(error_code)),
            "{words}: {}",
            response.text()
        );
        assert!(error["message"].as_str().unwrap().contains(words), "{words}: {}", response.text());
    }
    assert_eq!(records(&node), [Value::Null; 0]);
}

/// A request with an `Idempotency-Key` is written once, and the same body in the other form is another request.
#[test]
fn retries_are_written_once() {
    let (_data, node) = start();
    let send = |content_type, body| {
        post("/topics/t", content_type, body).header("Idempotency-Key", "k1").send(node.address()).unwrap()
    };
    let body = r#"{"records":[{"value":"AAE="}]}"#;
    let first = send(JSON, body);
    let again = send(JSON, body);
    assert_eq!((first.status, again.header("idempotency-replayed"), again.json()), (200, Some("true"), first.json()));
    assert_eq!(send(BINARY, body).status, 422);
    assert_eq!(records(&node), [json!({"value": "AAE="})]);
}

/// A request with more records than a batch can hold is written completely and in order, or not at all. Fluent Bit
/// sends two megabytes at a time, and drops them after an error.
#[test]
fn large_requests_are_written_in_order() {
    const COUNT: usize = 25_000;
    let (_data, node) = start();
    let body = |last: &str| {
        let values: String =
            (0..COUNT).map(|n| format!(r#"{{"value":{{"n":{n},"log":"{}"}}}},"#, "x".repeat(60))).collect();
        format!(r#"{{"records":[{values}{last}]}}"#)
    };
    let refused = post("/topics/t", JSON, &body(r#"{"value":1,"partition":5}"#)).send(node.address()).unwrap();
    assert_eq!((refused.status, &refused.json()["index"]), (404, &json!(COUNT)), "{}", refused.text());
    let written = post("/topics/t", JSON, &body(r#"{"value":"last"}"#)).header("Idempotency-Key", "k");
    let response = written.send(node.address()).unwrap();
    let offsets: Vec<_> =
        response.json()["offsets"].as_array().unwrap().iter().map(|entry| entry["offset"].as_u64().unwrap()).collect();
    assert_eq!((response.status, offsets), (200, (0..=COUNT as u64).collect()));
    assert_eq!(written.send(node.address()).unwrap().json(), response.json());
    for (offset, value) in [(0, r#""n":0,"#), (17_000, r#""n":17000,"#), (COUNT, r#""last""#)] {
        let record = Request::get(&format!("/v1/topics/t/partitions/0/records/{offset}")).send(node.address()).unwrap();
        assert!(record.text().contains(value), "{}", record.text());
    }
}

//! Plain events: JSON values and lines of text become records as log shippers send them, without a template.

use std::io::Write;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request, connect, read_answer};
use tidegate_tests::process::Process;

use crate::topic::{create_topic, log_end};

/// The tests' topic has one partition, so that the order of the records is known.
fn start() -> (tempfile::TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t"}"#);
    (data, node)
}

fn values(query: &str, content_type: &str, body: impl Into<Vec<u8>>) -> Request {
    let request = Request::new("POST", &format!("/v1/topics/t/values{query}")).body(body);
    if content_type.is_empty() { request } else { request.header("content-type", content_type) }
}

/// The records from `offset` on, without their positions. Waits until there is at least one.
fn records(node: &Process, offset: u64) -> Vec<Value> {
    let target = format!("/v1/topics/t/partitions/0/records?offset={offset}&max_wait_ms=30000&max_records=10000");
    let response = http::get(node.address(), &target).unwrap().json();
    let without_position = |record: &Value| {
        let mut record = record.as_object().unwrap().clone();
        record.retain(|name, _| name != "offset" && name != "partition");
        Value::Object(record)
    };
    response["records"].as_array().unwrap().iter().map(without_position).collect()
}

fn committed(response: &Answer) -> u64 {
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()["committed_records"].as_u64().unwrap()
}

/// The bodies that log shippers send by default become one record for each event. Where the time is named, each record
/// has its own.
#[test]
fn default_requests_of_senders() {
    const FORM: &str = "application/x-www-form-urlencoded";
    let (_data, node) = start();
    let time = 1_766_473_200_123_i64;
    let fluent_bit = r#"{"date":1766473200.123456,"log":"a"}"#;
    let vector = r#"{"message":"a","timestamp":"2025-12-23T07:00:00.123456789Z"}"#;
    let logstash = r#"{"@timestamp":"2025-12-23T07:00:00.123Z","message":"a"}"#;
    let syslog = "Dec 23 07:00:00 web-1 sshd[7]: Accepted publickey";
    let event = |event: &str| json!({"value": serde_json::from_str::<Value>(event).unwrap(), "timestamp": time});
    for (query, content_type, body, expected) in [
        // Fluent Bit: formats json, json_stream and json_lines.
        ("?timestamp=/date", "application/json", format!("[{fluent_bit},{fluent_bit}]"), vec![event(fluent_bit); 2]),
        ("?timestamp=/date", "application/json", format!("{fluent_bit}{fluent_bit}"), vec![event(fluent_bit); 2]),
        (
            "?timestamp=/date",
            "application/x-ndjson",
            format!("{fluent_bit}\n{fluent_bit}\n"),
            vec![event(fluent_bit); 2],
        ),
        // Vector: newline_delimited and the default framing of JSON.
        ("?timestamp=/timestamp", "application/x-ndjson", format!("{vector}\n{vector}"), vec![event(vector); 2]),
        ("?timestamp=/timestamp", "application/json", format!("[{vector},{vector}]"), vec![event(vector); 2]),
        // Logstash: formats json and json_batch.
        ("?timestamp=/@timestamp", "application/json", logstash.to_owned(), vec![event(logstash)]),
        ("?timestamp=/@timestamp", "application/json", format!("[{logstash}]"), vec![event(logstash)]),
        // syslog-ng: one line without a line feed.
        ("", FORM, syslog.to_owned(), vec![json!({"text": syslog})]),
        // Text that only looks like JSON at first.
        ("", FORM, "[preauth] {x}".to_owned(), vec![json!({"text": "[preauth] {x}"})]),
        ("", "", "one\r\ntwo\n".to_owned(), vec![json!({"text": "one"}), json!({"text": "two"})]),
        // Keys are texts; a field that is absent or null is no key.
        (
            "?key=/user/id",
            "",
            "{\"user\":{\"id\":7}}\n{\"user\":null}\n{\"user\":{\"id\":\"anna\"}}".to_owned(),
            vec![
                json!({"key": "7", "value": {"user": {"id": 7}}}),
                json!({"value": {"user": null}}),
                json!({"key": "anna", "value": {"user": {"id": "anna"}}}),
            ],
        ),
        (
            "?key=/id",
            "text/plain;charset=UTF-8",
            r#"{"id":"k"}"#.to_owned(),
            vec![json!({"key": "k", "value": {"id": "k"}})],
        ),
        (
            "",
            "application/x-ndjson",
            "[1,2]\n\n[3]\n".to_owned(),
            vec![json!({"value": [1, 2]}), json!({"value": [3]})],
        ),
    ] {
        let end = log_end(&node);
        let response = values(query, content_type, body.clone()).send(node.address()).unwrap();
        assert_eq!(committed(&response), expected.len() as u64, "{body}");
        let mut found = records(&node, end);
        for (found, expected) in found.iter_mut().zip(&expected) {
            if expected.get("timestamp").is_none() {
                found.as_object_mut().unwrap().remove("timestamp");
            }
        }
        assert_eq!(found, expected, "{content_type} {body}");
    }
}

/// A body with a known length may have more records than one batch. If the last of them is invalid, none is written.
#[test]
fn bodies_are_written_completely_or_not_at_all() {
    let (_data, node) = start();
    let padding = "x".repeat(200);
    let event = |n: u32| format!("{{\"n\":{n},\"t\":{n},\"p\":\"{padding}\"}}");
    let all: Vec<String> = (0..15_000).map(event).collect();
    for (query, content_type, body, code, line) in [
        ("", "application/json", format!("[{},{{\"n\":]", all.join(",")), "malformed-body", 1),
        ("", "application/x-ndjson", format!("{}\nNaN\n", all.join("\n")), "malformed-body", 15_001),
        ("?timestamp=/t", "", format!("{}\n{{\"t\":\"yesterday\"}}", all.join("\n")), "record-rejected", 15_001),
        ("?key=/k", "", format!("{}\n{{\"k\":[]}}", all.join("\n")), "record-rejected", 15_001),
    ] {
        let response = values(query, content_type, body).send(node.address()).unwrap();
        assert_eq!((response.code().as_str(), &response.json()["line"]), (code, &json!(line)), "{}", response.text());
        assert_eq!((&response.json()["side_effects"], log_end(&node)), (&json!("none"), 0), "{}", response.text());
    }
    let whole = format!("[{}]", all.join(","));
    // A retry under the same key finds every piece, and another body is refused.
    let keyed = |body: String| {
        values("?timestamp=/t", "application/json", body).header("idempotency-key", "k").send(node.address()).unwrap()
    };
    assert_eq!((committed(&keyed(whole.clone())), log_end(&node)), (15_000, 15_000));
    let again = keyed(whole);
    assert_eq!(
        (committed(&again), again.header("idempotency-replayed"), log_end(&node)),
        (15_000, Some("true"), 15_000)
    );
    assert_eq!(keyed("[1]".to_owned()).code(), "idempotency-key-reused");
    for (n, record) in records(&node, 14_000).iter().take(100).enumerate() {
        assert_eq!((&record["value"]["n"], &record["timestamp"]), (&json!(14_000 + n), &json!((14_000 + n) * 1_000)));
    }
}

/// A repeated request may be sent in chunks, because a proxy can change that.
#[test]
fn retries_may_have_another_framing() {
    let (_data, node) = start();
    let keyed = |body: &str| values("", "text/plain", body.to_owned()).header("idempotency-key", "k");
    assert_eq!(committed(&keyed("one\ntwo\n").send(node.address()).unwrap()), 2);
    let chunked = keyed("8\r\none\ntwo\n\r\n0\r\n\r\n")
        .length("")
        .header("transfer-encoding", "chunked")
        .send(node.address())
        .unwrap();
    assert_eq!((committed(&chunked), chunked.header("idempotency-replayed"), log_end(&node)), (2, Some("true"), 2));
}

/// Headers that the client names are stored with each record, however the body arrives. A retry may have others.
#[test]
fn headers_are_kept() {
    let (_data, node) = start();
    let lines = |host: &str| values("?keep_headers=X-Host,X-None", "", "{\"n\":1}\n{\"n\":2}\n").header("x-host", host);
    let chunked =
        values("?keep_headers=x-host", "text/plain", "4\r\none\n\r\n0\r\n\r\n").header("x-host", "web-1").length("");
    for (request, count) in
        [(lines("web-1").header("idempotency-key", "k"), 2), (chunked.header("transfer-encoding", "chunked"), 1)]
    {
        assert_eq!(committed(&request.send(node.address()).unwrap()), count);
    }
    assert_eq!(
        lines("web-2").header("idempotency-key", "k").send(node.address()).unwrap().header("idempotency-replayed"),
        Some("true")
    );
    let found: Vec<_> = records(&node, 0).iter().map(|record| record["headers"].clone()).collect();
    assert_eq!(found, vec![json!([{"name": "x-host", "value": "web-1"}]); 3]);
}

/// A CloudEvent is the same record as on the path `/raw`, with its attributes and the headers that the client names.
#[test]
fn cloud_events_keep_their_attributes() {
    let (_data, node) = start();
    for path in ["values", "raw"] {
        let request =
            Request::json(&format!("/v1/topics/t/{path}?keep_headers=x-host"), r#"{"n":1}"#).header("x-host", "web-1");
        let attributes = [("ce-specversion", "1.0"), ("ce-id", "1"), ("ce-source", "/s"), ("ce-type", "t")];
        let response = attributes
            .into_iter()
            .fold(request, |request, (name, value)| request.header(name, value))
            .send(node.address());
        assert_eq!(response.unwrap().status, 200);
    }
    let headers: Vec<_> = records(&node, 0).iter().map(|record| record["headers"].clone()).collect();
    assert_eq!(headers[0], headers[1]);
    for header in [json!({"name": "ce_id", "value": "1"}), json!({"name": "x-host", "value": "web-1"})] {
        assert!(headers[0].as_array().unwrap().contains(&header), "{headers:?}");
    }
}

/// Lines without a `Content-Length` are written as they arrive. An array is read to its end first.
#[test]
fn lines_of_unknown_length_are_written_at_once() {
    let (_data, node) = start();
    let send = |text: &str| {
        let request = values("", "", "").length("").header("transfer-encoding", "chunked");
        let mut stream = connect(node.address()).unwrap();
        stream.write_all(&request.bytes(node.address())).unwrap();
        write!(stream, "{:x}\r\n{text}\r\n", text.len()).unwrap();
        stream
    };
    let mut following = send("\u{feff}{\"n\":1}\n{\"n\"");
    assert_eq!(records(&node, 0)[0]["value"], json!({"n": 1}));
    following.write_all(b"4\r\n:2}\n\r\n0\r\n\r\n").unwrap();
    assert_eq!(committed(&read_answer(&mut following, false).unwrap()), 2);
    let mut list = send("[[1],\n2");
    list.write_all(b"2\r\n,3\r\n1\r\n]\r\n0\r\n\r\n").unwrap();
    assert_eq!(committed(&read_answer(&mut list, false).unwrap()), 3);
    let found: Vec<_> = records(&node, 1).iter().map(|record| record["value"].clone()).collect();
    assert_eq!(found, [json!({"n": 2}), json!([1]), json!(2), json!(3)]);
}

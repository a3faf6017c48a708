//! For common beginner mistakes, the error response suggests the correct request.

use std::collections::BTreeSet;

use tidegate_tests::http::Request;
use tidegate_tests::process::Process;

use crate::topic::create_topic;

fn lines(body: &str) -> Request {
    Request::new("POST", "/v1/topics/t/records/stream").header("content-type", "application/x-ndjson").body(body)
}

/// The response to a wrong request names the right one, with the topic of the request.
#[test]
fn problems_name_the_right_request() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"t"}"#);
    let records = |body: &str| Request::json("/v1/topics/t/records", body);
    let rows = [
        (records(r#"{"value":1}"#), r#"; wrap it: {"records":[…]}"#),
        (records(r#"{"key":"k","value":{"a":1}}"#), r#"; wrap it: {"records":[…]}"#),
        (records(r#"[{"value":1}]"#), r#"; wrap it: {"records":[…]}"#),
        (records("{\"value\":1}\n{\"value\":2}\n"), "one record per line to POST /v1/topics/t/records/stream"),
        (records("{records:[{value:1}]}"), "put single quotes around the body"),
        (
            records(r#"{"temperature":21}"#),
            r#"wrap it: {"records":[{"value":…}]}; or send it as it is to POST /v1/topics/t/values"#,
        ),
        (records("hello"), "POST /v1/topics/t/raw"),
        (records(""), r#"the body is empty, and should be {"records":[…]}"#),
        (
            Request::new("POST", "/v1/topics/t/records").header("content-type", "text/plain").body("x"),
            "POST /v1/topics/t/raw",
        ),
        (
            Request::json("/v1/topics/nowhere/records", r#"{"records":[{"value":1}]}"#),
            "; PUT /v1/topics/nowhere creates it",
        ),
        (
            Request::get("/v1/topics/t/records"),
            "this path accepts only POST; records are read by partition: GET /v1/topics/t/partitions/0/records?offset=0",
        ),
        (Request::json("/v1/topics/t", "{}"), "POST /v1/topics/t/records writes records"),
        (Request::get("/v1/topics/t/partitions/0"), "GET /v1/topics/t/partitions/0/records?offset=0 reads it"),
        (Request::get("/v1/topics/t/"), "leave out the slash at the end: /v1/topics/t"),
        (Request::get("/topics/t"), "this path accepts only POST; GET /v1/topics/t describes it"),
        (Request::get("/topics/t/records"), "use /v1/topics/t/records"),
        (Request::get("/consumers/g/instances/i/records"), "joins a consumer group"),
        (Request::get("/v1/nope"), "/docs/ describes them"),
        (Request::json("/v1/topics/t/records/stream", "{}"), "goes to POST /v1/topics/t/records"),
        (lines(r#"{"records":[{"value":1}]}"#), "line 1, column 12: there is no such field; each line is one record"),
        (lines("{\"value\":1}{\"value\":2}"), "with --data-binary"),
        (lines("{\"value\":1}\n\n  {\"value\":}\n"), "line 3, column 12: "),
        (
            lines("{\"value\":1}\n21 degrees\n"),
            "line 2, column 1: an object is expected here; lines of text are sent with",
        ),
        (lines("{\"value\":1}\n{\"valeu\":2}\n"), "line 2, column 10: there is no such field"),
        (lines("{\"value\":1}\n{\"value\":2,\"text\":\"\"}\n"), "line 2: a record must have exactly one of"),
    ];
    for (request, words) in rows {
        let response = request.send(node.address()).unwrap();
        let problem = response.json();
        let detail = problem["detail"].as_str().unwrap_or_default();
        assert!(response.status >= 400 && detail.contains(words), "{words}\n{}", response.text());
        if response.status == 405 {
            let named = detail.strip_prefix("this path accepts only ").and_then(|rest| rest.split(';').next()).unwrap();
            let named: BTreeSet<_> = named.split(", ").collect();
            let allowed = response.header("allow").unwrap();
            assert_eq!(named, allowed.split(',').filter(|method| *method != "HEAD").collect(), "{detail}");
        }
    }
}

//! Each invalid request gets the documented status and error code, and writes nothing.

mod batches;
mod cluster;
mod groups;
mod json;
mod search;
mod wire;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use tidegate_tests::http::{self, Request};
use tidegate_tests::process::Process;

/// An invalid request and its expected response. The code `-` means a response without a problem, which hyper sends
/// itself.
struct Row {
    name: &'static str,
    request: Request,
    status: u16,
    code: &'static str,
}

fn row(name: &'static str, request: Request, status: u16, code: &'static str) -> Row {
    Row { name, request, status, code }
}

const RECORDS: &str = "/v1/topics/t/records";
const FETCH: &str = "/v1/topics/t/partitions/0/records";
const BATCHES: &str = "/v1/topics/t/partitions/0/batches";
/// The partitions that the requests name.
const PARTITIONS: [(&str, u32); 3] = [("t", 0), ("t", 1), ("compacted", 0)];

fn post_ok(address: SocketAddr, target: &str, body: &str) {
    let response = Request::json(target, body).send(address).unwrap();
    assert!(response.status < 300, "{target}: {}", response.text());
}

/// Creates two topics with one record each, and a group with a member.
fn prepare(address: SocketAddr) {
    post_ok(address, "/v1/topics", r#"{"name":"t","partitions":2}"#);
    post_ok(address, "/v1/topics", r#"{"name":"compacted","partitions":1,"config":{"cleanup.policy":"compact"}}"#);
    post_ok(
        address,
        RECORDS,
        r#"{"records":[{"partition":0,"key":"k","value":1},{"partition":1,"key":"k","value":1}]}"#,
    );
    post_ok(address, "/v1/topics/compacted/records", r#"{"records":[{"key":"k","value":1}]}"#);
    let join =
        Request::new("PUT", "/v1/groups/busy/members/m").body(r#"{"topics":["t"],"session_timeout_ms":1800000}"#);
    assert_eq!(join.send(address).unwrap().status, 200);
}

/// The records of all partitions, the topics and the groups.
fn content(address: SocketAddr) -> BTreeMap<String, String> {
    let fetches =
        PARTITIONS.map(|(topic, partition)| format!("/v1/topics/{topic}/partitions/{partition}/records?offset=0"));
    let others = ["/v1/topics", "/v1/topics/t", "/v1/groups", "/v1/groups/busy"];
    let targets = fetches.into_iter().chain(others.map(str::to_owned));
    targets
        .map(|target| {
            let response = http::get(address, &target).unwrap();
            assert_eq!(response.status, 200, "{target}: {}", response.text());
            (target, response.text())
        })
        .collect()
}

/// Describes how the response to a row differs from the expected one; `None` if it does not.
fn complaint(address: SocketAddr, row: &Row) -> Option<String> {
    let response = match row.request.send(address) {
        Ok(response) => response,
        Err(error) => return Some(format!("{}: no answer: {error}", row.name)),
    };
    let problem = response.json();
    let is_bare = row.code == "-" && response.code().is_empty();
    let is_whole = problem["status"] == row.status
        && problem["request_id"] == response.header("request-id").unwrap_or_default()
        && ["type", "title", "detail", "side_effects"].iter().all(|field| problem[field].is_string())
        && problem["retryable"].is_boolean();
    let as_told = response.status == row.status && (is_bare || (response.code() == row.code && is_whole));
    (!as_told).then(|| {
        format!("{}: wanted {} {}, got {} {}", row.name, row.status, row.code, response.status, response.text())
    })
}

/// Each invalid request gets its status and code, and changes nothing that can be read.
#[test]
fn invalid_requests_are_refused() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    prepare(address);
    let before = content(address);

    let rows: Vec<Row> = [json::rows(), batches::rows(), wire::rows(), groups::rows(), search::rows(), cluster::rows()]
        .into_iter()
        .flatten()
        .collect();
    assert!(rows.len() >= 60, "only {} rows", rows.len());
    let mut complaints = Vec::new();
    for row in &rows {
        complaints.extend(complaint(address, row));
        let after = content(address);
        if after != before {
            // The next rows would fail as well.
            panic!("{}: something was written:\n{after:#?}\nwas\n{before:#?}", row.name);
        }
    }
    assert!(complaints.is_empty(), "{} of {} rows:\n{}", complaints.len(), rows.len(), complaints.join("\n"));
}

/// Problems suggest the name that was probably meant.
#[test]
fn problems_suggest_names() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    prepare(node.address());
    let asked = [
        (Request::json(RECORDS, r#"{"records":[{"valeu":1}]}"#), "value"),
        (Request::get("/v1/topics/t/partitions/0/records?ofset=0"), "offset"),
        (Request::json("/v1/topics", r#"{"name":"x","config":{"retention.mss":"1"}}"#), "retention.ms"),
    ];
    for (request, meant) in asked {
        let response = request.send(node.address()).unwrap();
        assert_eq!(response.json()["did_you_mean"], meant, "{}", response.text());
    }
    let lenient =
        Request::json(RECORDS, r#"{"records":[{"value":1,"valeu":1}],"x":1}"#).header("prefer", "handling=lenient");
    let response = lenient.send(node.address()).unwrap();
    assert_eq!(
        (response.status, response.json()["ignored_fields"].as_array().map(Vec::len)),
        (200, Some(2)),
        "{}",
        response.text()
    );
}

/// If a stream of lines fails, the response tells how many records were written. Sending the rest completes the stream.
#[test]
fn a_failed_stream_can_be_continued() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    post_ok(node.address(), "/v1/topics", r#"{"name":"lines"}"#);
    let mut lines: Vec<String> = (0..2_500).map(|n| format!(r#"{{"text":"{n}"}}"#)).collect();
    let send = |lines: &[String]| {
        let stream =
            Request::new("POST", "/v1/topics/lines/records/stream").header("content-type", "application/x-ndjson");
        stream.body(lines.join("\n")).send(node.address()).unwrap()
    };
    lines[1_700] = "{".to_owned();
    let failed = send(&lines);
    let problem = failed.json();
    assert_eq!(
        (failed.status, failed.code().as_str(), &problem["line"]),
        (400, "malformed-body", &1_701.into()),
        "{}",
        failed.text()
    );
    let committed = usize::try_from(problem["committed_records"].as_u64().unwrap()).unwrap();
    assert_eq!(
        (&problem["side_effects"], &problem["in_doubt"]),
        (&"possible".into(), &false.into()),
        "{}",
        failed.text()
    );
    assert!(committed >= 1_000, "the whole part before the failing one is written, {committed}");
    lines[1_700] = r#"{"text":"1700"}"#.to_owned();
    let rest = send(&lines[committed..]);
    assert_eq!(
        (rest.status, rest.json()["committed_records"].as_u64()),
        (200, Some(2_500 - committed as u64)),
        "{}",
        rest.text()
    );
    let fetched =
        http::get(node.address(), "/v1/topics/lines/partitions/0/records?offset=0&max_records=10000").unwrap().json();
    let texts: Vec<_> = fetched["records"]
        .as_array()
        .unwrap()
        .iter()
        .map(|record| record["text"].as_str().unwrap().to_owned())
        .collect();
    assert_eq!(texts, (0..2_500).map(|n| n.to_string()).collect::<Vec<_>>());
}

/// A client that is still sending its body can read the response that refuses the request.
#[test]
fn refusals_reach_clients_that_are_sending() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    assert_eq!(Request::json("/v1/topics", r#"{"name":"t"}"#).send(node.address()).unwrap().status, 201);
    for (target, status, code) in [(RECORDS, 413, "body-too-large"), ("/v1/nope", 404, "route-not-found")] {
        let request = Request::json(target, vec![b' '; 8 << 20]).length("67108864");
        match request.send(node.address()) {
            Ok(answer) => assert_eq!((answer.status, answer.code().as_str()), (status, code), "{}", answer.text()),
            Err(error) => panic!("{target}: the answer was lost: {error}"),
        }
    }
}

//! The Durable Streams protocol on real nodes: what its own test suite leaves open, and how streams meet the other
//! features. `make test-outside ARGS=durable-streams` runs that suite.

mod access;
mod features;
mod protocol;

use serde_json::Value;
use tempfile::TempDir;
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::process::Process;

const NULL: Value = Value::Null;
const JSON: &str = "content-type: application/json";
const CLOSE: &str = "stream-closed: true";

/// A node without any topic, whose cleaner and expiry run often.
struct Node {
    process: Process,
    caller: Caller,
    data: TempDir,
}

impl Node {
    fn start(arguments: &[&str]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let often = ["--set=log.cleaner.backoff.ms=100", "--set=log.retention.check.interval.ms=100"];
        let process = Process::start_with(data.path(), &[&often, arguments].concat()).unwrap();
        Self { caller: Caller::anonymous(process.address()), process, data }
    }
}

/// Sends a request to `/v1/stream/{rest}`. Its content type is `text/plain` unless `headers` have another.
pub(crate) fn send(caller: &Caller, method: &str, rest: &str, headers: &[&str], body: &str) -> Answer {
    let has_type = headers.iter().any(|header| header.starts_with("content-type"));
    let headers = headers.iter().chain((!has_type).then_some(&"content-type: text/plain"));
    let request = Request::new(method, &format!("/v1/stream/{rest}")).body(body);
    let pairs = headers.map(|header| header.split_once(": ").unwrap());
    caller.send(pairs.fold(request, |request, (name, value)| request.header(name, value))).unwrap()
}

/// Sends a request that must succeed, and returns its `Stream-Next-Offset`.
#[track_caller]
pub(crate) fn must(caller: &Caller, method: &str, rest: &str, headers: &[&str], body: &str) -> String {
    let response = send(caller, method, rest, headers, body);
    assert!(response.status < 300, "{method} {rest}: {}", response.text());
    response.header("stream-next-offset").unwrap_or_default().to_owned()
}

/// The body of a successful read, or the status and the code of its error.
pub(crate) fn read(caller: &Caller, rest: &str) -> String {
    let response = send(caller, "GET", rest, &[], "");
    if response.status < 300 { response.text() } else { format!("{} {}", response.status, response.code()) }
}

/// Appends as the producer `id` in epoch 0.
pub(crate) fn produce(caller: &Caller, name: &str, id: &str, seq: u64, body: &str) -> Answer {
    let headers = [&*format!("producer-id: {id}"), "producer-epoch: 0", &format!("producer-seq: {seq}")];
    send(caller, "POST", name, &headers, body)
}

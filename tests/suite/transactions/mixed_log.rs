//! A partition with committed, aborted and open transactions, for the tests of readers.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process;
use tidegate_tests::wait::until;

pub(super) const PARTITION: &str = "/v1/topics/t/partitions/0";

/// Partition 0 of the topic `t`, through the node at this address.
#[derive(Clone, Copy)]
pub(super) struct Log(pub(super) SocketAddr);

/// The values of a page's records, joined.
#[track_caller]
pub(super) fn letters(page: &Value) -> String {
    assert!(page["records"].is_array(), "{page}");
    page["records"].as_array().unwrap().iter().map(|record| record["text"].as_str().unwrap()).collect()
}

pub(super) fn record(key: &str, text: &str, timestamp: i64) -> Value {
    json!([{"key": key, "text": text, "timestamp": timestamp}])
}

impl Log {
    pub(super) fn create(address: SocketAddr) -> Self {
        Self(address).call("PUT", "/v1/topics/t", &json!({"partitions": 1, "config": {"retention.ms": "-1"}}));
        Self(address)
    }

    pub(super) fn send(self, method: &str, target: &str, body: &Value) -> Answer {
        let request = Request::new(method, target).header("content-type", "application/json");
        request.body(body.to_string()).send(self.0).unwrap()
    }

    #[track_caller]
    pub(super) fn call(self, method: &str, target: &str, body: &Value) -> Value {
        let response = self.send(method, target, body);
        assert!(response.status < 300, "{method} {target}: {}", response.text());
        response.json()
    }

    /// Gets a resource of the partition.
    pub(super) fn get(self, what: &str) -> Answer {
        http::get(self.0, &format!("{PARTITION}/{what}")).unwrap()
    }

    #[track_caller]
    pub(super) fn read(self, query: &str) -> String {
        letters(&self.get(&format!("records?{query}")).json())
    }

    pub(super) fn run(self, arguments: &[&str]) -> (Option<i32>, String, String) {
        process::run(&[arguments, &["--server", &format!("http://{}", self.0)]].concat()).unwrap()
    }

    pub(super) fn produce(self, records: &Value) {
        self.call("POST", &format!("{PARTITION}/records"), &json!({"records": records}));
    }

    /// Begins a transaction with one step, and returns its path.
    pub(super) fn begin(self, records: &Value) -> String {
        let begun = self.call("POST", "/v1/transactions", &json!({"timeout_ms": 60_000}));
        let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
        self.step(&path, 0, records);
        path
    }

    pub(super) fn step(self, path: &str, step: u32, records: &Value) {
        self.call("PUT", &format!("{path}/steps/{step}"), &json!({"produce": [{"topic": "t", "records": records}]}));
    }

    pub(super) fn commit(self, path: &str, steps: u32) {
        self.until_marked(|| self.call("POST", &format!("{path}/commit"), &json!({"steps": steps})));
    }

    pub(super) fn abort(self, path: &str) {
        self.until_marked(|| self.call("POST", &format!("{path}/abort"), &json!({})));
    }

    /// On a slow disk, the response to `end` comes before the marker.
    fn until_marked(self, end: impl FnOnce() -> Value) {
        let latest = || self.get("offsets").json()["latest_offset"].as_u64().unwrap();
        let before = latest();
        end();
        until("the marker is acknowledged", || latest() > before);
    }

    /// Writes this log, and returns the path of the open transaction. The timestamp of a record is its offset.
    ///
    /// ```text
    /// offset  0      1        2          3      4          5       6        7      8     9
    /// value   a      X        b                 c                  Y               o     d
    /// key     1      1        2                 2                  3               2     4
    ///         plain  aborted  committed  abort  committed  commit  aborted  abort  open  plain
    /// ```
    pub(super) fn fill(self) -> String {
        self.produce(&record("1", "a", 0));
        let aborted = self.begin(&record("1", "X", 1));
        let committed = self.begin(&record("2", "b", 2));
        self.abort(&aborted);
        self.step(&committed, 1, &record("2", "c", 4));
        self.commit(&committed, 2);
        self.abort(&self.begin(&record("3", "Y", 6)));

        let open = self.begin(&record("2", "o", 8));
        self.produce(&record("4", "d", 9));
        open
    }
}

//! Workers that commit their group's offsets with their results. They copy the topic `in` to the topic `t`.

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;
use tidegate_tests::wait;

use crate::groups::{partitions, texts};
use crate::topic::{self, create_topic};

/// A node with the group `g`. Each cursor is passed as the response that has it.
struct Copier {
    node: Process,
    data: TempDir,
}

/// The step of member `a` that copies the records of the poll `to`.
fn copy(from: &Value, to: &Value) -> Value {
    let records = Vec::from_iter(texts(to).into_iter().map(|text| json!({"text": text})));
    let group = json!({"id": "g", "member_id": "a", "from_cursor": from["cursor"], "cursor": to["cursor"]});
    json!({"produce": [{"topic": "t", "records": records}], "group": group})
}

impl Copier {
    fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let node = Process::start(data.path()).unwrap();
        create_topic(node.address(), json!({"name": "in", "partitions": 1}));
        create_topic(node.address(), json!({"name": "t", "partitions": 1}));
        Self { node, data }
    }

    fn send(&self, method: &str, path: &str, body: &Value) -> Answer {
        let request = Request::new(method, path).header("content-type", "application/json");
        request.body(body.to_string()).send(self.node.address()).unwrap()
    }

    #[track_caller]
    fn ok(&self, method: &str, path: &str, body: &Value) -> Value {
        let response = self.send(method, path, body);
        assert!(response.status < 300, "{}", response.text());
        response.json()
    }

    fn delete(&self, path: &str) -> Answer {
        Request::new("DELETE", path).send(self.node.address()).unwrap()
    }

    fn produce(&self, text: &str) {
        self.ok("POST", "/v1/topics/in/records", &json!({"records": [{"text": text}]}));
    }

    fn join(&self) -> Value {
        self.ok("PUT", "/v1/groups/g/members/a", &json!({"topics": ["in"], "offset_reset": "earliest"}))
    }

    fn poll(&self, from: &Value) -> Value {
        self.ok("POST", "/v1/groups/g/members/a/poll", &json!({"cursor": from["cursor"], "max_wait_ms": 10_000}))
    }

    /// Polls without an acknowledgement, and without waiting.
    fn read_ahead(&self, from: &Value) -> Value {
        let poll = json!({"cursor": from["cursor"], "ack": false, "max_wait_ms": 0});
        self.ok("POST", "/v1/groups/g/members/a/poll", &poll)
    }

    /// Writes a step, aborts it, and waits for the markers.
    fn abort(&self, step: &Value) {
        let open = self.open(step);
        self.ok("POST", &format!("{open}/abort"), &json!({}));
        wait::until("the markers are written", || {
            http::get(self.node.address(), "/v1/transactions").unwrap().json()["items"] == json!([])
        });
    }

    #[track_caller]
    fn execute(&self, step: &Value) {
        self.ok("POST", "/v1/transactions/execute", step);
    }

    #[track_caller]
    fn refuses(&self, step: &Value, code: &str) -> Value {
        let response = self.send("POST", "/v1/transactions/execute", step);
        assert_eq!(response.json()["code"], code, "{}", response.text());
        response.json()
    }

    /// Begins a transaction with one step, and returns its path.
    fn open(&self, step: &Value) -> String {
        let begun = self.ok("POST", "/v1/transactions", &json!({}));
        let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
        self.ok("PUT", &format!("{path}/steps/0"), step);
        path
    }

    fn output(&self) -> Vec<String> {
        texts(&topic::get(&self.node, "records?offset=0").json())
    }

    fn committed(&self) -> Value {
        http::get(self.node.address(), "/v1/groups/g/offsets").unwrap().json()["offsets"][0]["next_offset"].clone()
    }
}

/// A worker has lost a response. Neither the same request nor one with more records copies the input again.
#[test]
fn a_worker_copies_each_record_once() {
    let copier = Copier::start();
    copier.produce("1");
    let joined = copier.join();
    let first = copier.poll(&joined);
    copier.execute(&copy(&joined, &first));
    assert_eq!(copier.refuses(&copy(&joined, &first), "offset-changed")["pointer"], "/group");

    copier.produce("2");
    let problem = copier.refuses(&copy(&joined, &copier.poll(&joined)), "offset-changed");
    let second = copier.poll(&problem);
    copier.execute(&copy(&problem, &second));
    assert_eq!(copier.refuses(&copy(&second, &first), "validation-failed")["errors"][0]["pointer"], "/group/cursor");

    assert_eq!(copier.delete("/v1/topics/in").status, 204);
    copier.refuses(&copy(&problem, &second), "partition-not-assigned");
    assert_eq!(copier.output(), ["1", "2"]);
}

/// Equal cursors cannot refuse a repeated request, so its records need a key or a condition.
#[test]
fn equal_cursors_repeat_no_record() {
    let copier = Copier::start();
    let joined = copier.join();
    let mut step = copy(&joined, &copier.read_ahead(&joined));
    copier.execute(&json!({"group": step["group"]}));

    step["produce"][0]["records"] = json!([{"text": "keyed"}]);
    let problem = copier.refuses(&step, "validation-failed");
    super::assert_fields(&problem["errors"][0], &json!({"pointer": "/group/cursor", "code": "needs-idempotency-key"}));
    for _ in 0..2 {
        let keyed = Request::json(super::EXECUTE, step.to_string()).header("idempotency-key", "k");
        assert_eq!(keyed.send(copier.node.address()).unwrap().status, 200);
    }

    step["produce"][0] = json!({"topic": "t", "partition": 0, "expected_offset": 1, "records": [{"text": "if"}]});
    copier.execute(&step);
    copier.refuses(&step, "offset-mismatch");
    assert_eq!(copier.output(), ["keyed", "if"]);
}

/// A worker reads ahead, and its earlier transaction is aborted. The later one must not commit that input.
#[test]
fn a_cursor_ahead_of_the_group_skips_no_record() {
    let copier = Copier::start();
    let joined = copier.join();
    copier.abort(&json!({"produce": [{"topic": "in", "records": [{"text": "aborted"}]}]}));
    copier.produce("1");
    let first = copier.read_ahead(&joined);
    copier.produce("2");
    let second = copier.read_ahead(&first);

    copier.abort(&copy(&joined, &first));
    let problem = copier.refuses(&copy(&first, &second), "offset-changed");
    assert_eq!(copier.committed(), 0);

    copier.execute(&copy(&problem, &copier.poll(&problem)));
    assert_eq!(copier.output(), ["1", "2"]);
}

/// A deleted record, an aborted record and a marker lie between the group and the cursor.
#[test]
fn a_cursor_ahead_of_the_group_passes_offsets_without_records() {
    let copier = Copier::start();
    let joined = copier.join();
    copier.produce("deleted");
    copier.abort(&json!({"produce": [{"topic": "in", "records": [{"text": "aborted"}]}]}));
    copier.ok("POST", "/v1/topics/in/partitions/0/trim", &json!({"before_offset": 1}));
    let empty = copier.read_ahead(&joined);
    assert_eq!(empty["assignment"][0]["next_offset"], 3, "{empty}");

    copier.produce("1");
    let step = copy(&empty, &copier.read_ahead(&empty));
    assert_eq!(copier.committed(), 0);
    copier.execute(&step);
    copier.refuses(&step, "offset-changed");
    assert_eq!(copier.output(), ["1"]);
}

/// A worker starts again while its offsets are pending. It gets the partition after the commit, in a poll whose cursor
/// lacks that partition.
#[test]
fn a_restarted_worker_waits_for_its_transaction() {
    let copier = Copier::start();
    copier.produce("1");
    let old = copier.join();
    let step = copy(&old, &copier.poll(&old));
    let open = copier.open(&step);
    copier.refuses(&step, "transaction-conflict");

    let joined = copier.join();
    assert!(partitions(&joined).is_empty());
    copier.refuses(&step, "fenced-member-epoch");
    copier.ok("POST", &format!("{open}/commit"), &json!({"steps": 1}));

    copier.produce("2");
    let short = copier.poll(&joined);
    copier.produce("3");
    let long = copier.poll(&joined);
    copier.execute(&copy(&joined, &short));
    copier.refuses(&copy(&joined, &short), "offset-changed");
    copier.refuses(&copy(&joined, &long), "offset-changed");

    let last = copier.poll(&short);
    copier.refuses(&copy(&joined, &last), "offset-changed");
    copier.execute(&copy(&short, &last));
    assert_eq!(copier.output(), ["1", "2", "3"]);
}

/// After a kill, the group has its committed offsets, and neither the aborted nor the pending ones.
#[test]
fn only_committed_offsets_survive_a_kill() {
    let mut copier = Copier::start();
    for text in ["1", "2", "3"] {
        copier.produce(text);
    }
    let step = |from: u64, to: u64| {
        let offset = json!({"topic": "in", "partition": 0, "expected_next_offset": from, "next_offset": to});
        json!({"group": {"id": "g", "offsets": [offset]}})
    };
    copier.execute(&step(0, 1));
    copier.refuses(&step(0, 1), "offset-changed");
    copier.ok("POST", &format!("{}/abort", copier.open(&step(1, 2))), &json!({}));
    copier.open(&step(1, 3));
    assert_eq!(copier.delete("/v1/groups/g").code(), "transaction-conflict");

    copier.node.restart(copier.data.path()).unwrap();
    assert_eq!(copier.committed(), 1);
    assert_eq!(texts(&copier.poll(&copier.join())), ["2", "3"]);
}

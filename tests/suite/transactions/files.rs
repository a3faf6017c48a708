//! Transactions are stored in Kafka's formats: other readers find the same values in the files.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::http::Request;
use tidegate_tests::oracle::{self, problems};
use tidegate_tests::process::Process;

/// The data directory of a stopped node. The producer `worker` has a committed, an aborted and an open transaction.
/// Each has one record in `t`, and an offset of the group `g`.
fn directory_with_transactions() -> TempDir {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let send = |request: Request, body: Value| {
        let request = request.header("content-type", "application/json").body(body.to_string());
        let response = request.send(node.address()).unwrap();
        assert!(response.status < 300, "{}", response.text());
        response.json()
    };
    let call = |method, target: &str, body| send(Request::new(method, target), body);
    let step = |text, next_offset| {
        let group = json!({"id": "g", "offsets": [{"topic": "t", "partition": 0, "next_offset": next_offset}]});
        json!({"produce": [{"topic": "t", "records": [{"text": text}]}], "group": group})
    };

    call("PUT", "/v1/topics/t", json!({"partitions": 1}));
    call("POST", "/v1/topics/t/records", json!({"records": [{"text": "a"}, {"text": "b"}, {"text": "c"}]}));
    let epoch = &call("POST", "/v1/transactional-ids/worker", json!({}))["epoch"];

    // A key adds a tagged field that Kafka does not know.
    let mut single = step("committed", 1);
    single["transactional_id"] = json!("worker");
    single["epoch"] = epoch.clone();
    send(Request::new("POST", "/v1/transactions/execute").header("idempotency-key", "k"), single);

    let begin_with = |step| {
        let begun = call("POST", "/v1/transactions", json!({"transactional_id": "worker", "epoch": epoch}));
        let path = format!("/v1/transactions/{}", begun["transaction_id"].as_str().unwrap());
        call("PUT", &format!("{path}/steps/0"), step);
        path
    };
    call("POST", &format!("{}/abort", begin_with(step("aborted", 2))), json!({}));
    begin_with(step("open", 3));

    node.terminate().unwrap();
    assert!(node.wait().unwrap().0.success());
    data
}

/// The second reader replays the logs, and gets our `.txnindex` and `.snapshot`.
#[test]
fn the_second_reader_accepts_our_transactions() {
    let data = directory_with_transactions();
    assert_eq!(problems(&oracle::verify(data.path(), &["--contiguous"]).unwrap()), [] as [&Value; 0]);
}

/// What Kafka's tool prints for a file.
fn dump(file: &Path, option: &str) -> String {
    let arguments = [option, "--files", file.to_str().unwrap()];
    let said = oracle::kafka_tool("org.apache.kafka.tools.DumpLogSegments", &arguments).unwrap();
    assert!(!["Exception", "rror", "isvalid: false", "invalid"].iter().any(|word| said.contains(word)), "{said}");
    said
}

/// Kafka's own tool finds the markers, the aborted range, the open transaction, the decisions and the pending offset.
#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn kafkas_tool_reads_our_transactions() {
    let data = directory_with_transactions();
    let first_file = |partition: &str, suffix| data.path().join(format!("{partition}/{:020}.{suffix}", 0));
    let log = dump(&first_file("t-0", "log"), "--print-data-log");
    let producer = log.rsplit_once("producerId: ").and_then(|(_, rest)| rest.split(' ').next()).unwrap();
    let has_in_order = |said: &str, parts: &[&str]| {
        let mut rest = said;
        for part in parts.iter().map(|part| part.replace("PRODUCER", producer)) {
            rest = rest.split_once(&part).unwrap_or_else(|| panic!("{part}\n{said}")).1;
        }
    };

    has_in_order(&log, MARKERS);
    has_in_order(&dump(&first_file("t-0", "txnindex"), "--print-data-log"), ABORTED);
    has_in_order(&dump(&data.path().join(format!("t-0/{:020}.snapshot", 8)), "--print-data-log"), OPEN);
    has_in_order(&dump(&first_file("__transaction_state-0", "log"), "--transaction-log-decoder"), DECISIONS);
    has_in_order(&dump(&first_file("__consumer_offsets-3", "log"), "--offsets-decoder"), OFFSETS);
}

const MARKERS: &[&str] = &[
    "producerId: PRODUCER producerEpoch: 0",
    "isTransactional: true isControl: false",
    "payload: committed",
    "baseSequence: -1 lastSequence: -1 producerId: PRODUCER producerEpoch: 1",
    "isTransactional: true isControl: true",
    "endTxnMarker: COMMIT coordinatorEpoch: 0",
    "payload: aborted",
    "endTxnMarker: ABORT coordinatorEpoch: 0",
    "payload: open",
];
const ABORTED: &[&str] = &["version: 0 producerId: PRODUCER firstOffset: 5 lastOffset: 6 lastStableOffset: 7"];
const OPEN: &[&str] = &["producerId: PRODUCER producerEpoch: 2", "currentTxnFirstOffset: OptionalLong[7]"];
const DECISIONS: &[&str] = &[
    r#"{"transactionalId":"worker"}"#,
    r#""transactionStatus":"Empty","transactionPartitions":null"#,
    r#""producerId":PRODUCER,"#,
    r#""producerEpoch":1,"transactionTimeoutMs":10000,"transactionStatus":"PrepareCommit","#,
    r#"[{"topic":"__consumer_offsets","partitionIds":[3]},{"topic":"t","partitionIds":[0]}]"#,
    r#""clientTransactionVersion":2"#,
    r#""transactionStatus":"CompleteCommit","#,
    r#""producerEpoch":2,"transactionTimeoutMs":30000,"transactionStatus":"PrepareAbort","#,
];
const OFFSETS: &[&str] = &[
    r#""data":{"offset":1,"#,
    "endTxnMarker: COMMIT",
    r#""data":{"offset":2,"#,
    "endTxnMarker: ABORT",
    "producerId: PRODUCER producerEpoch: 2",
    "isTransactional: true isControl: false",
    r#"{"group":"g","topic":"t","partition":0}} payload: {"version":"4","data":{"offset":3,"#,
];

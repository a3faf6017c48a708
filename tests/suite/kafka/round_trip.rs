//! A real client, kafka-python. `make test-outside` runs the others.

use std::process::Command;

use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::oracle;
use tidegate_tests::process::Process;

/// The client reads in a group what HTTP wrote, and HTTP reads what the client wrote in a transaction.
#[test]
fn a_real_client_copies_records() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start_with(data.path(), &["--set", "group.initial.rebalance.delay.ms=0"]).unwrap();
    let http = Caller::anonymous(node.address());
    let records = json!([{"key": "a", "text": "één"}, {"key": "b", "text": "two"}]);
    http.must("PUT", "/v1/topics/in", &json!({"partitions": 1})).unwrap();
    http.must("POST", "/v1/topics/in/records", &json!({"records": records})).unwrap();

    let output = Command::new(oracle::program("python").unwrap())
        .arg(oracle::root().join("tests/clients/kafka/round_trip.py"))
        .arg(node.kafka_address().to_string())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.stdout, b"2\n", "the committed offset");

    let page = http.must("GET", "/v1/topics/out/partitions/0/records", &Value::Null).unwrap();
    let copies = page["records"].as_array().unwrap().iter().map(|it| json!({"key": it["key"], "text": it["text"]}));
    assert_eq!(copies.collect::<Value>(), records);
}

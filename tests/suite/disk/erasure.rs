//! Deleted records are erased from the disks of all replicas, even if nothing more is written.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;

/// Looks at the start of each file, because those of the journal are large and nearly empty.
pub(crate) fn contains(path: &Path, text: &str) -> bool {
    use std::io::Read as _;
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| contains(&entry.path(), text));
    }
    let mut bytes = Vec::new();
    let _ = fs::File::open(path).and_then(|file| file.take(256 << 10).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).contains(text)
}

/// A cluster whose topic `t` has one record on each disk.
fn cluster_with(config: &Value) -> (Nodes, Caller) {
    let mut nodes = Nodes::new(3).unwrap();
    nodes
        .set_all("log.cleaner.backoff.ms", "100")
        .set_all("log.retention.check.interval.ms", "100")
        .start_all()
        .unwrap();
    let caller = Caller::anonymous(nodes.at.client(1));
    caller.must("PUT", "/v1/topics/t", &json!({"partitions": 1, "config": config})).unwrap();
    caller
        .must("POST", "/v1/topics/t/records", &json!({"records": [{"key": "personal-key", "value": "personal-value"}]}))
        .unwrap();
    assert!((1..=3).all(|node| contains(&nodes.data(node), "personal-value")));
    (nodes, caller)
}

#[test]
fn a_quiet_topic_is_compacted_in_time() {
    let config = json!({"cleanup.policy": "compact", "max.compaction.lag.ms": "1000", "delete.retention.ms": "1000"});
    let (nodes, caller) = cluster_with(&config);
    caller
        .must("POST", "/v1/topics/t/records", &json!({"records": [{"key": "personal-key", "tombstone": true}]}))
        .unwrap();
    for text in ["personal-value", "personal-key"] {
        nodes.until(text, || (1..=3).all(|node| !contains(&nodes.data(node), text)).then_some(())).unwrap();
    }
}

#[test]
fn followers_of_a_quiet_topic_delete_expired_records() {
    let (nodes, caller) = cluster_with(&json!({"file.delete.delay.ms": "0"}));
    caller.must("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "1"}})).unwrap();
    let is_gone = |node| !contains(&nodes.data(node).join("t-0"), "personal-value");
    nodes.until("no replica has the record", || (1..=3).all(is_gone).then_some(())).unwrap();
}

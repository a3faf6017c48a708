//! Record validation: the error names each violated rule, and a request with an invalid record writes nothing.

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::Process;
use tidegate_types::{BatchBuilder, Encoding, Limits, RecordSetBuilder, Timestamp};

use crate::topic::create_topic;

fn start(config: &Value) -> (tempfile::TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let topic = json!({"name": "t", "partitions": 3, "config": config}).to_string();
    create_topic(node.address(), topic);
    (data, node)
}

/// Index, pointer and code of each error.
fn errors(response: &Answer) -> Vec<(u64, String, String)> {
    assert_eq!((response.status, response.code().as_str()), (422, "record-rejected"), "{}", response.text());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let error = |error: &Value| (error["index"].as_u64().unwrap(), text(&error["pointer"]), text(&error["code"]));
    response.json()["errors"].as_array().unwrap().iter().map(error).collect()
}

fn log_ends(node: &Process) -> [u64; 3] {
    [0, 1, 2].map(|partition| {
        let response = http::get(node.address(), &format!("/v1/topics/t/partitions/{partition}/offsets")).unwrap();
        response.json()["latest_offset"].as_u64().unwrap()
    })
}

/// The problem lists every bad record of a request with its pointer and its rule. The good ones are not written either.
#[test]
fn every_bad_record_is_listed() {
    let (_data, node) = start(&json!({"cleanup.policy": "compact", "message.timestamp.after.max.ms": "3600000"}));
    let good = json!({"key": "k", "value": null, "partition": 0});
    let with = |fields: Value| {
        let mut record = json!({"key": "k", "value": 1, "partition": 1});
        record.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        record
    };
    let records = [
        (good.clone(), None),
        (json!({"value": 1, "partition": 2}), Some(("/key", "key-required"))),
        (json!({"key": "k"}), Some(("", "exactly-one-of"))),
        (json!({"key": "k", "tombstone": false}), Some(("", "exactly-one-of"))),
        (with(json!({"text": "a"})), Some(("", "exactly-one-of"))),
        (with(json!({"tombstone": true})), Some(("", "exactly-one-of"))),
        (with(json!({"key_base64": "AA=="})), Some(("/key", "at-most-one-of"))),
        (
            with(json!({"headers": [{"name": "a"}, {"name": "a", "value": "b", "base64": ""}]})),
            Some(("/headers/1", "at-most-one-of")),
        ),
        (with(json!({"timestamp": -1})), Some(("/timestamp", "timestamp-out-of-range"))),
        (with(json!({"timestamp": 1_i64 << 52})), Some(("/timestamp", "timestamp-out-of-range"))),
        (with(json!({"key": "k".repeat(70_000)})), Some(("/key", "key-too-long"))),
        (with(json!({"headers": vec![json!({"name": "a"}); 129]})), Some(("/headers", "too-many-headers"))),
        (
            with(json!({"headers": [{"name": "a", "value": "v".repeat(70_000)}]})),
            Some(("/headers", "headers-too-long")),
        ),
        (good, None),
    ];
    let body = json!({"records": records.iter().map(|(record, _)| record).collect::<Vec<_>>()}).to_string();
    let response = Request::json("/v1/topics/t/records", body).send(node.address()).unwrap();
    let expected = (0_u64..).zip(&records).filter_map(|(index, (_, error))| {
        let (pointer, code) = (*error)?;
        Some((index, format!("/records/{index}{pointer}"), code.to_owned()))
    });
    assert_eq!(errors(&response), expected.collect::<Vec<_>>());
    assert_eq!(log_ends(&node), [0; 3]);
}

/// The errors of stored batches name the same rules.
#[test]
fn stored_batches_name_their_rules() {
    let (_data, node) = start(&json!({"cleanup.policy": "compact"}));
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 3, 64);
    for (key, value) in [(Some(&b"k"[..]), "1"), (None, "2"), (Some(b"k"), "{")] {
        set.push(Timestamp::from_millis(1), Encoding::Json, key, Some(value.as_bytes()), [].into_iter()).unwrap();
    }
    let mut builder = BatchBuilder::with_capacity(64);
    builder.push(&set.finish());
    let request = Request::new("POST", "/v1/topics/t/partitions/0/batches")
        .header("content-type", "application/vnd.tidegate.batches");
    let response = request.body(builder.finish().into_bytes().to_vec()).send(node.address()).unwrap();
    let expected = [(1, "key-required"), (2, "not-json")].map(|(index, code)| (index, String::new(), code.to_owned()));
    assert_eq!(errors(&response), expected);
    assert_eq!(response.json()["batch"], 0);
    assert_eq!(log_ends(&node), [0; 3]);
}

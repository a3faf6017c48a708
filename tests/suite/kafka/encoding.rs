//! `value.encoding`: how values written by Kafka clients are returned to HTTP readers.

use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::Request;
use tidegate_tests::kafka::Client;
use tidegate_tests::live::Stream;
use tidegate_tests::process::{self, Process};
use tidegate_types::{BatchBuilder, Encoding, Limits, RecordSetBuilder, Timestamp};

const RECORDS: &str = "/v1/topics/t/partitions/0/records";
const VALUES: [&[u8]; 3] = [b"{\"a\":\n 1}", b"{", b"\xff"];

fn produce(node: &Process, values: &[&[u8]]) {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, values.len(), 0);
    for value in values {
        set.push(Timestamp::from_millis(1), Encoding::Unknown, None, Some(value), std::iter::empty()).unwrap();
    }
    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&set.finish());

    let partition = PartitionProduceData::default().with_records(Some(batch.finish().into_bytes()));
    let topic = TopicProduceData::default().with_name(StrBytes::from("t").into()).with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response = Client::connect(node.kafka_address()).unwrap().call(9, &request).unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// The topic `t` gets [`VALUES`] from a Kafka client, and then the text `2` by HTTP.
fn fill(node: &Process) -> Caller {
    let http = Caller::anonymous(node.address());
    http.must("PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap();
    produce(node, &VALUES);
    http.must("POST", RECORDS, &json!({"records": [{"text": "2"}]})).unwrap();
    http
}

fn set_encoding(http: &Caller, encoding: &str) {
    http.must("PATCH", "/v1/topics/t", &json!({"config": {"value.encoding": encoding}})).unwrap();
}

/// The values in lines of pages, frames or records, each with the name of its field.
fn shapes(text: &str) -> Vec<String> {
    let lines = serde_json::Deserializer::from_str(text).into_iter::<Value>().map(Result::unwrap);
    let records = lines.flat_map(|line| line["records"].as_array().cloned().unwrap_or(vec![line]));
    let shape = |record: Value| {
        ["value", "text", "base64"].iter().find_map(|name| Some(format!("{name} {}", record.get(name)?)))
    };
    records.filter_map(shape).collect()
}

/// A value that is not valid in the topic's encoding is text or base64. A value that came by HTTP keeps its own.
#[test]
fn all_readers_use_the_encoding_of_the_topic() {
    for (encoding, first, second) in [
        ("unknown", r#"text "{\"a\":\n 1}""#, r#"text "{""#),
        ("json", r#"value {"a":1}"#, r#"text "{""#),
        ("bytes", r#"base64 "eyJhIjoKIDF9""#, r#"base64 "ew==""#),
    ] {
        let data = tempfile::tempdir().unwrap();
        let node = Process::start(data.path()).unwrap();
        let http = fill(&node);
        set_encoding(&http, encoding);
        let expected = [first, second, r#"base64 "/w==""#, r#"text "2""#];

        let join = json!({"topics": ["t"], "offset_reset": "earliest"});
        let joined = http.must("PUT", "/v1/groups/g/members/m", &join).unwrap();
        for (method, target, body) in [
            ("GET", &*format!("{RECORDS}?offset=0"), Value::Null),
            ("GET", "/v1/topics/t/export.ndjson", Value::Null),
            ("GET", "/v1/topics/t/stream?format=ndjson&follow=false&at=earliest", Value::Null),
            ("POST", "/v1/topics/t/search", json!({"order": "oldest"})),
            ("POST", "/v1/fetch", json!({"partitions": [{"topic": "t", "partition": 0, "next_offset": 0}]})),
            ("POST", "/v1/groups/g/members/m/poll", json!({"cursor": joined["cursor"]})),
        ] {
            let text = http.call(method, target, &body).unwrap().text();
            assert_eq!(shapes(&text), expected, "{encoding}, {target}: {text}");
        }

        let (_, printed, _) = process::run(&["consume", "t", "-o", "ndjson", "--server", &node.url()]).unwrap();
        assert_eq!(shapes(&printed), expected, "{encoding}");

        let filtered = http.call("POST", "/v1/topics/t/search", &json!({"filter": "value.a == 1"})).unwrap();
        assert_eq!(shapes(&filtered.text()), [first]);
    }
}

/// A new encoding reaches open streams and caches. The bytes stay the same.
#[test]
fn a_change_of_the_encoding_applies_at_once() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let http = fill(&node);
    let value = |offset: usize| Request::get(&format!("{RECORDS}/{offset}"));
    let before = [0, 1, 2].map(|offset| http.send(value(offset)).unwrap());
    let mut stream = Stream::open(node.address(), "/v1/topics/t/stream?format=ndjson&at=latest", "").unwrap();
    while stream.frame().unwrap()["op"] != "caught_up" {}

    set_encoding(&http, "json");
    for (offset, content_type) in
        ["application/json", "text/plain; charset=utf-8", "application/octet-stream"].into_iter().enumerate()
    {
        let after = http.send(value(offset).header("if-none-match", before[offset].header("etag").unwrap())).unwrap();
        assert_eq!((after.header("content-type"), &*after.body), (Some(content_type), VALUES[offset]));
    }

    produce(&node, &[b"[1,\n2]"]);
    let frame = std::iter::repeat_with(|| stream.frame().unwrap()).find(|frame| frame["op"] == "records");
    assert_eq!(frame.unwrap()["records"][0]["value"], json!([1, 2]));
}

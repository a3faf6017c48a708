//! Records are read exactly as they were written: key, headers, timestamp, the bytes and encoding of the value. This
//! also holds after a restart and after a copy.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::value::RawValue;
use tidegate_client::{Client, Fetch, Header, NewRecord, NewTopic, ProduceOptions, Record, Value, batch};
use tidegate_tests::http::Request;
use tidegate_tests::process::Process;
use tidegate_types::Codec;

use crate::cli::records::Site;
use crate::topic::create_topic;

const PARTITIONS: u32 = 3;
/// Requests in a run, each with up to a dozen records.
const REQUESTS: usize = 120;

/// JSON texts that many parsers change or refuse.
const UNUSUAL_JSON: [&str; 24] = [
    "null",
    "true",
    "0",
    "-0",
    "-0.0",
    "1e400",
    "1E-400",
    "1.10",
    "1234567890123456789012345",
    "-9223372036854775809",
    "0.1000000000000000055511151231257827021181583404541015625",
    "\"\"",
    r#""\u0000""#,
    r#""\ud800""#,
    r#""\udc00\ud800 \uD83D\uDE00""#,
    r#""\/ / \u002f""#,
    "\"\u{2028}\u{feff}\u{10ffff}\"",
    "[]",
    "{}",
    r#"{"a":1,"a":2}"#,
    r#"{"":{"":[]}}"#,
    "{ \"spaces\" :\t[ 1 ,2 ] }",
    r#"{"__proto__":null,"value":{"tombstone":true}}"#,
    r#""订单组""#,
];

fn json_text() -> impl Strategy<Value = String> {
    let nested = (1_usize..128).prop_map(|depth| format!("{}7{}", "[".repeat(depth), "]".repeat(depth)));
    let text = any::<String>().prop_map(|text| serde_json::to_string(&text).unwrap());
    let leaf = prop_oneof![prop::sample::select(&UNUSUAL_JSON[..]).prop_map(str::to_owned), text];
    let tree = leaf.clone().prop_recursive(4, 24, 4, |inner| {
        let list = prop::collection::vec(inner.clone(), 0..4).prop_map(|items| format!("[{}]", items.join(", ")));
        let fields = prop::collection::vec((any::<String>(), inner), 0..4);
        let object = fields.prop_map(|fields| {
            let fields: Vec<_> = fields
                .iter()
                .map(|(name, value)| format!("{}:{value}", serde_json::to_string(name).unwrap()))
                .collect();
            format!("{{{}}}", fields.join(","))
        });
        prop_oneof![list, object]
    });
    prop_oneof![3 => leaf, 1 => nested, 2 => tree]
}

fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        4 => json_text().prop_map(|text| Value::Json(RawValue::from_string(text).unwrap())),
        2 => prop_oneof![Just(String::new()), any::<String>()].prop_map(Value::Text),
        2 => prop::collection::vec(any::<u8>(), 0..40).prop_map(|bytes| Value::Bytes(bytes.into())),
        1 => Just(Value::Tombstone),
    ]
}

fn bytes_or_text() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        Just(Vec::new()),
        Just("订单组".as_bytes().to_vec()),
        Just(b"..".to_vec()),
        any::<String>().prop_map(String::into_bytes),
        prop::collection::vec(any::<u8>(), 1..20),
    ]
}

fn record() -> impl Strategy<Value = NewRecord> {
    let names = prop_oneof![Just(String::new()), Just("again".to_owned()), Just("Again".to_owned()), any::<String>()];
    let header = (names, prop::option::of(bytes_or_text()));
    let headers = prop::collection::vec(header, 0..5);
    // By default, a topic accepts timestamps up to one hour in the future, so 2^53 − 1 would be refused.
    let timestamp = prop::option::of(prop_oneof![Just(0), Just(1), 0_i64..1_700_000_000_000]);
    (prop::option::of(bytes_or_text()), value(), headers, timestamp, 0..PARTITIONS).prop_map(
        |(key, value, headers, timestamp, partition)| NewRecord {
            key: key.map(Into::into),
            value,
            headers: headers.into_iter().map(|(name, value)| Header { name, value: value.map(Into::into) }).collect(),
            timestamp,
            partition: Some(partition),
        },
    )
}

/// The expected records, by partition and offset.
type Model = BTreeMap<(u32, u64), Record>;

/// Sends records in one of the available formats and notes their positions.
async fn produce(client: &Client, model: &mut Model, way: usize, mut records: Vec<NewRecord>) {
    let options = ProduceOptions::default();
    let positions: Vec<(u32, u64, i64)> = if way.is_multiple_of(3) {
        let partition = records[0].partition.unwrap();
        for record in &mut records {
            record.timestamp = Some(record.timestamp.unwrap_or(1_600_000_000_000));
        }
        let compressed = batch::encode(&records, Codec::ALL[way / 3 % Codec::ALL.len()]).unwrap();
        let appended = client.produce_batches("in", partition, compressed, &options).await.unwrap();
        let offsets = appended.base_offset.unwrap()..=appended.last_offset.unwrap();
        offsets.zip(&records).map(|(offset, record)| (partition, offset, record.timestamp.unwrap())).collect()
    } else {
        let produced = client.produce("in", &records, &options).await.unwrap();
        assert_eq!(produced.durability, "fsync");
        produced.results.iter().map(|at| (at.partition, at.offset, at.timestamp)).collect()
    };
    assert_eq!(positions.len(), records.len());
    for ((partition, offset, timestamp), sent) in positions.into_iter().zip(records) {
        assert!(sent.timestamp.is_none_or(|own| own == timestamp), "its own timestamp is kept");
        let stored = Record { partition, offset, timestamp, key: sent.key, value: sent.value, headers: sent.headers };
        assert!(model.insert((partition, offset), stored).is_none(), "an offset is given once");
    }
}

/// All records of a topic, read as JSON.
async fn everything(client: &Client, topic: &str) -> Model {
    let mut all = Model::new();
    for partition in 0..PARTITIONS {
        let mut next = 0;
        loop {
            let fetched = client
                .fetch(topic, partition, &Fetch { max_records: Some(97), ..Fetch::from_offset(next) })
                .await
                .unwrap();
            if fetched.records.is_empty() {
                assert!(fetched.caught_up && fetched.high_watermark == next);
                break;
            }
            next = fetched.next_offset;
            all.extend(fetched.records.into_iter().map(|record| ((partition, record.offset), record)));
        }
    }
    all
}

#[track_caller]
fn assert_same(model: &Model, found: &Model, when: &str) {
    for (at, wanted) in model {
        assert_eq!(Some(wanted), found.get(at), "{when}, at {at:?}");
    }
    assert_eq!(model.len(), found.len(), "{when}: nothing else is there");
}

/// Copies each partition to the same partition of another topic, as stored batches and in several requests.
async fn copy(client: &Client, from: &str, to: &str) {
    for partition in 0..PARTITIONS {
        let mut next = 0;
        loop {
            let fetched = client
                .fetch_batches(from, partition, &Fetch { max_bytes: Some(4096), ..Fetch::from_offset(next) })
                .await
                .unwrap();
            if fetched.bytes.is_empty() {
                break;
            }
            next = fetched.next_offset;
            client.produce_batches(to, partition, fetched.bytes, &ProduceOptions::default()).await.unwrap();
        }
    }
}

/// Any record is read as it was written, in every format, after a restart, and after its batches were copied to another
/// topic.
#[tokio::test]
async fn records_are_read_as_they_were_written() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    let topic = NewTopic {
        partitions: Some(PARTITIONS),
        config: [("retention.ms".to_owned(), "-1".to_owned())].into(),
        ..NewTopic::default()
    };
    client.create_topic("in", &topic).await.unwrap();

    let mut runner = TestRunner::default();
    let requests = prop::collection::vec(prop::collection::vec(record(), 1..12), REQUESTS..=REQUESTS);
    let requests = requests.new_tree(&mut runner).unwrap().current();
    let mut model = Model::new();
    for (way, records) in requests.into_iter().enumerate() {
        produce(&client, &mut model, way, records).await;
    }
    assert_same(&model, &everything(&client, "in").await, "at once");

    node.kill().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    assert_same(&model, &everything(&client, "in").await, "after a kill");

    client.create_topic("copy", &topic).await.unwrap();
    copy(&client, "in", "copy").await;
    assert_same(&model, &everything(&client, "copy").await, "in the copy");
}

/// A raw value is read with the same bytes, key, headers and content type, alone and in a JSON page. Each kind of value
/// keeps its kind.
#[test]
fn raw_values_are_read_as_they_were_written() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    create_topic(node.address(), r#"{"name":"raw"}"#);
    let post = || Request::new("POST", "/v1/topics/raw/raw");
    let form = "application/x-www-form-urlencoded";
    let cases: [(Request, &[u8], &str, &str); 7] = [
        (post().header("content-type", "application/json"), b"{ \"t\" : 1.10 }", "value", "application/json"),
        (
            post().header("content-type", "text/plain; charset=utf-8"),
            "gr\u{fc}n".as_bytes(),
            "text",
            "text/plain; charset=utf-8",
        ),
        (post().header("content-type", "image/png"), b"\x89PNG\r\n\x1a\n\0", "base64", "image/png"),
        (post().header("content-type", "text/plain"), b"\xff\xfe", "base64", "text/plain"),
        (post().header("content-type", form), b"a=b", "base64", "application/octet-stream"),
        (post(), b"", "base64", "application/octet-stream"),
        (post().header("content-type", "application/geo+json"), b"null", "value", "application/geo+json"),
    ];
    for (offset, (request, body, kind, media_type)) in cases.into_iter().enumerate() {
        let request = request
            .header("record-key", "a key")
            .header("record-timestamp", "1600000000000")
            .header("record-header-Unit", "C")
            .body(body);
        let produced = request.send(node.address()).unwrap();
        assert_eq!(
            (produced.status, &produced.json()["results"][0]["offset"]),
            (200, &offset.into()),
            "{}",
            produced.text()
        );

        let alone = tidegate_tests::http::get(node.address(), &format!("/v1/topics/raw/partitions/0/records/{offset}"))
            .unwrap();
        assert_eq!((alone.status, alone.body.as_slice()), (200, body));
        assert_eq!(alone.header("content-type"), Some(media_type));
        assert_eq!(
            (alone.header("record-key"), alone.header("record-timestamp")),
            (Some("a key"), Some("1600000000000"))
        );
        assert_eq!(alone.header("x-content-type-options"), Some("nosniff"));

        let listed =
            tidegate_tests::http::get(node.address(), &format!("/v1/topics/raw/partitions/0/records?offset={offset}"))
                .unwrap();
        let record = &listed.json()["records"][0];
        assert!(record.get(kind).is_some(), "{kind}: {record}");
        assert!(
            record["headers"].as_array().unwrap().contains(&serde_json::json!({"name": "unit", "value": "C"})),
            "{record}"
        );
    }
}

/// A record is the same whichever way it came in: the same key, headers, timestamp, and bytes and kind of the value.
#[tokio::test]
async fn every_way_in_gives_the_same_record() {
    const TIME: i64 = 1_600_000_000_000;
    let site = Site::new();
    let send = |request: &Request| {
        let response = request.send(site.node.address()).unwrap();
        assert_eq!(response.status, 200, "{}", response.text());
    };
    let object = Value::Json(RawValue::from_string("{\"t\": 1.10}".to_owned()).unwrap());
    for (topic, record, field, content_type, body) in [
        ("json", NewRecord::new(object), "value", "application/json", "{\"t\": 1.10}"),
        ("text", NewRecord::text("gr\u{fc}n"), "text", "text/plain; charset=utf-8", "gr\u{fc}n"),
        ("bytes", NewRecord::bytes("x"), "base64", "application/octet-stream", "x"),
    ] {
        site.topic(topic, 1).await;
        let record = record.key("a key").header("unit", "C").timestamp(TIME);
        let value = if field == "value" {
            body.to_owned()
        } else {
            format!("\"{}\"", if field == "text" { body } else { "eA==" })
        };
        let json = format!(
            r#"{{"key":"a key","{field}":{value},"headers":[{{"name":"unit","value":"C"}}],"timestamp":{TIME}}}"#
        );
        let to = |path: &str, media_type: &str| {
            Request::new("POST", &format!("/v1/topics/{topic}/{path}")).header("content-type", media_type)
        };
        let raw = to("raw", content_type).header("record-key", "a key").header("record-header-unit", "C");
        let mut requests = vec![
            to("records", "application/json").body(format!(r#"{{"records":[{json}]}}"#)),
            to("records/stream", "application/x-ndjson").body(json.clone()),
            raw.header("record-timestamp", TIME.to_string()).body(body),
        ];
        if field == "value" {
            let json = format!(
                r#"{{"key":"a key","value":{body},"headers":[{{"key":"unit","value":"Qw=="}}],"timestamp":{TIME}}}"#
            );
            let kafka_rest = Request::new("POST", &format!("/topics/{topic}"))
                .header("content-type", "application/vnd.kafka.json.v2+json");
            requests.push(kafka_rest.body(format!(r#"{{"records":[{json}]}}"#)));
        }
        requests.iter().for_each(send);
        site.run(&["produce", topic, "--input", "ndjson"], json).ok();
        let stored = batch::encode(std::slice::from_ref(&record), Codec::Zstd).unwrap();
        site.client.produce_batches(topic, 0, stored, &ProduceOptions::default()).await.unwrap();
        site.client.produce(topic, std::slice::from_ref(&record), &ProduceOptions::default()).await.unwrap();

        let records = site.records(topic, 0).await;
        assert_eq!(records.len(), requests.len() + 3);
        for (offset, found) in (0..).zip(records) {
            let NewRecord { key, value, headers, .. } = record.clone();
            assert_eq!(found, Record { partition: 0, offset, timestamp: TIME, key, value, headers }, "{topic}");
        }

        // These have neither headers nor a timestamp.
        let proxy = if topic == "json" { "json" } else { "binary" };
        let proxy = Request::new("POST", &format!("/topics/{topic}"))
            .header("content-type", format!("application/vnd.kafka.{proxy}.v2+json"));
        let plain = [
            (topic != "bytes").then(|| to("values", content_type).body(body)),
            (topic != "text").then(|| proxy.body(format!(r#"{{"records":[{{"value":{value}}}]}}"#))),
            Some(to("raw", content_type).body(body)),
        ];
        plain.iter().flatten().for_each(send);
        for found in site.records(topic, 0).await.split_off(requests.len() + 3) {
            let expected = (None, record.value.as_bytes(), Vec::new());
            assert_eq!((found.key, found.value.as_bytes(), found.headers), expected, "{topic}");
        }
    }
}

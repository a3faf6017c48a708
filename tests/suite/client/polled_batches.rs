//! Polls that return stored batches.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_client::{Client, GroupRecord, NewRecord, NewTopic, ProduceOptions, Step, TransactionOptions, batch};
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::process::Process;
use tidegate_types::{BatchBuilder, Codec, Encoding, Limits, RecordSetBuilder, Timestamp};

const MEDIA_TYPE: &str = "application/vnd.tidegate.polled-batches";
const BATCH_RECORDS: usize = 5;
/// The end of each partition.
const END: u64 = 27;

/// The topic `t` has two partitions. Each has four batches, and one whose record has no encoding of its own. Three
/// transactions follow, and the second one is committed.
async fn filled(node: &Process) -> Client {
    let client = Client::new(&node.url()).unwrap();
    let config = [("value.encoding".to_owned(), "json".to_owned())].into();
    client.create_topic("t", &NewTopic { partitions: Some(2), config, ..NewTopic::default() }).await.unwrap();
    let records: [_; BATCH_RECORDS] = [
        NewRecord::json(&json!({"id": 7})).unwrap().key("k"),
        NewRecord::text("12").header("name", vec![0xff]),
        NewRecord::bytes(vec![0, 0xff]).key(vec![0xfe]),
        NewRecord::new(tidegate_client::Value::Tombstone).key(""),
        NewRecord::text(""),
    ];
    let records = records.map(|record| record.timestamp(1_700_000_000_000));
    for partition in 0..2 {
        for codec in [Codec::None, Codec::Lz4, Codec::Zstd, Codec::Gzip] {
            let batch = batch::encode(&records, codec).unwrap();
            client.produce_batches("t", partition, batch, &ProduceOptions::default()).await.unwrap();
        }
        client.produce_batches("t", partition, foreign_batch(), &ProduceOptions::default()).await.unwrap();
    }

    for commits in [false, true, false] {
        let records = [0, 1].map(|at| NewRecord { partition: Some(at), ..NewRecord::text(commits.to_string()) });
        let mut transaction = client.begin_transaction(&TransactionOptions::default()).await.unwrap();
        transaction.write(&Step::new().produce("t", records)).await.unwrap();
        assert!(if commits { transaction.commit().await.is_ok() } else { transaction.abort().await.is_ok() });
    }
    client
}

fn foreign_batch() -> bytes::Bytes {
    let limits = Limits::default();
    let mut set = RecordSetBuilder::with_capacity(&limits, 1, 0);
    set.push(Timestamp::from_millis(1_700_000_000_000), Encoding::Unknown, None, Some(b"[1]"), [].into_iter()).unwrap();
    let mut batch = BatchBuilder::with_capacity(0);
    batch.push(&set.finish());
    batch.finish().into_bytes()
}

/// Reads all records as a new group, from offset 3 on in the first partition.
async fn read(client: &Client, group: &str, filter: Option<&str>, limit: u64) -> Vec<GroupRecord> {
    let mut member = client.group_consumer(group).topic("t").from_earliest().filter(filter).build();
    member.poll(Duration::ZERO).await.unwrap();
    member.seek("t", 0, 3).unwrap();
    member.seek("t", 1, 0).unwrap();
    member.limit_records(Some(limit));

    let mut records = Vec::new();
    let deadline = Instant::now() + Duration::from_secs(60);
    while member.positions().iter().any(|at| at.next_offset < END) {
        assert!(Instant::now() < deadline, "the member stays at {:?}", member.positions());
        let polled = member.poll(Duration::ZERO).await.unwrap().records;
        assert!(polled.len() as u64 <= limit, "{} records with a limit of {limit}", polled.len());
        records.extend(polled);
    }
    records.sort_by_key(|read| (read.record.partition, read.record.offset));
    records
}

/// With any limit, a member gets the records that it gets as JSON. A filter makes the node send JSON.
#[tokio::test]
async fn batches_have_the_records_of_json() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = filled(&node).await;

    let expected = read(&client, "json", Some("true"), 1_000).await;
    assert_eq!(expected.len(), 41);
    for limit in [1, 4, 5, 7, 22, 1_000] {
        assert_eq!(read(&client, &format!("g{limit}"), None, limit).await, expected, "limit {limit}");
    }
}

fn poll(address: SocketAddr, accept: &str, mut body: Value) -> Answer {
    let join = json!({"topics": ["t"], "offset_reset": "earliest"}).to_string();
    let joined = Request::new("PUT", "/v1/groups/g/members/m").body(join).send(address).unwrap();
    body["cursor"] = joined.json()["cursor"].take();
    body["max_wait_ms"] = 0.into();
    Request::json("/v1/groups/g/members/m/poll", body.to_string()).header("accept", accept).send(address).unwrap()
}

/// The response has whole batches, and its positions are behind them. Each poll that batches cannot serve gets JSON.
#[tokio::test]
async fn only_a_plain_poll_gets_batches() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    filled(&node).await;
    let first = json!([{"topic": "t", "partition": 0}]);
    let both = json!([{"topic": "t", "partition": 0}, {"topic": "t", "partition": 1}]);

    let response = poll(node.address(), MEDIA_TYPE, json!({"max_records": 2 * BATCH_RECORDS + 1, "paused": first}));
    assert_eq!(response.header("content-type"), Some(MEDIA_TYPE));
    let (length, rest) = response.body.split_first_chunk().unwrap();
    let (object, batches) = rest.split_at(u32::from_be_bytes(*length) as usize);
    let object: Value = serde_json::from_slice(object).unwrap();
    let entry =
        json!({"topic": "t", "partition": 1, "from_offset": 0, "bytes": batches.len(), "value_encoding": "json"});
    assert_eq!(object["batches"], json!([entry]));
    assert_eq!(object["assignment"][1]["next_offset"], 2 * BATCH_RECORDS);

    for (accept, body) in [
        (MEDIA_TYPE, json!({"max_records": BATCH_RECORDS - 1})),
        (MEDIA_TYPE, json!({"key": "k"})),
        (MEDIA_TYPE, json!({"encoding": "base64"})),
        (MEDIA_TYPE, json!({"paused": both})),
        (&format!("application/json, {MEDIA_TYPE}"), json!({})),
    ] {
        let response = poll(node.address(), accept, body.clone());
        assert_eq!((response.status, response.header("content-type")), (200, Some("application/json")), "{body}");
    }
}

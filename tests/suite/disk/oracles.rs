//! Compatibility with Kafka's format: two other decoders read the node's files, and the node accepts batches of another
//! encoder.

use std::collections::BTreeMap;

use tidegate_client::{Client, Fetch, Header, NewRecord, NewTopic, ProduceOptions, Value, batch};
use tidegate_tests::oracle::{self, CODECS, OracleRecord};
use tidegate_tests::process::Process;
use tidegate_types::Codec;

/// Creates a topic with this codec. Returns its name.
async fn topic_compressed_with(client: &Client, codec: Codec) -> String {
    let name = format!("by-{}", codec.name());
    // The smallest segment size gives several segments.
    let config = [("compression.type", codec.name()), ("segment.bytes", "1048576")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    client
        .create_topic(&name, &NewTopic { partitions: Some(1), config: config.into(), ..NewTopic::default() })
        .await
        .unwrap();
    name
}

/// All kinds of records, enough to fill several segments.
fn records() -> Vec<NewRecord> {
    let mut records = vec![
        NewRecord::text("plain").key("k"),
        NewRecord::text("").key(""),
        NewRecord::new(Value::Tombstone).key("gone"),
        NewRecord::bytes(vec![0, 255, 10]).key(vec![0xff, 0xfe]).timestamp(0),
        NewRecord::text("订单").header("again", "1").header("again", "2").header("", "").timestamp(1_600_000_000_000),
    ];
    records[4].headers.push(Header { name: "null".to_owned(), value: None });
    records
        .extend((0..300).map(|n| NewRecord::text(format!("{n} ").repeat(1 + n % 500)).key(format!("key {}", n % 7))));
    records
}

/// A sent record in the format of the decoders.
fn as_oracle(codec: &str, offset: u64, timestamp: i64, record: &NewRecord) -> OracleRecord {
    OracleRecord {
        codec: codec.to_owned(),
        offset,
        timestamp,
        key: record.key.as_ref().map(|key| key.to_vec()),
        value: record.value.as_bytes().map(<[u8]>::to_vec),
        headers: record.headers.iter().map(|h| (h.name.clone(), h.value.as_ref().map(|v| v.to_vec()))).collect(),
    }
}

/// The crate keeps headers in a map. If a name is repeated, only its last value remains, at the position of the first
/// one.
fn without_repeated_headers(mut record: OracleRecord) -> OracleRecord {
    let mut kept: Vec<(String, Option<Vec<u8>>)> = Vec::new();
    for (name, value) in record.headers {
        match kept.iter_mut().find(|(known, _)| *known == name) {
            Some((_, last)) => *last = value,
            None => kept.push((name, value)),
        }
    }
    record.headers = kept;
    record
}

/// The records of all files by partition, in the order of their offsets.
fn by_partition(files: BTreeMap<String, Vec<OracleRecord>>) -> BTreeMap<String, Vec<OracleRecord>> {
    let mut partitions = BTreeMap::<String, Vec<OracleRecord>>::new();
    for (file, records) in files {
        let (partition, segment) = file.split_once('/').unwrap();
        assert_eq!(segment, format!("{:020}.log", records[0].offset), "a segment is named for its first offset");
        partitions.entry(partition.to_owned()).or_default().extend(records);
    }
    partitions
}

/// kafka-python and kafka-protocol read all files that a node writes, with all five codecs, and find the records that
/// were sent.
#[tokio::test]
async fn other_decoders_read_our_files() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    let mut wanted = BTreeMap::<String, Vec<OracleRecord>>::new();
    for (codec, oracle_name) in Codec::ALL.into_iter().zip(CODECS) {
        let topic = topic_compressed_with(&client, codec).await;
        let partition = wanted.entry(format!("{topic}-0")).or_default();
        for _ in 0..12 {
            let records = records();
            let produced = client.produce(&topic, &records, &ProduceOptions::default()).await.unwrap();
            let sent = produced
                .results
                .iter()
                .zip(&records)
                .map(|(at, record)| as_oracle(oracle_name, at.offset, at.timestamp, record));
            partition.extend(sent);
        }
        // Batches that the client has compressed are stored unchanged.
        let records: Vec<_> = records().into_iter().map(|record| NewRecord { timestamp: Some(7), ..record }).collect();
        let compressed = batch::encode(&records, codec).unwrap();
        client.ensure_topic("as-sent", &NewTopic { partitions: Some(1), ..NewTopic::default() }).await.unwrap();
        let at = client.produce_batches("as-sent", 0, compressed, &ProduceOptions::default()).await.unwrap();
        let sent =
            (at.base_offset.unwrap()..).zip(&records).map(|(offset, record)| as_oracle(oracle_name, offset, 7, record));
        wanted.entry("as-sent-0".to_owned()).or_default().extend(sent);
    }
    node.kill().unwrap();

    let by_python = by_partition(oracle::decode_with_python(data.path()).unwrap());
    let by_crate = by_partition(oracle::decode_with_crate(data.path()).unwrap());
    assert_eq!(by_python.keys().collect::<Vec<_>>(), wanted.keys().collect::<Vec<_>>());
    for (partition, wanted) in wanted {
        let python = &by_python[&partition];
        let other = &by_crate[&partition];
        assert_eq!((python.len(), other.len()), (wanted.len(), wanted.len()), "{partition}");
        for ((wanted, python), other) in wanted.into_iter().zip(python).zip(other) {
            assert_eq!(&wanted, python, "{partition}: kafka-python");
            assert_eq!(&without_repeated_headers(wanted), other, "{partition}: kafka-protocol");
        }
    }
    let segments = oracle::log_files(&data.path().join("by-uncompressed-0")).unwrap().len();
    assert!(segments > 1, "the test meant to fill several segments, not {segments}");
}

/// Batches of kafka-python are accepted with all five codecs, and give the same records as JSON and as batches.
#[tokio::test]
async fn batches_of_other_encoders_are_accepted() {
    let data = tempfile::tempdir().unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    client.create_topic("theirs", &NewTopic { partitions: Some(5), ..NewTopic::default() }).await.unwrap();
    let made = oracle::make_with_python(scratch.path()).unwrap();
    for (partition, made) in (0..).zip(&made) {
        let sent = made.bytes.clone().into();
        let at = client.produce_batches("theirs", partition, sent, &ProduceOptions::default()).await.unwrap();
        assert_eq!((at.base_offset, at.last_offset), (Some(0), Some(made.records.len() as u64 - 1)), "{}", made.codec);

        let fetch = Fetch { max_records: Some(10_000), max_bytes: Some(8 << 20), ..Fetch::from_offset(0) };
        let fetched = client.fetch("theirs", partition, &fetch).await.unwrap();
        assert_eq!(fetched.records.len(), made.records.len(), "{}", made.codec);
        for (offset, (record, wanted)) in fetched.records.iter().zip(&made.records).enumerate() {
            assert_eq!((record.offset, record.timestamp), (offset as u64, wanted.timestamp));
            assert_eq!(
                (record.key.as_deref(), record.value.as_bytes()),
                (wanted.key.as_deref(), wanted.value.as_deref())
            );
            let headers: Vec<_> =
                record.headers.iter().map(|h| (h.name.clone(), h.value.as_ref().map(|v| v.to_vec()))).collect();
            assert_eq!(headers, wanted.headers);
        }
        // The node changes only fields outside the CRC. All other bytes stay.
        let stored = client.fetch_batches("theirs", partition, &fetch).await.unwrap();
        assert_eq!(stored.bytes.len(), made.bytes.len());
        assert!(stored.batches().all(|batch| batch.unwrap().verify().is_ok()));
    }
    node.kill().unwrap();
    let read_back = by_partition(oracle::decode_with_python(data.path()).unwrap());
    assert_eq!(
        read_back.values().map(Vec::len).sum::<usize>(),
        made.iter().map(|made| made.records.len()).sum::<usize>()
    );
}

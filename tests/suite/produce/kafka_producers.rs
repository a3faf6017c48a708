//! Batches as Kafka's clients write them: the node accepts them, and every reader finds the records that were sent. The
//! batches are in `tests/fixtures/produce-frames`. `tests/clients/kafka-producers` creates them.

use std::fs;
use std::net::SocketAddr;

use bytes::Bytes;
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::http::{Answer, Request, get};
use tidegate_tests::oracle::{self, CODECS, OracleRecord};
use tidegate_tests::process::Process;
use tidegate_tests::tables::table;
use tidegate_types::{BatchHeader, Codec, StoredBatches};

use crate::topic::create_topic;

/// The batch of one produce request.
struct Frame {
    client: String,
    settings: String,
    batch: Vec<u8>,
}

impl Frame {
    /// `None` for messages of Kafka's older formats.
    fn header(&self) -> Option<BatchHeader> {
        BatchHeader::parse(&self.batch).ok()
    }

    /// Code and detail of the error if the node does not accept the batch.
    fn refusal(&self) -> Option<(&'static str, &'static str)> {
        match self.header() {
            None => Some(("corrupt-batch", "magic 1")),
            Some(header) => header.is_transactional().then_some(("record-rejected", "transaction")),
        }
    }

    /// The records that the client was given.
    fn records(&self, header: &BatchHeader) -> Vec<OracleRecord> {
        let record = |key: Option<&str>, value: Option<&str>, headers: &[(&str, &str)], timestamp| OracleRecord {
            codec: CODECS[header.codec() as usize].to_owned(),
            offset: 0,
            timestamp,
            key: key.map(|key| key.as_bytes().to_vec()),
            value: value.map(|value| value.as_bytes().to_vec()),
            headers: headers.iter().map(|&(name, value)| (name.to_owned(), Some(value.as_bytes().to_vec()))).collect(),
        };
        if self.settings == "default" {
            return vec![record(None, Some("default"), &[], header.base_timestamp)];
        }
        vec![
            record(Some("k1"), Some(&"one ".repeat(64)), &[], T0 + 5),
            record(None, Some("no key"), &[], T0),
            record(Some("gone"), None, &[], T0 + 7),
            record(Some(""), Some(""), &[], T0 + 3),
            record(Some("k5"), Some("headers"), &[("a", "1"), ("a", "")], T0 + 6),
        ]
    }
}

const T0: i64 = 1_700_000_000_000;

/// All kept batches, in the order of their file names: client, version, settings.
fn frames() -> Vec<Frame> {
    let folder = oracle::root().join("tests/fixtures/produce-frames");
    let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "batches"));
    paths.sort();
    let frame = |path: &std::path::PathBuf| {
        let name = path.file_stem().unwrap().to_str().unwrap();
        let (client, settings) = name.rsplit_once('_').unwrap();
        Frame { client: client.replace('_', " "), settings: settings.to_owned(), batch: fs::read(path).unwrap() }
    };
    paths.iter().map(frame).collect()
}

/// What the clients write into the fields of the header. Settings with equal fields share a row.
pub(crate) fn header_table() -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for frame in frames() {
        let mut row = vec![frame.client.clone(), frame.settings.clone()];
        match frame.header() {
            None => row.extend(["–"; 6].map(str::to_owned)),
            Some(header) => {
                let timestamp = |millis: i64| match (header.record_count, millis - T0) {
                    (1, _) => "the only one",
                    (_, 0) => "the smallest",
                    (_, 5) => "the first",
                    (_, 6) => "the last",
                    (_, 7) => "the largest",
                    _ => "another",
                };
                row.extend([header.leader_epoch.to_string(), timestamp(header.base_timestamp).to_owned()]);
                row.push(timestamp(header.max_timestamp).to_owned());
                row.push((if header.producer_id < 0 { "-1" } else { "assigned" }).to_owned());
                row.extend([header.producer_epoch.to_string(), header.base_sequence.to_string()]);
            }
        }
        let accepted = match frame.refusal() {
            None => "yes",
            Some((_, "transaction")) => "no: transaction",
            Some(_) => "no: old format",
        };
        row.push(accepted.to_owned());
        match rows.iter_mut().find(|known| known[0] == row[0] && known[2..] == row[2..]) {
            Some(known) => known[1] = format!("{}, {}", known[1], row[1]),
            None => rows.push(row),
        }
    }
    let head = [
        "client",
        "settings",
        "leader epoch",
        "base timestamp",
        "max timestamp",
        "producer id",
        "epoch",
        "sequence",
        "accepted",
    ];
    table(&head, rows)
}

/// How the clients frame compressed records.
pub(crate) fn codec_table() -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    for frame in frames() {
        let Some(codec) = frame.header().map(|header| header.codec()) else { continue };
        let column = match codec {
            Codec::Snappy => 1,
            Codec::Lz4 => 2,
            Codec::Zstd => 3,
            Codec::None | Codec::Gzip => continue,
        };
        if rows.last().is_none_or(|row| row[0] != frame.client) {
            rows.push([frame.client.as_str(), "–", "–", "–"].map(str::to_owned).into());
        }
        rows.last_mut().unwrap()[column] = framing(codec, &frame.batch[61..]);
    }
    table(&["client", "snappy", "lz4", "zstd"], rows)
}

/// Sources: the descriptions of the frame formats of LZ4 and zstd.
fn framing(codec: Codec, data: &[u8]) -> String {
    let flags = |listed: &[(bool, &str)]| {
        let set: Vec<_> = listed.iter().filter(|(is_set, _)| *is_set).map(|&(_, name)| name).collect();
        if set.is_empty() { "plain".to_owned() } else { set.join(", ") }
    };
    match codec {
        Codec::Snappy => (if data.starts_with(b"\x82SNAPPY\0") { "xerial" } else { "plain" }).to_owned(),
        Codec::Lz4 => {
            let block = ["64 KiB", "256 KiB", "1 MiB", "4 MiB"][usize::from(data[5] >> 4 & 3)];
            let is_set = |bit: u8| data[4] & 1 << bit != 0;
            let checksums =
                [(is_set(4), "block checksums"), (is_set(3), "content size"), (is_set(2), "content checksum")];
            format!("blocks of {block}: {}", flags(&checksums))
        }
        _ => flags(&[(data[4] >> 5 != 0, "content size"), (data[4] & 4 != 0, "checksum")]),
    }
}

fn produce(address: SocketAddr, batch: &[u8]) -> Answer {
    let request = Request::new("POST", "/v1/topics/t/partitions/0/batches")
        .header("content-type", "application/vnd.tidegate.batches");
    request.body(batch).send(address).unwrap()
}

/// The batch as the client would have sent it if the node had assigned its producer id.
fn with_own_producer(address: SocketAddr, mut batch: Vec<u8>) -> Vec<u8> {
    let response = Request::new("POST", "/v1/producers").send(address).unwrap();
    let id = response.json()["producer_id"].as_i64().unwrap();
    batch[43..51].copy_from_slice(&id.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

fn as_json(record: &OracleRecord) -> Value {
    let text = |bytes: &Vec<u8>| String::from_utf8(bytes.clone()).unwrap();
    let mut json = json!({"partition": 0, "offset": record.offset, "timestamp": record.timestamp});
    if let Some(key) = &record.key {
        json["key"] = text(key).into();
    }
    match &record.value {
        Some(value) => json["text"] = text(value).into(),
        None => json["tombstone"] = true.into(),
    }
    if !record.headers.is_empty() {
        let headers =
            record.headers.iter().map(|(name, value)| json!({"name": name, "value": value.as_ref().map(text)}));
        json["headers"] = headers.collect();
    }
    json
}

/// Every batch of a Kafka client is accepted, except transactions and old formats. A numbered batch that is sent twice
/// is written once. The records are the same as JSON, as stored batches, and for other readers of the files.
#[test]
fn every_reader_finds_the_records_of_kafkas_clients() {
    write_and_read_all_frames();
}

/// Kafka's own tool accepts the files with these batches.
#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn kafkas_tool_accepts_the_batches_of_kafkas_clients() {
    crate::disk::second_reader::check_with_kafkas_tool(&write_and_read_all_frames().path().join("t-0"));
}

/// Returns the data directory of the stopped node.
fn write_and_read_all_frames() -> TempDir {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let address = node.address();
    create_topic(address, r#"{"name":"t","partitions":1}"#);
    let mut batches = Vec::new();
    let mut records = Vec::new();
    for frame in frames() {
        let name = format!("{} {}", frame.client, frame.settings);
        if let Some((code, detail)) = frame.refusal() {
            let response = produce(address, &frame.batch);
            assert!(
                (response.status, response.code().as_str()) == (422, code) && response.text().contains(detail),
                "{name}: {}",
                response.text()
            );
            continue;
        }
        let header = frame.header().unwrap();
        let is_numbered = header.producer().is_some();
        let batch = if is_numbered { with_own_producer(address, frame.batch.clone()) } else { frame.batch.clone() };
        for is_repeated in [false, true].into_iter().take(1 + usize::from(is_numbered)) {
            let response = produce(address, &batch);
            assert_eq!(
                (response.status, &response.json()["base_offset"]),
                (200, &json!(records.len())),
                "{name}: {}",
                response.text()
            );
            assert_eq!(response.header("producer-duplicate").is_some(), is_repeated, "{name}");
        }
        let first = records.len() as u64;
        records.extend((first..).zip(frame.records(&header)).map(|(offset, record)| OracleRecord { offset, ..record }));
        batches.push((name, batch));
    }
    assert!(batches.len() > 50, "{} batches", batches.len());

    let page = get(address, "/v1/topics/t/partitions/0/records?offset=0&max_records=10000").unwrap().json();
    assert_eq!(page["records"], records.iter().map(as_json).collect::<Value>());
    let stored = get(address, "/v1/topics/t/partitions/0/batches?offset=0").unwrap().body;
    let stored: Vec<_> = StoredBatches::new(Bytes::from(stored)).map(Result::unwrap).collect();
    assert_eq!(stored.len(), batches.len());
    for ((name, sent), stored) in batches.iter().zip(&stored) {
        stored.verify().unwrap();
        let BatchHeader { base_offset, leader_epoch, crc, max_timestamp, .. } = stored.header;
        let expected =
            BatchHeader { base_offset, leader_epoch, crc, max_timestamp, ..BatchHeader::parse(sent).unwrap() };
        assert_eq!(stored.header, expected, "{name}");
        assert_eq!(stored.bytes()[61..], sent[61..], "{name}");
        let timestamps = stored.records().unwrap().iter().map(|record| record.unwrap().timestamp.millis()).max();
        assert_eq!(Some(max_timestamp), timestamps, "{name}");
    }

    node.terminate().unwrap();
    assert!(node.wait().unwrap().0.success());
    let read: Vec<_> = oracle::decode_with_python(data.path()).unwrap().into_values().flatten().collect();
    assert_eq!(read, records, "kafka-python");
    let report = oracle::verify(data.path(), &["--contiguous"]).unwrap();
    assert_eq!(oracle::problems(&report), [] as [&Value; 0]);
    data
}

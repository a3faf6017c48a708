//! Compaction over HTTP: the latest value of each key stays readable while compaction runs and after a kill in the
//! middle, and the files stay valid.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tidegate_client::record::Value;
use tidegate_client::{Client, NewRecord, NewTopic, ProduceOptions};
use tidegate_tests::http;
use tidegate_tests::process::{self, Process};
use tidegate_tests::wait::{TIMEOUT, until_async};
use tidegate_types::batch::StoredBatches;

const KEYS: u64 = 20;

fn start(data: &Path) -> Process {
    Process::start_with(data, &["--set", "log.cleaner.backoff.ms=10"]).unwrap()
}

async fn make(client: &Client) {
    let config = [("segment.bytes", "1048576"), ("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")];
    let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    client.create_topic("t", &NewTopic { partitions: Some(1), config, ..NewTopic::default() }).await.unwrap();
}

/// Record `n`. Every tenth record of a key is a tombstone.
fn record(n: u64) -> NewRecord {
    let value = if n / KEYS % 10 == 7 { Value::Tombstone } else { Value::Text(format!("{n:010000}")) };
    NewRecord::new(value).key((n % KEYS).to_string())
}

/// Produces records in requests of ten. Returns the number of acknowledged ones.
async fn produce(client: &Client, range: std::ops::Range<u64>) -> u64 {
    for first in range.clone().step_by(10) {
        let records: Vec<_> = (first..range.end.min(first + 10)).map(record).collect();
        if client
            .produce_to("t", 0, &records, &ProduceOptions { timeout: None, ..ProduceOptions::default() })
            .await
            .is_err()
        {
            return first;
        }
    }
    range.end
}

fn page(node: &Process, what: &str) -> serde_json::Value {
    let response = http::get(node.address(), &format!("/v1/topics/t/partitions/0/records?{what}")).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

/// The latest value of each key for a reader from the start to `end`, and the number of records that it read.
fn table(node: &Process, end: u64) -> (BTreeMap<u64, u64>, u64) {
    let mut next = 0;
    let mut table = BTreeMap::new();
    let mut count = 0;
    while next < end {
        let page = page(node, &format!("offset={next}&max_bytes=300000&max_wait_ms=20000"));
        for record in page["records"].as_array().unwrap() {
            let offset = record["offset"].as_u64().unwrap();
            let key = record["key"].as_str().unwrap().parse().unwrap();
            assert!(offset >= next && offset % KEYS == key, "{offset} has key {key}, after {next}");
            next = offset + 1;
            count += 1;
            match record["text"].as_str() {
                Some(text) => assert_eq!(table.insert(key, text.parse().unwrap()).max(Some(offset)), Some(offset)),
                None => drop(table.remove(&key)),
            }
        }
        let after = page["next_offset"].as_u64().unwrap();
        assert!(after >= next);
        next = after;
    }
    (table, count)
}

/// The expected latest values.
fn expected(end: u64) -> BTreeMap<u64, u64> {
    (end.saturating_sub(KEYS)..end).filter(|n| n / KEYS % 10 != 7).map(|n| (n % KEYS, n)).collect()
}

async fn wait_for_size(client: &Client, bytes_max: u64) {
    let size = async || client.describe_topic("t").await.unwrap().partitions[0].size_bytes.unwrap();
    until_async(&format!("at most {bytes_max} bytes are left"), async || size().await <= bytes_max).await;
}

fn verify(data: &Path) -> serde_json::Value {
    let mut verify = Command::new(process::binary().unwrap());
    let report = verify.args(["log", "verify", "--output", "json"]).arg(data).output().unwrap();
    assert!(report.status.success(), "{}", String::from_utf8_lossy(&report.stderr));
    serde_json::from_slice::<serde_json::Value>(&report.stdout).unwrap()[0].clone()
}

/// A compacted log becomes smaller while records are written and read. Readers from the start see rising offsets, no
/// error, and the latest value of each key. A removed record is reported as missing. After a kill, the node has the
/// same records.
#[tokio::test(flavor = "multi_thread")]
async fn compaction_keeps_latest_values() {
    const RECORDS: u64 = 2_000;
    let data = tempfile::tempdir().unwrap();
    let node = Arc::new(start(data.path()));
    let client = Client::new(&node.url()).unwrap();
    make(&client).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let readers: Vec<_> = (0..2)
        .map(|_| {
            let node = Arc::clone(&node);
            let is_over = Arc::clone(&is_over);
            std::thread::spawn(move || {
                let mut rounds = 0;
                loop {
                    let is_last = is_over.load(Ordering::Acquire);
                    assert_eq!(table(&node, RECORDS).0, expected(RECORDS));
                    rounds += 1;
                    if is_last {
                        return rounds;
                    }
                }
            })
        })
        .collect();
    assert_eq!(produce(&client, 0..RECORDS).await, RECORDS);
    wait_for_size(&client, 3 << 20).await;
    is_over.store(true, Ordering::Release);
    for reader in readers {
        assert!(reader.join().unwrap() >= 2);
    }
    let (found, count) = table(&node, RECORDS);
    assert_eq!(found, expected(RECORDS));
    assert!(count < RECORDS / 4, "{count} records are left");
    for (what, status) in [("records/0", 404), ("records/1999", 200), ("records?at=earliest", 200)] {
        let response = http::get(node.address(), &format!("/v1/topics/t/partitions/0/{what}")).unwrap();
        assert_eq!(response.status, status, "{what}: {}", response.text());
    }
    let stored = http::get(node.address(), "/v1/topics/t/partitions/0/batches?offset=0").unwrap();
    let last = StoredBatches::new(stored.body.clone().into()).last().unwrap().unwrap();
    assert_eq!(stored.header("next-offset").unwrap(), last.header.last_offset().next().to_string());
    assert_eq!(client.describe_topic("t").await.unwrap().partitions[0].earliest_offset, Some(0));
    assert!(http::metric(node.address(), "tidegate_compaction_rounds_total").unwrap() >= 1.0);
    let read = http::metric(node.address(), "tidegate_compaction_read_bytes_total").unwrap();
    let written = http::metric(node.address(), "tidegate_compaction_written_bytes_total").unwrap();
    assert!(read > 10e6 && written < read / 2.0, "{read} bytes in, {written} out");

    let Ok(node) = Arc::try_unwrap(node) else { panic!("the readers have gone") };
    node.kill().unwrap();
    assert!(verify(data.path())["records"].as_u64().unwrap() <= count);
    let node = start(data.path());
    assert_eq!(table(&node, RECORDS).0, expected(RECORDS));
}

/// If the node is killed repeatedly during compaction, the latest acknowledged value of every key still exists.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn kills_during_compaction_lose_nothing() {
    let data = tempfile::tempdir().unwrap();
    let node = start(data.path());
    make(&Client::new(&node.url()).unwrap()).await;
    drop(node);
    let mut end = 0;
    for life in 0..8_u64 {
        let node = Arc::new(start(data.path()));
        let client = Client::new(&node.url()).unwrap();
        let found = client.describe_topic("t").await.unwrap().partitions[0].latest_offset.unwrap();
        assert!(found >= end, "life {life}: {found} of {end}");
        assert_eq!(table(&node, found).0, expected(found), "life {life}");
        // The node is killed at different times during a compaction.
        let writer = tokio::spawn(async move { produce(&client, found..found + 3_000).await });
        let rounds = 1.0 + f64::from(u32::try_from(life % 4).unwrap());
        let begin = Instant::now();
        while http::metric(node.address(), "tidegate_compaction_rounds_total").unwrap() < rounds {
            assert!(begin.elapsed() < TIMEOUT, "no round");
        }
        let Ok(node) = Arc::try_unwrap(node) else { panic!("nobody else has it") };
        node.kill().unwrap();
        end = writer.await.unwrap();
        verify(data.path());
    }
}

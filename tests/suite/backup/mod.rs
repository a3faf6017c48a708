//! Backup and restore over HTTP while producers write. Restored records have the same offsets, timestamps, headers and
//! encodings.

pub(crate) mod accounts;
mod keys;
mod positions;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_client::{Client, NewRecord, NewTopic, ProduceOptions};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::process::{self, Process};
use tidegate_tests::proxy::{Faults, Proxy};
use tidegate_tests::wait::until_async;
use tidegate_types::batch::COPIED_OFFSETS_MAX;
use tidegate_types::{Offset, StoredBatch};

fn run(node: &str, arguments: &[&str]) -> (Option<i32>, String, String) {
    process::run(&[&["backup"], arguments, &["--server", node, "-o", "json"]].concat()).unwrap()
}

/// Runs a command that has to succeed. Returns its result for each topic.
fn run_successfully(node: &str, arguments: &[&str]) -> Vec<Value> {
    let (code, out, err) = run(node, arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {out} {err}");
    serde_json::from_str(&out).unwrap()
}

fn sum(topics: &[Value], field: &str) -> u64 {
    topics.iter().map(|topic| topic[field].as_u64().unwrap()).sum()
}

async fn make(client: &Client, name: &str, partitions: u32, config: &[(&str, &str)]) {
    let config = config.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    client.create_topic(name, &NewTopic { partitions: Some(partitions), config, ..NewTopic::default() }).await.unwrap();
}

async fn produce(client: &Client, topic: &str, partition: u32, records: &[NewRecord]) {
    client.produce_to(topic, partition, records, &ProduceOptions::default()).await.unwrap();
}

/// The start and end of a partition, and its records up to `end` as the API returns them.
fn content(node: &Process, topic: &str, partition: u32, end: Option<u64>) -> (u64, u64, Vec<Value>) {
    let path = format!("/v1/topics/{topic}/partitions/{partition}");
    let offsets = http::get(node.address(), &format!("{path}/offsets")).unwrap().json();
    let [earliest, latest] = ["earliest_offset", "latest_offset"].map(|name| offsets[name].as_u64().unwrap());
    let end = end.unwrap_or(latest);
    let mut next = earliest;
    let mut records = Vec::new();
    while next < end {
        let page = http::get(node.address(), &format!("{path}/records?offset={next}")).unwrap().json();
        records.extend(
            page["records"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|record| record["offset"].as_u64().unwrap() < end)
                .cloned(),
        );
        next = page["next_offset"].as_u64().unwrap();
    }
    (earliest, latest, records)
}

/// All files below a folder.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

/// Creates topics with all kinds of content, some trimmed or compacted.
async fn fill(node: &Process) {
    let client = Client::new(&node.url()).unwrap();
    make(&client, "orders", 2, &[("compression.type", "zstd")]).await;
    make(&client, "server-time", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
    make(&client, "trimmed", 2, &[("segment.bytes", "1048576")]).await;
    let table = [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];
    make(&client, "table", 1, &table).await;
    for n in 0..20_i64 {
        let records = [
            NewRecord::text(format!("text {n}"))
                .key(format!("k{n}"))
                .header("h", "1")
                .header("h", "2")
                .timestamp(1_700_000_000_000 - n),
            NewRecord::json(&json!({"n": n})).unwrap(),
            NewRecord::bytes(vec![0, 255, 7]),
            NewRecord::new(tidegate_client::Value::Tombstone).key("gone"),
        ];
        produce(&client, "orders", 0, &records).await;
        produce(&client, "server-time", 0, &records[..2]).await;
        for partition in 0..2 {
            produce(&client, "trimmed", partition, &[NewRecord::text("x".repeat(100_000)), NewRecord::text("x")]).await;
        }
    }
    // The first trim ends within a batch, the second one deletes all records.
    assert_eq!((client.trim("trimmed", 0, 31).await.unwrap(), client.trim("trimmed", 1, 40).await.unwrap()), (31, 40));
    // This batch has a producer id.
    let keyed = Request::json("/v1/topics/orders/partitions/0/records", r#"{"records":[{"value":1}]}"#)
        .header("Idempotency-Key", "k");
    assert_eq!(keyed.send(node.address()).unwrap().status, 200);
    for n in 0..400_u64 {
        let value = if n % 50 == 7 {
            tidegate_client::Value::Tombstone
        } else {
            tidegate_client::Value::Text(format!("{n:010000}"))
        };
        produce(&client, "table", 0, &[NewRecord::new(value).key((n % 20).to_string())]).await;
    }
    until_async("the table is compacted", async || {
        client.describe_topic("table").await.unwrap().partitions[0].size_bytes.unwrap() <= 2 << 20
    })
    .await;
}

/// The latest value of each key.
fn table(records: &[Value]) -> std::collections::BTreeMap<String, Value> {
    let mut table = std::collections::BTreeMap::new();
    for record in records {
        let key = record["key"].as_str().unwrap().to_owned();
        if record["text"].is_null() { drop(table.remove(&key)) } else { drop(table.insert(key, record.clone())) }
    }
    table
}

/// Compares the restored topics with the originals. The topic that was written during the backup must have at least
/// `least` records.
fn compare(node: &Process, other: &Process, least: u64) {
    for (topic, partitions) in [("orders", 2), ("server-time", 1), ("trimmed", 2)] {
        for partition in 0..partitions {
            let (earliest, latest, records) = content(other, topic, partition, None);
            let there = content(node, topic, partition, Some(latest));
            assert_eq!((earliest, &records), (there.0, &there.2), "{topic}, partition {partition}");
            if (topic, partition) == ("orders", 1) {
                assert!(latest >= least, "{latest}, and {least} were there when the second run began");
            } else {
                assert_eq!(latest, there.1, "{topic}, partition {partition}");
            }
        }
    }
    let there = content(node, "table", 0, None);
    let here = content(other, "table", 0, None);
    assert_eq!((here.0, here.1, table(&here.2)), (there.0, there.1, table(&there.2)));
    assert!(here.2.len() < 300, "{} of 400 records are left", here.2.len());
}

/// Checks that only the owner can read a backup, and that no temporary file is left.
fn assert_private_and_finished(backup: &Path) {
    for file in files(backup) {
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600, "{}", file.display());
        assert_eq!(std::fs::metadata(file.parent().unwrap()).unwrap().permissions().mode() & 0o777, 0o700);
        assert!(
            !file.ends_with("progress.json") && file.extension().is_none_or(|extension| extension != "part"),
            "{}",
            file.display()
        );
    }
}

/// A backup that runs while records are written, and is continued by a second run, restores every record that existed
/// when the second run began. It has the same offset, timestamp, headers and encoding. This holds over a network that
/// loses requests and responses, and for trimmed and compacted topics. The restored log is valid and survives a kill.
#[tokio::test(flavor = "multi_thread")]
async fn backups_restore_all_records() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let node =
        Arc::new(Process::start_with(&folder.path().join("one"), &["--set", "log.cleaner.backoff.ms=10"]).unwrap());
    fill(&node).await;
    let defaults = Request::new("PATCH", "/v1/cluster/config").header("content-type", "application/json");
    assert_eq!(
        defaults.body(json!({"config": {"log.retention.ms": "-1"}}).to_string()).send(node.address()).unwrap().status,
        200
    );
    let is_over = Arc::new(AtomicBool::new(false));
    let client = Client::new(&node.url()).unwrap();
    let stop = Arc::clone(&is_over);
    let writer = tokio::spawn(async move {
        let mut count = 0;
        while !stop.load(Ordering::Acquire) {
            produce(&client, "orders", 1, &[NewRecord::text(format!("live {count}"))]).await;
            count += 1;
        }
        count
    });
    let first = run_successfully(&node.url(), &["create", path]);
    let before = std::fs::read(backup.join("orders-0/00000000000000000000.batches")).unwrap();
    let (_, least, _) = content(&node, "orders", 1, Some(0));
    let second = run_successfully(&node.url(), &["create", path]);
    is_over.store(true, Ordering::Release);
    assert!(writer.await.unwrap() > 0);
    assert_eq!(first.len(), 4);
    assert!(sum(&second, "new_records") < sum(&first, "new_records"), "only what is new is copied: {second:?}");
    assert_eq!(std::fs::read(backup.join("orders-0/00000000000000000000.batches")).unwrap(), before);
    assert_private_and_finished(&backup);
    assert_eq!(run(&node.url(), &["verify", path]).0, Some(0));

    let data = folder.path().join("two");
    let other = Process::start(&data).unwrap();
    let proxy = Proxy::start(other.address(), 7).await.unwrap();
    proxy.set_faults(Faults { duplicated: 100, late_copies: 100, late: Duration::from_millis(50), ..Faults::each(60) });
    let mut runs = 0;
    while run(&proxy.url(), &["restore", path]).0 != Some(0) {
        runs += 1;
        assert!(runs < 30, "{}", proxy.counts());
    }
    let counts = proxy.counts();
    assert!(counts.lost_answers + counts.cut_answers > 0 && counts.dropped + counts.cut_requests > 0, "{counts}");

    compare(&node, &other, least);
    let described = Client::new(&other.url()).unwrap().describe_topic("orders").await.unwrap();
    let config = &described.config["compression.type"];
    assert_eq!((config.value.as_str(), config.source.as_str()), ("zstd", "topic"));
    assert_eq!(
        described.config["retention.ms"].value, "-1",
        "this cluster's defaults would delete records that the other one keeps"
    );
    assert!(described.config.values().filter(|entry| entry.source == "topic").count() == 2, "defaults stay defaults");
    // A repeated restore finds all records and writes none.
    let again = run_successfully(&other.url(), &["restore", path]);
    assert_eq!((sum(&again, "written_records"), again.len()), (0, 4));
    // A backup of the restored topics continues in the same folder.
    assert_eq!(sum(&run_successfully(&other.url(), &["create", path]), "new_records"), 0);
    other.kill().unwrap();
    let (code, out, err) = process::run(&["log", "verify", data.to_str().unwrap()]).unwrap();
    assert_eq!(code, Some(0), "{out} {err}");
    compare(&node, &Process::start(&data).unwrap(), least);
}

/// Waits until `count` requests have passed the proxy.
async fn requests(proxy: &Proxy, count: u64) {
    until_async(&format!("the proxy has seen {count} requests"), async || proxy.counts().requests >= count).await;
}

/// If the node disappears during a backup, or a restore is killed, the same command continues and does not repeat
/// finished work. An unfinished backup is not restored. A topic with other records is never written to.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_commands_continue() {
    const PARTITIONS: u32 = 30;
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let node = Process::start(&folder.path().join("one")).unwrap();
    let client = Client::new(&node.url()).unwrap();
    make(&client, "t", PARTITIONS, &[]).await;
    for partition in 0..PARTITIONS {
        for n in 0..3 {
            produce(&client, "t", partition, &[NewRecord::text(format!("{partition} {n}"))]).await;
        }
    }
    let proxy = Proxy::start(node.address(), 1).await.unwrap();
    proxy.set_faults(Faults { delayed: 1_000, delay: Duration::from_millis(20), ..Faults::default() });
    let url = proxy.url();
    let arguments = ["backup", "create", path, "--server", &url, "--timeout", "300ms"].map(str::to_owned);
    let cut = tokio::task::spawn_blocking(move || process::run(&arguments.each_ref().map(String::as_str)).unwrap());
    requests(&proxy, 11).await;
    proxy.set_gone(true).await.unwrap();
    let (code, _, err) = cut.await.unwrap();
    assert_eq!(code, Some(5), "{err}");
    assert!(backup.join("progress.json").exists() && !backup.join("backup.json").exists());
    for verb in ["restore", "verify"] {
        let (code, _, err) = run(&node.url(), &[verb, path]);
        assert!(code == Some(1) && err.contains("was interrupted before it was complete"), "{err}");
    }
    let rest = run_successfully(&node.url(), &["create", path]);
    assert!((1..90).contains(&sum(&rest, "new_records")) && sum(&rest, "records") == 90, "{rest:?}");

    let other = Process::start(&folder.path().join("two")).unwrap();
    proxy.set_node(other.address());
    proxy.set_gone(false).await.unwrap();
    let before = proxy.counts().requests;
    let mut restore = Command::new(process::binary().unwrap());
    restore.args(["backup", "restore", path, "--server", &proxy.url()]).stdout(Stdio::null()).stderr(Stdio::null());
    let mut restore = restore.spawn().unwrap();
    requests(&proxy, before + 20).await;
    restore.kill().unwrap();
    restore.wait().unwrap();
    let rest = run_successfully(&other.url(), &["restore", path]);
    assert!((1..90).contains(&sum(&rest, "written_records")), "{rest:?}");
    for partition in 0..PARTITIONS {
        assert_eq!(content(&other, "t", partition, None), content(&node, "t", partition, None));
    }

    produce(&Client::new(&other.url()).unwrap(), "t", 3, &[NewRecord::text("another")]).await;
    let (code, _, err) = run(&other.url(), &["restore", path]);
    assert!(
        code == Some(1) && err.contains("holds records that are not in the backup") && err.contains("--as"),
        "{err}"
    );
    assert_eq!(content(&other, "t", 3, None).1, 4);
    let renamed = run_successfully(&other.url(), &["restore", path, "t", "--as", "u"]);
    assert_eq!((renamed[0]["topic"].as_str(), renamed[0]["written_records"].as_u64()), (Some("u"), Some(90)));
    // A new topic with the same name does not replace the topic in the backup.
    client.delete_topic("t").await.unwrap();
    make(&client, "t", PARTITIONS, &[]).await;
    make(&client, "new", 1, &[]).await;
    produce(&client, "new", 0, &[NewRecord::text("a record")]).await;
    let (code, _, err) = run(&node.url(), &["create", path]);
    assert!(code == Some(1) && err.contains("another folder"), "{err}");
    let others = run_successfully(&other.url(), &["restore", path, "new"]);
    assert_eq!(others[0]["written_records"].as_u64(), Some(1), "one topic does not keep the others from a backup");
    assert_eq!(run(&node.url(), &["verify", path]).0, Some(0));
}

/// If one bit of a backup has changed, the restore names the file and writes nothing.
#[tokio::test]
async fn a_damaged_backup_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let node = Process::start(&folder.path().join("one")).unwrap();
    let client = Client::new(&node.url()).unwrap();
    for topic in ["a", "b"] {
        make(&client, topic, 1, &[]).await;
        produce(&client, topic, 0, &[NewRecord::text("a record")]).await;
    }
    run_successfully(&node.url(), &["create", path]);
    let other = Process::start(&folder.path().join("two")).unwrap();
    let name = "b-0/00000000000000000000.batches";
    let whole = std::fs::read(backup.join(name)).unwrap();
    // An offset, which no CRC covers, a leader epoch, and a record.
    for at in [7, 15, whole.len() - 3] {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        std::fs::write(backup.join(name), &changed).unwrap();
        for verb in ["verify", "restore"] {
            let (code, _, err) = run(&other.url(), &[verb, path]);
            assert!(code == Some(1) && err.contains(name), "byte {at}: {err}");
        }
    }
    for (what, bytes) in [("shorter", &whole[..whole.len() - 1]), ("empty", &[])] {
        std::fs::write(backup.join(name), bytes).unwrap();
        assert_eq!(run(&other.url(), &["restore", path]).0, Some(1), "{what}");
    }
    std::fs::remove_file(backup.join(name)).unwrap();
    assert_eq!(run(&other.url(), &["restore", path]).0, Some(1));
    assert!(Client::new(&other.url()).unwrap().list_topics("").await.unwrap().is_empty(), "nothing was written");
    assert_eq!(run(&other.url(), &["restore", path, "a"]).0, Some(0), "what is whole can be had");
    assert_eq!(run(&other.url(), &["restore", path, "c"]).0, Some(3));
    client.trim("a", 0, 1).await.unwrap();
    let (code, _, err) = run(&node.url(), &["restore", path, "a"]);
    assert!(
        code == Some(1) && err.contains("no longer has the records before offset 1"),
        "what is deleted is not there: {err}"
    );
    assert_eq!(run(&other.url(), &["create", folder.path().to_str().unwrap()]).0, Some(1), "a folder with other files");
}

/// Copied batches are accepted only at the end of the log, so a repeated request changes nothing. Offsets may have gaps
/// but must rise.
#[tokio::test]
async fn copies_are_appended_at_the_log_end() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let client = Client::new(&node.url()).unwrap();
    for topic in ["from", "to"] {
        make(&client, topic, 1, &[]).await;
    }
    produce(&client, "from", 0, &[NewRecord::text("0"), NewRecord::text("1")]).await;
    produce(&client, "from", 0, &[NewRecord::text("2")]).await;
    let second = http::get(node.address(), "/v1/topics/from/partitions/0/batches?offset=2").unwrap().body;
    let post = |query: &str, header: &[(&str, &str)]| -> Answer {
        let request = Request::new("POST", &format!("/v1/topics/to/partitions/0/batches?{query}"));
        let request = request.header("Content-Type", "application/vnd.tidegate.batches").body(second.clone());
        header.iter().fold(request, |request, (name, value)| request.header(name, value)).send(node.address()).unwrap()
    };
    for (query, header, status) in [
        ("expected_offset=1", &[][..], 409),
        ("expected_offset=3", &[], 422),
        ("expected_offset=9007199254740992", &[], 422),
        ("expected_offset=-1", &[], 400),
        ("expected_offset=0&producers=keep", &[], 400),
        ("expected_offset=0&acks=none", &[], 400),
        ("expected_offset=0", &[("Idempotency-Key", "k")], 400),
    ] {
        let response = post(query, header);
        assert_eq!(response.status, status, "{query}: {}", response.text());
    }
    assert_eq!(content(&node, "to", 0, None).1, 0);
    let response = post("expected_offset=0", &[]);
    assert_eq!(
        (response.status, response.json()),
        (200, json!({"base_offset": 0, "last_offset": 2, "durability": "fsync"}))
    );
    let again = post("expected_offset=0", &[]);
    assert_eq!((again.status, again.code().as_str()), (409, "offset-mismatch"));
    assert_eq!((&again.json()["expected_offset"], &again.json()["log_end_offset"]), (&json!(0), &json!(3)));
    let (earliest, latest, records) = content(&node, "to", 0, None);
    assert_eq!((earliest, latest, &records), (0, 3, &content(&node, "from", 0, None).2[2..].to_vec()));
    // Normal writes continue behind the copies, and a search by time skips the gap.
    produce(&client, "to", 0, &[NewRecord::text("3")]).await;
    let found = http::get(node.address(), "/v1/topics/to/partitions/0/offsets?at=max_timestamp").unwrap().json();
    assert_eq!((&found["offset"], content(&node, "to", 0, None).1), (&json!(3), 4));
}

/// A partition whose first offset is larger than one segment can hold is restored at its offsets.
#[tokio::test]
async fn high_offsets_are_restored() {
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().join("backup");
    let path = backup.to_str().unwrap();
    let node = Process::start(&folder.path().join("data")).unwrap();
    let client = Client::new(&node.url()).unwrap();
    make(&client, "far", 1, &[]).await;
    let offset = |offset| Offset::new(offset).unwrap();
    for first in [0, COPIED_OFFSETS_MAX, 2 * COPIED_OFFSETS_MAX] {
        let hole = StoredBatch::without_records(offset(first), offset(first + COPIED_OFFSETS_MAX - 1)).unwrap();
        client.copy_batches("far", 0, first, hole.bytes().clone()).await.unwrap();
    }
    produce(&client, "far", 0, &[NewRecord::text("here")]).await;
    let start = 3 * COPIED_OFFSETS_MAX;
    assert_eq!(client.trim("far", 0, start).await.unwrap(), start);
    run_successfully(&node.url(), &["create", path]);
    run_successfully(&node.url(), &["restore", path, "far", "--as", "again"]);
    let restored = content(&node, "again", 0, None);
    assert_eq!((restored.0, restored.1, restored.2.len()), (start, start + 1, 1));
    assert_eq!(restored, content(&node, "far", 0, None));
}

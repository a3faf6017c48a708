//! Retention over HTTP, checked every 50 ms: old segments are deleted by age and by size, with their files, and readers
//! get an error.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_tests::http::{self, Request};
use tidegate_tests::process::{Process, copy_directory};

use crate::topic::{create_topic, get};

fn start(data: &Path) -> Process {
    Process::start_with(data, &["--set", "log.retention.check.interval.ms=50"]).unwrap()
}

fn create(node: &Process, config: &Value) {
    let config = [("segment.bytes", "1048576"), ("file.delete.delay.ms", "0")].into_iter().fold(
        config.clone(),
        |mut config, (key, value)| {
            config.as_object_mut().unwrap().entry(key).or_insert_with(|| json!(value));
            config
        },
    );
    let body = json!({"name": "t", "partitions": 1, "config": config}).to_string();
    create_topic(node.address(), body);
}

/// Produces three records of about 100 KB in one request. The value of each contains its offset.
fn produce(node: &Process, first: u64, timestamp: Option<i64>) {
    let record = |n: u64| match timestamp {
        Some(timestamp) => json!({"text": format!("{}{n}", "0".repeat(100_000)), "timestamp": timestamp}),
        None => json!({"text": format!("{}{n}", "0".repeat(100_000))}),
    };
    let records: Vec<_> = (first..first + 3).map(record).collect();
    let request = Request::json("/v1/topics/t/partitions/0/records", json!({"records": records}).to_string());
    let response = request.send(node.address()).unwrap();
    assert_eq!(
        (response.status, &response.json()["results"][0]["offset"]),
        (200, &json!(first)),
        "{}",
        response.text()
    );
}

fn earliest(address: SocketAddr) -> u64 {
    http::get(address, "/v1/topics/t/partitions/0/offsets").unwrap().json()["earliest_offset"].as_u64().unwrap()
}

/// The base offsets of the log's files, and their total size in bytes.
fn files(data: &Path) -> (Vec<u64>, u64) {
    let mut bases = Vec::new();
    let mut bytes = 0;
    for entry in std::fs::read_dir(data.join("t-0")).unwrap() {
        let entry = entry.unwrap();
        if let Some(base) = entry.file_name().to_str().unwrap().strip_suffix(".log") {
            bases.push(base.parse().unwrap());
            // The file may be deleted at this moment.
            bytes += entry.metadata().map_or(0, |metadata| metadata.len());
        }
    }
    bases.sort_unstable();
    (bases, bytes)
}

/// Checks that no reader gets records below `start`.
fn assert_gone(node: &Process, start: u64) {
    for gone in [
        format!("records?offset={}", start - 1),
        format!("batches?offset={}", start - 1),
        format!("records/{}", start - 1),
    ] {
        let response = get(node, &gone);
        let problem = response.json();
        assert_eq!(
            (response.status, response.code().as_str()),
            (416, "offset-out-of-range"),
            "{gone}: {}",
            response.text()
        );
        // Retention may delete more meanwhile.
        assert_eq!(
            (&problem["reason"], problem["earliest_offset"].as_u64() >= Some(start)),
            (&"trimmed".into(), true),
            "{problem}"
        );
    }
}

/// Waits until retention has checked every partition at least once: it has emptied another topic twice.
fn await_retention_check(node: &Process) {
    for _ in 0..2 {
        let body = json!({"records": [{"text": "short-lived"}]}).to_string();
        let written = Request::json("/v1/topics/gone/partitions/0/records", body).send(node.address()).unwrap().json();
        let last = written["results"][0]["offset"].as_u64().unwrap();
        let earliest = || {
            http::get(node.address(), "/v1/topics/gone/partitions/0/offsets").unwrap().json()["earliest_offset"]
                .as_u64()
        };
        node.until("the other topic is emptied", || earliest() == Some(last + 1));
    }
}

/// Records are kept for `retention.ms` after they were written to this node, whatever their timestamps. This holds
/// while the node runs, after a kill, without `segment-checkpoint`, and in a copy of the directory.
#[test]
fn records_with_old_timestamps_stay() {
    let data = tempfile::tempdir().unwrap();
    let mut node = start(data.path());
    create(&node, &json!({"retention.ms": "86400000"}));
    let other = json!({"name": "gone", "partitions": 1, "config": {"retention.ms": "1"}}).to_string();
    create_topic(node.address(), other);
    for first in (0..12).step_by(3) {
        // A common mistake: a timestamp in seconds instead of milliseconds.
        produce(&node, first, Some(1_763_709));
    }
    await_retention_check(&node);
    assert_eq!(earliest(node.address()), 0);
    node.kill().unwrap();
    node = start(data.path());
    await_retention_check(&node);
    assert_eq!(earliest(node.address()), 0, "after a kill");
    node.kill().unwrap();
    std::fs::remove_file(data.path().join("t-0/segment-checkpoint")).unwrap();
    let copy = tempfile::tempdir().unwrap();
    copy_directory(data.path(), copy.path());
    for (what, data) in [("without the checkpoint", data.path()), ("in a copy", copy.path())] {
        let node = start(data);
        await_retention_check(&node);
        assert_eq!(earliest(node.address()), 0, "{what}");
    }
}

/// Segments are deleted when all their records are too old: for readers at once, on the disk soon after. The log and
/// the metrics report it, and after a kill the partition begins at the same offset.
#[test]
fn old_segments_are_deleted() {
    let data = tempfile::tempdir().unwrap();
    let node = start(data.path());
    create(&node, &json!({"retention.ms": "-1"}));
    for first in (0..30).step_by(3) {
        produce(&node, first, Some(1_000));
    }
    let (before, bytes) = files(data.path());
    assert_eq!((before.as_slice(), earliest(node.address())), (&[0, 9, 18, 27][..], 0));
    node.kill().unwrap();
    // Now only the modification time of the file, two days ago, tells when the first segment was written.
    std::fs::remove_file(data.path().join("t-0/segment-checkpoint")).unwrap();
    let first = std::fs::File::options().write(true).open(data.path().join("t-0/00000000000000000000.log")).unwrap();
    first.set_modified(std::time::SystemTime::now() - Duration::from_secs(2 * 86_400)).unwrap();
    let node = start(data.path());
    let change = Request::new("PATCH", "/v1/topics/t").header("content-type", "application/json");
    let change = |value: &str| {
        change.clone().body(json!({"config": {"retention.ms": value}}).to_string()).send(node.address()).unwrap()
    };
    let response = change("86400000");
    assert_eq!(response.status, 200, "{}", response.text());
    node.until("the first segment goes", || earliest(node.address()) == 9 && files(data.path()).0 == [9, 18, 27]);
    assert_gone(&node, 9);
    assert_eq!(get(&node, "records/9").status, 200);
    assert!(files(data.path()).1 < bytes * 4 / 5);
    http::await_metric(node.address(), "tidegate_retention_deleted_segments_total", 1).unwrap();
    let deleted = http::metric(node.address(), "tidegate_retention_deleted_bytes_total").unwrap();
    assert!((900_000.0..1_048_577.0).contains(&deleted), "{deleted}");
    assert!(node.output().contains("retention deleted old segments"), "{}", node.output());

    // This deletes the active segment as well, because every record is older than one millisecond.
    assert_eq!(change("1").status, 200);
    node.until("all goes", || earliest(node.address()) == 30 && files(data.path()) == (vec![30], 0));
    assert_gone(&node, 30);
    assert_eq!(change("-1").status, 200);
    produce(&node, 30, None);
    node.kill().unwrap();
    let node = start(data.path());
    let offsets = get(&node, "offsets").json();
    assert_eq!((&offsets["earliest_offset"], &offsets["latest_offset"]), (&json!(30), &json!(33)));
    assert_gone(&node, 30);
    assert_eq!(get(&node, "records/32").status, 200);
}

/// Reads from the earliest offset until `is_last` is set and the end is reached. If its offset was deleted, it starts
/// again at the earliest one. Each page must begin where the previous one ended, and each value must match its offset.
/// A reader that `lags` waits after its first page until its offset is deleted. Returns the number of records, and how
/// often its offset was deleted.
fn consume(address: SocketAddr, lags: bool, is_last: &AtomicBool) -> (u64, u64) {
    let mut read = 0;
    let mut resets = 0;
    let mut next = 0;
    loop {
        let last = is_last.load(Ordering::Acquire);
        let response =
            http::get(address, &format!("/v1/topics/t/partitions/0/records?offset={next}&max_bytes=1000000")).unwrap();
        if response.status == 416 {
            let problem = response.json();
            assert_eq!((response.code().as_str(), &problem["reason"]), ("offset-out-of-range", &json!("trimmed")));
            let earliest = problem["earliest_offset"].as_u64().unwrap();
            assert!(earliest > next, "{problem}");
            next = earliest;
            resets += 1;
            continue;
        }
        assert_eq!(response.status, 200, "{}", response.text());
        let page = response.json();
        for record in page["records"].as_array().unwrap() {
            assert_eq!(record["offset"], next, "no gap");
            assert_eq!(record["text"].as_str().unwrap().parse::<u64>().unwrap(), next);
            next += 1;
            read += 1;
        }
        while lags && resets == 0 && earliest(address) <= next {
            std::thread::sleep(Duration::from_millis(2));
        }
        if last && page["caught_up"] == true {
            return (read, resets);
        }
    }
}

/// Under load, a partition stays close to `retention.bytes`, on the disk as well. A reader from the start gets every
/// record in order, or an error with the offset at which to continue. No acknowledged record within the limit is lost.
#[test]
fn readers_get_all_records_or_an_error() {
    const RECORDS: u64 = 300;
    let data = tempfile::tempdir().unwrap();
    let node = start(data.path());
    create(&node, &json!({"retention.bytes": "3000000", "file.delete.delay.ms": "100"}));
    let address = node.address();
    let is_last = Arc::new(AtomicBool::new(false));
    let readers = [false, true].map(|lags| {
        let is_last = Arc::clone(&is_last);
        std::thread::spawn(move || consume(address, lags, &is_last))
    });
    for first in (0..RECORDS).step_by(3) {
        produce(&node, first, None);
    }
    is_last.store(true, Ordering::Release);
    let [(ahead, _), (lagging, resets)] = readers.map(|reader| reader.join().unwrap());
    assert!(ahead > 0 && lagging > 0 && resets > 0, "{ahead} and {lagging} records read, resets {resets} times");
    let size = || http::get(address, "/v1/topics/t").unwrap().json()["partitions"][0]["size_bytes"].as_u64().unwrap();
    // Segments have nine records. The last three segments and the three records after them hold three million bytes.
    node.until("the disk has shrunk", || size() < 3_900_000 && files(data.path()).0[0] == earliest(node.address()));
    let start = earliest(node.address());
    let kept = get(&node, &format!("records?offset={start}&max_bytes=67108864")).json();
    assert_eq!(kept["records"][0]["offset"], start);
    assert!((3_000_000..3_900_000).contains(&size()), "{}", size());
    assert!(start > RECORDS / 2);
    assert_gone(&node, start);
    let is_kept = |offset: u64| get(&node, &format!("records/{offset}")).status == 200;
    assert!((start..RECORDS).all(is_kept));
}

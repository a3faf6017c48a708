//! A second reader of Kafka's partition files (`tests/oracle`), written only from their description, reads a node's
//! files and finds no error: logs, indexes, producers, leader epochs, checkpoints.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::http::Request;
use tidegate_tests::oracle::{self, problems};
use tidegate_tests::process::Process;

use crate::topic::create_topic;

/// Sends forty requests of ten records of 8 KB. Their timestamps do not rise steadily.
fn produce(address: SocketAddr, from: u64) {
    for request in from..from + 40 {
        let records: Vec<Value> = (0..10)
            .map(|n| {
                let timestamp = 1_700_000_000_000 + request * 1_000 + (n * 7_919) % 5_000;
                json!({"key": format!("k{n}"), "text": format!("{request} {n} ").repeat(1_000), "timestamp": timestamp})
            })
            .collect();
        let plain = Request::json("/v1/topics/t/partitions/0/records", json!({"records": records}).to_string());
        let request = match request % 3 {
            0 => plain.header("idempotency-key", format!("request-{request}")),
            1 => plain
                .header("producer-id", "w")
                .header("producer-epoch", "0")
                .header("producer-seq", (request / 3 * 10).to_string()),
            _ => plain,
        };
        let response = request.send(address).unwrap();
        assert_eq!((response.status, response.header("producer-duplicate")), (200, None), "{}", response.text());
    }
}

fn verify(data: &Path, options: &[&str]) -> Value {
    oracle::verify(data, options).unwrap()
}

/// The data directory of a node after rolled segments, a kill, a recovery, a trim and a clean stop. The second reader
/// has accepted the files after the kill.
fn directory_with_a_history() -> TempDir {
    let data = tempfile::tempdir().unwrap();
    let mut node = Process::start(data.path()).unwrap();
    let topic = json!({"name": "t", "config": {"segment.bytes": "1048576", "message.timestamp.before.max.ms": "9000000000000"}});
    create_topic(node.address(), topic);
    produce(node.address(), 0);
    node.kill().unwrap();
    let killed = verify(data.path(), &["--contiguous"]);
    assert_eq!(problems(&killed), [] as [&Value; 0], "after a kill");
    node = Process::start(data.path()).unwrap();
    produce(node.address(), 40);
    let trim =
        Request::json("/v1/topics/t/partitions/0/trim", r#"{"before_offset":250}"#).send(node.address()).unwrap();
    assert_eq!(trim.status, 200, "{}", trim.text());
    produce(node.address(), 80);
    node.terminate().unwrap();
    assert!(node.wait().unwrap().0.success());
    data
}

/// The second reader accepts all files. It finds changes in an index and in a log.
#[test]
fn the_second_reader_accepts_all_files() {
    let data = directory_with_a_history();
    let stopped = verify(data.path(), &["--contiguous", "--index-interval", "4096"]);
    assert_eq!(problems(&stopped), [] as [&Value; 0], "after a stop");
    assert!(stopped["ok"] == true && stopped["counts"].to_string().len() > 20, "{stopped}");
    let log = data.path().join("t-0");
    let names: Vec<String> =
        std::fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    for suffix in [".timeindex", ".index", ".log", ".snapshot"] {
        let mut files: Vec<_> = names.iter().filter(|name| name.ends_with(suffix)).collect();
        assert!(files.len() >= 3, "{names:?}");
        files.sort();
        let path = log.join(files[1]);
        let whole = std::fs::read(&path).unwrap();
        let mut touched = whole.clone();
        touched[5] ^= 1;
        std::fs::write(&path, touched).unwrap();
        assert!(!problems(&verify(data.path(), &["--contiguous"])).is_empty(), "{suffix}");
        std::fs::write(&path, whole).unwrap();
    }
}

/// Kafka's own tool accepts all files.
#[test]
#[ignore = "needs Kafka's jars: make test-outside"]
fn kafkas_tool_accepts_all_files() {
    check_with_kafkas_tool(&directory_with_a_history().path().join("t-0"));
}

/// The files that Kafka's tool can read.
const SUFFIXES: [&str; 4] = ["log", "index", "timeindex", "snapshot"];

/// Runs the `DumpLogSegments` of Kafka 4 on a partition.
pub(crate) fn check_with_kafkas_tool(log: &Path) {
    let entries = std::fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path());
    let is_known = |path: &Path| {
        path.extension().and_then(|suffix| suffix.to_str()).is_some_and(|suffix| SUFFIXES.contains(&suffix))
    };

    let mut files: Vec<_> = entries.filter(|path| is_known(path)).map(|path| path.display().to_string()).collect();
    files.sort();
    let said = oracle::kafka_tool(
        "org.apache.kafka.tools.DumpLogSegments",
        &["--deep-iteration", "--files", &files.join(",")],
    )
    .unwrap();
    let batches = said.lines().filter(|line| line.starts_with("baseOffset: ")).count();
    let complaints: Vec<_> = ["Found ", "ismatch", "isvalid: false", "non-consecutive", "Exception"]
        .into_iter()
        .flat_map(|word| said.lines().filter(move |line| line.contains(word)))
        .collect();
    assert!(batches > 50 && complaints.is_empty(), "{batches} batches, {complaints:?}");
    println!("DumpLogSegments: {batches} batches in {} files, no complaint", files.len());
}

/// The second reader passes its own tests.
#[test]
#[ignore = "make test-long"]
fn it_passes_its_own_tests() {
    let folder = oracle::root().join("tests/oracle");
    let output = Command::new(oracle::program("python").unwrap())
        .args(["-m", "unittest", "discover", "-s"])
        .arg(&folder)
        .args(["-p", "test_*.py"])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

//! A backup contains the committed records at their offsets, and no group's offsets are ahead of the output that was
//! committed with them.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use serde_json::json;
use tidegate_tests::http;
use tidegate_tests::process::{self, Process};

use super::mixed_log::{Log, record};
use super::readers::{start, streamed};

#[track_caller]
fn backup(log: Log, verb: &str, path: &str) {
    let (code, _, err) = log.run(&["backup", verb, path]);
    assert!(code == Some(0) && !err.contains("not in the backup"), "{verb}: {err}");
}

fn with_restored(path: &str, check: impl FnOnce(Log)) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let (code, _, err) = Log(node.address()).run(&["backup", "restore", path]);
    assert_eq!(code, Some(0), "{err}");
    check(Log(node.address()));
}

/// Runs begin and end at markers and aborted records, and one run has nothing else. Readers of the restore get no gap.
#[test]
fn only_committed_records_are_restored() {
    let (_data, _node, log) = start(&[]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let open = log.fill();
    backup(log, "create", path);
    log.abort(&open);
    backup(log, "create", path);
    log.abort(&log.begin(&record("1", "Z", 1)));
    backup(log, "create", path);
    log.commit(&log.begin(&record("1", "e", 1)), 1);
    backup(log, "create", path);
    backup(log, "verify", path);
    assert!(!folder.path().read_dir().unwrap().any(|it| it.unwrap().file_name().to_str().unwrap().starts_with("__")));

    with_restored(path, |restored| {
        assert_eq!(restored.get("records?isolation=read_uncommitted").json(), log.get("records").json());
        assert_eq!(streamed(restored, "offset=0"), "abcde");
        backup(restored, "restore", path);
    });
    // The original has all records of the backup.
    backup(log, "restore", path);
}

/// The offsets of the markers have no records after a restore. Tails, lags and conditions skip them.
#[test]
fn a_restored_tail_counts_records() {
    let (_data, _node, log) = start(&[]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    for text in ["a", "b", "c"] {
        log.commit(&log.begin(&record("1", text, 1)), 1);
    }
    let group = json!({"id": "g", "offsets": [{"topic": "t", "partition": 0, "next_offset": 5}]});
    log.call("POST", "/v1/transactions/execute", &json!({"group": group}));
    backup(log, "create", path);

    with_restored(path, |restored| {
        let tails = || [1, 2, 3, 4].map(|count| restored.read(&format!("tail={count}")));
        assert_eq!(tails(), ["c", "bc", "abc", "abc"]);
        let (_, out, err) = restored.run(&["tail", "t", "-n", "2"]);
        assert_eq!(out, "b\nc", "{err}");
        assert_eq!(restored.get("offsets").json()["records_end"], 5);
        assert_eq!(http::get(restored.0, "/v1/groups/g/lag").unwrap().json()["partitions"][0]["lag_records"], 0);
        assert!(!restored.get("batches?offset=5").body.is_empty(), "older clients need the empty batch");

        let body = json!({"records": record("1", "d", 1)});
        restored.call("POST", "/v1/topics/t/partitions/0/records?expected_offset=5", &body);
        assert_eq!(tails(), ["d", "cd", "bcd", "abcd"]);
    });
}

/// A restore also fills the offsets of deleted records with empty batches.
#[test]
fn deleted_records_fail_a_condition() {
    let (_data, _node, log) = start(&[]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    log.produce(&record("1", "a", 1));
    log.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1}));
    backup(log, "create", path);

    with_restored(path, |restored| {
        let body = json!({"records": record("1", "b", 1)});
        let refused = restored.send("POST", "/v1/topics/t/partitions/0/records?expected_offset=0", &body);
        assert_eq!((refused.status, &refused.json()["records_end"]), (409, &json!(1)));
    });
}

/// A topic of the same name and length has another record, or a record in the place of a marker.
#[test]
fn other_records_are_noticed() {
    let (_data, _node, log) = start(&[]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    log.commit(&log.begin(&record("1", "a", 1)), 1);
    backup(log, "create", path);

    for is_plain in [true, false] {
        log.call("DELETE", "/v1/topics/t", &json!({}));
        Log::create(log.0);
        if is_plain {
            log.produce(&record("1", "a", 1));
            log.produce(&record("1", "b", 1));
        } else {
            log.commit(&log.begin(&record("1", "b", 1)), 1);
        }

        for (verb, words) in [("create", "does not continue"), ("restore", "records that are not in the backup")] {
            let (code, _, err) = log.run(&["backup", verb, path]);
            assert!(code != Some(0) && err.contains(words), "{verb}: {err}");
        }
    }
}

/// An older transaction hides the result of a commit, but not its offset. A run saves both or neither.
#[test]
fn groups_wait_for_their_results() {
    let (_data, node, log) = start(&[]);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let saved = |log: Log| {
        let group = http::get(log.0, "/v1/groups/g/offsets").unwrap().json();
        (log.read(""), group["offsets"][0]["next_offset"].as_u64())
    };

    log.produce(&record("1", "a", 1));
    let older = log.begin(&record("1", "X", 1));
    let body = json!({
        "produce": [{"topic": "t", "records": record("1", "r", 1)}],
        "group": {"id": "g", "offsets": [{"topic": "t", "partition": 0, "next_offset": 1}]},
    });
    log.call("POST", "/v1/transactions/execute", &body);
    node.until("the offset is committed", || saved(log) == ("a".to_owned(), Some(1)));

    let (code, _, err) = log.run(&["backup", "create", path, "--timeout", "2s"]);
    assert!(code != Some(0) && err.contains("still open in partition 0 of topic t"), "{err}");
    with_restored(path, |restored| assert_eq!(saved(restored), ("a".to_owned(), None)));

    let mut command = Command::new(process::binary().unwrap());
    command.args(["backup", "create", path, "--server", &node.url()]).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut run = command.spawn().unwrap();
    let mut notes = BufReader::new(run.stderr.take().unwrap()).lines();
    let has_waited = notes.any(|note| note.unwrap().contains("waiting for an open transaction"));
    log.abort(&older);
    assert!(run.wait().unwrap().success() && has_waited);
    with_restored(path, |restored| assert_eq!(saved(restored), ("ar".to_owned(), Some(1))));
}

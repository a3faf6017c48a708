//! After a restore, readers resume at their positions or are told which records they missed.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::live::Stream;
use tidegate_tests::process;
use tidegate_tests::reading::events;

use crate::live::Site;
use crate::live::history::{fetch, remove_a_tombstone, table, without_other};

const NULL: Value = Value::Null;

/// Runs `backup VERB FOLDER …`, which has to succeed. Returns its messages.
#[track_caller]
fn backup(site: &Site, words: &str, folder: &TempDir) -> String {
    let mut arguments: Vec<_> = words.split(' ').collect();
    arguments.insert(1, folder.path().to_str().unwrap());
    let (code, out, err) = super::run(&site.node.url(), &arguments);
    assert_eq!(code, Some(0), "{words}: {out} {err}");
    err
}

fn saved(site: &Site) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    backup(site, "create", &folder);
    folder
}

fn replace_by(site: &Site, folder: &TempDir) -> String {
    site.call("DELETE", "/v1/topics/t", &NULL);
    backup(site, "restore", folder)
}

/// On a new node, on one where a client has created the topic, and on the same one.
#[test]
fn groups_and_cursors_go_on() {
    let site = Site::new(1);
    site.call("PATCH", "/v1/cluster/config", &json!({"config": {"num.partitions": "7"}}));
    site.caller().write(0, "a b").unwrap();
    let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "next_offset": 2, "metadata": "a text"}]});
    site.call("PUT", "/v1/groups/g/offsets", &offsets);
    let within = site.caller().stream("").unwrap().end();
    site.caller().write(0, "c").unwrap();
    let folder = saved(&site);

    site.call("PATCH", "/v1/topics/t", &json!({"partitions": 2}));
    (0..2).for_each(|partition| site.caller().write(partition, "lost").unwrap());
    let beyond = site.caller().stream("").unwrap().end();
    let id = site.get("/v1/topics/t")["topic_id"].take();

    for (target, keeps_topic) in [(Site::new(1), false), (Site::new(1), true), (site, false)] {
        let caller = target.caller();
        let messages = if keeps_topic { backup(&target, "restore", &folder) } else { replace_by(&target, &folder) };
        caller.write(0, "x y").unwrap();

        assert_eq!(target.get("/v1/groups/g/offsets"), offsets);
        assert_eq!(caller.consume("g").unwrap(), ["c", "x", "y"]);
        assert_eq!(caller.stream(&within).unwrap().events, ["c", "x", "y"]);
        assert_eq!(target.get("/v1/topics/t")["topic_id"], id);
        assert_eq!(target.get("/v1/cluster/config")["config"]["num.partitions"]["value"], "7");
        assert!(messages.contains("idempotency keys") && !messages.contains("warning"), "{messages}");

        let resumed = caller.stream(&beyond).unwrap();
        let after = |frame: usize| caller.stream(&format!("cursor={}", resumed.cursors[frame])).unwrap().events;
        assert_eq!(resumed.events, ["truncation 0: 4 to 3", "truncation 1: 1 to 0", "x", "y"]);
        assert_eq!(after(1), resumed.events, "a reader that reconnects between the gaps misses none");
        assert_eq!(after(2), ["x", "y"]);
        assert_eq!(fetch(&target, &beyond), json!([416, "truncated", 3]));
    }
}

/// Cursors outlast a restore of a restore. Two restores of one backup have different records, so they refuse each
/// other's cursors.
#[test]
fn each_restore_has_its_own_cursors() {
    let site = Site::new(1);
    let caller = site.caller();
    caller.write(0, "a").unwrap();
    let first = saved(&site);
    caller.write(0, "lost").unwrap();
    let of_original = caller.stream("").unwrap().end();

    replace_by(&site, &first);
    caller.write(0, "b").unwrap();
    let of_restored = caller.stream("").unwrap().end();
    caller.write(0, "c").unwrap();
    replace_by(&site, &saved(&site));
    assert_eq!(caller.stream(&of_original).unwrap().events, ["truncation 0: 2 to 1", "b", "c"]);
    assert_eq!(caller.stream(&of_restored).unwrap().events, ["c"]);

    replace_by(&site, &first);
    caller.write(0, "x y").unwrap();
    assert!(caller.stream(&of_restored).unwrap_err().to_string().contains("invalid-cursor"));
    assert!(backup(&site, "restore t --as u", &first).contains("topic u has a new id"));
    assert_ne!(site.get("/v1/topics/u")["topic_id"], site.get("/v1/topics/t")["topic_id"]);
}

/// Records are written and trimmed between two runs. The restored log has the records before and after them.
#[test]
fn records_that_no_run_has_copied_are_a_gap() {
    const GAP: &str = "retention 0: 1 to 3";
    let site = Site::new(1);
    let caller = site.caller();
    let away = caller.stream("").unwrap().end();
    caller.consume("g").unwrap();
    caller.write(0, "a").unwrap();
    let folder = saved(&site);

    caller.write(0, "lost lost b").unwrap();
    site.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 3}));
    let messages = [backup(&site, "create -q", &folder), replace_by(&site, &folder), replace_by(&site, &saved(&site))];

    assert_eq!(caller.stream("at=earliest").unwrap().events, ["a", GAP, "b"]);
    assert_eq!(caller.consume("g").unwrap(), [GAP, "a", "b"]);
    assert_eq!(fetch(&site, &away), json!([416, "missing", 0]));
    assert!(messages.iter().all(|text| text.contains("the offsets 1 to 2 of t-0")), "{messages:?}");
}

/// A tombstone that was removed before the backup is a gap after the restore too.
#[test]
fn removed_tombstones_stay_a_gap() {
    let site = table();
    let away = site.caller().stream("at=state").unwrap().end();
    remove_a_tombstone(&site.caller());
    replace_by(&site, &saved(&site));

    assert_eq!(without_other(site.caller().stream(&away).unwrap().events), ["compaction 0: 2 to 2"]);
}

/// A topic that was trimmed, and is only compacted by now, begins at its old start.
#[test]
fn a_compacted_topic_keeps_its_start() {
    let site = Site::new(1);
    site.caller().write(0, "a b").unwrap();
    site.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1}));
    site.call("PATCH", "/v1/topics/t", &json!({"config": {"cleanup.policy": "compact"}}));
    replace_by(&site, &saved(&site));

    assert_eq!(site.get("/v1/topics/t/partitions/0/offsets")["earliest_offset"], 1);
}

/// Clients that come before the end of a restore neither disturb it nor lose their positions.
#[test]
fn clients_wait_for_the_end_of_a_restore() {
    let site = Site::new(1);
    let caller = site.caller();
    caller.write(0, "a").unwrap();
    caller.consume("g").unwrap();
    let away = caller.stream("").unwrap().end();
    caller.write(0, "b").unwrap();
    let folder = saved(&site);

    let id = site.get("/v1/topics/t")["topic_id"].take();
    site.call("DELETE", "/v1/topics/t", &NULL);
    site.call("PUT", "/v1/topics/t/restore", &json!({"topic_id": id, "partitions": 1}));
    let refused = [
        ("POST", "/v1/topics/t/records".to_owned(), json!({"records": [{"value": 1}]})),
        ("POST", "/v1/fetch".to_owned(), json!({"partitions": [{"topic": "t", "partition": 0}]})),
        ("GET", "/v1/topics/t/partitions/0/records?offset=1&offset_reset=latest".to_owned(), NULL),
        ("GET", "/v1/topics/t/partitions/0/batches".to_owned(), NULL),
        ("GET", format!("/v1/topics/t/stream?format=ndjson&{away}"), NULL),
    ];
    for (method, target, body) in refused {
        assert_eq!(caller.call(method, &target, &body).unwrap().code(), "topic-restoring", "{target}");
    }
    let mut response = site.call("PUT", "/v1/groups/g/members/early", &json!({"topics": ["t"]}));
    assert_eq!(response["assignment"], json!([]));
    assert!(
        process::run(&["topic", "describe", "t", "--server", &site.node.url()])
            .is_ok_and(|(_, out, _)| out.contains("closed until"))
    );

    backup(&site, "restore", &folder);
    response = site.call(
        "POST",
        "/v1/groups/g/members/early/poll",
        &json!({"cursor": response["cursor"], "max_wait_ms": 20_000}),
    );
    assert_eq!(events(&response), ["b"]);

    site.call("POST", "/v1/groups/g/members/early/leave", &json!({"cursor": response["cursor"]}));
    backup(&site, "restore", &folder);
    assert!(caller.consume("g").unwrap().is_empty(), "a repeated restore does not move the group back");
}

/// The topic was created while the group had no members, so the group would have read all of it.
#[test]
fn a_group_reads_the_topics_that_it_has_missed() {
    let site = Site::new(1);
    site.call("DELETE", "/v1/topics/t", &NULL);
    site.call("PUT", "/v1/topics/older", &json!({}));
    site.call(
        "PUT",
        "/v1/groups/g/offsets",
        &json!({"offsets": [{"topic": "older", "partition": 0, "next_offset": 0}]}),
    );
    site.call("PUT", "/v1/topics/t", &json!({}));
    site.caller().write(0, "a").unwrap();

    let target = Site::new(1);
    replace_by(&target, &saved(&site));
    assert_eq!(target.caller().consume("g").unwrap(), ["a"]);
}

/// A stream of the empty topic is open before the restore. It ends, because it would pass the hole without a gap.
#[test]
fn a_restore_ends_the_streams_of_its_topic() {
    let site = Site::new(1);
    let folder = saved(&site);
    site.caller().write(0, "lost a").unwrap();
    site.call("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 1}));
    backup(&site, "create", &folder);

    let target = Site::new(1);
    let mut stream = Stream::open(target.node.address(), "/v1/topics/t/stream?format=ndjson", "").unwrap();
    backup(&target, "restore", &folder);
    let last = std::iter::repeat_with(|| stream.frame().unwrap())
        .find(|frame| frame["op"] == "error" || frame["op"] == "records");
    assert_eq!(last.unwrap()["problem"]["code"], "topic-restoring");
}

/// Returns the URL of a proxy that runs `event` before it passes on the first request with `path` in it.
fn interrupted_at(node: SocketAddr, path: &'static str, event: impl FnOnce() + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let event = Arc::new(Mutex::new(Some(event)));

    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut upstream = TcpStream::connect(node).unwrap();
            let [mut from, mut to] = [&upstream, &client].map(|stream| stream.try_clone().unwrap());
            thread::spawn(move || std::io::copy(&mut from, &mut to));

            let event = Arc::clone(&event);
            thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(count @ 1..) = client.read(&mut bytes) {
                    if let Some(event) =
                        event.lock().take_if(|_| String::from_utf8_lossy(&bytes[..count]).contains(path))
                    {
                        event();
                    }
                    upstream.write_all(&bytes[..count]).unwrap();
                }
            });
        }
    });
    url
}

/// A value is copied. Then its tombstone is written and trimmed, before the backup asks for the present end of the log.
#[test]
fn an_overtaken_copy_of_a_table_begins_again() {
    let site = Site::new(1);
    site.call("PATCH", "/v1/topics/t", &json!({"config": {"cleanup.policy": "compact,delete"}}));
    let caller = site.caller();
    caller.write(0, "gone").unwrap();
    let proxy = interrupted_at(site.node.address(), "/partitions/0/offsets", move || {
        caller.must("POST", "/v1/topics/t/records", &json!({"records": [{"key": "gone", "tombstone": true}]})).unwrap();
        caller.write(0, "kept").unwrap();
        caller.must("POST", "/v1/topics/t/partitions/0/trim", &json!({"before_offset": 2})).unwrap();
    });

    let folder = tempfile::tempdir().unwrap();
    super::run(&proxy, &["create", folder.path().to_str().unwrap()]);
    replace_by(&site, &folder);
    assert_eq!(site.caller().stream("at=earliest").unwrap().events, ["kept"]);
}

/// Neither of the two fails the run.
#[test]
fn an_unfinished_restore_and_an_empty_group_are_named() {
    let site = Site::new(1);
    site.call("PUT", "/v1/topics/stuck/restore", &json!({"topic_id": uuid::Uuid::new_v4(), "partitions": 1}));
    site.call("PUT", "/v1/groups/early/members/m", &json!({"topics": ["missing"]}));

    let messages = backup(&site, "create", &tempfile::tempdir().unwrap());
    assert!(messages.contains("topic stuck") && messages.contains("without offsets: early"), "{messages}");
}

/// An application has created its topic in the new cluster, and the nightly run comes before the restore.
#[test]
fn a_topic_of_the_same_name_does_not_replace_the_configs() {
    let old = Site::new(1);
    old.call("PATCH", "/v1/cluster/config", &json!({"config": {"num.partitions": "7"}}));
    old.caller().write(0, "a").unwrap();
    let folder = saved(&old);

    let new = Site::new(1);
    super::run(&new.node.url(), &["create", folder.path().to_str().unwrap()]);
    replace_by(&new, &folder);
    assert_eq!(new.get("/v1/cluster/config")["config"]["num.partitions"]["value"], "7");
}

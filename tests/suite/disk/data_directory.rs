//! Data directories from a development build, with unrelated files, or without metadata, and their file permissions.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidegate_tests::http::{self, Request};
use tidegate_tests::process::{self, Process};

use crate::topic::create_topic;

/// Stops a node with SIGTERM.
fn stop(node: Process) {
    node.terminate().unwrap();
    node.wait().unwrap();
}

/// The keys and values of each partition of a topic.
fn records(node: &Process, topic: &str) -> Vec<Vec<(Value, Value)>> {
    let described = describe(node, topic);
    let read = |partition: &Value| {
        let mut all = Vec::new();
        let mut next = 0;
        loop {
            let path = format!("/v1/topics/{topic}/partitions/{}/records?offset={next}", partition["partition"]);
            let page = http::get(node.address(), &path).unwrap().json();
            all.extend(
                page["records"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|record| (record["key"].clone(), record["value"].clone())),
            );
            if page["caught_up"] == true {
                return all;
            }
            next = page["next_offset"].as_u64().unwrap();
        }
    };
    described["partitions"].as_array().unwrap().iter().map(read).collect()
}

fn describe(node: &Process, topic: &str) -> Value {
    let response = http::get(node.address(), &format!("/v1/topics/{topic}")).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

/// A path and all files and directories below it.
fn all_below(path: &Path) -> Vec<PathBuf> {
    let mut all = vec![path.to_owned()];
    if path.is_dir() {
        all.extend(std::fs::read_dir(path).unwrap().flat_map(|entry| all_below(&entry.unwrap().path())));
    }
    all
}

fn mode(path: &Path) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// A path and all below it, each file with its bytes.
fn contents(path: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let with_bytes = |path: PathBuf| {
        let bytes = path.is_file().then(|| std::fs::read(&path).unwrap());
        (path, bytes)
    };
    all_below(path).into_iter().map(with_bytes).collect()
}

/// Starts a node with the topics `flights` and `prices`, which is compacted. Each partition gets two records.
fn start_with_topics(data: &Path) -> Process {
    let node = Process::start(data).unwrap();
    for (topic, partitions, policy) in [("flights", 3_u32, "delete"), ("prices", 1, "compact")] {
        let config = json!({"cleanup.policy": policy});
        create_topic(node.address(), json!({"name": topic, "partitions": partitions, "config": config}));
        let record = |n: u32| json!({"partition": n % partitions, "key": format!("N{n}"), "value": n});
        let body = json!({"records": Vec::from_iter((0..2 * partitions).map(record))}).to_string();
        let written = Request::json(&format!("/v1/topics/{topic}/records"), body).send(node.address()).unwrap();
        assert_eq!(written.status, 200, "{}", written.text());
    }
    node
}

/// The node and the commands on its files refuse the directory of a development build, and say what to do. They change
/// nothing in it: they create no lock file, do not open the metadata, and keep the marker of the clean shutdown.
#[test]
fn the_directory_of_a_development_build_is_refused_and_not_changed() {
    let data = tempfile::tempdir().unwrap();
    let root = data.path().to_str().unwrap();
    stop(start_with_topics(data.path()));
    std::fs::remove_file(data.path().join(".lock")).unwrap();
    let identity = data.path().join("meta.properties");
    let current = std::fs::read_to_string(&identity).unwrap();
    assert!(current.contains("tidegate.format=3\n"), "{current}");

    let partition = format!("{root}/flights-0");
    let commands: [&[&str]; 5] = [
        &["log", "verify", root],
        &["log", "repair", root, "--yes"],
        &["log", "repair", &partition, "--truncate", "--yes"],
        &["log", "repair", "--metadata", root, "--yes"],
        &["log", "repair", "--quorum", root, "--yes"],
    ];
    let explains = |message: &str| {
        ["development build", "Nothing was changed", "Move the directory away"].iter().all(|it| message.contains(it))
    };
    for (format, has_metadata) in [(1, true), (2, true), (2, false)] {
        let older = current.replace("tidegate.format=3", &format!("tidegate.format={format}"));
        std::fs::write(&identity, older).unwrap();
        if !has_metadata {
            std::fs::remove_dir_all(data.path().join("metadata")).unwrap();
        }
        let before = contents(data.path());

        let refused = Process::start(data.path()).unwrap_err().to_string();
        assert!(explains(&refused), "{refused}");
        for command in commands {
            let (code, _, err) = process::run(command).unwrap();
            assert!(code == Some(1) && explains(&err), "{command:?}: {err}");
        }
        assert!(contents(data.path()) == before, "the directory of format {format} was changed");
    }
}

/// A node refuses a directory with files of other programs, names them, and writes nothing there. A volume's
/// `lost+found` does not count. Files that are added to a node's directory later are ignored.
#[test]
fn directories_with_other_files_are_refused() {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join(".profile"), "export A=1").unwrap();
    std::fs::create_dir(home.path().join("lost+found")).unwrap();
    let before = all_below(home.path());
    let refused = Process::start(home.path()).unwrap_err().to_string();
    assert!(refused.contains("it holds .profile.") && refused.contains("tidegate-data"), "{refused}");
    assert_eq!(all_below(home.path()), before);
    std::fs::remove_file(home.path().join(".profile")).unwrap();
    stop(Process::start(home.path()).unwrap());
    std::fs::write(home.path().join("notes.txt"), "of the operator").unwrap();
    Process::start(home.path()).unwrap();
}

/// If `metadata/` is missing, a node does not create an empty cluster beside existing partitions.
/// `log repair --metadata` lists the topics that it finds. With `--yes` it restores them in the same cluster, with
/// their ids, records and offsets, and without a config that would delete records.
#[test]
fn lost_metadata_is_restored() {
    let data = tempfile::tempdir().unwrap();
    let root = data.path().to_str().unwrap();
    let node = start_with_topics(data.path());
    let topics = ["flights", "prices"];
    let seen = |node: &Process| topics.map(|topic| (describe(node, topic)["topic_id"].clone(), records(node, topic)));
    let cluster = |node: &Process| http::get(node.address(), "/v1/cluster").unwrap().json()["cluster_id"].clone();
    let before = seen(&node);
    let cluster_id = cluster(&node);
    create_topic(node.address(), json!({"name": "ledger", "partitions": 2}));
    let written = json!({"records": [{"partition": 0, "value": 1}]}).to_string();
    assert_eq!(Request::json("/v1/topics/ledger/records", written.clone()).send(node.address()).unwrap().status, 200);
    stop(node);
    let repair =
        |arguments: &[&str]| process::run(&[&["log", "repair", "--metadata", root], arguments].concat()).unwrap();
    let (code, _, err) = repair(&["--yes"]);
    assert!(code == Some(1) && err.contains("metadata/ already exists"), "{err}");
    std::fs::remove_dir_all(data.path().join("metadata")).unwrap();
    for verb in ["verify", "repair"] {
        let (code, _, err) = process::run(&["log", verb, root]).unwrap();
        assert!(code == Some(1) && err.contains("its metadata/ is lost"), "{verb}: {err}");
    }
    std::fs::remove_dir_all(data.path().join("ledger-0")).unwrap();
    // The other partitions have the topic's id.
    std::fs::remove_file(data.path().join("flights-1/partition.metadata")).unwrap();

    let refused = Process::start(data.path()).unwrap_err().to_string();
    assert!(
        refused.contains("its metadata/ is lost")
            && refused.contains(&format!("tidegate log repair --metadata {root}")),
        "{refused}"
    );
    let (code, out, err) = repair(&[]);
    assert!(code != Some(0) && err.contains("--yes") && !data.path().join("metadata").exists(), "{err}");
    assert!(out.contains("flights") && out.contains("retention.ms=-1"), "{out}");
    let (code, out, err) = repair(&["--yes", "-o", "json"]);
    assert_eq!(code, Some(0), "{err}");
    let made: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(
        (&made[0]["name"], &made[0]["partitions"], &made[0]["applied"]),
        (&json!("flights"), &json!(3), &json!(true))
    );
    assert_eq!((&made[1]["name"], &made[1]["missing_partitions"]), (&json!("ledger"), &json!([0])));

    // The cluster's configs are set from the node's configuration again and must not delete records either.
    let node =
        Process::start_with(data.path(), &["--set", "log.cleanup.policy=compact", "--set", "log.retention.bytes=1"])
            .unwrap();
    let again = Request::json("/v1/topics/ledger/records", written).send(node.address()).unwrap();
    assert_eq!(
        (again.status, &again.json()["results"][0]["offset"]),
        (200, &json!(0)),
        "a partition without a directory is empty"
    );
    assert_eq!((seen(&node), cluster(&node)), (before, cluster_id));
    for topic in topics {
        let config = describe(&node, topic)["config"].clone();
        for (name, value) in [("retention.ms", "-1"), ("retention.bytes", "-1"), ("cleanup.policy", "delete")] {
            assert_eq!(config[name]["value"], value, "{name}");
        }
    }
    let written = json!({"records": [{"partition": 1, "key": "N7", "value": 7}]}).to_string();
    assert_eq!(
        Request::json("/v1/topics/flights/records", written).send(node.address()).unwrap().json()["results"][0]["offset"],
        2
    );
}

/// Only the node's own user can read the files that the node creates, including RocksDB's. An existing directory keeps
/// its mode, and the node warns if other users can read it.
#[test]
fn other_users_cannot_read_the_data() {
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let node = Process::start(&data).unwrap();
    create_topic(node.address(), json!({"name": "t", "partitions": 2}));
    let body = json!({"records": [{"key": "k", "value": 1}]}).to_string();
    assert_eq!(Request::json("/v1/topics/t/records", body).send(node.address()).unwrap().status, 200);
    assert!(!node.output().contains("other users"), "{}", node.output());
    stop(node);
    let all = all_below(&data);
    assert!(all.len() > 20 && all.iter().any(|path| path.ends_with("metadata/CURRENT")), "{all:?}");
    let open: Vec<_> = all.iter().filter(|path| mode(path) != if path.is_dir() { 0o700 } else { 0o600 }).collect();
    assert!(open.is_empty(), "{open:?}");
    for directory in [data.clone(), data.join("metadata")] {
        std::fs::set_permissions(directory, std::fs::Permissions::from_mode(0o755)).unwrap();
    }
    let node = Process::start(&data).unwrap();
    assert!(node.prints("other users of this machine can read the data directory"));
    assert_eq!(mode(&data), 0o755);
}

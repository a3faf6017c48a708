//! Data directories of each cluster version, and nodes of two programs together.

use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_cluster::metadata::version::Versions;
use tidegate_tests::campaigns::failover::load::Load;
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::{Process, copy_directory};

use super::{call, command, must, values, write};

fn fixture(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(path)
}

/// A node of cluster version 1 keeps that version, and takes no other nodes, until an operator finalizes the upgrade.
#[test]
fn a_directory_of_cluster_version_1_is_upgraded_in_place() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-1"), &nodes.data(1));
    nodes.start_all().unwrap();
    let (_, plan) = command(&nodes, 1, "cluster upgrade plan");
    assert!(plan.starts_with("cluster version 1; `tidegate cluster upgrade finalize` raises it to 6"), "{plan}");
    assert_eq!(call(&nodes, 1, "POST", "/v1/nodes/1/drain", &Value::Null).code(), "cluster-change-refused");
    nodes.start(2).unwrap();
    nodes.logs(2, "run `tidegate cluster upgrade finalize` first").unwrap();
    assert!(
        command(&nodes, 1, "cluster upgrade finalize").1.starts_with("cluster version 6; there is nothing to finalize")
    );
    nodes.healthy().unwrap();
    must(
        &nodes,
        2,
        "POST",
        "/v1/reassignments",
        &json!({"partitions": [{"topic": "prices", "partition": 0, "replicas": [2]}]}),
    );
    nodes.shows(2, "/v1/topics/prices", |topic| topic["partitions"][0]["leader"] == 2).unwrap();
    assert_eq!(values(&nodes, 2, "prices"), [3, 4]);
}

/// The directories of three nodes of cluster version 2 are opened. They were made at other addresses, so the nodes find
/// each other by `peer.routes`, and then store their new addresses.
#[test]
fn directories_of_cluster_version_2_are_opened() {
    let mut nodes = Nodes::new(3).unwrap();
    let routes = (1..=3).map(|node| format!("{node}@{}", nodes.at.peer(node))).collect::<Vec<_>>().join(",");
    (1..=3).for_each(|node| copy_directory(&fixture(&format!("cluster-2/{node}")), &nodes.data(node)));
    nodes.set_all("peer.routes", &routes).start_all().unwrap();
    assert_eq!(must(&nodes, 1, "GET", "/v1/reassignments", &Value::Null)["items"][0]["state"], "completed");
    (1..=3).for_each(|node| nodes.kill(node).unwrap());
    nodes.set_all("peer.routes", "").start_all().unwrap();
    write(&nodes, 1, "orders", &json!("new"));
    assert_eq!(values(&nodes, 1, "orders"), ["first", "second", "new"]);
    nodes.same_metadata().unwrap();
}

/// The directories of three nodes of cluster version 5 are opened. Node 3 was killed before the last record, and is not
/// elected.
#[test]
fn directories_of_cluster_version_5_are_opened() {
    let mut nodes = Nodes::new(3).unwrap();
    let routes = (1..=3).map(|node| format!("{node}@{}", nodes.at.peer(node))).collect::<Vec<_>>().join(",");
    (1..=3).for_each(|node| copy_directory(&fixture(&format!("cluster-5/{node}")), &nodes.data(node)));
    nodes.set_all("peer.routes", &routes).start_all().unwrap();

    write(&nodes, 3, "orders", &json!("new"));
    assert_eq!(values(&nodes, 3, "orders"), ["first", "second", "third", "new"]);
    nodes.same_metadata().unwrap();
}

/// The journal is first used when the upgrade is finalized. Until then the directory keeps the format of the previous
/// program.
#[test]
fn the_journal_waits_for_the_finalized_upgrade() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-1"), &nodes.data(1));
    nodes.start_all().unwrap();
    let has_format = |format| std::fs::read_to_string(nodes.data(1).join("meta.properties")).unwrap().contains(format);
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    write(&nodes, 1, "t", &json!(1));
    assert!(has_format("tidegate.format=1\n") && !nodes.data(1).join("journal").exists());
    command(&nodes, 1, "cluster upgrade finalize");
    super::power_cuts::until_journal_accepts(&nodes, 1);
    assert!(has_format("tidegate.format=2\n"));
}

/// A directory of cluster version 3 is opened after a power cut, with its last records only in the journal.
#[test]
fn a_directory_with_a_journal_is_opened() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-2"), &nodes.data(1));
    nodes.start_all().unwrap();
    assert_eq!(values(&nodes, 1, "orders"), ["first", "second", "third"]);
}

/// A directory of cluster version 4 has its users, passwords, keys, ACLs and quotas.
#[test]
fn a_directory_with_accounts_is_opened() {
    let data = tempfile::tempdir().unwrap();
    copy_directory(&fixture("data-directory-accounts"), data.path());
    let node =
        Process::start_with(data.path(), &["--set", "auth.required=true", "--set", "auth.admin.recover=true"]).unwrap();
    let admin = Caller::admin(node.address(), data.path()).unwrap();
    assert_eq!(
        admin.must("GET", "/v1/security/quotas", &Value::Null).unwrap()["items"][0]["rate"],
        json!({"in_flight": 5})
    );
    assert_eq!(admin.must("GET", "/v1/security/tokens", &Value::Null).unwrap()["items"].as_array().unwrap().len(), 2);
    // The user and password are `alice:a password`.
    let status = |topic| {
        Request::get(topic)
            .header("authorization", "Basic YWxpY2U6YSBwYXNzd29yZA==")
            .send(node.address())
            .unwrap()
            .status
    };
    assert_eq!(["/v1/topics/orders", "/v1/topics/other"].map(status), [200, 403]);
}

/// A directory of cluster version 6 has the sources of its restored topic, its group, and the name of its producer.
#[test]
fn a_directory_of_cluster_version_6_is_opened() {
    let data = tempfile::tempdir().unwrap();
    copy_directory(&fixture("data-directory-6"), data.path());
    let node =
        Process::start_with(data.path(), &["--set", "auth.required=true", "--set", "auth.admin.recover=true"]).unwrap();
    let admin = Caller::admin(node.address(), data.path()).unwrap();

    assert_eq!(admin.stream("cursor=AgEAAQD17fp2").unwrap().events, ["b"]);
    assert_eq!(admin.consume("g").unwrap(), ["b"]);
    assert!(admin.must("GET", "/v1/security/producers", &Value::Null).unwrap().to_string().contains("meter"));
}

/// A cluster of the program in `PREVIOUS` is upgraded node by node under load, and goes back the same way. Then it is
/// upgraded for good.
#[test]
#[ignore = "needs the previous build: make test-outside"]
fn the_previous_program_works_beside_this_one() {
    let previous = PathBuf::from(std::env::var_os("PREVIOUS").expect("PREVIOUS is the path of an earlier `tidegate`"));
    let mut nodes = Nodes::new(3).unwrap();
    let current = std::mem::replace(&mut nodes.program, previous.clone());
    nodes.start_all().unwrap();
    let (_, plan) = command(&nodes, 1, "cluster upgrade plan");
    let is_recent = (Versions::SUPPORTED.max - 1..=Versions::SUPPORTED.max)
        .any(|version| plan.starts_with(&format!("cluster version {version};")));
    assert!(is_recent, "the previous build is too old: {plan}");

    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    for program in [current.clone(), previous.clone(), current] {
        nodes.program = program;
        for node in 1..=3 {
            nodes.signal(node, Signal::TERM).unwrap();
            assert!(nodes.ended(node).unwrap().success());
            nodes.start_all().unwrap();
            load.progresses(&nodes).unwrap();
            if nodes.program != previous && plan.starts_with("cluster version 5;") {
                // This needs the new version, and the controller may be unable to read its command.
                let refusal = call(&nodes, node, "DELETE", "/v1/security/producers?principal=User:a", &Value::Null);
                assert_eq!(refusal.code(), "cluster-change-refused");
            }
        }
    }

    assert_eq!(command(&nodes, 1, "cluster upgrade finalize").0, 0);
    load.progresses(&nodes).unwrap();
    nodes.kill_all().unwrap();
    nodes.start_all().unwrap();
    load.check(&nodes, 1).unwrap();
    nodes.same_metadata().unwrap();
}

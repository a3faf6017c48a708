//! Data directories of each cluster version, and nodes of two programs together.

use std::path::{Path, PathBuf};

use kafka_protocol::messages::MetadataRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_cluster::metadata::version::Versions;
use tidegate_tests::campaigns::failover::load::Load;
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::Request;
use tidegate_tests::kafka::Client;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::{Process, binary, copy_directory};

use super::{call, command, must, place, values, write};

const RECORDS: &str = "/v1/topics/t/partitions/0/records";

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
    assert!(plan.starts_with("cluster version 1; `tidegate cluster upgrade finalize` raises it to 9"), "{plan}");
    assert_eq!(call(&nodes, 1, "POST", "/v1/nodes/1/drain", &Value::Null).code(), "cluster-change-refused");
    nodes.start(2).unwrap();
    nodes.logs(2, "run `tidegate cluster upgrade finalize` first").unwrap();
    assert!(
        command(&nodes, 1, "cluster upgrade finalize").1.starts_with("cluster version 9; there is nothing to finalize")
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

/// A directory of cluster version 7 has a committed, an aborted and an open transaction. The open one is aborted with
/// its offset.
#[test]
fn a_directory_of_cluster_version_7_is_opened() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-7"), &nodes.data(1));
    nodes.start_all().unwrap();
    reads(&nodes, 1, &["committed", "plain"]);

    let offset = json!({"topic": "t", "partition": 0, "expected_next_offset": 1, "next_offset": 2});
    let step = json!({"group": {"id": "g", "offsets": [offset]}});
    let execute = || Some(call(&nodes, 1, "POST", "/v1/transactions/execute", &step));
    let answer = nodes.until("no offset is pending", || execute().filter(|it| it.code() != "transaction-conflict"));
    assert_eq!(answer.unwrap().json()["state"], "committed");
}

/// A directory of cluster version 8 has the members, offsets and transactions of Kafka's clients, and its configs.
#[test]
fn a_directory_of_cluster_version_8_is_opened() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-8"), &nodes.data(1));
    nodes.start_all().unwrap();

    for group in ["/v1/groups/classic", "/v1/groups/consumer"] {
        assert_eq!(must(&nodes, 1, "GET", group, &Value::Null)["members"][0]["instance_id"], "one", "{group}");
        assert_eq!(must(&nodes, 1, "GET", &format!("{group}/offsets"), &Value::Null)["offsets"][0]["next_offset"], 1);
    }
    reads(&nodes, 1, &["committed", "plain"]);

    let metadata = Client::connect(nodes.at.kafka(1)).unwrap().call(13, &MetadataRequest::default()).unwrap();
    assert_eq!(metadata.brokers[0].port, i32::from(nodes.at.kafka(1).port()));
}

/// A directory of cluster version 9 has a queue with records in each state. A receipt of that time still counts.
#[test]
fn a_directory_of_cluster_version_9_is_opened() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-9"), &nodes.data(1));
    nodes.start_all().unwrap();

    let status = must(&nodes, 1, "GET", "/v1/queues/q", &Value::Null)["status"].take();
    let counts = ["ready", "waiting", "timed", "leased", "dead"].map(|state| status[state].as_u64().unwrap());
    assert_eq!((counts, &status["totals"]["acknowledged"]), ([1, 1, 1, 1, 1], &json!(1)));
    let next = must(&nodes, 1, "POST", "/v1/queues/q/receive", &json!({"ack": ["AQACAEYyEKnLikOl"], "max_records": 9}));
    assert_eq!(next["results"][0]["outcome"], "ok");
    assert_eq!(Vec::from_iter(next["records"].as_array().unwrap().iter().map(|it| &it["value"])), ["ready", "waiting"]);
}

/// Waits until a node returns these values for the topic `t`.
fn reads(nodes: &Nodes, node: u8, expected: &[&str]) {
    let has_them = |page: &Value| page["records"].as_array().unwrap().iter().map(|it| &it["value"]).eq(expected);
    nodes.shows(node, &format!("{RECORDS}?offset=0"), has_them).unwrap();
}

/// The targets and bodies of requests that need cluster version 7. They expect one record in the topic `t`.
fn requests_of_version_7() -> [(&'static str, Value); 4] {
    [
        ("/v1/topics/t/partitions/0/records?expected_offset=1", json!({"records": [{"value": "expected"}]})),
        ("/v1/transactions/execute", json!({"produce": [{"topic": "t", "records": [{"value": "committed"}]}]})),
        ("/v1/transactions", json!({})),
        ("/v1/transactional-ids/worker", Value::Null),
    ]
}

fn refuses_version_7(nodes: &Nodes, node: u8) {
    for (target, body) in requests_of_version_7() {
        let refusal = call(nodes, node, "POST", target, &body);
        assert_eq!(refusal.code(), "cluster-change-refused", "{target}: {}", refusal.text());
        assert!(refusal.text().contains("version 7; run `tidegate cluster upgrade finalize`"), "{}", refusal.text());
    }
    assert_eq!(call(nodes, node, "GET", "/v1/topics/__transaction_state", &Value::Null).status, 404);
}

fn finalize_and_use_version_7(nodes: &Nodes) {
    assert_eq!(command(nodes, 1, "cluster upgrade finalize").0, 0);
    for (target, body) in requests_of_version_7() {
        must(nodes, 1, "POST", target, &body);
    }
    for node in nodes.ids() {
        reads(nodes, node, &["first", "expected", "committed"]);
    }
}

/// Transactions and conditions are refused with the command that enables them. After it, they work without a restart.
/// Their longest timeout can be set before.
#[test]
fn transactions_wait_for_the_finalized_upgrade() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-2"), &nodes.data(1));
    nodes.start_all().unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    write(&nodes, 1, "t", &json!("first"));

    refuses_version_7(&nodes, 1);
    assert_eq!(command(&nodes, 1, "cluster config set transaction.max.timeout.ms=20000").0, 0);
    finalize_and_use_version_7(&nodes);

    let begin = |timeout_ms| call(&nodes, 1, "POST", "/v1/transactions", &json!({"timeout_ms": timeout_ms})).status;
    assert_eq!([20_000, 20_001].map(begin), [201, 422]);
}

/// Commands that need cluster version 8.
const CONFIGS_OF_VERSION_8: [&str; 3] = [
    "cluster config set auto.create.topics.enable=true",
    "topic config set t value.encoding=json",
    "topic create encoded --config value.encoding=json",
];

fn refuses_version_8(nodes: &Nodes, node: u8) {
    assert!(Client::connect(nodes.at.kafka(node)).unwrap().is_closed());
    nodes.logs(node, "cluster version 8: run `tidegate cluster upgrade finalize`").unwrap();
    assert!(!must(nodes, node, "GET", "/v1/nodes", &Value::Null).to_string().contains("kafka_address"));

    for words in CONFIGS_OF_VERSION_8 {
        let (_, said) = command(nodes, node, words);
        assert!(said.contains("version 8; run") && said.contains("cluster-change-refused"), "{words}: {said}");
    }
}

fn finalize_and_use_version_8(nodes: &Nodes) {
    for words in ["cluster upgrade finalize"].into_iter().chain(CONFIGS_OF_VERSION_8) {
        let (code, said) = command(nodes, 1, words);
        assert_eq!(code, 0, "{words}: {said}");
    }

    for node in nodes.ids() {
        let ask = || Client::connect(nodes.at.kafka(node)).ok()?.call(13, &MetadataRequest::default()).ok();
        nodes.until("all nodes are brokers", || ask().filter(|it| it.brokers.len() == nodes.ids().len())).unwrap();
    }
}

/// Kafka's clients are refused with the command that admits them. After it, they are served without a restart.
#[test]
fn kafkas_clients_wait_for_the_finalized_upgrade() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-7"), &nodes.data(1));
    nodes.start_all().unwrap();

    refuses_version_8(&nodes, 1);
    finalize_and_use_version_8(&nodes);
}

/// Commands that need cluster version 9.
const COMMANDS_OF_VERSION_9: [&str; 4] = [
    "acl add User:a alter_configs group:q",
    "queue create q -t t",
    "cluster config set push.allowed.networks=10.0.0.0/8",
    "topic create held --config queue.hold.ms=1",
];

fn refuses_version_9(nodes: &Nodes, node: u8) {
    for words in COMMANDS_OF_VERSION_9 {
        let (_, said) = command(nodes, node, words);
        assert!(said.contains("version 9; run") && said.contains("cluster-change-refused"), "{words}: {said}");
    }
    assert_eq!(must(nodes, node, "GET", "/v1/queues", &Value::Null)["items"], json!([]));
}

fn finalize_and_use_version_9(nodes: &Nodes) {
    for words in ["cluster upgrade finalize"].into_iter().chain(COMMANDS_OF_VERSION_9) {
        let (code, said) = command(nodes, 1, words);
        assert_eq!(code, 0, "{words}: {said}");
    }
    assert_eq!(must(nodes, 1, "POST", "/v1/queues/q/receive", &json!({}))["records"][0]["offset"], 0);
}

/// Queues are refused with the command that enables them. After it, they work without a restart.
#[test]
fn queues_wait_for_the_finalized_upgrade() {
    let mut nodes = Nodes::new(1).unwrap();
    copy_directory(&fixture("data-directory-8"), &nodes.data(1));
    nodes.start_all().unwrap();

    refuses_version_9(&nodes, 1);
    finalize_and_use_version_9(&nodes);
}

/// Each node reads the only record of `t` in several ways, whichever program leads the partition.
fn all_nodes_read(nodes: &Nodes) {
    for node in nodes.ids() {
        for position in ["offset=0", "tail=1", "timestamp=0"] {
            let is_whole = |page: &Value| page["records"][0]["value"] == "first" && page["caught_up"] == true;
            nodes.shows(node, &format!("{RECORDS}?{position}"), is_whole).unwrap();
        }
        nodes.shows(node, &format!("{RECORDS}?at=latest"), |page| page["next_offset"] == 1).unwrap();
    }
}

/// Each node commits a transaction, and joins, describes and leaves a group, whichever program coordinates them.
fn all_nodes_coordinate(nodes: &Nodes) {
    let step = json!({"produce": [{"topic": "out", "records": [{"value": 1}]}]});
    for node in nodes.ids() {
        assert_eq!(must(nodes, node, "POST", "/v1/transactions/execute", &step)["state"], "committed");

        must(nodes, node, "PUT", "/v1/groups/mixed/members/m", &json!({"topics": ["out"]}));
        assert_eq!(must(nodes, node, "GET", "/v1/groups/mixed", &Value::Null)["members"][0]["member_id"], "m");
        assert!(call(nodes, node, "DELETE", "/v1/groups/mixed/members/m", &Value::Null).status < 300);
    }
}

/// A cluster of the program in `PREVIOUS` is upgraded node by node under load, and goes back the same way. Then it is
/// upgraded for good.
#[test]
#[ignore = "needs the previous build: make test-outside"]
fn the_previous_program_works_beside_this_one() {
    let previous = PathBuf::from(std::env::var_os("PREVIOUS").expect("PREVIOUS is the path of an earlier `tidegate`"));
    let mut nodes = Nodes::new(3).unwrap();
    let current = binary().unwrap();
    nodes.program.clone_from(&previous);
    nodes.start_all().unwrap();
    let (_, plan) = command(&nodes, 1, "cluster upgrade plan");
    let version = Versions::SUPPORTED.max - 1;
    assert!(plan.starts_with(&format!("cluster version {version};")), "this is not the previous version: {plan}");

    // Node 1 has no replica, so it asks a leader of the other program after each first step.
    place(&nodes, "t", &[&[2, 3]], &json!({}));
    write(&nodes, 1, "t", &json!("first"));
    place(&nodes, "out", &[&[2, 3]], &json!({}));
    let load = Load::start(&nodes, &[1, 2, 3]).unwrap();
    for program in [current.clone(), previous.clone(), current] {
        nodes.program = program;
        for node in 1..=3 {
            nodes.signal(node, Signal::TERM).unwrap();
            assert!(nodes.ended(node).unwrap().success());
            nodes.start_all().unwrap();
            load.progresses(&nodes).unwrap();
            all_nodes_read(&nodes);
            all_nodes_coordinate(&nodes);
            if nodes.program != previous {
                refuses_version_9(&nodes, node);
            }
        }
    }

    finalize_and_use_version_9(&nodes);
    load.progresses(&nodes).unwrap();
    nodes.kill_all().unwrap();
    nodes.start_all().unwrap();
    load.check(&nodes, 1).unwrap();
    all_nodes_read(&nodes);
    all_nodes_coordinate(&nodes);
    nodes.same_metadata().unwrap();

    nodes.kill(1).unwrap();
    nodes.program.clone_from(&previous);
    nodes.start(1).unwrap();
    assert!(nodes.refuses_to_start(1).unwrap());
    nodes.logs(1, "reads versions up to").unwrap();
}

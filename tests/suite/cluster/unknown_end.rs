//! A new leader with fewer than `min.insync.replicas` in-sync replicas serves the records below its high watermark, but
//! does not report that offset as the end of the partition.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::{Value, json};
use tidegate_tests::live::Stream;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process;

use super::{command, fault, must, place, write};

/// Writes records to a new topic on the nodes 3 and 2. Returns the end of the log.
fn fill(nodes: &Nodes) -> u64 {
    place(nodes, "t", &[&[3, 2]], &json!({}));
    (0..3).for_each(|n| write(nodes, 3, "t", &json!(n)));
    must(nodes, 3, "GET", "/v1/topics/t", &Value::Null)["partitions"][0]["latest_offset"].as_u64().unwrap()
}

/// Leaves the partition without a leader. Node 2 has forgotten that the records were acknowledged.
fn lose_leader(nodes: &mut Nodes) {
    nodes.kill_all().unwrap();
    // A checkpoint may have saved the end just before the kill.
    fs::remove_file(nodes.data(2).join("replication-offset-checkpoint")).unwrap();
    nodes.start(1).unwrap();
    nodes.start(2).unwrap();
    nodes.shows(2, "/readyz", |_| true).unwrap();

    fault(nodes, 2, "no-leader");
}

fn elect_forgetful_replica(nodes: &Nodes) {
    must(
        nodes,
        2,
        "POST",
        "/v1/leader-elections",
        &json!({"kind": "unclean", "partitions": [{"topic": "t", "partition": 0}]}),
    );
    fault(nodes, 1, "not-enough-replicas");
}

/// What the API of a node says about the end.
fn answers(nodes: &Nodes, node: u8, end: u64) -> Value {
    let get = |target: &str| nodes.at.call(node, "GET", &format!("/v1/topics/t{target}"), &Value::Null).unwrap();
    let from = json!({"partitions": [{"topic": "t", "partition": 0, "next_offset": 0}]});

    let group = format!("/v1/groups/new-{node}");
    must(nodes, node, "PUT", &format!("{group}/members/m"), &json!({"topics": ["t"], "offset_reset": "latest"}));
    let reset = nodes
        .at
        .call(node, "POST", "/v1/groups/reset/offsets/reset", &json!({"topics": ["t"], "at": "latest"}))
        .unwrap();

    json!({
        "description": get("").json()["partitions"][0]["latest_offset"],
        "page is caught up": must(nodes, node, "GET", "/v1/topics/t/partitions/0/records?offset=0", &Value::Null)["caught_up"],
        "fetch is caught up": must(nodes, node, "POST", "/v1/fetch", &from)["caught_up"],
        "latest offset": get("/partitions/0/offsets?at=latest").status,
        "late timestamp": get("/partitions/0/offsets?timestamp=9000000000000").status,
        "last record": get(&format!("/partitions/0/records/{}", end - 1)).status,
        "new reader": get("/partitions/0/records?at=latest").json()["next_offset"],
        "new group": must(nodes, node, "GET", &format!("{group}/offsets"), &Value::Null)["offsets"][0]["next_offset"],
        "reset": reset.status,
        "end of a page": get("/partitions/0/records?offset=0").json()["last_stable_offset"],
        "end of batches": get("/partitions/0/batches?offset=0").header("last-stable-offset"),
        "filter": get("/partitions/0/records?offset=0&key=k").json()["stopped_by"],
        "offsets": get("/partitions/0/offsets").status,
        "earliest offset is flagged": get("/partitions/0/offsets?at=earliest").json()["end_unknown"],
        "tail": get("/partitions/0/records?tail=1").status,
        "page by time": get("/partitions/0/records?timestamp=9000000000000").status,
        "search": nodes.at.call(node, "POST", "/v1/topics/t/search", &json!({})).unwrap().status,
        "export": get("/export.ndjson").status,
        "export of known offsets": get("/export.ndjson?to_offset=0").status,
    })
}

/// The commands that do not say that the end is unknown, with their output.
fn wrong_commands(nodes: &Nodes, node: u8, scratch: &Path) -> Vec<String> {
    let offsets = scratch.join("offsets.csv");
    fs::write(&offsets, "t,0,2\n").unwrap();
    let seek = format!("group seek file --file {}", offsets.display());
    let backup = format!("backup create {} t --timeout 2s", scratch.join(node.to_string()).display());

    let cases = [
        ("consume t --from start", false, "too few replicas"),
        ("consume t --from start --until 2", false, "leader-unavailable"),
        ("consume t --from start --until 0", true, ""),
        ("tail t", false, "too few replicas"),
        ("topic health t", false, "not-enough-replicas"),
        ("topic delete t", false, "an unknown number of records"),
        (seek.as_str(), false, "leader-unavailable"),
        (backup.as_str(), false, "too few replicas to know its end"),
    ];
    let check = |(words, succeeds, expected): (&str, bool, &str)| {
        let (code, said) = command(nodes, node, words);
        let is_right = (code == 0) == succeeds && said.contains(expected) && !said.contains("not-open");
        (!is_right).then(|| format!("{words}: {code}: {said}"))
    };
    cases.into_iter().filter_map(check).collect()
}

/// Starts a backup, and returns when it waits for the end of the partition.
fn waiting_backup(nodes: &Nodes, folder: &Path) -> Child {
    let mut command = Command::new(process::binary().unwrap());
    command.args(["backup", "create"]).arg(folder).args(["t", "--timeout", "2m"]);
    command.args(["--server", &format!("http://{}", nodes.at.client(1))]).stdout(Stdio::null()).stderr(Stdio::piped());

    let mut run = command.spawn().unwrap();
    let mut notes = BufReader::new(run.stderr.as_mut().unwrap()).lines();
    assert!(notes.any(|note| note.unwrap().contains("waiting for the end offsets of topic t")));
    run
}

/// Node 1 forwards to the leader.
#[test]
fn a_leader_that_does_not_know_the_end_names_none() {
    let mut nodes = Nodes::new(3).unwrap().with_long_sessions();
    nodes.start_all().unwrap();
    let end = fill(&nodes);
    lose_leader(&mut nodes);
    elect_forgetful_replica(&nodes);
    let scratch = tempfile::tempdir().unwrap();

    let expected = json!({
        "description": null,
        "page is caught up": false,
        "fetch is caught up": false,
        "latest offset": 503,
        "late timestamp": 503,
        "last record": 503,
        "new reader": end,
        "new group": end,
        "reset": 503,
        "end of a page": null,
        "end of batches": null,
        "filter": "budget",
        "offsets": 503,
        "earliest offset is flagged": true,
        "tail": 503,
        "page by time": 503,
        "search": 503,
        "export": 503,
        "export of known offsets": 200,
    });
    for node in [1, 2] {
        assert_eq!(
            (answers(&nodes, node, end), wrong_commands(&nodes, node, scratch.path())),
            (expected.clone(), Vec::new())
        );
    }

    let streams =
        [1, 2].map(|node| Stream::open(nodes.at.client(node), "/v1/topics/t/stream?at=earliest", "").unwrap());
    let mut backup = waiting_backup(&nodes, &scratch.path().join("later"));
    nodes.start(3).unwrap();
    assert!(backup.wait().unwrap().success());
    for mut stream in streams {
        let frames = std::iter::repeat_with(|| stream.frame().unwrap()).take_while(|frame| frame["op"] != "caught_up");
        let records: usize = frames.filter_map(|frame| frame["records"].as_array().map(Vec::len)).sum();
        assert_eq!(records as u64, end);
    }
}

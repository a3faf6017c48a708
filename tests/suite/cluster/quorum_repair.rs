//! `tidegate log repair --quorum` restarts a cluster from one node after a majority of the nodes is lost.

use std::fs;

use serde_json::json;
use tidegate_tests::guarded::Caller;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process;

use super::{command, fault, place, shift, values, write};

/// Two of three nodes are lost. The third goes on alone with its records, and the others join it with empty
/// directories.
#[test]
fn one_node_brings_back_a_lost_majority() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[1, 2, 3]], &json!({}));
    place(&nodes, "elsewhere", &[&[1]], &json!({}));
    (0..3).for_each(|n| write(&nodes, 1, "t", &json!(n)));
    nodes.same_metadata().unwrap();
    nodes.kill_all().unwrap();

    let data = nodes.data(3).display().to_string();
    let (code, plan, _) = process::run(&["log", "repair", "--quorum", &data]).unwrap();
    assert!(code != Some(0) && plan.contains("without a replica here: elsewhere-0"), "{plan}");
    assert_eq!(process::run(&["log", "repair", "--quorum", &data, "--yes"]).unwrap().0, Some(0));
    nodes.start(3).unwrap();
    nodes.shows(3, "/readyz", |_| true).unwrap();

    for node in [1, 2] {
        fs::remove_dir_all(nodes.data(node)).unwrap();
        nodes.start(node).unwrap();
        nodes.logs(node, "tidegate cluster replace").unwrap();
        assert_eq!(command(&nodes, 3, &format!("cluster replace {node}")), (0, format!("replaced node {node}")));
    }
    write(&nodes, 3, "t", &json!(3));
    assert_eq!(values(&nodes, 3, "t"), [0, 1, 2, 3]);

    // The only copy is gone, so the partition waits for a person.
    nodes
        .until("the loss is known", || {
            (fault(&nodes, 3, "no-leader")["detail"] == "no replica has all records").then_some(())
        })
        .unwrap();
    assert_eq!(command(&nodes, 3, "partition elect elsewhere 0 --unclean").0, 0);
    nodes.healthy().unwrap();
    nodes.same_metadata().unwrap();
}

/// All nodes are lost, and an older copy of one goes on. The reader has seen epochs that the copy does not know.
#[test]
fn a_recovery_from_an_older_copy_is_a_gap() {
    let mut nodes = Nodes::running(3).unwrap();
    place(&nodes, "t", &[&[3]], &json!({}));
    write(&nodes, 3, "t", &json!("kept"));
    nodes.snapshot(3).unwrap();

    shift(&nodes, "t", &[&[1]]);
    write(&nodes, 1, "t", &json!("lost"));
    let reader = Caller::anonymous(nodes.at.client(3));
    let away = nodes.until("the stream is read", || reader.stream("").ok()).unwrap().end();

    nodes.kill_all().unwrap();
    nodes.restore(3).unwrap();
    let (code, ..) = process::run(&["log", "repair", "--quorum", nodes.data(3).to_str().unwrap(), "--yes"]).unwrap();
    assert_eq!(code, Some(0));
    nodes.start(3).unwrap();
    write(&nodes, 3, "t", &json!("new"));

    let resumed = nodes.until("the stream is read", || reader.stream(&away).ok()).unwrap();
    assert!(resumed.events[0].starts_with("truncation") && resumed.events[1] == "new", "{resumed:?}");
}

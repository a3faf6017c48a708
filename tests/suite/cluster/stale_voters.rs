//! Two voters that both lack committed entries. The simulator cannot play this, because it requires that the metadata
//! never diverges.

use serde_json::{Value, json};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::process::copy_directory;

use super::{fault, must};

fn until_readyz_says(nodes: &Nodes, node: u8, words: &str) {
    let says = || nodes.at.call(node, "GET", "/readyz", &Value::Null).ok().filter(|it| it.text().contains(words));
    nodes.until(words, says).unwrap();
}

/// A copy from a power cut cannot be told from the node itself, so nodes 1 and 2 do start without node 3.
#[test]
fn every_node_reports_a_fork() {
    let mut nodes = Nodes::running(3).unwrap();
    nodes.same_metadata().unwrap();
    nodes.kill_all().unwrap();
    let copy = nodes.data(1).with_extension("cold");
    copy_directory(&nodes.data(1), &copy);
    let run_with = |nodes: &mut Nodes, other| {
        [1, other].into_iter().for_each(|node| nodes.start(node).unwrap());
        [1, other].into_iter().for_each(|node| _ = nodes.shows(node, "/readyz", |_| true).unwrap());
    };

    run_with(&mut nodes, 3);
    must(&nodes, 3, "PUT", "/v1/topics/later", &json!({"replication_factor": 1}));
    nodes.kill_all().unwrap();
    std::fs::remove_dir_all(nodes.data(1)).unwrap();
    std::fs::rename(copy, nodes.data(1)).unwrap();

    run_with(&mut nodes, 2);
    nodes.start(3).unwrap();
    for node in [1, 2] {
        assert!(fault(&nodes, node, "metadata-differs")["detail"].as_str().unwrap().contains("node 3"));
    }
    until_readyz_says(&nodes, 3, "metadata-differs");
}

//! What operators and clients see of replicas: `sendfile`, reads in a rack, lag, and readiness.

use serde_json::{Value, json};
use tidegate_client::{Client, StartPosition, Until};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::http::metric;
use tidegate_tests::nodes::Nodes;

use super::{call, must, shift, write};

fn value_of(nodes: &Nodes, node: u8, series: &str) -> f64 {
    metric(nodes.at.client(node), series).unwrap()
}

/// Large batches go to followers by `sendfile`. A client in a follower's rack reads them there.
#[test]
fn followers_get_files_and_serve_their_rack() {
    let mut nodes = Nodes::new(3).unwrap();
    (1..=3).for_each(|node| _ = nodes.set(node, "broker.rack", &format!("r{node}")));
    nodes.start_all().unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    write(&nodes, 1, "t", &json!("small"));
    write(&nodes, 1, "t", &json!("x".repeat(100_000)));
    let leader = nodes.until("a leader", || load::leader(nodes.at, 1, "t", 0)).unwrap();
    let sent = |path| value_of(&nodes, leader, &format!("tidegate_replication_sent_bytes_total{{path=\"{path}\"}}"));
    assert!(
        sent("sendfile") > 200_000.0 && (1.0..10_000.0).contains(&sent("copy")),
        "{} {}",
        sent("sendfile"),
        sent("copy")
    );

    let follower = leader % 3 + 1;
    for (rack, preferred) in [(follower, Some(follower)), (leader, Some(leader)), (9, None)] {
        for form in ["records", "batches"] {
            let response =
                call(&nodes, leader, "GET", &format!("/v1/topics/t/partitions/0/{form}?rack=r{rack}"), &Value::Null);
            assert_eq!(
                (response.status, response.header("preferred-replica").map(|node| node.parse().unwrap())),
                (200, preferred)
            );
        }
    }
    let client =
        Client::builder(&format!("http://{}", nodes.at.client(leader))).rack(&format!("r{follower}")).build().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut consumer =
            client.consumer().topic("t").from(StartPosition::Earliest).until(Until::Latest).build().await.unwrap();
        while consumer.next().await.unwrap().is_some() {}
    });
    assert!(value_of(&nodes, follower, "tidegate_follower_read_bytes_total") > 100_000.0);
}

/// A node that is cut off is not ready, and its leader shows its lag. It is ready for a rolling restart when it is in
/// sync again.
#[test]
fn readiness_and_lag_follow_the_replicas() {
    let mut nodes = Nodes::new(3).unwrap().with_links().unwrap();
    let controller = nodes.start_all().unwrap();
    must(&nodes, 1, "PUT", "/v1/topics/t", &json!({"partitions": 1}));
    write(&nodes, 1, "t", &json!(1));
    let leader = nodes.until("a leader", || load::leader(nodes.at, 1, "t", 0)).unwrap();
    let follower = (1..=3).find(|node| ![leader, controller].contains(node)).unwrap();
    let checks =
        |nodes: &Nodes, target| nodes.at.call(follower, "GET", target, &Value::Null).unwrap().json()["checks"].clone();

    nodes.cut_off(follower).unwrap();
    write(&nodes, leader, "t", &json!(2));
    nodes.until("the node is not ready", || checks(&nodes, "/readyz").is_array().then_some(())).unwrap();
    for series in [
        "tidegate_replica_lag_max_records",
        "tidegate_replica_lag_max_seconds",
        "tidegate_cluster_at_min_isr_partitions",
    ] {
        nodes.until(series, || (value_of(&nodes, leader, series) >= 1.0).then_some(())).unwrap();
    }

    // The follower reaches the controller again, but not the leader of its partition.
    let other = (1..=3).find(|node| ![follower, controller].contains(node)).unwrap();
    nodes.network(|network| *network = Default::default()).unwrap();
    shift(&nodes, "t", &[&[other, controller, follower]]);
    nodes.shows(follower, "/readyz?in_sync", |_| true).unwrap();
    must(&nodes, controller, "PATCH", "/v1/cluster/config", &json!({"config": {"replica.lag.time.max.ms": "500"}}));
    nodes.network(|network| network.cut(follower, other)).unwrap();
    write(&nodes, other, "t", &json!(3));
    nodes
        .until("the node is not in sync", || (checks(&nodes, "/readyz?in_sync") == json!(["in-sync"])).then_some(()))
        .unwrap();
    assert_eq!(checks(&nodes, "/readyz"), Value::Null);
}

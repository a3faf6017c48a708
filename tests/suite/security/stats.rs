//! Statistics and their histories reveal nothing about resources that the client may not see.

use serde_json::{Value, json};

use super::{Caller, NULL, node_with, shown};

/// The statistics of a topic, a group and a node count only the groups and topics that the caller may describe.
#[test]
fn stats_count_only_what_the_caller_may_describe() {
    let node = node_with(&["own", "hidden"], &[]);
    let alice =
        node.admin.user("alice", &["allow all topic own", "allow all group shared", "allow all group behind"]).unwrap();
    let at = |topic: &str, offset: u32| json!({"topic": topic, "partition": 0, "next_offset": offset});
    super::create(&node.admin, "own");
    for (group, own) in [("other", 0), ("behind", 1), ("shared", 2)] {
        node.admin
            .must("PUT", &format!("/v1/groups/{group}/offsets"), &json!({"offsets": [at("own", own), at("hidden", 0)]}))
            .unwrap();
    }
    shown(&node.admin, "/v1/stats/groups/shared", |group| group["stalled_seconds"].as_f64() > Some(0.0));

    let stats = |caller: &Caller| {
        let get = |target: &str| caller.must("GET", target, &NULL).unwrap();
        let is_stalled = |group: &Value| group["stalled_seconds"].as_f64() > Some(0.0);
        let topic = &get("/v1/stats/topics?contains=own")["items"][0];
        json!({
            "groups": topic["group_count"],
            "lag": topic["lag_records"],
            "sampled_lag": get("/v1/stats/groups/behind")["samples"].as_array().unwrap().last().unwrap()["lag_records"],
            "stalled": is_stalled(&get("/v1/stats/groups/shared")),
            "listed_stalled": is_stalled(&get("/v1/stats/groups?contains=shared")["items"][0]),
            "other_partitions": get("/v1/nodes")["items"][0]["leaders"] != 1 || get("/v1/nodes/1")["replicas"] != 1,
        })
    };
    let expected = |groups: u32, lag: u32, sees_all: bool| {
        json!({
            "groups": groups, "lag": lag, "sampled_lag": lag,
            "stalled": sees_all, "listed_stalled": sees_all, "other_partitions": sees_all,
        })
    };
    assert_eq!(stats(&node.admin), expected(3, 2, true));
    assert_eq!(stats(&alice), expected(2, 1, false));
}

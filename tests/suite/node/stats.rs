//! Sizes, throughput and lag on a real node, and the preview of a topic change.

use serde_json::{Value, json};

use crate::live::Site;

fn column(page: &Value, name: &str) -> Value {
    page["items"].as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

/// The node filters, sorts and pages the lists. The samples add up to what was written and committed.
#[test]
fn numbers_follow_the_traffic() {
    let site = Site::new(2);
    for name in ["A-one", "b-one", "c"] {
        site.call("PUT", &format!("/v1/topics/{name}"), &json!({"partitions": 1}));
    }
    let commit = |group: &str, next: u64| {
        let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "next_offset": next}]});
        site.call("PUT", &format!("/v1/groups/{group}/offsets"), &offsets);
    };
    let wait_for = |target: &str, holds: &dyn Fn(&Value) -> bool| {
        assert!(
            (0..600).any(|_| holds(&site.get(target)) || {
                std::thread::sleep(std::time::Duration::from_millis(100));
                false
            }),
            "{target}"
        );
    };
    // The first sample ends at a round time of the clock, so it is shorter than the later ones.
    wait_for("/v1/stats/topics/t", &|history| history["samples"][0].is_object());
    site.fill(0, 100);
    commit("fast", 10);
    commit("slow", 0);
    wait_for("/v1/stats/topics?sort=lag&limit=1", &|page| page["items"][0]["group_count"] == 2);
    commit("fast", 70);
    let total = |history: &Value, rate: &str| {
        history["samples"].as_array().unwrap().iter().map(|it| it[rate].as_f64().unwrap() * 5.0).sum::<f64>()
    };
    wait_for("/v1/stats/groups/fast", &|history| total(history, "read") > 0.0);
    assert!((30.0..90.0).contains(&total(&site.get("/v1/stats/groups/fast"), "read")));
    assert!((50.0..150.0).contains(&total(&site.get("/v1/stats/topics/t"), "records_in")));
    assert!(total(&site.get("/v1/stats/topics/c"), "records_in") < f64::EPSILON);

    let topics = |query: &str| column(&site.get(&format!("/v1/stats/topics?{query}")), "name");
    assert_eq!(topics(""), json!(["A-one", "b-one", "c", "t"]));
    assert_eq!(topics("contains=a-ONE"), json!(["A-one"]));
    assert_eq!(topics("reverse=true&skip=1&limit=2"), json!(["c", "b-one"]));
    assert_eq!(topics("internal=true&sort=partitions&limit=2"), json!(["__consumer_offsets", "t"]));
    for sort in ["records", "size", "rate", "lag"] {
        let page = site.get(&format!("/v1/stats/topics?sort={sort}&limit=1"));
        assert_eq!(
            json!([page["total"], column(&page, "records"), column(&page, "lag_records")]),
            json!([4, [100], [100]]),
            "{sort}"
        );
    }
    let groups = site.get("/v1/stats/groups?sort=lag&topic=t");
    assert_eq!(
        json!([column(&groups, "group_id"), column(&groups, "lag_records")]),
        json!([["slow", "fast"], [100, 30]])
    );
    assert!(groups["items"][0]["lag_seconds"].as_f64().unwrap() > 4.0);
    assert_eq!(site.get("/v1/stats/groups?topic=c")["total"], 0);
    let node = site.get("/v1/stats/cluster")["nodes"][0].clone();
    assert!(
        node["leader_count"] == 55 && node["disk_free_bytes"].as_u64() < node["disk_total_bytes"].as_u64(),
        "{node}"
    );
}

/// A dry run returns the configs as they would be, and changes nothing.
#[test]
fn a_dry_run_changes_nothing() {
    let site = Site::new(1);
    let before = site.call("PATCH", "/v1/topics/t", &json!({"config": {"retention.ms": "5000"}}));
    let change = json!({"partitions": 3, "config": {"retention.ms": null, "durability": "replicated"}});
    let planned = site.call("PATCH", "/v1/topics/t?dry_run=true", &change);
    assert_eq!(site.get("/v1/topics/t"), before);
    assert_eq!(planned["config"], site.call("PATCH", "/v1/topics/t", &change)["config"]);
    let before = site.get("/v1/cluster/config");
    let change = json!({"config": {"log.retention.hours": "2"}});
    let planned = site.call("PATCH", "/v1/cluster/config?dry_run=true", &change);
    assert_eq!(site.get("/v1/cluster/config"), before);
    assert_eq!(planned, site.call("PATCH", "/v1/cluster/config", &change));
}

//! Invalid changes of nodes, leaders and replicas.

use tidegate_tests::http::Request;

use super::{Row, row};

pub(super) fn rows() -> Vec<Row> {
    let moves = |partitions: &str| Request::json("/v1/reassignments", format!(r#"{{"partitions":[{partitions}]}}"#));
    let to = |replicas: &str| moves(&format!(r#"{{"topic":"t","partition":0,"replicas":[{replicas}]}}"#));
    let plan = |body: &str| Request::json("/v1/reassignments/plan", body);
    let elect = |body: &str| Request::json("/v1/leader-elections", body);
    let first = r#"{"topic":"t","partition":0,"replicas":[1]}"#;
    let throttled =
        Request::json("/v1/reassignments", format!(r#"{{"partitions":[{first}],"throttle_bytes_per_second":0}}"#));
    vec![
        row("a move of nothing", moves(""), 422, "validation-failed"),
        row("a move of no topic", moves(r#"{"topic":"none","partition":0,"replicas":[1]}"#), 422, "validation-failed"),
        row("a move of no partition", moves(r#"{"topic":"t","partition":2,"replicas":[1]}"#), 422, "validation-failed"),
        row("a move of a partition twice", moves(&format!("{first},{first}")), 422, "validation-failed"),
        row("a move to nowhere", to(""), 422, "validation-failed"),
        row("a move to no node", to("2"), 422, "validation-failed"),
        row("a move to a node twice", to("1,1"), 422, "validation-failed"),
        row("a move that may copy nothing", throttled, 422, "validation-failed"),
        row("a plan for an empty list", plan(r#"{"topics":[]}"#), 422, "validation-failed"),
        row("a plan for no topic", plan(r#"{"topics":["none"]}"#), 404, "topic-not-found"),
        row("a plan for no node", plan(r#"{"nodes":[1,2]}"#), 422, "validation-failed"),
        row("a plan without nodes", plan(r#"{"nodes":[]}"#), 422, "validation-failed"),
        row("a plan without replicas", plan(r#"{"min_replication_factor":0}"#), 422, "validation-failed"),
        row("a plan with too many replicas", plan(r#"{"min_replication_factor":2}"#), 422, "validation-failed"),
        row("the progress of no move", Request::get("/v1/reassignments/1"), 404, "reassignment-not-found"),
        row("the end of no move", Request::new("DELETE", "/v1/reassignments/first"), 404, "reassignment-not-found"),
        row("an election of no kind", elect(r#"{"kind":"random"}"#), 400, "malformed-body"),
        row("an election in an empty list", elect(r#"{"kind":"unclean","partitions":[]}"#), 422, "validation-failed"),
        row("the draining of no node", Request::new("POST", "/v1/nodes/2/drain"), 404, "node-not-found"),
        row(
            "a new node at a URL",
            Request::json("/v1/nodes", r#"{"peer_address":"http://a:1/"}"#),
            422,
            "validation-failed",
        ),
        row(
            "a new node without a peer listener",
            Request::json("/v1/nodes", r#"{"peer_address":"a:1"}"#),
            409,
            "cluster-change-refused",
        ),
        row("the removal of the only node", Request::new("DELETE", "/v1/nodes/1"), 409, "cluster-change-refused"),
    ]
}

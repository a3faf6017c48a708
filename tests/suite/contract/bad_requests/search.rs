//! Invalid search, export and statistics requests.

use tidegate_tests::http::Request;

use super::{Row, row};

pub(super) fn rows() -> Vec<Row> {
    let search = |body: &str| Request::json("/v1/topics/t/search", body);
    let dry_run = Request::new("PATCH", "/v1/topics/t?dry_run=true").body(r#"{"config":{"retention.ms":"soon"}}"#);
    vec![
        row("a search in no topic", Request::json("/v1/topics/none/search", "{}"), 404, "topic-not-found"),
        row("a search in no partition", search(r#"{"ranges":[{"partition":2}]}"#), 404, "partition-not-found"),
        row(
            "a search in a partition twice",
            search(r#"{"ranges":[{"partition":0},{"partition":0}]}"#),
            422,
            "validation-failed",
        ),
        row("a search in no order", search(r#"{"order":"random"}"#), 400, "malformed-body"),
        row("a search for no records", search(r#"{"max_records":0}"#), 422, "validation-failed"),
        row("a search in the partition of no key", search(r#"{"key_partition_only":true}"#), 422, "validation-failed"),
        row(
            "a search for a long text",
            search(&format!(r#"{{"contains":"{}"}}"#, "x".repeat(257))),
            422,
            "validation-failed",
        ),
        row("a search with a broken expression", search(r#"{"filter":"value >"}"#), 422, "validation-failed"),
        row(
            "an export of no partition",
            Request::get("/v1/topics/t/export.csv?partitions=2"),
            404,
            "partition-not-found",
        ),
        row("an export with a limit", Request::get("/v1/topics/t/export.ndjson?limit=1"), 400, "unknown-parameter"),
        row("topics in no order", Request::get("/v1/stats/topics?sort=age"), 400, "malformed-parameter"),
        row("too many groups", Request::get("/v1/stats/groups?limit=1001"), 422, "validation-failed"),
        row("the rates of no topic", Request::get("/v1/stats/topics/none"), 404, "topic-not-found"),
        row("the trend of no group", Request::get("/v1/stats/groups/none"), 404, "group-not-found"),
        row("a dry run with a wrong config", dry_run, 422, "validation-failed"),
    ]
}

//! Invalid requests of consumer groups. The group `busy` has a member.

use tidegate_tests::http::Request;

use super::{Row, row};

pub(super) fn rows() -> Vec<Row> {
    [joins(), calls(), offsets(), resets(), names()].into_iter().flatten().collect()
}

fn put(target: &str, body: &str) -> Request {
    Request::new("PUT", target).header("content-type", "application/json").body(body)
}

fn joins() -> Vec<Row> {
    let join = |body: &str| put("/v1/groups/busy/members/x", body);
    let with = |field: &str| join(&format!(r#"{{"topics":["t"],{field}}}"#));
    let pattern = |pattern: &str| join(&format!(r#"{{"topic_regex":"{pattern}"}}"#));
    let long = "x".repeat(1_001);
    vec![
        row("a join without a body", join(""), 400, "malformed-body"),
        row("a join without topics", join("{}"), 422, "validation-failed"),
        row("a join with no topics", join(r#"{"topics":[]}"#), 422, "validation-failed"),
        row("a join with one topic that is no list", join(r#"{"topics":"t"}"#), 400, "malformed-body"),
        row("a join with an impossible topic", join(r#"{"topics":["a/b"]}"#), 422, "validation-failed"),
        row(
            "a join with 1,001 topics",
            join(&format!(r#"{{"topics":["t"{}]}}"#, r#","t""#.repeat(1_000))),
            422,
            "validation-failed",
        ),
        row("a pattern that is none", pattern("("), 422, "validation-failed"),
        row("a pattern that closes the group around it", pattern("a)|(b"), 422, "validation-failed"),
        row("a pattern with look-ahead", pattern("(?=a)"), 422, "validation-failed"),
        row("a pattern that grows", pattern("(a{1000}){1000}"), 422, "validation-failed"),
        row("a long pattern", pattern(&long), 422, "validation-failed"),
        row("a session that is too short", with(r#""session_timeout_ms":999"#), 422, "validation-failed"),
        row("a session that is too long", with(r#""session_timeout_ms":1800001"#), 422, "validation-failed"),
        row("a session that does not fit", with(r#""session_timeout_ms":4294967296"#), 400, "malformed-body"),
        row("no time for processing", with(r#""max_poll_interval_ms":0"#), 422, "validation-failed"),
        row("a reset that does not exist for groups", with(r#""offset_reset":"none""#), 400, "malformed-body"),
        row("an assignor that does not exist", with(r#""assignor":"best""#), 400, "malformed-body"),
        row("another assignor than the group's", with(r#""assignor":"range""#), 409, "inconsistent-assignor"),
        row("a long rack", with(&format!(r#""rack":"{long}""#)), 422, "validation-failed"),
        row("a mistyped field of a join", with(r#""session_timeout":1"#), 400, "unknown-field"),
        row("a join with a cursor that is none", with(r#""cursor":"x""#), 400, "invalid-cursor"),
        row(
            "a join with a parameter",
            put("/v1/groups/busy/members/x?topics=t", r#"{"topics":["t"]}"#),
            400,
            "unknown-parameter",
        ),
    ]
}

fn calls() -> Vec<Row> {
    let poll = |body: &str| Request::json("/v1/groups/busy/members/m/poll", body);
    let beat = |body: &str| Request::json("/v1/groups/busy/members/m/heartbeat", body);
    vec![
        row("a poll without a cursor", poll("{}"), 422, "validation-failed"),
        row("a poll with an empty cursor", poll(r#"{"cursor":""}"#), 400, "invalid-cursor"),
        row("a poll with a cursor in bad base64", poll(r#"{"cursor":"?"}"#), 400, "invalid-cursor"),
        row(
            "a poll with a made-up cursor",
            poll(r#"{"cursor":"AQEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"}"#),
            400,
            "invalid-cursor",
        ),
        row("a poll that waits too long", poll(r#"{"cursor":"AQ","max_wait_ms":55001}"#), 422, "validation-failed"),
        row("a poll of nothing", poll(r#"{"cursor":"AQ","max_records":0}"#), 422, "validation-failed"),
        row("a poll of too much", poll(r#"{"cursor":"AQ","max_bytes":67108865}"#), 422, "validation-failed"),
        row("an acknowledgement in words", poll(r#"{"cursor":"AQ","ack":"yes"}"#), 400, "malformed-body"),
        row("a heartbeat with records", beat(r#"{"cursor":"AQ","max_records":1}"#), 400, "unknown-field"),
        row("a heartbeat with a cursor that is none", beat(r#"{"cursor":"AQ"}"#), 400, "invalid-cursor"),
        row(
            "a leave with a cursor that is none",
            Request::new("DELETE", "/v1/groups/busy/members/m?cursor=AQ"),
            400,
            "invalid-cursor",
        ),
        row("a poll by another method", Request::get("/v1/groups/busy/members/m/poll"), 405, "method-not-allowed"),
    ]
}

fn offsets() -> Vec<Row> {
    let commit = |group: &str, offset: &str| {
        put(&format!("/v1/groups/{group}/offsets"), &format!(r#"{{"offsets":[{offset}]}}"#))
    };
    let at = |partition: &str, next: &str| format!(r#"{{"topic":"t","partition":{partition},"next_offset":{next}}}"#);
    let good = at("0", "1");
    vec![
        row("offsets of a group with members", commit("busy", &good), 409, "group-not-empty"),
        row("no offsets", commit("new", ""), 422, "validation-failed"),
        row(
            "an offset of no topic",
            commit("new", r#"{"topic":"none","partition":0,"next_offset":0}"#),
            404,
            "topic-not-found",
        ),
        row("an offset of no partition", commit("new", &at("2", "0")), 404, "partition-not-found"),
        row(
            "a good offset and one beyond the end",
            commit("new", &format!("{good},{}", at("1", "2"))),
            422,
            "validation-failed",
        ),
        row(
            "two offsets of one partition",
            commit("new", &format!("{good},{}", at("0", "0"))),
            422,
            "validation-failed",
        ),
        row("a negative offset to commit", commit("new", &at("0", "-1")), 400, "malformed-body"),
        row("an offset over all offsets", commit("new", &at("0", "9007199254740992")), 422, "validation-failed"),
        row(
            "an offset that was changed",
            commit("new", r#"{"topic":"t","partition":0,"next_offset":1,"expected_next_offset":0}"#),
            409,
            "offset-changed",
        ),
        row(
            "a long text with an offset",
            commit(
                "new",
                &format!(r#"{{"topic":"t","partition":0,"next_offset":1,"metadata":"{}"}}"#, "x".repeat(4_097)),
            ),
            422,
            "validation-failed",
        ),
        row(
            "a negative epoch",
            commit("new", r#"{"topic":"t","partition":0,"next_offset":1,"leader_epoch":-1}"#),
            422,
            "validation-failed",
        ),
    ]
}

fn resets() -> Vec<Row> {
    let reset = |group: &str, body: &str| Request::json(&format!("/v1/groups/{group}/offsets/reset"), body);
    vec![
        row("a reset without a target", reset("busy", "{}"), 422, "validation-failed"),
        row("a reset with two targets", reset("busy", r#"{"at":"latest","shift_by":1}"#), 422, "validation-failed"),
        row("a reset to a negative offset", reset("busy", r#"{"offset":-1}"#), 400, "malformed-body"),
        row("a reset of no group", reset("none", r#"{"at":"latest"}"#), 404, "group-not-found"),
        row("a reset in no topic", reset("busy", r#"{"at":"latest","topics":["none"]}"#), 404, "topic-not-found"),
        row(
            "a reset of a group with members",
            reset("busy", r#"{"at":"latest","dry_run":false}"#),
            409,
            "group-not-empty",
        ),
        row("the lag of no group", Request::get("/v1/groups/none/lag"), 404, "group-not-found"),
        row("the offsets of no group", Request::get("/v1/groups/none/offsets"), 404, "group-not-found"),
    ]
}

fn names() -> Vec<Row> {
    let long = "x".repeat(256);
    vec![
        row("no such group", Request::get("/v1/groups/none"), 404, "group-not-found"),
        row("deletion of no group", Request::new("DELETE", "/v1/groups/none"), 404, "group-not-found"),
        row("deletion of a group with members", Request::new("DELETE", "/v1/groups/busy"), 409, "group-not-empty"),
        row("a group with a long name", Request::get(&format!("/v1/groups/{long}")), 422, "validation-failed"),
        row(
            "a group with a line feed",
            put("/v1/groups/a%0Ab/members/m", r#"{"topics":["t"]}"#),
            422,
            "validation-failed",
        ),
        row("a group beyond UTF-8", Request::get("/v1/groups/%ff"), 404, "route-not-found"),
        row(
            "a member with a long name",
            put(&format!("/v1/groups/g/members/{long}"), r#"{"topics":["t"]}"#),
            422,
            "validation-failed",
        ),
    ]
}

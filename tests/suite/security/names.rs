//! ACLs over HTTP, and hiding resource names from clients that may not see them.

use serde_json::{Value, json};
use tidegate_tests::guarded::acl;

use super::{NULL, node_with, read, status, write};

const ACLS: &str = "/v1/security/acls";

/// Templates, groups, hosts and denials take effect, and the check says why.
#[test]
fn acls_decide_and_explain() {
    let node = node_with(&["pay.in", "pay.out"], &[]);
    let admin = &node.admin;
    let alice = node.admin.user("alice", &[]).unwrap();
    let check = |operation: &str, name: &str| {
        let question = json!({"principal": "User:alice", "host": "127.0.0.1", "operation": operation, "resource_type": "topic", "name": name});
        admin.must("POST", "/v1/security/acls/check", &question).unwrap()
    };
    assert_eq!((read(&alice, "pay.in"), &check("read", "pay.in")["reason"]), (403, &json!("no_acl")));
    let grant = json!([{"template": "browser_tail", "principal": "Group:ops", "topic": {"prefix": "pay."}}]);
    let added =
        [0, 1].map(|_| admin.must("PATCH", ACLS, &json!({"grant": grant})).unwrap()["added"].as_array().unwrap().len());
    assert_eq!((added, read(&alice, "pay.in")), ([1, 0], 403));
    admin.must("PUT", "/v1/security/users/alice", &json!({"groups": ["ops"]})).unwrap();
    assert_eq!((read(&alice, "pay.in"), read(&alice, "pay.none"), write(&alice, "pay.in", "x")), (200, 404, 403));
    assert_eq!(check("read", "pay.in")["acls"][0]["principal"], "Group:ops");

    for (host, expected) in [("192.0.2.1", 200), ("::ffff:127.0.0.1", 403)] {
        let mut deny = acl("User:*", "deny read topic pay.out");
        deny["host"] = host.into();
        admin.must("PATCH", ACLS, &json!({"add": [deny]})).unwrap();
        assert_eq!((read(&alice, "pay.out"), read(admin, "pay.out")), (expected, 200), "{host}");
    }
    assert_eq!(
        (&check("read", "pay.out")["reason"], &check("read", "pay.out")["acls"][0]["host"]),
        (&json!("denied"), &json!("127.0.0.1"))
    );

    let mut listed = Vec::new();
    let mut token = String::new();
    while listed.is_empty() || !token.is_empty() {
        let page = admin.must("GET", &format!("{ACLS}?limit=1&name=pay.out{token}"), &NULL).unwrap();
        listed.push(page["items"][0]["host"].clone());
        token = page["next_page_token"].as_str().map(|token| format!("&page_token={token}")).unwrap_or_default();
    }
    assert_eq!(listed, ["*", "127.0.0.1", "192.0.2.1"]);
    for wrong in
        [acl("alice", "allow read topic t"), acl("User:a", "allow write group g"), acl("User:a", "deny read topic a/b")]
    {
        assert_eq!(
            admin.call("PATCH", ACLS, &json!({"add": [wrong], "revoke": grant})).unwrap().status,
            422,
            "{wrong}"
        );
    }
    assert_eq!(read(&alice, "pay.in"), 200, "a refused request changes nothing");
    admin.must("PATCH", ACLS, &json!({"revoke": grant})).unwrap();
    assert_eq!(read(&alice, "pay.in"), 403);
}

/// A caller with permissions on one topic and one group finds no other name in any list, although its group reads
/// another topic too.
#[test]
fn other_names_appear_nowhere() {
    let node = node_with(&["own", "hidden"], &[]);
    let alice = node.admin.user("alice", &["allow all topic own", "allow all group shared"]).unwrap();
    let join = json!({"topics": ["own", "hidden"], "offset_reset": "earliest"});
    node.admin.must("PUT", "/v1/groups/hidden-group/members/m", &join).unwrap();
    let cursor = node.admin.must("PUT", "/v1/groups/shared/members/m", &join).unwrap()["cursor"].clone();
    node.admin.must("POST", "/v1/groups/shared/members/m/poll", &json!({"cursor": cursor})).unwrap();
    let lists = "/topics /v1/topics /v1/stats/topics?internal=true /v1/groups /v1/stats/groups /v1/groups/shared /v1/groups/shared/lag \
                 /v1/groups/shared/offsets";
    for target in lists.split(' ') {
        let all = node.admin.must("GET", target, &NULL).unwrap().to_string();
        let own = alice.must("GET", target, &NULL).unwrap().to_string();
        assert!(all.contains("hidden") && !own.contains("hidden") && !own.contains("__"), "{target}: {own}");
        assert!(own.contains("own") || own.contains("shared"), "{target}: {own}");
    }
    assert_eq!(alice.must("GET", "/v1/stats/groups?topic=hidden", &NULL).unwrap()["total"], 0);
    assert_eq!(
        (
            status(&alice, "/topics?topic=hidden"),
            status(&alice, "/readyz?verbose"),
            status(&alice.with(""), "/readyz?verbose")
        ),
        (403, 403, 401)
    );
    // Even with the cursor of another member, it neither reads nor commits that member's topics.
    for verb in ["poll", "heartbeat", "leave"] {
        let response =
            alice.call("POST", &format!("/v1/groups/shared/members/m/{verb}"), &json!({"cursor": cursor})).unwrap();
        assert!(response.status == 403 && !response.text().contains("hidden"), "{verb}: {}", response.text());
    }
    let offsets = json!([{"topic": "hidden", "partition": 0, "next_offset": 0}]);
    for (method, target, body) in [
        ("PUT", "/v1/groups/shared/members/n", join),
        ("PUT", "/v1/groups/shared/offsets", json!({"offsets": offsets})),
        ("POST", "/v1/groups/shared/offsets/reset", json!({"topics": ["hidden"], "at": "earliest", "dry_run": true})),
        ("POST", "/v1/fetch", json!({"partitions": [{"topic": "own", "partition": 0, "next_offset": 0}, offsets[0]]})),
        ("POST", "/v1/topics", json!({"name": "hidden"})),
    ] {
        assert_eq!(alice.call(method, target, &body).unwrap().status, 403, "{target}");
    }
}

/// A pattern is accepted only if the caller may read all that it can match, whichever topics exist.
#[test]
fn patterns_need_the_permission_on_all_their_matches() {
    let node = node_with(&["pay.in"], &[]);
    let acls =
        ["allow read group *", "allow read topic pay.*", "deny read topic pay.hr.salary", "allow read topic one"];
    let alice = node.admin.user("alice", &acls).unwrap();
    let cases = [
        (r"pay\.i.*", 200),
        (r"pay\.(in|out)|one", 200),
        (r"pay\..*", 403),
        (r"pay\.hr\.salary", 403),
        ("pay.in", 403),
        ("one.*", 403),
        (r"pay\.in|other", 403),
        (r"(?i)pay\.in", 403),
        (r"(pay\.)?in", 403),
        (".*", 403),
    ];
    for (number, (pattern, expected)) in cases.into_iter().enumerate() {
        let join: Value = json!({"topic_regex": pattern});
        let response = alice.call("PUT", &format!("/v1/groups/g{number}/members/m"), &join).unwrap();
        assert_eq!(
            if response.status == 201 { 200 } else { response.status },
            expected,
            "{pattern}: {}",
            response.text()
        );
    }
}

/// A plan covers only the topics that the caller may describe, and does not tell whether others exist.
#[test]
fn plans_leave_out_hidden_topics() {
    let node = node_with(&["hidden"], &[]);
    let alice = node.admin.user("alice", &["allow describe cluster"]).unwrap();
    let plan = |goal: Value| alice.call("POST", "/v1/reassignments/plan", &goal).unwrap().status;
    assert_eq!(["hidden", "missing"].map(|topic| plan(json!({"topics": [topic]}))), [403, 403]);

    // One node is too few for two replicas as soon as the plan covers a partition.
    assert_eq!(plan(json!({"min_replication_factor": 2})), 200);
    node.admin.alter("add", "alice", &["allow describe topic hidden"]).unwrap();
    assert_eq!(plan(json!({"min_replication_factor": 2})), 422);
}

//! A change of the accounts reaches the audit topic, whatever happens after its response.

use serde_json::{Value, json};
use tidegate_tests::nodes::Nodes;

use super::{Caller, NULL, audited, node_with, outbox_events, until_audit_is_written};

fn put_user(admin: &Caller, name: &str) -> Value {
    let path = format!("/v1/security/users/{name}");
    admin.must("PUT", &path, &json!({})).unwrap();
    json!({"path": path})
}

/// Each change has exactly one event, although the node is killed right after the response. A recovered key has one
/// too.
#[test]
fn a_kill_loses_no_event_and_repeats_none() {
    let mut node = node_with(&[], &[]);
    for round in 0..4 {
        let event = put_user(&node.admin, &format!("u{round}"));
        // Some kills come after the write, while the outbox may still have the event.
        if round % 2 == 1 {
            audited(&node.admin, 0, &event);
        }
        node = node.restart(&[]).unwrap();
    }
    let node = node.restart(&["--set", "auth.admin.recover=true"]).unwrap();

    let events = audited(&node.admin, 0, &put_user(&node.admin, "last"));
    let names =
        events.iter().filter_map(|event| event.get("path").unwrap_or(&event["operation"]).as_str()?.rsplit('/').next());
    assert_eq!(Vec::from_iter(names), ["u0", "u1", "u2", "u3", "createAdmin", "last"]);
}

/// The events that [`without_audit_topic`] causes.
const EARLIER_EVENTS: usize = 4;

/// Three nodes. The audit topic has its only replicas on node 3, which is down. Returns the administrator on nodes 1
/// and 2.
fn without_audit_topic() -> (Nodes, [Caller; 2]) {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start_with_accounts().unwrap();
    let admins = [1, 2]
        .map(|node| (1..=3).find_map(|keeper| Caller::admin(nodes.at.client(node), &nodes.data(keeper)).ok()).unwrap());
    let admin = &admins[0];
    audited(admin, 0, &put_user(admin, "first"));

    // Otherwise the controller would give the topic three replicas again.
    for node in [1, 2] {
        admin.must("POST", &format!("/v1/nodes/{node}/drain"), &NULL).unwrap();
    }
    let moves = [0, 1, 2].map(|partition| json!({"topic": "__audit", "partition": partition, "replicas": [3]}));
    admin.must("POST", "/v1/reassignments", &json!({"partitions": moves})).unwrap();
    nodes
        .shows(1, "/v1/topics/__audit", |topic| {
            (0..3).all(|index| topic["partitions"][index]["replicas"] == json!([3]))
        })
        .unwrap();
    audited(admin, 0, &json!({"operation": "createReassignment"}));

    nodes.kill(3).unwrap();
    nodes.shows(1, "/v1/topics/__audit", |topic| topic["partitions"][0]["leader"] != 3).unwrap();
    (nodes, admins)
}

/// Accounts can be changed while the audit topic is offline. The events arrive later, although their node never comes
/// back.
#[test]
fn events_outlive_their_node() {
    let (mut nodes, [doomed, admin]) = without_audit_topic();
    let key = doomed.user("alice", &["allow read topic t"]).unwrap();
    let token = key.mint(&json!({})).unwrap();
    key.must("DELETE", &token.token_path().unwrap(), &NULL).unwrap();
    doomed.must("DELETE", "/v1/security/users/alice", &NULL).unwrap();
    nodes.kill(1).unwrap();

    nodes.start(3).unwrap();
    nodes.shows(2, "/v1/topics/__audit", |topic| topic["partitions"][0]["leader"] == 3).unwrap();
    let operations = |partition, last: &str| {
        let events = audited(&admin, partition, &json!({"operation": last, "node_id": 1, "outcome": "ok"}));
        Vec::from_iter(events.iter().map(|event| event["operation"].clone()))
    };
    assert_eq!(operations(0, "deleteUser")[EARLIER_EVENTS..], ["putUser", "alterAcls", "createKey", "deleteUser"]);
    assert_eq!(operations(2, "revokeToken"), ["createToken", "revokeToken"]);
    until_audit_is_written(&admin);
}

/// A full outbox refuses no change. The further events wait in the memory of their node.
#[test]
#[ignore = "make test-long"]
fn a_full_outbox_blocks_no_change() {
    const CHANGES: usize = 17;
    let (mut nodes, [admin, _]) = without_audit_topic();
    let acl = tidegate_tests::guarded::acl(
        &format!("User:{}", "u".repeat(200)),
        &format!("allow read topic {}", "t".repeat(240)),
    );
    let large = json!({"add": vec![acl; 1_000]});
    for _ in 0..CHANGES {
        admin.must("PATCH", "/v1/security/acls", &large).unwrap();
    }
    assert!((1..CHANGES).contains(&outbox_events(&admin)));

    nodes.start(3).unwrap();
    nodes
        .shows(1, "/v1/topics/__audit", |topic| topic["partitions"][0]["latest_offset"] == EARLIER_EVENTS + CHANGES)
        .unwrap();
}

/// A key is given in the place of its id, and of its file.
#[test]
fn a_misplaced_key_is_not_recorded() {
    let node = node_with(&[], &[]);
    let key = &node.admin.token;
    node.admin.with("wrong").call("DELETE", &format!("/v1/security/tokens/{key}"), &NULL).unwrap();
    let events = audited(&node.admin, 1, &json!({"operation": "revokeToken"}));

    let setting = format!("--set=auth.admin.token.file={key}");
    let (_, _, error) = tidegate_tests::process::run(&["config", "check", &setting]).unwrap();
    assert!(error.contains("auth.admin.token.file"), "{error}");
    assert_eq!([json!(events).to_string(), error].map(|text| text.contains(key)), [false; 2]);
}

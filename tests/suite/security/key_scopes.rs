//! Tokens that are restricted to record keys, signed tickets, and scopes from a JWT's claims.

use serde_json::{Value, json};
use tidegate_tests::guarded::{Caller, Guarded, acl};
use tidegate_tests::http::Request;
use tidegate_tests::issuer::Issuer;
use tidegate_tests::kafka::Client;
use tidegate_tests::wait;

use super::{NULL, status, until, until_audit_is_written};

const TOPIC: &str = "/v1/topics/t";
const TICKETS: &str = "/v1/security/tickets";

/// The indexed topic `t` has one record for each of the keys `ben/1` and `ann/1`.
fn chat(arguments: &[&str]) -> Guarded {
    let node = Guarded::start(arguments).unwrap();
    node.admin.must("PUT", TOPIC, &json!({"partitions": 1, "config": {"key.index": "lookup"}})).unwrap();
    for name in ["ben", "ann"] {
        assert_eq!(say(&node.admin, &format!("{name}/1"), &format!("secret of {name}")), 200);
    }
    node
}

fn say(caller: &Caller, key: &str, value: &str) -> u16 {
    call(caller, "POST", "~/records", &json!({"records": [{"key": key, "value": value}]}))
}

/// Returns a request's status. In the target, `~` stands for the topic's path.
fn call(caller: &Caller, method: &str, target: &str, body: &Value) -> u16 {
    caller.call(method, &target.replace('~', TOPIC), body).unwrap().status
}

fn scope(actions: &[&str]) -> Value {
    json!({"actions": actions, "topics": [{"name": "t"}], "keys": [{"prefix": "ann/"}]})
}

fn ann(creator: &Caller, actions: &[&str]) -> Caller {
    creator.mint(&json!({"scope": scope(actions)})).unwrap()
}

#[track_caller]
fn assert_only_own(text: &str) {
    assert!(text.contains("secret of ann") && !text.contains("secret of ben"), "{text}");
}

/// A token reads and lists its own keys. Another key is refused whether or not it exists.
#[test]
fn a_token_reads_only_its_keys() {
    let node = chat(&[]);
    let ann = ann(&node.admin, &["read"]);
    for target in ["keys/KEY", "keys/KEY/records?at=earliest", "stream?key=KEY&at=earliest&follow=false"] {
        let get = |key: &str| ann.call("GET", &format!("{TOPIC}/{}", target.replace("KEY", key)), &NULL).unwrap();
        assert_only_own(&get("ann%2F1").text());
        assert_eq!(["ben%2F1", "ben%2F2", "ann"].map(|key| get(key).status), [403; 3], "{target}");
    }
    let listed = ann.must("GET", &format!("{TOPIC}/keys"), &NULL).unwrap().to_string();
    assert!(listed.contains("ann/1") && !listed.contains("ben/1"), "{listed}");
    assert_eq!(say(&ann, "ann/1", "no write"), 403);
}

/// Even a super user's token with every allowed action is refused wherever a request names no key.
#[test]
fn requests_without_a_key_are_refused() {
    let node = chat(&[]);
    let ann = ann(&node.admin, &["read", "write", "delete"]);
    node.admin.must("PUT", "/v1/queues/q", &json!({"topics": ["t"]})).unwrap();
    for (method, target, body) in [
        ("GET", "~/partitions/0/records", NULL),
        ("GET", "~/partitions/0/records/0", NULL),
        ("GET", "~/partitions/0/batches", NULL),
        ("GET", "~/stream?at=earliest&follow=false", NULL),
        ("GET", "~/stream?key_prefix=ann&at=state&follow=false", NULL),
        ("GET", "~/export.csv", NULL),
        ("GET", "~/export.ndjson", NULL),
        ("GET", "~/partitions/0/offsets?timestamp=0", NULL),
        ("POST", "~/search", json!({"order": "newest"})),
        ("POST", "/v1/fetch", json!({"partitions": [{"topic": "t", "partition": 0}]})),
        ("PUT", "/v1/groups/g/members/m", json!({"topics": ["t"]})),
        ("POST", "/v1/queues/q/receive", json!({})),
        ("POST", "~/partitions/0/trim", json!({"before_offset": 1})),
        ("DELETE", "~", NULL),
    ] {
        assert_eq!(call(&ann, method, target, &body), 403, "{method} {target}");
    }
    assert_eq!(status(&ann, TOPIC), 200);
    assert!(Client::connect(node.process.kafka_address()).unwrap().login("admin", &ann.token).is_err());
}

/// Every way of writing checks every record's key, and a refused request writes nothing.
#[test]
fn a_token_writes_only_its_keys() {
    let node = chat(&[]);
    let ann = ann(&node.admin, &["write"]);
    let own = json!({"key": "ann/2", "value": 1});
    let mut socket = ann.socket().unwrap();
    for (record, expected) in [
        (own.clone(), 200),
        (json!({"key": "ben/1", "value": 1}), 403),
        (json!({"value": 1}), 403),
        (json!({"key": "ann/1", "tombstone": true}), 403),
    ] {
        let part = json!({"topic": "t", "records": [own, record]});
        assert_eq!(call(&ann, "POST", "~/records", &json!({"records": part["records"]})), expected, "{record}");
        assert_eq!(call(&ann, "POST", "/v1/transactions/execute", &json!({"produce": [part]})), expected, "{record}");
        socket.send(&json!({"op": "produce", "id": 1, "topic": "t", "records": part["records"]})).unwrap();
        let is_refused = until(&mut socket, &["produced", "error"])["problem"]["code"] == "forbidden";
        assert_eq!(is_refused, expected == 403, "{record}");
    }
    let batch = node.admin.call("GET", &format!("{TOPIC}/partitions/0/batches"), &NULL).unwrap().body;
    let request = Request::new("POST", &format!("{TOPIC}/partitions/0/batches"));
    let request = request.header("content-type", "application/vnd.tidegate.batches").body(batch);
    assert_eq!(ann.send(request).unwrap().status, 403);

    let stored = node.admin.must("GET", &format!("{TOPIC}/partitions/0/records?offset=2"), &NULL).unwrap();
    assert_eq!(stored["records"].as_array().unwrap().len(), 6, "{stored}");
}

/// Deleting a key needs the action `delete` in the scope, but only `write` in the ACLs.
#[test]
fn deleting_a_key_needs_the_action() {
    let node = chat(&[]);
    let backend = node.admin.user("backend", &["allow write topic t"]).unwrap();
    let deleter = ann(&backend, &["write", "delete"]);
    assert_eq!(call(&ann(&backend, &["write"]), "DELETE", "~/keys/ann%2F1", &NULL), 403);
    assert_eq!(call(&deleter, "DELETE", "~/keys/ben%2F1", &NULL), 403);
    assert_eq!(call(&deleter, "DELETE", "~/keys/ann%2F1", &NULL), 200);
    assert_eq!(call(&backend, "DELETE", "~/keys/ben%2F1", &NULL), 200);
    // The scope does not add to the ACLs.
    assert_eq!(call(&ann(&backend, &["read"]), "GET", "~/keys/ann%2F1", &NULL), 403);
}

/// A mismatch reveals a key's end, so a condition needs `read`, and no filter may hide the key.
#[test]
fn a_condition_needs_permission_to_read() {
    let node = chat(&[]);
    let filtered = json!({"actions": ["read", "write"], "topics": [{"name": "t"}], "filter": "key == 'ben/1'"});
    let conditional = json!({"records": [{"key": "ann/1", "value": 1, "expected_key_end": 0}]});
    for (caller, expected) in [
        (ann(&node.admin, &["read", "write", "delete"]), 409),
        (ann(&node.admin, &["write", "delete"]), 403),
        (node.admin.user("writer", &["allow write topic t"]).unwrap(), 403),
        (node.admin.mint(&json!({"scope": filtered})).unwrap(), 403),
    ] {
        assert_eq!(say(&caller, "ann/1", "no condition"), 200);
        assert_eq!(call(&caller, "POST", "~/records", &conditional), expected);
        assert_eq!(call(&caller, "DELETE", "~/keys/ann%2F1?expected_key_end=0", &NULL), expected);
    }
}

/// A stream through the index would reveal how many of the key's records the filter hides.
#[test]
fn a_token_with_keys_and_a_filter_cannot_stream() {
    let node = chat(&[]);
    let mut scope = scope(&["read"]);
    scope["filter"] = json!("key == 'ann/2'");
    let filtered = node.admin.mint(&json!({"scope": scope})).unwrap();
    assert_eq!(call(&filtered, "GET", "~/stream?key=ann%2F1&at=earliest&follow=false", &NULL), 403);
}

/// Neither a minted token nor a new token on a socket can change the keys, and a subscription gets only its key.
#[test]
fn the_keys_cannot_be_widened() {
    let node = chat(&[]);
    let ann = node.admin.mint(&json!({"scope": scope(&["read"]), "can_mint": true})).unwrap();
    let mint = |caller: &Caller, field: &str, value: Value| {
        let mut scope = scope(&["read"]);
        scope[field] = value;
        scope.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        call(caller, "POST", "/v1/security/tokens", &json!({"scope": scope}))
    };
    let keys = [json!([{"name": "ann/1"}]), json!([{"prefix": "an"}]), NULL, json!([])];
    assert_eq!(keys.map(|keys| mint(&ann, "keys", keys)), [201, 403, 403, 422]);
    assert_eq!(mint(&node.admin, "groups", json!([{"name": "g"}])), 422);
    assert_eq!(mint(&node.admin, "actions", json!(["all"])), 422);
    assert_eq!(call(&ann.mint(&json!({})).unwrap(), "GET", "~/keys/ben%2F1", &NULL), 403);

    let mut socket = ann.socket().unwrap();
    let from = json!({"at": "earliest"});
    let subscribe = |sub: u32, key| json!({"op": "subscribe", "sub": sub, "topic": "t", "key": key, "from": from});
    socket.send(&subscribe(1, "ben/1")).unwrap();
    assert_eq!(until(&mut socket, &["error"])["problem"]["code"], "forbidden");
    socket.send(&subscribe(2, "ann/1")).unwrap();
    assert_only_own(&until(&mut socket, &["records"]).to_string());

    let mut wide = node.admin.socket().unwrap();
    wide.send(&json!({"op": "auth", "id": 1, "token": ann.token})).unwrap();
    assert_eq!(until(&mut wide, &["ok", "error"])["problem"]["code"], "forbidden");
}

/// A stored ticket is bound to its path, which names another key with `key_encoding`: here `ann/1`.
#[test]
fn a_stored_ticket_is_refused_with_a_key_encoding() {
    let node = chat(&[]);
    let path = format!("{TOPIC}/keys/YW5uLzE");
    let read = |query: &str| {
        let created = node.admin.must("POST", TICKETS, &json!({"path": path})).unwrap();
        status(&node.admin.with(""), &format!("{path}?{query}ticket={}", created["ticket"].as_str().unwrap()))
    };
    assert_eq!(["", "key_encoding=base64url&"].map(read), [404, 401]);
}

fn sign(caller: &Caller, rest: &str, lifetime_ms: u64) -> String {
    let body = json!({"path": format!("{TOPIC}/{rest}"), "signed": true, "expires_in_ms": lifetime_ms});
    caller.must("POST", TICKETS, &body).unwrap()["ticket"].as_str().unwrap().to_owned()
}

/// A signed ticket changes no metadata, reads only its key, and ends at its expiry or with its token.
#[test]
fn a_signed_ticket_reads_one_key() {
    let node = chat(&[]);
    let backend = node.admin.mint(&json!({})).unwrap();
    until_audit_is_written(&node.admin);
    let version = || node.admin.must("GET", "/v1/cluster", &NULL).unwrap()["metadata_version"].clone();
    let before = version();
    let value = sign(&backend, "keys/ann%2F1", 600_000);
    let stream = sign(&backend, "stream?key=ann/1", 600_000);
    assert_eq!(version(), before);

    let page = node.admin.with("");
    for target in
        [format!("keys/ann%2F1?ticket={value}"), format!("stream?key=ann%2F1&tail=9&follow=false&ticket={stream}")]
    {
        assert_only_own(&page.call("GET", &format!("{TOPIC}/{target}"), &NULL).unwrap().text());
    }
    for (method, target) in [
        ("DELETE", format!("~/keys/ann%2F1?ticket={value}")),
        ("GET", format!("~/keys/ben%2F1?ticket={value}")),
        ("GET", format!("~/keys/ann%2F1?key_encoding=base64url&ticket={value}")),
        ("GET", format!("~/stream?key=ben/1&follow=false&ticket={stream}")),
        ("GET", format!("~/stream?follow=false&ticket={stream}")),
    ] {
        assert_eq!(call(&page, method, &target, &NULL), 401, "{method} {target}");
    }
    assert_eq!(status(&page.with(&value), TOPIC), 401);
    for rest in ["stream", "keys", "export.csv?key=a"] {
        assert_eq!(call(&backend, "POST", TICKETS, &json!({"path": format!("{TOPIC}/{rest}"), "signed": true})), 422);
    }

    let read = |key: &str, ticket: &str| status(&page, &format!("{TOPIC}/keys/{key}?ticket={ticket}"));
    assert_eq!(read("ben%2F1", &sign(&ann(&backend, &["read"]), "keys/ben%2F1", 600_000)), 403);
    let short = sign(&backend, "keys/ann%2F1", 1);
    wait::until("the ticket has expired", || read("ann%2F1", &short) == 401);
    assert_eq!(read("ann%2F1", &value), 200);
    node.admin.must("DELETE", &backend.token_path().unwrap(), &NULL).unwrap();
    assert_eq!(read("ann%2F1", &value), 401);
}

/// Each user of an identity provider has only the keys that the issuer's template gives it.
#[test]
fn a_jwt_has_the_keys_of_its_claims() {
    let issuer = Issuer::start().unwrap();
    let arguments = issuer.arguments();
    let node = chat(&[&arguments[0], &arguments[1], "--set=auth.jwt.test.scope.keys={sub}/*"]);
    node.admin.must("PATCH", "/v1/security/acls", &json!({"add": [acl("User:*", "allow all topic t")]})).unwrap();

    let ann = node.admin.with(&issuer.token("ann"));
    for caller in [&ann, &ann.mint(&json!({})).unwrap()] {
        assert_only_own(&caller.call("GET", &format!("{TOPIC}/keys/ann%2F1"), &NULL).unwrap().text());
        assert_eq!([say(caller, "ann/2", "a"), say(caller, "ben/2", "a")], [200, 403]);
        for (method, target) in [("GET", "~/keys/ben%2F1"), ("GET", "~/export.csv"), ("DELETE", "~/keys/ann%2F1")] {
            assert_eq!(call(caller, method, target, &NULL), 403, "{method} {target}");
        }
    }
    assert_eq!(status(&node.admin.with(&issuer.token("ann/x")), TOPIC), 401);
    assert_eq!(call(&ann, "POST", TICKETS, &json!({"path": format!("{TOPIC}/keys/a"), "signed": true})), 422);
}

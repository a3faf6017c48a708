//! Topics with `key.index=history`, in which a key is deleted or expires as a whole.

use std::time::{Duration, Instant};

use super::*;
use crate::disk::erasure::contains;

#[test]
fn a_tombstone_hides_the_earlier_records() {
    let node = Node::start(1, &history(&json!({})));
    let caller = &node.caller;
    put(caller, "a", 1);
    put(caller, "b", 1);
    put(caller, "a", 2);
    end_of(&call(caller, "DELETE", "/keys/a"));

    assert_problem(&get(caller, "/keys/a"), 404, "key-not-found");
    assert_eq!(values(caller, "a"), json!([null]));
    assert_eq!(keys_of(&get(caller, "/keys")), ["b"]);
    assert_eq!(values_of(&get(caller, "/partitions/0/records")), json!([1, 1, 2, null]));

    end_of(&produce(caller, &json!([{"key": "a", "value": 3, "expected_key_end": 0}])));
    assert_eq!(values_of(&get(caller, "/keys/a/records?tail=9")), json!([null, 3]));
}

/// A key expires with a tombstone, and not before its idle time. A key that is still written keeps its first record.
#[test]
fn an_idle_key_expires() {
    let node = Node::start(1, &history(&json!({"key.idle.ms": "3000"})));
    let caller = &node.caller;
    put(caller, "busy", 1);
    let begun = Instant::now();
    put(caller, "idle", 1);
    wait::until("the key expires", || {
        put(caller, "busy", 2);
        get(caller, "/keys/idle").status == 404
    });
    // The node counts in whole milliseconds.
    assert!(begun.elapsed() >= Duration::from_millis(2_999));
    assert_eq!(values(caller, "idle"), json!([null]));
    assert_eq!(values(caller, "busy")[0], 1);
}

/// The values leave the disk, and later the key does too. Another key keeps all its records, and its reader's cursor
/// stays valid although a tombstone after the cursor was removed.
#[test]
fn a_deleted_key_is_erased() {
    let node = Node::start(1, &history(&json!({"max.compaction.lag.ms": "500", "delete.retention.ms": "500"})));
    let caller = &node.caller;
    put(caller, "kept", 1);
    let subscribe = json!({"op": "subscribe", "sub": 1, "topic": "t", "key": "kept", "from": {"at": "latest"}});
    let cursor = ask(&mut open_socket(caller), &subscribe, "ok")["cursor"].as_str().unwrap().to_owned();
    end_of(&produce(caller, &json!([{"key": "personal-key", "text": "personal-value"}, {"key": "kept", "value": 2}])));
    assert!(contains(node.data.path(), "personal-value"));

    end_of(&call(caller, "DELETE", "/keys/personal-key"));
    for text in ["personal-value", "personal-key"] {
        node.process.until(&format!("no file contains {text}"), || !contains(node.data.path(), text));
    }
    assert_eq!(values(caller, "personal-key"), json!([]));
    assert_eq!(values(caller, "kept"), json!([1, 2]));
    assert_eq!(values_of(&get(caller, &format!("/keys/kept/records?cursor={cursor}"))), json!([2]));
}

/// Nothing but a tombstone can remove a key's first record.
#[test]
fn configs_that_would_lose_records_are_refused() {
    let node = Node::start(1, &history(&json!({})));
    let caller = &node.caller;
    let refuse = |method: &str, target: &str, body: Value| {
        let response = caller.call(method, target, &body).unwrap();
        assert!(matches!(response.status, 409 | 422), "{body}: {}", response.text());
    };
    for config in [
        json!({"cleanup.policy": "compact"}),
        json!({"cleanup.policy": "delete"}),
        json!({"retention.ms": "1000"}),
        json!({"retention.bytes": "1000000"}),
        json!({"key.idle.ms": "999"}),
    ] {
        refuse("PUT", "/v1/topics/new", json!({"config": history(&config)}));
        refuse("PATCH", TOPIC, json!({"config": config}));
    }
    refuse("PUT", "/v1/topics/new", json!({"config": {"key.index": "history"}}));
    refuse("PUT", "/v1/topics/new", json!({"config": {"key.index": "lookup", "key.idle.ms": "1000"}}));
    refuse("PATCH", TOPIC, json!({"config": {"key.index": "lookup", "key.idle.ms": null}}));
    refuse("PATCH", TOPIC, json!({"config": {"key.index": null, "key.idle.ms": null}}));
    assert_eq!(get(caller, "").json()["config"]["retention.ms"]["value"], "-1");

    caller.must("PUT", "/v1/topics/plain", &json!({"partitions": 1})).unwrap();
    refuse("PATCH", "/v1/topics/plain", json!({"config": history(&json!({}))}));

    put(caller, "a", 1);
    refuse("POST", &format!("{TOPIC}/partitions/0/trim"), json!({"before_offset": 1}));
    assert_eq!(values(caller, "a"), json!([1]));
}

//! Streams with accounts, key scopes, tickets and quotas.

use serde_json::json;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::live::Stream;

use super::*;

fn token(creator: &Caller, actions: &[&str]) -> Caller {
    let scope = json!({"actions": actions, "topics": [{"name": "streams"}], "keys": [{"prefix": "ann/"}]});
    creator.mint(&json!({"scope": scope})).unwrap()
}

#[test]
fn the_first_stream_needs_the_permission_to_create_its_topic() {
    let node = Guarded::start(&[]).unwrap();
    let writer = node.admin.user("writer", &["allow write topic streams"]).unwrap();
    assert_eq!(send(&writer, "PUT", "s", &[], "").status, 403);

    must(&node.admin, "PUT", "first", &[], "");
    crate::security::audited(&node.admin, 0, &json!({"operation": "createStream"}));
    must(&writer, "PUT", "s", &[], "a");
    assert_eq!(read(&writer, "s"), "403 forbidden");
}

/// Another user's stream is refused whether or not it exists, under both of its paths.
#[test]
fn a_token_uses_only_its_streams() {
    let node = Guarded::start(&[]).unwrap();
    must(&node.admin, "PUT", "ben/1", &[], "secret");
    let ann = token(&node.admin, &["read", "write"]);
    must(&ann, "PUT", "ann/1", &[], "own");
    assert_eq!(read(&ann, "ann/1"), "own");

    for name in ["ben/1", "ben/2", "ann"] {
        let statuses = ["GET", "HEAD", "PUT", "POST", "DELETE"].map(|method| send(&ann, method, name, &[], "").status);
        assert_eq!(statuses, [403; 5], "{name}");
        assert_eq!(ann.call("GET", &format!("/v1/topics/streams/streams/{name}"), &NULL).unwrap().status, 403);
    }
    assert_eq!(send(&token(&node.admin, &["read"]), "POST", "ann/1", &[], "a").status, 403);
    assert_eq!(send(&ann, "DELETE", "ann/1", &[], "").status, 403);

    let filter = json!({"actions": ["read"], "topics": [{"name": "streams"}], "filter": "true"});
    assert_eq!(read(&node.admin.mint(&json!({"scope": filter})).unwrap(), "ann/1"), "403 forbidden");
    must(&token(&node.admin, &["write", "delete"]), "DELETE", "ann/1", &[], "");
}

/// A ticket opens only the reads of its stream. Nothing is sent after its token has been revoked.
#[test]
fn a_signed_ticket_reads_one_stream() {
    let node = Guarded::start(&[]).unwrap();
    for name in ["ann/1", "ann/1/more"] {
        must(&node.admin, "PUT", name, &[], "before");
    }
    let backend = node.admin.mint(&json!({})).unwrap();
    let signed =
        backend.must("POST", "/v1/security/tickets", &json!({"path": "/v1/stream/ann/1", "signed": true})).unwrap();
    let query = format!("?ticket={}&offset=-1", signed["ticket"].as_str().unwrap());

    let page = node.admin.with("");
    assert_eq!(read(&page, &format!("ann/1{query}")), "before");
    assert_eq!(read(&page, &format!("ann/1/more{query}")), "401 unauthenticated");
    assert_eq!(send(&page, "POST", &format!("ann/1{query}"), &[], "a").status, 401);

    let mut events = Stream::open(page.address, &format!("/v1/stream/ann/1{query}&live=sse"), "").unwrap();
    node.admin.must("DELETE", &backend.token_path().unwrap(), &NULL).unwrap();
    must(&node.admin, "POST", "ann/1", &[CLOSE], "after");
    let text = std::io::read_to_string(&mut events.lines).unwrap();
    assert!(text.contains("before") && !text.contains("after"), "{text}");
}

#[test]
fn appends_count_against_a_quota() {
    let node = Guarded::start(&[]).unwrap();
    must(&node.admin, "PUT", "s", &[], "");
    let limited = node.admin.mint(&json!({"rate": {"requests_per_second": 1}})).unwrap();
    let accepted = (0..1_000).take_while(|_| send(&limited, "POST", "s", &[], "a").status != 429).count();
    assert!(accepted < 1_000);
    assert_eq!(read(&node.admin, "s").len(), accepted);
}

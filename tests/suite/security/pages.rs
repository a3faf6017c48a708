//! What an `EventSource` needs to reconnect: a ticket that stays valid, and no error status for a transient failure.

use serde_json::{Value, json};
use tidegate_tests::http::{self, Answer, Request};
use tidegate_tests::live::Stream;
use tidegate_tests::nodes::Nodes;

use super::{Caller, NULL, audited, node_with, status};

const PATH: &str = "/v1/topics/t/stream";

fn page_token(admin: &Caller) -> Caller {
    admin.mint(&json!({"scope": {"actions": ["read", "write"], "topics": [{"prefix": ""}]}})).unwrap()
}

fn ask(caller: &Caller, path: &str) -> Answer {
    caller.call("POST", "/v1/security/tickets", &json!({"path": path, "reusable": true})).unwrap()
}

fn ticket(caller: &Caller, path: &str) -> String {
    ask(caller, path).json()["ticket"].as_str().unwrap().to_owned()
}

fn events(target: &str) -> Request {
    Request::get(target).header("accept", "text/event-stream")
}

fn last_frame(stream: &mut Stream) -> Value {
    std::iter::from_fn(|| stream.frame().ok()).last().unwrap()
}

/// A reusable ticket opens its path again and again, also after a restart. It opens nothing else, and ends with its
/// token.
#[test]
fn a_reusable_ticket_lasts_as_long_as_its_token() {
    let node = node_with(&["t", "u"], &[]);
    let page = page_token(&node.admin);
    let own = ticket(&page, PATH);
    assert_eq!(
        ask(&page, PATH).json()["expires_at"],
        page.must("GET", "/v1/security/whoami", &NULL).unwrap()["expires_at"]
    );
    assert_eq!([ask(&node.admin, PATH).status, ask(&page, "/v1/ws").status], [422, 422]);

    let node = node.restart(&[]).unwrap();
    let page = node.admin.with(&page.token);
    let nobody = page.with("");
    let target = format!("{PATH}?follow=false&ticket={own}");
    for _ in 0..20 {
        assert_eq!(status(&nobody, &target), 200);
        assert_eq!(ticket(&page, PATH), own, "a page that is loaded again uses up no tickets");
    }

    assert_eq!(status(&nobody, &target.replace("/t/", "/u/")), 401);
    assert_eq!(status(&page.with(&own), "/v1/topics/t"), 401, "it is no bearer token");
    let records = "/v1/topics/t/partitions/0/records";
    let post = Request::json(&format!("{records}?ticket={}", ticket(&page, records)), r#"{"records":[{"value":1}]}"#);
    assert_eq!(nobody.send(post).unwrap().status, 401);

    let mut stream = Stream::open(page.address, &format!("{PATH}?ticket={own}"), "").unwrap();
    node.admin.must("DELETE", &page.token_path().unwrap(), &NULL).unwrap();
    assert_eq!(last_frame(&mut stream)["problem"]["reason"], "revoked");
    assert_eq!(nobody.send(events(&target)).unwrap().status, 401, "a lasting refusal keeps its status");
}

/// A reusable ticket is audited and listed, and can be revoked alone. The next one has another secret.
#[tokio::test]
async fn a_leaked_ticket_can_be_revoked() {
    let node = node_with(&["t"], &[]);
    let page = page_token(&node.admin);
    let mut headers = tidegate_client::RequestHeaders::default();
    headers.set_token(&page.token).unwrap();
    let client = tidegate_client::Client::builder(&node.process.url()).headers(headers).build().unwrap();
    client.create_ticket(PATH).await.unwrap();
    let leaked = client.create_reusable_ticket(PATH).await.unwrap().ticket;
    let mut stream = Stream::open(page.address, &format!("{PATH}?ticket={}", leaked.expose()), "").unwrap();

    let listed = client.list_tokens(None).await.unwrap().into_iter().find(|token| token.kind == "ticket").unwrap();
    assert_eq!(listed.name.as_deref(), Some(PATH));
    assert_eq!(audited(&node.admin, 2, &json!({"operation": "createTicket", "created_token_id": listed.id})).len(), 2);

    client.revoke_token(&listed.id).await.unwrap();
    assert_eq!(last_frame(&mut stream)["problem"]["reason"], "revoked");
    assert_ne!(ticket(&page, PATH), leaked.expose());
}

/// Checks that an `EventSource` is told to come back, and that other clients get the error.
fn is_put_off(caller: &Caller, target: &str, code: &str) {
    let response = caller.send(events(target).header("origin", "https://app.example")).unwrap();
    let text = response.text();
    let wait_ms =
        text.strip_prefix("retry: ").and_then(|rest| rest.strip_suffix(&format!("\n: {code}\n\n"))?.parse().ok());
    assert!(matches!(wait_ms, Some(1_000..2_000_u32)), "{text}");
    assert_eq!((response.status, response.header("content-type")), (200, Some("text/event-stream")));
    assert_eq!(response.header("access-control-allow-origin"), Some("https://app.example"));
    assert_eq!(caller.call("GET", target, &NULL).unwrap().code(), code);
}

/// A quota closes no `EventSource`. A reusable ticket counts in the rates of its token.
#[test]
fn a_quota_closes_no_event_source() {
    let node = node_with(&["t"], &["--set", "cors.origins=*"]);
    let limited = || node.admin.mint(&json!({"rate": {"in_flight": 1}})).unwrap();
    let hold =
        |page: &Caller| Stream::open(page.address, PATH, &format!("authorization: Bearer {}\r\n", page.token)).unwrap();

    let page = limited();
    let _open = hold(&page);
    is_put_off(&page, PATH, "quota-exceeded");

    let page = limited();
    let target = format!("{PATH}?ticket={}", ticket(&page, PATH));
    let _open = hold(&page);
    is_put_off(&page.with(""), &target, "quota-exceeded");
}

/// A starting node cannot check credentials. It closes no `EventSource`.
#[test]
fn a_starting_node_closes_no_event_source() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("auth.required", "true").set_all("cors.origins", "*").start(1).unwrap();
    nodes.until("the node listens", || nodes.at.probe(1, "/livez")).unwrap();

    let page = Caller { address: nodes.at.client(1), token: format!("tg_{}", "0".repeat(56)) };
    is_put_off(&page, PATH, "starting");
    is_put_off(&page.with(""), &format!("{PATH}?ticket={}", page.token), "starting");
}

/// Beyond the limit on connections, an `EventSource` gets no status at all.
#[test]
fn a_full_node_closes_no_event_source() {
    let node = node_with(&["t"], &["--set", "limit.connections=4"]);
    let address = node.admin.address;
    // An earlier connection may still have its place, so some attempts can fail.
    let authorization = format!("authorization: Bearer {}\r\n", node.admin.token);
    let _open = Vec::from_iter((0..10_000).filter_map(|_| Stream::open(address, PATH, &authorization).ok()).take(4));

    assert_eq!(http::get(address, PATH).unwrap().code(), "overloaded");
    assert!(events(PATH).send(address).is_err());
}

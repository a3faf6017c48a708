//! Scoped tokens and tickets.

use serde_json::{Value, json};
use tidegate_tests::http::Request;
use tidegate_tests::issuer::{ALLOWED, Issuer, seconds_from_now};

use super::{Caller, NULL, node_with, read, status, write};

const TOKENS: &str = "/v1/security/tokens";

/// A token can do what both its scope and the ACLs allow, and mints only subsets of itself.
#[test]
fn tokens_only_lose_permissions() {
    let node = node_with(&["chat.a", "chat.b", "other"], &[]);
    let key = node.admin.user("app", &["allow all topic *", "deny read topic chat.b", "allow all cluster"]).unwrap();
    let scope = json!({"actions": ["read", "write"], "topics": [{"prefix": "chat."}]});
    let minted = key.must("POST", TOKENS, &json!({"scope": scope, "can_mint": true})).unwrap();
    assert_eq!(minted["expires_at"].as_i64().unwrap() - minted["created_at"].as_i64().unwrap(), 600_000);
    let backend = key.with(minted["token"].as_str().unwrap());
    assert_eq!(["chat.a", "chat.b", "other"].map(|topic| read(&backend, topic)), [200, 403, 403]);
    for wider in [
        json!({"actions": ["delete"], "topics": [{"name": "chat.a"}]}),
        json!({"actions": ["all"], "topics": [{"name": "chat.a"}]}),
        json!({"actions": ["read"], "topics": [{"prefix": "chat"}]}),
        json!({"actions": ["read"], "topics": [{"name": "chat.a"}, {"name": "other"}]}),
        json!({"actions": ["read"], "groups": [{"name": "g"}]}),
        json!({"actions": ["describe"], "cluster": true}),
    ] {
        assert_eq!(backend.call("POST", TOKENS, &json!({"scope": wider})).unwrap().code(), "forbidden", "{wider}");
    }
    let heir = backend.must("POST", TOKENS, &json!({"expires_in_ms": 86_400_000})).unwrap();
    assert_eq!(
        (&heir["scope"], &heir["expires_at"], &heir["can_mint"]),
        (&scope, &minted["expires_at"], &json!(false))
    );

    let browser = backend.mint(&json!({"scope": {"actions": ["read"], "topics": [{"name": "chat.a"}]}})).unwrap();
    assert_eq!((read(&browser, "chat.a"), write(&browser, "chat.a", "x")), (200, 403));
    assert_eq!(browser.call("POST", TOKENS, &json!({})).unwrap().status, 403);
    assert_eq!(browser.must("GET", TOKENS, &NULL).unwrap()["items"].as_array().unwrap().len(), 1);
    for other in [&backend, &key, &node.admin] {
        assert_eq!(browser.call("DELETE", &other.token_path().unwrap(), &NULL).unwrap().code(), "token-not-found");
    }
    let operator = key.mint(&json!({"scope": {"actions": ["all"], "cluster": true}})).unwrap();
    assert_eq!(
        (
            status(&operator, "/v1/cluster"),
            operator.call("POST", "/v1/security/users/app/keys", &json!({})).unwrap().status
        ),
        (200, 403)
    );

    key.must("DELETE", &backend.token_path().unwrap(), &NULL).unwrap();
    assert_eq!([&backend, &browser, &key].map(|caller| read(caller, "chat.a")), [401, 401, 200]);
    node.admin.must("DELETE", "/v1/security/users/app", &NULL).unwrap();
    let again = node.admin.user("app", &[]).unwrap();
    assert_eq!((read(&key, "chat.a"), read(&again, "chat.a")), (401, 403));
}

fn ticket(caller: &Caller, path: &str) -> String {
    caller.must("POST", "/v1/security/tickets", &json!({"path": path})).unwrap()["ticket"].as_str().unwrap().to_owned()
}

/// A ticket opens one path once, with the permissions of its caller. No other credential is accepted in a URL.
#[test]
fn tickets_are_the_only_credential_in_a_url() {
    let node = node_with(&["a", "b"], &[]);
    let reader = node.admin.mint(&json!({"scope": {"actions": ["read", "write"], "topics": [{"name": "a"}]}})).unwrap();
    let nobody = reader.with("");
    let path = "/v1/topics/a/partitions/0/records";
    let own = ticket(&reader, path);
    let post = Request::json(&format!("{path}?ticket={own}"), r#"{"records":[{"value":1}]}"#);
    assert_eq!((nobody.send(post).unwrap().status, read(&reader.with(&own), "a")), (401, 401));
    assert_eq!(status(&nobody, &format!("/v1/topics/a?ticket={own}")), 401);
    assert_eq!([0, 1].map(|_| status(&nobody, &format!("{path}?offset=0&ticket={own}"))), [200, 401]);
    assert_eq!(status(&nobody, &format!("/v1/topics/b?ticket={}", ticket(&reader, "/v1/topics/b"))), 403);
    for name in ["ticket", "token", "access_token"] {
        let response = nobody.call("GET", &format!("{path}?{name}={}", reader.token), &NULL).unwrap();
        assert!(
            response.status == 401
                && response.text().contains("only a ticket")
                && !response.text().contains(&reader.token),
            "{}",
            response.text()
        );
    }
    let unused = ticket(&reader, path);
    let flood = (0..20).map(|_| reader.call("POST", "/v1/security/tickets", &json!({"path": path})).unwrap().status);
    assert!(flood.into_iter().any(|status| status == 422));
    node.admin.must("DELETE", &reader.token_path().unwrap(), &NULL).unwrap();
    assert_eq!(status(&nobody, &format!("{path}?ticket={unused}")), 401);
}

/// Each principal has its own idempotency keys and producer names, so none can suppress or fence the records of
/// another.
#[test]
fn principals_do_not_share_producers() {
    let node = node_with(&["t"], &[]);
    let [alice, bob] = ["alice", "bob"].map(|name| node.admin.user(name, &["allow write topic t"]).unwrap());
    let offset = |caller: &Caller, headers: &[(&str, &str)]| -> Value {
        let request = Request::json("/v1/topics/t/partitions/0/records", r#"{"records":[{"value":1}]}"#);
        caller.send(headers.iter().fold(request, |request, (name, value)| request.header(name, value))).unwrap().json()
            ["results"][0]["offset"]
            .clone()
    };
    let heir = alice.mint(&json!({})).unwrap();
    assert_eq!([&alice, &bob, &heir].map(|caller| offset(caller, &[("idempotency-key", "k")])), [1, 2, 1]);
    let numbered = |seq| [("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", seq)];
    assert_eq!([&alice, &bob, &heir].map(|caller| offset(caller, &numbered("0"))), [3, 4, 3]);
    bob.must("PUT", "/v1/producers/p", &NULL).unwrap();
    assert_eq!([&alice, &bob].map(|caller| offset(caller, &numbered("1"))), [json!(5), NULL]);
}

/// A JWT of ten years gets a reusable ticket of 30 days.
#[test]
fn a_ticket_of_a_jwt_lasts_30_days_at_most() {
    let issuer = Issuer::start().unwrap();
    let arguments = issuer.arguments();
    let node = super::node_with(&["t"], &[&arguments[0], &arguments[1]]);
    let mut claims = issuer.claims("ann");
    claims["exp"] = json!(seconds_from_now(3_650 * 86_400));

    let caller = node.admin.with(&issuer.sign(&claims, ALLOWED));
    let ticket =
        caller.must("POST", "/v1/security/tickets", &json!({"path": "/v1/topics/t/stream", "reusable": true})).unwrap();
    assert!(ticket["expires_at"].as_i64().unwrap() / 1_000 <= seconds_from_now(30 * 86_400), "{ticket}");
}

/// A browser's `fetch` sends a string as `text/plain`. So can a foreign page's form, but not with a bearer token.
#[test]
fn a_text_body_counts_as_json_with_a_bearer_token() {
    let node = node_with(&[], &[]);
    let request = Request::new("POST", TOKENS).header("content-type", "text/plain;charset=UTF-8").body("{}");
    assert_eq!(node.admin.send(request).unwrap().status, 201);
}

//! The permissions needed for a transaction, its parts and its transactional id.

use tidegate_tests::http::Request;

use super::*;
use crate::live::ask;
use crate::security::audited;

const WRITER: [&str; 1] = ["allow write topic a"];

/// Each part needs its permission, at each step. A refusal is audited, and does not tell whether the topic exists.
#[test]
fn each_part_needs_its_permission() {
    let node = start();
    let admin = &node.admin;
    let alice = admin.user("alice", &[WRITER[0], "allow read topic b", "allow read group g"]).unwrap();
    let group =
        |id, topic| json!({"group": {"id": id, "offsets": [{"topic": topic, "partition": 0, "next_offset": 0}]}});

    for (fields, pointer) in [
        (json!({"produce": [part("a", 0), part("b", 0)]}), "/produce/1"),
        (json!({"produce": [part("a", 0), part("none", 0)]}), "/produce/1"),
        (group("other", "b"), "/group"),
        (group("g", "a"), "/group"),
    ] {
        let problem = post(&alice, EXECUTE, &merged(step("a", 0), &fields));
        assert_fields(&problem, &json!({"code": "forbidden", "pointer": pointer}));
    }
    audited(admin, 1, &json!({"operation": "executeTransaction", "principal": "User:alice"}));
    alice.must("POST", EXECUTE, &merged(step("a", 1), &group("g", "b"))).unwrap();

    // Each user has its own keys.
    for caller in [&alice, admin] {
        caller.send(Request::json(EXECUTE, step("a", 2).to_string()).header("idempotency-key", "k")).unwrap();
    }

    let long = Long::written(&alice, &json!({}));
    admin.alter("remove", "alice", &WRITER).unwrap();
    assert_eq!(long.step(1, &step("a", 0))["code"], "forbidden");
    assert_eq!(long.abort()["state"], "aborted");
    assert_eq!(values(admin, "a"), [1, 2, 2]);
}

/// Only its caller uses a transaction. Others see it with `describe` and abort it with `alter`, which is audited.
#[test]
fn a_transaction_belongs_to_its_caller() {
    let node = start();
    let admin = &node.admin;
    let [alice, bob] = ["alice", "bob"].map(|name| admin.user(name, &WRITER).unwrap());
    let watcher = admin.user("watcher", &["allow describe cluster"]).unwrap();
    let long = Long::written(&alice, &json!({}));

    for problem in [
        long.by(&bob).step(1, &step("a", 0)),
        long.by(&bob).commit(1),
        long.by(&bob).abort(),
        long.by(&bob).describe(),
        long.by(&watcher).abort(),
        long.by(admin).step(1, &step("a", 0)),
        long.by(admin).commit(1),
    ] {
        assert_eq!(problem["code"], "transaction-not-found");
    }
    assert_eq!([&alice, &bob, &watcher].map(|caller| listed(caller, "").len()), [1, 0, 1]);
    assert_fields(&long.by(&watcher).describe(), &json!({"state": "open", "caller": "User:alice", "partitions": []}));

    assert_eq!(Long::written(admin, &json!({})).abort()["reason"], "requested");
    assert_eq!(long.by(admin).abort()["reason"], "administrator");
    assert_eq!(long.abort()["reason"], "administrator");
    let second = Long::written(&bob, &json!({}));
    ask(&mut admin.socket().unwrap(), &json!({"op": "abort", "id": 1, "transaction_id": second.id}), "aborted");

    let paths = [long, second].map(|long| long.path("/abort"));
    let events = audited(admin, 0, &json!({"path": paths[1], "principal": "User:admin"}));
    let aborts = events.iter().filter(|event| event["operation"] == "abortTransaction");
    assert_eq!(Vec::from_iter(aborts.map(|event| event["path"].as_str().unwrap())), paths);
}

/// A name needs `write`, by an ACL and by the token's scope. Both survive a kill. Frames count in the token's rate.
#[test]
fn names_need_their_permission() {
    let node = start();
    let acls = [WRITER[0], "allow write transactional_id alice-*", "allow all group *"];
    let alice = node.admin.user("alice", &acls).unwrap();
    let scope = |names: Value| json!({"can_mint": true, "scope": {"actions": ["write"], "transactional_ids": names}});
    let token = alice.mint(&scope(json!([{"name": "alice-1"}]))).unwrap();

    let node = node.restart(&[]).unwrap();
    let [alice, token] = [alice, token].map(|caller| node.admin.with(&caller.token));
    let claim = |caller, name: &str| post(caller, &format!("/v1/transactional-ids/{name}"), &Value::Null);
    let foreign = claim(&node.admin, "bob-1");
    for problem in [
        claim(&alice, "bob-1"),
        claim(&token, "alice-2"),
        post(&alice, "/v1/transactions", &foreign),
        post(&alice, EXECUTE, &merged(step("a", 0), &foreign)),
    ] {
        assert_fields(&problem, &json!({"code": "forbidden", "resource_type": "transactional_id"}));
    }
    Long::written(&alice, &claim(&token, "alice-1"));
    assert_eq!(post(&token, "/v1/security/tokens", &scope(json!([{"prefix": "alice-"}])))["code"], "forbidden");
    assert!(node.admin.alter("add", "alice", &["allow read transactional_id x"]).is_err());

    let mut slow = alice.mint(&json!({"rate": {"requests_per_second": 1}})).unwrap().socket().unwrap();
    let begin = json!({"op": "begin", "id": 1, "timeout_ms": 0});
    assert!((0..50).any(|_| ask(&mut slow, &begin, "error")["problem"]["code"] == "quota-exceeded"));
}

/// A page that has guessed the id must not commit half of what its backend writes.
#[test]
fn a_token_reaches_only_the_transactions_of_its_scope() {
    let node = start();
    let scope =
        json!({"scope": {"actions": ["write"], "topics": [{"name": "a"}], "transactional_ids": [{"name": "p"}]}});
    let [page, renewed] = [(); 2].map(|()| node.admin.mint(&scope).unwrap());
    let backend = Long::written(&node.admin, &json!({})).by(&page);
    for problem in [backend.describe(), backend.step(1, &step("a", 1)), backend.commit(1), backend.abort()] {
        assert_eq!(problem["code"], "transaction-not-found");
    }

    let epoch = post(&page, "/v1/transactional-ids/p", &json!(null))["epoch"].take();
    let own = Long::written(&page, &json!({"transactional_id": "p", "epoch": epoch}));
    assert_eq!(listed(&page, ""), [own.id.as_str()]);
    assert_eq!(own.by(&renewed).commit(1)["state"], "committed");
}

/// One step uses up the bytes of 100 seconds.
#[test]
fn a_used_up_quota_admits_commits_and_aborts() {
    let node = start();
    let admin = &node.admin;
    let alice = admin.user("alice", &[WRITER[0], "allow write topic b"]).unwrap();
    let quota = json!({"principal": "User:alice", "rate": {"bytes_in_per_second": 1_000}});
    admin.must("PUT", "/v1/security/quotas", &quota).unwrap();

    let socket = &mut alice.socket().unwrap();
    let longs = [(); 4].map(|()| Long::written(&alice, &json!({})));
    let large = json!({"produce": [{"topic": "b", "records": [{"text": "x".repeat(100_000)}]}]});
    alice.must("PUT", &longs[0].path("/steps/1"), &large).unwrap();
    assert_eq!(longs[1].step(1, &step("a", 2))["code"], "quota-exceeded");
    assert_eq!(ask(socket, &json!({"op": "begin", "id": 0}), "error")["problem"]["code"], "quota-exceeded");

    assert_fields(&longs[0].commit(2), &json!({"state": "committed"}));
    assert_fields(&longs[1].abort(), &json!({"state": "aborted"}));
    ask(socket, &json!({"op": "commit", "id": 1, "transaction_id": longs[2].id, "steps": 1}), "committed");
    ask(socket, &json!({"op": "abort", "id": 2, "transaction_id": longs[3].id}), "aborted");
    wait::until("the records are visible", || values(admin, "a") == [0, 0]);
}

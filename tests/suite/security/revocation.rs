//! What remains after a credential expires or is revoked, and how token scopes isolate clients.

use serde_json::{Value, json};
use tidegate_tests::endpoint::Endpoint;
use tidegate_tests::guarded::acl;
use tidegate_tests::http::Request;

use super::{Caller, NULL, node_with, shown, status, write};

const EVERYTHING: [&str; 3] = ["allow all topic *", "allow all group *", "allow all transactional_id *"];

fn revoke(admin: &Caller, token: &Caller) -> Value {
    admin.must("DELETE", &token.token_path().unwrap(), &NULL).unwrap()
}

/// All users may read the topic, so only the end of a credential can stop a push.
#[test]
fn pushes_stop_with_their_credential() {
    let node = node_with(&["t"], &["--set=push.allowed.networks=127.0.0.1/32"]);
    let admin = &node.admin;
    admin.must("PATCH", "/v1/security/acls", &json!({"add": EVERYTHING.map(|text| acl("User:*", text))})).unwrap();
    let [leaver, shop] = ["leaver", "shop"].map(|name| admin.user(name, &[]).unwrap());
    let token = shop.mint(&json!({})).unwrap();
    let [session, stolen] = [admin, &shop].map(|user| user.mint(&json!({"name": "session"})).unwrap());
    let push = |caller: &Caller, name: &str, mut settings: Value| {
        let endpoint = Endpoint::start(|_| Some((204, &[]))).unwrap();
        settings["topics"] = json!(["t"]);
        settings["push"] = json!({"url": endpoint.url()});
        caller.must("PUT", &format!("/v1/queues/{name}"), &settings).unwrap();
        shown(admin, &format!("/v1/queues/{name}"), |queue| queue["status"]["totals"]["acknowledged"] == 1);
        endpoint
    };
    let stopped = [
        push(&leaver, "a", json!({})),
        push(admin, "b", json!({"runs_as": "User:leaver"})),
        push(&token, "c", json!({})),
    ];
    let settings = json!({"topics": ["t"], "push": {"url": stopped[0].url()}});
    let of_stolen_session = stolen.call("PUT", "/v1/queues/e", &settings).unwrap().status;
    let running = push(&session, "d", json!({}));

    let listed = [
        admin.must("DELETE", "/v1/security/users/leaver", &NULL).unwrap(),
        revoke(admin, &token),
        revoke(admin, &session),
    ];
    admin.user("leaver", &[]).unwrap();
    assert_eq!(write(admin, "t", "later"), 200);
    running.until_requests(2);
    for (name, endpoint) in ["a", "b", "c"].into_iter().zip(&stopped) {
        let is_decided = |it: &Value| it["status"]["ready"] == 1 || it["status"]["totals"]["acknowledged"] == 2;
        let queue = shown(admin, &format!("/v1/queues/{name}"), is_decided);
        assert!(endpoint.requests().len() == 1 && queue["status"]["stalls"][0]["cause"] == "push", "{queue}");
    }
    assert_eq!(listed.map(|it| it["stalled_queues"].clone()), [json!(["a", "b"]), json!(["c"]), json!([])]);

    assert_eq!(of_stolen_session, 403);

    // A worker of the same user does not take the endpoint over, unless it names it.
    let mut settings = json!({"topics": ["t"]});
    assert_eq!(shop.must("PUT", "/v1/queues/c", &settings).unwrap()["credential_ended"], true);
    settings["push"] = json!({"url": stopped[2].url()});
    shop.must("PUT", "/v1/queues/c", &settings).unwrap();
    stopped[2].until_requests(2);
}

#[test]
fn a_revocation_aborts_open_transactions() {
    let node = node_with(&["t"], &[]);
    let token = node.admin.mint(&json!({})).unwrap();
    let [revoked, other] = [(&token, "a"), (&node.admin, "b")].map(|(caller, name)| {
        let epoch = caller.must("POST", &format!("/v1/transactional-ids/{name}"), &NULL).unwrap()["epoch"].take();
        let begin = json!({"transactional_id": name, "epoch": epoch, "timeout_ms": 600_000});
        caller.must("POST", "/v1/transactions", &begin).unwrap()["transaction_id"].as_str().unwrap().to_owned()
    });

    // A slow coordinator leaves the list out.
    let listed = revoke(&node.admin, &token)["aborted_transactions"].take();
    assert!(listed == json!([revoked]) || listed.is_null(), "{listed}");
    shown(&node.admin, &format!("/v1/transactions/{revoked}"), |it| it["reason"] == "revoked");
    node.admin.must("POST", &format!("/v1/transactions/{other}/commit"), &json!({"steps": 0})).unwrap();
}

#[test]
fn a_revocation_ends_leases() {
    let node = node_with(&["t"], &[]);
    assert_eq!(write(&node.admin, "t", "second"), 200);
    node.admin.must("PUT", "/v1/queues/q", &json!({"topics": ["t"], "lease_ms": 3_600_000})).unwrap();
    let token = node.admin.mint(&json!({})).unwrap();
    for caller in [&token, &node.admin] {
        caller.must("POST", "/v1/queues/q/receive", &json!({"max_records": 1, "max_wait_ms": 50_000})).unwrap();
    }

    revoke(&node.admin, &token);
    shown(&node.admin, "/v1/queues/q", |it| it["status"]["ready"] == 1 && it["status"]["leased"] == 1);
}

#[test]
fn a_revocation_removes_members() {
    let node = node_with(&["t"], &[]);
    let token = node.admin.mint(&json!({})).unwrap();
    let join = json!({"topics": ["t"], "session_timeout_ms": 600_000, "max_poll_interval_ms": 600_000});
    token.must("PUT", "/v1/groups/g/members/a", &join).unwrap();
    node.admin.must("PUT", "/v1/groups/g/members/b", &join).unwrap();

    revoke(&node.admin, &token);
    shown(&node.admin, "/v1/groups/g", |it| it["members"][0]["member_id"] == "b" && it["members"][1].is_null());
}

/// The page sends first, with other content. A token with the same scope counts as the same page.
#[test]
fn each_scope_has_its_own_keys_and_sequences() {
    let node = node_with(&["t"], &[]);
    let scope = json!({"scope": {"actions": ["write"], "topics": [{"name": "t"}]}});
    let [page, renewed] = [(); 2].map(|()| node.admin.mint(&scope).unwrap());
    let key = [("idempotency-key", "k")];
    let sequence = [("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", "0")];

    for (path, headers) in
        [("transactions/execute", &key[..]), ("topics/t/records", &key), ("topics/t/partitions/0/records", &sequence)]
    {
        for (caller, value) in [(&page, 1), (&renewed, 1), (&node.admin, 2)] {
            let records = json!([{"value": value}]);
            let body = match path {
                "transactions/execute" => json!({"produce": [{"topic": "t", "records": records}]}),
                _ => json!({"records": records}),
            };
            let request = Request::json(&format!("/v1/{path}"), body.to_string());
            caller.send(headers.iter().fold(request, |request, (name, value)| request.header(name, value))).unwrap();
        }
    }
    let page = node.admin.must("GET", "/v1/topics/t/partitions/0/records?offset=1", &NULL).unwrap();
    let values: Value = page["records"].as_array().unwrap().iter().map(|record| record["value"].clone()).collect();
    assert_eq!(values, json!([1, 2, 1, 2, 1, 2]));
}

#[test]
fn a_token_has_no_effect_and_no_view_outside_its_scope() {
    let node = node_with(&["t", "hidden"], &[]);
    let admin = &node.admin;
    admin.must("PUT", "/v1/queues/q", &json!({"topics": ["t", "hidden"]})).unwrap();
    admin.must("DELETE", "/v1/topics/hidden", &NULL).unwrap();
    admin
        .must("PUT", "/v1/groups/g/offsets", &json!({"offsets": [{"topic": "t", "partition": 0, "next_offset": 0}]}))
        .unwrap();
    let committed = admin.must("POST", "/v1/transactions", &NULL).unwrap();
    let committed = format!("/v1/transactions/{}", committed["transaction_id"].as_str().unwrap());
    admin.must("POST", &format!("{committed}/commit"), &json!({"steps": 0})).unwrap();

    let mint = |mut scope: Value| {
        scope["topics"] = json!([{"name": "t"}]);
        scope["groups"] = json!([{"prefix": ""}]);
        admin.mint(&json!({"scope": scope})).unwrap()
    };
    let page = mint(json!({"actions": ["read", "write"]}));
    let operator = mint(json!({"actions": ["all"], "cluster": true}));
    let filtered = mint(json!({"actions": ["read"], "filter": "key == 'a'"}));
    let put = |caller: &Caller, name: &str, runs_as: Option<&str>| {
        let settings = json!({"topics": ["t"], "dead_letter_topic": "", "runs_as": runs_as});
        caller.call("PUT", &format!("/v1/queues/{name}"), &settings).unwrap()
    };
    let copy = Request::new("POST", "/v1/topics/t/partitions/0/batches?expected_offset=1")
        .header("content-type", "application/vnd.tidegate.batches")
        .body(super::endpoints::BATCH);
    let lag = |caller: &Caller| {
        caller.call("GET", "/v1/groups/g/lag", &NULL).unwrap().json()["partitions"][0]["lag_seconds"].is_number()
    };

    let attempts = [
        ("long transaction", page.call("POST", "/v1/transactions", &NULL).unwrap().status != 403),
        ("outcome of a transaction", status(&page, &committed) != 404),
        ("copies", page.send(copy).unwrap().status != 403),
        ("new queue", put(&page, "new", None).status != 403),
        ("runs_as", put(&operator, "other", Some("User:ann")).status != 403),
        ("topics in a conflict", put(&page, "q", None).text().contains("hidden")),
        ("topics in a stall", page.call("GET", "/v1/queues/q", &NULL).unwrap().text().contains("hidden")),
        ("timestamp", status(&filtered, "/v1/topics/t/partitions/0/offsets?timestamp=0") != 403),
        ("latest timestamp", status(&filtered, "/v1/topics/t/partitions/0/offsets?at=max_timestamp") != 403),
        ("age of the lag", lag(&filtered) == lag(&page)),
    ];
    let open = Vec::from_iter(attempts.into_iter().filter_map(|(name, is_open)| is_open.then_some(name)));
    assert!(open.is_empty(), "{open:?}");
}

#[test]
fn a_queue_follows_a_key_rotation_and_a_user_that_is_created_later() {
    let node = node_with(&["t"], &[]);
    let [old, _new] = [(); 2].map(|()| {
        let key = node.admin.user("shop", &EVERYTHING).unwrap();
        key.must("PUT", "/v1/queues/a", &json!({"topics": ["t"]})).unwrap();
        key
    });
    assert_eq!(revoke(&node.admin, &old)["stalled_queues"], json!([]));

    node.admin.must("PUT", "/v1/queues/b", &json!({"topics": ["t"], "runs_as": "User:later"})).unwrap();
    node.admin.user("later", &[]).unwrap();
    assert_eq!(node.admin.must("DELETE", "/v1/security/users/later", &NULL).unwrap()["stalled_queues"], json!(["b"]));
}

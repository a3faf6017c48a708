//! Accounts in a cluster of three nodes.

use std::time::Instant;

use serde_json::json;
use tidegate_tests::nodes::Nodes;

use super::{Caller, NULL, audited, create, follow, read, status, until, write};

/// One node makes the first key. Tokens, tickets, ACLs and revocations count on all nodes, also after the controller is
/// killed.
#[test]
fn accounts_belong_to_the_cluster() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("auth.required", "true");
    (1..=3).for_each(|node| nodes.start(node).unwrap());
    nodes
        .until("all nodes are ready", || (1..=3).try_for_each(|node| nodes.at.probe(node, "/readyz").map(drop)))
        .unwrap();
    let keys: Vec<_> =
        (1..=3).filter_map(|node| Caller::admin(nodes.at.client(node), &nodes.data(node)).ok()).collect();
    let [admin] = keys.as_slice() else { panic!("{} nodes have a key", keys.len()) };
    let at = nodes.at;
    let on = |caller: &Caller, node: u8| Caller { address: at.client(node), token: caller.token.clone() };
    let cluster =
        || admin.must("GET", "/v1/cluster", &NULL).ok().filter(|it| it["voters"].as_array().unwrap().len() == 3);
    let controller =
        u8::try_from(nodes.until("three nodes vote", || cluster()?["controller"].as_u64()).unwrap()).unwrap();
    create(admin, "t");
    let alice = on(admin, controller).user("alice", &["allow all topic t"]).unwrap();
    let follower = controller % 3 + 1;
    for _ in 0..20 {
        assert_eq!(
            status(&on(&alice.mint(&json!({})).unwrap(), follower), "/v1/security/whoami"),
            200,
            "a new token counts at once"
        );
    }
    let ticket = alice.must("POST", "/v1/security/tickets", &json!({"path": "/v1/topics/t"})).unwrap();
    let target = format!("/v1/topics/t?ticket={}", ticket["ticket"].as_str().unwrap());
    let mut uses = std::thread::scope(|scope| {
        [1, 2, 3]
            .map(|node| on(&alice.with(""), node))
            .map(|it| {
                let target = &target;
                scope.spawn(move || status(&it, target))
            })
            .map(|it| it.join().unwrap())
    });
    uses.sort_unstable();
    assert_eq!(uses, [200, 401, 401]);

    let mut sockets = [1, 2, 3].map(|node| on(&alice, node).socket().unwrap());
    sockets.iter_mut().for_each(|socket| follow(socket, 0, "t"));
    let begun = Instant::now();
    admin.alter("add", "alice", &["deny read topic t"]).unwrap();
    sockets.iter_mut().for_each(|socket| assert_eq!(until(socket, &["error"])["problem"]["code"], "forbidden"));
    eprintln!("the ACL had ended subscriptions on three nodes {:?} after it was sent", begun.elapsed());
    assert_eq!(
        [1, 2, 3].map(|node| (read(&on(&alice, node), "t"), write(&on(&alice, node), "t", "x"))),
        [(403, 200); 3]
    );
    for node in 1..=3 {
        audited(admin, 1, &json!({"operation": "fetchRecords", "node_id": node}));
    }

    let path = alice.token_path().unwrap();
    let mut socket = on(&alice, follower % 3 + 1).socket().unwrap();
    nodes.kill(controller).unwrap();
    nodes
        .until("the key is revoked", || {
            on(admin, follower).call("DELETE", &path, &NULL).ok().filter(|it| matches!(it.status, 204 | 404))
        })
        .unwrap();
    assert_eq!(until(&mut socket, &["error"])["problem"]["reason"], "revoked");
    nodes.start(controller).unwrap();
    nodes.until("the node is ready", || at.probe(controller, "/readyz")).unwrap();
    assert_eq!((write(&on(&alice, controller), "t", "x"), status(&on(admin, controller), "/v1/limits")), (401, 200));
}

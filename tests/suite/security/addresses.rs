//! Client addresses behind a proxy, and logins while another client is guessing passwords.

use std::io::Write as _;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tidegate_tests::guarded::acl;
use tidegate_tests::http::{self, Request};
use tidegate_tests::live::Socket;
use tidegate_tests::process::binary;
use tokio_tungstenite::tungstenite::client::{IntoClientRequest as _, client};

use super::{Caller, Guarded, audited, node_with, until};

const FORWARDED_FOR: &str = "x-forwarded-for";
const TRUSTING: [&str; 2] = ["--set", "trusted.proxies=127.0.0.1,10.0.0.0/8"];
const OFFICE: &str = "192.0.2.1";
const ALICE: &str = "alice:correct horse";

/// A node on which `alice` has a password, and may use the topic `t` only from the office. Returns the caller with her
/// key.
fn site(arguments: &[&str]) -> (Guarded, Caller) {
    let node = node_with(&["t"], arguments);
    let alice = node.admin.user("alice", &[]).unwrap();
    node.admin.must("PUT", "/v1/security/users/alice", &json!({"password": "correct horse"})).unwrap();

    let mut from_office = acl("User:alice", "allow all topic t");
    from_office["host"] = OFFICE.into();
    node.admin.must("PATCH", "/v1/security/acls", &json!({"add": [from_office]})).unwrap();
    (node, alice)
}

fn login(credentials: &str) -> Request {
    Request::get("/v1/security/whoami").header("authorization", format!("Basic {}", STANDARD.encode(credentials)))
}

/// ACLs and audit events have the address that the proxy names, although its clients share a connection and a
/// credential.
#[test]
fn the_address_behind_a_trusted_proxy_counts() {
    let (node, alice) = site(&TRUSTING);
    let mut connection = http::connect(alice.address).unwrap();
    for line in ["POST /v1/topics/t/raw", "GET /v1/topics/t"] {
        for (chain, expected) in
            [(OFFICE, 200), ("192.0.2.1, 2001:db8::7", 403), ("x, 192.0.2.1, 10.1.1.1", 200), ("unknown", 400)]
        {
            let headers =
                format!("authorization: Bearer {}\r\n{FORWARDED_FOR}: {chain}\r\ncontent-length: 0", alice.token);
            connection
                .write_all(format!("{line} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n\r\n").as_bytes())
                .unwrap();
            assert_eq!(http::read_answer(&mut connection, false).unwrap().status, expected, "{line} from {chain}");
        }
    }
    audited(&node.admin, 1, &json!({"operation": "getTopic", "host": "2001:db8::7"}));

    for (address, expected) in [(OFFICE, "ok"), ("192.0.2.2", "error")] {
        let mut handshake = format!("ws://{}/v1/ws", alice.address).into_client_request().unwrap();
        handshake.headers_mut().insert(FORWARDED_FOR, address.parse().unwrap());
        let (opened, _) = client(handshake, http::connect(alice.address).unwrap()).unwrap();
        let mut socket = Socket::of(opened, false);
        socket.send(&json!({"op": "hello", "token": alice.token})).unwrap();
        socket.send(&json!({"op": "subscribe", "id": 1, "sub": 0, "topic": "t"})).unwrap();
        until(&mut socket, &[expected]);
    }
    audited(&node.admin, 1, &json!({"operation": "openSocket", "host": "192.0.2.2"}));

    let mint = Request::json("/v1/security/tokens", "{}").header(FORWARDED_FOR, OFFICE);
    alice.send(mint.clone()).unwrap();
    alice.send(mint.header("origin", "https://other.example")).unwrap();
    audited(&node.admin, 2, &json!({"operation": "createToken", "host": OFFICE}));
    audited(&node.admin, 1, &json!({"outcome": "origin-not-allowed", "host": OFFICE}));
}

/// A client that is no trusted proxy cannot choose its address.
#[test]
fn other_clients_are_not_believed() {
    let (node, alice) = site(&["--set", "trusted.proxies=10.0.0.0/8"]);
    assert_eq!(alice.send(Request::get("/v1/topics/t").header(FORWARDED_FOR, OFFICE)).unwrap().status, 403);
    audited(&node.admin, 1, &json!({"operation": "getTopic", "host": "127.0.0.1"}));
}

/// A guesser throttles only its own address, whatever it writes into the header. Administrators see it.
#[test]
fn a_guesser_behind_the_proxy_blocks_only_itself() {
    let (node, _) = site(&TRUSTING);
    let from = |chain: &str, credentials: &str| {
        login(credentials).header(FORWARDED_FOR, chain).send(node.admin.address).unwrap().status
    };
    assert!((0..200).any(|n| from(&format!("192.0.2.{n}, 2001:db8::{n}"), &format!("alice:wrong {n}")) == 429));
    assert_eq!(from(OFFICE, ALICE), 200);

    // A failure is forgotten every six seconds, so the guesser goes on until the list has caught it.
    let list = ["user", "failed-logins", "--server", &node.process.url()];
    let throttled = (0..20).find_map(|n| {
        from("2001:db8::1", &format!("alice:again {n}"));
        from("2001:db8::1", "a-password-as-name:x");
        let output =
            Command::new(binary().unwrap()).args(list).env("TIDEGATE_TOKEN", &node.admin.token).output().unwrap();
        String::from_utf8(output.stdout).ok().filter(|table| table.contains("yes"))
    });
    let table = throttled.unwrap();
    assert!(matches!(Vec::from_iter(table.split_whitespace())[4..], ["2001:db8::/64", _, "yes", "alice"]), "{table}");
}

/// While one client has more checks waiting than it may, other users log in and administrators set passwords.
#[test]
fn a_flood_of_checks_blocks_no_other_login() {
    let (node, _) = site(&[]);
    let address = node.admin.address;
    let new_password = Request::new("PUT", "/v1/security/users/bob")
        .header("authorization", format!("Bearer {}", node.admin.token))
        .header("content-type", "application/json")
        .body(r#"{"password":"battery staple"}"#);
    let requests = [vec![login("mallory:wrong"); 200], vec![login(ALICE), new_password]].concat();

    let mut connections = Vec::from_iter(requests.iter().map(|_| http::connect(address).unwrap()));
    for (connection, request) in connections.iter_mut().zip(&requests) {
        connection.write_all(&request.bytes(address)).unwrap();
    }
    let statuses = connections[200..].iter_mut().map(|connection| http::read_answer(connection, false).unwrap().status);
    assert_eq!(Vec::from_iter(statuses), [200, 201]);
}

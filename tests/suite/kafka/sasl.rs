//! SASL authentication, and connections whose credentials stop being valid.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::messages::{
    DeleteTopicsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, TopicName,
};
use ring::{digest, hmac, pbkdf2};
use serde_json::{Value, json};
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;

use crate::security::audited;

const PASSWORD: &str = "correct horse";

fn start() -> Guarded {
    let node = Guarded::start(&[]).unwrap();
    node.admin.must("PUT", "/v1/security/users/alice", &json!({"password": PASSWORD})).unwrap();
    node
}

fn connect(node: &Guarded) -> Client {
    Client::connect(node.process.kafka_address()).unwrap()
}

fn is_served(client: &mut Client) -> bool {
    client.call(9, &MetadataRequest::default()).is_ok()
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

/// Runs SCRAM, and returns the salt. After a success it checks the node's signature.
fn scram(client: &mut Client, user: &str, password: &str) -> Vec<u8> {
    let bare = format!("n={user},r=nonce,extension=1");
    let challenge = client.begin_login("SCRAM-SHA-256", format!("n,,{bare}")).unwrap().auth_bytes;
    let challenge = std::str::from_utf8(&challenge).unwrap();
    let attribute = |name| challenge.split(',').find_map(|it| it.strip_prefix(name)).unwrap();

    let salt = STANDARD.decode(attribute("s=")).unwrap();
    let mut salted = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        attribute("i=").parse().unwrap(),
        &salt,
        password.as_bytes(),
        &mut salted,
    );
    let unproved = format!("c=biws,r={}", attribute("r="));
    let signed = format!("{bare},{challenge},{unproved}");
    let key = sign(&salted, "Client Key");
    let mask = sign(digest::digest(&digest::SHA256, &key).as_ref(), &signed);
    let proof = STANDARD.encode(Vec::from_iter(key.iter().zip(mask).map(|(byte, mask)| byte ^ mask)));

    let last = SaslAuthenticateRequest::default().with_auth_bytes(format!("{unproved},p={proof}").into());
    if let Some(response) = client.call(1, &last).ok().filter(|response| response.error_code == 0) {
        assert_eq!(response.auth_bytes, format!("v={}", STANDARD.encode(sign(&sign(&salted, "Server Key"), &signed))));
    }
    salt
}

#[test]
fn only_a_right_credential_is_served() {
    let node = start();
    let key = &node.admin.token;
    assert!(!is_served(&mut connect(&node)) && node.process.prints("it has not logged in"));

    let mut client = connect(&node);
    let offer = client.call(1, &SaslHandshakeRequest::default().with_mechanism("GSSAPI".into())).unwrap();
    assert_eq!((offer.error_code, offer.mechanisms.len()), (33, 3));
    assert!(!is_served(&mut client));

    for (mechanism, message, code, works) in [
        ("PLAIN", format!("\0alice\0{PASSWORD}"), 0, true),
        ("PLAIN", format!("alice\0alice\0{PASSWORD}"), 0, true),
        ("PLAIN", format!("\0anybody\0{key}"), 0, true),
        ("PLAIN", format!("admin\0alice\0{PASSWORD}"), 58, false),
        ("PLAIN", "\0alice\0wrong".to_owned(), 58, false),
        ("PLAIN", String::new(), 58, false),
        ("OAUTHBEARER", format!("n,,\x01auth=Bearer {key}\x01extension=1\x01\x01"), 0, true),
        ("OAUTHBEARER", format!("n,a=alice,\x01auth=Bearer {key}\x01\x01"), 58, false),
        ("OAUTHBEARER", "n,,\x01auth=Bearer wrong\x01\x01".to_owned(), 58, false),
        ("SCRAM-SHA-256", "n,,n=alice,r=unfinished".to_owned(), 0, false),
    ] {
        let mut client = connect(&node);
        let response = client.begin_login(mechanism, message.clone()).unwrap();
        assert_eq!((response.error_code, is_served(&mut client)), (code, works), "{message:?}");
    }
    audited(&node.admin, 1, &json!({"operation": "SaslAuthenticate", "outcome": "unauthenticated"}));
}

#[test]
fn scram_hides_unknown_users_and_counts_failures() {
    let node = start();
    let attempt = |user, password, works| {
        let mut client = connect(&node);
        let salt = scram(&mut client, user, password);
        assert_eq!(is_served(&mut client), works, "{user} {password}");
        salt
    };
    for _ in 0..12 {
        attempt("alice", PASSWORD, true);
    }
    assert_eq!(attempt("nobody", PASSWORD, false), attempt("nobody", "", false));
    assert_ne!(attempt("nobody", "", false), attempt("admin", "", false));

    node.process.until("guesses are throttled", || {
        attempt("alice", "wrong", false);
        node.process.output().contains("failed_logins")
    });
}

#[test]
fn a_connection_outlasts_its_token_only_by_a_new_login() {
    let node = start();
    let token = node.admin.mint(&json!({"expires_in_ms": 600_000})).unwrap();
    let [mut revoked, mut renewed, mut foreign] = [(); 3].map(|()| {
        let mut client = connect(&node);
        let response = client.begin_login("PLAIN", format!("\0\0{}", token.token)).unwrap();
        assert!((1..=600_000).contains(&response.session_lifetime_ms));
        client
    });
    renewed.login("", &node.admin.token).unwrap();
    assert!(foreign.login("alice", PASSWORD).is_err() && foreign.is_closed());

    node.admin.must("DELETE", &token.token_path().unwrap(), &Value::Null).unwrap();
    assert!(is_served(&mut renewed) && !is_served(&mut revoked));
    // The request was refused before it ran. A later check would only hold its response back.
    audited(&node.admin, 1, &json!({"operation": "Metadata", "outcome": "unauthenticated"}));
}

#[test]
fn a_missing_permission_is_audited() {
    let node = start();
    let mut client = connect(&node);
    client.login("alice", PASSWORD).unwrap();

    let request = DeleteTopicsRequest::default().with_topic_names(vec![TopicName("t".into())]);
    assert_eq!(client.call(4, &request).unwrap().responses[0].error_code, 29);
    audited(&node.admin, 1, &json!({"operation": "DeleteTopics", "principal": "User:alice", "outcome": "forbidden"}));
}

#[test]
fn the_messages_of_a_second_login_are_limited() {
    let node = start();
    let key = &node.admin.token;
    for (mechanism, message) in [
        ("SCRAM-SHA-256", format!("n,,n=admin,r={}", "a".repeat(4 << 10))),
        ("PLAIN", format!("\0{}\0{key}", "a".repeat(64 << 10))),
    ] {
        let mut client = connect(&node);
        client.login("", key).unwrap();
        assert_eq!(client.begin_login(mechanism, message).unwrap().error_code, 58, "{mechanism}");
    }
}

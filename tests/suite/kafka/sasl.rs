//! SASL authentication, and connections whose credentials stop being valid.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DeleteTopicsRequest, DescribeUserScramCredentialsRequest, MetadataRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, TopicName,
};
use ring::{digest, hmac, pbkdf2};
use serde_json::{Value, json};
use tidegate_tests::guarded::Guarded;
use tidegate_tests::kafka::Client;
use tidegate_tests::usage::resident_mib;

use crate::backup::accounts::Vault;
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

/// A SCRAM mechanism, as a client implements it.
#[derive(Clone, Copy)]
struct Scram {
    name: &'static str,
    /// Kafka's code for the mechanism.
    code: i8,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
}

const SHA_256: Scram =
    Scram { name: "SCRAM-SHA-256", code: 1, hmac: hmac::HMAC_SHA256, pbkdf2: pbkdf2::PBKDF2_HMAC_SHA256 };
const SHA_512: Scram =
    Scram { name: "SCRAM-SHA-512", code: 2, hmac: hmac::HMAC_SHA512, pbkdf2: pbkdf2::PBKDF2_HMAC_SHA512 };

impl Scram {
    fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac, key), text.as_bytes()).as_ref().to_vec()
    }

    fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut salted = vec![0; self.hmac.digest_algorithm().output_len()];
        pbkdf2::derive(self.pbkdf2, iterations.try_into().unwrap(), salt, password.as_bytes(), &mut salted);
        salted
    }

    /// Logs in after this version of `SaslHandshake`, and returns the salt. After a success it checks the node's
    /// signature.
    fn log_in(self, client: &mut Client, version: i16, user: &str, password: &str) -> Vec<u8> {
        handshake(client, version, self.name);
        let bare = format!("n={user},r=nonce,extension=1");
        let challenge = exchange(client, version, format!("n,,{bare}")).unwrap();
        let challenge = std::str::from_utf8(&challenge).unwrap();
        let attribute = |name| challenge.split(',').find_map(|it| it.strip_prefix(name)).unwrap();

        let salt = STANDARD.decode(attribute("s=")).unwrap();
        let salted = self.salted(password, &salt, attribute("i=").parse().unwrap());
        let unproved = format!("c=biws,r={}", attribute("r="));
        let signed = format!("{bare},{challenge},{unproved}");
        let key = self.sign(&salted, "Client Key");
        let mask = self.sign(digest::digest(self.hmac.digest_algorithm(), &key).as_ref(), &signed);
        let proof = STANDARD.encode(Vec::from_iter(key.iter().zip(mask).map(|(byte, mask)| byte ^ mask)));

        if let Some(last) = exchange(client, version, format!("{unproved},p={proof}")) {
            assert_eq!(last, format!("v={}", STANDARD.encode(self.sign(&self.sign(&salted, "Server Key"), &signed))));
        }
        salt
    }

    fn admits(self, node: &Guarded, user: &str, password: &str) -> bool {
        let mut client = connect(node);
        self.log_in(&mut client, 1, user, password);
        is_served(&mut client)
    }

    /// Every credential has the same salt, which must not make an old password valid.
    fn upsertion(self, user: &'static str, password: &str) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion::default()
            .with_name(user.into())
            .with_mechanism(self.code)
            .with_iterations(4_096)
            .with_salt("salt".into())
            .with_salted_password(self.salted(password, b"salt", 4_096).into())
    }
}

fn handshake(client: &mut Client, version: i16, mechanism: &'static str) {
    let request = SaslHandshakeRequest::default().with_mechanism(mechanism.into());
    assert_eq!(client.call(version, &request).unwrap().error_code, 0);
}

/// Sends a SASL message in the form that the handshake's version calls for. Returns `None` if the login has failed.
fn exchange(client: &mut Client, handshake_version: i16, message: String) -> Option<Bytes> {
    if handshake_version == 0 {
        return client.send_frame(message.as_bytes()).and_then(|()| client.receive_frame()).ok();
    }
    let response = client.call(1, &SaslAuthenticateRequest::default().with_auth_bytes(message.into())).ok()?;
    (response.error_code == 0).then_some(response.auth_bytes)
}

/// Returns the error code for the request's only user.
fn alter(client: &mut Client, set: &[ScramCredentialUpsertion], delete: &[(&'static str, Scram)]) -> i16 {
    let deletions = delete
        .iter()
        .map(|(user, scram)| ScramCredentialDeletion::default().with_name((*user).into()).with_mechanism(scram.code));
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(set.into());
    let results = client.call(0, &request.with_deletions(deletions.collect())).unwrap().results;
    assert_eq!(results.len(), 1);
    results[0].error_code
}

#[test]
fn only_a_right_credential_is_served() {
    let node = start();
    let key = &node.admin.token;
    assert!(!is_served(&mut connect(&node)) && node.process.prints("it has not logged in"));

    let mut client = connect(&node);
    let offer = client.call(1, &SaslHandshakeRequest::default().with_mechanism("GSSAPI".into())).unwrap();
    assert_eq!((offer.error_code, offer.mechanisms.len()), (33, 4));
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
        let salt = SHA_256.log_in(&mut client, 1, user, password);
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

/// After version 0 of the handshake, the messages of every mechanism are bare frames.
#[test]
fn the_old_handshake_logs_in() {
    let node = start();
    for (mechanism, message, works) in [
        ("PLAIN", format!("\0alice\0{PASSWORD}"), true),
        ("PLAIN", "\0alice\0wrong".to_owned(), false),
        ("OAUTHBEARER", format!("n,,\x01auth=Bearer {}\x01\x01", node.admin.token), true),
    ] {
        let mut client = connect(&node);
        handshake(&mut client, 0, mechanism);
        assert_eq!(exchange(&mut client, 0, message), works.then(Bytes::new));
        assert_eq!(is_served(&mut client), works, "{mechanism}");
    }
    audited(&node.admin, 1, &json!({"operation": "SaslHandshake", "outcome": "unauthenticated"}));

    for (scram, password) in [(SHA_256, PASSWORD), (SHA_512, PASSWORD), (SHA_512, "wrong")] {
        let mut client = connect(&node);
        scram.log_in(&mut client, 0, "alice", password);
        assert_eq!(is_served(&mut client), password == PASSWORD, "{}", scram.name);
    }
}

/// A request's frame no longer counts against a memory limit once it is answered, so a pending login must not keep it.
#[test]
fn the_old_handshake_does_not_keep_its_frame() {
    // The header has the API key, the version, the correlation id, and a client id of two bytes.
    let header = [17, 0, 0, 1, 2].map(i16::to_be_bytes).concat();
    let mut frame = [&header[..], b"id\0\x05PLAIN"].concat();
    frame.resize(8 << 20, 1);

    let node = start();
    let begin_login = |_| {
        // Only a client that has logged in may send a large frame.
        let mut client = connect(&node);
        client.login("", &node.admin.token).unwrap();

        client.send_frame(&frame).unwrap();
        assert_eq!(client.receive_frame().unwrap()[4..6], [0, 0], "the handshake is accepted");
        client
    };

    let before = resident_mib(node.process.id()).unwrap();
    let _clients = Vec::from_iter((0..32).map(begin_login));
    let growth = resident_mib(node.process.id()).unwrap().saturating_sub(before);
    assert!(growth < 128, "after 256 MiB of handshakes, the node has grown by {growth} MiB");
}

/// A credential from Kafka's tools creates its user, works as a plain password too, and survives a restore. Replacing
/// or deleting it ends the logins that used it.
#[test]
fn kafkas_tools_manage_scram_users() {
    let node = start();
    let mut admin = connect(&node);
    admin.login("", &node.admin.token).unwrap();

    assert_eq!(alter(&mut admin, &[SHA_512.upsertion("bob", "first")], &[]), 0);
    assert!(SHA_512.admits(&node, "bob", "first") && !SHA_256.admits(&node, "bob", "first"));
    let mut bob = connect(&node);
    bob.login("bob", "first").unwrap();
    assert_eq!(alter(&mut bob, &[SHA_512.upsertion("bob", "own")], &[]), 31);

    assert_eq!(alter(&mut admin, &[SHA_512.upsertion("bob", "second")], &[]), 0);
    assert!(!is_served(&mut bob) && connect(&node).login("bob", "first").is_err());
    let mut bob = connect(&node);
    bob.login("bob", "second").unwrap();
    assert_eq!(alter(&mut admin, &[SHA_256.upsertion("bob", "third")], &[]), 0);
    assert!(is_served(&mut bob));

    assert_eq!(alter(&mut admin, &[SHA_512.upsertion("alice", "new")], &[]), 0);
    assert!(!SHA_256.admits(&node, "alice", PASSWORD));
    let users = admin.call(0, &DescribeUserScramCredentialsRequest::default()).unwrap().results;
    let infos = users.iter().flat_map(|user| &user.credential_infos).map(|it| (it.mechanism, it.iterations));
    assert_eq!(Vec::from_iter(infos), [(2, 4_096), (1, 4_096), (2, 4_096)]);

    let vault = Vault::new();
    vault.expect(&node.admin, "create --key-file right", 0, "");
    let restored = Guarded::start(&[]).unwrap();
    vault.expect(&restored.admin, "restore --key-file right", 0, "are restored");
    assert!(SHA_512.admits(&restored, "bob", "second") && SHA_256.admits(&restored, "bob", "third"));

    assert_eq!(alter(&mut admin, &[], &[("bob", SHA_256), ("bob", SHA_512)]), 0);
    assert!(!is_served(&mut bob) && !SHA_512.admits(&node, "bob", "second"));
    let body = json!({"set": [], "delete": ["SCRAM-SHA-256", "SCRAM-SHA-512"]});
    audited(&node.admin, 0, &json!({"operation": "AlterUserScramCredentials", "path": "User:bob", "body": body}));
}

#[test]
fn a_bad_scram_credential_changes_nothing() {
    let node = start();
    let mut admin = connect(&node);
    admin.login("", &node.admin.token).unwrap();

    let good = || SHA_512.upsertion("bob", "text");
    for (set, delete, code) in [
        (vec![good().with_iterations(4_095)], vec![], 93),
        (vec![good().with_iterations(16_385)], vec![], 93),
        (vec![good().with_salt(vec![0; 129].into())], vec![], 93),
        (vec![good().with_name("".into())], vec![], 93),
        (vec![good(), good().with_mechanism(1)], vec![], 93),
        (vec![good().with_mechanism(3)], vec![], 33),
        (vec![good()], vec![("bob", SHA_512)], 92),
        (vec![good()], vec![("bob", SHA_256)], 91),
    ] {
        assert_eq!(alter(&mut admin, &set, &delete), code, "{set:?}");
    }
    assert_eq!(node.admin.call("GET", "/v1/security/users/bob", &Value::Null).unwrap().status, 404);
}

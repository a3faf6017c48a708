//! A real node with tokens of an identity provider.

use serde_json::{Value, json};
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::issuer::{ALLOWED, Issuer, NOT_ALLOWED, seconds_from_now};
use tidegate_tests::live::Socket;
use tidegate_tests::process::{self, Process};

const ALICE: &str = "200 User:test/alice";

struct Node {
    process: Process,
    admin: String,
    _data: tempfile::TempDir,
}

impl Node {
    /// Starts a node that trusts `issuer`. `settings` are more keys of that issuer, as `key=value`.
    fn start(issuer: &Issuer, settings: &[&str]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let more = settings.iter().map(|setting| format!("--set=auth.jwt.test.{setting}"));
        let arguments: Vec<String> =
            issuer.arguments().into_iter().chain(more).chain(["--set=auth.required=true".to_owned()]).collect();
        let process =
            Process::start_with(data.path(), &arguments.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
        let admin = std::fs::read_to_string(data.path().join("admin.token")).unwrap().trim().to_owned();
        Self { process, admin, _data: data }
    }

    fn send(&self, token: &str, request: Request) -> Answer {
        request.header("authorization", format!("Bearer {token}")).send(self.process.address()).unwrap()
    }

    fn administer(&self, method: &str, target: &str, body: &Value) {
        let response = self.send(
            &self.admin,
            Request::new(method, target).header("content-type", "application/json").body(body.to_string()),
        );
        assert!(response.status < 300, "{}", response.text());
    }

    /// The status, and the principal or why there is none.
    fn who(&self, token: &str) -> String {
        let response = self.send(token, Request::get("/v1/security/whoami"));
        let body = response.json();
        format!(
            "{} {}",
            response.status,
            ["principal", "reason", "code"].iter().find_map(|field| body[field].as_str()).unwrap()
        )
    }

    /// Asks until the response is `expected`. Nothing else reports a fetch in the background.
    fn until_who(&self, token: &str, expected: &str) {
        self.process.until(&format!("the answer is {expected}"), || self.who(token) == expected);
    }

    fn fetches(&self, outcome: &str) -> u32 {
        let page = self.send(&self.admin, Request::get("/metrics")).text();
        let series = format!("tidegate_jwks_fetches_total{{outcome=\"{outcome}\"}} ");
        page.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
    }
}

/// A token of alice with one more or one other claim.
fn token_with(issuer: &Issuer, claim: &str, value: impl Into<Value>) -> String {
    let mut claims = issuer.claims("alice");
    claims[claim] = value.into();
    issuer.sign(&claims, ALLOWED)
}

/// Time, audience, issuer and algorithm are checked. The clocks may differ by a minute.
#[test]
fn tokens_are_checked() {
    let issuer = Issuer::start().unwrap();
    let node = Node::start(&issuer, &[]);
    for (claim, value, expected) in [
        ("exp", json!(seconds_from_now(-10)), ALICE),
        ("exp", json!(seconds_from_now(-61)), "401 expired"),
        ("nbf", json!(seconds_from_now(59)), ALICE),
        ("nbf", json!(seconds_from_now(110)), "401 invalid"),
        ("aud", json!("other"), "401 invalid"),
        ("iss", json!("https://other.example.org"), "401 invalid"),
        ("sub", json!("admin"), "200 User:test/admin"),
    ] {
        assert_eq!(node.who(&token_with(&issuer, claim, value.clone())), expected, "{claim} {value}");
    }
    let other_algorithm = issuer.sign(&issuer.claims("alice"), NOT_ALLOWED);
    assert_eq!((node.who(&other_algorithm).as_str(), issuer.fetches()), ("401 invalid", 1));

    let refusal = node.send(&other_algorithm, Request::get("/v1/topics")).json();
    assert_eq!(refusal["detail"], "the token's algorithm (alg) is not allowed");

    let strict = Node::start(&issuer, &["algorithms=ES256,ES384", "clock.skew.ms=0"]);
    assert_eq!(strict.who(&other_algorithm), ALICE);
    assert_eq!(strict.who(&token_with(&issuer, "exp", seconds_from_now(-1))), "401 expired");
}

/// Many requests with a new key cause one fetch, and so do many with a key that does not exist.
#[test]
fn an_unknown_key_causes_one_fetch() {
    let issuer = Issuer::start().unwrap();
    let forger = Issuer::start().unwrap();
    for (signer, expected) in [(&issuer, ALICE), (&forger, "401 invalid")] {
        let node = Node::start(&issuer, &[]);
        let old = issuer.token("alice");
        assert_eq!(node.who(&old), ALICE);
        let before = issuer.fetches();
        signer.rotate().unwrap();
        let token = signer.sign(&issuer.claims("alice"), ALLOWED);
        std::thread::scope(|scope| {
            for _ in 0..32 {
                scope.spawn(|| assert_eq!(node.who(&token), expected));
            }
        });
        assert_eq!((issuer.fetches() - before, node.fetches("ok")), (1, 2));
        assert_eq!(node.who(&old), ALICE);
    }
}

/// The regular fetch ends the tokens of a key that is no longer published, although they are cached.
#[test]
fn a_removed_key_stops_working() {
    let issuer = Issuer::start().unwrap();
    let node = Node::start(&issuer, &["jwks.refresh.ms=100"]);
    let old = issuer.token("alice");
    assert_eq!(node.who(&old), ALICE);
    issuer.rotate().unwrap();
    issuer.remove_old_keys();
    node.until_who(&old, "401 invalid");
    assert_eq!(node.who(&issuer.token("alice")), ALICE);
}

/// A node starts without its provider and recovers by itself. Known keys outlast the provider.
#[test]
fn the_provider_is_down() {
    let issuer = Issuer::start().unwrap();
    issuer.set_down(true);
    let node = Node::start(&issuer, &["jwks.refresh.ms=100"]);
    assert_eq!(node.who(&issuer.token("alice")), "503 issuer-unavailable");
    assert!(node.send(&issuer.token("alice"), Request::get("/v1/topics")).header("retry-after").is_some());
    assert!(node.process.prints("cannot fetch the issuer's keys") && node.fetches("failed") > 0);
    issuer.set_down(false);
    node.until_who(&issuer.token("alice"), ALICE);

    issuer.set_down(true);
    let unused = issuer.token("bob");
    issuer.rotate().unwrap();
    node.until_who(&issuer.token("alice"), "503 issuer-unavailable");
    assert_eq!(node.who(&unused), "200 User:test/bob");
}

/// The provider's certificate must be one that the node trusts.
#[test]
fn the_provider_has_tls() {
    let (issuer, own) = Issuer::start_with_tls().unwrap();
    let (_, other) = Issuer::start_with_tls().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    for (certificate, expected, logged) in
        [(own, ALICE, "fetched the issuer's keys"), (other, "503 issuer-unavailable", "certificate")]
    {
        std::fs::write(&file, certificate).unwrap();
        let node = Node::start(&issuer, &[&format!("ca.file={}", file.path().display())]);
        assert_eq!(node.who(&issuer.token("alice")), expected);
        assert!(node.process.prints(logged), "{}", node.process.output());
    }
}

/// ACLs apply to a token's groups, with the issuer's prefix.
#[test]
fn groups_have_acls() {
    let issuer = Issuer::start().unwrap();
    let node = Node::start(&issuer, &["groups.claim=realm_access.roles"]);
    node.administer("PUT", "/v1/topics/t", &json!({"partitions": 1}));
    let grant = |principal| json!({"template": "producer", "principal": principal, "topic": {"name": "t"}});
    let deny = json!({"principal": "Group:test/banned", "permission": "deny", "operation": "all", "resource_type": "topic", "name": "t"});
    node.administer(
        "PATCH",
        "/v1/security/acls",
        &json!({"grant": [grant("Group:test/writers"), grant("Group:local")], "add": [deny]}),
    );
    for (roles, status) in [(&["writers"][..], 200), (&[], 403), (&["local"], 403), (&["writers", "banned"], 403)] {
        let token = token_with(&issuer, "realm_access", json!({"roles": roles}));
        let response = node.send(&token, Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#));
        assert_eq!(response.status, status, "{roles:?}: {}", response.text());
    }
}

/// A socket is warned, and is closed when its token ends.
#[test]
fn a_socket_ends_with_its_token() {
    let issuer = Issuer::start().unwrap();
    let node = Node::start(&issuer, &["clock.skew.ms=0"]);
    assert_eq!(node.who(&issuer.token("alice")), ALICE);
    let mut socket = Socket::open(node.process.address(), false).unwrap();
    let end = seconds_from_now(4);
    socket.send(&json!({"op": "hello", "token": token_with(&issuer, "exp", end)})).unwrap();
    let mut frames = vec![socket.frame().unwrap()];
    while frames.last().unwrap()["op"] != "close" {
        frames.push(socket.frame().unwrap());
    }
    assert!(frames.iter().any(|frame| frame["op"] == "token_expiring"), "{frames:?}");
    assert_eq!(frames.last().unwrap()["code"], 4401);
    assert!(seconds_from_now(0) >= end, "the socket was closed early");
}

/// `config show` lists all keys of an issuer under its name.
#[test]
fn the_configuration_is_shown() {
    let (code, out, _) =
        process::run(&["config", "show", "--set=auth.jwt.a.issuer=https://example.org", "--set=auth.jwt.a.audience=b"])
            .unwrap();
    assert_eq!((code, out.lines().filter(|line| line.starts_with("auth.jwt.a.")).count()), (Some(0), 17), "{out}");
}

/// A token is refused if it says that the configured claim for groups is elsewhere. Other claims may be.
#[test]
fn groups_that_are_left_out() {
    let issuer = Issuer::start().unwrap();
    let tokens = [
        token_with(&issuer, "_claim_names", json!({"groups": "src1"})),
        token_with(&issuer, "hasgroups", true),
        token_with(&issuer, "_claim_names", json!({"realm": "src1"})),
        token_with(&issuer, "hasgroups", false),
    ];
    let refused = "401 invalid";
    for (setting, expected) in [
        ("groups.claim=groups", [refused, refused, ALICE, ALICE]),
        ("groups.claim=realm.roles", [ALICE, ALICE, refused, ALICE]),
        ("groups.claim=", [ALICE; 4]),
    ] {
        let node = Node::start(&issuer, &[setting]);
        assert_eq!(tokens.each_ref().map(|token| node.who(token)), expected, "{setting}");
    }
}

/// The audience can be in another claim. Then `aud` alone is not enough, and must not name another service.
#[test]
fn the_audience_in_another_claim() {
    let issuer = Issuer::start().unwrap();
    let node = Node::start(&issuer, &["audience.claim=client_id"]);
    for (mut claims, expected) in [
        (json!({"client_id": "tidegate"}), ALICE),
        (json!({"client_id": "tidegate", "aud": "tidegate"}), ALICE),
        (json!({"client_id": "tidegate", "aud": "other"}), "401 invalid"),
        (json!({"client_id": "other"}), "401 invalid"),
        (json!({"aud": "tidegate"}), "401 invalid"),
    ] {
        for name in ["iss", "sub", "exp"] {
            claims[name] = issuer.claims("alice")[name].clone();
        }
        assert_eq!(node.who(&issuer.sign(&claims, ALLOWED)), expected, "{claims}");
    }
}

/// The keys are fetched with the token that a file has now. Neither the log nor a server that discovery names gets the
/// token.
#[test]
fn keys_for_callers_with_a_token() {
    let issuer = Issuer::start().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    issuer.require_token("first-secret");
    std::fs::write(&file, "first-secret\n").unwrap();
    let node = Node::start(&issuer, &[&format!("jwks.token.file={}", file.path().display()), "jwks.refresh.ms=100"]);
    assert_eq!(node.who(&issuer.token("alice")), ALICE);

    issuer.require_token("second-secret");
    issuer.rotate().unwrap();
    assert!(node.process.prints("the provider refuses the token of jwks.token.file"));
    std::fs::write(&file, "second-secret").unwrap();
    node.until_who(&issuer.token("alice"), ALICE);

    let other = Issuer::start().unwrap();
    other.require_token("second-secret");
    issuer.refer_to(&other);
    assert!(node.process.prints("only if jwks.uri names it"));
    assert!(!node.process.output().contains("-secret"));
}

/// Keys in a file need no provider. A damaged file leaves the known keys, but a node does not start with it.
#[test]
fn keys_in_a_file() {
    let issuer = Issuer::start().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, issuer.jwks()).unwrap();
    let setting = format!("jwks.file={}", file.path().display());
    let node = Node::start(&issuer, &[&setting, "jwks.refresh.ms=100"]);
    let old = issuer.token("alice");
    assert_eq!(node.who(&old), ALICE);

    std::fs::write(&file, "{").unwrap();
    assert!(node.process.prints("the file is not JSON"));
    assert_eq!(node.who(&old), ALICE);
    let [name, audience] = issuer.arguments();
    let (code, _, errors) =
        process::run(&["config", "check", &name, &audience, &format!("--set=auth.jwt.test.{setting}")]).unwrap();
    assert!(code == Some(1) && errors.contains("auth.jwt.test.jwks.file: "), "{errors}");

    issuer.rotate().unwrap();
    issuer.remove_old_keys();
    std::fs::write(&file, issuer.jwks()).unwrap();
    node.until_who(&old, "401 invalid");
    assert_eq!(node.who(&issuer.token("alice")), ALICE);
    assert_eq!(issuer.fetches(), 0);
}

//! The first key, passwords, the cookie, and the audit topic.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::process::{self, Process};

use super::{Caller, Guarded, NULL, audited, node_with, read, status, write};

const WHOAMI: &str = "/v1/security/whoami";

fn basic(caller: &Caller, request: Request, credentials: &str) -> Answer {
    request.header("authorization", format!("Basic {}", STANDARD.encode(credentials))).send(caller.address).unwrap()
}

fn has_text(folder: &std::path::Path, text: &str) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| match path.is_dir() {
        true => has_text(&path, text),
        false => {
            !path.ends_with("admin.token")
                && memchr::memmem::find(&std::fs::read(&path).unwrap_or_default(), text.as_bytes()).is_some()
        }
    })
}

/// The first key is in a private file and in no log. Accounts survive a kill, no other file has a secret, and a lost
/// key can be replaced.
#[test]
fn the_first_start_makes_one_key() {
    let node = node_with(&["t"], &[]);
    let first = node.admin.token.clone();
    assert!(node.process.prints("Ctrl-C") && !node.process.output().contains(&first));
    assert_eq!(std::fs::metadata(node.data().join("admin.token")).unwrap().permissions().mode() & 0o777, 0o600);
    let alice = node.admin.user("alice", &["allow read topic t"]).unwrap();
    node.admin.must("PUT", "/v1/security/users/alice", &json!({"password": "correct horse"})).unwrap();
    audited(&node.admin, 0, &json!({"operation": "putUser", "body": {"password": "(left out)"}}));
    assert!(has_text(&node.data(), "User:alice"));
    for secret in [&first, &alice.token, "correct horse"] {
        assert!(!has_text(&node.data(), secret), "{secret}");
    }

    let node = node.restart(&[]).unwrap();
    assert!(node.process.prints("Ctrl-C") && !node.process.output().contains(&first));
    let alice = node.admin.with(&alice.token);
    assert_eq!((&node.admin.token, read(&alice, "t"), write(&alice, "t", "x")), (&first, 200, 403));

    node.admin.must("DELETE", &node.admin.token_path().unwrap(), &NULL).unwrap();
    let node = node.restart(&[]).unwrap();
    assert_eq!(status(&node.admin, WHOAMI), 401);
    let node = node.restart(&["--set", "auth.admin.recover=true"]).unwrap();
    assert_eq!((status(&node.admin, "/v1/security/users"), status(&node.admin.with(&first), WHOAMI)), (200, 401));
}

/// A person at a terminal sees the first key.
#[test]
fn a_terminal_shows_the_first_key() {
    let data = tempfile::tempdir().unwrap();
    let serve =
        format!("exec {} serve --listen 127.0.0.1:0 --set auth.required=true", process::binary().unwrap().display());
    let (mut terminal, _done) =
        crate::cli::terminal::on_terminal(&format!("{serve} --data-dir {}", data.path().display()));
    let lines = BufReader::new(terminal.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let shown: String = lines.take_while(|line| !line.contains("Ctrl-C")).collect();
    terminal.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    terminal.wait().unwrap();

    let key = std::fs::read_to_string(data.path().join("admin.token")).unwrap();
    assert!(shown.contains(&format!("export TIDEGATE_TOKEN={}", key.trim())), "{shown}");
}

/// A supplied key is in no log and no file of the node. After it is revoked, only a recovery takes the file's key
/// again.
#[test]
fn the_first_key_can_be_supplied() {
    let data = tempfile::tempdir().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let setting = format!("--set=auth.admin.token.file={}", file.path().display());
    let key = format!("tg_{}", "5e".repeat(28));
    std::fs::write(&file, format!("{key}\n")).unwrap();

    for (recovers, expected) in [(false, 200), (false, 401), (true, 200)] {
        let arguments = ["--set=auth.required=true", &setting, &format!("--set=auth.admin.recover={recovers}")];
        let node = Process::start_with(data.path(), &arguments).unwrap();
        let admin = Caller { address: node.address(), token: key.clone() };
        assert_eq!(status(&admin, "/v1/security/users"), expected);
        if expected == 200 {
            admin.must("DELETE", &admin.token_path().unwrap(), &NULL).unwrap();
        } else {
            assert!(node.prints("the key in auth.admin.token.file was not added"));
        }
        assert!(node.prints("Ctrl-C") && !node.output().contains(&key));
        node.kill().unwrap();
    }
    assert!(!data.path().join("admin.token").exists() && !has_text(data.path(), &key));

    std::fs::write(&file, "a weak password").unwrap();
    let (code, _, errors) = process::run(&["config", "check", &setting]).unwrap();
    assert!(code == Some(1) && errors.contains("openssl rand") && !errors.contains("weak"), "{errors}");
}

/// A node on loopback ignores credentials, and writes neither a key nor an audit topic.
#[test]
fn loopback_stays_open() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let caller = Caller { address: node.address(), token: "anything".to_owned() };
    super::create(&caller, "t");
    assert_eq!(caller.must("GET", WHOAMI, &NULL).unwrap()["principal"], "User:ANONYMOUS");
    assert_eq!(status(&caller, "/v1/topics/t?ticket=anything"), 200);
    assert!(!data.path().join("admin.token").exists() && status(&caller, "/v1/topics/__audit") == 404);
}

/// `Basic` takes a password or a key. A wrong password and an unknown user look the same, and guessing is slowed down
/// for both.
#[test]
fn passwords_are_checked_and_guesses_are_limited() {
    let Guarded { admin, process: _process, .. } = &node_with(&[], &[]);
    let whoami = |credentials: &str| basic(admin, Request::get(WHOAMI), credentials);
    let key = admin.user("alice", &[]).unwrap();
    admin.must("PUT", "/v1/security/users/alice", &json!({"password": "pass:word 1", "groups": ["ops"]})).unwrap();
    assert_eq!(
        whoami("alice:pass:word 1").json(),
        json!({"principal": "User:alice", "groups": ["Group:ops"], "method": "password", "super_user": false})
    );
    for credentials in [format!("anybody:{}", key.token), format!("{}:", key.token)] {
        assert_eq!(whoami(&credentials).json()["principal"], "User:alice");
    }
    let minted = basic(admin, Request::json("/v1/security/tokens", "{}"), "alice:pass:word 1").json();
    let minted = admin.with(minted["token"].as_str().unwrap());
    assert_eq!(status(&minted, WHOAMI), 200);
    admin.must("PUT", "/v1/security/users/alice", &json!({"password": "password 2"})).unwrap();
    assert_eq!((status(&minted, WHOAMI), status(&key, WHOAMI), whoami("alice:password 2").status), (401, 200, 200));

    assert_eq!(whoami("alice:pass:word 1").json()["detail"], whoami("nobody:x").json()["detail"]);
    for user in ["alice", "nobody"] {
        let refusal =
            (0..1_000).map(|n| whoami(&format!("{user}:wrong {n}"))).find(|response| response.status != 401).unwrap();
        assert_eq!((refusal.status, &refusal.json()["quota"]), (429, &json!("failed_logins")));
    }
    assert_eq!(status(&key, WHOAMI), 200, "keys are not affected");
}

/// The cookie and `Basic` count only for the node's own pages and for listed origins. Signing out revokes the session.
#[test]
fn ambient_credentials_need_a_known_origin() {
    let node = node_with(&["t"], &["--set", "cors.origins=*", "--set", "auth.cookie.origins=https://app.example"]);
    let session = node.admin.call("POST", "/v1/security/session", &NULL).unwrap();
    let (cookie, attributes) = session.header("set-cookie").unwrap().split_once("; ").unwrap();
    assert!(attributes.contains("HttpOnly; SameSite=Strict") && session.json().get("token").is_none());
    let own = node.process.url();
    let key = format!("Basic {}", STANDARD.encode(format!("x:{}", node.admin.token)));
    for (name, value, expected) in [
        ("origin", own.as_str(), 200),
        ("origin", "https://app.example", 200),
        ("sec-fetch-site", "same-origin", 200),
        ("origin", "https://other.example", 403),
        ("origin", "http://127.0.0.1:1", 403),
        ("origin", "null", 403),
        ("sec-fetch-site", "same-site", 403),
        ("sec-fetch-site", "cross-site", 403),
    ] {
        for (header, credential) in [("cookie", cookie), ("authorization", &key)] {
            let response = Request::get("/v1/topics/t")
                .header(header, credential)
                .header(name, value)
                .send(node.admin.address)
                .unwrap();
            assert_eq!(response.status, expected, "{header} {name}: {value}");
            assert_eq!(response.header("access-control-allow-credentials").is_some(), value == "https://app.example");
            assert!(expected != 200 || response.header("cache-control") == Some("private, no-cache"));
        }
        assert_eq!(
            node.admin.send(Request::get("/v1/topics/t").header(name, value)).unwrap().status,
            200,
            "a bearer token"
        );
    }
    let with_cookie =
        |method, target| Request::new(method, target).header("cookie", cookie).send(node.admin.address).unwrap();
    assert!(with_cookie("DELETE", "/v1/security/session").header("set-cookie").unwrap().contains("Max-Age=0"));
    assert_eq!((with_cookie("GET", WHOAMI).status, status(&node.admin, WHOAMI)), (401, 200));
}

/// A connection that has presented a valid credential gets nothing for another one, or for the same one after its
/// revocation.
#[test]
fn a_connection_is_no_credential() {
    let node = node_with(&["t"], &[]);
    let token = node.admin.mint(&json!({})).unwrap();
    let mut connection = tidegate_tests::http::connect(node.admin.address).unwrap();
    let mut produce = |header: &str| {
        let request = format!("POST /v1/topics/t/raw HTTP/1.1\r\nhost: localhost\r\n{header}content-length: 0\r\n\r\n");
        std::io::Write::write_all(&mut connection, request.as_bytes()).unwrap();
        tidegate_tests::http::read_answer(&mut connection, false).unwrap().status
    };
    let valid = format!("authorization: Bearer {}\r\n", token.token);
    let altered = format!(
        "authorization: Bearer {}{}\r\n",
        &token.token[..58],
        if token.token.ends_with('0') { '1' } else { '0' }
    );
    assert_eq!([&valid, "", &altered, &valid].map(&mut produce), [200, 401, 401, 200]);
    node.admin.must("DELETE", &token.token_path().unwrap(), &NULL).unwrap();
    assert_eq!(produce(&valid), 401);
}

/// Changes, refusals and tokens have their events. Nobody writes to the topic, and reading it needs a permission on the
/// cluster.
#[test]
fn changes_and_refusals_are_audited() {
    let node = node_with(&["t"], &[]);
    let alice = node.admin.user("alice", &["allow all topic *"]).unwrap();
    alice.must("PUT", "/v1/topics/t", &json!({})).unwrap();
    let lenient = |body: String| {
        alice.send(Request::json("/v1/topics", body).header("prefer", "handling=lenient")).unwrap().status
    };
    assert_eq!(lenient(r#"{"name":"unrecorded","x":1e999}"#.to_owned()), 400);
    assert_eq!(
        [70_000, 10].map(|bytes| lenient(json!({"name": "new", "a/b": "x".repeat(bytes)}).to_string())),
        [413, 201]
    );
    assert_eq!(
        (status(&alice, "/v1/cluster"), status(&alice.with(""), "/v1/topics/t?access_token=in-the-url")),
        (403, 401)
    );
    let minted = alice.must("POST", "/v1/security/tokens", &json!({})).unwrap();
    let change = json!({"event": "change", "operation": "createTopic", "principal": "User:alice", "host": "127.0.0.1", "body": {"name": "new"}});
    let changes = audited(&node.admin, 0, &change);
    assert_eq!(
        changes
            .iter()
            .filter(|event| event["principal"] == "User:alice" || event["operation"] == "produceRecords")
            .count(),
        1
    );
    audited(&node.admin, 1, &json!({"operation": "getCluster", "principal": "User:alice", "outcome": "forbidden"}));
    audited(&node.admin, 1, &json!({"path": "/v1/topics/t", "outcome": "unauthenticated"}));
    let tokens = audited(&node.admin, 2, &json!({"operation": "createToken", "created_token_id": minted["id"]}));
    assert!(!json!([changes, tokens]).to_string().contains("tg_"));
    assert_eq!((read(&alice, "__audit"), write(&node.admin, "__audit", "forged")), (403, 422));
    node.admin.alter("add", "alice", &["allow describe cluster"]).unwrap();
    assert_eq!(read(&alice, "__audit"), 200);
}

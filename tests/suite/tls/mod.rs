//! TLS on the client listener: all protocols, files that are wrong or replaced, and certificates of clients.

mod authority;
mod cluster;
mod kafka;
mod refusals;

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;

use authority::{Authority, Caller, Connection, put};
use rcgen::{DnType, ExtendedKeyUsagePurpose, date_time_ymd};
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_tests::http::{self, Request, connect, read_answer};
use tidegate_tests::process::{self, Process};
use tidegate_tests::wait::until;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message, client};

use crate::topic::create_topic;

const HOST: &str = "127.0.0.1";
const BATCHES: &str = "/v1/topics/t/partitions/0/batches?offset=0&max_bytes=67108864";
const RELOAD_FAILURES: &str = "tidegate_tls_reload_failures_total{listener=\"client\"}";
const EXPIRY: &str = "tidegate_tls_certificate_expiry_seconds{listener=\"client\"}";

/// A node with TLS. Its folder has `cert.pem`, `key.pem` and `data`.
struct Site {
    node: Process,
    at: SocketAddr,
    authority: Authority,
    /// A client without a certificate.
    caller: Caller,
    folder: TempDir,
}

impl Site {
    fn new(keys: &[&str]) -> Self {
        Self::in_folder(tempfile::tempdir().unwrap(), keys)
    }

    /// A node that asks for certificates of `clients`, which is in `ca.pem`.
    fn asking(auth: &str, clients: &Authority, keys: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = put(folder.path(), "ca.pem", &clients.pem());
        Self::in_folder(
            folder,
            &[&[format!("tls.client.auth={auth}").as_str(), &format!("tls.client.ca.file={file}")], keys].concat(),
        )
    }

    fn in_folder(folder: TempDir, keys: &[&str]) -> Self {
        let authority = Authority::new("servers");
        let own = authority.server(HOST);
        let certificate = format!("tls.certificate.file={}", put(folder.path(), "cert.pem", &own.certificate));
        let key = format!("tls.key.file={}", put(folder.path(), "key.pem", &own.key));
        let keys = [&[certificate.as_str(), &key, "tls.reload.interval.ms=10"], keys].concat();
        let arguments: Vec<_> = keys.into_iter().flat_map(|key| ["--set", key]).collect();
        let node = Process::start_with(&folder.path().join("data"), &arguments).unwrap();
        Self { at: node.address(), node, caller: authority.caller(None), authority, folder }
    }

    fn put(&self, name: &str, content: &str) {
        put(self.folder.path(), name, content);
    }
}

/// Sends a GET and keeps the connection open.
fn get(connection: &mut Connection, target: &str) -> http::Answer {
    connection.write_all(format!("GET {target} HTTP/1.1\r\nhost: {HOST}\r\n\r\n").as_bytes()).unwrap();
    read_answer(connection, false).unwrap()
}

/// Writes 18 MB, more than the sockets hold, on a node without TLS. Returns the batches as it sends them with
/// `sendfile`.
fn plain_batches(data: &Path) -> Vec<u8> {
    let node = Process::start(data).unwrap();
    create_topic(node.address(), r#"{"name":"t","partitions":1}"#);
    for n in 0..20 {
        let value: Vec<u8> =
            (0..900_000).map(|i| u8::try_from((i * 7 + n * 13 + i / 251) % 255 + 1).unwrap()).collect();
        let request =
            Request::new("POST", "/v1/topics/t/raw").header("content-type", "application/octet-stream").body(value);
        assert_eq!(request.send(node.address()).unwrap().status, 200);
    }
    let batches = http::get(node.address(), BATCHES).unwrap().body;
    http::await_metric(
        node.address(),
        "tidegate_fetch_bytes_total{path=\"sendfile\"}",
        batches.len().try_into().unwrap(),
    )
    .unwrap();
    node.terminate().unwrap();
    node.wait().unwrap();
    batches
}

/// HTTP/1.1 and HTTP/2 are chosen by ALPN. Both return the batches of a plain read, and none of them by `sendfile`.
#[test]
fn batches_equal_the_plain_read() {
    let folder = tempfile::tempdir().unwrap();
    let plain = plain_batches(&folder.path().join("data"));
    assert!(plain.len() > 18_000_000);
    let Site { node, at, caller, folder: _folder, .. } = Site::in_folder(folder, &[]);
    assert!(node.prints(&format!("curl -X PUT https://{at}/v1/topics/hello")));

    let mut connection = caller.connect(at).unwrap();
    for _ in 0..2 {
        assert!(get(&mut connection, BATCHES).body == plain);
    }
    for (protocol, version) in [("h2", reqwest::Version::HTTP_2), ("http/1.1", reqwest::Version::HTTP_11)] {
        let mut config = caller.0.clone();
        config.alpn_protocols = vec![protocol.into()];
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = http::library().no_proxy().tls_backend_preconfigured(config).build().unwrap();
            let response = client.get(format!("https://{at}{BATCHES}")).send().await.unwrap();
            assert_eq!(response.version(), version);
            assert!(response.bytes().await.unwrap() == plain, "{protocol}");
        });
    }
    let by = |path| caller.metric(at, &format!("tidegate_fetch_bytes_total{{path=\"{path}\"}}"));
    assert_eq!((by("sendfile"), by("copy")), (0, 4 * plain.len() as u64));
}

/// A WebSocket gets records that are written later, and is closed in order when the node stops.
#[test]
fn sockets_work() {
    let Site { node, at, caller, folder: _folder, .. } = Site::new(&[]);
    caller.must(at, &Request::json("/v1/topics", r#"{"name":"t","partitions":1}"#));
    let request =
        ClientRequestBuilder::new(format!("wss://{at}/v1/ws").parse().unwrap()).with_sub_protocol("tidegate.v1.json");
    let (mut socket, _) = client(request, caller.connect(at).unwrap()).unwrap();
    let subscribe = json!({"op": "subscribe", "id": 1, "sub": 1, "topic": "t", "from": {"at": "earliest"}});
    for frame in [json!({"op": "hello"}), subscribe] {
        socket.send(Message::text(frame.to_string())).unwrap();
    }
    // The value needs two records of TLS.
    let value = "x".repeat(20_000);
    caller.must(at, &Request::json("/v1/topics/t/records", json!({"records": [{"value": value}]}).to_string()));
    let mut frames =
        std::iter::repeat_with(|| serde_json::from_slice::<Value>(&socket.read().unwrap().into_data()).unwrap());
    let frame = frames.find(|frame| frame["op"] == "records" || frame["op"] == "error").unwrap();
    assert!(frame["records"][0]["value"] == value, "{frame}");
    node.terminate().unwrap();
    while !socket.read().unwrap().is_close() {}
    drop(socket);
    assert!(node.wait().unwrap().0.success());
}

/// Plain HTTP gets advice, also while it sends a body. A connection without a byte is no failure.
#[test]
fn plain_http_gets_advice() {
    let site = Site::new(&[]);
    drop(connect(site.at).unwrap());
    for request in [Request::get("/livez"), Request::json("/v1/topics", vec![b' '; 32 << 20])] {
        let mut stream = connect(site.at).unwrap();
        stream.write_all(&request.bytes(site.at)).unwrap();
        let response = read_answer(&mut stream, false).unwrap();
        assert_eq!((response.status, response.text().contains("use https://")), (400, true));
    }
    let failures = || site.caller.metric(site.at, "tidegate_tls_handshake_failures_total");
    until("both are counted", || failures() >= 2);
    assert_eq!(failures(), 2);
    let (_, _, error) = process::run(&["topic", "list", "--server", &site.node.url()]).unwrap();
    assert!(error.contains("need https://"), "{error}");
}

/// A handshake that does not go on ends at the head's timeout, and does not hold up a stop.
#[test]
fn unfinished_handshakes_end() {
    let begin = |site: &Site| {
        let mut stream = connect(site.at).unwrap();
        stream.write_all(&[0x16, 3, 1]).unwrap();
        stream
    };
    let site = Site::new(&["limit.head.timeout.ms=100"]);
    assert_eq!(begin(&site).read(&mut [0]).unwrap(), 0);

    let site = Site::new(&["limit.head.timeout.ms=86400000"]);
    let _stream = begin(&site);
    assert!(site.caller.is_accepted(site.at));
    site.node.terminate().unwrap();
    let (status, output) = site.node.wait().unwrap();
    assert!(status.success() && !output.contains("cut off"), "{output}");
}

/// Half a pair is refused with one warning. The whole pair is used for new connections, and the old ones go on.
#[test]
fn certificates_are_reloaded() {
    let site = Site::new(&[]);
    let next = Authority::new("next");
    let at = site.at;
    let renewed = next.sign(HOST, |params| params.not_after = date_time_ymd(2100, 1, 1));
    let mut old = site.caller.connect(at).unwrap();
    assert_eq!(get(&mut old, "/livez").status, 200);
    assert!(site.caller.metric(at, EXPIRY) > 4_102_444_800);

    site.put("cert.pem", &renewed.certificate);
    assert!(site.node.prints("the key does not belong to the first certificate"));
    // The node checks the files twenty times meanwhile. Checks without a result have no event.
    std::thread::sleep(std::time::Duration::from_millis(200));
    assert_eq!((site.caller.metric(at, RELOAD_FAILURES), site.node.output().matches("are not used").count()), (1, 1));
    std::fs::remove_file(site.folder.path().join("key.pem")).unwrap();
    assert!(site.node.prints("key.pem: No such file"));
    assert_eq!(site.caller.metric(at, RELOAD_FAILURES), 2);

    site.put("key.pem", &renewed.key);
    assert!(site.node.prints("TLS files reloaded"));
    assert_eq!(next.caller(None).metric(at, EXPIRY), 4_102_444_800);
    assert!(site.caller.refusal(at).contains("UnknownIssuer"));
    assert_eq!(get(&mut old, "/livez").status, 200);
}

/// A certificate that is sent must be valid. Only `required` refuses clients without one. A new authority replaces the
/// old one.
#[test]
fn certificates_of_clients() {
    let clients = Authority::new("clients");
    let foreign = Authority::new("foreign");
    let subject = [(DnType::CommonName, "app")];
    for auth in ["requested", "required"] {
        let site = Site::asking(auth, &clients, &[]);
        let at = site.at;
        let with = |identity| site.authority.caller(Some(&identity));
        let known = with(clients.client(&subject));
        let stranger = with(foreign.client(&subject));
        assert!(known.is_accepted(at));
        assert_eq!(site.caller.is_accepted(at), auth == "requested");
        assert!(stranger.refusal(at).contains("UnknownCA"));
        let expired = clients.sign("app", |params| params.not_after = date_time_ymd(2020, 1, 1));
        assert!(with(expired).refusal(at).contains("CertificateExpired"));

        site.put("ca.pem", &foreign.pem());
        assert!(site.node.prints("TLS files reloaded"));
        assert!(stranger.is_accepted(at) && known.refusal(at).contains("UnknownCA"));
    }
}

/// The subject of a certificate is a principal, which ACLs apply to. A client without a subject or a certificate is
/// nobody.
#[test]
fn subjects_are_principals() {
    let clients = Authority::new("clients");
    let site = Site::asking("requested", &clients, &["auth.required=true"]);
    let at = site.at;
    let with = |subject: &[_]| site.authority.caller(Some(&clients.client(subject)));
    let app = with(&[(DnType::OrganizationName, "Example"), (DnType::CommonName, "app")]);
    let lookalike = with(&[(DnType::CommonName, "app,O=Example")]);
    let whoami = Request::get("/v1/security/whoami");
    for (caller, principal) in [(&app, "User:CN=app,O=Example"), (&lookalike, r"User:CN=app\,O\=Example")] {
        let seen = caller.must(at, &whoami).json();
        assert_eq!((&seen["principal"], &seen["method"]), (&json!(principal), &json!("certificate")));
        assert!(seen["expires_at"].is_i64(), "{seen}");
    }
    for (scheme, status) in [("https", 200), ("http", 403)] {
        assert_eq!(app.send(at, &whoami.clone().header("origin", format!("{scheme}://{at}"))).unwrap().status, status);
    }
    for nobody in [&site.caller, &with(&[])] {
        assert_eq!(nobody.send(at, &whoami).unwrap().status, 401);
    }

    let key = std::fs::read_to_string(site.folder.path().join("data/admin.token")).unwrap();
    let as_admin =
        |request: Request| site.caller.must(at, &request.header("authorization", format!("Bearer {}", key.trim())));
    as_admin(Request::json("/v1/topics", r#"{"name":"t","partitions":1}"#));
    let produce = |caller: &Caller| {
        caller.send(at, &Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#)).unwrap().status
    };
    assert_eq!(produce(&app), 403);
    let grant =
        json!({"grant": [{"template": "producer", "principal": "User:CN=app,O=Example", "topic": {"name": "t"}}]});
    as_admin(
        Request::new("PATCH", "/v1/security/acls").header("content-type", "application/json").body(grant.to_string()),
    );
    assert_eq!((produce(&app), produce(&lookalike)), (200, 403));
}

/// A node does not start with wrong files. The error names the key and the reason, and no line of a private key.
#[test]
fn wrong_files_are_start_errors() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("a");
    let only = |usage| authority.sign(HOST, |params| params.extended_key_usages = vec![usage]);
    let good = authority.server(HOST);
    let server = only(ExtendedKeyUsagePurpose::ServerAuth);
    let client = only(ExtendedKeyUsagePurpose::ClientAuth);
    for (name, identity) in [("good", &good), ("server", &server), ("client", &client)] {
        put(folder.path(), &format!("{name}.pem"), &identity.certificate);
        put(folder.path(), &format!("{name}.key"), &identity.key);
    }
    put(folder.path(), "ca.pem", &authority.pem());
    put(folder.path(), "foreign.pem", &Authority::new("b").pem());
    put(folder.path(), "cut.pem", &good.certificate[..200]);
    put(folder.path(), "cut.key", &good.key[..150]);
    for (keys, key, reason) in [
        ("certificate=good.pem", "certificate", "it needs tls.key.file"),
        ("key=good.key", "key", "it needs tls.certificate.file"),
        ("certificate=none.pem key=good.key", "certificate", "No such file"),
        ("certificate=good.key key=good.pem", "certificate", "it has no certificate in PEM"),
        ("certificate=cut.pem key=good.key", "certificate", "it is incomplete"),
        ("certificate=good.pem key=cut.key", "key", "it has no complete private key"),
        ("certificate=good.pem key=server.key", "key", "does not belong to the first certificate"),
        ("certificate=client.pem key=client.key", "certificate", "lacks serverAuth"),
        ("certificate=good.pem key=good.key client.ca=ca.pem", "client.ca", "it needs tls.client.auth"),
        ("peer.certificate=good.pem peer.key=good.key", "peer.certificate", "it needs tls.peer.ca.file"),
        ("peer.certificate=good.pem peer.key=good.key peer.ca=good.key", "peer.ca", "it has no certificate in PEM"),
        (
            "peer.certificate=good.pem peer.key=good.key peer.ca=foreign.pem",
            "peer.certificate",
            "other nodes would refuse it",
        ),
        (
            "peer.certificate=server.pem peer.key=server.key peer.ca=ca.pem",
            "peer.certificate",
            "other nodes would refuse it",
        ),
    ] {
        let set =
            |pair: &str| format!("--set=tls.{}", pair.replace('=', &format!(".file={}/", folder.path().display())));
        let keys: Vec<_> = keys.split(' ').map(set).collect();
        let arguments: Vec<_> = ["config", "check"].into_iter().chain(keys.iter().map(String::as_str)).collect();
        let (code, _, error) = process::run(&arguments).unwrap();
        assert!(
            code != Some(0) && error.contains(&format!("tls.{key}.file: ")) && error.contains(reason),
            "{keys:?}: {error}"
        );
        assert!(!error.contains(good.key.lines().nth(1).unwrap()));
    }
    let (_, _, error) = process::run(&["config", "check", "--set", "tls.client.auth=required"]).unwrap();
    assert!(error.contains("it needs tls.client.ca.file"), "{error}");
}

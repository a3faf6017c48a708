//! The client and all commands behind a proxy that wants https, a path prefix and headers.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, HOST, LOCATION, TRANSFER_ENCODING};
use axum::response::{IntoResponse, Response};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;
use tidegate_tests::http;
use tidegate_tests::process::{Process, binary};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::guide::behind_a_proxy;
use crate::cli::records::{Ran, end};

const TOKEN: &str = "letmein";

/// Accepts connections with TLS. Failed handshakes are ignored.
struct Encrypted {
    listener: TcpListener,
    acceptor: TlsAcceptor,
}

impl axum::serve::Listener for Encrypted {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            let Ok((stream, address)) = self.listener.accept().await else { continue };
            if let Ok(stream) = self.acceptor.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Makes a certificate for `localhost` in the way that most guides show.
fn make_certificate(folder: &Path) {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=localhost \
        -addext subjectAltName=DNS:localhost -keyout key.pem -out cert.pem";
    let made = Command::new("openssl")
        .args(arguments.split_whitespace())
        .current_dir(folder)
        .output()
        .expect("openssl is installed");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
}

struct Front {
    client: reqwest::Client,
    node: SocketAddr,
    /// Another server, to which the path `/moved` is redirected.
    other: SocketAddr,
}

/// Passes requests below `/events` to the node, if they have the right headers.
async fn pass(State(front): State<Arc<Front>>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let target = parts.uri.path_and_query().unwrap().as_str();
    if let Some(target) = target.strip_prefix("/moved") {
        return (StatusCode::PERMANENT_REDIRECT, [(LOCATION, format!("http://{}{target}", front.other))])
            .into_response();
    }
    let has =
        |name: &str, value: &str| parts.headers.get(name).is_some_and(|found| found.as_bytes() == value.as_bytes());
    if !has(AUTHORIZATION.as_str(), &format!("Bearer {TOKEN}")) || !has("x-team", "blue") {
        return (StatusCode::UNAUTHORIZED, "who are you?").into_response();
    }
    let Some(target) = target.strip_prefix("/events") else { return StatusCode::NOT_FOUND.into_response() };
    let mut headers = parts.headers.clone();
    headers.remove(HOST);
    let body = reqwest::Body::wrap_stream(body.into_data_stream());
    let sent = front
        .client
        .request(parts.method, format!("http://{}{target}", front.node))
        .headers(headers)
        .body(body)
        .send()
        .await;
    let response = sent.unwrap();
    let status = response.status();
    let mut headers = response.headers().clone();
    headers.remove(TRANSFER_ENCODING);
    (status, headers, Body::from_stream(response.bytes_stream())).into_response()
}

/// A node behind a proxy, and the home directory of a user.
struct Site {
    node: Process,
    port: u16,
    folder: TempDir,
    /// The requests that arrived at the other server.
    elsewhere: Arc<AtomicU64>,
    runtime: Runtime,
}

impl Site {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        make_certificate(folder.path());
        let file = |name: &str| std::fs::read(folder.path().join(name)).unwrap();
        let certificates = CertificateDer::pem_slice_iter(&file("cert.pem")).collect::<Result<_, _>>().unwrap();
        let key = PrivateKeyDer::from_pem_slice(&file("key.pem")).unwrap();
        let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions();
        let mut tls = tls.unwrap().with_no_client_auth().with_single_cert(certificates, key).unwrap();
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let node = Process::start(&folder.path().join("data")).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let elsewhere = Arc::<AtomicU64>::default();
        let port = runtime.block_on(async {
            let [listener, other] =
                [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
            let port = listener.local_addr().unwrap().port();
            let client = http::library().no_proxy().build().unwrap();
            let front = Arc::new(Front { client, node: node.address(), other: other.local_addr().unwrap() });
            let listener = Encrypted { listener, acceptor: TlsAcceptor::from(Arc::new(tls)) };
            tokio::spawn(axum::serve(listener, Router::new().fallback(pass).with_state(front)).into_future());
            let count = Arc::clone(&elsewhere);
            let counting =
                Router::new().fallback(move || async move { count.fetch_add(1, Ordering::SeqCst).to_string() });
            tokio::spawn(axum::serve(other, counting).into_future());
            port
        });
        Self { node, port, folder, elsewhere, runtime }
    }

    /// Runs a command in the user's home directory. Variables can stand before it, as in a shell. No output may show
    /// the token.
    fn run(&self, line: &str, input: &str) -> Ran {
        let mut command = Command::new(binary().unwrap());
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TIDEGATE_")) {
            command.env_remove(name);
        }
        command.env("HOME", self.folder.path()).env_remove("XDG_CONFIG_HOME").current_dir(self.folder.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let line = line.replace("PORT", &self.port.to_string());
        let mut words = line.split_whitespace().peekable();
        while let Some((name, value)) =
            words.next_if(|word| word.starts_with("TIDEGATE_")).and_then(|word| word.split_once('='))
        {
            command.env(name, value);
        }
        let mut child = command.args(words).spawn().unwrap();
        drop(child.stdin.take().unwrap().write_all(input.as_bytes()));
        let ran = end(child);
        assert!(!String::from_utf8_lossy(&ran.out).contains(TOKEN) && !ran.err.contains(TOKEN), "{line}: {ran:?}");
        ran
    }
}

/// Every kind of command works with a context that has the address, the authority and the headers.
#[test]
fn commands_behind_a_proxy() {
    let site = Site::new();
    std::fs::write(site.folder.path().join("token"), format!("{TOKEN}\n")).unwrap();
    site.run("context add cloud https://localhost:PORT/events --ca cert.pem --token @token --header X-Team:blue", "")
        .ok();
    for (line, input, output) in [
        ("context list", "", "cloud"),
        ("context list -o wide", "", "authorization, x-team"),
        ("context list -o json", "", "\"x-team\""),
        ("topic create t -p 2", "", ""),
        ("produce t -p 1 --key a", "one\ntwo\n", ""),
        ("consume t -f %v;", "", "one;two;"),
        ("tail t -n 1 -o ndjson", "", "two"),
        ("find t --key a --all-partitions -o ndjson", "", "one"),
        ("topic list", "", "t"),
        ("cluster status", "", "healthy"),
        ("ready", "", "ready"),
        ("backup create copy", "", ""),
        ("topic delete t --yes", "", ""),
        ("backup restore copy", "", ""),
        ("consume t -f %v;", "", "one;two;"),
        ("bench e2e --records 20 --connections 1 -o json", "", "\"status\""),
        ("bench produce --records 40 --connections 1 --in-flight 2 -o json", "", "\"status\""),
    ] {
        let ran = site.run(line, input).ok();
        assert!(String::from_utf8_lossy(&ran.out).contains(output), "{line}: {ran:?}");
    }
    let doctor = site.run("doctor", "");
    assert!(String::from_utf8_lossy(&doctor.out).contains("answers in"), "{doctor:?}");
}

/// A missing login, an unknown authority and a wrong address have errors that say what to do.
#[test]
fn mistakes_behind_a_proxy() {
    let site = Site::new();
    let server = "--server https://localhost:PORT/events";
    let head = format!("topic list {server} --ca cert.pem --http-header X-Team:blue");
    site.run(&format!("{head} --token @-"), TOKEN).ok();
    site.run(&head, "").failed(4, &["--token"]);
    site.run(&format!("topic list {server}"), "").failed(1, &["not accepted", "--ca"]);
    site.run("topic list --ca cert.pem --server https://127.0.0.1:PORT", "").failed(1, &["not valid for name"]);
    site.run(&format!("topic list --server https://{}", site.node.address()), "").failed(5, &["does not speak TLS"]);
    site.run("topic list --ca cert.pem --server https://localhost:PORT/moved", "")
        .failed(1, &["redirect to http://127.0.0.1"]);
    site.run("topic list --header X:1", "").failed(2, &["--http-header"]);
    site.run(&format!("topic list --http-header {TOKEN}"), "").failed(2, &["'Name: value'"]);
    site.run(&format!("topic list --server https://me:{TOKEN}@localhost"), "").failed(2, &["password"]);
    // The first line of standard input is the token, the others are records.
    site.run(&format!("topic create t {server} --ca cert.pem --http-header X-Team:blue --token @-"), TOKEN).ok();
    let produce = format!("produce t {server} --ca cert.pem --http-header X-Team:blue --token @-");
    site.run(&produce, &format!("{TOKEN}\na\nb\n")).failed(0, &["2 records"]);
}

/// The environment's token is for the environment's server, and not for another one that a flag names.
#[test]
fn tokens_of_the_environment() {
    let site = Site::new();
    let url = "https://localhost:PORT/events";
    let list = "topic list --ca cert.pem --http-header X-Team:blue";
    site.run(&format!("context add cloud {url}"), "").ok();
    for (variables, flag, code) in [
        ("", format!("--server {url}"), 0),
        ("TIDEGATE_SERVER=https://localhost:PORT/events", String::new(), 0),
        ("TIDEGATE_SERVER=https://localhost:PORT/events", format!("--server {url}"), 0),
        ("TIDEGATE_SERVER=http://other.example", format!("--server {url}"), 4),
        ("TIDEGATE_SERVER=http://other.example", "--context cloud".to_owned(), 4),
        ("TIDEGATE_CONTEXT=other", format!("--server {url}"), 4),
        ("TIDEGATE_CONTEXT=other", "--context cloud".to_owned(), 4),
        ("TIDEGATE_CONTEXT=cloud", "--context cloud".to_owned(), 0),
    ] {
        let ran = site.run(&format!("TIDEGATE_TOKEN={TOKEN} {variables} {list} {flag}"), "");
        assert_eq!(ran.code, Some(code), "{variables} {flag}: {ran:?}");
    }
}

/// The client sends its headers to the server that it was given, and does not follow a redirect to another one.
#[test]
fn headers_go_to_one_server() {
    let site = Site::new();
    let pem = std::fs::read(site.folder.path().join("cert.pem")).unwrap();
    site.runtime.block_on(async {
        let address = |path: &str| format!("https://localhost:{}/{path}", site.port);
        let client = behind_a_proxy(&address("events"), TOKEN, pem.clone()).await.unwrap();
        assert!(client.list_topics("").await.unwrap().is_empty());
        let wrong = behind_a_proxy(&address("events"), "wrong", pem.clone()).await.unwrap_err();
        assert_eq!(wrong.problem().unwrap().status, Some(401));
        let moved = behind_a_proxy(&address("moved"), TOKEN, pem).await.unwrap_err();
        assert_eq!(moved.problem().unwrap().status, Some(308));
        assert_eq!(site.elsewhere.load(Ordering::SeqCst), 0);
    });
}

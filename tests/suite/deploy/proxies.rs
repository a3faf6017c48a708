//! The proxies in the guide. Their configurations run as they are on the page, with other ports, files and the address
//! of a node.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tidegate_tests::guarded::{Guarded, acl};
use tidegate_tests::http;
use tidegate_tests::ports::ReservedPort;
use tidegate_tests::process::Process;
use tidegate_tests::skip::installed;
use tidegate_tests::wait::{TIMEOUT, poll, until};

/// The name in the guide.
pub(super) const NAME: &str = "log.example.com";

/// The block of this language on the page, with each of `changes` made.
fn example(language: &str, changes: &[(&str, &str)]) -> String {
    let page = super::read("docs/guide/deploy.md");
    let block = page.split_once(&format!("```{language}\n")).and_then(|(_, rest)| rest.split_once("```")).unwrap().0;
    changes.iter().fold(block.to_owned(), |text, (from, to)| {
        assert!(text.contains(from), "the example has no '{from}'");
        text.replace(from, to)
    })
}

/// Creates a certificate for [`NAME`]. Returns a file with the certificate and its key.
fn certificate(folder: &Path) -> PathBuf {
    let key = folder.join("key.pem");
    let certificate = folder.join("certificate.pem");
    let both = folder.join("both.pem");
    let made = Command::new("openssl")
        .args(["req", "-x509", "-nodes", "-newkey", "rsa:2048", "-days", "2", "-subj", &format!("/CN={NAME}")])
        .args(["-addext", &format!("subjectAltName=DNS:{NAME}"), "-keyout"])
        .arg(&key)
        .arg("-out")
        .arg(&certificate)
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    std::fs::write(&both, std::fs::read_to_string(&certificate).unwrap() + &std::fs::read_to_string(&key).unwrap())
        .unwrap();
    both
}

/// A running proxy.
pub(super) struct Proxy {
    child: Child,
    pub(super) port: u16,
    certificate: PathBuf,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Proxy {
    /// Starts the proxy and waits until it accepts connections.
    fn start(command: &mut Command, port: u16, certificate: PathBuf) -> Self {
        let mut proxy = Self { child: command.stdin(Stdio::null()).spawn().unwrap(), port, certificate };
        until("the proxy listens", || {
            let is_listening = TcpStream::connect(("127.0.0.1", port)).is_ok();
            assert!(is_listening || proxy.child.try_wait().unwrap().is_none(), "the proxy has ended");
            is_listening
        });
        proxy
    }

    /// A request as a page of `https://log.example.com` sends it.
    fn curl(&self, path: &str, arguments: &[&str]) -> Command {
        let port = self.port;
        let mut command = Command::new("curl");
        command.args([
            "-sS",
            "--fail-with-body",
            "--max-time",
            "60",
            "--noproxy",
            "*",
            "-H",
            &format!("origin: https://{NAME}"),
        ]);
        command.args(["--resolve", &format!("{NAME}:{port}:127.0.0.1"), "--cacert"]).arg(&self.certificate);
        command
            .arg(format!("https://{NAME}:{port}{path}"))
            .args(arguments)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    fn call(&self, path: &str, arguments: &[&str]) -> Vec<u8> {
        done(self.curl(path, arguments).spawn().unwrap())
    }
}

/// The response of a request that has succeeded.
fn done(request: Child) -> Vec<u8> {
    let output = request.wait_with_output().unwrap();
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout)
    );
    output.stdout
}

/// Writes and reads through the proxy: small and large requests and responses, a long poll, a stream.
fn use_through(proxy: &Proxy, node: SocketAddr, folder: &Path) {
    const LINES: usize = 64;
    proxy.call("/v1/topics/t", &["-X", "PUT", "-d", "{}"]);
    let large = folder.join("large.txt");
    std::fs::write(&large, format!("{}\n", "x".repeat(512 << 10)).repeat(LINES)).unwrap();
    let text = ["-X", "POST", "-H", "content-type: text/plain", "-T"];
    proxy.call("/v1/topics/t/records/stream", &[&text[..], &[large.to_str().unwrap()]].concat());
    let all = "/v1/topics/t/partitions/0/batches?offset=0&max_bytes=67108864";
    let direct = http::get(node, all).unwrap();
    assert!(direct.status == 200 && direct.body.len() > 32 << 20, "{}", direct.body.len());
    assert!(proxy.call(all, &[]) == direct.body, "a large response was changed");

    let after = |offset: usize| format!("/v1/topics/t/partitions/0/records?offset={offset}&max_wait_ms=55000");
    let poll = proxy.curl(&after(LINES), &[]).spawn().unwrap();
    http::await_metric(node, "tidegate_waiting_requests{api=\"fetch\"}", 1).unwrap();
    proxy.call(
        "/v1/topics/t/records",
        &["-H", "content-type: application/json", "-d", r#"{"records":[{"value":"awaited"}]}"#],
    );
    assert!(String::from_utf8(done(poll)).unwrap().contains("awaited"));

    // The first line is written before the second is sent.
    let mut stream =
        proxy.curl("/v1/topics/t/records/stream", &[&text[..], &["-"]].concat()).stdin(Stdio::piped()).spawn().unwrap();
    let mut body = stream.stdin.take().unwrap();
    body.write_all(b"first\n").unwrap();
    assert!(http::get(node, &after(LINES + 1)).unwrap().text().contains("first"));
    body.write_all(b"second\n").unwrap();
    drop(body);
    let response: serde_json::Value = serde_json::from_slice(&done(stream)).unwrap();
    assert_eq!(response["committed_records"], 2, "{response}");
}

/// Starts nginx in front of `node`, with its files in `folder`.
pub(super) fn nginx(program: &Path, node: SocketAddr, folder: &Path) -> Proxy {
    let reserved = ReservedPort::new().unwrap();
    let port = reserved.address().port();
    let certificate = certificate(folder);
    let file = certificate.to_str().unwrap();
    let server = example(
        "nginx",
        &[
            ("listen 443 ssl", &format!("listen 127.0.0.1:{port} ssl")),
            ("/etc/ssl/log.example.com.pem", file),
            ("/etc/ssl/log.example.com.key", file),
            ("127.0.0.1:8080", &node.to_string()),
        ],
    );
    let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .iter()
        .map(|name| format!("{name}_temp_path {name};\n"))
        .collect();
    let text = format!(
        "daemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr;\nevents {{}}\nhttp {{\naccess_log off;\n{temporary}{server}}}\n"
    );
    let config = folder.join("nginx.conf");
    std::fs::write(&config, text).unwrap();
    let mut command = Command::new(program);
    command.arg("-p").arg(folder).arg("-c").arg(&config).args(["-e", "stderr"]);
    Proxy::start(&mut command, port, certificate)
}

/// Starts HAProxy in front of `node`, with its files and the socket `stats` in `folder`.
pub(super) fn haproxy(program: &Path, node: SocketAddr, folder: &Path) -> Proxy {
    let reserved = ReservedPort::new().unwrap();
    let port = reserved.address().port();
    let certificate = certificate(folder);
    let changed = example(
        "haproxy",
        &[
            ("bind :443 ssl", &format!("bind 127.0.0.1:{port} ssl")),
            ("/etc/ssl/log.example.com.pem", certificate.to_str().unwrap()),
            ("127.0.0.1:8080", &node.to_string()),
        ],
    );
    let config = folder.join("haproxy.cfg");
    let stats = folder.join("stats");
    std::fs::write(&config, format!("global\n    stats socket {}\n\n{changed}", stats.display())).unwrap();
    let mut command = Command::new(program);
    command.arg("-db").arg("-f").arg(&config);
    Proxy::start(&mut command, port, certificate)
}

fn start_node(data: &Path) -> Process {
    Process::start_with(data, &["--set", &format!("allowed.hosts={NAME}")]).unwrap()
}

/// nginx with the guide's configuration passes everything on, and lines of a stream as they arrive.
#[test]
fn nginx_as_in_the_guide() {
    let Some(program) = installed("nginx") else { return };
    let folder = tempfile::tempdir().unwrap();
    let node = start_node(&folder.path().join("data"));
    use_through(&nginx(&program, node.address(), folder.path()), node.address(), folder.path());
}

/// The status of the last health check of HAProxy's only server, such as `L7OK`, as soon as there is one that is not
/// in `ignored`.
fn checked(stats: &Path, ignored: &[&str]) -> String {
    let probe = || {
        // HAProxy may bind this socket after the port.
        let mut socket = UnixStream::connect(stats).ok()?;
        socket.write_all(b"show stat\n").unwrap();
        let mut table = String::new();
        socket.read_to_string(&mut table).unwrap();
        let cells = |line: &str| line.split(',').map(str::to_owned).collect::<Vec<_>>();
        let column = cells(table.lines().next().unwrap()).iter().position(|name| name == "check_status").unwrap();
        let server = cells(table.lines().find(|line| line.contains(",node1,")).unwrap());
        // `INI` and `*` stand for checks that have not ended.
        let status = server[column].trim_start_matches("* ");
        (!["", "INI"].contains(&status) && !ignored.contains(&status)).then(|| status.to_owned())
    };
    poll(TIMEOUT, probe).unwrap_or_else(|| panic!("HAProxy shows no other status than {ignored:?}"))
}

/// HAProxy with the guide's configuration passes everything on, and its health check follows the node.
#[test]
fn haproxy_as_in_the_guide() {
    let Some(program) = installed("haproxy") else { return };
    let folder = tempfile::tempdir().unwrap();
    let node = start_node(&folder.path().join("data"));
    let stats = folder.path().join("stats");
    let proxy = haproxy(&program, node.address(), folder.path());
    assert_eq!(checked(&stats, &[]), "L7OK");
    use_through(&proxy, node.address(), folder.path());
    let _refusing = node.port();
    node.kill().unwrap();
    // The kill can interrupt a check, which then ends with a reset connection or without a response.
    assert_eq!(checked(&stats, &["L7OK", "SOCKERR", "L7RSP"]), "L4CON");
}

/// Both proxies name their client, whatever that claims. While the node is down, only an `EventSource` gets a 200 from
/// them.
#[test]
fn proxies_name_their_client_and_hide_no_failure() {
    for (name, start) in [("nginx", nginx as fn(&Path, SocketAddr, &Path) -> Proxy), ("haproxy", haproxy)] {
        let Some(program) = installed(name) else { return };
        let folder = tempfile::tempdir().unwrap();
        let node =
            Guarded::start(&["--set", &format!("allowed.hosts={NAME}"), "--set", "trusted.proxies=127.0.0.1"]).unwrap();
        let proxy = start(&program, node.admin.address, folder.path());

        let key = node.admin.user("alice", &[]).unwrap().token;
        let mut from_office = acl("User:alice", "allow describe cluster");
        from_office["host"] = "127.0.0.7".into();
        node.admin.must("PATCH", "/v1/security/acls", &serde_json::json!({"add": [from_office]})).unwrap();
        let status = |path: &str, arguments: &[&str]| -> u16 {
            let output = proxy
                .curl(path, arguments)
                .args(["--oauth2-bearer", &key, "-o", "/dev/null", "-w", "%{http_code}"])
                .output();
            String::from_utf8(output.unwrap().stdout).unwrap().parse().unwrap()
        };
        let from = |address| status("/v1/cluster", &["--interface", address, "-H", "x-forwarded-for: 127.0.0.7"]);
        assert_eq!(["127.0.0.7", "127.0.0.8"].map(from), [200, 403], "{name}");

        let _refusing = node.process.port();
        node.process.kill().unwrap();
        assert!(status("/v1/topics/t/stream", &[]) >= 502, "{name}");
        assert!(status("/v1/topics/t/raw", &["-H", "accept: text/event-stream", "-d", "x"]) >= 502, "{name}");
        assert_eq!(status("/v1/topics/t/stream", &["-H", "accept: text/event-stream"]), 200, "{name}");
    }
}

//! Tests of the binary as a node: banner, command line, lock and shutdown.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tidegate_tests::process::{Process, binary};

/// A node in a child process, which is killed when dropped.
struct Node {
    child: Child,
    url: String,
    /// The three commands in the banner.
    curl_lines: Vec<String>,
}

impl Drop for Node {
    fn drop(&mut self) {
        // An error means that the process has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(binary().unwrap());
    // Variables of the environment must not affect the tests.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TIDEGATE_")) {
        command.env_remove(name);
    }
    command.args(arguments);
    command
}

fn serve(data: &Path) -> Node {
    let arguments = ["serve", "--listen", "127.0.0.1:0", "--data-dir", data.to_str().unwrap()];
    serve_with(command(&arguments).stderr(Stdio::null()))
}

fn serve_with(command: &mut Command) -> Node {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    let address = lines.by_ref().find(|line| line.contains("address")).expect("the banner names the address");
    let url = address.split_whitespace().last().unwrap().to_owned();
    let curl_lines =
        lines.map(|line| line.trim().to_owned()).skip_while(|line| !line.starts_with("curl")).take(3).collect();
    Node { child, url, curl_lines }
}

fn tidegate(node: &Node, arguments: &[&str]) -> Output {
    command(arguments).env("TIDEGATE_SERVER", &node.url).output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn shell(line: &str) -> Value {
    let output = Command::new("bash").args(["-c", line]).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{line}: {error}: {}", text(&output.stdout)))
}

fn signal(node: &Node, name: &str) {
    assert!(Command::new("kill").args([name, &node.child.id().to_string()]).status().unwrap().success());
}

/// The commands in the banner work, also when repeated.
#[test]
fn banner() {
    let dir = tempfile::tempdir().unwrap();
    let node = serve(&dir.path().join("data"));
    assert_eq!(node.curl_lines.len(), 3, "{:?}", node.curl_lines);
    for round in 0..2 {
        let [topic, produced, fetched] = [0, 1, 2].map(|n| shell(&node.curl_lines[n]));
        assert_eq!(topic["name"], "hello", "{topic}");
        assert_eq!(
            (&produced["results"][0]["offset"], &produced["durability"]),
            (&round.into(), &"fsync".into()),
            "{produced}"
        );
        assert_eq!(
            fetched["records"][round],
            serde_json::json!({"partition": 0, "offset": round, "timestamp": fetched["records"][round]["timestamp"],
            "key": "k1", "value": {"hello": "world"}})
        );
    }
}

/// The command line creates, shows, lists and deletes topics. Failures have their exit codes.
#[test]
fn topics_by_command_line() {
    let dir = tempfile::tempdir().unwrap();
    let node = serve(dir.path());
    let code = |arguments: &[&str]| tidegate(&node, arguments).status.code().unwrap();
    assert_eq!(code(&["topic", "create", "flights", "-p", "3", "-c", "retention.ms=-1"]), 0);
    assert_eq!(code(&["topic", "create", "flights"]), 1);
    assert_eq!(code(&["topic", "create", "flights", "-p", "3", "--if-not-exists"]), 0);
    assert_eq!(code(&["topic", "describe", "nothing"]), 3);
    assert_eq!(code(&["topic", "create", "bad/name"]), 2);

    let described: Value =
        serde_json::from_slice(&tidegate(&node, &["topic", "describe", "flights", "-o", "json"]).stdout).unwrap();
    assert_eq!(
        (described["partitions"].as_array().unwrap().len(), &described["config"]["retention.ms"]["source"]),
        (3, &"topic".into())
    );
    let table = text(&tidegate(&node, &["topic", "describe", "flights"]).stdout);
    assert!(table.contains("retention.ms") && !table.contains("segment.bytes"), "{table}");
    let listed = text(&tidegate(&node, &["topic", "list", "fl*"]).stdout);
    assert!(listed.contains("flights"), "{listed}");

    let plan = tidegate(&node, &["topic", "delete", "flights"]);
    assert_eq!(plan.status.code(), Some(1));
    assert!(text(&plan.stdout).contains("topic flights would be deleted") && text(&plan.stderr).contains("--yes"));
    assert_eq!(code(&["topic", "delete", "flights", "no-such-topic", "--yes"]), 3);
    assert_eq!(code(&["topic", "describe", "flights"]), 0, "nothing is deleted if one of the names is wrong");
    assert_eq!(code(&["topic", "delete", "flights", "--yes"]), 0);
    assert_eq!(code(&["topic", "describe", "flights"]), 3);
}

/// A second node with the same directory fails with exit code 1. The first one continues.
#[test]
fn one_node_per_directory() {
    let dir = tempfile::tempdir().unwrap();
    let node = serve(dir.path());
    let second = command(&[
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--log-level",
        "error",
        "--data-dir",
        dir.path().to_str().unwrap(),
    ])
    .output()
    .unwrap();
    assert_eq!(second.status.code(), Some(1));
    let said = text(&second.stderr);
    assert!(
        said.lines().count() == 1
            && said.contains("another process has it open")
            && said.contains(dir.path().to_str().unwrap()),
        "{said}"
    );
    assert_eq!(tidegate(&node, &["topic", "list"]).status.code(), Some(0));
}

/// A node that cannot start names the reason and what to do.
#[test]
fn start_errors() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let node = serve(dir.path());
    let start = |data: &str, listen: &str| {
        let second = command(&["serve", "--listen", listen, "--data-dir", data]).output().unwrap();
        assert_eq!((second.status.code(), second.stdout.len()), (Some(1), 0));
        text(&second.stderr)
    };
    let taken = node.url.trim_start_matches("http://");
    let said = start(other.path().to_str().unwrap(), taken);
    assert!(said.contains("cannot listen on") && said.contains("choose another port with --listen"), "{said}");
    let said = start(dir.path().to_str().unwrap(), "127.0.0.1:0");
    assert!(said.contains("another process has it open") && !said.contains("listening"), "{said}");
    let said = start("/proc/x", "127.0.0.1:0");
    assert!(said.contains("the data directory /proc/x (--data-dir) cannot be used"), "{said}");
}

/// After SIGTERM, waiting requests are answered, acknowledged records are on disk, and the exit code is 0.
#[test]
fn sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = serve(dir.path());
    for line in &node.curl_lines[..2] {
        shell(line);
    }
    let authority = node.url.strip_prefix("http://").unwrap();
    let mut waiting = TcpStream::connect(authority).unwrap();
    let request = format!(
        "GET /v1/topics/hello/partitions/0/records?offset=1&max_wait_ms=50000 HTTP/1.1\r\nHost: {authority}\r\n\r\n"
    );
    waiting.write_all(request.as_bytes()).unwrap();
    // The node may receive the request before or during the shutdown. It must answer it.
    signal(&node, "-TERM");
    let mut response = String::new();
    waiting.read_to_string(&mut response).unwrap();
    assert!(node.child.wait().unwrap().success());
    let (_, response) = response.split_once("\r\n\r\n").expect("a whole answer");
    let response: Value = serde_json::from_str(response).unwrap();
    assert!(response["next_offset"] == 1 || response["code"] == "draining", "{response}");

    let verified = command(&["log", "verify", dir.path().to_str().unwrap(), "-o", "json"]).output().unwrap();
    let partitions: Value = serde_json::from_slice(&verified.stdout).unwrap();
    let hello = partitions.as_array().unwrap().iter().find(|p| p["partition"] == "hello-0").unwrap();
    assert_eq!((&hello["records"], &hello["findings"]), (&1.into(), &serde_json::json!([])));
    let dumped = command(&["log", "dump", dir.path().join("hello-0").to_str().unwrap(), "--records"]).output().unwrap();
    assert!(text(&dumped.stdout).contains(r#"value "{\"hello\":\"world\"}""#), "{}", text(&dumped.stdout));
}

/// A second signal ends a node that waits for a request.
#[test]
fn second_signal() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["serve", "--listen", "127.0.0.1:0", "--data-dir", dir.path().to_str().unwrap()];
    let mut node = serve_with(command(&arguments).stderr(Stdio::piped()));
    let mut log = BufReader::new(node.child.stderr.take().unwrap()).lines().map_while(Result::ok);
    shell(&node.curl_lines[0]);
    let mut half = TcpStream::connect(node.url.strip_prefix("http://").unwrap()).unwrap();
    // The body is never sent. `100 Continue` shows that the node waits for it.
    half.write_all(b"POST /v1/topics/hello/records HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n").unwrap();
    half.read_exact(&mut [0; 21]).unwrap();
    signal(&node, "-TERM");
    assert!(log.any(|line| line.contains("another signal stops it at once")));
    signal(&node, "-TERM");
    assert_eq!(node.child.wait().unwrap().code(), Some(130));
}

/// The variables that Kubernetes sets for services do not keep a node from starting. A mistyped variable still does.
#[test]
fn variables_of_services_are_ignored() {
    let of_service = [
        ("SERVICE_HOST", "10.0.0.9"),
        ("SERVICE_PORT", "8080"),
        ("SERVICE_PORT_HTTP_API", "8080"),
        ("PORT", "tcp://10.0.0.9:8080"),
        ("PORT_8080_TCP", "tcp://10.0.0.9:8080"),
        ("PORT_8080_TCP_PROTO", "tcp"),
        ("PORT_8080_TCP_PORT", "8080"),
        ("PORT_53_UDP_ADDR", "fd00::9"),
    ];
    let services = ["TIDEGATE", "TIDEGATE_CLIENT", "TIDEGATE_0", "TIDEGATE_AUTH_JWT", "TIDEGATE_NODE_PORT"];
    let variables = services.map(|service| of_service.map(|(name, value)| (format!("{service}_{name}"), value)));
    let environment: Vec<_> = variables.iter().flatten().map(|(name, value)| (name.as_str(), *value)).collect();
    let data = tempfile::tempdir().unwrap();
    Process::start_in(data.path(), &[], &environment).unwrap().kill().unwrap();

    let error = Process::start_in(data.path(), &[], &[("TIDEGATE_CLIENT_PORT", "9000")]).unwrap_err();
    assert!(format!("{error:#}").contains("there is no key 'client.port'"), "{error:#}");
}

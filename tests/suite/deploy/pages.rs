//! A page in Chromium follows a topic over restarts: directly, and through the proxies of the guide.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use tidegate_tests::http::Request;
use tidegate_tests::nodes::Nodes;
use tidegate_tests::skip::installed;

use super::proxies::{NAME, haproxy, nginx};

const EVENT_SOURCES: [&str; 3] = ["events-direct", "events-nginx", "events-haproxy"];
const SOCKETS: [&str; 3] = ["socket-direct", "socket-nginx", "socket-haproxy"];

/// A browser that runs `page.js`. The page is a file, so it has another origin than the node.
struct Page {
    browser: Child,
    log: PathBuf,
}

impl Drop for Page {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.browser), Signal::KILL);
        let _ = self.browser.wait();
    }
}

impl Page {
    fn open(program: &Path, folder: &Path, urls: &Value, token: &Value) -> Self {
        let file = folder.join("page.html");
        fs::write(
            &file,
            format!("<script>{}\nmain({urls}, {token});</script>", super::read("tests/suite/deploy/page.js")),
        )
        .unwrap();

        let log = folder.join("page.log");
        let mut command = Command::new(program);
        command.args([
            "--no-sandbox",
            "--disable-gpu",
            "--no-proxy-server",
            "--ignore-certificate-errors",
            "--enable-logging=stderr",
        ]);
        command
            .arg(format!("--host-resolver-rules=MAP {NAME} 127.0.0.1"))
            .arg(format!("--user-data-dir={}", folder.display()));
        command.arg(format!("file://{}", file.display())).env("TMPDIR", folder).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap());
        Self { browser: command.spawn().unwrap(), log }
    }

    /// The lines of a reader that begin with `what`. Panics if the reader has given up.
    fn lines(&self, reader: &str, what: &str) -> Vec<String> {
        let log = fs::read_to_string(&self.log).unwrap();
        let start = format!("PAGE {reader} ");
        let lines = Vec::from_iter(
            log.split(&start).skip(1).filter_map(|rest| rest.split_once(';')).map(|(line, _)| line.to_owned()),
        );
        assert!(!lines.iter().any(|line| line == "closed"), "{reader} has closed for good: {lines:?}");
        lines.into_iter().filter(|line| line.starts_with(what)).collect()
    }

    /// Waits until all readers have said `what`.
    fn says(&self, nodes: &Nodes, what: &str) {
        for reader in EVENT_SOURCES.into_iter().chain(SOCKETS) {
            nodes.until(&format!("{reader} says {what}"), || self.lines(reader, what).pop()).unwrap();
        }
    }

    /// Waits until each `EventSource` has failed twice more. So one whole attempt has met the present state of the
    /// node.
    fn retries(&self, nodes: &Nodes) {
        for (reader, before) in EVENT_SOURCES.map(|reader| (reader, self.lines(reader, "retry").len())) {
            nodes
                .until(&format!("{reader} retries"), || self.lines(reader, "retry").into_iter().nth(before + 1))
                .unwrap();
        }
    }
}

fn write(nodes: &Nodes, value: &str) {
    let request = Request::json("/v1/topics/t/records", json!({"records": [{"value": value}]}).to_string());
    let request = nodes.at.signed(request.header("idempotency-key", value));
    nodes
        .until("the record is written", || {
            request.send(nodes.at.client(2)).ok().filter(|response| response.status == 200)
        })
        .unwrap();
}

fn follow_over_restarts(has_accounts: bool) {
    let [Some(chromium), Some(nginx_program), Some(haproxy_program)] =
        ["chromium-headless-shell", "nginx", "haproxy"].map(installed)
    else {
        return;
    };
    let mut nodes = Nodes::new(3).unwrap();
    nodes.set_all("allowed.hosts", NAME).set_all("cors.origins", "*");
    let mut token = Value::Null;
    if has_accounts {
        nodes.start_with_accounts().unwrap();
        let scope = json!({"scope": {"actions": ["read"], "topics": [{"name": "t"}]}});
        token = nodes.at.call(1, "POST", "/v1/security/tokens", &scope).unwrap().json()["token"].take();
    } else {
        nodes.start_all().unwrap();
    }
    assert_eq!(nodes.at.call(1, "PUT", "/v1/topics/t", &json!({"partitions": 1})).unwrap().status, 201);

    let node = nodes.at.client(1);
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let nginx = nginx(&nginx_program, node, folders[0].path());
    let haproxy = haproxy(&haproxy_program, node, folders[1].path());
    let behind = |port: u16| format!("https://{NAME}:{port}");
    let urls =
        json!({"direct": format!("http://{node}"), "nginx": behind(nginx.port), "haproxy": behind(haproxy.port)});
    let page = Page::open(&chromium, folders[2].path(), &urls, &token);
    page.says(&nodes, "ready");

    // The record is written while the page is away, so only its last cursor leads to it.
    nodes.signal(1, Signal::TERM).unwrap();
    nodes.ended(1).unwrap();
    write(&nodes, "a");
    page.retries(&nodes);
    nodes.start(1).unwrap();
    page.says(&nodes, "record a");

    // Without the other voters, the node does not finish its start.
    nodes.kill_all().unwrap();
    nodes.start(1).unwrap();
    nodes.until("the node listens", || nodes.at.probe(1, "/livez")).unwrap();
    page.retries(&nodes);
    nodes.start_all().unwrap();
    write(&nodes, "b");
    page.says(&nodes, "record b");

    for reader in EVENT_SOURCES.into_iter().chain(SOCKETS) {
        assert_eq!(page.lines(reader, "record"), ["record a", "record b"], "{reader}");
    }
}

/// Each `EventSource` and each socket gets each record once, over a stop, a crash and a slow start.
#[test]
#[ignore = "make test-long"]
fn a_page_outlives_restarts() {
    follow_over_restarts(false);
}

/// The same holds with one token, and one reusable ticket.
#[test]
fn a_page_with_a_token_outlives_restarts() {
    follow_over_restarts(true);
}

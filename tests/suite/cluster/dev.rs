//! `tidegate dev`, which runs a local cluster.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tidegate_tests::guarded::Caller;
use tidegate_tests::http::{self, Request};
use tidegate_tests::process;
use tidegate_tests::wait::until;

/// A child that gets SIGTERM when the test ends.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = (kill_process(Pid::from_child(&self.0), Signal::TERM), self.0.wait());
        }
    }
}

fn start(arguments: &[&str]) -> Running {
    Running(
        Command::new(process::binary().unwrap())
            .args(arguments)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    )
}

fn until_ready(dev: &mut Running) {
    assert!(BufReader::new(dev.0.stdout.as_mut().unwrap()).lines().any(|line| line.unwrap() == "ready"));
}

fn pid(folder: &Path, node: u16) -> Pid {
    Pid::from_raw(std::fs::read_to_string(folder.join(format!("{node}/pid"))).unwrap().trim().parse().unwrap()).unwrap()
}

fn claim_ports() -> (u16, TcpListener) {
    // These ports are below those that the system assigns. A test claims thirty of them by listening on the last one.
    let is_free = |port: &u16| {
        [0, 1, 2, 10, 11, 12, 20, 21, 22].iter().all(|offset| TcpStream::connect(("127.0.0.1", port + offset)).is_err())
    };
    let claim = |port| Some((port, TcpListener::bind(("127.0.0.1", port + 29)).ok()?));
    (23_000..30_000).step_by(30).filter(is_free).find_map(claim).unwrap()
}

/// Three nodes start on the ports and in the folders that were asked for. A killed one starts again from its file.
/// Ctrl-C ends all, and the next start finds the data.
#[test]
fn dev_runs_three_nodes() {
    let (port, _claim) = claim_ports();
    let folder = tempfile::tempdir().unwrap();
    let text = port.to_string();
    let path = folder.path().to_str().unwrap();
    let at = |node: u16| SocketAddr::from(([127, 0, 0, 1], port + node - 1));
    let arguments = ["dev", "--nodes", "3", "--port", &text, "--data-dir", path];
    let mut dev = start(&arguments);
    until_ready(&mut dev);
    let cluster = http::get(at(3), "/v1/cluster").unwrap().json();
    assert_eq!(
        (&cluster["voters"], &cluster["nodes"][2]["peer_address"]),
        (&serde_json::json!([1, 2, 3]), &at(13).to_string().into())
    );
    assert_eq!(cluster["nodes"][2]["kafka_address"], at(23).to_string());
    assert_eq!(Request::json("/v1/topics", r#"{"name":"t"}"#).send(at(2)).unwrap().json()["replication_factor"], 3);
    let (code, _, said) = process::run(&arguments).unwrap();
    assert!(
        code == Some(1) && said.contains("another process has it open"),
        "a second one fails, and ends no node: {said}"
    );

    kill_process(pid(folder.path(), 2), Signal::KILL).unwrap();
    until("node 2 is fenced", || http::get(at(1), "/v1/nodes/2").unwrap().json()["state"] == "fenced");
    let mut again = start(&["serve", "--config", &format!("{path}/2/node.toml")]);
    let (code, out, err) =
        process::run(&["cluster", "health", "--exit-when-healthy", "--server", &format!("http://{}", at(1))]).unwrap();
    assert_eq!((code, pid(folder.path(), 2)), (Some(0), Pid::from_child(&again.0)), "{out}{err}");
    kill_process(Pid::from_child(&dev.0), Signal::INT).unwrap();
    assert!(dev.0.wait().unwrap().success() && again.0.wait().unwrap().success());
    assert!((1..=3).all(|node| http::get(at(node), "/livez").is_err()));

    let mut dev = start(&arguments);
    until_ready(&mut dev);
    assert_eq!(http::get(at(1), "/v1/topics/t").unwrap().status, 200);
}

/// With accounts, all nodes get the one key in the cluster's folder, and no log has it.
#[test]
fn dev_supplies_the_first_key() {
    let (port, _claim) = claim_ports();
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new("timeout");
    command
        .arg("60")
        .arg(process::binary().unwrap())
        .args(["dev", "--port", &port.to_string(), "--data-dir"])
        .arg(folder.path());
    let mut dev = Running(
        command.env("TIDEGATE_AUTH_REQUIRED", "true").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap(),
    );
    until_ready(&mut dev);

    for node in 1..=3 {
        let admin = Caller::admin(SocketAddr::from(([127, 0, 0, 1], port + node - 1)), folder.path()).unwrap();
        assert_eq!(admin.send(Request::get("/v1/security/whoami")).unwrap().json()["principal"], "User:admin");
        assert!(!std::fs::read_to_string(folder.path().join(format!("{node}/log"))).unwrap().contains(&admin.token));
    }
}

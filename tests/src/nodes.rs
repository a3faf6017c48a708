//! A cluster of real processes. Each node has a loopback address of its own, so that it keeps its ports when it starts again.

mod links;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use self::links::Links;
pub use self::links::Network;
use crate::http::{Answer, Request, read_answer};

/// The secret of all these clusters.
pub const SECRET: &str = "the secret of the tests";
/// The longest time that a test waits for a state.
const PATIENCE: Duration = Duration::from_secs(90);
/// The interval for looking at a state, for which nodes have no event.
const POLL: Duration = Duration::from_millis(10);
const CLIENT_PORT: u16 = 21_080;
const PEER_PORT: u16 = 21_081;

/// The addresses of a cluster's nodes, and calls to them.
#[derive(Debug, Clone, Copy)]
pub struct Addresses([u8; 2]);

impl Addresses {
    /// Addresses that no other cluster has. A process claims its range by listening on a port in it.
    pub fn new() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        static RANGE: LazyLock<(u8, TcpListener)> = LazyLock::new(|| {
            let claim = |range| Some((range, TcpListener::bind(Addresses([range, 0]).client(254)).ok()?));
            // The first choice differs between processes, because the nodes of a killed test may still use its range.
            let first = std::process::id().to_le_bytes()[0].clamp(1, 254);
            (first..=254).chain(1..first).find_map(claim).expect("a range of addresses is free")
        });
        Self([RANGE.0, NEXT.fetch_add(1, Ordering::Relaxed)])
    }

    /// A port of a node's address.
    pub fn at(self, node: u8, port: u16) -> SocketAddr {
        (Ipv4Addr::new(127, self.0[0], self.0[1], node), port).into()
    }

    pub fn client(self, node: u8) -> SocketAddr {
        self.at(node, CLIENT_PORT)
    }

    pub fn peer(self, node: u8) -> SocketAddr {
        self.at(node, PEER_PORT)
    }

    /// Sends JSON, or no body for `Value::Null`.
    pub fn call_within(self, timeout: Duration, node: u8, method: &str, target: &str, body: &Value) -> std::io::Result<Answer> {
        let (address, mut request) = (self.client(node), Request::new(method, target));
        if !body.is_null() {
            request = request.header("content-type", "application/json").body(body.to_string());
        }
        let mut stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&request.bytes(address))?;
        read_answer(&mut stream, false)
    }

    /// As [`Addresses::call_within`], for a node that is running.
    pub fn call(self, node: u8, method: &str, target: &str, body: &Value) -> std::io::Result<Answer> {
        self.call_within(PATIENCE, node, method, target, body)
    }

    /// The body of a `GET` that succeeds within a second.
    pub fn look(self, node: u8, target: &str) -> Option<Value> {
        let answer = self.call_within(Duration::from_secs(1), node, "GET", target, &Value::Null).ok()?;
        (answer.status == 200).then(|| answer.json())
    }
}

impl Default for Addresses {
    fn default() -> Self {
        Self::new()
    }
}

/// The nodes of a cluster. Dropping it kills them.
#[derive(Debug)]
pub struct Nodes {
    pub at: Addresses,
    /// The program that the next start uses.
    pub program: PathBuf,
    root: TempDir,
    configs: BTreeMap<u8, BTreeMap<String, String>>,
    children: BTreeMap<u8, Child>,
    links: Option<Links>,
}

impl Nodes {
    /// A cluster that the nodes 1 to `founders` are configured to found. None of them runs yet.
    pub fn new(founders: u8) -> anyhow::Result<Self> {
        let (at, program, root) = (Addresses::new(), crate::process::binary()?, tempfile::tempdir()?);
        let mut nodes = Self { at, program, root, configs: BTreeMap::new(), children: BTreeMap::new(), links: None };
        let voters = (1..=founders).map(|node| format!("{node}@{}", at.peer(node))).collect::<Vec<_>>().join(",");
        (1..=founders).for_each(|node| _ = nodes.set(node, "controller.quorum.voters", &voters));
        Ok(nodes)
    }

    /// A healthy cluster of this number of nodes.
    pub fn running(founders: u8) -> anyhow::Result<Self> {
        let mut nodes = Self::new(founders)?;
        nodes.start_all()?;
        Ok(nodes)
    }

    /// Puts a relay between each two nodes, so that they can be cut off. Call this before they start.
    pub fn with_links(mut self) -> anyhow::Result<Self> {
        let ids: Vec<_> = self.configs.keys().copied().collect();
        let (at, mut links) = (self.at, Links::new()?);
        for from in &ids {
            let mut routes = Vec::new();
            for to in ids.iter().filter(|to| *to != from) {
                let relay = at.at(*to, PEER_PORT + u16::from(*from));
                links.add([*from, *to], relay, at.peer(*to));
                routes.push(format!("{to}@{relay}"));
            }
            self.set(*from, "peer.routes", &routes.join(","));
        }
        self.links = Some(links);
        Ok(self)
    }

    /// Changes the faults between the nodes.
    pub fn network(&mut self, change: impl FnOnce(&mut Network)) -> anyhow::Result<()> {
        Ok(self.links.as_mut().context("the nodes have no relays")?.change(change)?)
    }

    /// Stops all bytes between a node and the others.
    pub fn cut_off(&mut self, node: u8) -> anyhow::Result<()> {
        let others: Vec<_> = self.configs.keys().copied().filter(|other| *other != node).collect();
        self.network(|network| others.into_iter().for_each(|other| network.cut(node, other)))
    }

    fn set_running(&mut self, node: u8, is_running: bool) -> anyhow::Result<()> {
        Ok(self.links.iter_mut().try_for_each(|links| links.set_running(node, is_running))?)
    }

    /// Sets a key for the next start of a node. A node that is no founder joins through node 1.
    pub fn set(&mut self, node: u8, key: &str, value: &str) -> &mut Self {
        let defaults = [
            ("node.id", node.to_string()),
            ("listeners", format!("CLIENT://{},PEER://{}", self.at.client(node), self.at.peer(node))),
            ("log.dirs", self.root.path().join(node.to_string()).display().to_string()),
            ("cluster.secret", SECRET.to_owned()),
            ("controller.quorum.bootstrap.servers", if node == 1 { String::new() } else { self.at.peer(1).to_string() }),
        ];
        let config = self.configs.entry(node).or_insert_with(|| defaults.map(|(key, value)| (key.to_owned(), value)).into());
        config.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Sets a key for the next start of all nodes so far.
    pub fn set_all(&mut self, key: &str, value: &str) -> &mut Self {
        self.configs.values_mut().for_each(|config| _ = config.insert(key.to_owned(), value.to_owned()));
        self
    }

    /// Starts the process of a node, and does not wait for it.
    pub fn start(&mut self, node: u8) -> anyhow::Result<()> {
        ensure!(!self.children.contains_key(&node), "node {node} is running");
        self.set(node, "log.format", "pretty");
        let mut command = Command::new(&self.program);
        // An earlier program may not know the variable.
        command.envs((self.program == crate::process::binary()?).then_some(crate::process::SMALL_JOURNAL));
        command.arg("serve").args(self.configs[&node].iter().flat_map(|(key, value)| ["--set".to_owned(), format!("{key}={value}")]));
        let log = fs::File::options().create(true).append(true).open(self.log_path(node))?;
        self.children.insert(node, command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?);
        self.set_running(node, true)
    }

    /// Starts all configured nodes that are not running, and waits until the cluster is healthy. Returns the controller.
    pub fn start_all(&mut self) -> anyhow::Result<u8> {
        let stopped: Vec<_> = self.configs.keys().copied().filter(|node| !self.children.contains_key(node)).collect();
        stopped.into_iter().try_for_each(|node| self.start(node))?;
        self.healthy()
    }

    pub fn pid(&self, node: u8) -> u32 {
        self.children[&node].id()
    }

    pub fn signal(&self, node: u8, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(self.children.get(&node).context("the node is not running")?), signal)?)
    }

    /// Kills a node (`kill -9`), and waits until it has ended.
    pub fn kill(&mut self, node: u8) -> anyhow::Result<()> {
        // The others call again as soon as their connections break, and must be refused then.
        self.set_running(node, false)?;
        self.signal(node, Signal::KILL)?;
        self.ended(node).map(|_| ())
    }

    /// Waits until a node has ended.
    pub fn ended(&mut self, node: u8) -> anyhow::Result<ExitStatus> {
        let mut child = self.children.remove(&node).context("the node is not running")?;
        let ended = self.until(&format!("node {node} ends"), || child.try_wait().ok().flatten());
        // An error means that it has ended.
        let _ = (child.kill(), child.wait());
        self.set_running(node, false).and(ended)
    }

    pub fn data(&self, node: u8) -> PathBuf {
        PathBuf::from(&self.configs[&node]["log.dirs"])
    }

    /// Kills a node and removes its data directory.
    pub fn wipe(&mut self, node: u8) -> anyhow::Result<()> {
        self.kill(node)?;
        Ok(fs::remove_dir_all(self.data(node))?)
    }

    /// What all processes of a node have logged.
    pub fn log(&self, node: u8) -> String {
        fs::read_to_string(self.log_path(node)).unwrap_or_default()
    }

    fn log_path(&self, node: u8) -> PathBuf {
        self.root.path().join(format!("{node}.log"))
    }

    /// Waits until a node has logged these words.
    pub fn logs(&self, node: u8, words: &str) -> anyhow::Result<()> {
        self.until(&format!("node {node} logs '{words}'"), || self.log(node).contains(words).then_some(()))
    }

    /// Waits until `look` finds something. The error has the ends of all logs.
    pub fn until<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
        let begun = Instant::now();
        while begun.elapsed() < PATIENCE {
            if let Some(found) = look() {
                return Ok(found);
            }
            std::thread::sleep(POLL);
        }
        let end = |node: &u8| {
            let log = self.log(*node);
            let lines: Vec<_> = log.lines().collect();
            format!(
                "node {node}: {:?}\n{}\n",
                self.at.look(*node, "/v1/cluster").map(|seen| seen.to_string()),
                lines[lines.len().saturating_sub(25)..].join("\n")
            )
        };
        bail!("waited in vain until {what}\n{}", self.configs.keys().map(end).collect::<String>())
    }

    /// Waits until a node's answer to a `GET` is as meant, and returns it.
    pub fn shows(&self, node: u8, target: &str, is_meant: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        self.until(&format!("node {node} shows the expected {target}"), || self.at.look(node, target).filter(&is_meant))
    }

    /// Waits until all running nodes are online, see the same controller, and know of no partition with a missing replica. Of three or more
    /// nodes, at least three must vote. Returns the controller.
    pub fn healthy(&self) -> anyhow::Result<u8> {
        let is_healthy = |cluster: &Value| {
            let online = cluster["nodes"].as_array().into_iter().flatten().filter(|node| node["state"] == "online").count();
            let has_voters = self.children.len() < 3 || cluster["voters"].as_array().is_some_and(|voters| voters.len() >= 3);
            online == self.children.len() && has_voters && cluster["under_replicated_partitions"] == 0 && cluster["offline_partitions"] == 0
        };
        self.until("the cluster is healthy", || {
            let mut seen = self.children.keys().map(|node| self.at.look(*node, "/v1/cluster").filter(is_healthy)?["controller"].as_u64());
            let controller = seen.next()??;
            seen.all(|other| other == Some(controller)).then(|| u8::try_from(controller).ok())?
        })
    }

    /// Waits until all running nodes have the same metadata version, and checks that their metadata is the same.
    pub fn same_metadata(&self) -> anyhow::Result<()> {
        let seen = self.until("all nodes have the same version", || {
            let seen = self.children.keys().map(|node| self.at.look(*node, "/v1/cluster/quorum")).collect::<Option<Vec<_>>>()?;
            seen.iter().all(|one| one["metadata_version"] == seen[0]["metadata_version"]).then_some(seen)
        })?;
        ensure!(seen.iter().all(|one| one["metadata_hash"] == seen[0]["metadata_hash"]), "the metadata differs: {seen:?}");
        Ok(())
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // An error means that the node has ended.
        self.children.values_mut().for_each(|child| _ = (child.kill(), child.wait()));
    }
}

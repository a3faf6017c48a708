//! A cluster of real processes. Each node has a loopback address of its own, so that it keeps its ports when it starts
//! again.

mod addresses;
mod links;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

pub use self::addresses::Addresses;
use self::addresses::{CLUSTER_TIMEOUT, PEER_PORT};
use self::links::Links;

pub use self::links::Network;
use crate::proxy::{Faults, Proxy};
use crate::wait::poll;

/// The secret of all these clusters.
pub const SECRET: &str = "the secret of the tests";

/// The nodes of a cluster. Dropping it kills them.
#[derive(Debug)]
pub struct Nodes {
    pub at: Addresses,
    root: TempDir,
    configs: BTreeMap<u8, BTreeMap<String, String>>,
    children: BTreeMap<u8, Child>,
    links: Option<Links>,
}

impl Nodes {
    /// A cluster that the nodes 1 to `initial_voters` are configured to found. None of them runs yet.
    pub fn new(initial_voters: u8) -> anyhow::Result<Self> {
        let at = Addresses::new();
        let root = tempfile::tempdir()?;
        let mut nodes = Self { at, root, configs: BTreeMap::new(), children: BTreeMap::new(), links: None };
        let voters = (1..=initial_voters).map(|node| format!("{node}@{}", at.peer(node))).collect::<Vec<_>>().join(",");
        (1..=initial_voters).for_each(|node| _ = nodes.set(node, "controller.quorum.voters", &voters));
        Ok(nodes)
    }

    /// A healthy cluster of this number of nodes.
    pub fn running(initial_voters: u8) -> anyhow::Result<Self> {
        let mut nodes = Self::new(initial_voters)?;
        nodes.start_all()?;
        Ok(nodes)
    }

    /// Gives the nodes sessions of 10 s, for tests in which no running node may be fenced, however busy the machine is.
    /// A killed node is still fenced at once, because it refuses connections.
    pub fn with_long_sessions(mut self) -> Self {
        self.set_all("broker.session.timeout.ms", "10000");
        self
    }

    /// Puts a relay between each two nodes, so that they can be cut off. Call this before they start.
    pub fn with_links(mut self) -> anyhow::Result<Self> {
        let ids: Vec<_> = self.configs.keys().copied().collect();
        let at = self.at;
        let mut links = Links::new()?;
        for from in &ids {
            let mut routes = Vec::new();
            for to in ids.iter().filter(|to| *to != from) {
                let relay = at.at(*to, PEER_PORT + u16::from(*from));
                links.add([*from, *to], relay, at);
                routes.push(format!("{to}@{relay}"));
            }
            self.set(*from, "peer.routes", &routes.join(","));
        }
        self.links = Some(links);
        Ok(self)
    }

    /// Starts a bad network in front of each node, for clients.
    pub async fn proxies(&self, faults: Faults, seed: u64) -> anyhow::Result<Vec<Proxy>> {
        let mut proxies = Vec::new();
        for node in self.ids() {
            let proxy = Proxy::start(self.at.client(node), seed.wrapping_add(node.into())).await?;
            proxy.set_faults(faults);
            proxies.push(proxy);
        }
        Ok(proxies)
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

    /// Sets a key for the next start of a node. A node that is not an initial voter joins through node 1.
    pub fn set(&mut self, node: u8, key: &str, value: &str) -> &mut Self {
        let at = self.at;
        let defaults = [
            ("node.id", node.to_string()),
            ("listeners", format!("CLIENT://{},PEER://{},KAFKA://{}", at.client(node), at.peer(node), at.kafka(node))),
            ("log.dirs", self.root.path().join(node.to_string()).display().to_string()),
            ("cluster.secret", SECRET.to_owned()),
            (
                "controller.quorum.bootstrap.servers",
                if node == 1 { String::new() } else { self.at.peer(1).to_string() },
            ),
        ];
        let config =
            self.configs.entry(node).or_insert_with(|| defaults.map(|(key, value)| (key.to_owned(), value)).into());
        config.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Adds an address such as `KAFKA://host:port` to those that a node advertises from its next start on.
    pub fn advertise(&mut self, node: u8, listener: &str) {
        let earlier = self.configs[&node].get("advertised.listeners");
        let all = earlier.map_or_else(|| listener.to_owned(), |earlier| format!("{earlier},{listener}"));
        self.set(node, "advertised.listeners", &all);
    }

    /// Sets a key for the next start of all nodes so far.
    pub fn set_all(&mut self, key: &str, value: &str) -> &mut Self {
        self.configs.values_mut().for_each(|config| _ = config.insert(key.to_owned(), value.to_owned()));
        self
    }

    /// Starts the process of a node, and does not wait for it.
    pub fn start(&mut self, node: u8) -> anyhow::Result<()> {
        self.start_in(node, Vec::new())
    }

    /// As [`Nodes::start`], with additional environment variables.
    pub fn start_in(&mut self, node: u8, environment: Vec<(&str, String)>) -> anyhow::Result<()> {
        ensure!(!self.children.contains_key(&node), "node {node} is running");
        self.set(node, "log.format", "pretty");
        let mut command = Command::new(crate::process::binary()?);
        command.envs(environment);
        command.envs([crate::process::SMALL_JOURNAL]);
        command
            .arg("serve")
            .args(self.configs[&node].iter().flat_map(|(key, value)| ["--set".to_owned(), format!("{key}={value}")]));
        let log = fs::File::options().create(true).append(true).open(self.log_path(node))?;
        self.children.insert(node, command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?);
        self.set_running(node, true)
    }

    /// Starts all configured nodes that are not running, and waits until the cluster is healthy. Returns the
    /// controller.
    pub fn start_all(&mut self) -> anyhow::Result<u8> {
        let stopped: Vec<_> = self.configs.keys().copied().filter(|node| !self.children.contains_key(node)).collect();
        stopped.into_iter().try_for_each(|node| self.start(node))?;
        self.healthy()
    }

    /// As [`Nodes::start_all`], for a new cluster that needs credentials. All later requests are sent as its
    /// administrator.
    pub fn start_with_accounts(&mut self) -> anyhow::Result<u8> {
        let ids = self.set_all("auth.required", "true").ids();
        ids.iter().try_for_each(|node| self.start(*node))?;

        // Each node that starts writes a key. Before it is ready, it deletes that key if the cluster has taken another
        // one.
        for node in &ids {
            self.until("the node is ready", || self.at.probe(*node, "/readyz"))?;
        }
        let read =
            |node: &u8| fs::read_to_string(self.data(*node).join("admin.token")).ok().filter(|key| key.ends_with('\n'));
        let key = self.until("the administrator has a key", || ids.iter().find_map(read))?;
        self.at.authorization = Some(format!("Bearer {}", key.trim()).leak());
        self.healthy()
    }

    /// The configured nodes.
    pub fn ids(&self) -> Vec<u8> {
        self.configs.keys().copied().collect()
    }

    /// Returns the nodes that have ended by themselves. They no longer count as running.
    pub fn take_ended(&mut self) -> anyhow::Result<Vec<u8>> {
        let ended =
            Vec::from_iter(self.children.iter_mut().filter_map(|(node, child)| child.try_wait().ok()?.map(|_| *node)));
        ended.iter().try_for_each(|node| self.ended(*node).map(|_| ()))?;
        Ok(ended)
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

    /// Waits until a node that was just started is ready or has ended. Returns whether it has ended.
    pub fn refuses_to_start(&mut self, node: u8) -> anyhow::Result<bool> {
        let mut child = self.children.remove(&node).context("the node is not running")?;
        let has_ended = self.until(&format!("node {node} is ready or ends"), || {
            child.try_wait().ok().flatten().map(|_| true).or_else(|| self.at.probe(node, "/readyz").map(|_| false))
        });
        self.children.insert(node, child);
        if has_ended? { self.ended(node).map(|_| true) } else { Ok(false) }
    }

    pub fn data(&self, node: u8) -> PathBuf {
        PathBuf::from(&self.configs[&node]["log.dirs"])
    }

    /// Kills a node and removes its data directory.
    pub fn wipe(&mut self, node: u8) -> anyhow::Result<()> {
        self.kill(node)?;
        Ok(fs::remove_dir_all(self.data(node))?)
    }

    /// Copies the data directory of a running node, as a snapshot of its machine does.
    pub fn snapshot(&self, node: u8) -> anyhow::Result<()> {
        let copy = self.snapshot_path(node);
        // An error means that there is no earlier copy.
        let _ = fs::remove_dir_all(&copy);

        self.signal(node, Signal::STOP)?;
        self.until("all threads have stopped", || has_stopped(self.pid(node)).then_some(()))?;
        let copied = Command::new("cp").args(["-a", "--sparse=always"]).arg(self.data(node)).arg(copy).status();
        self.signal(node, Signal::CONT)?;
        ensure!(copied?.success(), "the data directory was not copied");
        Ok(())
    }

    /// Puts the snapshot in the place of a stopped node's data directory.
    pub fn restore(&self, node: u8) -> anyhow::Result<()> {
        fs::remove_dir_all(self.data(node))?;
        let copied = Command::new("cp")
            .args(["-a", "--sparse=always"])
            .arg(self.snapshot_path(node))
            .arg(self.data(node))
            .status()?;
        // A later power cut must not take the copy.
        let synced = Command::new("sync").arg("-f").arg(self.data(node)).status()?;
        ensure!(copied.success() && synced.success(), "the snapshot was not copied");
        Ok(())
    }

    fn snapshot_path(&self, node: u8) -> PathBuf {
        self.root.path().join(format!("{node}.snapshot"))
    }

    /// Kills all nodes at the same moment, so that none is fenced before.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        let running: Vec<_> = self.children.keys().copied().collect();
        running.iter().try_for_each(|node| self.signal(*node, Signal::STOP))?;
        running.into_iter().try_for_each(|node| self.kill(node))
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

    /// Waits until `probe` finds something. The error has the ends of all logs.
    pub fn until<T>(&self, what: &str, probe: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
        if let Some(found) = poll(CLUSTER_TIMEOUT, probe) {
            return Ok(found);
        }

        let end = |node: &u8| {
            let log = self.log(*node);
            let lines: Vec<_> = log.lines().collect();
            let cluster = self.at.probe(*node, "/v1/cluster").map(|seen| seen.to_string());
            let last_lines = lines[lines.len().saturating_sub(25)..].join("\n");
            format!("node {node}: {cluster:?}\n{}\n{last_lines}\n", self.at.raft_metrics(*node).join(", "))
        };
        bail!("waited in vain until {what}\n{}", self.configs.keys().map(end).collect::<String>())
    }

    /// Waits until a node's response to a `GET` is as meant, and returns it.
    pub fn shows(&self, node: u8, target: &str, is_meant: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        self.until(&format!("node {node} shows the expected {target}"), || {
            self.at.probe(node, target).filter(&is_meant)
        })
    }

    /// Waits until all running nodes are online, see the same controller, and know of no partition with a missing
    /// replica. Of three or more nodes, at least three must vote. Returns the controller.
    pub fn healthy(&self) -> anyhow::Result<u8> {
        let is_healthy = |cluster: &Value| {
            let online =
                cluster["nodes"].as_array().into_iter().flatten().filter(|node| node["state"] == "online").count();
            let has_voters =
                self.children.len() < 3 || cluster["voters"].as_array().is_some_and(|voters| voters.len() >= 3);
            online == self.children.len()
                && has_voters
                && cluster["under_replicated_partitions"] == 0
                && cluster["offline_partitions"] == 0
        };
        self.until("the cluster is healthy", || {
            let mut seen = self
                .children
                .keys()
                .map(|node| self.at.probe(*node, "/v1/cluster").filter(is_healthy)?["controller"].as_u64());
            let controller = seen.next()??;
            seen.all(|other| other == Some(controller)).then(|| u8::try_from(controller).ok())?
        })
    }

    /// Waits until all running nodes have the same metadata version, and checks that their metadata is the same.
    pub fn same_metadata(&self) -> anyhow::Result<()> {
        let seen = self.until("all nodes have the same version", || {
            let seen = self
                .children
                .keys()
                .map(|node| self.at.probe(*node, "/v1/cluster/quorum"))
                .collect::<Option<Vec<_>>>()?;
            seen.iter().all(|one| one["metadata_version"] == seen[0]["metadata_version"]).then_some(seen)
        })?;
        ensure!(
            seen.iter().all(|one| one["metadata_hash"] == seen[0]["metadata_hash"]),
            "the metadata differs: {seen:?}"
        );
        Ok(())
    }
}

/// A thread stops only after its sync. A copy during a sync could have later blocks without earlier ones, which no
/// power cut leaves.
pub(crate) fn has_stopped(pid: u32) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.all(|thread| fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") T ")))
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // An error means that the node has ended.
        self.children.values_mut().for_each(|child| _ = (child.kill(), child.wait()));
    }
}

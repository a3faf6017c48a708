//! `dev`: runs a cluster on this machine. Each node is a process of its own, with a folder:
//!
//! ```text
//!   DIR/secret        cluster.secret
//!   DIR/<n>/node.toml written at the first start; `tidegate serve --config` starts the node with it
//!           pid       the process id, written by the node
//!           log       standard error of the node
//!           data/     the data directory
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tidegate_cli::{Failure, Invocation, status_text};
use tidegate_client::{Client, ClusterDescription, RequestHeaders};
use tidegate_storage::files::directory_check::check_format;
use tidegate_transfer::signals::Signals;
use tidegate_transfer::terminal::output::Output;

use super::config::load_file;
use super::serve::keep_files_private;
use crate::start::random_uuid;

/// The distance between the ports of a node's client listener and its peer listener.
const PEER_PORT_OFFSET: u16 = 10;
/// The distance between the ports of a node's client listener and its Kafka listener.
const KAFKA_PORT_OFFSET: u16 = 2 * PEER_PORT_OFFSET;
/// The highest client port of node 1 that leaves room for all other ports.
const FIRST_PORT_MAX: u16 = u16::MAX - KAFKA_PORT_OFFSET - PEER_PORT_OFFSET;
/// The interval at which the nodes are polled.
const INTERVAL: Duration = Duration::from_millis(100);
/// The number of polls between two updates of the status view.
const POLLS_PER_VIEW: u32 = 5;
/// The timeout of a request to a node, so that a paused node does not freeze the status view.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
/// The time after which a node that has not stopped is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  tidegate dev\n  tidegate dev --nodes 5 --port 9000 --data-dir /tmp/cluster")]
pub(crate) struct DevArguments {
    /// The number of nodes
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=i64::from(PEER_PORT_OFFSET)))]
    nodes: u16,
    /// HTTP port of node 1; the other nodes use the following ports. A node's peer port is 10 higher, and its Kafka
    /// port 20 higher
    #[arg(long, default_value_t = 8080, value_parser = clap::value_parser!(u16).range(1..=i64::from(FIRST_PORT_MAX)))]
    port: u16,
    /// Directory for the configuration and data of all nodes
    #[arg(long, value_name = "DIR", default_value = "./tidegate-cluster")]
    data_dir: PathBuf,
}

/// One node of the local development cluster, which runs as a separate process.
#[derive(Debug)]
struct NodeProcess {
    id: u16,
    folder: PathBuf,
    url: String,
    client: Client,
    /// The node's process as started by `tidegate dev`; `None` once it has exited.
    child: Option<Child>,
    /// Whether the node's process has been ready at least once. A process that never became ready may have found its
    /// folder in use by another `tidegate dev`.
    was_ready: bool,
}

pub(super) fn run(arguments: &DevArguments, invocation: &Invocation) -> Result<(), Failure> {
    keep_files_private();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    let mut nodes = Vec::new();
    let outcome = start(arguments, &invocation.output, &mut nodes).and_then(|()| {
        runtime.block_on(async {
            tokio::select! {
                failure = watch(&mut nodes, &invocation.output) => failure,
                _ = signals.next() => Ok(()),
            }
        })
    });
    // Close the connections to the nodes, which would otherwise wait for them when stopping.
    drop(runtime);
    stop(&mut nodes);
    outcome
}

fn start(arguments: &DevArguments, output: &Output, nodes: &mut Vec<NodeProcess>) -> Result<(), Failure> {
    let root = std::path::absolute(&arguments.data_dir).map_err(failed(&arguments.data_dir))?;
    for id in 1..=arguments.nodes {
        check_format(&tidegate_storage::io::RealIo, &root.join(format!("{id}/data")))
            .map_err(|error| Failure::Local(error.to_string()))?;
    }
    fs::create_dir_all(&root).map_err(failed(&root))?;
    let secret = random_uuid().map_err(|error| Failure::Local(error.to_string()))?;
    keep_or_write(&root.join("secret"), &format!("{}\n", secret.simple()))?;
    for id in 1..=arguments.nodes {
        let folder = root.join(id.to_string());
        let port = arguments.port + id - 1;
        let file = folder.join("node.toml");
        let log = folder.join("log");
        fs::create_dir_all(&folder).map_err(failed(&folder))?;
        if !keep_or_write(&file, &configuration(arguments, id, &root))?.contains(&format!("CLIENT://127.0.0.1:{port},"))
        {
            return Err(Failure::Usage(format!(
                "{} does not use port {port}; pass the same --port as when the cluster was first started",
                file.display()
            )));
        }
        let mut command = Command::new(std::env::current_exe()?);
        let key = match load_file(&file).ok().map(|loaded| loaded.config.access).filter(|access| access.auth.is_some())
        {
            Some(access) => Some(match access.admin_key {
                Some(key) => key.reveal().to_owned(),
                None => supply_key(&root, &mut command, output)?,
            }),
            None => None,
        };
        let (url, client) = client_of(&file, port, key.as_deref())?;
        command.arg("serve").arg("--config").arg(&file).stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(fs::File::options().create(true).append(true).open(&log).map_err(failed(&log))?);
        if output.is_screen() {
            // Ctrl-C then reaches only this process. A node that got two signals would stop without closing its logs.
            std::os::unix::process::CommandExt::process_group(&mut command, 0);
        }
        nodes.push(NodeProcess { id, folder, url, client, child: Some(command.spawn()?), was_ready: false });
    }
    Ok(())
}

/// Passes the administrator's API key, kept in the cluster's folder, to a node's process, and returns the key. The
/// first call generates it.
fn supply_key(root: &Path, node: &mut Command, output: &Output) -> Result<String, Failure> {
    let file = crate::first_key::path(root);
    if !file.exists() {
        output.note(&format!("the API key of the user admin is in {}", file.display()));
    }

    let random =
        || random_uuid().map(|uuid| uuid.simple().to_string()).map_err(|error| Failure::Local(error.to_string()));
    let key = keep_or_write(&file, &format!("tg_{}{:.24}\n", random()?, random()?))?;
    node.env("TIDEGATE_AUTH_ADMIN_TOKEN_FILE", file);
    Ok(key.trim().to_owned())
}

/// Returns a node's URL and a client for it, using TLS if the node's config file or the environment enables it.
fn client_of(file: &Path, port: u16, key: Option<&str>) -> Result<(String, Client), Failure> {
    // The node itself reports a wrong configuration.
    let tls = load_file(file).map(|loaded| loaded.config.tls).unwrap_or_default();
    let url = format!("{}://127.0.0.1:{port}", tls.scheme());
    let mut client = Client::builder(&url);
    if let Some(files) = &tls.client {
        client = client.authorities(fs::read(&files.certificate).map_err(failed(&files.certificate))?);
    }
    if let Some(key) = key {
        let mut headers = RequestHeaders::default();
        headers.set_token(key)?;
        client = client.headers(headers);
    }
    Ok((url, client.build()?))
}

fn configuration(arguments: &DevArguments, id: u16, root: &Path) -> String {
    let peer = |id: u16| format!("127.0.0.1:{}", arguments.port + id - 1 + PEER_PORT_OFFSET);
    let path = |path: &str| root.join(path).to_string_lossy().into_owned();
    let initial_voters: Vec<_> = (1..=arguments.nodes).map(|id| format!("{id}@{}", peer(id))).collect();
    let port = arguments.port + id - 1;
    let kafka_port = port + KAFKA_PORT_OFFSET;
    let texts = [
        ("listeners", format!("CLIENT://127.0.0.1:{port},PEER://{},KAFKA://127.0.0.1:{kafka_port}", peer(id))),
        ("controller.quorum.voters", initial_voters.join(",")),
        ("cluster.secret.file", path("secret")),
        ("log.dirs", path(&format!("{id}/data"))),
        ("pid.file", path(&format!("{id}/pid"))),
    ];
    let lines = texts.into_iter().map(|(key, value)| format!("{key} = {}\n", toml::Value::from(value)));
    format!("node.id = {id}\n{}", lines.collect::<String>())
}

/// Writes a file unless it exists. Returns its content.
fn keep_or_write(path: &Path, content: &str) -> Result<String, Failure> {
    if !path.exists() {
        tidegate_storage::io::write_atomically(&tidegate_storage::io::RealIo, path, content.as_bytes())
            .map_err(failed(path))?;
    }
    fs::read_to_string(path).map_err(failed(path))
}

fn failed(path: &Path) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::Local(format!("{}: {error}", path.display()))
}

/// Prints `ready` once the cluster is ready, and then keeps showing its status. Returns only after an error.
async fn watch(nodes: &mut [NodeProcess], output: &Output) -> Result<(), Failure> {
    let mut said = String::new();
    for attempt in 1_u32.. {
        if let Some(node) = nodes.iter_mut().find_map(|node| node.has_ended().then_some(&*node)) {
            let log = fs::read_to_string(node.folder.join("log")).unwrap_or_default();
            let last: Vec<_> = log.lines().rev().take(3).collect();
            return Err(Failure::Local(format!(
                "node {} did not start:\n{}",
                node.id,
                last.into_iter().rev().collect::<Vec<_>>().join("\n")
            )));
        }
        let Some(reason) = why_not_ready(nodes).await else { break };
        if attempt % 50 == 0 && reason != said {
            output.note(&reason);
            said = reason;
        }
        tokio::time::sleep(INTERVAL).await;
    }
    for node in nodes.iter_mut() {
        node.was_ready = true;
        // The user may have removed the Kafka listener from the file.
        let kafka = load_file(&node.folder.join("node.toml")).ok().and_then(|loaded| loaded.config.kafka);
        let kafka = kafka.map(|kafka| format!("  kafka {}", kafka.address)).unwrap_or_default();
        output.text(&format!("node {}  {}{kafka}  {}", node.id, node.url, node.folder.display()))?;
    }
    output.text("ready")?;
    let mut rows = 0;
    loop {
        for node in
            nodes.iter_mut().filter_map(|node| node.has_ended().then_some(&*node)).filter(|_| !output.is_screen())
        {
            output.note(&format!("node {} has exited; to start it again: {}", node.id, node.command()));
        }
        if output.is_screen() {
            rows = output.redraw(rows, &view(nodes, output).await)?;
        }
        tokio::time::sleep(POLLS_PER_VIEW * INTERVAL).await;
    }
}

/// Returns why the cluster is not ready; `None` once every node sees a controller, all nodes online, and the expected
/// number of voters in the metadata quorum.
async fn why_not_ready(nodes: &[NodeProcess]) -> Option<String> {
    for node in nodes {
        // The ports may belong to the nodes of another `dev`, while these are about to fail.
        let own = node.child.as_ref().map(|child| format!("{}\n", child.id()));
        if fs::read_to_string(node.folder.join("pid")).ok() != own {
            return Some(format!("waiting for node {} to start", node.id));
        }
        let cluster = match node.describe().await {
            Ok(cluster) => cluster,
            Err(reason) => return Some(format!("waiting for node {}: {reason}", node.id)),
        };
        let is_online = |node: &NodeProcess| {
            cluster.nodes.iter().any(|known| known.node_id == u64::from(node.id) && known.state != "fenced")
        };
        let size = node
            .client
            .cluster_config()
            .await
            .ok()
            .and_then(|config| config.get("controller.quorum.size")?.value.parse().ok());
        let voters = ((nodes.len() - 1) / 2 * 2 + 1).min(size.unwrap_or(1));
        if cluster.controller.is_none() || !nodes.iter().all(is_online) || cluster.voters.len() < voters {
            return Some(format!("waiting for the cluster to form; see {}", node.folder.join("log").display()));
        }
    }
    None
}

async fn view(nodes: &[NodeProcess], output: &Output) -> String {
    let mut cluster = None::<ClusterDescription>;
    let mut hints = String::new();
    for node in nodes {
        match node.describe().await {
            Ok(seen) if cluster.as_ref().is_none_or(|known| known.metadata_version < seen.metadata_version) => {
                cluster = Some(seen)
            }
            Ok(_) => {}
            Err(_) if node.process().is_none() => {
                hints += &format!("node {} has exited; to start it again: {}\n", node.id, node.command())
            }
            Err(reason) => hints += &format!("node {}: {reason}\n", node.id),
        }
    }
    let status = cluster.map_or_else(|| "no node answers".to_owned(), |cluster| status_text(output.style(), &cluster));
    format!("\n{status}\n\n{hints}Ctrl-C stops all nodes.")
}

fn stop(nodes: &mut [NodeProcess]) {
    let deadline = Instant::now() + STOP_TIMEOUT;
    let signal = |nodes: &[NodeProcess], signal| {
        nodes.iter().filter_map(NodeProcess::process).for_each(|pid| _ = kill_process(pid, signal))
    };
    signal(nodes, Signal::TERM);
    // A paused node must be resumed before it can handle any other signal.
    signal(nodes, Signal::CONT);
    while nodes.iter().any(|node| node.process().is_some()) {
        if Instant::now() >= deadline {
            signal(nodes, Signal::KILL);
        }
        std::thread::sleep(INTERVAL / 5);
        nodes.iter_mut().for_each(|node| _ = node.has_ended());
    }
}

impl NodeProcess {
    /// Whether the node's process has exited since the previous call.
    fn has_ended(&mut self) -> bool {
        self.child.take_if(|child| !matches!(child.try_wait(), Ok(None))).is_some()
    }

    /// The node's process: the child process or, if that has exited, a process that was started manually.
    fn process(&self) -> Option<Pid> {
        if let Some(child) = &self.child {
            return Some(Pid::from_child(child));
        }
        let pid: i32 =
            fs::read_to_string(self.folder.join("pid")).ok().filter(|_| self.was_ready)?.trim().parse().ok()?;
        // The process id may have been reused, so check that the process has the data directory's lock file open.
        let lock = fs::canonicalize(self.folder.join("data/.lock")).ok()?;
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
        Pid::from_raw(pid).filter(|_| files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target == lock)))
    }

    fn command(&self) -> String {
        format!("tidegate serve --config {}", self.folder.join("node.toml").display())
    }

    async fn describe(&self) -> Result<ClusterDescription, String> {
        let response = tokio::time::timeout(CALL_TIMEOUT, self.client.describe_cluster()).await;
        response.map_err(|_| "it does not answer".to_owned())?.map_err(|error| error.to_string())
    }
}

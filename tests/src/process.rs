//! The real binary as a child process: started on a free port, stopped or killed, and started again on the same
//! directory.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, LazyLock, mpsc};
use std::thread::JoinHandle;

use anyhow::{Context, anyhow, bail, ensure};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tidegate_client::Client;

use crate::ports::ReservedPort;
use crate::wait::{TIMEOUT, poll};

/// The path of the binary: the one in the variable `TIDEGATE`, or else the one that was built with this program.
///
/// # Errors
/// The binary cannot be built.
pub fn binary() -> anyhow::Result<PathBuf> {
    static BUILT: LazyLock<anyhow::Result<PathBuf>> = LazyLock::new(build_binary);

    match std::env::var_os("TIDEGATE") {
        Some(path) => Ok(path.into()),
        None => BUILT.as_ref().cloned().map_err(|error| anyhow!("{error:#}")),
    }
}

/// `cargo test --test suite` does not build the binaries of other packages, so a test would start an old one.
fn build_binary() -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe()?;
    let folder = own.ancestors().skip(1).find(|folder| !folder.ends_with("deps")).context("no folder")?;

    // Cargo sets this variable when it runs a test. `make` builds the binary itself.
    if let Some(cargo) = std::env::var_os("CARGO") {
        let mut command = Command::new(cargo);
        command.args(["build", "--workspace", "--bin", "tidegate"]).current_dir(crate::oracle::root());
        if let Some(profile) = folder.file_name().filter(|name| *name != "debug") {
            command.arg("--profile").arg(profile);
        }
        // Build scripts that watch these variables would run again.
        let describes_package = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
        for (name, _) in std::env::vars_os().filter(|(name, _)| describes_package(&name.to_string_lossy())) {
            command.env_remove(name);
        }
        let output = command.output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(folder.join("tidegate"))
}

#[derive(Debug)]
pub struct Process {
    child: Child,
    address: SocketAddr,
    port: Arc<ReservedPort>,
    kafka_port: ReservedPort,
    output: Output,
    readers: Vec<JoinHandle<()>>,
}

/// The environment variable for the journal of a test's node. A small journal is ready at once, and its files are
/// reused within a test.
pub(crate) const SMALL_JOURNAL: (&str, &str) = ("TIDEGATE_JOURNAL_BYTES", "1048576");

/// The output of a child so far, standard output and error together.
#[derive(Debug, Clone, Default)]
struct Output(Arc<Mutex<Vec<String>>>);

impl Output {
    fn text(&self) -> String {
        self.0.lock().join("\n")
    }

    /// Reads `from` to its end on a new thread, so that the child never blocks on its output.
    fn follow(&self, from: impl Read + Send + 'static, lines: mpsc::Sender<String>) -> JoinHandle<()> {
        let all = Arc::clone(&self.0);
        std::thread::spawn(move || {
            for line in BufReader::new(from).lines().map_while(Result::ok) {
                all.lock().push(line.clone());
                // The receiver is dropped when the address is known.
                let _ = lines.send(line);
            }
        })
    }
}

impl Process {
    /// Starts a node on `data` and waits until it accepts requests.
    ///
    /// # Errors
    /// The node ends, or does not print its address. The error contains the node's output.
    pub fn start(data: &Path) -> anyhow::Result<Self> {
        Self::start_with(data, &[])
    }

    /// Starts a node with additional arguments.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn start_with(data: &Path, arguments: &[&str]) -> anyhow::Result<Self> {
        Self::start_in(data, arguments, &[])
    }

    /// Starts a node with additional arguments and environment variables.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn start_in(data: &Path, arguments: &[&str], environment: &[(&str, &str)]) -> anyhow::Result<Self> {
        let mut command = Command::new(binary()?);
        command.envs(environment.iter().copied());
        Self::start_by(command, data, arguments)
    }

    /// Starts a node whose journal has the default size, with additional environment variables.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn start_measured(data: &Path, environment: &[(&str, &str)]) -> anyhow::Result<Self> {
        Self::start_in(data, &[], &[environment, &[(SMALL_JOURNAL.0, "268435456")]].concat())
    }

    /// Starts a node in a shell that first runs `setting`, such as `ulimit -n 700`. SIGHUP is not ignored, even if the
    /// parent of the tests ignores it.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn start_after(setting: &str, data: &Path, arguments: &[&str]) -> anyhow::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{setting}; exec env --default-signal=HUP \"$0\" \"$@\"")]).arg(binary()?);
        Self::start_by(command, data, arguments)
    }

    fn start_by(mut command: Command, data: &Path, arguments: &[&str]) -> anyhow::Result<Self> {
        if command.get_envs().all(|(name, _)| name != SMALL_JOURNAL.0) {
            command.env(SMALL_JOURNAL.0, SMALL_JOURNAL.1);
        }
        let port = Arc::new(ReservedPort::new()?);
        let kafka_port = ReservedPort::new()?;
        command
            .arg("serve")
            .arg("--data-dir")
            .arg(data)
            .args(["--listen", &port.address().to_string()])
            .args(["--kafka-listen", &kafka_port.address().to_string()])
            .args(arguments);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let output = Output::default();
        let (sender, lines) = mpsc::channel();
        let readers = vec![
            output.follow(child.stdout.take().context("no stdout")?, sender.clone()),
            output.follow(child.stderr.take().context("no stderr")?, sender),
        ];
        // The channel closes when the child ends, so a node that refuses to start is noticed at once.
        let address = loop {
            match lines.recv_timeout(TIMEOUT) {
                Ok(line) => {
                    if let Some(address) = address_in(&line) {
                        break address;
                    }
                }
                Err(_) => {
                    let _ = child.kill();
                    let status = child.wait()?;
                    bail!("the node did not start ({status}); its output:\n{}", output.text());
                }
            }
        };
        let process = Self { child, address, port, kafka_port, output, readers };
        // A node with TLS answers no plain request. It prints its address when it is ready.
        if !process.output().contains(&format!("https://{address}")) {
            process.wait_ready()?;
        }
        Ok(process)
    }

    /// The node's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The node's address for Kafka's clients.
    pub fn kafka_address(&self) -> SocketAddr {
        self.kafka_port.address()
    }

    /// The node's port. While a test keeps this, no other test's server gets the port, also after the node has ended.
    pub fn port(&self) -> Arc<ReservedPort> {
        Arc::clone(&self.port)
    }

    /// The node's URL without a slash at the end.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The node's output so far.
    pub fn output(&self) -> String {
        self.output.text()
    }

    /// Waits until the node's output contains `words`. Returns whether it does within the time limit.
    pub fn prints(&self, words: &str) -> bool {
        poll(TIMEOUT, || self.output().find(words)).is_some()
    }

    /// Waits until a state is reached.
    ///
    /// # Panics
    /// After [`TIMEOUT`], with the node's output.
    #[track_caller]
    pub fn until(&self, what: &str, mut is_reached: impl FnMut() -> bool) {
        let reached = poll(TIMEOUT, || is_reached().then_some(()));
        assert!(reached.is_some(), "waited in vain until {what}; the node's output:\n{}", self.output());
    }

    /// Kills the node (`kill -9`) and waits until it has ended.
    ///
    /// # Errors
    /// The system's.
    pub fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Kills the node, and starts another one on `data` in its place.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn restart(&mut self, data: &Path) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        *self = Self::start(data)?;
        Ok(())
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    /// The system's.
    pub fn terminate(&self) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?)
    }

    /// Waits until the node has ended. Returns its exit status and output.
    ///
    /// # Errors
    /// The node does not end within a minute.
    pub fn wait(mut self) -> anyhow::Result<(ExitStatus, String)> {
        let status = wait_for_end(&mut self.child).with_context(|| format!("its output:\n{}", self.output.text()))?;
        // The last lines may not have been read yet.
        join(self.readers.drain(..));
        Ok((status, self.output.text()))
    }

    fn wait_ready(&self) -> anyhow::Result<()> {
        let ready = poll(TIMEOUT, || (crate::http::get(self.address, "/readyz").ok()?.status == 200).then_some(()));
        ready.with_context(|| format!("the node at {} is not ready; its output:\n{}", self.address, self.output()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the node has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A node on a temporary directory. It is killed when dropped.
#[derive(Debug)]
pub struct TempNode {
    process: Process,
    _data: TempDir,
}

impl TempNode {
    /// # Errors
    /// As [`Process::start`].
    pub fn start() -> anyhow::Result<Self> {
        let data = tempfile::tempdir()?;
        Ok(Self { process: Process::start(data.path())?, _data: data })
    }

    pub fn address(&self) -> SocketAddr {
        self.process.address()
    }

    /// # Errors
    /// None with a valid address.
    pub fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::new(&self.process.url())?)
    }
}

fn wait_for_end(child: &mut Child) -> anyhow::Result<ExitStatus> {
    if let Some(status) = poll(TIMEOUT, || child.try_wait().transpose()) {
        return Ok(status?);
    }
    let _ = child.kill();
    bail!("the process did not end in time")
}

/// Runs the binary to its end. Returns exit code, standard output and standard error.
///
/// # Errors
/// The binary cannot be run or does not end within a minute.
pub fn run(arguments: &[&str]) -> anyhow::Result<(Option<i32>, String, String)> {
    let mut child = Command::new(binary()?)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let (sender, _lines) = mpsc::channel();
    let out = Output::default();
    let err = Output::default();
    let readers = [
        out.follow(child.stdout.take().context("no stdout")?, sender.clone()),
        err.follow(child.stderr.take().context("no stderr")?, sender),
    ];
    let status = wait_for_end(&mut child)?;
    join(readers);
    Ok((status.code(), out.text(), err.text()))
}

/// Runs the body of the test on this thread in a new process, so that other tests do not change the memory that it
/// measures.
///
/// # Panics
/// If the body fails.
pub fn in_own_process(body: impl FnOnce()) {
    const IS_CHILD: &str = "TEST_HAS_OWN_PROCESS";
    if std::env::var_os(IS_CHILD).is_some() {
        return body();
    }

    let thread = std::thread::current();
    let test = thread.name().expect("the thread has the name of its test");
    let program = std::env::current_exe().expect("the test has an executable");
    let output = Command::new(program)
        .args(["--exact", test])
        .env(IS_CHILD, "1")
        .stderr(Stdio::inherit())
        .output()
        .expect("the test starts");

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains(" 1 passed;"), "{printed}");
}

/// Copies a directory with all its files, as `cp -r` does: the copies have new modification times.
///
/// # Panics
/// If the system prints no.
pub fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap_or_else(|error| panic!("{}: {error}", to.display()));
    for entry in std::fs::read_dir(from).unwrap_or_else(|error| panic!("{}: {error}", from.display())).flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), &target).unwrap_or_else(|error| panic!("{}: {error}", target.display()));
        }
    }
}

/// Waits until the output of an ended child is read.
fn join(readers: impl IntoIterator<Item = JoinHandle<()>>) {
    for reader in readers {
        // An error means that the reader has panicked.
        let _ = reader.join();
    }
}

/// The first `http://host:port` or `https://host:port` in a line whose port is not 0. A warning may have the URL of
/// another server.
fn address_in(line: &str) -> Option<SocketAddr> {
    let after =
        line.split("http://").nth(1).or_else(|| line.split("https://").nth(1)).filter(|_| !line.contains("WARN"))?;
    let end = after.find(|c: char| !(c.is_ascii_digit() || ".:[]".contains(c))).unwrap_or(after.len());
    after[..end].parse().ok().filter(|address: &SocketAddr| address.port() != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The address is found in any surrounding text.
    #[test]
    fn addresses_are_found() {
        assert_eq!(address_in("  listening on http://127.0.0.1:4711/docs, data"), "127.0.0.1:4711".parse().ok());
        assert_eq!(address_in("http://127.0.0.1:0"), None);
        assert_eq!(address_in("WARN cannot fetch http://127.0.0.1:4711/keys"), None);
        assert_eq!(address_in("nothing here"), None);
    }
}

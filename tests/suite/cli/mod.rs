//! The command line as a whole: its exact output and its exit codes.

mod bench;
mod completion;
mod endings;
mod filters;
mod keys;
mod others;
mod produce;
mod queues;
pub(crate) mod records;
mod security;
pub(crate) mod terminal;
mod transactions;
mod transcript;
mod without_node;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tidegate_client::{Client, NewRecord, NewTopic, ProduceOptions};
use tidegate_tests::ports::ReservedPort;
use tidegate_tests::process::{Process, binary};

use transcript::check;

/// A user with an empty home directory and an empty environment.
struct Person {
    home: TempDir,
    server: Option<String>,
}

struct Ran {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Person {
    fn new(server: Option<String>) -> Self {
        Self { home: tempfile::tempdir().unwrap(), server }
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TIDEGATE_")) {
            command.env_remove(name);
        }
        command.env("HOME", self.home.path()).env_remove("XDG_CONFIG_HOME").env_remove("NO_COLOR").stdin(Stdio::null());
        if let Some(server) = &self.server {
            command.env("TIDEGATE_SERVER", server);
        }
        command
    }

    fn run(&self, arguments: &[&str]) -> Ran {
        self.run_with(arguments, "")
    }

    /// Runs a command with a short text on standard input.
    fn run_with(&self, arguments: &[&str], input: &str) -> Ran {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(input.as_bytes()).unwrap();
        drop(writer);
        let output = self.command(&binary().unwrap()).args(arguments).stdin(reader).output().unwrap();
        let ran = Ran {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        };
        assert!(!ran.stderr.contains("panicked") && !ran.stderr.contains("backtrace"), "{arguments:?}: {}", ran.stderr);
        assert!(
            !ran.stdout.contains('\x1b') && !ran.stderr.contains('\x1b'),
            "no colours but on a terminal: {arguments:?}"
        );
        ran
    }

    fn json(&self, arguments: &[&str]) -> Value {
        let ran = self.run(&[arguments, &["-o", "json"]].concat());
        serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{arguments:?}: {} {}", ran.stdout, ran.stderr))
    }

    fn contexts(&self) -> PathBuf {
        self.home.path().join(".config/tidegate/contexts.toml")
    }
}

/// Starts a node with two topics. One has records with fixed timestamps.
fn node() -> (TempDir, Process) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = Client::new(&node.url()).unwrap();
        let two = NewTopic { partitions: Some(2), ..NewTopic::default() };
        client.create_topic("orders", &two).await.unwrap();
        client.create_topic("payments", &NewTopic::default()).await.unwrap();
        let records: Vec<_> =
            (0..5).map(|n| NewRecord::text(format!("order {n}")).timestamp(1_700_000_000_000 + n * 1000)).collect();
        client.produce_to("orders", 0, &records, &ProduceOptions::default()).await.unwrap();
    });
    (data, node)
}

/// Commands for topics. Those that delete records need `--yes`.
#[test]
fn topics() {
    check("topics.txt");
}

/// Commands for the cluster, contexts and configs.
#[test]
fn cluster_and_contexts() {
    check("cluster.txt");
}

/// Commands for nodes.
#[test]
fn nodes() {
    check("nodes.txt");
}

/// Commands for partitions.
#[test]
fn partitions() {
    check("partitions.txt");
}

/// Commands for consumer groups.
#[test]
fn groups() {
    check("groups.txt");
}

/// The offsets of a group with members cannot be set, and the group cannot be deleted. The exit code says so.
#[test]
fn groups_with_members() {
    let (_data, node) = node();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let client = Client::new(&node.url()).unwrap();
    let mut member = client.group_consumer("billing").topic("orders").from_earliest().build();
    runtime.block_on(member.poll(std::time::Duration::ZERO)).unwrap();
    let person = Person::new(Some(node.url()));
    for command in [&["group", "seek", "billing", "--to", "start", "--yes"][..], &["group", "delete", "billing"]] {
        let ran = person.run(command);
        assert_eq!((ran.code, ran.stdout.as_str()), (Some(1), ""), "{}", ran.stderr);
        assert!(ran.stderr.contains("the group has members (1)"), "{}", ran.stderr);
    }
    let group = person.json(&["group", "describe", "billing"]);
    assert_eq!((&group["state"], &group["lag_records"]), (&"stable".into(), &5.into()), "nothing was changed");
}

/// Errors are explained with a suggestion, and their kind determines the exit code.
#[test]
fn mistakes() {
    check("mistakes.txt");
}

/// Commands for a node's files and configuration, in each format.
#[test]
fn files() {
    check("files.txt");
}

/// Commands that measure something. A healthy node is reported as healthy.
#[test]
fn measures() {
    // `doctor` checks the limit of open files, and this machine's limit may be too low.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let most = rustix::process::Rlimit { current: limit.maximum, maximum: limit.maximum };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, most).unwrap();
    check("measures.txt");
}

/// Every command has a short help text with an example.
#[test]
fn help() {
    check("help.txt");
}

/// If no node responds, the exit code is 5. The message tells where the address comes from and what to do.
#[test]
fn no_server() {
    let refusing = ReservedPort::new().unwrap();
    let person = Person::new(Some(refusing.url()));
    for verb in
        [&["topic", "list"][..], &["topic", "delete", "x", "--yes"], &["cluster", "status"], &["cluster", "health"]]
    {
        let ran = person.run(verb);
        assert_eq!((ran.code, ran.stdout.as_str()), (Some(5), ""), "{verb:?}");
        assert!(ran.stderr.contains("cannot connect to") && ran.stderr.contains("TIDEGATE_SERVER"), "{}", ran.stderr);
        let ran = person.run(&[verb, &["-o", "json"]].concat());
        let problem: Value = serde_json::from_str(&ran.stderr).unwrap();
        assert_eq!((&problem["code"], &problem["side_effects"]), (&"unreachable".into(), &"none".into()));
    }
    let ran = person.run(&["doctor"]);
    assert_eq!(ran.code, Some(6));
    assert!(ran.stdout.contains("start the node"), "{}", ran.stdout);
    assert_eq!(ran.stdout.matches("needs a node that answers").count(), 5, "{}", ran.stdout);
    let ran = person.run(&["cluster", "health", "--exit-when-healthy", "--timeout", "300ms", "--interval", "50ms"]);
    assert_eq!(ran.code, Some(5));
    assert!(
        ran.stdout.contains("cannot connect to") && ran.stderr.contains("not healthy within 0.3 s"),
        "{} {}",
        ran.stdout,
        ran.stderr
    );
}

/// If the reader of the output closes its end, the command ends without an error, in every format.
#[test]
fn a_broken_pipe_is_silent() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    for arguments in [
        &["topic", "list"][..],
        &["topic", "list", "-o", "name"],
        &["config", "options", "-o", "yaml"],
        &["--help"],
        &["man"],
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = person
            .command(&binary().unwrap())
            .args(arguments)
            .stdout(writer)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
            .wait_with_output()
            .unwrap();
        assert_eq!(
            (output.status.code(), String::from_utf8(output.stderr).unwrap().as_str()),
            (Some(0), ""),
            "{arguments:?}"
        );
    }
}

/// Ctrl-C ends endless commands with exit code 130 and without a message.
#[test]
fn an_interrupt_is_silent() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    let mut command = person.command(&binary().unwrap());
    command.args(["cluster", "health", "-w", "--interval", "20ms"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().ends_with("healthy"));
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert!(lines.all(|line| line.unwrap().ends_with("healthy")), "whole lines up to the end");
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8(output.stderr).unwrap().as_str()), (Some(130), ""));
}

/// `--watch` reports that the node is gone and continues.
#[test]
fn watching_outlives_the_node() {
    let (_data, node) = node();
    let person = Person::new(Some(node.url()));
    let mut command = person.command(&binary().unwrap());
    command.args(["cluster", "health", "-w", "--interval", "20ms", "-o", "ndjson"]).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    assert_eq!(lines.next().unwrap()["healthy"], true);
    let _refusing = node.port();
    node.kill().unwrap();
    let sick = lines.find(|health| health["healthy"] == false).unwrap();
    assert_eq!(sick["problems"][0]["code"], "no-response");
    child.kill().unwrap();
    child.wait().unwrap();
}

/// The address comes from the context unless an option or variable gives one. Only its owner can read the file of
/// contexts, and an invalid file is refused.
#[test]
fn contexts_provide_addresses() {
    let (_data, node) = node();
    let person = Person::new(None);
    assert_eq!(person.run(&["context", "add", "here", &node.url()]).code, Some(0));
    let refusing = ReservedPort::new().unwrap();
    assert_eq!(person.run(&["context", "add", "nowhere", &refusing.url()]).code, Some(0));
    let mode = std::fs::metadata(person.contexts()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "{mode:o}");
    assert_eq!(person.run(&["topic", "list", "-o", "name"]).stdout, "orders\npayments\n");
    assert_eq!(person.run(&["topic", "list", "--context", "nowhere"]).code, Some(5));
    assert_eq!(person.run(&["context", "use", "nowhere"]).code, Some(0));
    assert_eq!(person.run(&["topic", "list"]).code, Some(5));
    assert_eq!(
        person.run(&["topic", "list", "--server", &node.url()]).code,
        Some(0),
        "a flag wins over the current context"
    );
    let ran = person.run(&["topic", "list", "--context", "her"]);
    assert_eq!(ran.code, Some(3));
    assert!(ran.stderr.contains("did you mean 'here'?"), "{}", ran.stderr);
    let left = person.contexts().parent().unwrap().read_dir().unwrap().count();
    assert_eq!(left, 1, "nothing but the file stays");

    std::fs::write(person.contexts(), "current = \"here\"\nflavour = 1\n").unwrap();
    let ran = person.run(&["topic", "list"]);
    assert_eq!(ran.code, Some(1));
    assert!(ran.stderr.contains("contexts.toml") && ran.stderr.contains("flavour"), "{}", ran.stderr);
}

/// `doctor` checks a node, its disk and its configuration. If one check fails, it prints advice and exits with 6.
#[test]
fn the_doctor() {
    let (data, node) = node();
    let person = Person::new(Some(node.url()));
    let statuses = |checks: &Value| {
        let one =
            |check: &Value| (check["check"].as_str().unwrap().to_owned(), check["status"].as_str().unwrap().to_owned());
        checks.as_array().unwrap().iter().map(one).collect::<std::collections::BTreeMap<_, _>>()
    };
    let found = statuses(&person.json(&["doctor", "--data-dir", data.path().to_str().unwrap()]));
    for check in ["reachable", "ready", "clock", "version", "cluster", "kafka"] {
        assert_eq!(found[check], "ok", "{found:?}");
    }
    assert!(
        found.contains_key("disk room") && found.contains_key("sync") && found.contains_key("file handles"),
        "{found:?}"
    );

    let file = person.home.path().join("node.toml");
    std::fs::write(&file, "num.partition = 3\n").unwrap();
    let ran = person.run(&["doctor", "--config", file.to_str().unwrap()]);
    assert_eq!(ran.code, Some(6));
    assert!(ran.stdout.contains("did you mean 'num.partitions'?"), "{}", ran.stdout);
}

/// Every command has a manual page.
#[test]
fn manual() {
    let person = Person::new(None);
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(person.run(&["man", "--dir", dir.path().to_str().unwrap()]).code, Some(0));
    for page in ["tidegate.1", "tidegate-topic-config-set.1", "tidegate-cluster-health.1"] {
        assert!(std::fs::read_to_string(dir.path().join(page)).unwrap().contains(".SH"), "{page}");
    }
    assert!(person.run(&["man"]).stdout.contains(".TH tidegate"));
    assert!(person.run(&["man", "topic", "create"]).stdout.contains(".TH tidegate-topic-create"));
    let ran = person.run(&["man", "topic", "creat"]);
    assert_eq!(ran.code, Some(3));
    assert!(ran.stderr.contains("did you mean 'create'?"), "{}", ran.stderr);
    assert_eq!(person.run(&["man", "--dir", "/nowhere/at/all"]).code, Some(1));
}

/// The commands `help` and `version` print the same as the flags.
#[test]
fn help_and_version_as_commands() {
    let person = Person::new(None);
    for (verb, flag) in [
        (&["help"][..], &["--help"][..]),
        (&["help", "topic", "create"], &["topic", "create", "--help"]),
        (&["version"], &["--version"]),
    ] {
        let word = person.run(verb);
        let flag = person.run(flag);
        assert_eq!((word.code, &word.stdout), (Some(0), &flag.stdout), "{verb:?}");
    }
    let ran = person.run(&["help", "topic", "lst"]);
    assert_eq!(ran.code, Some(2));
    assert!(ran.stderr.contains("'list'"), "{}", ran.stderr);
}

/// If the output cannot be written, for example to a full disk, the command fails. This includes help and version.
#[test]
fn a_full_disk_is_an_error() {
    let person = Person::new(None);
    for arguments in
        [&["--help"][..], &["--version"], &["version"], &["topic", "--help"], &["man"], &["config", "options"]]
    {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let output = person.command(&binary().unwrap()).args(arguments).stdout(full).output().unwrap();
        let words = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {words}");
        assert!(words.contains("No space left"), "{arguments:?}: {words}");
    }
}

/// An empty environment variable counts as not set.
#[test]
fn empty_variables_are_ignored() {
    let person = Person::new(None);
    let mut command = person.command(&binary().unwrap());
    for name in ["TIDEGATE_OUTPUT", "TIDEGATE_SERVER", "TIDEGATE_CONTEXT", "TIDEGATE_CONFIG"] {
        command.env(name, "");
    }
    for arguments in [&["context", "current"][..], &["config", "check"]] {
        let output = person
            .command(&binary().unwrap())
            .envs(command.get_envs().filter_map(|(k, v)| Some((k, v?))))
            .args(arguments)
            .output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(0), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

/// With `--quiet`, a node prints nothing to standard output.
#[test]
fn a_quiet_node_prints_nothing() {
    let data = tempfile::tempdir().unwrap();
    let person = Person::new(None);
    let mut command = person.command(&binary().unwrap());
    command
        .args(["-q", "serve", "--listen", "127.0.0.1:0", "--data-dir"])
        .arg(data.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut log = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    let line = log.find(|line| line.contains("address=")).unwrap();
    let address = line.split("address=").nth(1).unwrap().split(' ').next().unwrap();
    let waiting = person.run(&[
        "cluster",
        "health",
        "--exit-when-healthy",
        "--timeout",
        "30s",
        "--server",
        &format!("http://{address}"),
    ]);
    assert_eq!(waiting.code, Some(0), "{}", waiting.stderr);
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(
        (output.status.code(), String::from_utf8(output.stdout).unwrap().as_str()),
        (Some(0), ""),
        "{}",
        log.collect::<String>()
    );
}

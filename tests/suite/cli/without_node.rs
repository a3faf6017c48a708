//! Tests of the binary without a running node: arguments, exit codes and output streams.

use std::process::{Command, Output};

use serde_json::Value;
use tidegate_tests::ports::ReservedPort;
use tidegate_tests::process::binary;

use super::Person;

fn tidegate(arguments: &[&str]) -> Output {
    Person::new(None).command(&binary().unwrap()).args(arguments).output().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// Wrong arguments have exit code 2, a message on standard error, and nothing on standard output.
#[test]
fn wrong_arguments() {
    for arguments in [
        &[][..],
        &["no-such-verb"],
        &["topic", "create"],
        &["topic", "create", "t", "--partitions", "many"],
        &["topic", "create", "t", "--config", "no-equals"],
        &["topic", "delete"],
        &["topic", "list", "--output", "xml"],
        &["topic", "list", "--server", "not a url"],
        &["serve", "--no-such-flag"],
        &["serve", "--set", "novalue"],
        &["log", "verify"],
    ] {
        let output = tidegate(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty() && !output.stderr.is_empty(), "{arguments:?}");
    }
}

/// Help and version have exit code 0.
#[test]
fn help_and_version() {
    let version = tidegate(&["--version"]);
    assert_eq!(
        (version.status.code(), stdout(&version).as_str()),
        (Some(0), concat!("tidegate ", env!("CARGO_PKG_VERSION"), "\n"))
    );
    let help = tidegate(&["topic", "--help"]);
    assert_eq!(help.status.code(), Some(0));
    assert!(stdout(&help).contains("describe"));
}

/// Without a node the exit code is 5. With `-o json` the error is a problem object without side effects.
#[test]
fn no_node() {
    let refusing = ReservedPort::new().unwrap();
    let output = tidegate(&["topic", "list", "--server", &refusing.url(), "-o", "json"]);
    assert_eq!(output.status.code(), Some(5));
    let problem: Value = serde_json::from_str(&stderr(&output)).unwrap();
    assert_eq!(
        (&problem["code"], &problem["side_effects"], &problem["retryable"]),
        (&"unreachable".into(), &"none".into(), &true.into())
    );
}

/// `config show` has each key's value and source.
#[test]
fn config_show_names_sources() {
    let output = tidegate(&["config", "show", "--data-dir", "d", "--set", "log.dirs=lost", "-o", "json"]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    let settings: Vec<Value> = serde_json::from_str(&stdout(&output)).unwrap();
    let find = |key: &str| settings.iter().find(|s| s["key"] == key).unwrap();
    assert_eq!((&find("log.dirs")["value"], &find("log.dirs")["source"]), (&"d".into(), &"flag --data-dir".into()));
    assert_eq!(find("node.id")["source"], "default");
    let table = stdout(&tidegate(&["config", "show"]));
    assert!(
        table.lines().any(|line| line.split_whitespace().collect::<Vec<_>>() == ["node.id", "1", "default"]),
        "{table}"
    );
}

/// `config check` and `serve` report the same errors.
#[test]
fn wrong_configuration() {
    let good = tidegate(&["config", "check", "--set", "num.io.threads=8"]);
    assert_eq!(good.status.code(), Some(0));
    assert!(stdout(&good).contains("num.io.threads") && stdout(&good).contains("is valid"), "{}", stdout(&good));

    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let arguments = ["--data-dir", data.to_str().unwrap(), "--set", "super.users=admin", "--set", "num.partition=3"];
    for verb in [&["config", "check"][..], &["serve"]] {
        let output = tidegate(&[verb, &arguments].concat());
        assert_eq!(output.status.code(), Some(1), "{verb:?}");
        let text = stderr(&output);
        assert!(text.contains("super.users") && text.contains("did you mean 'num.partitions'?"), "{text}");
    }
    assert!(!data.exists());
}

/// A closed output is no error.
#[test]
fn closed_output() {
    let script =
        format!("set -o pipefail; '{}' config show -o json | head -c 1 >/dev/null", binary().unwrap().display());
    let output = Command::new("bash").args(["-c", &script]).output().unwrap();
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""));
}

/// `log verify` fails for a path without logs.
#[test]
fn nothing_to_verify() {
    let dir = tempfile::tempdir().unwrap();
    for verb in ["verify", "dump"] {
        let output = tidegate(&["log", verb, dir.path().to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(dir.path().to_str().unwrap()));
    }
}

/// A manual page has the examples, the exit codes and the variables.
#[test]
fn manual_pages() {
    let first = stdout(&tidegate(&["man"]));
    for part in
        [".SH \"EXAMPLES\"", ".SH \"EXIT STATUS\"", "TIDEGATE_SERVER", "NO_COLOR", "130  Ctrl", ".TH tidegate 1"]
    {
        assert!(first.contains(part), "{part}\n{first}");
    }
    assert!(!first.contains("EXTRA"));
    assert!(stdout(&tidegate(&["man", "topic", "config", "set"])).contains("tidegate topic config set orders"));
    assert_eq!(tidegate(&["man", "topc"]).status.code(), Some(3));
}

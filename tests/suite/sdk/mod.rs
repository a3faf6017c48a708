//! Tests of the Python and TypeScript packages in `sdk`.

mod conformance;
mod install;
mod rust_driver;

use std::process::Command;

use tidegate_tests::oracle::{program, root};
use tidegate_tests::process::Process;

/// Python, which finds the package in the source tree.
fn python() -> Command {
    let mut command = Command::new(program("python").unwrap());
    command.env("PYTHONPATH", root().join("sdk/python")).env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    assert!(output.status.success(), "{command:?}\n{out}\n{err}");
    out
}

#[test]
fn the_generated_files_match_the_contract() {
    output(python().arg(root().join("sdk/generate.py")).arg("--check"));
}

/// Those of TypeScript are in [`crate::live`], because they share a script with the live client.
#[test]
fn the_cases_of_python_pass() {
    run_cases("cases.py");
}

#[test]
fn python_programs_can_fork_pause_and_exit() {
    run_cases("lifecycle.py");
}

fn run_cases(file: &str) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    output(python().arg(root().join("tests/clients/sdk").join(file)).arg(node.url()));
}

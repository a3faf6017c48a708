//! Runs the checks of the example applications in `examples/`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tidegate_tests::oracle::root;
use tidegate_tests::process::binary;
use tidegate_tests::skip::script_output;

fn example(name: &str) -> Command {
    let mut command = Command::new(root().join("examples").join(name).join("run"));
    command.env("TIDEGATE", binary().unwrap());
    command
}

#[track_caller]
fn assert_ok(output: &std::process::Output) {
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && out.lines().last().is_some_and(|last| last.starts_with("ok")), "{out}\n{err}");
    println!("{out}");
}

/// A missing tool fails the test.
fn check(name: &str) {
    assert_ok(&example(name).arg("--check").output().unwrap());
}

#[test]
#[ignore = "make test-long"]
fn chat() {
    script_output(example("chat").arg("--check")).unwrap().inspect(assert_ok);
}

#[test]
#[ignore = "make test-long"]
fn ai_chat() {
    script_output(example("ai-chat").arg("--check")).unwrap().inspect(assert_ok);
}

#[test]
#[ignore = "make test-long"]
fn orders() {
    check("orders");
}

/// Both runs are in one test, because they install into the same folder.
#[test]
#[ignore = "make test-long"]
fn bank() {
    check("bank");

    let temporary = tempfile::tempdir().unwrap();
    let mut run = example("bank").env("TMPDIR", temporary.path()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(run.stdout.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.contains("balances")).unwrap();
    assert!(processes_within(temporary.path()) > 4);

    kill_process(Pid::from_child(&run), Signal::INT).unwrap();
    assert!(run.wait().unwrap().success());
    assert_eq!((processes_within(temporary.path()), temporary.path().read_dir().unwrap().count()), (0, 0));
}

/// The number of processes whose temporary files are in this folder.
fn processes_within(folder: &Path) -> usize {
    let variable = format!("TMPDIR={}", folder.display());
    let all =
        std::fs::read_dir("/proc").unwrap().filter_map(|entry| std::fs::read(entry.ok()?.path().join("environ")).ok());
    all.filter(|environment| String::from_utf8_lossy(environment).contains(&variable)).count()
}

#[test]
fn a_missing_tool_gets_one_line() {
    let path = tempfile::tempdir().unwrap();
    for tool in ["bash", "dirname", "basename"] {
        let mut places =
            std::env::split_paths(&std::env::var_os("PATH").unwrap()).map(|it| it.join(tool)).collect::<Vec<_>>();
        places.retain(|place| place.is_file());
        std::os::unix::fs::symlink(&places[0], path.path().join(tool)).unwrap();
    }

    for (name, tool) in [("flight-board", "a JDK"), ("bank", "Python")] {
        let output = example(name).env("PATH", path.path()).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), said.lines().count()), (Some(75), 1), "{said}");
        assert!(said.contains(tool), "{said}");
    }
}

#[test]
#[ignore = "needs Java: make test-outside"]
fn flight_board() {
    check("flight-board");
}

#[test]
#[ignore = "needs Java: make test-outside"]
fn flink() {
    check("flink");
}

#[test]
#[ignore = "needs Java: make test-outside"]
fn spark() {
    check("spark");
}

#[test]
#[ignore = "needs Java and PostgreSQL: make test-outside"]
fn postgres_cdc() {
    check("postgres-cdc");
}

#[test]
#[ignore = "needs rsyslog: make test-outside"]
fn logs_and_alerts() {
    check("logs-and-alerts");
}

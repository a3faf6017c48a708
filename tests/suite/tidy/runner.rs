//! `tests/run`: a test that did not run is listed with its reason and is not counted as passed.

use std::process::Command;

use tidegate_tests::oracle::{program, root};

/// Runs its arguments as the only test program of `tests/run`.
const SCRIPT: &str = "
import runpy, sys
runner = runpy.run_path(sys.argv[1])
report = runner['run'](runner['Program']('suite', '.', sys.argv[2:]))
sys.exit(0 if runner['summarize']([report]) else 1)
";

/// Runs a test program on a machine without Node.js. Returns whether it passed, and the output.
fn run(command: &[&str]) -> (bool, String) {
    let mut python = Command::new(program("python").unwrap());
    python.args(["-c", SCRIPT]).arg(root().join("tests/run")).args(command);
    let output = python.env("TIDEGATE_NODEJS", "none").output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn the_summary_tells_passed_failed_and_skipped_apart() {
    const PASSES: &str = "guide::skipped_commands_are_listed";
    const LACKS: &str = "produce::events::javascript_sdk";
    const IGNORED: &str = "disk::second_reader::kafkas_tool_accepts_all_files";
    /// The end of what a test program prints if a test has failed.
    const FAILURE: &str = "\nfailures:\n    a::test\n\ntest result: FAILED. 0 passed; 1 failed; 0 ignored";
    let suite = std::env::current_exe().unwrap();
    let suite = suite.to_str().unwrap();

    let skipped = format!(
        "skipped suite {LACKS}: TIDEGATE_NODEJS=none\nskipped 1 of `make test-outside`\n\
         1 passed, 0 failed, 2 skipped\n"
    );
    for (command, passes, end) in [
        (&[suite, "--exact", PASSES, LACKS, IGNORED][..], true, skipped.as_str()),
        (&["echo", FAILURE], false, "FAILED  suite a::test\n0 passed, 1 failed, 0 skipped\n"),
        (&[suite, "no-such-test"], false, "0 passed, 0 failed, 0 skipped\n"),
        (&["true"], false, "without a result\n0 passed, 1 failed, 0 skipped\n"),
    ] {
        let (has_passed, printed) = run(command);
        assert!(has_passed == passes && printed.ends_with(end), "{command:?}: {printed}");
    }
}

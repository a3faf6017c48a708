//! Runs the unit tests of the benchmark driver, which is written in Python.

use std::process::Command;

use tidegate_tests::oracle::{program, root};

/// The generated page keeps its size limit, and has results of only one build.
#[test]
fn the_driver_passes_its_own_tests() {
    let mut python = Command::new(program("python").unwrap());
    python.args(["-m", "unittest", "-q", "driver.test_page"]).current_dir(root().join("tests/benches"));
    let output = python.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

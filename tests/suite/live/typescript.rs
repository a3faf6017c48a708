//! The live client for TypeScript passes one conformance script in Node and in a browser.

use std::process::Command;

use tidegate_tests::oracle::{node_folder, root};
use tidegate_tests::process::binary;
use tidegate_tests::skip::script_output;

/// Runs the script. The runner starts its own node.
fn run_script(runtime: &str) {
    let Some(folder) = node_folder().unwrap() else { return };
    let runner = root().join("sdk/typescript/conformance/run.mjs");
    let mut script = Command::new(folder.join("bin/node"));
    script.arg(runner).arg(binary().unwrap()).arg(runtime);
    let Some(output) = script_output(&mut script).unwrap() else { return };
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && out.ends_with("cases passed\n"), "{out}\n{err}");
}

/// In Node, the client reads and writes each record once and in order, over cuts and restarts.
#[test]
fn node() {
    run_script("node");
}

/// The same holds in Chromium. `EventSource` continues over restarts, and a page of a foreign origin gets no socket.
#[test]
#[ignore = "make test-long"]
fn chromium() {
    run_script("chromium");
}

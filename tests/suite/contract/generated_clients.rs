//! Clients that common generators create from the OpenAPI document. They compile, and a program with them works against
//! this node and against a later release (see [`tidegate_tests::later`]).

use std::path::Path;
use std::process::Command;

use tidegate_tests::http::Request;
use tidegate_tests::later::Later;
use tidegate_tests::oracle::{program, root};
use tidegate_tests::process::Process;
use tidegate_tests::skip::script_output;

/// The output of the program in each language. `later` is what a later release adds to certain words.
fn account(later: &str) -> String {
    format!(
        "durability: {later}fsync\nsent again: replayed\ngroup: 2 records read, 0 left\nmissing topic: 404 {later}topic-not-found\ncleanup.policy after its reset: delete, {later}default\n"
    )
}

/// Creates the client of a language and runs its program against a node, and against a later release in front of the
/// node.
fn try_client(language: &str) {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let later = runtime.block_on(Later::start(node.address())).unwrap();
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients").join(language);
    let mut script = Command::new(root().join("openapi/client.sh"));
    script.env("FOLDER", &folder).args([language, &node.url(), &later.url()]);
    let Some(output) = script_output(&mut script).unwrap() else { return };
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{out}\n{err}\nthe node said:\n{}", node.output());
    assert_eq!(out, account("") + &account("later-"), "{err}");
}

/// The client for TypeScript passes the type checker and works, also with a later release.
#[test]
#[ignore = "make test-long"]
fn typescript() {
    try_client("typescript");
}

/// The client for Python is complete, passes the type checker and works, also with a later release.
#[test]
#[ignore = "make test-long"]
fn python() {
    program("mypy").unwrap();
    try_client("python");
}

/// The client for Go compiles and works, also with a later release.
#[test]
#[ignore = "needs a generator of 250 MB: make test-outside"]
fn go() {
    try_client("go");
}

/// The client for Java compiles and works, also with a later release.
#[test]
#[ignore = "needs Java and a generator from Maven: make test-outside"]
fn java() {
    try_client("java");
}

/// The node answers requests with any `Accept` header, because generated clients send wrong ones.
#[test]
fn accept_is_ignored() {
    let data = tempfile::tempdir().unwrap();
    let node = Process::start(data.path()).unwrap();
    let send = |request: Request| request.send(node.address()).unwrap();
    assert_eq!(send(Request::json("/v1/topics", r#"{"name":"t","partitions":1}"#)).status, 201);
    assert_eq!(send(Request::json("/v1/topics/t/records", r#"{"records":[{"value":1}]}"#)).status, 200);
    for path in ["records?offset=0", "records/0", "batches?offset=0"] {
        for accept in [
            "application/problem+json",
            "application/octet-stream",
            "application/json",
            "text/plain;q=0.1",
            "application/xml",
        ] {
            let response = send(Request::get(&format!("/v1/topics/t/partitions/0/{path}")).header("accept", accept));
            assert_eq!(response.status, 200, "{path} as {accept}: {}", response.text());
        }
    }
}

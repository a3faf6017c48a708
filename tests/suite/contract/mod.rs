//! The OpenAPI document for other tools: a linter finds no problem, its copy in OpenAPI 3.0.3 is current and valid, and
//! it breaks no client of the last release. (The crate `api` tests that the document matches the handlers.)

mod bad_requests;
mod generated_clients;
mod schemathesis;
mod signposts;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output};

use tidegate_tests::oracle::{node_folder, program, root};

const COMMON_FIELDS: [&str; 9] =
    ["type", "title", "status", "detail", "instance", "code", "request_id", "retryable", "side_effects"];

fn python(arguments: &[&str]) -> Output {
    let mut command = Command::new(program("python").unwrap());
    command.args(arguments).env("PYTHONDONTWRITEBYTECODE", "1").current_dir(root().join("openapi")).output().unwrap()
}

fn said(output: &Output) -> String {
    format!("{}\n{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Runs redocly on `document`. Returns the number of errors and warnings, and the output.
fn lint(node: &Path, document: &Path) -> (u64, String) {
    let output = Command::new(node.join("bin/node"))
        .arg(node.join("node_modules/@redocly/cli/bin/cli.js"))
        .args(["lint", "--config", "redocly.yaml", "--format=json"])
        .arg(document)
        .env("REDOCLY_TELEMETRY", "off")
        .env("REDOCLY_SUPPRESS_UPDATE_NOTICE", "true")
        .current_dir(root().join("openapi"))
        .output()
        .unwrap();
    // Errors in redocly's own configuration go to standard error.
    assert!(!String::from_utf8_lossy(&output.stderr).contains("Your config has"), "{}", said(&output));
    let report: serde_json::Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", said(&output)));
    let count = |kind: &str| report["totals"][kind].as_u64().unwrap();
    (count("errors") + count("warnings") + count("ignored"), said(&output))
}

/// redocly finds no errors and no warnings in the document.
#[test]
#[ignore = "make test-long"]
fn a_linter_finds_nothing() {
    let Some(node) = node_folder().unwrap() else { return };
    let contract = root().join("openapi/openapi.json");
    let scratch = tempfile::tempdir().unwrap();
    let broken = scratch.path().join("openapi.json");
    let text = std::fs::read_to_string(&contract)
        .unwrap()
        .replace(r#""operationId": "getMetrics""#, r#""operationId": "getLiveness""#);
    std::fs::write(&broken, text).unwrap();
    assert_eq!(lint(&node, &broken).0, 1, "it can find something");
    let (found, report) = lint(&node, &contract);
    assert_eq!(found, 0, "{report}");
}

/// The copy in OpenAPI 3.0.3 is current, and both documents are valid.
#[test]
fn the_copy_is_current_and_valid() {
    let made = python(&["downconvert.py", "openapi.json"]);
    assert!(made.status.success(), "{}", said(&made));
    let committed = std::fs::read(root().join("openapi/openapi-3.0.3.json")).unwrap();
    assert!(made.stdout == committed, "openapi/openapi-3.0.3.json is out of date: `make openapi` regenerates it");
    let valid = python(&["-m", "openapi_spec_validator", "openapi.json", "openapi-3.0.3.json"]);
    assert!(valid.status.success(), "{}", said(&valid));
}

/// The document breaks no client of the last release, except where `openapi/` lists the change.
#[test]
fn breaking_changes_are_listed() {
    let compared = python(&["breaking.py", "openapi.json"]);
    assert!(compared.status.success(), "{}", said(&compared));
}

/// The comparison finds breaking changes and accepts others, and the conversion to 3.0.3 loses nothing without an
/// error.
#[test]
fn the_tools_can_fail() {
    let tested = python(&["-m", "unittest", "-q", "test_tools"]);
    assert!(tested.status.success(), "{}", said(&tested));
    let report = said(&tested);
    assert!(report.contains("OK") && !report.contains("Ran 0 tests"), "{report}");
}

/// The fields that the crate `api` adds to problems, found in its source: `.with("topic", …)`,
/// `.with_some("index", …)`.
fn written_fields(folder: &Path, fields: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            written_fields(&path, fields);
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for call in [".with(\"", ".with_some(\""] {
            fields.extend(text.split(call).skip(1).filter_map(|rest| rest.split('"').next()).map(str::to_owned));
        }
    }
}

/// The schema of problems has all fields that the code adds.
#[test]
fn the_problem_schema_is_complete() {
    let contract = std::fs::read(root().join("openapi/openapi.json")).unwrap();
    let contract: serde_json::Value = serde_json::from_slice(&contract).unwrap();
    let named = contract["components"]["schemas"]["Problem"]["properties"].as_object().unwrap();
    let mut fields = BTreeSet::new();
    written_fields(&root().join("api/src"), &mut fields);
    written_fields(&root().join("api/admin/src"), &mut fields);
    assert!(fields.contains("earliest_offset") && fields.contains("did_you_mean"), "{fields:?}");
    let unnamed: Vec<_> = fields.iter().filter(|field| !named.contains_key(*field)).collect();
    assert!(unnamed.is_empty(), "api/src/schemas/problem.rs does not name {unnamed:?}");
    let unwritten: Vec<_> =
        named.keys().filter(|field| !fields.contains(*field) && !COMMON_FIELDS.contains(&field.as_str())).collect();
    assert!(unwritten.is_empty(), "no problem has {unwritten:?}");
}

//! The tool schemathesis sends generated requests to a node: no 5xx, no undocumented status, no response that violates
//! its schema.

use std::process::Command;

use serde_json::json;
use tidegate_tests::guarded::Guarded;
use tidegate_tests::http::Request;
use tidegate_tests::issuer::Issuer;
use tidegate_tests::oracle;

/// The checks. Two are missing: a schema does not know the rules of topics, so valid bodies can be refused, and it does
/// not know headers that are always allowed, so "invalid" requests can be accepted.
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,\
response_schema_conformance,unsupported_method,use_after_free,ensure_resource_availability,ignored_auth";

/// A node with accounts answers all generated requests of its administrator as documented, and refuses them without a
/// valid token.
#[test]
#[ignore = "make test-long"]
fn the_node_follows_its_document() {
    // Long polls would only take time. The generated requests revoke tokens and delete users, which cannot affect a
    // JWT.
    let data = tempfile::tempdir().unwrap();
    let issuer = Issuer::start().unwrap();
    let [url, audience] = issuer.arguments();
    let guarded =
        Guarded::start(&[&url, &audience, "--set", "super.users=User:test/root", "--set", "limit.max.wait.ms=100"])
            .unwrap();
    let node = &guarded.process;
    let root = guarded.admin.with(&issuer.token("root"));
    // The examples in the document use these names, so the generated requests find something.
    root.must("POST", "/v1/topics", &json!({"name": "flights", "partitions": 4})).unwrap();

    let examples = std::env::var("SCHEMATHESIS_EXAMPLES").unwrap_or_else(|_| "25".to_owned());
    let output = Command::new(oracle::program("schemathesis").unwrap())
        .args(["run", &format!("{}/openapi.json", node.url()), "--url", &node.url(), "--checks", CHECKS])
        .args(["--header", &format!("Authorization: Bearer {}", root.token)])
        .args([
            "--phases",
            "examples,coverage,fuzzing,stateful",
            "--max-examples",
            &examples,
            "--request-timeout",
            "30",
        ])
        .args(["--exclude-path-regex", "/(stream|metrics)$", "--continue-on-failure", "--no-color"])
        // This check measures how fast the tool generates its own data, so it fails on a busy machine.
        .arg("--suppress-health-check=too_slow")
        .env("SCHEMATHESIS_HOOKS", "schemathesis_hooks")
        .env("PYTHONPATH", oracle::root().join("tests/oracle"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .current_dir(data.path())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}\n{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(Request::get("/livez").send(node.address()).unwrap().status, 200);
}

//! The web console: its files on a node, and its own tests in a browser (`web-console/tests`).

use std::path::PathBuf;
use std::process::Command;

use tidegate_tests::http::{self, Request};
use tidegate_tests::oracle::{node_folder, root};
use tidegate_tests::process::binary;
use tidegate_tests::skip::{script_output, skip};

use crate::live::Site;

/// Each view gets the page, with a base that leads back to the console. Files are compressed, cached for good, and
/// small.
#[test]
fn files_are_served() {
    let Some(_) = built_console() else { return };
    let site = Site::new(1);
    let get = |target: &str| http::get(site.node.address(), target).unwrap();
    assert_eq!(get("/console").header("location"), Some("console/"));
    for (view, base) in
        [("", "./"), ("topics", "./"), ("topics/a.js/configs?q=/", "./../../"), ("groups/a%2Fb", "./../")]
    {
        let page = get(&format!("/console/{view}"));
        assert!(page.text().contains(&format!(r#"<base href="{base}""#)), "{view}: {}", page.text());
        assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none'"));
    }
    let page = get("/console/").text();
    let mut bytes = 0;
    for file in page.split('"').filter_map(|part| part.strip_prefix("./assets/")) {
        let target = format!("/console/assets/{file}");
        let compressed =
            Request::get(&target).header("accept-encoding", "zstd, gzip").send(site.node.address()).unwrap();
        assert!(
            compressed.header("content-encoding") == Some("gzip")
                && compressed.header("cache-control").unwrap().contains("immutable")
        );
        assert!(get(&target).body.len() > compressed.body.len(), "{file}");
        bytes += compressed.body.len();
    }
    assert!((100_000..400_000).contains(&bytes), "{bytes}");
    assert_eq!(get("/console/assets/old.js").status, 404);
}

/// The sources have no type errors, and the main action of each page works in Chromium.
#[test]
fn pages_work_in_a_browser() {
    run_browser_tests("--grep");
}

/// The other actions work too, and all views fit and are accessible in each layout.
#[test]
#[ignore = "make test-long"]
fn all_actions_work_in_a_browser() {
    run_browser_tests("--grep-invert");
}

/// `selection` is Playwright's option for the tests with the tag `@quick`, or for those without it.
fn run_browser_tests(selection: &str) {
    let Some(folder) = built_console() else { return };
    let path = format!("{}:{}", folder.join("bin").display(), std::env::var("PATH").unwrap());
    let mut script = Command::new(root().join("web-console/test.sh"));
    script.args([selection, "@quick"]).env("PATH", path).env("TIDEGATE", binary().unwrap());
    let Some(output) = script_output(&mut script).unwrap() else { return };
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// The folder of Node.js, if the console was built. Otherwise the test is reported as skipped.
fn built_console() -> Option<PathBuf> {
    let folder = node_folder().unwrap()?;
    if !root().join("web-console/dist/.sources").exists() {
        skip("the console is not built; `make` builds it");
        return None;
    }
    Some(folder)
}

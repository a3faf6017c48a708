//! The web console: its files on a node, and its own tests in a browser (`web-console/tests`).

use std::process::Command;

use tidegate_tests::http::{self, Request};
use tidegate_tests::oracle::{node_folder, root};
use tidegate_tests::process::binary;
use tidegate_tests::skip::script_output;

use crate::live::Site;

/// Each view gets the page, with a base that leads back to the console. Files are compressed, cached for good, and
/// small.
#[test]
fn files_are_served() {
    let Some(_) = node_folder().unwrap() else { return };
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
        let packed = Request::get(&target).header("accept-encoding", "zstd, gzip").send(site.node.address()).unwrap();
        assert!(
            packed.header("content-encoding") == Some("gzip")
                && packed.header("cache-control").unwrap().contains("immutable")
        );
        assert!(get(&target).body.len() > packed.body.len(), "{file}");
        bytes += packed.body.len();
    }
    assert!((100_000..400_000).contains(&bytes), "{bytes}");
    assert_eq!(get("/console/assets/old.js").status, 404);
}

/// The sources have no type errors, and every page and action works in Chromium.
#[test]
fn pages_work_in_a_browser() {
    let Some(folder) = node_folder().unwrap() else { return };
    let path = format!("{}:{}", folder.join("bin").display(), std::env::var("PATH").unwrap());
    let mut script = Command::new(root().join("web-console/test.sh"));
    script.env("PATH", path).env("TIDEGATE", binary().unwrap());
    let Some(output) = script_output(&mut script).unwrap() else { return };
    assert!(
        output.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

//! Rules for the source code that no compiler or linter checks: dependencies between crates and files, the use of files
//! and clocks, and sizes.
//!
//! Each rule is a function from sources to complaints. Its test first applies it to wrong sources, which shows that it
//! can fail. `UPDATE=1` updates `ratchet.txt`.

mod benchmarks;
mod crates;
mod imports;
mod layers;
mod runner;
mod simulation;
mod size;
mod source;
mod words;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crates::{is_crate_root, module_files, unreachable_complaints};
use size::{FILE_LINES, FUNCTION_LINES, LINE_COLUMNS, folder_complaints, large, ratchet_complaints, width_complaints};
use source::Code;

/// The folder of each crate, and which others it may use. Crates are named without `tidegate-`.
const CRATES: [(&str, &[&str]); 19] = [
    ("types", &[]),
    ("storage", &["types"]),
    ("cluster/model", &["storage", "types"]),
    ("cluster/machines", &["model", "storage", "types"]),
    ("cluster", &["machines", "model", "storage", "types"]),
    ("cluster/controller", &["cluster", "machines", "model", "storage", "types"]),
    ("api/listener", &["cluster", "model", "types"]),
    ("api/kafka", &["listener", "cluster", "model", "types"]),
    ("api/kafka/handlers", &["kafka", "listener", "cluster", "model", "types"]),
    ("api", &["listener", "cluster", "model", "types"]),
    ("api/admin", &["api", "listener", "cluster", "model", "types"]),
    ("client", &["types"]),
    ("client/transfer", &["client", "types"]),
    ("client/cli", &["transfer", "client", "types"]),
    ("server/allocator", &[]),
    (
        "server",
        &[
            "tests",
            "allocator",
            "admin",
            "api",
            "kafka-handlers",
            "kafka",
            "controller",
            "cluster",
            "model",
            "storage",
            "cli",
            "transfer",
            "client",
            "types",
        ],
    ),
    // A change of the node must not compile the suite again.
    ("tests", &["storage", "client", "types"]),
    ("tests/sim", &["controller", "cluster", "model", "storage", "types"]),
    ("tests/benches", &["tests", "machines", "model", "client", "types"]),
];

/// External crates that a crate must not use.
const FORBIDDEN_DEPENDENCIES: [(&str, &[&str]); 12] = [
    ("types", &["tokio", "axum", "hyper", "rocksdb", "openraft", "serde_json"]),
    ("storage", &["tokio", "axum", "hyper", "openraft", "reqwest"]),
    ("cluster", &["axum", "hyper", "rocksdb", "openraft", "reqwest", "utoipa"]),
    ("cluster/model", &["axum", "hyper", "rocksdb", "openraft", "reqwest", "utoipa"]),
    ("cluster/machines", &["axum", "hyper", "rocksdb", "openraft", "reqwest", "utoipa"]),
    ("api/kafka/handlers", &["axum", "hyper", "utoipa", "rocksdb", "openraft"]),
    ("cluster/controller", &["axum", "hyper", "rocksdb", "reqwest", "utoipa"]),
    ("api/admin", &["rocksdb", "openraft"]),
    ("api/listener", &["hyper", "utoipa", "rocksdb", "openraft"]),
    ("api/kafka", &["axum", "hyper", "utoipa", "rocksdb", "openraft"]),
    ("api", &["rocksdb", "openraft"]),
    ("client", &["axum", "rocksdb", "openraft"]),
];

/// Names that only some files may use (prefixes of their paths), and why.
const RESTRICTED_NAMES: [(&str, &[&str], &str); 9] = [
    (
        "fs",
        &[
            "storage/src/io/",
            "server/build.rs",
            "server/src/commands/dev.rs",
            "server/src/config/source.rs",
            "server/src/telemetry/process.rs",
            "client/cli/",
            "client/transfer/",
            "tests/",
        ],
        "files are accessed only through `storage::io`",
    ),
    (
        "OpenOptions",
        &["storage/src/io/", "client/cli/", "client/transfer/", "tests/"],
        "files are accessed only through `storage::io`",
    ),
    ("SystemTime::now", &["types/src/time/mod.rs"], "time is passed as an argument"),
    ("StatusCode", &["api/", "client/", "tests/"], "only the API and the client know HTTP"),
    ("Semaphore", &["client/", "tests/"], "a node has one mechanism for limits, `cluster/src/limits`"),
    ("debug_assert!", &[], "no build profile compiles it"),
    ("debug_assert_eq!", &[], "no build profile compiles it"),
    ("debug_assert_ne!", &[], "no build profile compiles it"),
    ("todo!", &[], "unfinished code is not committed"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// All Rust sources of the workspace by their path from the root, with forward slashes.
pub(crate) fn sources() -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut folders: Vec<PathBuf> = CRATES.iter().map(|(name, _)| root().join(name)).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("target") && !path.ends_with("fuzz") {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let name = path.strip_prefix(root()).unwrap().to_str().unwrap().replace('\\', "/");
                found.insert(name, fs::read_to_string(&path).unwrap());
            }
        }
    }
    assert!(found.len() > 20, "the sources were not found");
    found
}

/// The paths of the Markdown documents for users and maintainers.
fn documents() -> Vec<String> {
    let mut documents = vec![
        "README.md".to_owned(),
        "README.zh-CN.md".to_owned(),
        "CONTRIBUTING.md".to_owned(),
        "SECURITY.md".to_owned(),
        "web-console/README.md".into(),
        "openapi/README.md".into(),
        "findings/README.md".into(),
        "examples/README.md".into(),
        "CHANGELOG.md".into(),
        "sdk/python/README.md".into(),
        "sdk/typescript/README.md".into(),
    ];
    for folder in ["docs", "docs/guide", "docs/decisions"] {
        let files =
            fs::read_dir(root().join(folder)).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
        documents.extend(files.filter(|name| name.ends_with(".md")).map(|name| format!("{folder}/{name}")));
    }
    let examples = fs::read_dir(root().join("examples")).unwrap().map(|entry| entry.unwrap().path().join("README.md"));
    documents.extend(examples.filter(|path| path.exists()).map(|path| path.display().to_string()));
    documents
}

fn manifest(name: &str) -> toml::Table {
    fs::read_to_string(root().join(name).join("Cargo.toml")).unwrap().parse().unwrap()
}

fn dependency_complaints(folder: &str, manifest: &toml::Table) -> Vec<String> {
    let allowed = CRATES.iter().find(|(of, _)| *of == folder).map_or(&[][..], |(_, allowed)| allowed);
    let unknown = FORBIDDEN_DEPENDENCIES.iter().find(|(of, _)| *of == folder).map_or(&[][..], |(_, unknown)| unknown);
    let name = folder.rsplit('/').next().unwrap();
    let table = |key| manifest.get(key).and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::keys);
    let used = table("dependencies").chain(table("dev-dependencies")).chain(table("build-dependencies"));
    used.filter_map(|dependency| match dependency.strip_prefix("tidegate-") {
        Some(ours) if ours != name && !allowed.contains(&ours) => Some(format!("{name} must not use the crate {ours}")),
        None if unknown.contains(&dependency.as_str()) => Some(format!("{name} must not use {dependency}")),
        _ => None,
    })
    .collect()
}

fn is_test(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.contains("/tests/") || path.starts_with("tests/")
}

fn name_complaints(path: &str, text: &str) -> Vec<String> {
    // The system calls of `rustix::fs` need a file that is already open. The crates' dependencies decide who may use
    // them.
    let text = text.replace("rustix::fs", "rustix");
    let whole = Code::of(&text);
    let product = Code::of(&text).without_tests();
    let in_place = |allowed: &[&str]| allowed.iter().any(|prefix| path.starts_with(prefix));
    let found =
        |word: &str| if word.ends_with('!') { whole.mentions(word) } else { !is_test(path) && product.mentions(word) };
    let bad = RESTRICTED_NAMES.iter().filter(|(word, allowed, _)| !in_place(allowed) && found(word));
    bad.map(|(word, _, why)| format!("{path} uses `{word}`: {why}")).collect()
}

/// Each file begins with its subject, except files of unit tests.
fn opening_complaints(path: &str, text: &str) -> Option<String> {
    (!text.starts_with("//!") && !path.ends_with("/tests.rs")).then(|| format!("{path} does not open with `//!`"))
}

/// The names by which links address the headings of a page.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let outside_of_code = page.split("\n```").step_by(2).flat_map(str::lines);
    outside_of_code.filter_map(|line| line.strip_prefix('#')).map(|heading| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    })
}

/// Links must lead to a file, and to its heading if they name one. If the text of a link is the name of a type or
/// function, the file must declare it.
fn link_complaints(text: &str, read: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let links = text.split("](").skip(1).zip(text.split("](")).filter_map(|(after, before)| {
        let target = after.split_once(')')?.0;
        let name = before.rsplit_once('[')?.1;
        (!target.contains("://")).then_some((name, target))
    });
    links
        .filter_map(|(name, target)| {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let Some(content) = (if file.is_empty() { Some(text.to_owned()) } else { read(file) }) else {
                return Some(format!("[{name}] leads to {target}, which is not there"));
            };
            if !anchor.is_empty() && !anchors(&content).any(|known| known == anchor) {
                return Some(format!("[{name}] leads to {target}, which is no heading"));
            }
            let declared = name
                .strip_prefix('`')
                .and_then(|n| n.strip_suffix('`'))
                .filter(|n| n.chars().all(|c| c.is_alphanumeric() || "_:".contains(c)));
            let last = declared?.rsplit("::").next()?;
            (target.ends_with(".rs") && !Code::of(&content).declared().contains(last))
                .then(|| format!("{target} declares no `{last}`"))
        })
        .collect()
}

fn assert_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

/// Crates use only the crates that they may use.
#[test]
fn crates_use_allowed_crates() {
    let upward = "[dependencies]\ntidegate-api.workspace = true\nrocksdb = \"1\"\n[dev-dependencies]\naxum = \"1\""
        .parse()
        .unwrap();
    assert_eq!(dependency_complaints("cluster", &upward).len(), 3, "the rule can fail");
    let complaints: Vec<_> = CRATES.iter().flat_map(|(name, _)| dependency_complaints(name, &manifest(name))).collect();
    assert_none(&complaints);
}

/// Files, the wall clock and status codes are used only in their places, and some macros nowhere.
#[test]
fn names_stay_in_their_places() {
    let bad = "use std::{fs, io};\nfn f() { SystemTime::now(); StatusCode::OK; debug_assert!(true); debug_assert_eq!(1, 1); debug_assert_ne!(1, 2); OpenOptions::new(); Semaphore::new(1); todo!() }";
    assert_eq!(name_complaints("cluster/src/x.rs", bad).len(), RESTRICTED_NAMES.len(), "each rule can fail");
    assert_eq!(name_complaints("tests/suite/x.rs", bad).len(), 4, "tests may do more, but not everything");
    let complaints: Vec<_> = sources().iter().flat_map(|(path, text)| name_complaints(path, text)).collect();
    assert_none(&complaints);
}

/// Every file begins with its subject and belongs to a crate.
#[test]
fn files_have_a_subject_and_a_crate() {
    assert!(opening_complaints("a/src/b.rs", "use x;").is_some(), "the rule can fail");
    let made_up = [
        ("client/src/lib.rs", "mod b; // mod c;"),
        ("client/src/b.rs", "mod d;"),
        ("client/src/b/d.rs", ""),
        ("client/src/c.rs", ""),
    ];
    let made_up = made_up.map(|(path, text)| (path.to_owned(), text.to_owned())).into();
    assert_eq!(unreachable_complaints(&made_up), ["client/src/c.rs belongs to no crate"], "the rule can fail");
    let sources = sources();
    let mut complaints: Vec<_> = sources.iter().filter_map(|(path, text)| opening_complaints(path, text)).collect();
    complaints.extend(unreachable_complaints(&sources));
    assert_none(&complaints);
}

/// The files of a crate have no import circles.
#[test]
fn imports_have_no_circles() {
    let made_up = [
        ("types/src/lib.rs", "mod a; mod b; mod c; pub use a::A; pub use b::*;"),
        ("types/src/a.rs", "use crate::B; pub struct A(B); #[cfg(test)] mod tests { use crate::c::C; }"),
        ("types/src/b.rs", "mod d; pub struct B; fn f() { d::g(); }"),
        ("types/src/b/d.rs", "use super::{B, super::{c::{self}, other}}; fn g() -> B { c::h(1) }"),
        ("types/src/c.rs", "pub fn h(_: u8) { crate::A }"),
    ];
    let made_up = made_up.map(|(path, text)| (path.to_owned(), text.to_owned())).into();
    let found = imports::circles(&made_up, is_crate_root, module_files);
    assert_eq!(found.len(), 1, "the rule can fail");
    assert_eq!(found[0].files, ["types/src/a.rs", "types/src/b.rs", "types/src/c.rs", "types/src/b/d.rs"]);
    // Test files may share helpers in their parent.
    let product = sources().into_iter().filter(|(path, _)| !is_test(path)).collect();
    let circles = imports::circles(&product, is_crate_root, module_files);
    assert_none(&Vec::from_iter(circles.iter().map(ToString::to_string)));
}

/// Comments and code are at most as wide as formatted code.
#[test]
fn lines_have_a_width() {
    let wide = format!("// {}", "x".repeat(LINE_COLUMNS));
    let text = "y".repeat(LINE_COLUMNS);
    let made_up = format!(
        "{wide}\n    {wide}\nf(\"{text}\");\nlet {text};\nlet a = \"\n {text}\n\";\n// {}",
        "é".repeat(LINE_COLUMNS - 3)
    );
    let found = width_complaints("x.rs", &made_up);
    let at = |line| format!("x.rs:{line} is wider than {LINE_COLUMNS} columns");
    assert_eq!(found, [at(1), at(2), at(4)], "the rule can fail");
    let sources = sources();
    let wide: Vec<String> = sources.iter().flat_map(|(path, text)| width_complaints(path, text)).collect();
    assert_none(&wide);
}

/// A folder can be read at a glance, and has all files of its module.
#[test]
fn folders_are_small_and_whole() {
    let made_up = (0..21).map(|number| format!("a/b/{number}.rs")).chain(["a/b.rs".to_owned()]);
    assert_eq!(folder_complaints(&made_up.collect()).len(), 2, "the rules can fail");
    assert_none(&folder_complaints(&sources().into_keys().collect()));
}

/// Large files and functions do not grow, and there are no new ones.
#[test]
fn nothing_large_grows() {
    let made_up =
        BTreeMap::from([("a/src/lib.rs".to_owned(), format!("//! x\nfn f() {{\n{}}}", "g();\n".repeat(FILE_LINES)))]);
    let found = large(&made_up);
    assert_eq!(found.len(), 2, "a file and a function");
    assert_eq!(
        ratchet_complaints("600 a/src/lib.rs\n700 a/src/lib.rs f\n9 gone", &found).len(),
        2,
        "grown and gone; f has its place"
    );
    let found = large(&sources());
    let list = root().join("tests/suite/ratchet.txt");
    if std::env::var_os("UPDATE").is_some() {
        let lines: String = found.iter().map(|(what, lines)| format!("{lines} {what}\n")).collect();
        fs::write(
            &list,
            format!(
                "# Files of more than {FILE_LINES} lines and functions of more than {FUNCTION_LINES}: they may shrink, not grow.\n{lines}"
            ),
        )
        .unwrap();
    }
    assert_none(&ratchet_complaints(&fs::read_to_string(list).unwrap(), &found));
}

/// Documents link only to existing files, types and functions.
#[test]
fn documents_name_what_exists() {
    let made_up =
        "# A `b`, c\n[`A::b`](x.rs), [`c`](x.rs), [gone](y.md), [out](https://example.org), [up](#a-b-c), [d](#d)";
    let read = |target: &str| (target == "x.rs").then(|| "fn b() {}".to_owned());
    assert_eq!(
        link_complaints(made_up, read),
        ["x.rs declares no `c`", "[gone] leads to y.md, which is not there", "[d] leads to #d, which is no heading"],
        "the rule can fail"
    );
    let mut complaints = Vec::new();
    for document in documents() {
        let path = root().join(&document);
        let read = |target: &str| {
            let target = path.parent().unwrap().join(target);
            if target.is_dir() {
                Some(String::new())
            } else {
                fs::read(target).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            }
        };
        complaints.extend(
            link_complaints(&fs::read_to_string(&path).unwrap(), read).into_iter().map(|c| format!("{document}: {c}")),
        );
    }
    assert_none(&complaints);
}

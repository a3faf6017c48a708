//! The files of each crate, found as the compiler finds them.

use std::collections::{BTreeMap, BTreeSet};

use super::CRATES;
use super::source::Code;

/// The folder of the crate that a file belongs to. A crate may be in the folder of another one.
pub(super) fn crate_of(path: &str) -> &'static str {
    let folders = CRATES.iter().map(|(folder, _)| *folder);
    let around = folders.filter(|folder| path.strip_prefix(folder).is_some_and(|inner| inner.starts_with('/')));
    around.max_by_key(|folder| folder.len()).unwrap_or_default()
}

/// The files that a compiler starts at.
pub(super) fn is_crate_root(path: &str) -> bool {
    let inner = path[crate_of(path).len()..].trim_start_matches('/');
    let folder = inner.rsplit_once('/').map_or("", |(folder, _)| folder);
    let program = folder.strip_prefix("src/bin/").or(folder.strip_prefix("tests/"));
    if program.is_some_and(|name| !name.contains('/')) && inner.ends_with("/main.rs") {
        return true;
    }
    matches!(inner, "src/lib.rs" | "src/main.rs" | "build.rs")
        || matches!(inner, "suite/main.rs" | "clients/kafka/clients/main.rs")
        || ["src/bin", "tests", "examples", "benches"].contains(&folder)
}

/// Where the file of module `name` may be that `path` declares.
pub(super) fn module_files(path: &str, name: &str) -> [String; 2] {
    let folder = match path.strip_suffix(".rs").unwrap() {
        _ if is_crate_root(path) || path.ends_with("/mod.rs") => path.rsplit_once('/').unwrap().0,
        stem => stem,
    };
    [format!("{folder}/{name}.rs"), format!("{folder}/{name}/mod.rs")]
}

/// All files that a compiler reads.
fn reached(sources: &BTreeMap<String, String>) -> BTreeSet<&str> {
    let mut reached: BTreeSet<&str> = sources.keys().map(String::as_str).filter(|path| is_crate_root(path)).collect();
    let mut open: Vec<&str> = reached.iter().copied().collect();
    while let Some(path) = open.pop() {
        let code = Code::of(&sources[path]);
        let files = code.modules().into_iter().flat_map(|module| module_files(path, module));
        let files = files.filter_map(|file| sources.get_key_value(&file));
        open.extend(files.map(|(file, _)| file.as_str()).filter(|file| reached.insert(file)));
    }
    reached
}

pub(super) fn unreachable_complaints(sources: &BTreeMap<String, String>) -> Vec<String> {
    let reached = reached(sources);
    sources
        .keys()
        .filter(|path| !reached.contains(path.as_str()))
        .map(|path| format!("{path} belongs to no crate"))
        .collect()
}

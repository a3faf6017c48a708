//! The modules of a crate are layers: each uses only those that ARCHITECTURE lists after it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::crates::module_files;
use super::{assert_none, imports, is_test, root, sources};

const LAYERED: [&str; 8] = [
    "api/src/",
    "api/kafka/src/",
    "api/listener/src/",
    "cluster/controller/src/",
    "cluster/src/",
    "cluster/machines/src/",
    "cluster/model/src/",
    "storage/src/",
];

/// The modules in the tree below the line that begins with `folder`. Their lines are indented by two spaces, and two
/// more spaces begin a description.
fn layers<'p>(page: &'p str, folder: &str) -> Vec<&'p str> {
    let tree =
        page.lines().skip_while(|line| !line.starts_with(folder)).skip(1).map_while(|line| line.strip_prefix("  "));
    let names = tree.filter_map(|line| line.split("  ").next()).flat_map(str::split_whitespace);
    names.map(|name| name.trim_end_matches('/')).collect()
}

fn complaints(folder: &str, layers: &[&str], sources: &BTreeMap<String, String>) -> Vec<String> {
    let module_of = |file: &str| Some(file.strip_prefix(folder)?.split(['/', '.']).next()?.to_owned());
    let place = |file: &str| layers.iter().position(|layer| Some(*layer) == module_of(file).as_deref());

    let modules: BTreeSet<_> = sources.keys().filter_map(|file| module_of(file)).filter(|name| name != "lib").collect();
    let listed: BTreeSet<_> = layers.iter().map(|&layer| layer.to_owned()).collect();
    let differing = modules.symmetric_difference(&listed);
    let mut complaints: Vec<_> =
        differing.map(|name| format!("only one of ARCHITECTURE and {folder} has {name}")).collect();

    for (user, used) in imports::mentions(&format!("{folder}lib.rs"), sources, module_files) {
        if place(&user).zip(place(&used)).is_some_and(|(user, used)| used < user) {
            complaints.push(format!("{user} uses {used}, which is in a higher layer"));
        }
    }
    complaints
}

/// The real sources pass, and fail with each planted line.
#[test]
fn modules_use_only_lower_layers() {
    let page = fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap();
    let mut sources = sources();
    sources.retain(|path, _| !is_test(path));
    assert_none(&LAYERED.map(|folder| complaints(folder, &layers(&page, folder), &sources)).concat());

    let planted = [
        ("cluster/src/stored/append.rs", "use crate::partition::Partition;"),
        // The root re-exports a name of a higher layer.
        ("cluster/src/limits/node.rs", "fn f(_: crate::Gateway) {}"),
        // The file only re-exports the name.
        ("cluster/src/stored/mod.rs", "pub use super::subscription::Fetched;"),
        // The name is of a lower layer, but the path leads through a higher one.
        ("cluster/src/limits/kind.rs", "use crate::broker::Limit;"),
    ];
    for (file, line) in planted {
        sources.get_mut(file).unwrap().push_str(line);
    }
    let found = complaints("cluster/src/", &layers(&page, "cluster/src/"), &sources);
    for (file, line) in planted {
        assert!(found.iter().any(|complaint| complaint.starts_with(file)), "{line}: {found:?}");
    }
}

/// Two folders can use each other although no two of their files do.
#[test]
fn modules_within_a_layer_have_no_circles() {
    let circles = |folder: &str, sources: &BTreeMap<String, String>| {
        let found = imports::circles_of_siblings(&format!("{folder}lib.rs"), sources, module_files);
        Vec::from_iter(found.iter().map(ToString::to_string))
    };
    let made_up = [
        ("lib", "mod a; mod b;"),
        ("a/mod", "mod c; use crate::b::B;"),
        ("a/c", "struct C;"),
        ("b", "use crate::a::c::C; struct B;"),
    ];
    let made_up = made_up.map(|(name, text)| (format!("api/src/{name}.rs"), text.to_owned())).into();
    assert_eq!(circles("api/src/", &made_up).len(), 1, "the rule can fail");

    let mut sources = sources();
    sources.retain(|path, _| !is_test(path));
    assert_none(&LAYERED.map(|folder| circles(folder, &sources)).concat());
}

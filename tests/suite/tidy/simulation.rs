//! Checks that the simulator runs the product's real code, and that this code has no way around the simulation.

use super::source::Code;
use super::{assert_none, is_test, sources};

const SIMULATED: [&str; 3] = ["cluster/", "storage/", "types/"];

/// Names that bypass the simulated disk, network, clock or scheduler, with the files that may use them.
const BYPASSES: [(&str, &[&str]); 7] = [
    ("rocksdb", &["storage/src/kv/rocks.rs"]),
    ("rustix", &["storage/src/io/", "storage/src/kv/rocks.rs", "storage/src/error.rs"]),
    ("TcpStream", &[]),
    ("TcpListener", &[]),
    ("UdpSocket", &[]),
    ("enable_io", &[]),
    ("enable_all", &[]),
];

/// The simulated nodes share a process, so any other global value must be a `PerNode`. These are immutable, local to a
/// task, or used only with the real disk.
const SHARED_GLOBALS: [&str; 5] = ["STANDARD", "ZEROS", "ALLOCATOR", "WAITED", "WAITING"];

const CONDITIONS: [&str; 3] = ["cfg(test)", "cfg(not(test))", "cfg(any(test, feature = \"faulty-disk\"))"];

fn complaints(path: &str, text: &str) -> Vec<String> {
    let product = Code::of(text).without_tests();
    let mut complaints = Vec::new();
    for (name, allowed) in BYPASSES {
        if product.mentions(name) && !allowed.iter().any(|prefix| path.starts_with(prefix)) {
            complaints.push(format!("{path} uses `{name}`, which the simulator cannot replace"));
        }
    }

    for line in text.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        let is_conditional = line.contains("cfg(") || line.contains("cfg!(");
        if is_conditional && !CONDITIONS.iter().any(|condition| line.contains(condition)) {
            complaints.push(format!("{path} has `{line}`, so the simulator and a node could run different code"));
        }

        let global = line.split(' ').skip_while(|word| *word != "static").nth(1).and_then(|it| it.strip_suffix(':'));
        if global.is_some_and(|name| !SHARED_GLOBALS.contains(&name)) && !line.contains("PerNode<") {
            complaints.push(format!("{path} has `{line}`, which the simulated nodes would share; use `PerNode`"));
        }
    }
    complaints
}

#[test]
fn the_simulator_runs_the_real_code() {
    let bad = "#[cfg(feature = \"sim\")]\npub static COUNT: AtomicU64 = new();\nfn f() { rustix::time::now(); }";
    assert_eq!(complaints("cluster/src/x.rs", bad).len(), 3, "each rule can fail");

    let mut sources = sources();
    sources.retain(|path, _| !is_test(path) && !path.starts_with("storage/src/history/"));
    sources.retain(|path, _| SIMULATED.iter().any(|folder| path.starts_with(folder)));
    assert_none(&Vec::from_iter(sources.iter().flat_map(|(path, text)| complaints(path, text))));
}

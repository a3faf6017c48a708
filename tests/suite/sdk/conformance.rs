//! Runs the same conformance scenario with the Rust, Python and TypeScript clients.
//!
//! ```text
//!   driver ─> lost, cut, late and repeated requests ─> HTML 502s and unknown fields ─> three nodes with accounts
//! ```
//!
//! A driver renews tokens that last three seconds. It writes `{"n":0}`, `{"n":1}`, … to the topic of its name until its
//! input ends, and reads them in four ways. Streams go straight to the nodes, because the proxies pass only whole
//! responses.
//!
//! | it prints | when |
//! |---|---|
//! | `refused CASE CODE` | a wrong use has failed |
//! | `consumed N`, `followed N`, `worked N` | its group, its follower or its queue has delivered a record |
//! | `produced COUNT` | all records are written |
//!
//! It also copies the records to `NAME-copy` in transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_tests::campaigns::failover::load;
use tidegate_tests::later::{Later, Manner};
use tidegate_tests::nodes::Nodes;
use tidegate_tests::oracle::{node_folder, root};
use tidegate_tests::proxy::{Faults, Proxy};

use super::rust_driver::{self, Setup};
use super::{output, python};

const PARTITIONS: u64 = 3;
const KEYS: u64 = 7;
const READERS: [&str; 3] = ["consumed", "followed", "worked"];
const REFUSALS: [&str; 6] = [
    "missing-topic topic-not-found",
    "large-record record-too-large",
    "invalid-filter validation-failed",
    "missing-queue queue-not-found",
    "wrong-token unauthenticated",
    "no-server unreachable",
];

/// The rest of each line of a driver, by its first word.
#[derive(Debug, Clone, Default)]
pub(super) struct Lines(Arc<Mutex<BTreeMap<String, Vec<String>>>>);

impl Lines {
    pub(super) fn add(&self, word: &str, rest: &impl ToString) {
        let Self(lines) = self;
        lines.lock().entry(word.to_owned()).or_default().push(rest.to_string());
    }

    fn of(&self, word: &str) -> Vec<String> {
        let Self(lines) = self;
        lines.lock().get(word).cloned().unwrap_or_default()
    }

    fn numbers(&self, word: &str) -> Vec<u64> {
        self.of(word).iter().map(|number| number.parse().unwrap()).collect()
    }
}

struct Driver {
    name: &'static str,
    lines: Lines,
    /// `None` for Rust, which runs in this process.
    child: Option<Child>,
}

impl Driver {
    fn spawn(name: &'static str, command: &mut Command, setup: &Setup) -> Self {
        command.args([name, &setup.servers, &setup.direct, &setup.key]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let printed = BufReader::new(child.stdout.take().unwrap());

        let lines = Lines::default();
        let own = lines.clone();
        std::thread::spawn(move || {
            for line in printed.lines().map_while(Result::ok) {
                line.split_once(' ').into_iter().for_each(|(word, rest)| own.add(word, &rest));
            }
            own.add("failed", &"it has ended");
        });
        Self { name, lines, child: Some(child) }
    }

    fn until(&self, nodes: &Nodes, what: &str, is_reached: impl Fn(&Lines) -> bool) {
        let probe = || {
            assert_eq!(self.lines.of("failed"), [""; 0], "{}", self.name);
            is_reached(&self.lines).then_some(())
        };
        nodes.until(&format!("{} has {what}", self.name), probe).unwrap();
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The driver in TypeScript, with the compiled package beside it.
fn typescript(folder: &Path) -> Option<Command> {
    let tools = node_folder().unwrap()?;
    let package = folder.join("node_modules/tidegate");
    let mut compile = Command::new(tools.join("bin/node"));
    compile.arg(tools.join("node_modules/typescript/bin/tsc")).arg("-p").arg(root().join("sdk/typescript"));
    output(compile.arg("--outDir").arg(package.join("dist")));
    std::fs::copy(root().join("sdk/typescript/package.json"), package.join("package.json")).unwrap();
    std::fs::copy(root().join("tests/clients/sdk/driver.mjs"), folder.join("driver.mjs")).unwrap();

    let mut command = Command::new(tools.join("bin/node"));
    command.arg(folder.join("driver.mjs"));
    Some(command)
}

/// Waits until each reader of each driver has got further records.
fn progress(nodes: &Nodes, drivers: &[Driver]) {
    // The largest number would not show the progress in a partition that is behind the others.
    let seen = |lines: &Lines, reader| BTreeSet::from_iter(lines.numbers(reader)).len();
    let before = Vec::from_iter(drivers.iter().map(|it| READERS.map(|reader| seen(&it.lines, reader))));
    for (driver, before) in drivers.iter().zip(before) {
        for (reader, before) in READERS.into_iter().zip(before) {
            driver.until(nodes, &format!("{reader} more"), |lines| seen(lines, reader) > before);
        }
    }
}

/// Each number below `count` is there once, and those of a key are in their order.
#[track_caller]
fn assert_once_and_in_order(what: &str, mut numbers: Vec<u64>, count: u64) {
    numbers.sort_by_key(|number| number % KEYS);
    let wanted = Vec::from_iter((0..KEYS).flat_map(|key| (0..count).filter(move |number| number % KEYS == key)));
    assert_eq!(numbers, wanted, "{what}");
}

fn judge(nodes: &Nodes, driver: &Driver) {
    let Driver { name, lines, .. } = driver;
    driver.until(nodes, "written all", |lines| !lines.of("produced").is_empty());
    let count = lines.numbers("produced")[0];
    for reader in READERS {
        // A reader can be far behind on a busy machine, so the time limit applies to each next record.
        let seen = |lines: &Lines| BTreeSet::from_iter(lines.numbers(reader));
        let mut known = seen(lines).len();
        while (known as u64) < count {
            driver.until(nodes, &format!("{reader} more than {known} of {count}"), |lines| seen(lines).len() > known);
            known = seen(lines).len();
        }
        assert_eq!(seen(lines), BTreeSet::from_iter(0..count), "{name} has {reader}");
    }
    for group in ["group", "copier"] {
        nodes.shows(1, &format!("/v1/groups/{name}-{group}"), |group| group["lag_records"] == 0).unwrap();
    }

    for topic in [(*name).to_owned(), format!("{name}-copy")] {
        let read = || {
            let records = (0..PARTITIONS).flat_map(|partition| load::read(nodes, 1, &topic, partition).unwrap());
            Vec::from_iter(records.map(|(_, value)| value["n"].as_u64().unwrap()))
        };
        driver.until(nodes, &format!("filled {topic}"), |_| read().len() as u64 >= count);
        assert_once_and_in_order(&topic, read(), count);
    }
    assert_once_and_in_order("followed", lines.numbers("followed"), count);
    assert_eq!(lines.of("refused"), REFUSALS, "{name}");

    let [consumed, worked] = ["consumed", "worked"].map(|reader| lines.of(reader).len());
    println!("{name}: {count} records written, copied and followed once; {consumed} consumed, {worked} worked");
}

#[test]
#[ignore = "make test-long"]
fn each_client_writes_once_and_skips_nothing() {
    let mut nodes = Nodes::new(3).unwrap();
    nodes.start_with_accounts().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let manner = Manner { changes_words: false, bad_gateway_every: 12 };
    let fronts = [1, 2, 3].map(|node| runtime.block_on(Later::start_as(nodes.at.client(node), manner)).unwrap());
    let proxies = fronts.each_ref().map(|front| runtime.block_on(Proxy::start(front.address(), 40)).unwrap());
    proxies.iter().for_each(|proxy| proxy.set_faults(Faults::every(40, Duration::from_millis(300))));

    // With a path, the Rust client does not go past the proxies to the leaders.
    let setup = Setup {
        servers: proxies.each_ref().map(|proxy| format!("{}/later", proxy.url())).join(","),
        direct: [1, 2, 3].map(|node| nodes.at.client(node).to_string()).join(","),
        key: nodes.at.authorization.unwrap().replace("Bearer ", ""),
        ..Setup::default()
    };
    for name in ["rust", "python", "asyncio", "typescript"] {
        let put = |target: String, body: Value| assert!(nodes.at.call(1, "PUT", &target, &body).unwrap().status < 300);
        put(format!("/v1/topics/{name}"), json!({"partitions": PARTITIONS}));
        put(format!("/v1/topics/{name}-copy"), json!({"partitions": PARTITIONS}));
        put(format!("/v1/queues/{name}-queue"), json!({"topics": [name], "lease_ms": 3_000, "max_deliveries": -1}));
    }

    let folder = tempfile::tempdir().unwrap();
    let in_python = |name| Driver::spawn(name, python().arg(root().join("tests/clients/sdk/driver.py")), &setup);
    let rust = Driver { name: "rust", lines: Lines::default(), child: None };
    runtime.spawn(rust_driver::run(setup.clone(), rust.lines.clone()));
    let mut drivers = vec![rust, in_python("python"), in_python("asyncio")];
    drivers.extend(typescript(folder.path()).map(|mut command| Driver::spawn("typescript", &mut command, &setup)));

    progress(&nodes, &drivers);
    for (node, signal) in
        [(1, Signal::KILL), (2, Signal::KILL), (1, Signal::TERM), (2, Signal::TERM), (3, Signal::TERM)]
    {
        nodes.signal(node, signal).and_then(|()| nodes.ended(node)).unwrap();
        progress(&nodes, &drivers);
        nodes.start_all().unwrap();
    }

    setup.end_input();
    drivers.iter_mut().filter_map(|driver| driver.child.as_mut()).for_each(|child| drop(child.stdin.take()));
    drivers.iter().for_each(|driver| judge(&nodes, driver));

    let lost = proxies.iter().map(|proxy| proxy.counts().lost_answers).sum::<u64>();
    let bad_gateways = fronts.iter().map(Later::bad_gateways).sum::<u64>();
    println!("{lost} lost answers, {bad_gateways} HTML 502s, 2 kills, a rolling restart");
    assert!(lost > 0 && bad_gateways > 0);
}

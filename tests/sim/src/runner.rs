//! Plays many seeds, each in its own process, and reports the failures and the log statements that no seed reached.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::{scenarios, settings};

/// The folders whose log statements the coverage report lists. Nodes log when they take a rare branch.
const COVERED: [&str; 2] = ["cluster", "storage/src"];

/// The log statements that the simulator cannot reach, by the start of their messages, each with the reason.
const EXCLUDED: &[(&str, &str)] = &[
    ("repair", "Only the offline command `tidegate log repair` logs this."),
    ("too many idempotency keys to send", "It needs 48 MiB of keys in one partition, which takes too long to write."),
    ("cannot decode a leader's response", "It needs a bug, or nodes of different versions."),
    ("the queue stops, because its state", "It needs a bug that writes an invalid event with a valid checksum."),
    ("the metadata quorum did not stop cleanly", "It needs a panic in openraft, and any panic fails the run."),
    ("the metadata store was not closed", "It needs a panic while the store closes, and any panic fails the run."),
];

/// What one process has printed.
struct Run {
    output: String,
    failure: Option<String>,
}

impl Run {
    fn play(seed: u64, scenario: Option<&str>, worker: usize, skipped: &str) -> Self {
        let output = Command::new("/proc/self/exe")
            .env("SEED", seed.to_string())
            .env("SCENARIO", scenario.unwrap_or_default())
            .env("SIM_WORKER", worker.to_string())
            .env("SKIP", skipped)
            .env("LOG", "off")
            .env_remove("RUST_BACKTRACE")
            .stderr(std::process::Stdio::inherit())
            .output()
            .expect("cannot start a process");
        if output.status.code() == Some(2) {
            crate::os::exit(2);
        }

        let mut run = Self { output: String::from_utf8_lossy(&output.stdout).into_owned(), failure: None };
        let reason = run.values("failure=").next().map_or_else(|| output.status.to_string(), str::to_owned);
        run.failure = (!output.status.success()).then_some(reason);
        run
    }

    fn values(&self, prefix: &'static str) -> impl Iterator<Item = &str> {
        self.output.lines().filter_map(move |line| line.strip_prefix(prefix))
    }

    /// The place of the check that failed, and the start of its message without numbers.
    fn failed_check(&self) -> Option<String> {
        let (place, message) = self.failure.as_ref()?.split_once(": ")?;
        let letters = message.chars().filter(char::is_ascii_alphabetic).take(25);
        Some(place.split(' ').next()?.chars().chain(letters).collect())
    }
}

#[derive(Default)]
struct Totals {
    started: u64,
    simulated_seconds: f64,
    core_seconds: f64,
    failures: BTreeMap<u64, Run>,
    /// How many seeds reached each log statement.
    reached: BTreeMap<String, u64>,
}

impl Totals {
    fn add(&mut self, seed: u64, run: Run, time: Duration) {
        self.core_seconds += time.as_secs_f64();
        self.simulated_seconds += run.values("simulated_seconds=").flat_map(str::parse::<f64>).sum::<f64>();
        run.values("reached=").for_each(|place| *self.reached.entry(place.to_owned()).or_default() += 1);
        if let Some(failure) = &run.failure {
            println!("seed {seed} FAILED: {failure}");
            self.failures.insert(seed, run);
        }
    }
}

/// A range of seeds to play.
struct Sweep {
    /// The value of `SCENARIO`. Without one, the seeds have random faults.
    scenario: Option<String>,
    first: u64,
    count: Option<u64>,
    minutes: u64,
    failures_max: u64,
}

impl Sweep {
    fn from_settings() -> Self {
        let first = settings::number("FIRST_SEED").unwrap_or_else(|| fastrand::u64(..1_000_000) * 1_000_000);
        let count =
            settings::number("SEEDS").map(|seeds| seeds * scenarios::selected().map_or(1, |it| it.len() as u64));
        let minutes = settings::number("MINUTES").unwrap_or(if count.is_some() { u64::MAX } else { 1 });
        let failures_max = settings::number("FAILURES").unwrap_or(1);
        if count == Some(0) || minutes == 0 || failures_max == 0 {
            settings::reject("these settings would play no seed");
        }
        Self { scenario: settings::text("SCENARIO"), first, count, minutes, failures_max }
    }

    fn each_scenario_once(first: u64) -> Self {
        let count = Some(scenarios::count());
        Self { scenario: Some("all".to_owned()), first, count, minutes: u64::MAX, failures_max: u64::MAX }
    }

    fn play(&self) -> Totals {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let kind = if self.scenario.is_some() { "scenarios with seeds" } else { "seeds" };
        println!("playing {kind} from {} on {cores} cores", self.first);

        let start = Instant::now();
        let totals = Mutex::new(Totals::default());
        let next_seed = || {
            let mut totals = totals.lock();
            let has_ended = Some(totals.started) == self.count || start.elapsed().as_secs() / 60 >= self.minutes;
            (!has_ended && (totals.failures.len() as u64) < self.failures_max).then(|| {
                totals.started += 1;
                self.first.wrapping_add(totals.started - 1)
            })
        };
        let work = &|worker| {
            while let Some(seed) = next_seed() {
                let play = || Run::play(seed, self.scenario.as_deref(), worker, "");
                let start = Instant::now();
                let mut run = play();
                let time = start.elapsed();
                if settings::number("TWICE") == Some(1) && play().output != run.output {
                    run.failure.get_or_insert_with(|| "a second run of the seed has a different trace".to_owned());
                }
                totals.lock().add(seed, run, time);
            }
        };
        std::thread::scope(|scope| (0..cores).for_each(|worker| drop(scope.spawn(move || work(worker)))));
        totals.into_inner()
    }
}

pub fn run() -> ExitCode {
    let is_listing = settings::number("COVERAGE") == Some(1);
    let mut sweeps = vec![Sweep::from_settings()];
    if is_listing && sweeps[0].scenario.is_none() {
        sweeps.insert(0, Sweep::each_scenario_once(sweeps[0].first));
    }

    let commit = Command::new("git").args(["describe", "--always", "--dirty"]).current_dir(root()).output();
    let commit = commit.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default();
    let results = Vec::from_iter(sweeps.into_iter().map(|sweep| (sweep.play(), sweep.scenario)));

    let statements = count_statements(&results);
    let mut has_passed = !is_listing || list_statements(&statements);
    let reachable = Vec::from_iter(statements.iter().filter(|statement| statement.exclusion().is_none()));
    println!(
        "{} of {} log statements were reached, and {} others are out of the simulator's reach (COVERAGE=1 lists them)",
        reachable.iter().filter(|statement| statement.runs() > 0).count(),
        reachable.len(),
        statements.len() - reachable.len(),
    );

    for (totals, scenario) in &results {
        println!(
            "{} {}, {} failed; {:.2} simulated hours, {:.0} simulated seconds per second and core",
            totals.started,
            if scenario.is_some() { "runs of scenarios" } else { "seeds" },
            totals.failures.len(),
            totals.simulated_seconds / 3_600.0,
            totals.simulated_seconds / totals.core_seconds,
        );
        if let Some((seed, run)) = totals.failures.first_key_value() {
            report_failure(*seed, scenario.as_deref(), run, &commit);
            has_passed = false;
        }
    }
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Prints how to replay a failure, and then leaves out each fault without which the same check still fails.
fn report_failure(seed: u64, scenario: Option<&str>, failed: &Run, commit: &str) {
    let overrides = ["NODES", "WORKLOADS", "FAULTS", "ACTIONS"]
        .iter()
        .filter_map(|name| Some(format!(" {name}={}", settings::text(name)?)))
        .chain(scenario.map(|names| format!(" SCENARIO={names}")));
    let command = format!("make sim SEED={seed}{}", String::from_iter(overrides));
    println!("to replay it at commit {commit}: {command}");
    if settings::number("SHRINK") == Some(0) || failed.failed_check().is_none() || scenario.is_some() {
        return;
    }

    let faults: usize = failed.values("faults=").flat_map(str::parse::<usize>).sum();
    let mut skipped = Vec::new();
    for fault in (0..faults).rev() {
        skipped.push(fault.to_string());
        if Run::play(seed, None, 0, &skipped.join(",")).failed_check() != failed.failed_check() {
            skipped.pop();
        }
    }
    println!(
        "it also fails with {} of its {faults} faults: {command} SKIP={}",
        faults - skipped.len(),
        skipped.join(",")
    );
}

struct Statement {
    place: String,
    message: String,
    /// How many seeds with random faults reached the statement.
    seeds: u64,
    /// How many runs of scenarios reached the statement.
    scenarios: u64,
}

impl Statement {
    fn runs(&self) -> u64 {
        self.seeds + self.scenarios
    }

    /// The reason why the simulator cannot reach the statement, if there is one.
    fn exclusion(&self) -> Option<&'static str> {
        EXCLUDED.iter().find(|(start, _)| self.message.starts_with(start)).map(|(_, reason)| *reason)
    }
}

/// Returns all log statements, those with the most runs first.
fn count_statements(results: &[(Totals, Option<String>)]) -> Vec<Statement> {
    let mut statements = Vec::new();
    COVERED.iter().for_each(|folder| find_log_statements(folder, &mut statements));

    for (totals, scenario) in results {
        for statement in &mut statements {
            let count = if scenario.is_some() { &mut statement.scenarios } else { &mut statement.seeds };
            *count += totals.reached.get(&statement.place).unwrap_or(&0);
        }
    }
    statements.sort_by_key(|statement| (std::cmp::Reverse(statement.runs()), statement.place.clone()));
    statements
}

/// Prints the statements, and returns whether each entry of [`EXCLUDED`] names one statement that no run has reached.
fn list_statements(statements: &[Statement]) -> bool {
    println!(" seeds scenarios");
    for Statement { place, message, seeds, scenarios } in statements.iter().filter(|it| it.exclusion().is_none()) {
        println!("{seeds:6} {scenarios:9} {place} {message}");
    }

    println!("out of the simulator's reach:");
    let mut is_correct = true;
    for (start, reason) in EXCLUDED {
        match Vec::from_iter(statements.iter().filter(|it| it.message.starts_with(start)))[..] {
            [statement] if statement.runs() == 0 => {
                println!("  {} {}\n    {reason}", statement.place, statement.message);
                continue;
            }
            [statement] => println!("FAILED: {} was reached, although EXCLUDED lists it", statement.place),
            ref all => println!("FAILED: the entry '{start}' of EXCLUDED matches {} statements", all.len()),
        }
        is_correct = false;
    }
    is_correct
}

/// Collects the place and the message of each log statement in a file or folder.
fn find_log_statements(path: &str, found: &mut Vec<Statement>) {
    for entry in root().join(path).read_dir().into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with("tests") {
            find_log_statements(&format!("{path}/{name}"), found);
        }
    }

    let source = std::fs::read_to_string(root().join(path)).unwrap_or_default();
    for (position, _) in ["error!(", "warn!(", "info!(", "debug!("].iter().flat_map(|name| source.match_indices(name)) {
        let line = source[..=position].lines().count();
        let message = source[position..].split('"').nth(1).and_then(|text| text.lines().next()).unwrap_or_default();
        found.push(Statement { place: format!("{path}:{line}"), message: message.to_owned(), seeds: 0, scenarios: 0 });
    }
}

//! Plays many seeds, each in its own process, and reports the failures and the log statements that no seed reached.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::{scenarios, settings};

/// The folders whose log statements the coverage report lists. Nodes log when they take a rare branch.
const COVERED: [&str; 2] = ["cluster", "storage/src"];

/// What one process has printed.
struct Run {
    output: String,
    failure: Option<String>,
}

impl Run {
    fn play(seed: u64, worker: usize, skipped: &str) -> Self {
        let output = Command::new("/proc/self/exe")
            .env("SEED", seed.to_string())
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

pub fn run() -> ExitCode {
    let first = settings::number("FIRST_SEED").unwrap_or_else(|| fastrand::u64(..1_000_000) * 1_000_000);
    let count = settings::number("SEEDS").map(|seeds| seeds * scenarios::selected().map_or(1, |it| it.len() as u64));
    let minutes = settings::number("MINUTES").unwrap_or(if count.is_some() { u64::MAX } else { 1 });
    let failures_max = settings::number("FAILURES").unwrap_or(1);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    if count == Some(0) || minutes == 0 || failures_max == 0 {
        settings::reject("these settings would play no seed");
    }

    let commit = Command::new("git").args(["describe", "--always", "--dirty"]).current_dir(root()).output();
    let commit = commit.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default();
    println!("playing seeds from {first} on {cores} cores");

    let start = Instant::now();
    let totals = Mutex::new(Totals::default());
    let next_seed = || {
        let mut totals = totals.lock();
        let has_ended = Some(totals.started) == count || start.elapsed().as_secs() / 60 >= minutes;
        (!has_ended && (totals.failures.len() as u64) < failures_max).then(|| {
            totals.started += 1;
            first.wrapping_add(totals.started - 1)
        })
    };
    let work = &|worker| {
        while let Some(seed) = next_seed() {
            let start = Instant::now();
            let mut run = Run::play(seed, worker, "");
            let time = start.elapsed();
            if settings::number("TWICE") == Some(1) && Run::play(seed, worker, "").output != run.output {
                run.failure.get_or_insert_with(|| "a second run of the seed has a different trace".to_owned());
            }
            totals.lock().add(seed, run, time);
        }
    };
    std::thread::scope(|scope| (0..cores).for_each(|worker| drop(scope.spawn(move || work(worker)))));

    let totals = totals.into_inner();
    report_coverage(&totals.reached);
    println!(
        "{} seeds, {} failed; {:.2} simulated hours, {:.0} simulated seconds per second and core",
        totals.started,
        totals.failures.len(),
        totals.simulated_seconds / 3_600.0,
        totals.simulated_seconds / totals.core_seconds,
    );
    let Some((seed, run)) = totals.failures.first_key_value() else { return ExitCode::SUCCESS };
    report_failure(*seed, run, &commit);
    ExitCode::FAILURE
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

/// Prints how to replay a failure, and then leaves out each fault without which the same check still fails.
fn report_failure(seed: u64, failed: &Run, commit: &str) {
    let overrides = ["NODES", "WORKLOADS", "FAULTS", "ACTIONS", "SCENARIO"]
        .iter()
        .filter_map(|name| Some(format!(" {name}={}", settings::text(name)?)));
    let command = format!("make sim SEED={seed}{}", String::from_iter(overrides));
    println!("to replay it at commit {commit}: {command}");
    if settings::number("SHRINK") == Some(0) || failed.failed_check().is_none() || scenarios::selected().is_some() {
        return;
    }

    let faults: usize = failed.values("faults=").flat_map(str::parse::<usize>).sum();
    let mut skipped = Vec::new();
    for fault in (0..faults).rev() {
        skipped.push(fault.to_string());
        if Run::play(seed, 0, &skipped.join(",")).failed_check() != failed.failed_check() {
            skipped.pop();
        }
    }
    println!(
        "it also fails with {} of its {faults} faults: {command} SKIP={}",
        faults - skipped.len(),
        skipped.join(",")
    );
}

fn report_coverage(reached: &BTreeMap<String, u64>) {
    let mut statements = Vec::new();
    COVERED.iter().for_each(|folder| find_log_statements(folder, &mut statements));

    let seeds_of = |place: &String| reached.get(place).copied().unwrap_or(0);
    statements.sort_by_key(|(place, _)| (std::cmp::Reverse(seeds_of(place)), place.clone()));
    if settings::number("COVERAGE") == Some(1) {
        statements.iter().for_each(|(place, message)| println!("{:6} {place} {message}", seeds_of(place)));
    }
    let count = statements.iter().filter(|(place, _)| seeds_of(place) > 0).count();
    println!("{count} of {} log statements were reached (COVERAGE=1 lists them)", statements.len());
}

/// Collects the place and the message of each log statement in a file or folder.
fn find_log_statements(path: &str, found: &mut Vec<(String, String)>) {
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
        found.push((format!("{path}:{line}"), message.to_owned()));
    }
}

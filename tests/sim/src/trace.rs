//! Collects the log of a run, hashes it, and prints the run's result.
//!
//! Every event is formatted whether or not it is printed, so that printing the log cannot change a run.

use std::collections::BTreeSet;
use std::fmt::{Debug, Write as _};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::os;

/// Notified when a node logs at level info or above. Faults that start then tend to interrupt an election or a repair.
pub static NODE_LOGGED: Notify = Notify::const_new();

static TRACE: Mutex<Trace> = Mutex::new(Trace { hash: 0, reached: BTreeSet::new(), messages: Vec::new() });

struct Trace {
    hash: u64,
    /// The file and line of each log statement that has run.
    reached: BTreeSet<(&'static str, u32)>,
    /// The nodes' messages since the last call of [`forget_messages`].
    messages: Vec<String>,
}

struct Collector {
    printed: LevelFilter,
}

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_ours = metadata.target().starts_with("tidegate") || metadata.target().starts_with("sim");
        metadata.is_event() && is_ours
    }

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => write!(text, " {value:?}").unwrap(),
            name => write!(text, " {name}={value:?}").unwrap(),
        });
        if *metadata.level() <= self.printed {
            println!("{:10.4} {:6} {:5}{text}", os::now().as_secs_f64(), os::process_name(), metadata.level());
        }

        let mut trace = TRACE.lock();
        let mut hasher = DefaultHasher::new();
        (trace.hash, &text).hash(&mut hasher);
        trace.hash = hasher.finish();
        trace.reached.extend(metadata.file().zip(metadata.line()));
        trace.messages.extend(metadata.target().starts_with("tidegate").then_some(text));
        drop(trace);

        if *metadata.level() <= Level::INFO && metadata.target().starts_with("tidegate") {
            NODE_LOGGED.notify_waiters();
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Starts collecting the log. From now on, a panic on any thread fails the run.
pub fn start(seed: u64, printed: LevelFilter) {
    tracing::subscriber::set_global_default(Collector { printed }).unwrap();
    std::panic::set_hook(Box::new(move |panic| {
        let place = panic.location().map(|at| format!("{}:{}", at.file(), at.line())).unwrap_or_default();
        let message = panic.payload_as_str().unwrap_or_default().replace('\n', " ");
        println!("failure={place} at {:.3?} on {}: {message}", os::now(), os::process_name());
        if std::env::var_os("RUST_BACKTRACE").is_some()
            && (!place.starts_with("tests/") || message.starts_with("busy loop"))
        {
            println!("{}", std::backtrace::Backtrace::capture());
        }
        finish(seed, 1);
    }));
}

pub fn forget_messages() {
    TRACE.lock().messages.clear();
}

/// How many of the nodes' messages since the last call of [`forget_messages`] contain the text.
pub fn times_logged(text: &str) -> usize {
    TRACE.lock().messages.iter().filter(|message| message.contains(text)).count()
}

pub fn has_logged(text: &str) -> bool {
    times_logged(text) > 0
}

/// Prints the lines that the runner reads, and ends the process.
pub fn finish(seed: u64, status: i32) -> ! {
    let trace = TRACE.lock();
    if std::env::var_os("SIM_WORKER").is_some() {
        trace.reached.iter().for_each(|(file, line)| println!("reached={file}:{line}"));
    }
    println!("simulated_seconds={}", os::now().as_secs_f64());
    println!("seed={seed} trace={:016x}", trace.hash ^ os::schedule_hash());
    os::exit(status)
}

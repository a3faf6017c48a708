//! Shows the benchmark's progress line on a terminal, unless `--quiet` is set.

use std::sync::Arc;
use std::time::Duration;

use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

/// The benchmark's progress line on the terminal. Dropping this value erases the line.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
}

impl Progress {
    /// Creates the progress line, which stays hidden if `is_quiet` is set or there is no terminal.
    pub fn new(is_quiet: bool) -> Arc<Self> {
        let target = if is_quiet { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
        let bar = ProgressBar::with_draw_target(None, target);
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg}: {human_pos} records, {rate}/s, {elapsed}") {
            bar.set_style(style.with_key("rate", rate));
        }
        Arc::new(Self { bar })
    }

    /// Sets the description of the current phase.
    pub fn phase(&self, what: &'static str) {
        self.bar.reset();
        self.bar.set_message(what);
        self.bar.enable_steady_tick(Duration::from_millis(250));
    }

    /// Adds to the number of records.
    pub fn add(&self, records: u64) {
        self.bar.inc(records);
    }
}

/// Formats the throughput as a whole number of records per second.
fn rate(state: &ProgressState, out: &mut dyn std::fmt::Write) {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a figure for people, not negative")]
    let rate = state.per_sec() as u64;
    // There is nothing to do if the line cannot be written.
    let _ = write!(out, "{}", HumanCount(rate));
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

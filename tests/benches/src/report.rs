//! The results as a Markdown table and as JSON.

use std::fmt::Write;

use serde::Serialize;

use super::contender::Cell;
use super::machine::Machine;
use super::row::{Goal, Outcome, cpu_per_gigabyte};

/// The results of one run.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) command: String,
    pub(crate) seconds: f64,
    pub(crate) rounds: usize,
    pub(crate) machine: Machine,
    pub(crate) rows: Vec<Outcome>,
    /// Programs that were not measured, and why.
    pub(crate) absent: Vec<String>,
}

impl Report {
    /// The results as a Markdown table.
    pub(crate) fn markdown(&self) -> anyhow::Result<String> {
        let mut text = String::new();
        writeln!(
            text,
            "`{}`: {} rounds of {} s each, in turn, after two rounds in a row agreed; medians, ratios round by round.",
            self.command, self.rounds, self.seconds
        )?;
        writeln!(text, "Machine: {}.\nNode, limits, peers and load share its cores.\n", self.machine.sentence())?;
        writeln!(
            text,
            "| what | who | records/s (least to most) | MB/s | p50 | p99 | server CPU a record | ratio | goal |\n|---|---|---|---|---|---|---|---|---|"
        )?;
        for row in &self.rows {
            for (n, result) in row.results.iter().enumerate() {
                let (title, ratio, goal) = match n {
                    0 => (row.title.as_str(), format!("**{:.2}**", row.ratio), self.assessment(row)),
                    _ => ("", String::new(), String::new()),
                };
                let Cell { records_per_second, megabytes_per_second, p50_us, p99_us, server_cpu, .. } = result.median;
                let rates = result.rounds.iter().map(|cell| cell.records_per_second);
                let (least, most) =
                    rates.fold((f64::MAX, 0.0_f64), |(least, most), rate| (least.min(rate), most.max(rate)));
                let mut cpu = server_cpu
                    .map(|utilization| format!("{:.2} µs", utilization * 1e6 / records_per_second))
                    .unwrap_or_default();
                if matches!(row.goal, Goal::RangeRead { .. }) {
                    write!(cpu, ", {:.3} s a GB", cpu_per_gigabyte(&result.median))?;
                }
                let unsteady = if result.is_steady { "" } else { " (**unsteady**: no two rounds agreed)" };
                let rate = thousands(records_per_second);
                let least = thousands(least);
                let most = thousands(most);
                writeln!(
                    text,
                    "| {title} | {}{unsteady} | {rate} ({least} to {most}) | {megabytes_per_second:.0} | {} | {} | {cpu} | {ratio} | {goal} |",
                    result.name,
                    time(p50_us),
                    time(p99_us),
                )?;
            }
        }
        for absent in &self.absent {
            writeln!(text, "\nNot measured: {absent}.")?;
        }
        Ok(text)
    }

    fn assessment(&self, row: &Outcome) -> String {
        let words = row.results.get(1).map(|limit| row.goal.words(&limit.median)).unwrap_or_default();
        format!("{words}: {}", if row.is_met { "met" } else { "**missed**" })
    }
}

fn thousands(rate: f64) -> String {
    match rate {
        r if r >= 1e6 => format!("{:.2} M", r / 1e6),
        r if r >= 1e4 => format!("{:.0} k", r / 1e3),
        r => format!("{:.1} k", r / 1e3),
    }
}

fn time(microseconds: f64) -> String {
    match microseconds {
        us if us >= 1e4 => format!("{:.0} ms", us / 1e3),
        us if us >= 1e3 => format!("{:.1} ms", us / 1e3),
        us => format!("{us:.0} µs"),
    }
}

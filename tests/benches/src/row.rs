//! A row of the table: a workload, the programs that run it, and the goal. The programs take turns (A B A B), and the
//! medians are compared.

use std::time::Duration;

use anyhow::Context;
use serde::Serialize;

use super::contender::{Cell, Contender};
use super::steady::warm_up;

/// The goal of the node. Its limit is the row's second contender.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Goal {
    /// A fraction of the baseline's throughput.
    Ratio { least: f64 },
    /// Records per second.
    Rate { least: f64 },
    /// One of these two.
    RateOrRatio { rate: f64, ratio: f64 },
    /// Values in 10⁶ bytes per second.
    Bandwidth { least: f64 },
    /// A fraction of the baseline's throughput, with at most `cpu_times` times its CPU time for each byte.
    RangeRead { least: f64, cpu_times: f64 },
    /// A median latency of at most `times` times the limit's plus one `fdatasync`.
    Latency { times: f64, fdatasync_us: f64 },
}

/// A workload and its contenders: the node, its limit, then others.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) id: &'static str,
    pub(crate) title: String,
    pub(crate) goal: Goal,
    pub(crate) contenders: Vec<Contender>,
}

/// The result of a row.
#[derive(Debug, Serialize)]
pub(crate) struct Outcome {
    pub(crate) id: &'static str,
    pub(crate) title: String,
    pub(crate) goal: Goal,
    pub(crate) is_met: bool,
    /// The node's rate divided by the limit's: the median of all rounds.
    pub(crate) ratio: f64,
    pub(crate) results: Vec<ContenderOutcome>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ContenderOutcome {
    pub(crate) name: &'static str,
    /// Whether two rounds of the warm-up agreed.
    pub(crate) is_steady: bool,
    /// The round with the median rate.
    pub(crate) median: Cell,
    pub(crate) rounds: Vec<Cell>,
}

impl Row {
    /// Warms each contender up, then measures them in turns.
    pub(crate) async fn measure(self, rounds: usize, duration: Duration) -> anyhow::Result<Outcome> {
        let mut steady = Vec::new();
        for contender in &self.contenders {
            let round = async || Ok(contender.round(duration / 4).await?.records_per_second);
            steady.push(warm_up(round).await.context(contender.name)?);
        }

        let mut cells = vec![Vec::with_capacity(rounds); self.contenders.len()];
        for _ in 0..rounds {
            for (contender, cells) in self.contenders.iter().zip(&mut cells) {
                cells.push(contender.round(duration).await?);
            }
        }
        let ratios = cells[0]
            .iter()
            .zip(&cells[1])
            .map(|(node, limit)| node.records_per_second / limit.records_per_second)
            .collect();
        let ratio = median(ratios);
        let names = self.contenders.iter().map(|contender| contender.name);
        let outcome = |((name, is_steady), rounds): (_, Vec<Cell>)| ContenderOutcome {
            name,
            is_steady,
            median: middle(&rounds),
            rounds,
        };
        let results: Vec<_> = names.zip(steady).zip(cells).map(outcome).collect();
        let is_met = self.goal.is_met(&results[0].median, &results[1].median, ratio);
        Ok(Outcome { id: self.id, title: self.title, goal: self.goal, is_met, ratio, results })
    }
}

impl Goal {
    fn is_met(self, node: &Cell, limit: &Cell, measured: f64) -> bool {
        match self {
            Self::Ratio { least } => measured >= least,
            Self::Rate { least } => node.records_per_second >= least,
            Self::RateOrRatio { rate, ratio } => node.records_per_second >= rate || measured >= ratio,
            Self::Bandwidth { least } => node.megabytes_per_second >= least,
            Self::RangeRead { least, cpu_times } => {
                measured >= least && cpu_per_gigabyte(node) <= cpu_times * cpu_per_gigabyte(limit)
            }
            Self::Latency { times, fdatasync_us } => node.p50_us <= times * limit.p50_us + fdatasync_us,
        }
    }

    /// The goal as text. `limit` is the limit's median round.
    pub(crate) fn words(self, limit: &Cell) -> String {
        match self {
            Self::Ratio { least } => format!("ratio ≥ {least}"),
            Self::Rate { least } => format!("≥ {:.1} M records/s", least / 1e6),
            Self::RateOrRatio { rate, ratio } => format!("≥ {:.0} k records/s or ratio ≥ {ratio}", rate / 1e3),
            Self::Bandwidth { least } => format!("≥ {least} MB/s"),
            Self::RangeRead { least, cpu_times } => {
                format!("ratio ≥ {least}, CPU ≤ {cpu_times} × the limit's {:.3} s a GB", cpu_per_gigabyte(limit))
            }
            Self::Latency { times, fdatasync_us } => {
                let most = times * limit.p50_us + fdatasync_us;
                format!("p50 ≤ {times} × the limit's + one `fdatasync` = {most:.0} µs")
            }
        }
    }
}

/// CPU seconds of the server for 10⁹ bytes of values; NaN without a server.
pub(crate) fn cpu_per_gigabyte(cell: &Cell) -> f64 {
    cell.server_cpu.map_or(0.0, |utilization| utilization / (cell.megabytes_per_second / 1e3))
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or_default()
}

/// The round with the median rate.
fn middle(rounds: &[Cell]) -> Cell {
    let mut sorted = rounds.to_vec();
    sorted.sort_by(|a, b| a.records_per_second.total_cmp(&b.records_per_second));
    sorted[sorted.len() / 2]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(rate: f64, p50_us: f64) -> Cell {
        Cell {
            requests_per_second: rate,
            records_per_second: rate,
            megabytes_per_second: rate,
            p50_us,
            p99_us: p50_us,
            server_cpu: None,
        }
    }

    /// A goal is met exactly from its limit on.
    #[test]
    fn goals_are_met_from_their_limit() {
        let node = cell(600.0, 120.0);
        let limit = cell(1000.0, 20.0);
        assert!(
            Goal::Ratio { least: 0.6 }.is_met(&node, &limit, 0.6)
                && !Goal::Ratio { least: 0.61 }.is_met(&node, &limit, 0.6)
        );
        assert!(
            Goal::Rate { least: 600.0 }.is_met(&node, &limit, 0.6)
                && !Goal::Rate { least: 601.0 }.is_met(&node, &limit, 0.6)
        );
        let latency = |fdatasync_us| Goal::Latency { times: 3.0, fdatasync_us };
        assert!(latency(60.0).is_met(&node, &limit, 0.6) && !latency(59.0).is_met(&node, &limit, 0.6));
        let either = |rate, ratio| Goal::RateOrRatio { rate, ratio };
        assert!(either(600.0, 0.9).is_met(&node, &limit, 0.6) && either(700.0, 0.5).is_met(&node, &limit, 0.6));
        assert!(!either(700.0, 0.9).is_met(&node, &limit, 0.6));
        let bandwidth = |least| Goal::Bandwidth { least };
        assert!(bandwidth(600.0).is_met(&node, &limit, 0.6) && !bandwidth(601.0).is_met(&node, &limit, 0.6));
        let busy = |cell: Cell, utilization| Cell { server_cpu: Some(utilization), ..cell };
        let read = |utilization| {
            Goal::RangeRead { least: 0.6, cpu_times: 1.2 }.is_met(&busy(node, utilization), &busy(limit, 1.0), 0.6)
        };
        assert!(read(0.72) && !read(0.73));
    }

    /// One unusual round does not change the result of a row.
    #[test]
    fn medians_ignore_an_outlier() {
        assert_eq!(middle(&[cell(1.0, 0.0), cell(900.0, 0.0), cell(10.0, 0.0)]).records_per_second, 10.0);
        assert_eq!(median(vec![0.1, 0.5, 99.0]), 0.5);
    }
}

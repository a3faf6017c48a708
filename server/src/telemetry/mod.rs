//! Sets up logging to standard error, and the recorder for the metrics at `/metrics`.

mod page;
mod process;

use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use parking_lot::Mutex;
use tidegate_api::RenderMetrics;
use tidegate_types::metric::{self, MetricKind};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::util::SubscriberInitExt;

use crate::config::{Config, LogFormat};

/// The interval at which buffered histogram samples are aggregated, so that they do not pile up in memory when nobody
/// requests `/metrics`.
const UPKEEP: Duration = Duration::from_secs(5);

/// The bucket bounds of all histograms that measure durations, in seconds. They range from an fsync on a fast disk to
/// the longest long poll.
const SECONDS: &[f64] = &[
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0,
];
/// The buckets of all histograms of bytes.
const BYTES: &[f64] =
    &[256.0, 1024.0, 4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0, 67_108_864.0];
/// The buckets of all histograms of records.
const RECORDS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 4096.0, 16384.0];

/// Starts to log. Only the first call in a process has an effect.
pub fn log_to_stderr(config: &Config) {
    let filter = EnvFilter::builder().parse_lossy(directives(&config.log_level));
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // The library reports failed writes with `eprintln!`, which panics if standard error cannot be written. A closed
    // terminal or a full disk would end the node.
    let lines = lines.log_internal_errors(false);
    // An error means that another logger is installed, as in tests.
    let _ = match config.log_format {
        LogFormat::Json => lines.json().flatten_event(true).finish().try_init(),
        LogFormat::Pretty => lines.with_ansi(wants_colour()).with_target(false).finish().try_init(),
    };
}

/// Adds `openraft=off` to the filter, unless the filter already names `openraft`. That Raft library logs every step,
/// and logs an error for each request to an unreachable node. The node itself logs what an operator needs.
fn directives(log_level: &str) -> String {
    if log_level.contains("openraft") { log_level.to_owned() } else { format!("openraft=off,{log_level}") }
}

fn wants_colour() -> bool {
    std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the process-wide metrics recorder, which all nodes in a test share.
///
/// # Errors
/// If another recorder is installed.
pub fn recorder() -> Result<PrometheusHandle, BuildError> {
    static RECORDER: Mutex<Option<PrometheusHandle>> = Mutex::new(None);
    // Held during the installation, so that a second caller waits for the handle.
    let mut recorder = RECORDER.lock();
    if let Some(handle) = recorder.as_ref() {
        return Ok(handle.clone());
    }
    process::begin();
    let builder = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), SECONDS)?
        .set_buckets_for_metric(Matcher::Suffix("_bytes".to_owned()), BYTES)?
        .set_buckets_for_metric(Matcher::Suffix("_records".to_owned()), RECORDS)?;
    let handle = recorder.insert(builder.install_recorder()?).clone();
    begin_series();
    Ok(handle)
}

/// Registers the help text of all metrics, and initialises to 0 each time series whose label values are known in
/// advance. Otherwise a counter would first appear with the value 1, and Prometheus's `rate()` would miss that first
/// increase.
fn begin_series() {
    for metric in metric::DEFINITIONS {
        let name = metric.name;
        let help = metric.help;
        match metric.kind {
            MetricKind::Counter => metrics::describe_counter!(name, help),
            MetricKind::Gauge => metrics::describe_gauge!(name, help),
            MetricKind::Histogram => metrics::describe_histogram!(name, help),
        }
        let series: Vec<Vec<metrics::Label>> = match metric.labels {
            // The process's metrics are read when the page is requested.
            [] if name.starts_with("process_") => Vec::new(),
            [] => vec![Vec::new()],
            [label] => label.values.iter().map(|value| vec![metrics::Label::new(label.name, *value)]).collect(),
            _ => Vec::new(),
        };
        for labels in series {
            match metric.kind {
                MetricKind::Counter => metrics::counter!(name, labels).increment(0),
                MetricKind::Gauge => metrics::gauge!(name, labels).increment(0.0),
                MetricKind::Histogram => drop(metrics::histogram!(name, labels)),
            }
        }
    }
}

/// Returns the function that renders `/metrics`.
pub fn render(handle: PrometheusHandle) -> RenderMetrics {
    Arc::new(move |broker, groups, queues| page::text(&handle, broker, groups, queues))
}

/// Aggregates histograms regularly, until it is cancelled.
pub async fn upkeep(handle: PrometheusHandle) {
    let mut tick = tokio::time::interval(UPKEEP);
    loop {
        tick.tick().await;
        handle.run_upkeep();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `openraft` logs nothing, unless the filter says otherwise.
    #[test]
    fn log_filters() {
        for (level, directives_are) in [
            ("info", "openraft=off,info"),
            ("tidegate=debug,info", "openraft=off,tidegate=debug,info"),
            ("openraft=info,warn", "openraft=info,warn"),
        ] {
            assert_eq!(directives(level), directives_are);
        }
    }
}

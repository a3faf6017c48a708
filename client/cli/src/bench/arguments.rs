//! Defines the arguments of `bench`, and validates their combinations.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;
use tidegate_transfer::bench::payload::{VALUE_BYTES_MIN, ValueShape};
use tidegate_transfer::bench::produce::AcksName;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::parse_positive_duration;
use tidegate_types::{Codec, Limits};

/// The duration of a run without `--duration` and `--records`.
const DURATION_DEFAULT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent requests across all connections.
const IN_FLIGHT_MAX: usize = 4096;
/// The arguments of all benchmarks.
#[derive(Debug, Clone, Args)]
pub(crate) struct Load {
    /// Use this topic and keep it [default: a new topic bench-…, deleted at the end]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partitions", "durability"])]
    pub(crate) topic: Option<String>,
    /// Do not delete the new topic after the run
    #[arg(long)]
    pub(crate) keep: bool,
    /// Number of partitions of the new topic
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) partitions: u32,
    /// Durability of the new topic
    #[arg(long, value_enum, value_name = "WHAT")]
    pub(crate) durability: Option<DurabilityName>,
    /// Number of connections
    #[arg(long, default_value_t = 8, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4096))]
    pub(crate) connections: u16,
    /// Concurrent requests on each connection; more than 1 uses HTTP/2
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
    pub(crate) in_flight: u16,
    /// Send at a fixed rate, in records per second. Latency is then measured from each request's scheduled send time
    #[arg(long, value_name = "RECORDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// How long to measure [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) duration: Option<Duration>,
    /// How long to run before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration_or_zero)]
    pub(crate) warmup: Duration,
    /// Stop after this number of records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) records: Option<u64>,
    /// Size of a record's value in bytes
    #[arg(long, default_value_t = 1024, value_name = "N")]
    pub(crate) record_bytes: usize,
    /// Number of records in each produce request or fetch response [default: 100, or 1 with --form raw]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) records_per_request: Option<u32>,
    /// Format of produce requests and fetch responses
    #[arg(long, value_enum, default_value_t = ValueShape::Json, value_name = "FORM")]
    pub(crate) form: ValueShape,
    /// Compression of batches: none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", default_value = "none", value_parser = codec)]
    pub(crate) codec: Codec,
    /// When the server acknowledges records
    #[arg(long, value_enum, default_value_t = AcksName::All, value_name = "WHAT")]
    pub(crate) acks: AcksName,
    /// Use values that compress well
    #[arg(long)]
    pub(crate) compressible: bool,
    /// Do not check at the end that all acknowledged records can be read
    #[arg(long)]
    pub(crate) no_verify: bool,
    /// Also write the result to this file, as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) result: Option<PathBuf>,
}

/// The durability that an acknowledgement guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DurabilityName {
    /// Records are synced to disk
    Fsync,
    /// Every in-sync replica has written the records
    Replicated,
}

impl DurabilityName {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Replicated => "replicated",
        }
    }
}

/// Returns the name of a codec for flags and results.
pub(crate) const fn codec_name(codec: Codec) -> &'static str {
    match codec {
        Codec::None => "none",
        compressed => compressed.name(),
    }
}

fn codec(name: &str) -> Result<Codec, String> {
    let known = || Codec::ALL.map(codec_name).join(", ");
    Codec::ALL
        .into_iter()
        .find(|codec| codec_name(*codec) == name)
        .ok_or_else(|| format!("the codec must be one of {}", known()))
}

impl Load {
    /// The number of records in each produce request or fetch response.
    pub(crate) fn records_per_request(&self) -> u32 {
        self.records_per_request.unwrap_or(if self.form == ValueShape::Raw { 1 } else { 100 })
    }

    /// The duration of the run; `None` if only `--records` limits it.
    pub(crate) fn duration(&self) -> Option<Duration> {
        self.duration.or(if self.records.is_none() { Some(DURATION_DEFAULT) } else { None })
    }

    /// Checks that the benchmark's arguments are valid together. `fetches` is true for a benchmark that reads records.
    ///
    /// # Errors
    /// A message that says what to change.
    pub(crate) fn check(&self, fetches: bool) -> Result<(), Failure> {
        let refuse = |reason: String| Err(Failure::Usage(reason));
        let limits = Limits::default();
        if self.form == ValueShape::Raw && self.records_per_request() != 1 {
            return refuse("--form raw needs --records-per-request 1".to_owned());
        }
        if fetches && !matches!(self.form, ValueShape::Json | ValueShape::Batches) {
            return refuse("a benchmark that reads needs --form json or --form batches".to_owned());
        }
        if self.codec != Codec::None && self.form != ValueShape::Batches {
            return refuse("--codec needs --form batches".to_owned());
        }
        if usize::from(self.connections) * usize::from(self.in_flight) > IN_FLIGHT_MAX {
            return refuse(format!("--connections times --in-flight must be at most {IN_FLIGHT_MAX}"));
        }
        if self.record_bytes < VALUE_BYTES_MIN {
            return refuse(format!(
                "--record-bytes must be at least {VALUE_BYTES_MIN}, because each value contains its send time"
            ));
        }
        let body = self.record_bytes.saturating_mul(self.records_per_request() as usize);
        if body > limits.body_bytes / 2 {
            return refuse(format!(
                "a request would have {body} bytes of values: at most {} are possible; lower --record-bytes or \
                 --records-per-request",
                limits.body_bytes / 2
            ));
        }
        Ok(())
    }
}
/// Reads a duration, which may be zero.
fn duration_or_zero(text: &str) -> Result<Duration, String> {
    if matches!(text, "0" | "0s") { Ok(Duration::ZERO) } else { duration(text) }
}

/// Reads a duration that is longer than zero and at most a day.
fn duration(text: &str) -> Result<Duration, String> {
    parse_positive_duration(text).and_then(|duration| {
        let day = Duration::from_secs(24 * 60 * 60);
        if duration <= day { Ok(duration) } else { Err("the duration must be at most one day".to_owned()) }
    })
}

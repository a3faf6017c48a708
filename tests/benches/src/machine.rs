//! Describes the machine that the benchmarks run on, for the report.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
pub(crate) use tidegate_tests::usage::cpu_seconds;

use super::disk;

/// Facts about the machine that the results depend on.
#[derive(Debug, Serialize)]
pub(crate) struct Machine {
    pub(crate) cores: usize,
    pub(crate) processor: String,
    pub(crate) memory_mib: u64,
    pub(crate) kernel: String,
    /// The file system of the data.
    pub(crate) file_system: String,
    /// The median time of a 4 KiB append with `fdatasync` in microseconds.
    pub(crate) fdatasync_p50_us: f64,
    pub(crate) fdatasync_p99_us: f64,
}

impl Machine {
    /// Collects the facts, and measures `fdatasync` in `folder`.
    pub(crate) fn detect(folder: &Path) -> anyhow::Result<Self> {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let field = |text: &str, name: &str| {
            let line = text.lines().find(|line| line.starts_with(name));
            line.and_then(|line| line.split_once(':')).map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
        };
        let sync = disk::append(folder, 0, 4096, 1, true, Duration::from_millis(500))?;
        Ok(Self {
            cores: std::thread::available_parallelism()?.get(),
            processor: field(&read("/proc/cpuinfo"), "model name"),
            memory_mib: field(&read("/proc/meminfo"), "MemTotal")
                .trim_end_matches(" kB")
                .parse::<u64>()
                .unwrap_or_default()
                / 1024,
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            file_system: file_system(folder, &read("/proc/mounts")),
            fdatasync_p50_us: sync.percentile(50.0).as_secs_f64() * 1e6,
            fdatasync_p99_us: sync.percentile(99.0).as_secs_f64() * 1e6,
        })
    }

    pub(crate) fn sentence(&self) -> String {
        format!(
            "{} cores ({}), {} GiB, Linux {}; data on {}; a 4 KiB append with `fdatasync` takes {:.0} µs (p50), {:.0} µs (p99)",
            self.cores,
            self.processor,
            self.memory_mib / 1024,
            self.kernel,
            self.file_system,
            self.fdatasync_p50_us,
            self.fdatasync_p99_us
        )
    }
}

/// The mount that contains `folder`, as `ext4 on /dev/vda`.
fn file_system(folder: &Path, mounts: &str) -> String {
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ');
        Some((words.next()?, words.next()?, words.next()?))
    });
    let holding = mounts.filter(|(_, place, _)| folder.starts_with(place));
    holding
        .max_by_key(|(_, place, _)| place.len())
        .map(|(device, _, kind)| format!("{kind} on {device}"))
        .unwrap_or_default()
}

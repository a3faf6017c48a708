//! The metrics of the process, under the names that Prometheus' client libraries use. Linux has all of them, other
//! systems some.

use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

/// When the process started, in ms since 1970-01-01 UTC. The node initializes this value during startup.
static STARTED_MS: LazyLock<i64> = LazyLock::new(|| SystemClock::new().wall().millis());

/// Records the current time as the process's start time for the metrics.
pub(super) fn begin() {
    LazyLock::force(&STARTED_MS);
}

/// Returns the name and current value of each process metric, such as CPU time and open files.
pub(super) fn read() -> Vec<(&'static str, f64)> {
    let processor = clock_gettime(ClockId::ProcessCPUTime);
    let mut found = vec![
        ("process_start_time_seconds", *STARTED_MS as f64 / 1e3),
        ("process_cpu_seconds_total", processor.tv_sec as f64 + processor.tv_nsec as f64 / 1e9),
    ];
    // Without a limit there is no value.
    found.extend(getrlimit(Resource::Nofile).current.map(|limit| ("process_max_fds", limit as f64)));
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        // Reading the directory opens one more descriptor.
        found.push(("process_open_fds", open.count().saturating_sub(1) as f64));
    }
    if let Ok(status) = std::fs::read_to_string("/proc/self/status") {
        let bytes = |field| kilobytes(&status, field).map(|kilobytes| kilobytes as f64 * 1024.0);
        found.extend(bytes("VmRSS:").map(|bytes| ("process_resident_memory_bytes", bytes)));
        found.extend(bytes("VmSize:").map(|bytes| ("process_virtual_memory_bytes", bytes)));
    }
    found
}

/// Parses a field of `/proc/self/status`, such as `VmRSS:     5632 kB`.
fn kilobytes(status: &str, field: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(field))?;
    value.trim().strip_suffix(" kB")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sizes are found by name. A missing field is not reported as 0.
    #[test]
    fn sizes() {
        let status = "Name:\ttidegate\nVmPeak:\t  900 kB\nVmSize:\t  800 kB\nVmRSS:\t   56 kB\nThreads:\t8\n";
        assert_eq!(
            ["VmSize:", "VmRSS:", "VmSwap:", "Threads:"].map(|field| kilobytes(status, field)),
            [Some(800), Some(56), None, None]
        );
    }
}

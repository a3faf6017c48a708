//! Measures the CPU time of the benchmark process, which competes for the CPU with any node on the same machine.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

#[derive(Debug)]
pub(crate) struct Meter {
    start: Instant,
    cpu: Duration,
}

/// The elapsed time, and the CPU time used during that period.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CpuUsage {
    pub(crate) elapsed: Duration,
    pub(crate) cpu: Duration,
}

impl Meter {
    pub(crate) fn start() -> Self {
        Self { start: Instant::now(), cpu: cpu_time() }
    }

    pub(crate) fn used(&self) -> CpuUsage {
        CpuUsage { elapsed: self.start.elapsed(), cpu: cpu_time().saturating_sub(self.cpu) }
    }
}

impl CpuUsage {
    /// CPU time divided by elapsed time; 1 means one fully used core.
    pub(crate) fn utilization(self) -> f64 {
        if self.elapsed.is_zero() { 0.0 } else { self.cpu.as_secs_f64() / self.elapsed.as_secs_f64() }
    }
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(u64::try_from(time.tv_sec).unwrap_or_default(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

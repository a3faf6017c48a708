//! Reads a process's CPU time and memory usage from `/proc`.

use std::fs;

use anyhow::Context;

/// User and system time of a process so far, in seconds.
pub fn cpu_seconds(process: u32) -> anyhow::Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let fields: Vec<_> = stat.rsplit(')').next().context("no fields")?.split_whitespace().collect();
    let ticks = |i: usize| fields.get(i).and_then(|field| field.parse::<f64>().ok()).context("no times");
    // Linux always reports 100 ticks per second.
    Ok((ticks(11)? + ticks(12)?) / 100.0)
}

/// The resident memory of a process.
pub fn resident_mib(process: u32) -> anyhow::Result<u64> {
    Ok(memory_bytes(process, "VmRSS")? >> 20)
}

/// The resident memory of a process: now (`VmRSS`), or at most so far (`VmHWM`).
pub fn memory_bytes(process: u32, field: &str) -> anyhow::Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let kib = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
    Ok(kib.with_context(|| format!("no {field}"))?.parse::<u64>()? << 10)
}

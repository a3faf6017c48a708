//! Checks the disk of a data directory: its format version, free space, and the time that a sync takes.

use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;

use indicatif::HumanBytes;
use tidegate_storage::files::directory_check::check_format;
use tidegate_storage::io::RealIo;
use tidegate_types::Clock;
use tidegate_types::time::SystemClock;

use super::check::{Check, Status};

/// The number of syncs that are timed to measure disk latency. Together they take about a second on a slow disk.
const SYNCS: usize = 20;
/// The bytes written before each sync of the disk latency test, about the size of a small record batch.
const BYTES: usize = 4096;

pub(super) fn checks(dir: &Path) -> Vec<Check> {
    // The other checks are left out, because they write a file.
    if let Err(error) = check_format(&RealIo, dir) {
        let message = error.to_string();
        let detail = message.lines().next().unwrap_or_default();
        let fix = "move the directory away or delete it, or give the node another one with --data-dir";
        return vec![Check::not_ok(Status::Fail, "data format", detail, fix)];
    }
    vec![free_space(dir), sync(dir)]
}

fn free_space(dir: &Path) -> Check {
    const CHECK: &str = "disk room";
    let found = match rustix::fs::statvfs(dir) {
        Ok(found) => found,
        Err(error) => {
            return Check::not_ok(
                Status::Fail,
                CHECK,
                format!("{}: {error}", dir.display()),
                "pass the node's data directory with --data-dir",
            );
        }
    };
    let free = found.f_bavail.saturating_mul(found.f_frsize);
    let percent = found.f_bavail.saturating_mul(100).checked_div(found.f_blocks).unwrap_or_default();
    check_free_space(free, percent)
}

fn check_free_space(free: u64, percent: u64) -> Check {
    const CHECK: &str = "disk room";
    const GIB: u64 = 1 << 30;
    let detail = format!("{} free ({percent} %)", HumanBytes(free));
    let fix = "lower retention.ms or retention.bytes, trim topics, or grow the disk: writes fail when the disk is full";
    match (free, percent) {
        (..GIB, _) => Check::not_ok(Status::Fail, CHECK, detail, fix),
        (_, ..10) => Check::not_ok(Status::Warning, CHECK, detail, fix),
        _ => Check::ok(CHECK, detail),
    }
}

fn sync(dir: &Path) -> Check {
    const CHECK: &str = "sync";
    match measure(dir) {
        Ok(times) => check_sync_times(&times),
        Err(error) => Check::not_ok(
            Status::Fail,
            CHECK,
            format!("{}: {error}", dir.display()),
            "the node's user needs write permission",
        ),
    }
}

/// Times syncs of a temporary file, and returns the sorted durations. The file is unnamed, so it is never left behind.
fn measure(dir: &Path) -> std::io::Result<Vec<Duration>> {
    let clock = SystemClock::new();
    let mut file = tempfile::tempfile_in(dir)?;
    let bytes = [0x5a; BYTES];
    let mut times = Vec::with_capacity(SYNCS);
    file.seek(SeekFrom::Start(0))?;
    for _ in 0..SYNCS {
        file.write_all(&bytes)?;
        let before = clock.monotonic();
        file.sync_data()?;
        times.push(clock.monotonic().saturating_sub(before));
    }
    times.sort_unstable();
    Ok(times)
}

fn check_sync_times(times: &[Duration]) -> Check {
    const CHECK: &str = "sync";
    const SLOW: Duration = Duration::from_millis(20);
    const SUSPICIOUS: Duration = Duration::from_micros(20);
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let worst = times.last().copied().unwrap_or_default();
    let detail = format!(
        "fdatasync takes {:.2} ms (median), {:.2} ms (worst of {})",
        millis(median),
        millis(worst),
        times.len()
    );
    if median > SLOW {
        Check::not_ok(
            Status::Warning,
            CHECK,
            detail,
            "every acknowledged write waits for a sync: use a disk with power-loss protection",
        )
    } else if median < SUSPICIOUS {
        Check::not_ok(Status::Warning, CHECK, detail, "no disk is that fast: is it a tmpfs, or does it ignore syncs?")
    } else {
        Check::ok(CHECK, detail)
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk that is nearly full, slow, or suspiciously fast gets a warning.
    #[test]
    fn statuses() {
        assert_eq!(check_free_space(1 << 29, 50).status, Status::Fail);
        assert_eq!(check_free_space(1 << 40, 5).status, Status::Warning);
        assert_eq!(check_free_space(1 << 40, 50).status, Status::Ok);
        for (micros, status) in [(1, Status::Warning), (1_000, Status::Ok), (100_000, Status::Warning)] {
            assert_eq!(check_sync_times(&[Duration::from_micros(micros); 3]).status, status);
        }
    }

    #[test]
    fn the_directory_of_a_development_build_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let identity = dir.path().join("meta.properties");
        tidegate_storage::io::write_atomically(&RealIo, &identity, b"tidegate.format=2\n").unwrap();
        let found = checks(dir.path());
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].status == Status::Fail && found[0].detail.contains("development build"), "{found:?}");
    }

    /// The measurement leaves no file. The error for a missing directory names it.
    #[test]
    fn measuring_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(measure(dir.path()).unwrap().len(), SYNCS);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        let missing = dir.path().join("missing");
        for check in checks(&missing) {
            assert!(check.status == Status::Fail && check.detail.contains("missing"), "{check:?}");
        }
    }
}

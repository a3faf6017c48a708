//! Lets a test report that it cannot run on this machine. `tests/run` lists such tests as skipped, not as passed.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output};

/// The exit code of a script that lacks a program (`EX_TEMPFAIL` of `sysexits.h`). The script prints the reason to
/// standard error.
const LACKS_PROGRAM: i32 = 75;

/// Reports that the test on this thread is skipped, in whole or in part.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let line = format!("SKIPPED {test}: {}\n", reason.trim().replace('\n', " "));

    // The output of `eprintln!` is hidden if the test passes.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// The path of a program. If it is not installed, the test is reported as skipped.
pub fn installed(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Many users do not have these folders in their `PATH`.
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/usr/local/sbin".into()]);
    let found = folders.map(|folder| folder.join(program)).find(|path| path.is_file());

    if found.is_none() {
        skip(&format!("{program} is not installed"));
    }
    found
}

/// Runs a script to its end. If the script lacks a program, the test is reported as skipped and the result is `None`.
///
/// # Errors
/// The script cannot be started.
pub fn script_output(script: &mut Command) -> std::io::Result<Option<Output>> {
    let output = script.output()?;
    if output.status.code() == Some(LACKS_PROGRAM) {
        skip(&String::from_utf8_lossy(&output.stderr));
        return Ok(None);
    }
    Ok(Some(output))
}

//! Aborts the process after any panic.
//!
//! After a panic in one task, other tasks would wait for it, and shared state could be inconsistent. A restart recovers
//! from that.

use std::backtrace::Backtrace;
use std::io::Write;
use std::panic::PanicHookInfo;

/// Installs a panic hook that logs the panic and aborts the process.
pub fn install() {
    std::panic::set_hook(Box::new(|info| {
        report(info);
        std::process::abort();
    }));
}

fn report(info: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("unnamed").to_owned();
    let place = info.location().map_or_else(|| "an unknown place".to_owned(), ToString::to_string);
    let message = info.payload_as_str().unwrap_or("no message");
    let backtrace = Backtrace::capture();
    if tracing::dispatcher::has_been_set() {
        tracing::error!(thread = name, place, %backtrace, "panic: {message}; the process aborts");
    } else {
        // If standard error is closed, there is nowhere to report it.
        drop(writeln!(
            std::io::stderr(),
            "panic in thread '{name}' at {place}: {message}; the process aborts\n{backtrace}"
        ));
    }
}

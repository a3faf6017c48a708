//! The entry point of the fault-injection programs. They share one executable so that RocksDB is linked only once.

#![expect(clippy::print_stdout, reason = "these programs print their results")]

mod chaos;
mod churn;
mod faults;
mod settings;

use std::process::ExitCode;

fn main() -> anyhow::Result<ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let has_passed = match arguments.next().as_deref() {
        Some("chaos") => chaos::run()?,
        Some("churn") => churn::run()?,
        Some("faults") => faults::run(arguments.collect()).map(|()| true)?,
        _ => anyhow::bail!("usage: harness chaos | churn | faults [RUN]…"),
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

//! The entry point of the fault campaign, and of the benchmarks that kill nodes.

#![expect(clippy::print_stdout, reason = "these programs print their results")]

mod benchmarks;
mod faults;
mod settings;

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("faults") => faults::run(),
        Some("bench") => arguments.try_for_each(|name| benchmarks::run(&name)),
        _ => anyhow::bail!("usage: harness faults | bench NAME…"),
    }
}

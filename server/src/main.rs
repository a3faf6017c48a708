//! The entry point of the `tidegate` binary.

use std::process::ExitCode;

use tidegate_allocator as _;

fn main() -> ExitCode {
    tidegate_server::panic_hook::install();
    tidegate_server::commands::run(std::env::args_os())
}

//! The commands that need a node's code or files. All other commands are in `tidegate-cli`.

mod config;
mod dev;
mod doctor;
mod log;
mod options;
mod serve;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::process::ExitCode;

use tidegate_cli::{Failure, Invocation};

/// The commands that this crate adds to the command line.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum NodeCommand {
    /// Start a node
    #[command(
        after_help = "Examples:\n  tidegate serve\n  tidegate serve --data-dir /var/lib/tidegate --listen 127.0.0.1:9000\n  tidegate serve --config /etc/tidegate.toml --set num.partitions=4"
    )]
    Serve(config::NodeArguments),
    /// Start a cluster of several nodes on this machine, for trying things out
    Dev(dev::DevArguments),
    /// Check or show a node's configuration, and list all keys
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate config options\n  tidegate config check --config /etc/tidegate.toml")]
    Config(config::ConfigCommand),
    /// Check a node for problems and suggest fixes
    Doctor(doctor::DoctorArguments),
    /// Inspect, check and repair a node's files
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate log verify tidegate-data\n  tidegate log dump tidegate-data/orders-0 --records\n  tidegate log repair tidegate-data            # shows what it would do"
    )]
    Log(log::LogCommand),
}

/// Runs the command that `arguments` name; the first argument is the program's name.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    tidegate_cli::run(arguments, execute)
}

fn execute(command: &NodeCommand, invocation: &Invocation) -> Result<(), Failure> {
    match command {
        NodeCommand::Serve(arguments) => serve::run(arguments, &invocation.output),
        NodeCommand::Dev(arguments) => dev::run(arguments, invocation),
        NodeCommand::Config(command) => config::run(command, &invocation.output),
        NodeCommand::Doctor(arguments) => doctor::run(arguments, invocation),
        NodeCommand::Log(command) => log::run(command, invocation),
    }
}

/// Returns every command of the program by its words (`topic config set`). The program itself has the empty name.
pub fn all() -> Vec<(String, clap::Command)> {
    fn add(command: &clap::Command, path: &str, found: &mut Vec<(String, clap::Command)>) {
        found.push((path.to_owned(), command.clone()));
        for subcommand in command.get_subcommands() {
            add(subcommand, format!("{path} {}", subcommand.get_name()).trim_start(), found);
        }
    }
    let mut program = tidegate_cli::program::<NodeCommand>();
    program.build();
    let mut found = Vec::new();
    add(&program, "", &mut found);
    found
}

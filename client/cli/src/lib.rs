//! The command line: parses arguments, runs one command and returns an exit code. Commands talk to a node over HTTP.
//!
//! The binary adds commands of its own, which need a node's code or files ([`run`]).
//!
//! `make run` compiles this crate without optimisation, so code that runs for each record belongs in
//! [`tidegate_transfer`].
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | the command succeeded |
//! | 1 | it failed |
//! | 2 | the arguments are wrong |
//! | 3 | something that the arguments name does not exist |
//! | 4 | the node, or a proxy in front of it, denied access |
//! | 5 | no node responded, or a timeout expired |
//! | 6 | a comparison found a difference, or a check found a problem |
//! | 130 | Ctrl-C |
//! | 129, 143 | SIGHUP, SIGTERM (`produce`, `queue work` and `bench` only) |
//!
//! Results go to standard output, messages to standard error.

mod arguments;
mod backup;
mod bench;
mod cluster;
pub mod completion;
mod consume;
mod context;
mod find;
mod group;
mod invocation;
mod key;
mod manual;
mod node;
mod node_table;
mod partition;
mod produce;
mod queue;
mod ready;
mod rebalance;
mod security;
pub mod syntax;
mod tail;
mod topic;
mod transaction;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use clap::Subcommand;
use clap::error::{ContextKind, ContextValue};
use tidegate_transfer::terminal::output::{Format, Output};

pub use arguments::program;
pub use cluster::{problems_of, status_text};
pub use invocation::{Invocation, Server};
pub use tidegate_transfer::failure::{Failure, is_foreign};

use arguments::{Command, parse, requested_format};

/// Parses the command line `arguments`, which start with the program's name, and runs the command. Commands that are
/// defined outside this crate (`L`), such as `serve`, are run by calling `local`.
pub fn run<L: Subcommand>(
    arguments: impl IntoIterator<Item = OsString>,
    local: fn(&L, &Invocation) -> Result<(), Failure>,
) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    if completion::answer(&arguments, program::<L>) {
        return ExitCode::SUCCESS;
    }
    match parse::<L>(&arguments) {
        Ok((_, Command::Help(help))) => print_help::<L>(&arguments, help.commands),
        Ok((invocation, command)) => finish(execute(&command, &invocation, local), &invocation.output),
        Err(error) => report_usage(&arguments, &without_tokens(with_tip(&arguments, error))),
    }
}

/// Prints the help page of the command that `words` name.
fn print_help<L: Subcommand>(arguments: &[OsString], words: Vec<OsString>) -> ExitCode {
    let with_flag: Vec<OsString> = arguments.iter().take(1).cloned().chain(words).chain(["--help".into()]).collect();
    match parse::<L>(&with_flag) {
        Err(error) => report_usage(&with_flag, &error),
        // Clap reports `--help` as an error, so this is not reached.
        Ok(_) => ExitCode::SUCCESS,
    }
}

fn execute<L: Subcommand>(
    command: &Command<L>,
    invocation: &Invocation,
    local: fn(&L, &Invocation) -> Result<(), Failure>,
) -> Result<(), Failure> {
    match command {
        Command::Local(command) => local(command, invocation),
        Command::Backup(command) => backup::run(command, invocation),
        Command::Topic(command) => topic::run(command, invocation),
        Command::Produce(arguments) => produce::run(arguments, invocation),
        Command::Consume(arguments) => consume::run(arguments, invocation),
        Command::Tail(arguments) => tail::run(arguments, invocation),
        Command::Find(arguments) => find::run(arguments, invocation),
        Command::Key(command) => key::run(command, invocation),
        Command::Group(command) => group::run(command, invocation),
        Command::Queue(command) => queue::run(command, invocation),
        Command::Transaction(command) => transaction::run(command, invocation),
        Command::Cluster(command) => cluster::run(command, invocation),
        Command::Partition(command) => partition::run(command, invocation),
        Command::Node(command) => node::run(command, invocation),
        Command::Context(command) => context::run(command, invocation),
        Command::Login(arguments) => security::login::login(arguments, invocation),
        Command::Logout => security::login::logout(invocation),
        Command::Whoami => security::login::whoami(invocation),
        Command::Token(command) => security::token::run(command, invocation),
        Command::User(command) => security::user::run(command, invocation),
        Command::Acl(command) => security::acl::run(command, invocation),
        Command::Quota(command) => security::quota::run(command, invocation),
        Command::Producer(command) => security::producer::run(command, invocation),
        Command::Ready => ready::run(invocation),
        Command::Completion(arguments) => completion::script(arguments, &invocation.output),
        Command::Man(arguments) => manual::run(arguments, program::<L>(), &invocation.output),
        Command::Bench(command) => bench::run(command, invocation),
        Command::Version => version(&invocation.output),
        // `run` has already handled this command.
        Command::Help(_) => Ok(()),
    }
}

fn version(output: &Output) -> Result<(), Failure> {
    let version = env!("CARGO_PKG_VERSION");
    output.named(version, &serde_json::json!({"version": version}), |_| format!("tidegate {version}"))
}

fn finish(result: Result<(), Failure>, output: &Output) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output.failure(&failure);
            ExitCode::from(failure.exit_code())
        }
    }
}

fn with_tip(arguments: &[OsString], mut error: clap::Error) -> clap::Error {
    let words: Vec<&str> = arguments.iter().filter_map(|a| a.to_str()).collect();
    let is_header = error.kind() == clap::error::ErrorKind::UnknownArgument
        && words.iter().any(|word| word.starts_with("--header"));
    let tip = if is_header {
        Some("--http-header sets a header of all HTTP requests")
    } else {
        consume::tip(&words, error.kind())
    };
    if let Some(tip) = tip {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.to_owned().into()]));
    }
    error
}

/// Redacts any Tidegate token or JWT from a usage error, because error messages often end up in logs.
fn without_tokens(mut error: clap::Error) -> clap::Error {
    const TOKEN_BYTES_MIN: usize = 32;
    let is_token = |text: &str| text.len() >= TOKEN_BYTES_MIN && (text.starts_with("tg_") || text.starts_with("eyJ"));
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        if matches!(error.get(kind), Some(ContextValue::String(text)) if is_token(text)) {
            error.insert(kind, ContextValue::String("(a token)".to_owned()));
            error.remove(ContextKind::Suggested);
        }
    }
    error
}

/// Reports a usage error with exit code 2. Clap returns help and version as errors, too; these have exit code 0.
fn report_usage(arguments: &[OsString], error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        // Standard output may be closed; only the flush shows it.
        let printed = error.print().and_then(|()| std::io::stdout().flush()).map_err(Failure::from);
        return finish(printed, &Output::new(requested_format(arguments).unwrap_or(Format::Table), false, false));
    }
    match requested_format(arguments) {
        Some(format) if format.is_for_programs() => {
            let failure = Failure::Usage(error.render().to_string().trim().trim_start_matches("error: ").to_owned());
            Output::new(format, false, false).failure(&failure);
        }
        _ => drop(error.print()),
    }
    ExitCode::from(2)
}

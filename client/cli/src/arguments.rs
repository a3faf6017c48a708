//! Defines the program's arguments: the global options, the tree of commands, and how flags and environment variables
//! select the server.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::Resettable;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::ArgValueCompleter;
use tidegate_client::Secret;
use tidegate_transfer::syntax::time::parse_positive_duration;
use tidegate_transfer::terminal::output::{Format, Output};

use crate::invocation::access::Access;
use crate::invocation::contexts_file;
use crate::invocation::{AccessOverrides, Invocation, ServerChoice, SourcedValue};
use crate::security::{acl, login, producer, quota, token, user};
use crate::{backup, bench, cluster, completion, consume, context, find, group, manual, node, produce, tail, topic};

/// The end of the program's help page and of its manual page.
const AFTER_HELP: &str = "\
Examples:
  tidegate serve --data-dir /var/lib/tidegate
  tidegate topic create orders -p 12
  echo hello | tidegate produce orders
  tidegate consume orders
  tidegate help topic create

Exit codes:
  0    success
  1    failure
  2    invalid arguments
  3    not found
  4    authentication failed, or permission denied
  5    the server is unreachable, or a timeout expired
  6    a check found a difference or a problem
  130  Ctrl-C";

/// The order of the commands on the help page, including those defined outside this crate, such as `serve`.
const ORDER: [&str; 33] = [
    "serve",
    "dev",
    "topic",
    "produce",
    "consume",
    "tail",
    "find",
    "key",
    "group",
    "queue",
    "transaction",
    "cluster",
    "node",
    "partition",
    "config",
    "context",
    "login",
    "logout",
    "whoami",
    "token",
    "user",
    "acl",
    "quota",
    "producer",
    "doctor",
    "ready",
    "backup",
    "log",
    "completion",
    "man",
    "bench",
    "version",
    "help",
];

/// A durable event log with an HTTP API. This program is both the server and its command-line client
#[derive(Debug, Parser)]
#[command(name = "tidegate", version, after_help = AFTER_HELP)]
#[command(disable_help_subcommand = true, subcommand_required = true, arg_required_else_help = true)]
struct Arguments<L: Subcommand> {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Command<L>,
}

/// Options that every command takes.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Global options")]
struct Common {
    /// Server URL, or a comma-separated list of URLs [default: the current context's URL, or http://127.0.0.1:8080]
    #[arg(long, env = "TIDEGATE_SERVER", hide_env_values = true, global = true, value_name = "URL")]
    server: Option<String>,
    /// Use the server and credentials saved in this context (see `tidegate context`)
    #[arg(long, env = "TIDEGATE_CONTEXT", hide_env_values = true, global = true, value_name = "NAME",
        add = ArgValueCompleter::new(contexts_file::complete))]
    context: Option<String>,
    /// Token to send with each request; @FILE reads it from a file, @- from standard input
    #[arg(long, env = "TIDEGATE_TOKEN", hide_env_values = true, global = true, value_name = "TOKEN")]
    token: Option<Secret>,
    /// HTTP header to send with each request, as 'Name: value', @FILE or @-; can be repeated
    #[arg(long = "http-header", global = true, value_name = "HEADER")]
    http_headers: Vec<Secret>,
    /// Trust the CA certificates in this PEM file instead of the system's
    #[arg(long, env = "TIDEGATE_CA", hide_env_values = true, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Client certificate to present to the server (PEM)
    #[arg(long, env = "TIDEGATE_CERT", hide_env_values = true, global = true, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key for --cert, if it is in a separate file (PEM)
    #[arg(long, env = "TIDEGATE_CERT_KEY", hide_env_values = true, global = true, value_name = "FILE")]
    cert_key: Option<PathBuf>,
    /// Output format: table, wide, json, yaml, ndjson or name
    #[arg(short, long, env = "TIDEGATE_OUTPUT", hide_env_values = true, global = true, value_enum, default_value_t = Format::Table,
        hide_default_value = true, hide_possible_values = true, value_name = "FORMAT")]
    output: Format,
    /// Print only results and errors
    #[arg(short, long, global = true)]
    quiet: bool,
    /// Request timeout, such as 500ms, 30s or 2m [default: 130s, or 10s for requests that only read metadata]
    #[arg(long, global = true, value_name = "DURATION", value_parser = parse_positive_duration)]
    timeout: Option<Duration>,
    /// Do not use colours. Setting NO_COLOR has the same effect
    #[arg(long, global = true)]
    no_color: bool,
}

/// All commands. `L` contains the commands that are defined outside this crate, such as `serve`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command<L: Subcommand> {
    #[command(flatten)]
    Local(L),
    /// Manage topics
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate topic list\n  tidegate topic create orders -p 12\n  tidegate topic describe orders"
    )]
    Topic(topic::TopicCommand),
    /// Write records to a topic, from lines, JSON, CSV or a whole file
    Produce(produce::Arguments),
    /// Read records from a topic
    Consume(consume::Arguments),
    /// Show the last records of a topic, and follow it with -f
    Tail(tail::Arguments),
    /// Find the records that have a given key
    Find(find::Arguments),
    /// Read, write, delete and list the keys of a topic that has a key index
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate topic create carts -c key.index=lookup\n  tidegate key put carts cart-7 tea\n  tidegate key get carts cart-7"
    )]
    Key(crate::key::KeyCommand),
    /// Inspect and delete consumer groups, and reset their offsets
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate group list\n  tidegate group describe billing")]
    Group(group::GroupCommand),
    /// Manage queues, and run workers that process their records
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate queue create mail -t orders\n  tidegate queue work mail -j 8 -- ./send-mail\n  \
                      tidegate queue describe mail"
    )]
    Queue(crate::queue::QueueCommand),
    /// Inspect open transactions, and abort a transaction that blocks consumers
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate transaction list")]
    Transaction(crate::transaction::TransactionCommand),
    /// Show the cluster's status and configs; add, remove and replace nodes
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate cluster status\n  tidegate cluster health")]
    Cluster(cluster::ClusterCommand),
    /// List, drain and decommission the nodes of the cluster
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate node list\n  tidegate node drain 2 --wait")]
    Node(node::NodeCommand),
    /// List partitions, and move their leaders and replicas
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate partition list orders\n  tidegate partition move plan orders --min-replicas 3"
    )]
    Partition(crate::partition::PartitionCommand),
    /// Manage contexts, which save a server's URL and credentials under a name
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate context add staging http://10.0.0.7:8080\n  tidegate context use staging\n  tidegate topic list --context staging"
    )]
    Context(context::ContextCommand),
    /// Log in to a server, and store a token for later commands
    Login(login::Arguments),
    /// Remove the stored token, and revoke it if `login` created it
    #[command(
        after_help = "Examples:\n  tidegate logout\n  tidegate logout --context staging\n\nRevoking a token also revokes all tokens that were created with it."
    )]
    Logout,
    /// Show your principal and credential
    #[command(after_help = "Examples:\n  tidegate whoami\n  tidegate whoami --token @billing.token -o json")]
    Whoami,
    /// Create, list and revoke tokens
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate token create --action read --topic orders\n  tidegate token list")]
    Token(token::TokenCommand),
    /// Manage users, and their passwords, groups and API keys
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate user create billing\n  tidegate user key billing")]
    User(user::UserCommand),
    /// Manage access control lists (ACLs)
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate acl grant producer User:shop --topic orders\n  tidegate acl check User:shop write topic:orders"
    )]
    Acl(acl::AclCommand),
    /// Manage request and bandwidth quotas, and show resource usage
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate quota set User:shop --requests-per-second 100\n  tidegate quota list"
    )]
    Quota(quota::QuotaCommand),
    /// List and release the names under which producers have registered
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate producer list\n  tidegate producer unbind User:shop till-7")]
    Producer(producer::ProducerCommand),
    /// Check whether a node accepts requests; exit code 0 if it does, otherwise 1
    #[command(after_help = "Examples:\n  tidegate ready\n  tidegate ready --server http://10.0.0.7:8080 --timeout 2s")]
    Ready,
    /// Back up a running cluster to a directory, and verify or restore backups
    #[command(subcommand)]
    #[command(
        after_help = "Examples:\n  tidegate backup create /backup/tidegate\n  tidegate backup verify /backup/tidegate\n  tidegate backup restore /backup/tidegate"
    )]
    Backup(backup::BackupCommand),
    /// Print a shell's completion script for commands, flags and topic names
    Completion(completion::CompletionArguments),
    /// Print manual pages
    Man(manual::ManArguments),
    /// Measure a node's throughput and latency
    #[command(subcommand)]
    #[command(after_help = "Examples:\n  tidegate bench produce\n  tidegate bench e2e --help")]
    Bench(bench::BenchCommand),
    /// Print the version
    #[command(after_help = "Examples:\n  tidegate version\n  tidegate version -o json")]
    Version,
    /// Print help for a command
    #[command(after_help = "Examples:\n  tidegate help\n  tidegate help topic create")]
    Help(HelpArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct HelpArguments {
    /// The command to describe; omit it to list all commands
    #[arg(value_name = "COMMAND")]
    pub(crate) commands: Vec<OsString>,
}

/// Returns the clap definition of the whole command line, including the commands `L` defined outside this crate.
pub fn program<L: Subcommand>() -> clap::Command {
    Arguments::<L>::command().mut_subcommands(|command| {
        let position = ORDER.iter().position(|name| *name == command.get_name());
        command.display_order(position.unwrap_or(ORDER.len()))
    })
}

/// Parses the arguments, of which the first is the program's name.
pub(crate) fn parse<L: Subcommand>(arguments: &[OsString]) -> Result<(Invocation, Command<L>), clap::Error> {
    let mut program = without_empty_variables(program::<L>());
    if !wants_colour(arguments.iter().any(|a| a == "--no-color")) {
        program = program.color(clap::ColorChoice::Never);
    }
    let matches = program.clone().try_get_matches_from(arguments)?;
    let Arguments { common, command } = Arguments::from_arg_matches(&matches)?;
    let target =
        target(&common, &matches).map_err(|reason| program.error(clap::error::ErrorKind::ArgumentConflict, reason))?;
    let given = given_access(&common, &matches, &target)
        .map_err(|reason| program.error(clap::error::ErrorKind::ValueValidation, reason))?;
    let is_chosen = matches.value_source("output") != Some(ValueSource::DefaultValue);
    let output = Output::new(common.output, common.quiet, wants_colour(common.no_color)).chosen(is_chosen);
    Ok((Invocation::new(output, target, given, common.timeout), command))
}

/// Makes clap treat an empty environment variable as unset, so that `X= command` switches the variable off.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.is_empty());
    command
        .mut_args(|arg| if arg.get_env().is_some_and(is_empty) { arg.env(Resettable::Reset) } else { arg })
        .mut_subcommands(without_empty_variables)
}

/// Selects the server. Flags override environment variables, and `TIDEGATE_SERVER` overrides `TIDEGATE_CONTEXT`.
/// Passing both `--server` and `--context` is an error.
fn target(common: &Common, matches: &ArgMatches) -> Result<ServerChoice, &'static str> {
    let by_flag = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    match (common.server.clone(), common.context.clone()) {
        (Some(_), Some(_)) if by_flag("server") && by_flag("context") => {
            Err("--server and --context cannot be used together")
        }
        (_, Some(context)) if by_flag("context") => Ok(ServerChoice::Context(SourcedValue::by("--context", context))),
        (Some(url), _) => Ok(ServerChoice::Server(SourcedValue::by(
            if by_flag("server") { "--server" } else { "TIDEGATE_SERVER" },
            url,
        ))),
        (None, Some(context)) => Ok(ServerChoice::Context(SourcedValue::by("TIDEGATE_CONTEXT", context))),
        (None, None) => Ok(ServerChoice::Default),
    }
}

/// Reads the HTTP headers and certificates given in flags and environment variables. If the environment selects one
/// server and a flag selects another, the environment's credentials are not used.
fn given_access(common: &Common, matches: &ArgMatches, target: &ServerChoice) -> Result<AccessOverrides, String> {
    let by_flag = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    let access = |headers: &[String], counts: &dyn Fn(&str) -> bool| {
        let token = common.token.as_ref().filter(|_| counts("token")).map(Secret::expose);
        let files = [("ca", &common.ca), ("cert", &common.cert), ("cert_key", &common.cert_key)];
        let [ca, cert, key] = files.map(|(id, path)| path.as_deref().filter(|_| counts(id)));
        Access::new(headers, token, ca)?.with_certificate(cert, key)
    };
    let headers: Vec<String> = common.http_headers.iter().map(|header| header.expose().to_owned()).collect();
    // A private key from the environment is used only with the certificate from the environment.
    let by_variable =
        |id: &str| !(by_flag(id) || (id == "cert_key" && by_flag("cert")) || target.is_foreign_to_environment());
    Ok(AccessOverrides { flags: access(&headers, &by_flag)?, variables: access(&[], &by_variable)? })
}

/// Whether colours are allowed. Even then, a stream gets colours only if it is a terminal.
fn wants_colour(no_color: bool) -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    !no_color && !is_set("NO_COLOR") && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Looks for the output format in arguments that failed to parse, so that a script that requests JSON also gets usage
/// errors as JSON.
pub(crate) fn requested_format(arguments: &[OsString]) -> Option<Format> {
    let words: Vec<&str> = arguments.iter().filter_map(|a| a.to_str()).take_while(|a| *a != "--").collect();
    let attached = |word: &&str| {
        word.strip_prefix("--output=").or_else(|| word.strip_prefix("-o")).map(|v| v.trim_start_matches('=').to_owned())
    };
    let after = words.windows(2).filter(|pair| matches!(pair[0], "-o" | "--output")).map(|pair| pair[1].to_owned());
    let environment = std::env::var_os("TIDEGATE_OUTPUT").as_deref().and_then(OsStr::to_str).map(str::to_owned);
    let mut texts = after.chain(words.iter().filter_map(attached)).chain(environment);
    texts.find_map(|text| clap::ValueEnum::from_str(&text, false).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The format is found even if other arguments are invalid, but is ignored after `--`.
    #[test]
    fn format_of_wrong_arguments() {
        let of = |words: &[&str]| requested_format(&words.iter().map(OsString::from).collect::<Vec<_>>());
        for words in [&["t", "-o", "json", "--x"][..], &["t", "--output=json"], &["t", "-ojson"], &["t", "-o=json"]] {
            assert_eq!(of(words), Some(Format::Json), "{words:?}");
        }
        assert_eq!(of(&["t", "--", "-o", "json"]), None);
    }
}

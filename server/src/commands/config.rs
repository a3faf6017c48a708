//! `config check` and `config show`, and the arguments that configure a node.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap_complete::{ArgValueCompleter, CompletionCandidate};
use serde_json::json;
use tidegate_cli::Failure;
use tidegate_cli::completion::candidates;
use tidegate_cli::syntax::config_keys::key_value;
use tidegate_transfer::terminal::output::{Output, table};

use super::options;
use crate::config::{ConfigError, DEFINITIONS, Flag, Inputs, Loaded, load};

/// A node's configuration flags. Flags override environment variables, which override the configuration file.
#[derive(Debug, clap::Args)]
pub(crate) struct NodeArguments {
    /// Configuration file: TOML with dotted keys, or Kafka's format if the name ends in .properties
    #[arg(long, env = "TIDEGATE_CONFIG", hide_env_values = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The data directory (log.dirs)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Address to listen on, as host:port; port 0 selects a free port (listeners)
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// Address to listen on for Kafka clients, as host:port (listeners)
    #[arg(long, value_name = "ADDR")]
    kafka_listen: Option<String>,
    /// The node's id, unique in its cluster (node.id)
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Address to listen on for other nodes, as host:port (listeners)
    #[arg(long, value_name = "ADDR")]
    peer_listen: Option<String>,
    /// Join an existing cluster through these comma-separated peer addresses (controller.quorum.bootstrap.servers)
    #[arg(long, value_name = "ADDRS")]
    join: Option<String>,
    /// Accept unauthenticated clients on an address that other machines can reach (insecure.listen)
    #[arg(long)]
    insecure_listen: bool,
    /// Log level, such as info or debug (log.level)
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Format of log lines: pretty or json (log.format)
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Set any configuration key; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value, add = ArgValueCompleter::new(complete_setting))]
    set: Vec<(String, String)>,
}

/// Offers node config keys as `KEY=` for shell completion.
fn complete_setting(current: &OsStr) -> Vec<CompletionCandidate> {
    candidates(DEFINITIONS.iter().map(|d| format!("{}=", d.name)), current)
}

impl NodeArguments {
    /// Loads the configuration from these arguments, the environment and the file.
    pub(super) fn load(&self) -> Result<Loaded, ConfigError> {
        let listeners: Vec<_> = self
            .listen
            .iter()
            .cloned()
            .chain(self.kafka_listen.iter().map(|address| format!("KAFKA://{address}")))
            .chain(self.peer_listen.iter().map(|address| format!("PEER://{address}")))
            .collect();
        let named = [
            ("--data-dir", "log.dirs", self.data_dir.clone()),
            ("--listen", "listeners", (!listeners.is_empty()).then(|| listeners.join(","))),
            ("--node-id", "node.id", self.node_id.clone()),
            ("--join", "controller.quorum.bootstrap.servers", self.join.clone()),
            ("--insecure-listen", "insecure.listen", self.insecure_listen.then(|| "true".to_owned())),
            ("--log-level", "log.level", self.log_level.clone()),
            ("--log-format", "log.format", self.log_format.clone()),
        ];
        let set = self.set.iter().map(|(key, value)| Flag { name: "--set", key: key.clone(), value: value.clone() });
        let named =
            named.into_iter().filter_map(|(name, key, value)| Some(Flag { name, key: key.to_owned(), value: value? }));
        load(&Inputs {
            file: self.config.clone(),
            // A variable that is not valid UTF-8 cannot be a Tidegate setting.
            environment: std::env::vars_os()
                .filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)))
                .collect(),
            flags: set.chain(named).collect(),
        })
    }
}

/// Loads the configuration from a file and the environment.
pub(super) fn load_file(file: &std::path::Path) -> Result<Loaded, ConfigError> {
    let environment =
        std::env::vars_os().filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?))).collect();
    load(&Inputs { file: Some(file.to_owned()), environment, flags: Vec::new() })
}

/// The subcommands of `config`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConfigCommand {
    /// Check whether a node would start with this configuration
    #[command(
        after_help = "Examples:\n  tidegate config check --config /etc/tidegate.toml\n  tidegate config check --set num.partitions=4"
    )]
    Check(NodeArguments),
    /// Show every configuration key, its value, and where the value comes from
    #[command(
        after_help = "Examples:\n  tidegate config show\n  tidegate config show --config /etc/tidegate.toml -o json"
    )]
    Show(NodeArguments),
    /// List all topic, cluster and node configs with their types, defaults and descriptions
    Options(options::OptionsArguments),
}

pub(super) fn run(command: &ConfigCommand, output: &Output) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check(arguments) => check(&load_or_fail(arguments)?, output),
        ConfigCommand::Options(arguments) => options::run(arguments, output),
        ConfigCommand::Show(arguments) => show(&load_or_fail(arguments)?, output),
    }
}

/// Loads the node's configuration, or returns one failure that lists all its errors.
pub(super) fn load_or_fail(arguments: &NodeArguments) -> Result<Loaded, Failure> {
    arguments
        .load()
        .map_err(|error| Failure::Local(format!("the configuration is invalid:\n  {}", error.problems.join("\n  "))))
}

fn check(loaded: &Loaded, output: &Output) -> Result<(), Failure> {
    output.result(&json!({"valid": true, "warnings": loaded.warnings}), |_| {
        let warnings = loaded.warnings.iter().map(|warning| format!("warning: {warning}"));
        warnings.chain(["the configuration is valid".to_owned()]).collect::<Vec<_>>().join("\n")
    })
}

fn show(loaded: &Loaded, output: &Output) -> Result<(), Failure> {
    let settings = &loaded.config.settings;
    let entry = |s: &crate::config::Setting| {
        json!({
            "key": s.key,
            "value": s.shown(),
            "source": s.source.to_string(),
            "default": s.definition.default,
            "valid_values": s.definition.kind.to_string(),
            "description": s.definition.description,
        })
    };
    let of_cluster = |s: &crate::config::ClusterSetting| {
        let definition = s.config.definition;
        json!({
            "key": definition.name,
            "value": s.config.value,
            "source": s.source.to_string(),
            "default": definition.default(),
            "valid_values": definition.valid_values(),
            "description": definition.description(),
        })
    };
    let entries: Vec<_> = settings.iter().map(entry).chain(loaded.config.cluster.iter().map(of_cluster)).collect();
    output.list(
        &entries,
        |entry| entry["key"].as_str().unwrap_or_default().to_owned(),
        |_| {
            let text = |entry: &serde_json::Value, field: &str| entry[field].as_str().unwrap_or_default().to_owned();
            table(
                &["KEY", "VALUE", "SOURCE"],
                entries.iter().map(|entry| ["key", "value", "source"].map(|field| text(entry, field)).to_vec()),
            )
        },
    )
}

#[cfg(test)]
mod tests {
    use clap::Args;

    use super::*;

    /// Every flag that sets a key has a variable of the same name (`TIDEGATE_DATA_DIR`).
    #[test]
    fn every_flag_has_its_variable() {
        let command = NodeArguments::augment_args(clap::Command::new("serve"));
        // `--peer-listen` and `--kafka-listen` set a part of `listeners`.
        let flags: Vec<_> = command
            .get_arguments()
            .filter_map(clap::Arg::get_long)
            .filter(|flag| !matches!(*flag, "config" | "set" | "peer-listen" | "kafka-listen"))
            .collect();
        assert!(flags.len() >= 5, "{flags:?}");
        for flag in flags {
            let variable = format!("TIDEGATE_{}", flag.to_ascii_uppercase().replace('-', "_"));
            let value = match flag {
                "listen" | "join" => "127.0.0.1:9",
                "node-id" => "7",
                "insecure-listen" => "true",
                "log-format" => "json",
                _ => "debug",
            };
            let environment = vec![(variable.clone(), value.to_owned())];
            let config = load(&Inputs { environment, ..Inputs::default() }).unwrap().config;
            assert!(
                config
                    .settings
                    .iter()
                    .any(|setting| setting.value == value && setting.source.to_string().ends_with(&variable)),
                "{flag}"
            );
        }
    }
}

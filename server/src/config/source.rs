//! Reads the configuration from the file, the environment and the flags. A later source wins, and the source of each
//! value is recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use tidegate_types::cluster_config;

use super::definition::{DEFINITIONS, ResolvedName, meaning};
use super::setting::{ClusterSetting, Setting, Source};
use super::{Config, ConfigError, Loaded, issuers, properties, tree};

/// The maximum size of a config file. A larger file is rejected, because its path is probably wrong.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The file, environment variables and flags from which a node's configuration is read.
#[derive(Debug, Clone, Default)]
pub struct Inputs {
    /// The configuration file, if there is one.
    pub file: Option<PathBuf>,
    /// Environment variables. Those of other programs are ignored.
    pub environment: Vec<(String, String)>,
    /// The flags, in their order.
    pub flags: Vec<Flag>,
}

/// A command-line flag that sets a config.
#[derive(Debug, Clone)]
pub struct Flag {
    /// The flag's name, such as `--set` or `--listen`.
    pub name: &'static str,
    pub key: String,
    pub value: String,
}

/// Reads a configuration.
///
/// # Errors
/// [`ConfigError`] with all problems, each with its source.
pub fn load(inputs: &Inputs) -> Result<Loaded, ConfigError> {
    let mut given = RawSettings::default();
    if let Some(path) = &inputs.file {
        given.file(path, &read_file(path)?)?;
    }
    given.environment(&inputs.environment);
    given.flags(&inputs.flags);
    given.finish()
}

fn read_file(path: &Path) -> Result<String, ConfigError> {
    let refuse = |reason: String| ConfigError { problems: vec![format!("{}: {reason}", path.display())] };
    let metadata = std::fs::metadata(path).map_err(|error| refuse(error.to_string()))?;
    if metadata.len() > FILE_BYTES_MAX {
        return Err(refuse(format!("{} bytes is too large for a configuration file", metadata.len())));
    }
    std::fs::read_to_string(path).map_err(|error| refuse(error.to_string()))
}

/// The `TIDEGATE_` environment variables that are not node configs, such as those that the CLI reads. A test checks
/// that this list is complete.
const OTHER_VARIABLES: &[&str] = &[
    "TIDEGATE_CA",
    "TIDEGATE_CERT",
    "TIDEGATE_CERT_KEY",
    "TIDEGATE_COMPLETE",
    "TIDEGATE_CONFIG",
    "TIDEGATE_CONTEXT",
    "TIDEGATE_NODEJS",
    "TIDEGATE_OUTPUT",
    "TIDEGATE_PORT",
    "TIDEGATE_SERVER",
    "TIDEGATE_TOKEN",
    "TIDEGATE_VENV",
];

/// Maps environment variables to the configs they set. Each variable is named after a flag of `tidegate serve`.
const FLAG_VARIABLES: &[(&str, &str)] = &[
    ("TIDEGATE_DATA_DIR", "log.dirs"),
    ("TIDEGATE_JOIN", "controller.quorum.bootstrap.servers"),
    ("TIDEGATE_LISTEN", "listeners"),
];

/// Whether an environment variable looks like one that Kubernetes sets to give the address of a service, for example of
/// a service named `tidegate-client`. Each container gets such variables for all services in its namespace
/// (<https://kubernetes.io/docs/concepts/services-networking/service/#environment-variables>).
fn is_of_service(variable: &str, value: &str) -> bool {
    let is_protocol = |word: &str| ["tcp", "udp", "sctp"].iter().any(|protocol| word.eq_ignore_ascii_case(protocol));
    let is_port = |word: &str| word.parse::<u16>().is_ok();
    let words: Vec<&str> = variable.split('_').collect();

    match words[..] {
        [.., "SERVICE", "HOST"] => true,
        // The name of a port can follow.
        _ if words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]) => true,
        [.., "PORT", port, protocol] | [.., "PORT", port, protocol, "ADDR" | "PORT" | "PROTO"]
            if is_port(port) && is_protocol(protocol) =>
        {
            true
        }
        [.., "PORT"] => value.split_once("://").is_some_and(|(protocol, _)| is_protocol(protocol)),
        _ => false,
    }
}

/// The config values collected so far from the file, the environment and the flags.
#[derive(Debug, Default)]
pub(super) struct RawSettings {
    values: BTreeMap<String, Setting>,
    /// Cluster configs, by their canonical names.
    cluster: BTreeMap<&'static str, ClusterSetting>,
    without_meaning: BTreeSet<String>,
    problems: Vec<String>,
}

impl RawSettings {
    /// Adds the settings from `text`, the content of the config file at `path`.
    pub(super) fn file(&mut self, path: &Path, text: &str) -> Result<(), ConfigError> {
        let shown = path.display().to_string();
        let in_file = |problems: Vec<String>| ConfigError {
            problems: problems.into_iter().map(|p| format!("{shown}: {p}")).collect(),
        };
        let entries: Vec<(String, String, Source)> = if path.extension().is_some_and(|e| e == "properties") {
            let lines = properties::parse(text).map_err(|problem| in_file(vec![problem]))?;
            lines.into_iter().map(|it| (it.key, it.value, Source::File(format!("{shown}:{}", it.line)))).collect()
        } else {
            let entries = tree::parse(text).map_err(in_file)?;
            entries.into_iter().map(|(key, value)| (key, value, Source::File(shown.clone()))).collect()
        };
        let mut seen = BTreeSet::new();
        for (key, value, source) in entries {
            if let Some(own) = self.set(&key, &value, &source).filter(|own| !seen.insert(own.clone())) {
                self.problems.push(format!("{source}: '{own}' is set twice"));
            }
        }
        Ok(())
    }

    /// Reads environment variables.
    pub(super) fn environment(&mut self, variables: &[(String, String)]) {
        let mut seen = BTreeMap::new();
        for (variable, value) in variables {
            let is_other = OTHER_VARIABLES.contains(&variable.as_str()) || is_of_service(variable, value);
            let Some(rest) = variable.strip_prefix("TIDEGATE_").filter(|_| !is_other) else {
                continue;
            };
            // No key has an underscore, so each variable belongs to one key.
            let key = rest.to_ascii_lowercase().replace('_', ".");
            let key = FLAG_VARIABLES.iter().find(|(flag, _)| flag == variable).map_or(key.as_str(), |(_, key)| key);
            let source = Source::Environment(variable.clone());
            // The environment has no order, so neither of two variables for one key can win.
            if let Some(other) = self.set(key, value, &source).and_then(|own| seen.insert(own, variable)) {
                self.problems.push(format!("{source}: this sets the same key as {other}; unset one of them"));
            }
        }
    }

    /// Adds the settings from command-line flags. If several flags set the same config, the last one wins.
    pub(super) fn flags(&mut self, flags: &[Flag]) {
        for Flag { name, key, value } in flags {
            self.set(key, value, &Source::Flag((*name).to_owned()));
        }
    }

    /// Sets one config value, or records a problem if the key or the value is invalid. Returns the key's canonical
    /// name, or for a cluster-wide config, the name that the user wrote. Returns `None` for an unknown key, an ignored
    /// Kafka config, or an invalid value of a cluster-wide config.
    fn set(&mut self, key: &str, value: &str, source: &Source) -> Option<String> {
        let (meaning, own) = match meaning(key) {
            ResolvedName::Key(definition) => (ResolvedName::Key(definition), definition.name),
            unknown @ ResolvedName::Unknown(_) => (issuers::meaning(key).unwrap_or(unknown), key),
            other => (other, key),
        };
        match meaning {
            ResolvedName::Key(definition) if definition.kind.accepts(value.trim()) => {
                let value = value.trim().to_owned();
                let setting = Setting { key: own.to_owned(), definition, value, source: source.clone() };
                self.values.insert(own.to_owned(), setting);
                Some(own.to_owned())
            }
            ResolvedName::Key(definition) => {
                let shown = if definition.secret { "(secret)" } else { value };
                self.problems.push(format!("{source}: {key} must be {}, not '{shown}'", definition.kind));
                Some(own.to_owned())
            }
            ResolvedName::Cluster => match cluster_config::resolve(key, value.trim()) {
                Ok(config) => Some(self.set_cluster(ClusterSetting { config, source: source.clone() }).to_owned()),
                Err(error) => {
                    self.problems.push(format!("{source}: {error}"));
                    None
                }
            },
            ResolvedName::Nothing => {
                self.without_meaning.insert(key.to_owned());
                None
            }
            ResolvedName::Unknown(problem) => {
                self.problems.push(format!("{source}: {problem}"));
                None
            }
        }
    }

    /// Stores a cluster-wide config, and returns its name as the user wrote it.
    ///
    /// Flags override the environment, which overrides the file. Within one of these sources, a name with a smaller
    /// unit takes precedence, as in Kafka: `log.retention.ms` overrides `log.retention.hours`.
    fn set_cluster(&mut self, setting: ClusterSetting) -> &'static str {
        let name = setting.config.definition.name;
        let given = setting.config.given;
        let is_overruled = self.cluster.get(name).is_some_and(|other| {
            std::mem::discriminant(&other.source) == std::mem::discriminant(&setting.source)
                && other.config.unit < setting.config.unit
        });
        if !is_overruled {
            self.cluster.insert(name, setting);
        }
        given
    }

    /// Returns the configuration, or all problems.
    pub(super) fn finish(mut self) -> Result<Loaded, ConfigError> {
        let of_node = DEFINITIONS
            .iter()
            .map(|definition| (definition.name.to_owned(), definition, definition.default.to_owned()));
        let of_issuers = issuers::keys(self.values.keys().map(String::as_str));
        let setting = |(key, definition, value)| {
            self.values.remove(&key).unwrap_or(Setting { key, definition, value, source: Source::Default })
        };
        let mut settings: Vec<Setting> = of_node.chain(of_issuers).map(setting).collect();
        settings.sort_by(|a, b| a.key.cmp(&b.key));
        let config = match Config::from_settings(&settings) {
            Ok(config) => Config { cluster: self.cluster.into_values().collect(), ..config },
            Err(error) => {
                self.problems.extend(error.problems);
                return Err(ConfigError { problems: self.problems });
            }
        };
        if !self.problems.is_empty() {
            return Err(ConfigError { problems: self.problems });
        }
        let mut warnings = Vec::from_iter((!self.without_meaning.is_empty()).then(|| ignored(&self.without_meaning)));
        if !config.issuers.is_empty() && config.access.auth.is_none() {
            warnings.push(
                "the keys auth.jwt.* have no effect, because the node needs no credentials: set auth.required=true"
                    .to_owned(),
            );
        }
        if config.access.admin_key.is_some() && config.access.auth.is_none() {
            warnings.push(
                "auth.admin.token.file has no effect, because the node needs no credentials: set auth.required=true"
                    .to_owned(),
            );
        }
        Ok(Loaded { config, warnings })
    }
}

fn ignored(keys: &BTreeSet<String>) -> String {
    let names = keys.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    format!("these Kafka settings are not supported and are ignored: {names}")
}

//! Parses and completes config arguments (`KEY=VALUE`), and suggests corrections for misspelt keys and values.

use std::ffi::OsStr;

use clap_complete::CompletionCandidate;
use tidegate_types::topic_config::ConfigType;
use tidegate_types::{cluster_config, topic_config};

use crate::completion::candidates;
use tidegate_transfer::failure::Failure;
use tidegate_types::suggest::nearest;

/// Splits `KEY=VALUE` at the first `=`.
///
/// # Errors
/// If there is no `=`, or nothing before it.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("a config must be KEY=VALUE".to_owned()),
    }
}

/// Returns the one-sentence description of a topic or cluster config, or an empty string for an unknown key.
pub(crate) fn description(key: &str) -> &'static str {
    let of_topic = topic_config::definition(key).map(|definition| definition.description);
    of_topic.or_else(|| cluster_config::definition(key).map(|definition| definition.description())).unwrap_or_default()
}

/// Builds the error for a config key that is not in `known`, suggesting the most similar known key.
pub fn unknown_key<'k>(key: &str, known: impl Iterator<Item = &'k str>) -> Failure {
    let hint = nearest(key, known).map(|near| format!("; did you mean '{near}'?"));
    Failure::NotFound(format!("there is no config '{key}'{}", hint.unwrap_or_default()))
}

/// Returns the valid value of a topic config that is most similar to the rejected `value`.
pub(crate) fn nearest_value(key: &str, value: &str) -> Option<&'static str> {
    let words = accepted_words(topic_config::definition(key)?.kind);
    let wrong = value.split(',').map(str::trim).find(|word| !words.contains(word))?;
    nearest(wrong, words.iter().copied())
}

/// Returns the keyword values that a config of this type accepts; empty for a numeric config.
const fn accepted_words(kind: ConfigType) -> &'static [&'static str] {
    match kind {
        ConfigType::OneOf(words) | ConfigType::ListOf(words) => words,
        ConfigType::Boolean => &["true", "false"],
        ConfigType::Integer { .. }
        | ConfigType::Ratio
        | ConfigType::Networks
        | ConfigType::Replicas
        | ConfigType::Only(_) => &[],
    }
}

/// Returns shell completions for a topic config key.
pub(crate) fn complete_topic_key(current: &OsStr) -> Vec<CompletionCandidate> {
    candidates(topic_config::DEFINITIONS.iter().map(|d| d.name.to_owned()), current)
}

/// Returns shell completions for a topic config's `KEY=VALUE` argument: first the key, then its valid values.
pub(crate) fn complete_topic_setting(current: &OsStr) -> Vec<CompletionCandidate> {
    let key = current.to_str().and_then(|text| text.split_once('=')).map(|(key, _)| key);
    match key.and_then(topic_config::definition) {
        Some(definition) => candidates(
            accepted_words(definition.kind).iter().map(|word| format!("{}={word}", definition.name)),
            current,
        ),
        None => candidates(topic_config::DEFINITIONS.iter().map(|d| format!("{}=", d.name)), current),
    }
}

/// Returns shell completions for a cluster config key.
pub(crate) fn complete_cluster_key(current: &OsStr) -> Vec<CompletionCandidate> {
    candidates(cluster_config::DEFINITIONS.iter().map(|d| d.name.to_owned()), current)
}

/// Returns shell completions for the `KEY=` part of a cluster config argument.
pub(crate) fn complete_cluster_setting(current: &OsStr) -> Vec<CompletionCandidate> {
    candidates(cluster_config::DEFINITIONS.iter().map(|d| format!("{}=", d.name)), current)
}

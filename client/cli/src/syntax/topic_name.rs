//! Validates topic names in arguments, and completes them by asking the selected node for its topics.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap_complete::{ArgValueCompleter, CompletionCandidate};
use tidegate_types::name::NameError;

use crate::completion::candidates;
use crate::invocation::Invocation;

/// If the node does not respond within this time, no completions are offered.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The name of a topic that exists.
#[derive(Debug, clap::Args)]
pub(crate) struct TopicName {
    /// The topic's name
    #[arg(value_name = "TOPIC", value_parser = parse, add = ArgValueCompleter::new(complete))]
    pub(crate) topic: String,
}

/// Validates a topic name. The name is inserted into the URL path of requests, so unchecked text could make a request
/// go to a different path.
pub(crate) fn parse(text: &str) -> Result<String, NameError> {
    tidegate_types::TopicName::new(text).map(String::from)
}

/// Completes names of topics, except those that are on the command line already.
pub(crate) fn complete(current: &OsStr) -> Vec<CompletionCandidate> {
    /// The number of words on the command line before the first topic name: `tidegate`, a command and a subcommand.
    const WORDS_BEFORE: usize = 3;
    let Some(prefix) = current.to_str() else { return Vec::new() };
    let words: Vec<OsString> = std::env::args_os().skip_while(|word| word != "--").skip(1).collect();
    let index = std::env::var("_CLAP_COMPLETE_INDEX").ok().and_then(|index| index.parse().ok()).unwrap_or(words.len());
    let others: Vec<&OsStr> = words
        .iter()
        .enumerate()
        .skip(WORDS_BEFORE)
        .filter(|(at, _)| *at != index)
        .map(|(_, word)| word.as_os_str())
        .collect();
    let invocation = Invocation::of_words(&words, TIMEOUT);
    let topics =
        invocation.client().and_then(|client| invocation.block_on(async { Ok(client.list_topics(prefix).await?) }));
    let names = topics.unwrap_or_default().into_iter().map(|topic| topic.name);
    candidates(names.filter(|name| !others.contains(&OsStr::new(name))), current)
}

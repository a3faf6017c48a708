//! Names of topics as arguments: their syntax, and their completion from the node that the command line names.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap_complete::{ArgValueCompleter, CompletionCandidate};
use tidegate_types::name::NameError;

use crate::completion::candidates;
use crate::invocation::Invocation;

/// A completion without an answer from the node by then is empty.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The name of a topic that exists.
#[derive(Debug, clap::Args)]
pub(crate) struct TopicName {
    /// The topic's name
    #[arg(value_name = "TOPIC", value_parser = parse, add = ArgValueCompleter::new(complete))]
    pub(crate) topic: String,
}

/// Checks the syntax of a topic's name. Other text could change the path of the request.
pub(crate) fn parse(text: &str) -> Result<String, NameError> {
    tidegate_types::TopicName::new(text).map(String::from)
}

/// Completes names of topics, except those that are on the command line already.
pub(crate) fn complete(current: &OsStr) -> Vec<CompletionCandidate> {
    /// `tidegate`, a command and its subcommand.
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

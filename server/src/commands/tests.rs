//! Tests the definitions of all commands: their arguments, examples and shell completion.

use clap_complete::ArgValueCompleter;

use super::*;
use crate::config::{Inputs, load};

/// The definitions do not contradict each other: names of flags and commands are unique, every argument has a help
/// text, required arguments come first, and conflicts name arguments that exist. Clap checks this itself only in a
/// debug build.
#[test]
fn definitions_are_consistent() {
    for (name, command) in all() {
        let mut longs = Vec::new();
        let mut shorts = Vec::new();
        let mut has_optional = false;
        let mut names: Vec<&str> = command
            .get_subcommands()
            .flat_map(|command| std::iter::once(command.get_name()).chain(command.get_all_aliases()))
            .collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count, "'{name}' has two commands of one name");
        for arg in command.get_arguments() {
            let id = arg.get_id();
            assert!(arg.get_help().is_some(), "'{name}' does not say what {id} is");
            longs.extend(arg.get_long_and_visible_aliases().into_iter().flatten());
            shorts.extend(arg.get_short_and_visible_aliases().into_iter().flatten());
            for other in command.get_arg_conflicts_with(arg) {
                assert!(
                    command.get_arguments().any(|known| known.get_id() == other.get_id()),
                    "'{name}' {id} conflicts with nothing"
                );
            }
        }
        let mut positionals: Vec<_> = command.get_positionals().collect();
        positionals.sort_by_key(|arg| arg.get_index());
        for (place, arg) in positionals.iter().enumerate() {
            assert!(
                !(has_optional && arg.is_required_set()),
                "'{name}' requires {} after what may be missing",
                arg.get_id()
            );
            has_optional |= !arg.is_required_set();
            let takes_several = arg.get_num_args().is_some_and(|count| count.max_values() > 1);
            assert!(!takes_several || place + 1 == positionals.len(), "'{name}': nothing can follow {}", arg.get_id());
        }
        for (kind, count, distinct) in [
            ("long", longs.len(), longs.iter().collect::<std::collections::BTreeSet<_>>().len()),
            ("short", shorts.len(), shorts.iter().collect::<std::collections::BTreeSet<_>>().len()),
        ] {
            assert_eq!(count, distinct, "'{name}' has two {kind} flags of one name: {longs:?} {shorts:?}");
        }
    }
}

/// A node starts in an environment that is set up for the CLI, whose variables are not mistaken for configuration keys.
#[test]
fn variables_of_commands_are_no_keys() {
    let commands = all();
    let variables: std::collections::BTreeSet<_> = commands
        .iter()
        .flat_map(|(_, command)| command.get_arguments())
        .filter_map(|arg| arg.get_env()?.to_str())
        .collect();
    assert!(variables.len() >= 6 && variables.contains("TIDEGATE_TOKEN"), "{variables:?}");
    let environment = variables.iter().map(|name| ((*name).to_owned(), "x".to_owned())).collect();
    load(&Inputs { environment, ..Inputs::default() }).unwrap();
}

/// Splits a shell's line into words, up to the first pipe, redirection or comment.
fn words(line: &str) -> Vec<OsString> {
    let mut words: Vec<String> = Vec::new();
    let mut quote = None;
    let mut is_within = false;
    for c in line.chars() {
        match (quote, c) {
            (Some(open), c) if open == c => quote = None,
            (Some(_), c) => words.last_mut().unwrap().push(c),
            (None, '|' | '>' | '<' | '#' | '&' | ';') => break,
            (None, c) if c.is_whitespace() => is_within = false,
            (None, c) => {
                if !is_within {
                    words.push(String::new());
                    is_within = true;
                }
                if c == '\'' || c == '"' { quote = Some(c) } else { words.last_mut().unwrap().push(c) }
            }
        }
    }
    words.into_iter().map(OsString::from).collect()
}

/// Every command has an example with its own words. The arguments of all examples can be parsed.
#[test]
fn every_command_has_examples() {
    let mut lacking = Vec::new();
    for (name, command) in all() {
        let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let own: Vec<&str> = name.split(' ').filter(|word| !word.is_empty()).collect();
        // An example may be followed by a description, separated by two spaces.
        let example = |line: &'_ str| Some(line[line.find("tidegate ")?..].split("  ").next()?.to_owned());
        let examples: Vec<String> =
            text.lines().take_while(|line| !line.starts_with("Format")).filter_map(example).collect();
        if !text.contains("Examples:\n") || !examples.iter().any(|line| own.iter().all(|word| line.contains(word))) {
            lacking.push(name.clone());
        }
        for line in examples.iter().filter(|line| !line.contains(['`', '$', '(', ')'])) {
            let parsed = tidegate_cli::program::<NodeCommand>().try_get_matches_from(words(line));
            let error = parsed.err().filter(clap::Error::use_stderr);
            assert!(error.is_none(), "'{name}': {line}\n{}", error.unwrap());
        }
    }
    assert_eq!(lacking, Vec::<String>::new(), "commands without examples");
}

/// Every argument that names a topic completes names of topics.
#[test]
fn names_of_topics_are_completed() {
    let mut lacking = Vec::new();
    for (name, command) in all() {
        for arg in command.get_arguments() {
            let is_topic = arg.get_value_names().is_some_and(|names| names.iter().any(|name| *name == "TOPIC"));
            if is_topic && arg.get::<ArgValueCompleter>().is_none() {
                lacking.push(format!("{name} {}", arg.get_id()));
            }
        }
    }
    assert_eq!(lacking, Vec::<String>::new(), "topics that are not completed");
}

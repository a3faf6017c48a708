//! Implements the `context` commands. A context saves a server's URL and credentials under a name, so that other
//! commands need not repeat them. [`contexts_file`] stores the contexts.

use clap_complete::ArgValueCompleter;
use serde_json::{Value, json};
use tidegate_client::Client;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Output, styled_table};

use crate::invocation::Invocation;
use crate::invocation::access::Access;
use crate::invocation::contexts_file::{self, Contexts, Destination};

/// The subcommands of `context`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ContextCommand {
    /// List contexts
    #[command(after_help = "Examples:\n  tidegate context list\n  tidegate context list -o json")]
    List,
    /// Set the current context, whose server is the default for all commands
    #[command(after_help = "Examples:\n  tidegate context use staging")]
    Use {
        /// The context's name
        #[arg(add = ArgValueCompleter::new(contexts_file::complete))]
        name: String,
    },
    /// Add or replace a context, saving any --token, --http-header, --ca and --cert with it. The first context that you
    /// add becomes the current context
    #[command(
        after_help = "Examples:\n  tidegate context add staging http://10.0.0.7:8080\n  tidegate context add cloud https://events.example.org --token @token.txt"
    )]
    Add {
        /// The context's name
        #[arg(value_parser = name)]
        name: String,
        /// The server's URL [default: the value of --server or TIDEGATE_SERVER]
        url: Option<String>,
        /// The same as --http-header
        #[arg(long = "header", value_name = "HEADER", hide = true)]
        headers: Vec<String>,
        /// Also make this the current context
        #[arg(long = "use")]
        use_it: bool,
    },
    /// Remove contexts
    #[command(after_help = "Examples:\n  tidegate context rm staging\n  tidegate context rm staging production")]
    Rm {
        /// The contexts' names
        #[arg(required = true, add = ArgValueCompleter::new(contexts_file::complete))]
        names: Vec<String>,
    },
    /// Show the server that commands use, and which setting chose it
    #[command(after_help = "Examples:\n  tidegate context current\n  tidegate context current -o json")]
    Current,
}

fn name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    if is_plain && (1..=64).contains(&text.len()) {
        Ok(text.to_owned())
    } else {
        Err("a context name must consist of 1 to 64 letters, digits, '.', '_' and '-'".to_owned())
    }
}

pub(crate) fn run(command: &ContextCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    match command {
        ContextCommand::List => list(output),
        ContextCommand::Current => {
            let server = invocation.server()?;
            output.result(&json!({"server": server.url, "source": server.origin}), |_| {
                format!("{} ({})", server.url, server.origin)
            })
        }
        ContextCommand::Use { name } => {
            let mut contexts = Contexts::read()?;
            contexts.select(name)?;
            contexts.write()?;
            output.change(&contexts.entry(name), &format!("the current context is {name}"))
        }
        ContextCommand::Add { name, url, headers, use_it } => {
            let server = match url {
                Some(url) => url.clone(),
                None => invocation.named_server().ok_or_else(|| {
                    Failure::Usage(format!("context '{name}' needs the URL of a server: pass it after the name"))
                })?,
            };
            let access = Access::new(headers, None, None).map_err(Failure::Usage)?.and(invocation.flags());
            access.apply(Client::builder(&server))?.build()?;
            let mut contexts = Contexts::read()?;
            contexts.insert(name, Destination { server, access });
            if *use_it {
                contexts.select(name)?;
            }
            contexts.write()?;
            let is_current = contexts.current().is_some_and(|(current, _)| current == name);
            let message =
                format!("context {name} saved{}", if is_current { "; it is the current context" } else { "" });
            output.change(&contexts.entry(name), &message)
        }
        ContextCommand::Rm { names } => {
            let mut contexts = Contexts::read()?;
            let removed: Vec<Value> = names.iter().map(|name| contexts.entry(name)).collect();
            names.iter().try_for_each(|name| contexts.remove(name))?;
            contexts.write()?;
            let has_current = contexts.current().is_some() || contexts.iter().next().is_none();
            let hint = if has_current {
                ""
            } else {
                "; there is no current context now: choose one with `tidegate context use`"
            };
            output.change(&removed, &format!("removed: {}{hint}", names.join(", ")))
        }
    }
}

fn list(output: &Output) -> Result<(), Failure> {
    let contexts = Contexts::read()?;
    let current = contexts.current().map(|(name, _)| name);
    let items: Vec<_> = contexts.iter().map(|(name, _)| contexts.entry(name)).collect();
    if items.is_empty() {
        output.note("there are no contexts: `tidegate context add NAME URL` adds one");
    }
    output.list(
        &items,
        |item| item["name"].as_str().unwrap_or_default().to_owned(),
        |style| {
            if items.is_empty() {
                return String::new();
            }
            let row = |(name, Destination { server, access }): (&str, Destination)| {
                let mut row = vec![if current == Some(name) { "*" } else { "" }.into(), name.into(), server.into()];
                if style.wide {
                    let ca = access.ca.as_ref().map(|path| path.display().to_string());
                    row.extend(
                        [access.header_names(), ca.unwrap_or_default()]
                            .map(|text| if text.is_empty() { "-".into() } else { text.into() }),
                    );
                }
                row
            };
            let columns = ["", "NAME", "SERVER", "HEADERS", "CA"];
            styled_table(style, &columns[..if style.wide { 5 } else { 3 }], contexts.iter().map(row))
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names need no quotes in a shell or in the file.
    #[test]
    fn names_are_plain() {
        assert!(name("staging-2.eu_west").is_ok());
        for wrong in ["", "a b", "a/b", "é", &"x".repeat(65)] {
            assert!(name(wrong).is_err(), "{wrong}");
        }
    }
}

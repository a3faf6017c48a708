//! Implements the `producer` commands. A producer can bind (register) a name to its producer id; these commands list
//! the names and unbind (release) them.

use tidegate_client::security::ProducerName;
use tidegate_transfer::failure::Failure;
use tidegate_transfer::terminal::output::{Field, OutputStyle, styled_table};

use super::words::{principal, safe};
use crate::invocation::Invocation;

/// The subcommands of `producer`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ProducerCommand {
    /// List the names under which users' producers have registered
    #[command(after_help = "Examples:\n  tidegate producer list\n  tidegate producer list User:shop")]
    List {
        /// List only this user's producer names
        #[arg(value_parser = principal)]
        principal: Option<String>,
    },
    /// Release the names that a user's producers have registered. A running producer must then register its name again
    #[command(
        after_help = "Examples:\n  tidegate producer unbind User:shop till-7\n  tidegate producer unbind User:shop --all"
    )]
    Unbind {
        /// The user who owns the producer names; User:ANONYMOUS for names that were registered without accounts
        #[arg(value_parser = principal)]
        principal: String,
        /// The producer name to release
        #[arg(required_unless_present = "all")]
        name: Option<String>,
        /// Release all of the user's producer names
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
}

pub(crate) fn run(command: &ProducerCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        match command {
            ProducerCommand::List { principal } => {
                let names = invocation.read_client()?.list_producer_names(principal.as_deref()).await?;
                output.list(&names, |it| safe(&it.name), |style| table(style, &names))
            }
            ProducerCommand::Unbind { principal, name, .. } => {
                let client = invocation.client()?;
                let mut names = client.list_producer_names(Some(principal)).await?;
                names.retain(|it| name.as_ref().is_none_or(|name| it.name == *name));
                if names.is_empty() {
                    return Err(Failure::NotFound(format!(
                        "{principal} has no such producer name; `tidegate producer list` shows the registered names"
                    )));
                }

                client.unbind_producer_names(principal, name.as_deref()).await?;
                output.change(&names, &format!("unbound names of {principal}: {}", names.len()))
            }
        }
    }))
}

fn table(style: OutputStyle, names: &[ProducerName]) -> String {
    let row = |it: &ProducerName| {
        vec![safe(&it.principal).into(), safe(&it.name).into(), Field::number(it.epoch.to_string())]
    };
    styled_table(style, &["PRINCIPAL", "NAME", "EPOCH"], names.iter().map(row))
}

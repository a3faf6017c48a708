//! Implements the `transaction` commands, which inspect and abort open transactions.

use std::collections::BTreeSet;
use std::time::Duration;

use tidegate_client::{TransactionDescription, TransactionPartition};
use tidegate_transfer::failure::Failure;
use tidegate_transfer::syntax::time::{shown, took};
use tidegate_transfer::terminal::output::{Field, OutputStyle, styled_table};
use tidegate_types::TransactionId;

use crate::invocation::Invocation;
use crate::security::words::{listed, safe};

/// The subcommands of `transaction`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TransactionCommand {
    /// List unfinished transactions, oldest first
    #[command(after_help = "Examples:\n  tidegate transaction list\n  tidegate transaction list --topic orders")]
    List {
        /// List only transactions that write to this topic
        #[arg(short, long, value_name = "NAME")]
        topic: Option<String>,
    },
    /// Show a transaction's state, and the partitions in which it blocks consumers
    #[command(after_help = "Examples:\n  tidegate transaction describe 10c5e1f07a93b2d4000701a1fcd3e580")]
    Describe {
        /// The transaction's id
        id: TransactionId,
    },
    /// Abort a transaction. Its records are never committed, and its producer's commit fails
    #[command(after_help = "Examples:\n  tidegate transaction abort 10c5e1f07a93b2d4000701a1fcd3e580")]
    Abort {
        /// The transaction's id
        id: TransactionId,
    },
}

pub(crate) fn run(command: &TransactionCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    invocation.block_on(invocation.watched(async {
        match command {
            TransactionCommand::List { topic } => {
                let all = invocation.read_client()?.list_transactions(topic.as_deref()).await?;
                output.list(&all, |it| safe(&it.transaction_id), |style| table(style, &all))
            }
            TransactionCommand::Describe { id } => {
                let transaction = invocation.read_client()?.describe_transaction(&id.to_string()).await?;
                output.named(&id.to_string(), &transaction, |style| text(style, &transaction))
            }
            TransactionCommand::Abort { id } => {
                let aborted = invocation.client()?.abort_transaction(&id.to_string()).await?;
                output.change(&aborted, &format!("transaction {id} is aborted ({})", safe(&aborted.reason)))
            }
        }
    }))
}

fn table(style: OutputStyle, transactions: &[TransactionDescription]) -> String {
    let row = |it: &TransactionDescription| {
        vec![
            safe(&it.transaction_id).into(),
            safe(&it.state).into(),
            listed(&it.caller).into(),
            listed(&it.transactional_id).into(),
            listed(BTreeSet::from_iter(it.partitions.iter().map(|at| &at.topic))).into(),
            took(Duration::from_millis(it.age_ms)).into(),
        ]
    };
    styled_table(style, &["TRANSACTION", "STATE", "CALLER", "NAME", "TOPICS", "AGE"], transactions.iter().map(row))
}

fn text(style: OutputStyle, transaction: &TransactionDescription) -> String {
    let facts = [
        ("reason", transaction.reason.clone()),
        ("caller", transaction.caller.clone()),
        ("name", transaction.transactional_id.clone()),
        ("begun", Some(shown(transaction.begun_at))),
        ("expires", transaction.expires_at.map(shown)),
        ("steps", (transaction.steps > 0).then(|| transaction.steps.to_string())),
        ("groups", (!transaction.groups.is_empty()).then(|| transaction.groups.join(", "))),
    ];
    let mut lines = vec![safe(&format!("transaction {}: {}", transaction.transaction_id, transaction.state))];
    lines.extend(facts.into_iter().filter_map(|(name, value)| Some(format!("  {name:<9}{}", safe(&value?)))));

    let row = |at: &TransactionPartition| {
        let first = at.first_offset.map_or_else(|| "-".into(), Field::number);
        vec![safe(&at.topic).into(), Field::number(at.partition), first]
    };
    if !transaction.partitions.is_empty() {
        lines.push(String::new());
        lines.push(styled_table(
            style,
            &["TOPIC", "PARTITION", "FIRST OFFSET"],
            transaction.partitions.iter().map(row),
        ));
    }
    lines.join("\n")
}

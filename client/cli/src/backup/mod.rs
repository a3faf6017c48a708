//! Implements the `backup` commands, which copy topics, group offsets, queues, configs and accounts from a running
//! cluster into a directory, and restore them.
//!
//! ```text
//! DIR/backup.json                                the manifest of the last finished run, replaced atomically
//!     progress.json                              the manifest of an unfinished run, which the next run continues
//!     accounts-0123456789abcdef.sealed           the encrypted accounts; the name has the hash of the file
//!     orders-0/00000000000000000000.batches      stored batches as the node returns them; the file never changes
//! ```

mod accounts;
mod create;
mod download;
mod folder;
mod groups;
mod history;
mod manifest;
mod queues;
mod restore;
mod retry;
mod seal;
mod selection;
mod upload;
mod verify;

use std::path::PathBuf;

use clap::ValueHint;
use clap_complete::ArgValueCompleter;
use tidegate_transfer::failure::Failure;

use self::accounts::AccountOptions;
use crate::invocation::Invocation;
use crate::syntax::topic_name;

/// The subcommands of `backup`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up topics, group offsets, queues, configs and accounts to a directory. Later runs are incremental
    #[command(
        after_help = "Producers and consumers can keep running. Each partition is copied up to the end offset that it\nhad when the run started. If a run is interrupted, the next run resumes it. Records stay in the\nbackup after they are trimmed or deleted on the node. Compacted topics, and topics with\nkey.index=history, are always copied in full.\n\nExamples:\n  tidegate backup create /backup/tidegate\n  tidegate backup create /backup/tidegate --key-file backup.key\n  tidegate backup create /backup/tidegate orders 'payments-*'"
    )]
    Create {
        /// The backup's directory; it is created if it does not exist
        #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
        path: PathBuf,
        /// Back up only topics that match these patterns; `*` matches any text and `?` matches one character
        #[arg(value_name = "TOPIC", add = ArgValueCompleter::new(topic_name::complete))]
        topics: Vec<String>,
        #[command(flatten)]
        accounts: AccountOptions,
    },
    /// Restore topics, group offsets, queues, configs and accounts from a backup
    #[command(
        after_help = "The backup is checked before anything is written. If a topic already exists, it must contain only\nrecords from the backup. To resume an interrupted restore, run the same command again. Clients of\nthe topics get HTTP 503 until the restore has finished.\n\nExamples:\n  tidegate backup restore /backup/tidegate\n  tidegate backup restore /backup/tidegate --key-file backup.key\n  tidegate backup restore /backup/tidegate orders --as orders-of-monday"
    )]
    Restore {
        /// The backup's directory
        #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
        path: PathBuf,
        /// Restore only topics that match these patterns; `*` matches any text and `?` matches one character
        #[arg(value_name = "TOPIC", add = ArgValueCompleter::new(topic_name::complete))]
        topics: Vec<String>,
        /// Restore the topic under this name
        #[arg(long = "as", value_name = "NAME", value_parser = topic_name::parse)]
        new_name: Option<String>,
        /// Only run the checks, and print what would not be restored
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        accounts: AccountOptions,
    },
    /// Check a backup's files without contacting a node; exit code 1 if anything is damaged
    #[command(
        after_help = "Examples:\n  tidegate backup verify /backup/tidegate\n  tidegate backup verify /backup/tidegate -o json"
    )]
    Verify {
        /// The backup's directory
        #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
        path: PathBuf,
        /// Also check that the key in this file decrypts the accounts
        #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
        key_file: Option<PathBuf>,
    },
}

pub(crate) fn run(command: &BackupCommand, invocation: &Invocation) -> Result<(), Failure> {
    match command {
        BackupCommand::Create { path, topics, accounts } => {
            invocation.block_on(create::run(invocation, path, topics, accounts))
        }
        BackupCommand::Restore { path, topics, new_name, dry_run, accounts } => {
            invocation.block_on(restore::run(invocation, path, topics, new_name.as_deref(), accounts, *dry_run))
        }
        BackupCommand::Verify { path, key_file } => verify::run(path, key_file.as_deref(), &invocation.output),
    }
}

//! `log …`: shows, checks and repairs the files of a node without running it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::ValueHint;
use tidegate_cli::{Failure, Invocation};
use tidegate_storage::files::directory_check::check_format;
use tidegate_storage::io::{Io, RealIo};
use tidegate_transfer::terminal::output::Output;

mod dump;
mod findings;
mod metadata;
mod quorum;
mod repair;
mod verify;

/// A running node holds a lock on this file in its data directory.
const LOCK: &str = ".lock";

/// The subcommands of `log`. The node should be stopped: a running one may be in the middle of a write.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum LogCommand {
    /// Show the batches in log files (and their records with --records), or the entries of indexes and checkpoints
    #[command(
        after_help = "Examples:\n  tidegate log dump tidegate-data/orders-0\n  tidegate log dump tidegate-data/orders-0/00000000000000000000.log --records -o ndjson\n  tidegate log dump tidegate-data/recovery-point-offset-checkpoint"
    )]
    Dump {
        /// A .log, .index or .timeindex file, a partition's directory, or a checkpoint or snapshot file
        #[arg(value_hint = ValueHint::AnyPath)]
        path: PathBuf,
        /// Show every record
        #[arg(long)]
        records: bool,
        /// Show the entries of each segment's indexes
        #[arg(long)]
        indexes: bool,
    },
    /// Check all batches, records, indexes and checkpoints; exit code 1 if anything is damaged
    #[command(
        after_help = "Problems that the next start of the node repairs by itself, such as a lost index or an incomplete\nlast write, are shown as notes. They do not affect the exit code.\n\nExamples:\n  tidegate log verify tidegate-data\n  tidegate log verify tidegate-data/orders-0 -o json"
    )]
    Verify {
        /// A data directory, or a partition's directory
        #[arg(value_hint = ValueHint::DirPath)]
        path: PathBuf,
    },
    /// Repair the files of a stopped node; without --yes only show what would be done
    #[command(
        after_help = "Nothing is deleted: removed data is kept in a directory TOPIC-PARTITION.repair-TIME beside the log.\nA log that the node cannot open is truncated at the first damage. A log that it can open is not changed,\nbecause consumers can read the records after the damage.\n\nExamples:\n  tidegate log repair tidegate-data            # shows what it would do\n  tidegate log repair tidegate-data --yes\n  tidegate log repair tidegate-data/orders-0 --truncate --yes\n  tidegate log repair --metadata tidegate-data\n  tidegate log repair --quorum tidegate-data"
    )]
    Repair {
        /// A data directory, or a partition's directory in it
        #[arg(value_hint = ValueHint::DirPath)]
        path: PathBuf,
        /// Also truncate logs that the node can still open, at the first damage
        #[arg(long)]
        truncate: bool,
        /// Rebuild a lost metadata/ from the partitions: topics with their ids and records, but without their configs
        #[arg(long, conflicts_with = "truncate")]
        metadata: bool,
        /// Make this node the only voter of its cluster, after a majority of the voters was permanently lost
        #[arg(long, conflicts_with_all = ["truncate", "metadata"])]
        quorum: bool,
        /// Apply the repair instead of only showing it
        #[arg(long)]
        yes: bool,
    },
}

pub(super) fn run(command: &LogCommand, invocation: &Invocation) -> Result<(), Failure> {
    let output = &invocation.output;
    // A check of the journal opens a segment of each partition at once.
    crate::open_files::raise();
    match command {
        LogCommand::Dump { path, records, indexes } => {
            warn_if_locked(path, output);
            dump::run(path, *records, *indexes, output)
        }
        LogCommand::Verify { path } => {
            check_format(&RealIo, path).map_err(findings::failure)?;
            verify::run(path, warn_if_locked(path, output), output).and_then(|()| check_metadata(path))
        }
        LogCommand::Repair { path, metadata: true, yes, .. } => metadata::run(path, *yes, invocation),
        LogCommand::Repair { path, quorum: true, yes, .. } => quorum::run(path, *yes, invocation),
        LogCommand::Repair { path, truncate, yes, .. } => {
            repair::run(path, *truncate, *yes, output).and_then(|()| check_metadata(path))
        }
    }
}

/// Fails if a data directory has lost its metadata store. Checking the partitions' files would not reveal that.
fn check_metadata(path: &Path) -> Result<(), Failure> {
    if RealIo.length(&path.join("meta.properties")).is_ok() {
        tidegate_storage::files::directory_check::check_metadata(&RealIo, path)
            .map_err(|error| Failure::Local(error.to_string()))?;
    }
    Ok(())
}

/// Writes a note if a running node uses the files at `path`. Returns whether one does.
fn warn_if_locked(path: &Path, output: &Output) -> bool {
    let is_locked = is_locked(path);
    if is_locked {
        output.note("a node is using this directory: unfinished writes can look like damage; stop the node for a reliable result");
    }
    is_locked
}

/// Whether a running node holds the lock of a data directory. `path` is the data directory or a path inside it. This
/// check does not create the lock file if it is missing.
fn is_locked(path: &Path) -> bool {
    let absolute = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    absolute.ancestors().take(3).any(|directory| {
        let has_lock =
            RealIo.list(directory).is_ok_and(|entries| entries.iter().any(|entry| entry.name == LOCK && !entry.is_dir));
        has_lock && RealIo.lock(&directory.join(LOCK)).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    })
}

//! Verifies, dumps and repairs a data directory, for the `tidegate log` commands. Only applying a [`Repair`] changes
//! files; verifying and dumping need no lock and work while a node is running.
//!
//! | module | subject |
//! |---|---|
//! | `segment`, `index_entries`, `abort_index` | checks one segment and its indexes |
//! | `partition`, `small_file`, `checkpoint_files` | checks one partition: its segments and its small files |
//! | `segment_paths` | lists the segments as the next startup would find them |
//! | `finding` | what a check reports |
//! | `data_directory` | checks the data directory, and repeats checks |
//! | `journal` | compares the journal with the segments, and replays it |
//! | `repair_plan` | plans a repair from the result of a check |
//! | `repair` | carries out the plan |
//! | `dump` | shows single files |
//! | `metadata` | restores lost metadata |
//!
//! A finding is either *damage*, meaning that data is lost or wrong, or a *note* about something that the next startup
//! corrects: a lost index, a lost checkpoint that only speeds up recovery, or an incomplete write that was never
//! acknowledged.

mod abort_index;
mod checkpoint_files;
mod data_directory;
pub mod dump;
mod finding;
mod index_entries;
mod journal;
mod metadata;
mod partition;
mod repair;
mod repair_plan;
mod segment;
mod segment_paths;
mod small_file;

pub use data_directory::{CheckResult, Report, verify, verify_all};
pub use dump::{DumpEntry, dump, is_small_file, show};
pub use finding::{Finding, Kind, Severity, Summary};
pub use journal::only_in_journal;
pub use metadata::{FoundTopic, LostMetadata, open_metadata};
pub use repair::Repair;
pub use repair_plan::{DataLoss, RepairAction, RepairPlan};
pub use segment_paths::segments;

#[cfg(test)]
mod tests;

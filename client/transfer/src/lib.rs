//! The part of the command line that runs for each record: parsing input, sending, fetching and printing. It also has
//! the output and the errors that all commands share.
//!
//! This crate is optimised and the commands in `tidegate-cli` are not (docs/decisions/build-profiles.md). Rust compiles
//! an `async fn` in the crate that awaits it, so the loops here return boxed futures.
//!
//! | module | subject |
//! |---|---|
//! | [`produce`], [`consume`], [`mod@bench`] | the loops of these commands |
//! | [`record`] | reading and writing records as text |
//! | [`checksum`] | the checksum of backups |
//! | [`signals`] | the signals that stop a command |
//! | [`failure`] | errors, their messages and exit codes |
//! | [`syntax`], [`terminal`] | times and settings as text; tables, numbers and output formats |

pub mod bench;
pub mod checksum;
pub mod consume;
pub mod failure;
pub mod produce;
pub mod record;
pub mod signals;
pub mod syntax;
pub mod terminal;

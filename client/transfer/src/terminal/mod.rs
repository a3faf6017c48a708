//! Formats and writes the output of commands, in human-readable and machine-readable formats.

pub mod numbers;
pub mod output;
pub mod screen;
pub mod table;

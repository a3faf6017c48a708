//! Parses and formats values that appear in the arguments and output of several commands.

pub mod schedule;
pub mod setting;
pub mod time;

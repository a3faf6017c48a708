//! Values that the arguments and the output of several commands have.

pub mod schedule;
pub mod setting;
pub mod time;

//! What commands write for people and for programs.

pub mod numbers;
pub mod output;
pub mod screen;
pub mod table;

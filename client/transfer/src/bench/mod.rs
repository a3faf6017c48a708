//! Generates, sends and measures the requests of `tidegate bench`.
//!
//! | module | subject |
//! |---|---|
//! | [`payload`] | request bodies, which are built before the run |
//! | [`connection`], [`page`] | one request and its response |
//! | [`schedule`] | the times of requests |
//! | [`produce`], [`consume`], `workers` | tasks that send and fetch |
//! | [`integrity`] | comparing acknowledged with stored records |
//! | [`tally`], [`progress`] | counters, and their display during a run |

pub mod connection;
pub mod consume;
pub mod integrity;
pub mod page;
pub mod payload;
pub mod produce;
pub mod progress;
pub mod schedule;
pub mod tally;
mod workers;

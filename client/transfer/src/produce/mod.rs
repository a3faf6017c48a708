//! The loop of `produce`: it sends records, and processes their deliveries in the order of their lines.
//!
//! | module | subject |
//! |---|---|
//! | [`input`] | the records to send |
//! | [`sender`] | the client's producer, configured to write no duplicates |
//! | [`transfer`] | sending records and processing deliveries |
//! | `outage_notice` | when to report that the node does not answer |

pub mod input;
mod outage_notice;
pub mod sender;
pub mod transfer;

//! Implements the loop of `produce`, which sends records and processes their delivery results in input order.
//!
//! | module | subject |
//! |---|---|
//! | [`input`] | the records to send |
//! | [`sender`] | the client's producer, configured to write no duplicates |
//! | [`transfer`] | sending records and processing deliveries |
//! | `outage_notice` | when to report that the node does not respond |

pub mod input;
mod outage_notice;
pub mod sender;
pub mod transfer;

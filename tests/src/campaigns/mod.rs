//! Runs with real processes and injected faults that verify every response that the clients received.
//!
//! [`histories`] is the fault campaign of `make faults`. The others are workloads of single tests and benchmarks.
//!
//! | module | subject |
//! |---|---|
//! | [`histories`] | records, transactions and queues on one cluster during faults, and the anomalies in them |
//! | [`bank`] | workers that book transfers in transactions, while they and the nodes are killed |
//! | [`chaos`] | clients behind a bad network in front of a node that is killed again and again |
//! | [`failover`] | the benchmark of elections, and a light load for tests of clusters |
//! | [`queues`] | queues with real data, with millions of records, and with an endpoint that is down |

pub mod bank;
pub mod chaos;
pub mod failover;
pub mod histories;
pub mod queues;

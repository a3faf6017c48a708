//! Campaigns: long fault-injection runs that verify every response that the clients received.
//!
//! | module | subject |
//! |---|---|
//! | [`bank`] | workers that book transfers in transactions, while they and the nodes are killed |
//! | [`chaos`] | clients behind a bad network in front of a node that is killed again and again |
//! | [`churn`] | members of a group that come and go |
//! | [`failover`] | nodes of a cluster that fail again and again while clients write |
//! | [`histories`] | writers and readers on all nodes during faults, and the anomalies in what they saw |
//! | [`queues`] | queues with real data, with millions of records, and with an endpoint that is down |

pub mod bank;
pub mod chaos;
pub mod churn;
pub mod failover;
pub mod histories;
pub mod queues;

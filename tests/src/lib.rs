//! The harness for tests of the whole system.
//!
//! Nothing is simulated on the node's side: tests use the product's own code in this process, or the real binary. Its
//! files are checked by implementations that share no code with it.
//!
//! | module | subject |
//! |---|---|
//! | [`cluster`] | nodes in this process, on port 0, in temporary directories |
//! | [`process`] | the real binary as a child: start, signal, kill, start again |
//! | [`nodes`] | a cluster of real processes, and a network between them that can be cut |
//! | [`disk`] | their disks, which stall and lose power |
//! | [`campaigns::failover`] | nodes of such a cluster that fail again and again while clients write |
//! | [`campaigns::histories`] | writers and readers on all its nodes during faults, and the anomalies in what they saw |
//! | [`proxy`] | a bad network in front of a node |
//! | [`issuer`] | an identity provider that signs any claims, rotates its keys and fails |
//! | [`later`] | a later release of the server, for clients of today |
//! | [`ledger`] | what clients were told, held against what is in the log |
//! | [`campaigns::chaos`] | clients behind a bad network in front of a node that dies again and again |
//! | [`campaigns::churn`] | members of a group that come and go |
//! | [`http`] | requests byte by byte, good and bad, and their answers |
//! | [`live`] | plain clients of live streams, and a network that cuts them |
//! | [`ports`] | ports that refuse connections, or wait for a server, without a race |
//! | [`skip`] | tests that cannot run on this machine |
//! | [`usage`] | the processor time and memory of a process |
//! | [`flights`] | real data: the flights that left New York in 2013 |
//! | [`oracle`] | kafka-python and the crate kafka-protocol: what they read in our files, what they make for us to read |

pub mod campaigns;
pub mod cluster;
pub mod disk;
pub mod flights;
pub mod guarded;
pub mod http;
pub mod issuer;
pub mod later;
pub mod ledger;
pub mod live;
pub mod nodes;
pub mod oracle;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod reading;
pub mod skip;
pub mod usage;
pub mod wait;

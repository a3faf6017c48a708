//! The harness for tests of the whole system.
//!
//! Tests start the real binary, and its files are checked by implementations that share no code with it. The harness
//! does not link the node above `storage`, so a change of the node does not compile the suite again.
//!
//! | module | subject |
//! |---|---|
//! | [`process`] | the real binary as a child: start, signal, kill, start again |
//! | [`nodes`] | a cluster of real processes, and a network between them that can be cut |
//! | [`disk`] | their disks, which stall and lose power |
//! | [`clock`] | their wall clocks, which jump |
//! | [`proxy`] | a bad network in front of a node |
//! | [`issuer`] | an identity provider that signs any claims, rotates its keys and fails |
//! | [`endpoint`] | a webhook server that receives pushes from queues |
//! | [`later`] | a later release of the server, for clients of today |
//! | [`ledger`] | compares acknowledged records with the log |
//! | [`campaigns`] | the fault campaign, and other runs with faults |
//! | [`guarded`] | a node that needs credentials |
//! | [`http`] | raw HTTP requests, valid or invalid, and their responses |
//! | [`live`] | plain clients of live streams, and a network that cuts them |
//! | [`reading`] | readers that list the values and gaps that they get |
//! | [`wait`] | waiting for a state, and the timeout of tests |
//! | [`ports`] | ports that refuse connections, or wait for a server, without a race |
//! | [`skip`] | tests that cannot run on this machine |
//! | [`usage`] | the CPU time and memory of a process |
//! | [`tables`] | the generated tables of the documents |
//! | [`flights`] | real data: the flights that left New York in 2013 |
//! | [`oracle`] | kafka-python and the crate kafka-protocol, which read our files and write files for us |

pub mod campaigns;
pub mod clock;
pub mod disk;
pub mod endpoint;
pub mod flights;
pub mod guarded;
pub mod http;
pub mod issuer;
pub mod kafka;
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
pub mod tables;
pub mod usage;
pub mod wait;

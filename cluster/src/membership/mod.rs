//! A broker's side of cluster membership: its interface to the controller, the lease that allows it to serve clients,
//! and the health reports that nodes exchange.

pub mod controller;
pub mod node_lease;
pub mod reports;
